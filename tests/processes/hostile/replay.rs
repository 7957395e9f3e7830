//! Real traffic between the servers, recorded on its way, and sent again.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use raft_tests::links::{Links, Recorder};

use super::siege::Targets;
use super::unknown_peers::connect;

/// How much of each connection is kept.
const MAX_KEPT_BYTES: usize = 4 << 20;

/// The bytes that one server sent on a connection, and where it was going.
type Recording = (SocketAddr, Arc<Mutex<Vec<u8>>>);

/// What was recorded by this process. An attack has no other way to get at it.
static RECORDINGS: Mutex<Vec<Recording>> = Mutex::new(Vec::new());

fn recordings() -> std::sync::MutexGuard<'static, Vec<Recording>> {
    RECORDINGS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Links between these servers that record what diallers send. Earlier recordings are dropped.
pub(crate) fn recorded_links(servers: &[(u64, SocketAddr)]) -> Links {
    recordings().clear();
    Links::tapped(servers, record)
}

/// Begins the recording of a connection.
fn record(target: SocketAddr) -> Recorder {
    let recording = Arc::new(Mutex::new(Vec::new()));
    recordings().push((target, Arc::clone(&recording)));
    let mut left = MAX_KEPT_BYTES;
    Box::new(move |bytes: &[u8]| {
        let part = &bytes[..bytes.len().min(left)];
        if !part.is_empty() {
            left -= part.len();
            recording.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(part);
        }
    })
}

/// Sends recorded connections again, to the server that they went to or to another one.
pub(crate) fn replays(targets: &Targets) {
    while !targets.is_over() {
        let (target, bytes) = {
            let all = recordings();
            let (target, recording) = &all[fastrand::usize(..all.len())];
            (*target, recording.lock().unwrap_or_else(PoisonError::into_inner).clone())
        };
        let to = if fastrand::u8(..4) == 0 { targets.any() } else { target };
        let Some(mut stream) = connect(to) else { continue };
        // The server answers the first message before it takes the next one.
        for piece in bytes.chunks(64 << 10) {
            if stream.write_all(piece).is_err() {
                break;
            }
            let _ = stream.set_nonblocking(true).and_then(|()| stream.read(&mut [0; 4096]));
            let _ = stream.set_nonblocking(false);
        }
        let _ = stream.read(&mut [0; 4096]);
    }
}
