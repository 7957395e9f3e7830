//! Resolves host names on background threads, because the system resolver can block for minutes. Each lookup has its
//! own thread, so that a slow name does not delay the others. Numeric addresses bypass the resolver.
//!
//! Without encryption, an unknown peer can supply a host name that takes arbitrarily long to resolve. Such names share
//! one thread.
//!
//! A lookup can outlast the dial that requested it: it takes five seconds if one of two name servers is down. The
//! lookup therefore continues after the dial has been aborted, and the latest addresses for each name are cached for
//! later dials.

use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;

use raft_proto::endpoint::ConnectionId;

use crate::os::sync::{Mutex, lock};
use crate::os::sys;

/// Maximum number of addresses used per host name.
const MAX_ADDRESSES: usize = 8;
/// Maximum number of concurrent lookups for members.
const MAX_LOOKUPS: usize = 64;
/// Maximum number of cached host names. Members and unknown peers each have a cache of this size.
const MAX_NAMES: usize = 256;

/// A lookup result: the addresses in the order to try them, or an error message.
pub(crate) type Resolved = (ConnectionId, Result<Vec<SocketAddr>, String>);

/// Callback that receives lookup results. It may be called on any thread.
pub(crate) type ReportResolved = Arc<dyn Fn(Resolved) + Send + Sync>;

/// Performs a blocking lookup with the system resolver.
type LookUp = Arc<dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync>;

/// An asynchronous resolver. When it is dropped, its threads exit after finishing their current lookups.
pub(crate) struct Resolver {
    report: ReportResolved,
    look_up: LookUp,
    /// One queue for the host names of members, and one for those of unknown peers.
    queues: [Queue; 2],
}

#[derive(Default)]
struct Queue {
    state: Arc<Mutex<State>>,
    /// The address at which the latest dial of each name started, with the most recently dialed name last.
    first_tried: VecDeque<(String, SocketAddr)>,
}

#[derive(Default)]
struct State {
    /// The dials that are waiting for a name.
    names: VecDeque<(ConnectionId, String)>,
    /// The name that each thread is looking up.
    running: Vec<String>,
    /// Cache of the latest addresses for each name, with the most recently resolved name last.
    last: VecDeque<(String, Vec<SocketAddr>)>,
}

impl Resolver {
    pub(crate) fn new(report: ReportResolved) -> Self {
        Self::with(report, Arc::new(|address| Ok(address.to_socket_addrs()?.take(MAX_ADDRESSES).collect())))
    }

    fn with(report: ReportResolved, look_up: LookUp) -> Self {
        Self { report, look_up, queues: Default::default() }
    }

    /// Looks up `host:port`, and reports the result.
    pub(crate) fn resolve(&mut self, connection: ConnectionId, address: String, is_of_unknown_peer: bool) {
        let shared = &self.queues[usize::from(is_of_unknown_peer)].state;
        let mut state = lock(shared);
        state.names.push_back((connection, address));
        let has_room = state.running.len() < if is_of_unknown_peer { 1 } else { MAX_LOOKUPS };
        let Some(name) = has_room.then(|| state.begin()).flatten() else { return };
        drop(state);

        let (state, first, report, look_up) = (shared.clone(), name.clone(), self.report.clone(), self.look_up.clone());
        // The thread is not joined on close, because a lookup can take minutes and does not use any server resources.
        let spawned = sys::spawn("raft-resolve", move || {
            let mut next = Some(first);
            while let Some(name) = next {
                let result = look_up(&name).map_err(|error| error.to_string());
                let mut state = lock(&state);
                let waiting = state.looked_up(name, &result);
                next = state.begin();
                drop(state);
                waiting.into_iter().for_each(|connection| report((connection, result.clone())));
            }
        });

        if let Err(error) = spawned {
            let result = Err(format!("cannot start thread raft-resolve: {error}"));
            let waiting = lock(shared).looked_up(name, &result);
            waiting.into_iter().for_each(|connection| (self.report)((connection, result.clone())));
        }
    }

    /// Returns the cached addresses from the last successful lookup of `host:port`, or an empty list.
    pub(crate) fn last(&self, address: &str, is_of_unknown_peer: bool) -> Vec<SocketAddr> {
        let state = lock(&self.queues[usize::from(is_of_unknown_peer)].state);
        state.last.iter().find(|(name, _)| name == address).map(|(_, addresses)| addresses.clone()).unwrap_or_default()
    }

    /// Moves the address at which a dial of `name` should start to the front. That is the same address as last time or,
    /// for a retry, the next one. "Next" refers to numeric order, because name servers may shuffle their responses.
    pub(crate) fn order(
        &mut self,
        name: String,
        is_of_unknown_peer: bool,
        is_retry: bool,
        addresses: &mut [SocketAddr],
    ) {
        let first_tried = &mut self.queues[usize::from(is_of_unknown_peer)].first_tried;
        let position = first_tried.iter().position(|(known, _)| *known == name);

        if let Some((_, previous)) = position.and_then(|at| first_tried.remove(at)) {
            let next = addresses.iter().copied().min_by_key(|address| (*address <= previous, *address));
            let first = if is_retry { next } else { Some(previous) };
            addresses.sort_by_key(|address| Some(*address) != first);
        }

        first_tried.extend(addresses.first().map(|first| (name, *first)));
        if first_tried.len() > MAX_NAMES {
            first_tried.pop_front();
        }
    }

