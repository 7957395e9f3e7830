//! Tickets of the simulator: the tag that its histories know, and what kind of request it was.

use raft_proto::endpoint::Ticket;

const KIND_SHIFT: u32 = 56;

/// The ticket of a request: `origin` is a small number that tells the kind.
pub(crate) fn ticket(origin: u64, tag: u64) -> Ticket {
    assert!(tag >> KIND_SHIFT == 0, "no run has so many requests");
    Ticket(origin << KIND_SHIFT | tag)
}

/// The tag of a request.
pub(crate) fn tag_of(ticket: Ticket) -> u64 {
    ticket.0 & ((1 << KIND_SHIFT) - 1)
}

/// What kind of request it was.
pub(crate) fn origin_of(ticket: Ticket) -> u64 {
    ticket.0 >> KIND_SHIFT
}
