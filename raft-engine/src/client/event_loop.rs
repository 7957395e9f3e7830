//! The client's event loop, which moves bytes between the sockets and the protocol logic in
//! [`raft_proto::client::Client`].
//!
//! Only one thread *runs* the loop at a time. A thread that makes a blocking call runs the loop itself if no other
//! thread is running it, which avoids a context switch. Otherwise, it writes its request and waits for the running
//! thread to wake it. The client's background thread runs the loop for submitted calls, and also while the client is
//! idle so that the member list stays current.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use mio::{Events, Poll, Token, Waker};
use raft_proto::apply::{Completion, Unknown};
use raft_proto::client::{self, Effect, Options, Tag};
use raft_proto::endpoint::{Event, Frame};
use raft_proto::types::Time;

use super::config::ClientConfig;
use super::credentials::{self, Expiry};
use crate::error::{OpenError, Refused};
use crate::net::resolve::{Resolved, Resolver};
use crate::net::sockets::{Limits, Security, Sockets};
use crate::os::clock::Clock;
use crate::os::sync::{Condvar, Mutex, MutexGuard, lock, wait};
use crate::os::{forks, sys};
use crate::requests::responder::{Waiter, WaiterSlot};
use crate::runtime::signal::{Reason, Signal};

/// After a blocking call, the background thread leaves the loop to further blocking calls for this long.
const BACKGROUND_PAUSE: Duration = Duration::from_secs(2);
/// If the sockets have not been polled for this long, a call polls them first. Otherwise, the request could be sent on
/// a closed connection, which would needlessly make its outcome unknown.
const REPOLL_AFTER: Duration = Duration::from_millis(5);
/// The maximum poll timeout. The operating system represents timeouts as 32-bit millisecond counts.
const MAX_POLL_TIMEOUT: Duration = Duration::from_secs(3600);

/// How often an interruptible call checks whether it was interrupted.
const INTERRUPT_INTERVAL: Duration = Duration::from_millis(50);

/// The state shared by all threads that use a client within one process.
pub(super) struct EventLoop {
    state: Mutex<State>,
    pub(super) clock: Clock,
    /// Set once the application has borrowed the descriptor, which must then stay open even if the client is closed.
    lent_signal: OnceLock<Arc<Signal>>,
    /// Signaled when completions are available or the loop needs a thread to run it.
    polling: Condvar,
    /// Signaled when the background thread has work to do.
    background: Condvar,
    thread: Mutex<Option<JoinHandle<()>>>,
}

pub(super) struct State {
    pub(super) client: client::Client,
    /// `None` once the client is closed.
    sockets: Option<Sockets>,
    config: ClientConfig,
    expiry: Expiry,
    /// `None` while a thread is blocked in the poll, and once the client is closed.
    poll: Option<(Poll, Events)>,
    /// `None` once the client is closed and no thread is blocked in the poll.
    waker: Option<Arc<Waker>>,
    /// `None` once the client is closed.
    signal: Option<Arc<Signal>>,
    /// When that thread's poll times out.
    sleeps_until: Time,
    polled_at: Time,
    /// Whether calls were added that the protocol client has not processed yet.
    needs_step: bool,
    events: Vec<Event>,
    resolved: Arc<Mutex<Vec<Resolved>>>,
    /// The threads in blocking calls, by call number. `answers` holds the completions that they have yet to collect.
    waiting: BTreeMap<u64, Arc<Condvar>>,
    answers: BTreeMap<u64, Completion>,
    /// The blocking calls whose threads are checking for an interruption, and therefore cannot run the loop.
    away: BTreeSet<u64>,
    waiting_calls: u64,
    /// Pending async calls. Their numbers count down from `u64::MAX` so that they never collide with those in
    /// `waiting`.
    awaited: BTreeMap<u64, Arc<Waiter>>,
    awaited_calls: u64,
    /// Completed async calls. The background thread wakes their tasks without holding the lock, because a waker may
    /// call or drop the client.
    to_wake: Vec<(Arc<Waiter>, Completion)>,
    /// The number of pending submitted and async calls.
    submitted: usize,
    /// Completions that the application has not polled yet.
    completions: Vec<Completion>,
    /// The memory used by `completions`, in bytes.
    completion_bytes: usize,
    /// The number of threads waiting for completions or for queue capacity.
    pollers: usize,
}

