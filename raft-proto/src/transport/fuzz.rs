//! Fuzz targets for the wire decoders. See `crate::fuzz` for the properties that are checked.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::fragment::FragmentHead;
use super::frame::{CRC_OFFSET, FrameDecoder, HEADER_BYTES, MAX_FRAME_BYTES, ReceivedFrame, header_crc};
use super::handshake::{Confirm, Hello, Ready, Recoveries, Welcome};
use super::refusal::read_refusal;
use super::{
    Connection, ConnectionEvent, ConnectionLimits, FrameKind, Holds, Local, PeerMessage, Purpose, Refusal, Registry,
};
use crate::codec;
use crate::types::{ClusterId, Identity, Incarnation, ServerId, ServerName, Time};

/// The offsets of the two length fields in a frame header.
const METADATA_LENGTH_AT: usize = 16;
const PAYLOAD_LENGTH_AT: usize = 20;

/// The challenge sent by the server in [`connection`].
const CHALLENGE: u64 = 0xc4a1;

/// Decodes a single frame of any kind. All bytes between the header and the payload are treated as metadata.
pub fn message(input: &[u8]) -> bool {
    if !(HEADER_BYTES..=MAX_FRAME_BYTES).contains(&input.len()) {
        return false;
    }

    let mut frame = input.to_vec();
    let capacity = frame.len() - HEADER_BYTES;
    let payload_length = u32_at(&frame, PAYLOAD_LENGTH_AT).min(capacity);
    frame[METADATA_LENGTH_AT..][..4].copy_from_slice(&((capacity - payload_length) as u32).to_le_bytes());
    frame[PAYLOAD_LENGTH_AT..][..4].copy_from_slice(&(payload_length as u32).to_le_bytes());
    seal(&mut frame);

    let frame = Bytes::from(frame);
    let received = FrameDecoder::default().next(&mut frame.clone(), MAX_FRAME_BYTES);
    let Ok(Some(ReceivedFrame { kind, group, metadata, payload })) = received else { return false };
    match kind {
        FrameKind::Hello => check_metadata::<Hello>(&metadata),
        FrameKind::Welcome => check_metadata::<Welcome>(&metadata),
        FrameKind::Confirm => check_metadata::<Confirm>(&metadata),
        FrameKind::Ready => check_metadata::<Ready>(&metadata),
        FrameKind::Recoveries => check_metadata::<Recoveries>(&metadata),
        FrameKind::Fragment => check_metadata::<FragmentHead>(&metadata),
        // Human-readable text is sanitized during decoding so that it cannot inject terminal control characters.
        FrameKind::Refused => {
            let refusal = read_refusal(&metadata);
            assert!(refusal.iter().all(|refusal| !refusal.text.contains(char::is_control)));
            refusal.is_ok()
        }
        _ => {
            let message = PeerMessage::decode(kind, &metadata, payload);
            match &message {
                Ok(
                    PeerMessage::BootstrapRefused { reason }
                    | PeerMessage::NotMember { reason, .. }
                    | PeerMessage::FormatNeeded { release: reason, .. },
                ) => {
                    assert!(!reason.contains(char::is_control))
                }
                Ok(message) => assert_eq!(message.encode().into_frame(group).to_bytes(), frame, "{message:?}"),
                Err(_) => {}
            }
            message.is_ok()
        }
    }
}

fn check_metadata<T: Serialize + DeserializeOwned>(metadata: &[u8]) -> bool {
    let value = codec::decode::<T>(metadata);
    assert!(value.iter().all(|value| codec::encode(value) == metadata));
    value.is_ok()
}

/// Processes everything that a peer sends on one connection, and returns whether the handshake succeeded.
///
/// The first byte selects which side dialed and the chunk size in which the rest arrives. The resulting events must not
/// depend on the chunk size.
pub fn connection(input: &[u8]) -> bool {
    let Some((&mode, stream)) = input.split_first() else { return false };
    let mut stream = stream.to_vec();
    seal(&mut stream);
    let is_dialed = mode & 1 == 1;
    let in_one_piece = receive(is_dialed, &stream, stream.len().max(1));
    let in_pieces = receive(is_dialed, &stream, 1 + usize::from(mode >> 1));
    assert_eq!(in_one_piece, in_pieces);
    in_one_piece.iter().any(|event| matches!(event, ConnectionEvent::Established(_)))
}

