//! Fuzz targets for the client protocol decoders. See `crate::fuzz` for the properties that are checked.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::wire::{Call, End, FrameSplitter, Hello, MAX_FRAME_BYTES, Party, Reply, read_frame};
use super::{Client, Effect, Heard, Link, Options, Tag};
use crate::codec;
use crate::types::{ClusterId, Consistency, GroupId, Time};

/// Decodes everything that a client or operator sends after the preface. The first input byte selects the chunk size in
/// which the stream arrives, which must not affect the decoded frames. Returns whether the stream consists of a hello
/// followed only by calls.
pub fn calls(input: &[u8]) -> bool {
    let Some((&chunk_selector, stream)) = input.split_first() else { return false };
    let frames = cut(stream, stream.len().max(1));
    assert_eq!(frames, cut(stream, 1 + usize::from(chunk_selector)));
    frames
        .split_first()
        .is_some_and(|(hello, calls)| round_trips::<Hello>(hello) && calls.iter().all(|it| round_trips::<Call>(it)))
}

fn cut(stream: &[u8], piece_bytes: usize) -> Vec<Bytes> {
    let (mut splitter, mut frames) = (FrameSplitter::default(), Vec::new());
    for mut piece in stream.chunks(piece_bytes).map(Bytes::copy_from_slice) {
        while let Some(next) = splitter.next(&mut piece, MAX_FRAME_BYTES).transpose() {
            let Ok(frame) = next else { return frames };
            frames.push(frame);
        }
    }
    frames
}

fn round_trips<T: Serialize + DeserializeOwned>(frame: &[u8]) -> bool {
    read_frame::<T>(frame).inspect(|value| assert_eq!(codec::encode(value), frame)).is_ok()
}

/// Decodes everything that a server sends. The first input byte selects the chunk size in which the stream arrives.
/// Returns whether the stream consists of a welcome followed only by replies.
pub fn replies(input: &[u8]) -> bool {
    let Some((&chunk_selector, stream)) = input.split_first() else { return false };
    let cluster = ClusterId::new("demo").expect("the cluster name is short enough");
    let mut link = Link::new(&cluster, Party::Operator { server: None }, None);
    assert_calls_end_once(cluster, stream, 1 + usize::from(chunk_selector));

    let (mut stream, mut is_welcome) = (Bytes::copy_from_slice(stream), false);
    loop {
        match link.receive(&mut stream) {
            Ok(None) => return is_welcome,
            Ok(Some(Heard::Welcome { .. })) => is_welcome = true,
            Ok(Some(Heard::Reply(Reply::Answer { end: End::Operated(mut answer), .. }))) => {
                assert!(answer.texts().iter().all(|text| !text.contains(char::is_control)));
            }
            Ok(Some(Heard::Reply(_))) => {}
            Ok(Some(Heard::Refused { .. } | Heard::Deleted | Heard::Denied { .. })) | Err(_) => return false,
        }
    }
}

/// Asserts that every call completes exactly once, no matter what the member sends.
fn assert_calls_end_once(cluster: ClusterId, stream: &[u8], piece_bytes: usize) {
    let mut client = Client::new(Options { cluster, group: GroupId(1), name: None, contacts: vec!["a:1".into()] }, 0);
    client.propose(Tag::Submitted(0), Bytes::new(), Default::default(), Time::NEVER);
    client.query(Tag::Submitted(1), Bytes::new(), Consistency::Stale, Time::NEVER, true);
    client.flush(Time(0));

    let Some(Effect::Dial { connection, .. }) = client.take_effects().pop() else { panic!("a new client must dial") };
    client.dialed(connection, None);
    for (step, piece) in (0..).zip(stream.chunks(piece_bytes)) {
        let now = Time(step * 5_000_000);
        client.received(now, connection, Bytes::copy_from_slice(piece));
        client.flush(now);
        client.take_effects();
    }

    client.close();
    assert!(matches!(client.take_completions().as_slice(), [(one, _), (other, _)] if one != other));
    assert_eq!(client.held_bytes(), (0, 0));
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::client::tests::{frame, operators, view, welcome, wire};
    use crate::client::wire::{OLDEST_VERSION, Request, Urgency};
    use crate::types::{ClientName, SessionId};

    /// Returns named example inputs for each fuzz target.
    pub(crate) fn examples() -> Vec<(&'static str, String, Vec<u8>)> {
        let group = GroupId(1);
        let call = |party: Party, name: &str, request| {
            let hello = frame(&Hello { versions: (OLDEST_VERSION, OLDEST_VERSION), cluster: "demo".into(), party });
            ("client_calls", name.replace(':', ""), [&[7], &hello[..], &frame(&Call { id: 2, request })].concat())
        };
        let answer = |id, end| frame(&Reply::Answer { id, end });
        let reply = |name: &str, last: Bytes| {
            let session = answer(1, End::Session { session: SessionId(9), expiry_ms: 1000 });
            let frames =
                [Bytes::from_static(&[7]), welcome(1, Some(view())), frame(&Reply::View(view())), session, last];
            ("client_replies", name.replace(':', ""), frames.concat())
        };

        let client = Party::Client { group, name: ClientName::new("shop"), writes: true, urgency: Urgency::Command };
        let mut all = Vec::from(wire::requests().map(|(name, request, _)| call(client.clone(), name, request)));
        for (name, request) in operators::requests() {
            all.push(call(Party::Operator { server: None }, name, Request::Operate { group, request }));
        }
        all.extend(
            wire::ends().map(|(name, end, _)| reply(name, [answer(2, end.clone()), answer(3, end)].concat().into())),
        );
        all.extend(operators::answers().into_iter().map(|(name, it)| reply(name, answer(2, End::Operated(it.into())))));
        all
    }
}
