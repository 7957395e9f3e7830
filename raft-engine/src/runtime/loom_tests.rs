//! Model checks for the state shared between a server's threads: the two queues, ownership of the event loop and the
//! applied position. Loom runs each test under every thread interleaving to verify that no item is lost or duplicated,
//! no wakeup is missed, and no barrier passes early.
//!
//! The modules that hold this state are compiled a second time here, against loom's primitives.

/// Replaces `crate::os::sync` with loom's primitives. In a model, `wait` never times out.
mod sync {
    pub(super) use loom::sync::{Condvar, Mutex, MutexGuard, atomic};
    use std::time::Duration;

    pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
        mutex.lock().expect("the mutex is not poisoned")
    }

    pub(super) fn wait<'a, T>(
        condition: &Condvar,
        guard: MutexGuard<'a, T>,
        _timeout: Option<Duration>,
    ) -> MutexGuard<'a, T> {
        condition.wait(guard).expect("the mutex is not poisoned")
    }

    pub(super) fn wait_briefly<'a, T>(
        mutex: &'a Mutex<T>,
        _condition: &Condvar,
        guard: MutexGuard<'a, T>,
        _timeout: Duration,
    ) -> MutexGuard<'a, T> {
        drop(guard);
        loom::thread::yield_now();
        lock(mutex)
    }
}

#[allow(dead_code, clippy::duplicate_mod, reason = "the models use only part of this module")]
#[path = "applied.rs"]
mod applied;
#[allow(dead_code, clippy::duplicate_mod, reason = "the models use only part of this module")]
#[path = "ownership.rs"]
mod ownership;
#[allow(dead_code, clippy::duplicate_mod, reason = "the models use only part of this module")]
#[path = "submission.rs"]
mod submission;
#[allow(dead_code, clippy::duplicate_mod, reason = "the models use only part of this module")]
#[path = "work_queue.rs"]
mod work_queue;

use std::collections::VecDeque;
use std::time::Duration;

use loom::sync::{Arc, Condvar, Mutex};
use loom::thread;

use self::ownership::{Blocking, Ownership};
use self::submission::{Gate, Inbox, Rejection, Wake};
use self::work_queue::{Announce, Taken, WorkQueue};

/// Explores every interleaving with up to two preemptions, which finds nearly all bugs and takes only seconds.
fn model(program: impl Fn() + Sync + Send + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(2);
    builder.check(program);
}

/// Starts a thread that shares a value with this one.
fn spawn<T: 'static, R: 'static>(shared: &Arc<T>, body: impl FnOnce(&T) -> R + 'static) -> thread::JoinHandle<R> {
    let shared = shared.clone();
    thread::spawn(move || body(&shared))
}

/// Models the loop's poll. A wakeup that arrives before the sleep is not lost.
#[derive(Clone, Default)]
struct Poll(Arc<(Mutex<usize>, Condvar)>);

impl Poll {
    fn sleep(&self) {
        let mut wakes = self.0.0.lock().unwrap();
        while *wakes == 0 {
            wakes = self.0.1.wait(wakes).unwrap();
        }
        *wakes = 0;
    }
}

impl Wake for Poll {
    fn wake(&self) {
        *self.0.0.lock().unwrap() += 1;
        self.0.1.notify_one();
    }
}

/// Models one loop iteration. If a wakeup is lost, it hangs and loom reports a deadlock.
fn take(inbox: &Inbox<u32, Poll>, poll: &Poll, processed_bytes: usize) -> Vec<(u32, usize)> {
    if inbox.may_sleep() {
        poll.sleep();
    }
    inbox.awake();
    let mut taken = Vec::new();
    inbox.take(&mut taken, processed_bytes);
    taken
}

/// Runs loop iterations until `count` items have been received.
fn take_all(inbox: &Inbox<u32, Poll>, poll: &Poll, count: usize) -> Vec<u32> {
    let mut all = Vec::new();
    while all.len() < count {
        all.extend(take(inbox, poll, 0).into_iter().map(|(item, _)| item));
    }
    all
}