/// The memory cost of a call, in bytes. Commands and queries each have their own `queue_bytes` budget, so that waiting
/// queries cannot starve commands.
#[derive(Clone, Copy)]
pub(super) enum Cost {
    Commands(usize),
    Queries(usize),
}

impl EventLoop {
    /// Loads the credentials and starts the background thread, which connects to a member.
    pub(super) fn start(config: &ClientConfig, options: Options) -> Result<Arc<Self>, OpenError> {
        let this = Arc::new(Self::new(config, options)?);
        let for_thread = this.clone();
        let thread = sys::spawn("raft-client", move || for_thread.run_background_thread());
        *lock(&this.thread) = Some(thread.map_err(OpenError::system("starting the raft-client thread"))?);
        Ok(this)
    }

    fn new(config: &ClientConfig, options: Options) -> Result<Self, OpenError> {
        let (credentials, clock) = (credentials::read(config)?, Clock::new());
        let poll = Poll::new().map_err(OpenError::system("creating a poller"))?;
        let waker = Arc::new(Waker::new(poll.registry(), Token(0)).map_err(OpenError::system("creating a waker"))?);

        let (resolved, for_resolver) = (Arc::<Mutex<Vec<_>>>::default(), waker.clone());
        let results = resolved.clone();
        let resolver = Resolver::new(Arc::new(move |result| {
            lock(&results).push(result);
            let _ = for_resolver.wake();
        }));

        let seed = getrandom::u64().map_err(OpenError::system("generating a random seed"))?;
        let security = Security::new(credentials, config.plaintext, seed);
        let sockets = poll
            .registry()
            .try_clone()
            .and_then(|registry| Sockets::new(registry, None, resolver, Limits::CLIENT, security));

        let signal = Signal::new().map_err(OpenError::system("creating a file descriptor"))?;
        let state = State {
            client: client::Client::new(options, seed),
            sockets: Some(sockets.map_err(OpenError::system("creating a poller"))?),
            config: config.clone(),
            expiry: Expiry::new(clock),
            poll: Some((poll, Events::with_capacity(8))),
            waker: Some(waker),
            signal: Some(Arc::new(signal)),
            sleeps_until: Time(0),
            polled_at: Time(0),
            needs_step: true,
            events: Vec::new(),
            resolved,
            waiting: BTreeMap::new(),
            answers: BTreeMap::new(),
            away: BTreeSet::new(),
            waiting_calls: 0,
            awaited: BTreeMap::new(),
            awaited_calls: 0,
            to_wake: Vec::new(),
            submitted: 0,
            completions: Vec::new(),
            completion_bytes: 0,
            pollers: 0,
        };

        let (state, (polling, background, thread)) = (Mutex::new(state), Default::default());
        Ok(Self { state, clock, lent_signal: OnceLock::new(), polling, background, thread })
    }

    /// Returns the descriptor that is readable while there are completions, and after the client is closed.
    pub(super) fn descriptor(&self) -> Result<BorrowedFd<'_>, Refused> {
        if let Some(signal) = self.lent_signal.get() {
            return Ok(signal.descriptor());
        }

        let state = self.state();
        let signal = match &state.signal {
            Some(signal) => signal.clone(),
            None => {
                let signal = Signal::new().map_err(|_| Refused::Closed)?;
                signal.set(Reason::Closed, true);
                Arc::new(signal)
            }
        };
        Ok(self.lent_signal.get_or_init(|| signal).descriptor())
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Returns the addresses that the client has discovered, or none if the lock is held. This must not block, because
    /// in a forked child the lock holder no longer exists.
    pub(super) fn try_addresses(&self) -> Vec<String> {
        self.state.try_lock().map(|state| state.client.addresses()).unwrap_or_default()
    }

