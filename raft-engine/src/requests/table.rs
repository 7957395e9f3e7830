//! The open requests of the host, and where their answers go. The loop owns the table. A request enters it when the
//! loop takes it from the queue, and leaves it once: with its answer, or to the dispatch. So every request is answered
//! exactly once, even if the endpoint fails.

use std::sync::Arc;

use bytes::Bytes;
use raft_proto::apply::Completion;
use raft_proto::endpoint::RequestId;
use raft_proto::types::{GroupId, Time};

use super::budget::Charge;
use super::proposal::Responders;
use super::responder::Responder;

/// The kind of a request that is no proposal.
pub(crate) enum RequestKind {
    /// An operation of an operator, for example a membership change.
    Operation,
    /// A read that the host does itself. The answer says that the state machine is fresh enough.
    Read,
    /// A query that the state machine answers.
    Query(Box<Bytes>),
}

/// One open request that is no proposal.
pub(crate) struct OpenRequest {
    pub(crate) group: GroupId,
    pub(crate) responder: Responder,
    pub(crate) kind: RequestKind,
    /// Its share of the budget. Dropped with the request, when that is answered.
    pub(crate) _charge: Arc<Charge>,
    /// When a read ends that waits until the state is fresh enough.
    pub(crate) deadline: Time,
}

/// What a request id stands for.
pub(crate) enum Open {
    /// An entry that was proposed here, with the responders of all requests in it. `at` is when the loop took it.
    Entry { group: GroupId, responders: Responders, at: Time },
    /// Any other request.
    Request(OpenRequest),
}

impl Open {
    /// Ends everything that the request id stands for in the same way.
    pub(crate) fn answer(self, completion: &Completion, stream: &mut Vec<Completion>) {
        match self {
            Self::Entry { responders, .. } => responders.end(stream, completion),
            Self::Request(request) => request.responder.answer(completion.clone(), stream),
        }
    }
}

/// The table of open requests. The lower half of a request id is a place in the table. The upper half counts the requests,
/// so that an answered request id differs from the next one with the same place.
#[derive(Default)]
pub(crate) struct Requests {
    slots: Vec<Option<(RequestId, Open)>>,
    free: Vec<u32>,
    /// The number of requests so far, modulo 2³¹: the endpoint uses the higher request ids itself.
    count: u32,
}

impl Requests {
    /// Adds a request.
    pub(crate) fn insert(&mut self, request: Open) -> RequestId {
        self.count = self.count.wrapping_add(1) & (u32::MAX >> 1);
        let place = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            u32::try_from(self.slots.len() - 1).expect("the queue's limit allows fewer requests")
        });
        let request_id = RequestId(u64::from(self.count) << 32 | u64::from(place));
        self.slots[place as usize] = Some((request_id, request));
        request_id
    }

    /// Removes the request of a request id.
    ///
    /// # Panics
    /// If it was removed before, because the endpoint answered twice.
    pub(crate) fn take(&mut self, request_id: RequestId) -> Open {
        let place = request_id.0 as u32;
        let taken = self.slots.get_mut(place as usize).and_then(|slot| slot.take_if(|(open, _)| *open == request_id));
        let (_, request) = taken.unwrap_or_else(|| panic!("{request_id:?} was answered twice"));
        self.free.push(place);
        request
    }

    /// The endpoint tries an entry again, although it may have been applied.
    pub(crate) fn note_repeated(&mut self, request_id: RequestId) {
        if let Some(Some((_, Open::Entry { responders, .. }))) = self.slots.get_mut(request_id.0 as u32 as usize) {
            responders.note_repeated();
        }
    }

    /// Removes all requests, in no particular order.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = Open> + use<> {
        self.free.clear();
        std::mem::take(&mut self.slots).into_iter().flatten().map(|(_, request)| request)
    }

    /// Whether no request is open.
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.slots.len() == self.free.len()
    }
}

#[cfg(test)]
mod tests {
    use super::super::budget::Budget;
    use super::*;

    fn request(tag: u64) -> Open {
        let charge = Budget::new(1).charge(1).unwrap();
        Open::Request(OpenRequest {
            group: GroupId(1),
            responder: Responder::Stream(tag),
            kind: RequestKind::Read,
            _charge: charge,
            deadline: Time::NEVER,
        })
    }

    fn tag_of(request: &Open) -> u64 {
        match request {
            Open::Request(OpenRequest { responder: Responder::Stream(tag), .. }) => *tag,
            _ => panic!("another request"),
        }
    }

    #[test]
    fn a_request_id_is_valid_once_even_if_its_place_is_used_again() {
        let mut requests = Requests::default();
        let first = requests.insert(request(7));
        assert_eq!(tag_of(&requests.take(first)), 7);
        let second = requests.insert(request(8));
        assert_eq!(second.0 as u32, first.0 as u32, "the same place");
        assert!(!requests.is_empty());
        let twice = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| requests.take(first)));
        assert!(twice.is_err());
        assert_eq!(tag_of(&requests.take(second)), 8);
        assert!(requests.is_empty());
    }

    #[test]
    fn a_drain_returns_all_open_requests() {
        let mut requests = Requests::default();
        let request_ids: Vec<_> = (0..5).map(|tag| requests.insert(request(tag))).collect();
        requests.take(request_ids[2]);
        assert_eq!(requests.drain().count(), 4);
        assert!(requests.is_empty());
    }
}