#[test]
fn a_submission_is_taken_once_and_wakes_the_loop() {
    model(|| {
        let poll = Poll::default();
        let inbox = Arc::new(Inbox::new(poll.clone(), 100));
        let host = spawn(&inbox, |inbox| {
            inbox.submit(&Gate::new(), 1, 10).unwrap();
            inbox.submit(&Gate::new(), 2, 10).unwrap();
        });
        let disk = spawn(&inbox, |inbox| inbox.report(10));

        let mut taken = take_all(&inbox, &poll, 3);
        let position = |item| taken.iter().position(|taken| *taken == item).unwrap();
        assert!(position(1) < position(2), "one thread's submissions stay in order");
        taken.sort_unstable();
        assert_eq!(taken, [1, 2, 10]);
        host.join().unwrap();
        disk.join().unwrap();
    });
}

#[test]
fn merged_requests_are_taken_once() {
    model(|| {
        let poll = Poll::default();
        let inbox = Arc::new(Inbox::new(poll.clone(), 100));
        let join = |more: u32| {
            move |last: Option<&mut u32>| match last {
                Some(last) => {
                    *last += more;
                    None
                }
                None => Some(more),
            }
        };

        let host = spawn(&inbox, move |inbox| {
            inbox.submit_to(&Gate::new(), 7, 10, join(1)).unwrap();
            inbox.submit_to(&Gate::new(), 7, 10, join(2)).unwrap();
        });
        let other = spawn(&inbox, move |inbox| inbox.submit_to(&Gate::new(), 7, 10, join(4)).unwrap());

        let (mut sum, mut cost) = (0, 0);
        while sum < 7 {
            let taken = take(&inbox, &poll, cost);
            cost = taken.iter().map(|(_, cost)| cost).sum();
            sum += taken.iter().map(|(item, _)| item).sum::<u32>();
        }
        inbox.take(&mut Vec::new(), cost);

        assert_eq!((sum, inbox.queued_bytes()), (7, 0), "the budget is returned in full");
        host.join().unwrap();
        other.join().unwrap();
    });
}

#[test]
fn a_nudge_wakes_the_loop_for_a_quiet_report() {
    model(|| {
        let poll = Poll::default();
        let inbox = Arc::new(Inbox::new(poll.clone(), 100));
        let dispatch = spawn(&inbox, |inbox| {
            inbox.report_quietly(1);
            inbox.nudge();
        });
        assert_eq!(take_all(&inbox, &poll, 1), [1]);
        dispatch.join().unwrap();
    });
}

#[test]
fn the_loop_takes_all_requests_accepted_before_a_close() {
    model(|| {
        let poll = Poll::default();
        let inbox = Arc::new(Inbox::new(poll.clone(), 100));
        let host = spawn(&inbox, |inbox| inbox.submit(&Gate::new(), 1, 10));
        let closer = spawn(&inbox, |inbox| inbox.close(99));

        let mut taken = Vec::new();
        while taken.last() != Some(&99) {
            taken.append(&mut take_all(&inbox, &poll, 1));
        }
        taken.append(&mut inbox.end(Rejection::Closed));

        match host.join().unwrap() {
            Ok(()) => assert_eq!(taken, [1, 99]),
            Err(rejection) => assert_eq!((rejection, taken), (Rejection::Closed, vec![99])),
        }
        closer.join().unwrap();

        inbox.report(5);
        assert!(inbox.end(Rejection::Closed).is_empty(), "reports are dropped after the loop exits");
    });
}

#[test]
fn a_full_queue_rejects_requests_until_some_are_processed() {
    model(|| {
        let inbox = Inbox::new(Poll::default(), 100);
        inbox.submit(&Gate::new(), 1, 60).unwrap();
        assert_eq!(inbox.submit(&Gate::new(), 2, 41), Err(Rejection::Full));
        inbox.submit(&Gate::new(), 3, 40).unwrap();
        inbox.report(4);

        let mut taken = Vec::new();
        inbox.take(&mut taken, 0);
        assert_eq!(taken, [(1, 60), (3, 40), (4, 0)]);
        assert_eq!(
            inbox.submit(&Gate::new(), 5, 1),
            Err(Rejection::Full),
            "requests that are taken but not processed still count"
        );

        inbox.take(&mut Vec::new(), 60);
        inbox.submit(&Gate::new(), 5, 60).unwrap();
    });
}

/// Models the descriptor that the application polls. The value is `true` while it is readable.
#[derive(Clone, Default)]
struct Descriptor(Arc<Mutex<bool>>);

impl Announce for Descriptor {
    fn announce(&self, has_work: bool) {
        *self.0.lock().unwrap() = has_work;
    }
}

type Queue = WorkQueue<u32, Vec<u32>, Descriptor>;

