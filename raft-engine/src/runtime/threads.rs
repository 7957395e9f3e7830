//! What the threads of a server do: they run the event loop, until the server closes or fails. Between two iterations they write
//! to the log and call the hosts. `ownership.rs` says which thread has the loop.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use super::dispatch::{Queue, carry_out, dispatch};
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

/// A log write of this many bytes takes longer than a change of threads. So another thread runs the loop meanwhile.
const LONG_WRITE_BYTES: usize = 192 << 10;

/// The body of each thread. Returns when the server closes.
pub(crate) fn run(ownership: &Ownership<Box<EventLoop>>, shared: &Shared, queue: &Queue) {
    while let Some(event_loop) = ownership.acquire() {
        // The thread that owned the loop may have left work for the hosts.
        let mut owned = call_hosts(event_loop, ownership, shared, queue);
        // Work for the hosts waits while this thread writes to the log and tells the peers, but not longer.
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
    // A server that failed still answers its host, until it is closed.
    if shared.dispatch == Dispatch::Threaded {
        while dispatch(shared, queue, ApplyBudget::ALL, None).is_ok() {}
    }
}

/// Writes to the log. Releases the loop meanwhile. Returns `None` if the other thread has acquired it.
fn write_log(
    event_loop: Box<EventLoop>,
    write: LogWrite,
    ownership: &Ownership<Box<EventLoop>>,
    shared: &Shared,
) -> Option<Box<EventLoop>> {
    let clock = event_loop.clock;
    let blocking = if write.length() < LONG_WRITE_BYTES { Blocking::Write } else { Blocking::Wait };
    ownership.release(event_loop, blocking);
    let began = clock.now();
    let written = write.carry_out();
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

/// Does the work for the state machines, if no other thread does it. Releases the loop meanwhile. Returns `None` if
/// another thread has acquired it.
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
    carry_out(dispatcher, work, ApplyBudget::ALL, shared, queue);
    // Another thread may have queued more meanwhile.
    while let Ok(1..) = dispatch(shared, queue, ApplyBudget::ALL, Some(Duration::ZERO)) {}
    ownership.acquire_again(Blocking::Call, clock.now().since(began))
}

fn defect(panic: &str) -> String {
    format!("the engine {panic}; this is a defect: please report it")
}

/// Closes the log, and ends all open requests.
fn end(mut event_loop: Box<EventLoop>, failure: Option<String>, shared: &Shared) {
    let closed =
        failure.map_or_else(|| caught(|| event_loop.close_log()), |failure| Ok(Err(io::Error::other(failure))));
    let reason = match closed {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some(error.to_string()),
        Err(panic) => Some(defect(&panic)),
    };
    let is_ended = caught(|| event_loop.finish(reason.as_deref()));
    // Dropping it waits for the disk, and may run into the same defect.
    let _ = caught(|| drop(event_loop));
    if let Err(panic) = is_ended {
        shared.inbox.end(Rejection::Stopped);
        shared.publish_stop(&format!("ending the loop {panic}"));
    }
}
