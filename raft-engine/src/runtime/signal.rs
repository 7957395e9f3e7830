//! The file descriptor that the application polls. It is readable while at least one [`Reason`] is set. A system call
//! is made only when readability changes, and only after the application has requested the descriptor.

use std::os::fd::BorrowedFd;
use std::sync::OnceLock;

use super::work_queue::Announce;
use crate::os::sync::{Mutex, lock};
use crate::os::system::Readiness;

/// Why the descriptor is readable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub(crate) enum Reason {
    /// There is something to dispatch.
    Work = 1,
    /// There is something to poll.
    Poll = 2,
    /// The server is closed.
    Closed = 4,
}

/// The descriptor and its reasons.
pub(crate) struct Signal {
    /// Set once the application has requested the descriptor, which must then stay open.
    lent: OnceLock<Readiness>,
    state: Mutex<State>,
}

struct State {
    reasons: u8,
    /// The descriptor, until it is lent or closed.
    reserved: Option<Readiness>,
    is_readable: bool,
}

impl Signal {
    pub(crate) fn new() -> std::io::Result<Self> {
        let state = State { reasons: 0, reserved: Some(Readiness::new()?), is_readable: false };
        Ok(Self { lent: OnceLock::new(), state: Mutex::new(state) })
    }

    /// Sets or clears a reason.
    pub(crate) fn set(&self, reason: Reason, holds: bool) {
        let mut state = lock(&self.state);
        if holds {
            state.reasons |= reason as u8;
        } else {
            state.reasons &= !(reason as u8);
        }
        self.settle(&mut state);
    }

    /// Sets [`Reason::Closed`], and closes the descriptor unless the application has requested it.
    pub(crate) fn close(&self) {
        self.set(Reason::Closed, true);
        lock(&self.state).reserved = None;
    }

    fn settle(&self, state: &mut State) {
        let Some(readiness) = self.lent.get() else { return };
        let should_be_readable = state.reasons != 0;
        if should_be_readable && !state.is_readable {
            readiness.raise();
        } else if !should_be_readable && state.is_readable {
            readiness.lower();
        }
        state.is_readable = should_be_readable;
    }

    /// Returns the descriptor and keeps its readability up to date from now on.
    pub(crate) fn descriptor(&self) -> BorrowedFd<'_> {
        let mut state = lock(&self.state);
        let reopen = || Readiness::new().expect("cannot create a file descriptor for a closed server");
        let readiness = self.lent.get_or_init(|| state.reserved.take().unwrap_or_else(reopen));
        self.settle(&mut state);
        readiness.descriptor()
    }
}

impl Announce for Signal {
    fn announce(&self, has_work: bool) {
        self.set(Reason::Work, has_work);
    }
}

#[cfg(test)]
mod tests {
    use rustix::event::{PollFd, PollFlags, poll};

    use super::*;

    fn is_readable(descriptor: BorrowedFd<'_>) -> bool {
        let mut descriptors = [PollFd::new(&descriptor, PollFlags::IN)];
        poll(&mut descriptors, Some(&rustix::event::Timespec { tv_sec: 0, tv_nsec: 0 })).unwrap() == 1
    }

    #[test]
    fn the_descriptor_is_readable_while_there_is_a_reason() {
        let signal = Signal::new().unwrap();
        signal.set(Reason::Work, true);
        let descriptor = signal.descriptor();
        assert!(is_readable(descriptor), "a reason set before the descriptor was requested must count");
        signal.set(Reason::Poll, true);
        signal.set(Reason::Work, false);
        assert!(is_readable(descriptor));
        signal.set(Reason::Poll, false);
        assert!(!is_readable(descriptor));
        signal.close();
        assert!(is_readable(descriptor));
    }

    #[test]
    fn closing_releases_a_descriptor_that_was_not_requested() {
        let signal = Signal::new().unwrap();
        signal.close();
        assert!(lock(&signal.state).reserved.is_none() && signal.lent.get().is_none());
        assert!(is_readable(signal.descriptor()));
    }
}
