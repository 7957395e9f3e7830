//! Tests the lease timing rules with manually controlled clocks.

use std::time::Duration;

use raft_engine::LogTime;
use raft_engine::service::encode;

use crate::command::{Command, Grant, Outcome, Process};
use crate::error::Error;
use crate::holder::Holder;
use crate::keys::Op;
use crate::lease_options::LeaseOptions;
use crate::replica::{Replica, View};
use crate::state::Origin;

const TTL: Duration = Duration::from_secs(10);
const OWN: Process = Process { server: 1, incarnation: 5 };

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn grant(process: Option<Process>) -> Command {
    let call = process.map_or(0, |process| 100 * process.server + process.incarnation);
    Command::Grant(Grant { owner: 1, call, ttl: TTL, lock: None, waits: false, process, may_end_early: true })
}

fn renew() -> Command {
    Command::Renew { owner: 1, leases: vec![1] }
}

impl Replica {
    /// Applies a command proposed by a member.
    pub(crate) fn take(&mut self, data: &[u8], revision: u64, time: LogTime, now: Duration) -> Result<Outcome, Error> {
        self.apply(data, Origin { client: None, revision, time }, now, |_| {})
    }
}

fn leader(unheard: &[u64], dead: &[u64]) -> View {
    View { own: OWN, is_leader: true, begin: None, unheard: unheard.to_vec(), dead: dead.to_vec() }
}

#[test]
fn a_holder_relies_on_90_percent_of_the_ttl_from_its_request() {
    let mut holder = Holder::default();
    holder.granted(1, LeaseOptions::new(TTL), at(100));
    assert_eq!(holder.remaining(1, at(102)), at(7));
    assert!(holder.due(at(103)).is_none() && holder.due(at(104)).is_some());
    assert!(holder.renewed(1, at(104), at(108)) && holder.renewed(1, at(103), at(108)));
    assert_eq!([112, 113].map(|now| holder.remaining(1, at(now))), [at(1), at(0)]);
}

#[test]
fn a_lease_survives_renewals_that_take_40_percent_of_the_ttl() {
    let (mut holder, mut now, latency) = (Holder::default(), at(0), TTL * 4 / 10);
    holder.granted(1, LeaseOptions::new(TTL), now);

    while now < TTL * 10 {
        now = now.max(holder.next().unwrap());
        let (asked_at, renewal) = (now, holder.due(now).expect("the lease should still be held"));
        now += latency.min(renewal.timeout);
        if latency <= renewal.timeout {
            assert!(holder.renewed(1, asked_at, now));
        }
    }
}

#[test]
fn a_renewal_does_not_outlast_a_lease_that_is_not_yet_due() {
    let mut holder = Holder::default();
    holder.granted(1, LeaseOptions::new(TTL * 9), at(0));
    holder.granted(2, LeaseOptions::new(TTL), at(30));
    let renewal = holder.due(at(30)).unwrap();
    assert_eq!((renewal.leases, renewal.timeout), (vec![1], at(9)));
}

#[test]
fn a_late_renewal_does_not_revive_a_lost_lease() {
    let mut holder = Holder::default();
    holder.granted(1, LeaseOptions { is_manual: true, ..LeaseOptions::new(TTL) }, at(0));
    assert!(holder.due(at(8)).is_none() && !holder.renewed(1, at(8), at(9)));
    assert!(holder.remaining(1, at(9)).is_zero() && holder.due(at(9)).is_none() && holder.next().is_none());
}

#[test]
fn leases_that_are_due_close_together_share_a_renewal() {
    let mut holder = Holder::default();
    for lease in 0..10 {
        holder.granted(lease, LeaseOptions::new(TTL), Duration::from_millis(400 * lease));
    }
    assert_eq!(holder.due(TTL / 3).unwrap().leases, [0, 1, 2, 3, 4]);
}

