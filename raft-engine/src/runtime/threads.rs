//! The threads that run a server's event loop until the server closes or fails. Between iterations, they write to the
//! log and call the application. `ownership.rs` decides which thread owns the loop.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use super::dispatch::{Queue, dispatch, execute};
use super::event_loop::EventLoop;
use super::input::Input;
use super::ownership::{Blocking, Ownership};
use super::shared::Shared;
use super::submission::Rejection;
use super::work::ApplyBudget;
use super::work_queue::Taken;
use crate::callback::caught;
use crate::config::Dispatch;
use crate::disk::LogWrite;

/// A log write of this size takes longer than a thread switch, so another thread runs the loop during the write.
const LONG_WRITE_BYTES: usize = 192 << 10;

/// The body of each thread. Returns when the server closes.
pub(crate) fn run(ownership: &Ownership<Box<EventLoop>>, shared: &Shared, queue: &Queue) {
    while let Some(event_loop) = ownership.acquire() {
        // The previous owner may have left state machine work in the queue.
        let mut owned = call_hosts(event_loop, ownership, shared, queue);
        // State machine work is deferred only until this thread has written the log and notified the peers.
        let mut has_work_waited = false;
        while let Some(mut event_loop) = owned {
            let is_over = match caught(|| event_loop.run()) {
                Ok(Ok(())) if !event_loop.is_closing => None,
                Ok(result) => Some(result.err().map(|error| format!("polling failed: {error}"))),
                Err(panic) => Some(Some(defect(&panic))),
            };
            if let Some(failure) = is_over {
                end(event_loop, failure, shared);
                ownership.end();
                break;
            }

            if std::mem::take(&mut has_work_waited) {
                let Some(acquired) = call_hosts(event_loop, ownership, shared, queue) else { break };
                event_loop = acquired;
            }

            owned = match event_loop.disk.log.take_write() {
                Some(write) => {
                    has_work_waited = queue.has_work();
                    write_log(event_loop, write, ownership, shared)
                }
                None => call_hosts(event_loop, ownership, shared, queue),
            };
        }
    }

    // A failed server keeps dispatching to the application until it is closed.
    if shared.dispatch == Dispatch::Threaded {
        while dispatch(shared, queue, ApplyBudget::ALL, None).is_ok() {}
    }
}

/// Releases the loop, writes to the log and reacquires the loop. Returns `None` if another thread has taken it over.
fn write_log(
    mut event_loop: Box<EventLoop>,
    write: LogWrite,
    ownership: &Ownership<Box<EventLoop>>,
    shared: &Shared,
) -> Option<Box<EventLoop>> {
    let clock = event_loop.clock;
    let is_needed = event_loop.begin_write(write.length()) || write.length() >= LONG_WRITE_BYTES;
    let blocking = if is_needed { Blocking::Wait } else { Blocking::Write };
    ownership.release(event_loop, blocking);

    let began = clock.now();
    let written = write.execute();
    let took = clock.now().since(began);
    shared.sync.add(took, 1);

    match ownership.acquire_again(Blocking::Write, took) {
        Some(mut event_loop) => {
            event_loop.written(written);
            Some(event_loop)
        }
        None => {
            shared.inbox.report(Input::Written(written));
            None
        }
    }
}

/// Runs the queued state machine work with the loop released, unless another thread is already doing so. Returns `None`
/// if another thread has taken over the loop.
fn call_hosts(
    event_loop: Box<EventLoop>,
    ownership: &Ownership<Box<EventLoop>>,
    shared: &Shared,
    queue: &Queue,
) -> Option<Box<EventLoop>> {
    if shared.dispatch == Dispatch::Host {
        return Some(event_loop);
    }

    let mut work = VecDeque::new();
    let Taken::Work(dispatcher) = queue.take(usize::MAX, Some(Duration::ZERO), &mut work) else {
        return Some(event_loop);
    };

    let clock = event_loop.clock;
    let began = clock.now();
    ownership.release(event_loop, Blocking::Call);
    execute(dispatcher, work, ApplyBudget::ALL, shared, queue);
    // Another thread may have queued more meanwhile.
    while let Ok(1..) = dispatch(shared, queue, ApplyBudget::ALL, Some(Duration::ZERO)) {}

    ownership.acquire_again(Blocking::Call, clock.now().since(began))
}

fn defect(panic: &str) -> String {
    format!("the engine {panic}; this is a bug, please report it")
}

/// Closes the log and completes all pending requests.
fn end(mut event_loop: Box<EventLoop>, failure: Option<String>, shared: &Shared) {
    let closed =
        failure.map_or_else(|| caught(|| event_loop.close_log()), |failure| Ok(Err(io::Error::other(failure))));
    let reason = match closed {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some(error.to_string()),
        Err(panic) => Some(defect(&panic)),
    };

    let is_ended = caught(|| event_loop.finish(reason.as_deref()));
    // Dropping the loop waits for the disk and may hit the same bug.
    let _ = caught(|| drop(event_loop));
    if let Err(panic) = is_ended {
        shared.inbox.end(Rejection::Stopped);
        shared.publish_stop(&format!("shutting down the event loop {panic}"));
    }
}