    fn run_background_thread(&self) {
        let mut state = self.state();
        let mut calls = state.waiting_calls;
        while !state.is_closed() || !state.to_wake.is_empty() {
            if state.poll.is_some() {
                let is_done =
                    |state: &State| !state.to_wake.is_empty() || (state.waiting_calls != calls && state.submitted == 0);
                state = self.run_until(state, Time::NEVER, &self.background, is_done);
            }

            if !state.to_wake.is_empty() {
                let completed = std::mem::take(&mut state.to_wake);
                drop(state);
                for (waiter, completion) in completed {
                    waiter.complete(completion);
                }
                state = self.state();
            } else if !state.is_closed() {
                state = wait(&self.background, state, Some(BACKGROUND_PAUSE));
                calls = state.waiting_calls;
            }
        }
    }

    /// Makes a call and blocks until it completes, which happens no later than `latest`. A call with
    /// `is_interrupted` does not wait for capacity, and is canceled once that function returns true.
    pub(super) fn call(
        &self,
        cost: Cost,
        (deadline, latest): (Time, Time),
        mut is_interrupted: Option<&mut dyn FnMut() -> bool>,
        begin: impl FnOnce(&mut client::Client, Tag),
    ) -> Result<Completion, Refused> {
        let mut state = self.state();
        if self.clock.now().since(state.polled_at) > REPOLL_AFTER {
            // Every path from here hands the loop to threads that arrived in the meantime.
            state = self.poll_sockets(state, Time(0));
        }

        if state.check_room(cost).is_err() && is_interrupted.is_none() {
            state.pollers += 1;
            state = self.run_until(state, deadline, &self.polling, |state| state.has_room(cost));
            state.pollers -= 1;
        }
        if let Err(refused) = state.check_room(cost) {
            self.hand_over(&state);
            return Err(refused);
        }

        state.waiting_calls += 1;
        let (number, ended) = (state.waiting_calls, Arc::new(Condvar::new()));
        state.waiting.insert(number, ended.clone());
        begin(&mut state.client, Tag::Waiting(number));
        self.step(&mut state);

        // The loop always completes the call. This deadline only guards against bugs.
        let (limit, is_done) = (latest + BACKGROUND_PAUSE, |state: &State| !state.waiting.contains_key(&number));
        loop {
            let until = if is_interrupted.is_some() { limit.min(self.clock.now() + INTERRUPT_INTERVAL) } else { limit };
            state = self.run_until(state, until, &ended, is_done);
            if is_done(&state) || state.is_closed() || until == limit {
                break;
            }

            // The function may use the client, or fork. A child must not touch its parent's event loop.
            state.away.insert(number);
            self.hand_over(&state);
            drop(state);
            let forks_before = forks::count();
            let must_cancel = is_interrupted.as_mut().is_some_and(|is_interrupted| is_interrupted());
            if forks::count() != forks_before {
                return Ok(Completion::unknown(Unknown::Closed));
            }

            state = self.state();
            state.away.remove(&number);
            if must_cancel {
                state.client.cancel(Tag::Waiting(number));
                self.step(&mut state);
            }
        }
        state.waiting.remove(&number);
        Ok(state.answers.remove(&number).unwrap_or_else(|| Completion::unknown(Unknown::TimedOut)))
    }

    /// Adds `count` calls. When the thread that runs the loop wakes up, it sends all accumulated calls together.
    pub(super) fn submit(
        &self,
        cost: Cost,
        count: usize,
        begin: impl FnOnce(&mut client::Client),
    ) -> Result<(), Refused> {
        let mut state = self.state();
        state.check_room(cost)?;
        if state.completion_bytes > state.config.queue_bytes {
            return Err(Refused::Full { limit_bytes: state.config.queue_bytes });
        }

        state.submitted += count;
        begin(&mut state.client);
        state.needs_step = true;
        self.wake(&mut state);
        Ok(())
    }