    /// Cancels the lookup for a connection, unless it has already started.
    pub(crate) fn cancel(&mut self, connection: ConnectionId) {
        for queue in &self.queues {
            lock(&queue.state).names.retain(|(waiting, _)| *waiting != connection);
        }
    }
}

impl State {
    /// Returns a name that a dial is waiting for and no thread is looking up, and marks it as running.
    fn begin(&mut self) -> Option<String> {
        let (_, name) = self.names.iter().find(|(_, name)| !self.running.contains(name))?;
        self.running.push(name.clone());
        Some(name.clone())
    }

    /// Caches a lookup result, and returns the connections that are waiting for it.
    fn looked_up(&mut self, address: String, result: &Result<Vec<SocketAddr>, String>) -> Vec<ConnectionId> {
        self.running.retain(|name| *name != address);
        let same = self.names.iter().filter(|(_, name)| *name == address).map(|(connection, _)| *connection).collect();
        self.names.retain(|(_, name)| *name != address);
        if let Ok(addresses) = result {
            self.last.retain(|(name, _)| *name != address);
            self.last.push_back((address, addresses.clone()));
            if self.last.len() > MAX_NAMES {
                self.last.pop_front();
            }
        }
        same
    }
}

impl Drop for Resolver {
    fn drop(&mut self) {
        for queue in &self.queues {
            lock(&queue.state).names.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc::channel;
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_slow_lookup_does_not_delay_other_members() {
        let (reports, reported) = channel();
        let (release, released) = channel::<()>();
        let released = Mutex::new(released);
        let look_up = move |address: &str| {
            if address.starts_with("slow:") {
                let _ = released.lock().unwrap().recv(); // Returns when the test drops the sender.
            }
            Ok(vec![SocketAddr::from(([127, 0, 0, 1], 1))])
        };
        let report = move |(connection, _): Resolved| reports.send(connection).unwrap();
        let mut resolver = Resolver::with(Arc::new(report), Arc::new(look_up));
        let next = || reported.recv_timeout(Duration::from_secs(30)).unwrap();

        for (connection, address, is_of_unknown_peer) in [
            (2, "slow:1", true),
            (4, "unknown:1", true),
            (6, "unknown:2", true),
            (7, "slow:2", false),
            (8, "member:1", false),
        ] {
            resolver.resolve(ConnectionId(connection), address.into(), is_of_unknown_peer);
        }

        assert_eq!(next(), ConnectionId(8));
        resolver.cancel(ConnectionId(4));
        resolver.cancel(ConnectionId(7));
        drop(release);
        assert_eq!([next(), next()], [ConnectionId(2), ConnectionId(6)]);
    }

    #[test]
    fn concurrent_dials_of_a_name_share_one_lookup() {
        let (reports, reported) = channel();
        let (release, released) = channel::<()>();
        let (released, count) = (Mutex::new(released), Arc::new(AtomicUsize::new(0)));
        let counted = count.clone();
        let look_up = move |_: &str| {
            counted.fetch_add(1, Ordering::Relaxed);
            let _ = released.lock().unwrap().recv();
            Ok(vec![SocketAddr::from(([127, 0, 0, 1], 1))])
        };
        let report = move |(connection, result): Resolved| reports.send((connection, result.unwrap().len())).unwrap();
        let mut resolver = Resolver::with(Arc::new(report), Arc::new(look_up));

        for connection in [2, 4, 6] {
            resolver.resolve(ConnectionId(connection), "slow:1".into(), false);
        }
        drop(release);

        for connection in [2, 4, 6] {
            assert_eq!(reported.recv_timeout(Duration::from_secs(30)), Ok((ConnectionId(connection), 1)));
        }
        assert_eq!(count.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn cache_for_unknown_peers_is_bounded_and_does_not_evict_members() {
        let (reports, reported) = channel();
        let look_up = |_: &str| Ok(vec![SocketAddr::from(([127, 0, 0, 1], 1))]);
        let report = move |_: Resolved| reports.send(()).unwrap();
        let mut resolver = Resolver::with(Arc::new(report), Arc::new(look_up));

        resolver.resolve(ConnectionId(2), "member:1".into(), false);
        for port in 0..=MAX_NAMES {
            resolver.resolve(ConnectionId(4), format!("unknown:{port}"), true);
        }
        for _ in 0..MAX_NAMES + 2 {
            reported.recv_timeout(Duration::from_secs(30)).unwrap();
        }

        let is_kept = |address: &str, is_of_unknown_peer| !resolver.last(address, is_of_unknown_peer).is_empty();
        assert!(is_kept("member:1", false));
        assert!(!is_kept("unknown:0", true) && is_kept("unknown:1", true));
    }
}