#[test]
fn the_leader_wakes_for_a_lease_that_expires_before_its_next_check() {
    let mut replica = Replica::default();
    replica.duties(&leader(&[], &[]), at(0));
    let Command::Grant(long) = grant(Some(OWN)) else { unreachable!() };
    let short = Grant { call: 1, ttl: LeaseOptions::MIN_TTL, ..long.clone() };
    let orphan = Grant { call: 2, process: Some(Process { incarnation: 4, ..OWN }), ..long.clone() };
    for (revision, (grant, wakes)) in (1..).zip([(long, false), (short, true), (orphan, true)]) {
        replica.take(&encode(&Command::Grant(grant)), revision, LogTime(0), at(0)).unwrap();
        assert_eq!(std::mem::take(&mut replica.has_new_duties), wakes);
    }
}

#[test]
fn the_leader_counts_a_whole_lease_on_its_own_clock() {
    let (mut replica, view) = (Replica::default(), leader(&[], &[]));
    replica.take(&encode(&grant(None)), 1, LogTime(0), at(100)).unwrap();
    // A new leader's log time may be much later.
    replica.take(&encode(&Command::Silent(vec![])), 2, LogTime(1 << 50), at(101)).unwrap();

    let (nanosecond, just_before) = (Duration::from_nanos(1), replica.duties(&view, at(110) - Duration::from_nanos(1)));
    assert_eq!(
        (just_before.commands, just_before.next),
        (vec![Command::Expire(vec![(1, 1, nanosecond)])], Some(at(110)))
    );
    assert_eq!(replica.duties(&view, at(110)).commands, [Command::Expire(vec![(1, 1, Duration::ZERO)])]);
    assert_eq!(replica.duties(&view, at(110)).commands, []);
    assert_eq!(replica.duties(&view, at(111)).commands.len(), 1, "a lost expiry must be proposed again");

    let mut restarted = Replica::default();
    restarted.restore(&replica.snapshot(), at(500)).unwrap();
    assert_eq!(restarted.duties(&view, at(509)).commands, [Command::Expire(vec![(1, 1, at(1))])]);
    assert!(restarted.restore(b"coo2", at(0)).is_err());
}

/// Applies the leader's duties at `now`. The log time is far in the future, so it does not keep any lease alive.
fn lead(replica: &mut Replica, now: Duration) -> Vec<Command> {
    let commands = replica.duties(&leader(&[], &[]), now).commands;
    for command in &commands {
        replica.take(&encode(command), replica.state.revision + 1, LogTime(1 << 50), now).unwrap();
    }
    commands
}

#[test]
fn restarts_delay_lease_expiry_by_a_bounded_time() {
    for (run_seconds, has_snapshots) in [(1, false), (1, true), (3, false), (7, true)] {
        let (mut log, mut replica, mut seconds) = (vec![grant(None)], Replica::default(), 0);
        while replica.state.expired_leases == 0 {
            assert!(seconds < 2 * TTL.as_secs(), "the lease outlives runs of {run_seconds} s");

            // Each run's clock has a different origin.
            let (before, origin) = (std::mem::take(&mut replica), 1000 - 7 * seconds);
            if has_snapshots && seconds > 0 {
                replica.restore(&before.snapshot(), at(origin)).unwrap();
            } else {
                for (revision, command) in (1..).zip(&log) {
                    replica.take(&encode(command), revision, LogTime(0), at(origin)).unwrap();
                }
            }

            for second in 1..=run_seconds {
                seconds += 1;
                log.extend(lead(&mut replica, at(origin + second)));
                assert!(
                    replica.state.expired_leases == 0 || at(seconds) >= TTL,
                    "the lease expired after only {seconds} s"
                );
            }
        }

        assert_eq!(lead(&mut replica, at(9999)), [], "a group without leases writes nothing");
    }
}

#[test]
fn a_renewal_resets_the_recorded_time() {
    let (mut replica, record) = (Replica::default(), Command::Expire(vec![(1, 1, at(2))]));
    for (revision, command) in (1..).zip([grant(None), record.clone(), renew(), record]) {
        replica.take(&encode(&command), revision, LogTime(0), at(0)).unwrap();
    }
    assert_eq!(lead(&mut replica, at(9)), [Command::Expire(vec![(1, 3, at(1))])]);
}