    /// Adds an async call.
    pub(super) fn submit_to_await(
        &self,
        cost: Cost,
        begin: impl FnOnce(&mut client::Client, Tag),
    ) -> Result<WaiterSlot, Refused> {
        let mut state = self.state();
        state.check_room(cost)?;

        let (number, waiter) = (u64::MAX - state.awaited_calls, Arc::new(Waiter::default()));
        state.awaited_calls += 1;
        state.awaited.insert(number, waiter.clone());
        state.submitted += 1;
        begin(&mut state.client, Tag::Waiting(number));
        state.needs_step = true;
        self.wake(&mut state);
        Ok((waiter, 0))
    }

    /// Cancels the submitted calls with this tag.
    pub(super) fn cancel(&self, tag: u64) {
        let mut state = self.state();
        state.client.cancel(Tag::Submitted(tag));
        self.step(&mut state);
    }

    /// Returns the available completions, waiting until `deadline` if there are none. Returns `None` if the client is
    /// closed and no completions remain.
    pub(super) fn poll(&self, deadline: Time) -> Option<Vec<Completion>> {
        let mut state = self.state();
        if state.completions.is_empty() && deadline > self.clock.now() {
            state.pollers += 1;
            state = self.run_until(state, deadline, &self.polling, |state| !state.completions.is_empty());
            state.pollers -= 1;
        }
        state.announce(Reason::Poll, false);
        state.completion_bytes = 0;
        Some(std::mem::take(&mut state.completions)).filter(|taken| !taken.is_empty() || !state.is_closed())
    }

    /// Completes all calls, closes the file descriptors and stops the background thread.
    pub(super) fn close(&self) {
        let mut state = self.state();
        if !state.is_closed() {
            state.client.close();
            self.step(&mut state);
            state.sockets = None;
            state.announce(Reason::Closed, true);
            state.signal = None;
            state.interrupt_poll();
            state.release_poller_if_closed();
            self.polling.notify_all();
            self.background.notify_all();
        }
        drop(state);

        // A waker may close the client from the background thread, which must not join itself.
        let thread = lock(&self.thread).take();
        if let Some(thread) = thread
            && thread.thread().id() != std::thread::current().id()
        {
            let _ = thread.join();
        }
    }

    /// Ensures that some thread runs an iteration soon.
    fn wake(&self, state: &mut State) {
        if state.poll.is_some() {
            self.background.notify_one();
        } else if std::mem::take(&mut state.sleeps_until) != Time(0) {
            state.interrupt_poll();
        }
    }