/// Processes work until the queue closes. The model's dispatcher is simply a list of the completed work.
fn work(queue: &Queue) {
    let mut taken = VecDeque::new();
    while let Taken::Work(mut done) = queue.take(usize::MAX, None, &mut taken) {
        done.extend(taken.drain(..));
        queue.give_back(done, VecDeque::new());
    }
}

#[test]
fn two_workers_do_all_work_once_and_in_order() {
    model(|| {
        let queue = Arc::new(Queue::new(Vec::new(), Descriptor::default()));
        let workers = [spawn(&queue, work), spawn(&queue, work)];
        queue.push([1]);
        queue.push([2, 3]);
        queue.close();
        let (mut done, left) = queue.take_last();
        done.extend(left);
        assert_eq!(done, [1, 2, 3]);
        for worker in workers {
            worker.join().unwrap();
        }
    });
}

#[test]
fn new_work_wakes_a_sleeping_worker() {
    model(|| {
        let queue = Arc::new(Queue::new(Vec::new(), Descriptor::default()));
        let worker = spawn(&queue, |queue| {
            let mut all = Vec::new();
            while all.len() < 2 {
                let mut taken = VecDeque::new();
                let Taken::Work(done) = queue.take(1, None, &mut taken) else { panic!("the wait returned no work") };
                all.extend(taken);
                queue.give_back(done, VecDeque::new());
            }
            all
        });

        queue.push([1]);
        queue.push([2]);
        assert_eq!(worker.join().unwrap(), [1, 2]);
    });
}

#[test]
fn the_descriptor_signals_unclaimed_work() {
    model(|| {
        let descriptor = Descriptor::default();
        let queue = Arc::new(Queue::new(Vec::new(), descriptor.clone()));
        let pusher = spawn(&queue, |queue| queue.push([1, 2]));

        // The application takes one item at a time without blocking.
        let mut taken = VecDeque::new();
        if let Taken::Work(done) = queue.take(1, Some(Duration::ZERO), &mut taken) {
            queue.give_back(done, VecDeque::new());
        }
        pusher.join().unwrap();
        assert!(*descriptor.0.lock().unwrap(), "one or two items remain");

        while taken.len() < 2 {
            let Taken::Work(done) = queue.take(1, Some(Duration::ZERO), &mut taken) else {
                panic!("the remaining work was not returned")
            };
            queue.give_back(done, VecDeque::new());
        }
        assert_eq!(taken, [1, 2]);
        assert!(!*descriptor.0.lock().unwrap());
    });
}

#[test]
fn one_thread_owns_the_loop_and_none_loses_it() {
    model(|| {
        // The modeled event loop is just an iteration counter.
        let ownership = Arc::new(Ownership::new(0));
        let run = |ownership: &Ownership<u32>| {
            let mut runs = 0;
            while let Some(event_loop) = ownership.acquire() {
                let mut held = Some(event_loop);
                while let Some(event_loop) = held {
                    runs += 1;
                    if event_loop == 2 {
                        ownership.end();
                        return runs;
                    }
                    ownership.release(event_loop + 1, Blocking::Write);
                    held = ownership.acquire_again(Blocking::Write, Duration::ZERO);
                }
            }
            runs
        };

        let other = spawn(&ownership, run);
        assert_eq!(run(&ownership) + other.join().unwrap(), 3);
    });
}

#[test]
fn the_watching_thread_acquires_a_free_loop() {
    model(|| {
        let ownership = Arc::new(Ownership::new(()));
        let called = Arc::new((Mutex::new(false), Condvar::new()));
        let host = {
            let (ownership, called) = (ownership.clone(), called.clone());
            thread::spawn(move || {
                let Some(event_loop) = ownership.acquire() else { return };
                ownership.release(event_loop, Blocking::Call);
                // A callback that returns only when another thread has run an iteration.
                let mut is_over = called.0.lock().unwrap();
                while !*is_over {
                    is_over = called.1.wait(is_over).unwrap();
                }
                assert!(ownership.acquire_again(Blocking::Call, Duration::ZERO).is_none());
                assert!(ownership.acquire().is_none());
            })
        };

        if ownership.acquire().is_some() {
            *called.0.lock().unwrap() = true;
            called.1.notify_one();
            ownership.end();
        }
        host.join().unwrap();
    });
}