fn receive(is_dialed: bool, stream: &[u8], piece_bytes: usize) -> Vec<ConnectionEvent> {
    let cluster = ClusterId::new("demo").expect("a short name");
    let incarnation = Incarnation { number: 9, nonce: 0, mac: [1; 16] };
    // Server 2 dials server 1.
    let (id, identity) = if is_dialed { (2, 0x22) } else { (1, 0x11) };
    let local = Local::new(cluster, ServerId(id), Identity([identity; 16]), incarnation);
    let (limits, now) = (ConnectionLimits::default(), Time(0));
    let mut connection = if is_dialed {
        Connection::dial(local, None, None, Purpose::Messages, limits, now)
    } else {
        Connection::accept(local, None, CHALLENGE, limits, now)
    };

    let mut events = Vec::new();
    for piece in stream.chunks(piece_bytes) {
        connection.receive(Bytes::copy_from_slice(piece), now, &FuzzRegistry, &mut events);
    }
    while let Some(frame) = connection.next_frame(now) {
        connection.sent(frame.len(), now);
    }
    events
}

/// The registry for the server in [`connection`]. It remembers peers with an odd identity and recognizes incarnations
/// with an odd MAC.
struct FuzzRegistry;

impl Registry for FuzzRegistry {
    fn check_peer(&self, _id: ServerId, _identity: Identity, _name: Option<ServerName>) -> Result<(), Refusal> {
        Ok(())
    }

    fn remembered(&self, identity: Identity) -> Option<Incarnation> {
        (identity.0[0] % 2 == 1).then_some(Incarnation { number: 5, nonce: 0, mac: [2; 16] })
    }

    fn history_has(&self, pair: Incarnation) -> Holds {
        if pair.mac[0] % 2 == 1 { Holds::Yes } else { Holds::No }
    }
}

/// Recomputes the checksums of all complete frames, including fragment payload checksums.
fn seal(stream: &mut [u8]) {
    let mut rest = stream;
    while rest.len() >= HEADER_BYTES {
        let head_bytes = HEADER_BYTES + u32_at(rest, METADATA_LENGTH_AT);
        let frame_bytes = head_bytes + u32_at(rest, PAYLOAD_LENGTH_AT);
        let Some((frame, remainder)) = rest.split_at_mut_checked(frame_bytes) else { return };
        let (head, payload) = frame.split_at_mut(head_bytes);
        if head[4] == FrameKind::Fragment as u8
            && let Some((_, crc)) = head[HEADER_BYTES..].split_last_chunk_mut()
        {
            *crc = crc32c::crc32c(payload).to_le_bytes();
        }
        let crc = header_crc(head);
        head[CRC_OFFSET..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
        rest = remainder;
    }
}

fn u32_at(bytes: &[u8], at: usize) -> usize {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]) as usize
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::transport::tests::golden::frames;

    /// Named example inputs for each target.
    pub(crate) fn examples() -> Vec<(&'static str, String, Vec<u8>)> {
        let frame = |wanted: &str| frames().find(|(name, _)| *name == wanted).unwrap().1;
        // Fragments of 50 bytes each, so that the example is short.
        let cut = |message: Vec<u8>| {
            let (head, body) = message.split_at(HEADER_BYTES);
            let (kind, metadata_length) = (head[4], u32_at(head, METADATA_LENGTH_AT) as u32);
            let fragment = |(offset, piece): (usize, &[u8])| {
                let fields = (0_u64, kind, metadata_length, body.len() as u32, offset as u32 * 50, 0_u32);
                let mut frame = [head, &codec::encode(&fields), piece].concat();
                frame[4] = FrameKind::Fragment as u8;
                frame[METADATA_LENGTH_AT..][..4].copy_from_slice(&25_u32.to_le_bytes());
                frame[PAYLOAD_LENGTH_AT..][..4].copy_from_slice(&(piece.len() as u32).to_le_bytes());
                frame
            };
            body.chunks(50).enumerate().flat_map(fragment).collect::<Vec<u8>>()
        };

        // This server has not seen the peer's incarnation, so the Confirm message does not need to vouch for one.
        let hello = frame("Hello");
        let accepted = |frames: &[Vec<u8>]| [&[60][..], &hello, &frame("Confirm"), &frames.concat()].concat();
        let messages = ["Lineage", "Append, of three", "Heartbeats", "Forward"].map(frame);
        let long = [frame("Lineage"), cut(frame("Append, of three")), frame("Vote")];

        let mut examples = vec![
            ("connection", "messages".to_owned(), accepted(&messages)),
            ("connection", "fragments".to_owned(), accepted(&long)),
            ("connection", "dialed".to_owned(), [&[61][..], &frame("Welcome"), &frame("Ready")].concat()),
        ];
        examples.extend(frames().map(|(name, frame)| ("message", name.to_owned(), frame)));
        examples
    }
}