    /// Runs the loop, or waits while another thread runs it, until `is_done` returns `true`, the deadline passes, or
    /// the client is closed.
    fn run_until<'a>(
        &'a self,
        mut state: MutexGuard<'a, State>,
        deadline: Time,
        changed: &Condvar,
        is_done: impl Fn(&State) -> bool,
    ) -> MutexGuard<'a, State> {
        while !is_done(&state) && !state.is_closed() {
            let now = self.clock.now();
            if now >= deadline {
                break;
            }
            state = match state.poll {
                Some(_) if state.needs_step => {
                    self.step(&mut state);
                    state
                }
                Some(_) => self.poll_sockets(state, deadline),
                None => wait(changed, state, (deadline != Time::NEVER).then(|| deadline.since(now))),
            };
        }

        self.hand_over(&state);
        state
    }

    /// Hands the loop to another thread, if no thread is running it and other calls are pending.
    fn hand_over(&self, state: &State) {
        if state.poll.is_some() {
            match state.waiting.iter().find(|(number, _)| !state.away.contains(number)) {
                Some((_, other)) => other.notify_one(),
                None if state.submitted > 0 => self.background.notify_one(),
                None => {}
            }
        }
    }

    /// Waits for socket events until `until` and processes them. Does nothing if another thread is already polling.
    fn poll_sockets<'a>(&'a self, mut state: MutexGuard<'a, State>, until: Time) -> MutexGuard<'a, State> {
        let Some(sockets) = &state.sockets else { return state };
        let deadline = if sockets.is_busy() { Time(0) } else { sockets.deadline() };
        let Some((mut poll, mut polled)) = state.poll.take() else { return state };

        state.sleeps_until = until.min(deadline).min(state.client.deadline());
        let timeout = state.sleeps_until.since(self.clock.now()).min(MAX_POLL_TIMEOUT);
        drop(state);
        let result = poll.poll(&mut polled, Some(timeout));
        debug_assert!(result.as_ref().err().is_none_or(|error| error.kind() == io::ErrorKind::Interrupted));

        let mut guard = self.state();
        let (state, now) = (&mut *guard, self.clock.now());
        if let Some(sockets) = &mut state.sockets {
            for event in &polled {
                sockets.ready(now, event, &mut state.events);
            }
            sockets.tick(now, &mut state.events);
            for resolved in lock(&state.resolved).drain(..) {
                sockets.resolved(resolved, &mut state.events);
            }
            sockets.read(now, |_| false, &mut state.events);
        }

        (state.poll, state.polled_at) = (Some((poll, polled)), now);
        self.step(state);
        state.release_poller_if_closed();
        guard
    }

    /// Feeds events to the protocol client, executes its effects and delivers its completions.
    fn step(&self, state: &mut State) {
        state.needs_step = false;
        state.exchange(self.clock.now());

        let mut any_completed = false;
        for (tag, completion) in state.client.take_completions() {
            any_completed = true;
            match tag {
                Tag::Waiting(number) => {
                    if let Some(ended) = state.waiting.remove(&number) {
                        state.answers.insert(number, completion);
                        ended.notify_one();
                    } else if let Some(waiter) = state.awaited.remove(&number) {
                        state.submitted -= 1;
                        state.to_wake.push((waiter, completion));
                    }
                }
                Tag::Submitted(tag) => {
                    state.submitted -= 1;
                    state.completion_bytes += client::CALL_BYTES + completion.result.len();
                    state.completions.push(completion.with_tag(tag));
                }
            }
        }

        if any_completed && !state.completions.is_empty() {
            state.announce(Reason::Poll, true);
        }
        if any_completed && !state.to_wake.is_empty() {
            self.background.notify_one();
        }
        if any_completed && state.pollers > 0 {
            self.polling.notify_all();
        }
        // The thread that is blocked in the poll may be the one waiting for this completion.
        if state.poll.is_none() && (any_completed || state.client.deadline() < state.sleeps_until) {
            self.wake(state);
        }
    }
}

impl State {
    pub(super) fn is_closed(&self) -> bool {
        self.sockets.is_none()
    }

    fn announce(&self, reason: Reason, holds: bool) {
        if let Some(signal) = &self.signal {
            signal.set(reason, holds);
        }
    }

    fn interrupt_poll(&self) {
        if let Some(waker) = &self.waker {
            let _ = waker.wake();
        }
    }

    /// The waker must outlive a poll in progress, because closing it would discard the wakeup.
    fn release_poller_if_closed(&mut self) {
        if self.is_closed() && self.poll.take().is_some() {
            self.waker = None;
        }
    }

    /// A call that exceeds the limit is still accepted if no other call of its kind is pending.
    fn has_room(&self, cost: Cost) -> bool {
        let (held_bytes, bytes) = match cost {
            Cost::Commands(bytes) => (self.client.held_bytes().0, bytes),
            Cost::Queries(bytes) => (self.client.held_bytes().1, bytes),
        };
        held_bytes == 0 || held_bytes + bytes <= self.config.queue_bytes
    }

    fn check_room(&self, cost: Cost) -> Result<(), Refused> {
        if self.is_closed() {
            Err(Refused::Closed)
        } else if self.has_room(cost) {
            Ok(())
        } else {
            Err(Refused::Full { limit_bytes: self.config.queue_bytes })
        }
    }

    /// Reloads the credentials and returns their expiry time, in seconds since the Unix epoch.
    pub(super) fn credentials_expiry(&mut self) -> Option<u64> {
        let sockets = self.sockets.as_mut()?;
        credentials::reload(&self.config, sockets);
        sockets.validity().end()
    }

