//! Replies between releases that know different sets of fields.

use bytes::Bytes;

use super::{frame, welcomed};
use crate::client::wire::{End, OLDEST_VERSION, Reply, VERSION, write_from_server};
use crate::client::{Heard, OperatorAnswer};
use crate::types::GroupStatus;

fn status(may_have_old_holders: Option<bool>) -> Reply {
    let status = GroupStatus { term: 7, may_have_old_holders, ..GroupStatus::default() };
    Reply::Answer { id: 1, end: End::Operated(Box::new(OperatorAnswer::GroupStatus(Box::new(status)))) }
}

fn written(reply: Reply, version: u16) -> Bytes {
    let mut bytes = Vec::new();
    write_from_server(reply, version, &mut bytes);
    bytes.into()
}

fn read(mut frame: Bytes) -> Reply {
    let Ok(Some(Heard::Reply(reply))) = welcomed().receive(&mut frame) else { panic!("not a reply") };
    reply
}

/// Returns a status frame as the protocol page describes it.
fn with_additions(additions: &[(&str, Vec<Vec<u8>>)]) -> Bytes {
    frame(&(status(None), additions))
}

#[test]
fn an_added_field_follows_the_reply_under_its_name() {
    let frame = written(status(Some(true)), VERSION);
    assert_eq!(
        frame,
        with_additions(&[
            ("application_problem", vec![vec![0]]),
            ("automatic_checks", vec![vec![0]]),
            ("awaits_init", vec![vec![0]]),
            ("may_have_old_holders", vec![vec![1, 1]])
        ])
    );
    assert_eq!(read(frame), status(Some(true)));
}

#[test]
fn an_added_field_is_unknown_in_version_2() {
    let sent = written(status(Some(true)), OLDEST_VERSION);
    assert_eq!(sent, frame(&status(None)));
    assert_eq!(read(sent), status(None));
}

#[test]
fn fields_and_values_of_a_later_release_are_ignored() {
    let later_field = [("later", vec![vec![9; 30], vec![]]), ("may_have_old_holders", vec![vec![1, 0]])];
    assert_eq!(read(with_additions(&later_field)), status(Some(false)));

    let later_value = [("may_have_old_holders", vec![vec![1, 2]])];
    assert_eq!(read(with_additions(&later_value)), status(None));
}

#[test]
fn malformed_additions_are_a_violation() {
    assert!(welcomed().receive(&mut frame(&(status(None), u64::MAX))).is_err());
}
