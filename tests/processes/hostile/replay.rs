//! Real traffic between the servers, recorded on its way, and sent again.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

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

/// A recorder for each pair of servers and each direction. Their threads run until the process of the test ends.
#[derive(Debug)]
pub(crate) struct Recorders(BTreeMap<(u64, u64), SocketAddr>);

impl Recorders {
    /// Makes the recorders between these servers, which are given with the addresses where they listen.
    pub(crate) fn new(servers: &[(u64, SocketAddr)]) -> Self {
        recordings().clear();
        let pairs = servers.iter().flat_map(|&(from, _)| servers.iter().map(move |&(to, target)| (from, to, target)));
        let recorders = pairs.filter(|(from, to, _)| from != to).map(|(from, to, target)| {
            let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
            let address = listener.local_addr().expect("it is bound");
            thread::spawn(move || listener.incoming().map_while(Result::ok).for_each(|near| forward(near, target)));
            ((from, to), address)
        });
        Self(recorders.collect())
    }

    /// The address at which `from` must connect to `to`.
    pub(crate) fn address(&self, from: u64, to: u64) -> SocketAddr {
        self.0[&(from, to)]
    }
}

/// Forwards a connection in both directions, and records what the dialler sends.
fn forward(near: TcpStream, target: SocketAddr) {
    let Ok(far) = TcpStream::connect(target) else { return };
    let (Ok(near_too), Ok(far_too)) = (near.try_clone(), far.try_clone()) else { return };
    let recording = Arc::default();
    recordings().push((target, Arc::clone(&recording)));
    thread::spawn(move || {
        let mut room = MAX_KEPT_BYTES;
        copy(near, far, |bytes| {
            let part = &bytes[..bytes.len().min(room)];
            if !part.is_empty() {
                room -= part.len();
                recording.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(part);
            }
        })
    });
    thread::spawn(move || copy(far_too, near_too, |_| ()));
}

fn copy(mut from: TcpStream, mut to: TcpStream, mut record: impl FnMut(&[u8])) {
    let _ = to.set_nodelay(true);
    let mut piece = vec![0; 64 << 10];
    while let Ok(length @ 1..) = from.read(&mut piece) {
        record(&piece[..length]);
        if to.write_all(&piece[..length]).is_err() {
            break;
        }
    }
    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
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