    fn exchange(&mut self, now: Time) {
        let Self { client, sockets: Some(sockets), events, config, expiry, .. } = self else { return };
        expiry.check(now, config, sockets);
        loop {
            for event in events.drain(..) {
                match event {
                    Event::Dialed { connection, authenticated } => client.dialed(connection, authenticated),
                    Event::Received { connection, bytes } => client.received(now, connection, bytes),
                    Event::Sent { connection, bytes } => client.sent(now, connection, bytes),
                    Event::Closed { connection, refused } => {
                        let (is_final, text) = sockets.why_closed(connection, refused);
                        // If the member's clock and this one agree on the expiry, asking other members is pointless.
                        match expiry.describe_from(sockets.validity().end(), sockets).filter(|_| is_final) {
                            Some(text) => client.denied(now, connection, &text),
                            None => client.closed(now, connection, is_final, &text),
                        }
                    }
                    Event::DialFailed { .. } | Event::Untrusted { .. } => {}
                    _ => unreachable!("sockets without a listener do not produce other events"),
                }
            }

            client.flush(now);
            for effect in client.take_effects() {
                match effect {
                    Effect::Dial { connection, address, is_retry } => {
                        credentials::reload(config, sockets);
                        sockets.tick(now, events);
                        sockets.dial(connection, address, false, is_retry, events);
                    }
                    Effect::Send { connection, bytes } => sockets.send(connection, Frame::from(bytes)),
                    Effect::Close { connection } => sockets.close(connection),
                }
            }

            sockets.write(now, events);
            sockets.take_host_events();
            if events.is_empty() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn a_rejected_call_hands_the_loop_to_a_waiting_thread() {
        let config = ClientConfig::new("test", ["127.0.0.1:1"]);
        let event_loop = EventLoop::new(&config, config.options().unwrap()).unwrap();
        // Simulate a thread that started waiting while the rejected call was running the loop.
        let (mut state, woken) = (event_loop.state(), Arc::new(Condvar::new()));
        state.client.propose(Tag::Waiting(1), "x".into(), Default::default(), Time::NEVER);
        state.waiting.insert(1, woken.clone());

        std::thread::scope(|scope| {
            let call = scope
                .spawn(|| event_loop.call(Cost::Commands(config.queue_bytes), (Time(0), Time(0)), None, |_, _| ()));
            assert!(!woken.wait_timeout(state, Duration::from_secs(30)).unwrap().1.timed_out());
            assert!(matches!(call.join().unwrap(), Err(Refused::Full { .. })));
        });
    }

    #[test]
    fn a_closed_client_keeps_only_the_descriptor_that_was_borrowed() {
        use std::os::fd::AsRawFd;

        let config = ClientConfig::new("test", ["127.0.0.1:1"]);
        for is_borrowed in [false, true] {
            let event_loop = EventLoop::start(&config, config.options().unwrap()).unwrap();
            let signal = Arc::downgrade(event_loop.state().signal.as_ref().unwrap());
            let borrowed = is_borrowed.then(|| event_loop.descriptor().unwrap().as_raw_fd());
            event_loop.close();

            let state = event_loop.state();
            assert!(state.poll.is_none() && state.waker.is_none());
            drop(state);
            assert_eq!(signal.upgrade().is_some(), is_borrowed);
            let afterward = event_loop.descriptor().unwrap().as_raw_fd();
            assert!(borrowed.is_none_or(|borrowed| borrowed == afterward));
        }
    }

    #[test]
    fn cancel_wakes_the_polling_thread() {
        let config = ClientConfig::new("test", ["127.0.0.1:1"]);
        let event_loop = EventLoop::start(&config, config.options().unwrap()).unwrap();

        // Simulate the polling thread, with a wakeup time earlier than any of the client's deadlines.
        let (mut poll, mut events) = loop {
            let mut state = event_loop.state();
            state.waiting_calls += 1;
            event_loop.wake(&mut state);
            if let Some(taken) = state.poll.take() {
                state.submitted += 1;
                state.client.propose(Tag::Submitted(7), Bytes::new(), Default::default(), Time::NEVER);
                state.sleeps_until = Time(1);
                break taken;
            }
        };

        poll.poll(&mut events, Some(Duration::ZERO)).unwrap();
        event_loop.cancel(7);
        poll.poll(&mut events, Some(Duration::ZERO)).unwrap();
        assert!(events.iter().any(|event| event.token() == Token(0)));
        event_loop.close();
    }
}