/// The disk and the application are slow at the same time.
#[test]
fn the_third_thread_acquires_the_loop_when_two_wait() {
    model(|| {
        let ownership = Arc::new(Ownership::new(()));
        let run = Arc::new((Mutex::new(false), Condvar::new()));
        let waiting = |blocking| {
            let (ownership, run) = (ownership.clone(), run.clone());
            thread::spawn(move || {
                let Some(event_loop) = ownership.acquire() else { return };
                ownership.release(event_loop, blocking);
                // Block until the third thread has run an iteration.
                let mut is_over = run.0.lock().unwrap();
                while !*is_over {
                    is_over = run.1.wait(is_over).unwrap();
                }
            })
        };

        let others = [waiting(Blocking::Write), waiting(Blocking::Call)];
        if ownership.acquire().is_some() {
            *run.0.lock().unwrap() = true;
            run.1.notify_all();
            ownership.end();
        }
        for other in others {
            other.join().unwrap();
        }
    });
}

mod barriers {
    use loom::sync::Arc;
    use loom::sync::atomic::{AtomicBool, Ordering};
    use loom::thread;
    use raft_proto::endpoint::{Consistency, LocalReads};
    use raft_proto::raft::Lease;
    use raft_proto::types::{Reached, Revision, Time};

    use super::applied::AppliedState;

    fn leased(read_index: u64, until: u64) -> LocalReads {
        LocalReads::Leased(Lease { read_index, until: Time(until) })
    }

    /// Runs `write` on a state at entry 5 with revision 50, whose lineage starts at 10. Meanwhile, a caller looks
    /// whether the writer has raised the flag, and tries a barrier at time 100. `check` gets both results.
    fn race(
        reads: LocalReads,
        write: fn(&AppliedState, &AtomicBool),
        consistency: Consistency,
        check: fn(bool, Option<Revision>),
    ) {
        loom::model(move || {
            let (state, flag) = (Arc::new(AppliedState::new()), Arc::new(AtomicBool::new(false)));
            state.set_reached(Reached { index: 5, revision: 50 });
            state.set_readable_from(Some(10));
            state.permit(reads);

            let (shared, raised) = (state.clone(), flag.clone());
            let writer = thread::spawn(move || write(&shared, &raised));
            let has_seen = flag.load(Ordering::Acquire);
            check(has_seen, state.satisfies(consistency, || Time(100)));
            writer.join().unwrap();
        });
    }

    #[test]
    fn a_lease_read_includes_a_commit_that_a_follower_has_seen() {
        let commit = |state: &AppliedState, is_sent: &AtomicBool| {
            state.permit(leased(6, 200));
            is_sent.store(true, Ordering::Release);
            state.set_reached(Reached { index: 6, revision: 60 });
        };
        race(leased(5, 200), commit, Consistency::Lease, |is_sent, read| assert!(!is_sent || read != Some(50)));
    }

    #[test]
    fn a_lease_ends_before_the_successor_is_told_to_campaign() {
        let transfer = |state: &AppliedState, is_sent: &AtomicBool| {
            state.permit(LocalReads::Applied);
            is_sent.store(true, Ordering::Release);
        };
        race(leased(5, 200), transfer, Consistency::Lease, |is_sent, read| assert!(!is_sent || read.is_none()));
    }

    #[test]
    fn a_new_lease_is_not_combined_with_the_index_of_an_expired_one() {
        let elect = |state: &AppliedState, _: &AtomicBool| {
            state.permit(leased(9, 200));
            state.set_reached(Reached { index: 9, revision: 90 });
        };
        race(leased(5, 90), elect, Consistency::Lease, |_, read| assert!(matches!(read, None | Some(90))));
    }

    #[test]
    fn a_lost_revision_is_not_satisfied_by_a_later_lineage() {
        let restore = |state: &AppliedState, _: &AtomicBool| {
            state.set_readable_from(None);
            state.set_readable_from(Some(1000));
            state.set_reached(Reached { index: 7, revision: 1000 });
        };
        race(LocalReads::Applied, restore, Consistency::AtLeast(70), |_, read| assert_eq!(read, None));
    }

    #[test]
    fn no_barrier_passes_once_a_restore_has_begun() {
        let restore = |state: &AppliedState, has_begun: &AtomicBool| {
            state.set_readable_from(None);
            has_begun.store(true, Ordering::Release);
        };
        race(LocalReads::Applied, restore, Consistency::Stale, |has_begun, read| assert!(!has_begun || read.is_none()));
    }
}
