//! The event history of a group or server. Recent events are kept in memory, and each one is passed to the
//! application's log function, if any.
//!
//! State machines receive the same events. The history records them immediately, so the application can read them even
//! while its state machine is slow or after the group has stopped.

#![allow(clippy::disallowed_types, reason = "timestamps are informational and affect no decisions")]

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use raft_proto::endpoint::HostEvent as Event;
use raft_proto::types::{Election, EventKind, EventReport, GroupId, LogLevel, to_log_lines};

use crate::os::sync::{Mutex, lock};

/// The maximum number of events kept.
const MAX_EVENTS: usize = 1_000;

/// A recorded group or server event.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct PastEvent {
    /// When the event occurred, according to the local system clock.
    pub at: SystemTime,
    /// What happened.
    pub event: Event,
}

impl PastEvent {
    /// Timestamps an event with the current time.
    pub(crate) fn now(event: Event) -> Self {
        Self { at: SystemTime::now(), event }
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    fn report(&self) -> EventReport {
        let Self { at, event } = self;
        let (kind, peer) = match event {
            Event::Bootstrapped { .. } => (EventKind::Bootstrapped, None),
            Event::Role { .. } => (EventKind::Role, None),
            Event::Configuration { .. } => (EventKind::Configuration, None),
            Event::Removed { .. } => (EventKind::Removed, None),
            Event::Diverged { .. } => (EventKind::Diverged, None),
            Event::Snapshot { .. } => (EventKind::Snapshot, None),
            Event::GroupStopped { .. } => (EventKind::GroupStopped, None),
            Event::ServerStopped { .. } => (EventKind::ServerStopped, None),
            Event::Refused { peer, .. } => (EventKind::Refused, *peer),
            Event::Warning { .. } => (EventKind::Warning, None),
            Event::Writable => (EventKind::Writable, None),
            Event::Deleted { .. } => (EventKind::Deleted, None),
            _ => unreachable!("the lint detects any variant without a match arm"),
        };

        let election = if let Event::Role { term, leader: Some(leader), reason, .. } = *event {
            Some(Election::new(term, leader, reason))
        } else {
            None
        };

        let at_ms = at.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64);
        let mut report = EventReport::new(at_ms, event.into(), kind, event.to_string());
        (report.group, report.peer, report.election) = (event.group(), peer, election);
        report
    }
}

/// The recent events of one group, or the recent server-wide events.
#[derive(Default)]
pub(crate) struct History(Mutex<VecDeque<PastEvent>>);

impl History {
    pub(crate) fn add(&self, event: PastEvent) {
        let mut events = lock(&self.0);
        if events.len() == MAX_EVENTS {
            events.pop_front();
        }
        events.push_back(event);
    }

    /// The events, oldest first.
    pub(crate) fn events(&self) -> Vec<PastEvent> {
        lock(&self.0).iter().cloned().collect()
    }

    /// Returns operator reports for the events at least as severe as `min_level`, oldest first.
    pub(crate) fn reports(&self, min_level: LogLevel) -> Vec<EventReport> {
        lock(&self.0).iter().filter(|event| LogLevel::from(&event.event) <= min_level).map(PastEvent::report).collect()
    }
}

/// A record for the application's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct LogRecord<'a> {
    /// The severity.
    pub level: LogLevel,
    /// The group that the record concerns, if any.
    pub group: Option<GroupId>,
    /// The human-readable message.
    pub message: &'a str,
}

/// Writes a server's events to the application's log.
#[derive(Clone)]
pub struct Log {
    write: Arc<dyn Fn(LogRecord<'_>) + Send + Sync>,
}

impl Log {
    /// Creates a log that receives the events enabled by [`Config::log_level`](crate::Config::log_level).
    ///
    /// `write` is called from library threads, possibly concurrently. It must return quickly, because it delays
    /// heartbeats, and it must not call into the server.
    pub fn new(write: impl Fn(LogRecord<'_>) + Send + Sync + 'static) -> Self {
        Self { write: Arc::new(write) }
    }

    /// Writes an event if its level is enabled.
    pub(crate) fn record(&self, event: &Event, min_level: LogLevel) {
        let level = LogLevel::from(event);
        if level <= min_level {
            let message = to_log_lines(&event.to_string());
            // A panic in the application must not stop the event loop.
            let _ =
                crate::callback::call(|| (self.write)(LogRecord { level, group: event.group(), message: &message }));
        }
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log").finish_non_exhaustive()
    }
}

impl PartialEq for Log {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.write, &other.write)
    }
}

impl Eq for Log {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_events_are_kept() {
        let history = History::default();
        for revision in 0..MAX_EVENTS as u64 + 7 {
            history
                .add(PastEvent { at: SystemTime::UNIX_EPOCH, event: Event::Snapshot { group: GroupId(1), revision } });
        }
        let events = history.events();
        assert_eq!(events.len(), MAX_EVENTS);
        assert_eq!(events[0].event, Event::Snapshot { group: GroupId(1), revision: 7 });
    }
}
