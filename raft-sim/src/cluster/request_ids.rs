//! Request ids of the simulator: the tag that its histories know, and what kind of request it was.

use raft_proto::endpoint::RequestId;

const KIND_SHIFT: u32 = 56;

/// The request id of a request: `origin` is a small number that tells the kind.
pub(crate) fn request_id(origin: u64, tag: u64) -> RequestId {
    assert!(tag >> KIND_SHIFT == 0, "no run has so many requests");
    RequestId(origin << KIND_SHIFT | tag)
}

/// The tag of a request.
pub(crate) fn tag_of(request_id: RequestId) -> u64 {
    request_id.0 & ((1 << KIND_SHIFT) - 1)
}

/// What kind of request it was.
pub(crate) fn origin_of(request_id: RequestId) -> u64 {
    request_id.0 >> KIND_SHIFT
}
