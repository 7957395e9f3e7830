//! Client-side tests, in which the test acts as the members. `endpoint/tests/peers/clients.rs` tests the server side,
//! and the simulator tests both sides together.

mod additions;
mod calls;
pub(super) mod operators;
pub(super) mod wire;

use bytes::Bytes;

use super::Link;
use super::wire::{Greeting, OLDEST_VERSION, Party, View, write_frame};
use crate::types::{ClusterId, GroupId, Lineage, ServerId};

const GROUP: GroupId = GroupId(7);

fn cluster() -> ClusterId {
    ClusterId::new("demo").unwrap()
}

pub(super) fn frame(value: &impl serde::Serialize) -> Bytes {
    let mut bytes = Vec::new();
    write_frame(value, &mut bytes);
    bytes.into()
}

/// Returns a view of two members in which the first is the leader.
pub(super) fn view() -> View {
    let members = vec![(ServerId(1), "a:1".into()), (ServerId(2), "b:2".into())];
    View {
        lineage: Lineage([0x11; 32]),
        first_revision: 0,
        leader: Some(ServerId(1)),
        is_slow: false,
        members,
        ancestry: None,
    }
}

pub(super) fn welcome(server: u64, view: Option<View>) -> Bytes {
    frame(&Greeting::Welcome { version: OLDEST_VERSION, server: ServerId(server), view })
}

/// Returns an operator connection that has received its welcome.
fn welcomed() -> Link {
    let mut link = Link::new(&cluster(), Party::Operator { server: None }, None);
    link.receive(&mut welcome(1, None)).unwrap();
    link
}