#[test]
fn a_lease_that_is_renewed_in_time_soon_needs_no_record() {
    let mut replica = Replica::default();
    replica.take(&encode(&grant(None)), 1, LogTime(1 << 50), at(0)).unwrap();
    for second in 1..60 {
        assert!(lead(&mut replica, at(second)).is_empty() || at(second) < TTL);
        if second % 4 == 0 {
            let (renewal, revision) = (encode(&renew()), replica.state.revision + 1);
            replica.take(&renewal, revision, LogTime(1 << 50), at(second)).unwrap();
        }
    }
}

#[test]
fn leases_that_were_granted_close_together_share_a_record() {
    let (mut replica, mut commands) = (Replica::default(), 0);
    let Command::Grant(first) = grant(None) else { unreachable!() };
    for millis in 1..=1000 {
        let grant = encode(&Command::Grant(Grant { call: millis, ..first.clone() }));
        replica.take(&grant, millis, LogTime(0), Duration::from_millis(millis)).unwrap();
    }
    while let Some(now) = replica.duties(&leader(&[], &[]), at(0)).next.filter(|next| *next <= at(2)) {
        commands += lead(&mut replica, now).len();
    }
    assert!((1..=4).contains(&commands), "{commands}");
}

#[test]
fn only_leases_of_dead_processes_end_early() {
    let mut replica = Replica::default();
    let processes = [(1, 4), (1, 5), (2, 1), (3, 1)].map(|(server, incarnation)| Some(Process { server, incarnation }));
    for (revision, process) in (1..).zip(processes.into_iter().chain([None])) {
        replica.take(&encode(&grant(process)), revision, LogTime(0), at(0)).unwrap();
    }
    assert_eq!(replica.duties(&leader(&[3], &[2]), at(0)).commands, [Command::EndEarly(vec![3, 1])]);
    let follower = View { is_leader: false, ..leader(&[], &[2]) };
    assert_eq!(replica.duties(&follower, at(99)).commands, [Command::EndEarly(vec![1])]);
}

#[test]
fn a_member_is_silent_after_missing_two_checks() {
    let mut replica = Replica::default();
    assert_eq!(replica.duties(&leader(&[2, 3], &[]), at(0)).commands, []);
    assert_eq!(replica.duties(&leader(&[3], &[]), at(1)).commands, [Command::Silent(vec![3])]);
    assert_eq!(replica.duties(&leader(&[2], &[2]), at(2)).commands, [Command::Silent(vec![2])]);
}

#[test]
fn mutated_commands_do_not_corrupt_the_state() {
    let put = |key: &str, lease| Op::Put { key: key.into(), value: "v".into(), lease };
    let ops = vec![put("a", 1), put("b", 0), Op::DeletePrefix { prefix: "c".into() }, Op::list("")];
    let commands = [
        grant(Some(OWN)),
        Command::Txn(ops),
        Command::Grant(Grant {
            owner: 1,
            call: 1,
            ttl: TTL,
            lock: Some(("b".into(), "v".into())),
            waits: true,
            process: None,
            may_end_early: false,
        }),
        Command::Withdraw { owner: 1, calls: vec![1] },
        Command::Revoke { lease: 2, at_once: true },
        renew(),
        Command::Release { lease: 1, owner: 1 },
        Command::Expire(vec![(1, 1, Duration::ZERO)]),
        Command::EndEarly(vec![1]),
    ]
    .map(|command| encode(&command));

    let mut rng = fastrand::Rng::with_seed(1);
    for _ in 0..500 {
        let mut replica = Replica::default();
        replica.take(&commands[0], 1, LogTime(0), at(0)).unwrap();
        for revision in 2..30 {
            let mut bytes = commands[rng.usize(..commands.len())].clone();
            for _ in 0..rng.u8(..3) {
                let index = rng.usize(..bytes.len());
                bytes[index] = [0, 1, 0xff, rng.u8(..)][rng.usize(..4)];
            }
            let _ = replica.take(&bytes, revision, LogTime(revision * 1_000_000_000), at(revision));
            replica.duties(&leader(&[], &[1]), at(revision));
        }

        let mut copy = Replica::default();
        copy.restore(&replica.snapshot(), at(0)).unwrap();
        assert_eq!(copy.state, replica.state);
    }
}
