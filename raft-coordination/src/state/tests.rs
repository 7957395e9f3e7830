use std::time::Duration;

use raft_engine::service::encode;

use super::history::HISTORY_BYTES;
use super::*;
use crate::clock::now;
use crate::command::{Begin, Grant, OPERATOR, Process};
use crate::keys::Op;
use crate::request::LockState;
use crate::settings::Settings;

const TTL: Duration = Duration::from_secs(10);
const LIMIT: u64 = 8_000;

/// Creates a state with a small quota.
fn new() -> State {
    let mut state = State::default();
    state.beginning.limits.state_bytes = LIMIT;
    state
}

impl State {
    fn by(&mut self, client: Option<&str>, seconds: u64, command: Command) -> Result<Outcome, Error> {
        let origin = Origin { client, revision: self.revision + 1, time: LogTime(seconds * 1_000_000_000) };
        let result = self.apply(Ok(command), origin);

        let running = self.running_digest();
        self.recompute_sums();
        assert_eq!(running, self.running_digest(), "a restored state would have another running digest");
        result
    }

    fn at(&mut self, seconds: u64, command: Command) -> Result<Outcome, Error> {
        self.by(None, seconds, command)
    }

    fn run_txn(&mut self, ops: &[Op]) -> Result<KvResponse, Error> {
        let before = self.clone();
        match self.at(0, Command::Txn(ops.to_vec())) {
            Ok(Outcome::KvResponse(answer)) => Ok(answer),
            other => {
                assert_eq!(
                    State { revision: self.revision, time: self.time, ..before },
                    *self,
                    "a failed transaction changed the state"
                );
                Err(other.unwrap_err())
            }
        }
    }

    /// Requests the lock "boss", queuing if it is held.
    fn waits(&mut self, seconds: u64, owner: u64) -> Outcome {
        self.at(seconds, Command::Grant(Grant { waits: true, ..request(owner, Some("boss")) })).unwrap()
    }

    fn queues(&mut self, seconds: u64, owner: u64) -> u64 {
        match self.waits(seconds, owner) {
            Outcome::Queued { ticket, .. } => ticket,
            other => panic!("{other:?}"),
        }
    }

    /// Applies a command and returns the tickets that it wakes.
    fn wakes(&mut self, tickets: &[u64], seconds: u64, command: Command) -> Vec<u64> {
        self.changed.clear();
        self.at(seconds, command).unwrap();
        tickets.iter().copied().filter(|ticket| self.changed.contains(&Topic::ticket(*ticket))).collect()
    }

    fn grants(&mut self, seconds: u64, owner: u64, lock: Option<&str>) -> u64 {
        match self.at(seconds, grant(owner, lock, None)) {
            Ok(Outcome::Granted(lease)) => lease,
            other => panic!("{other:?}"),
        }
    }

    fn names(&self) -> Vec<&str> {
        self.keys.keys().map(String::as_str).collect()
    }
}

fn request(owner: u64, lock: Option<&str>) -> Grant {
    let lock = lock.map(|name| (name.into(), Bytes::new()));
    Grant { owner, call: 0, ttl: TTL, lock, waits: false, process: None, may_end_early: false }
}

fn grant(owner: u64, lock: Option<&str>, process: Option<Process>) -> Command {
    Command::Grant(Grant { process, may_end_early: true, ..request(owner, lock) })
}

fn renew(owner: u64, leases: &[u64]) -> Command {
    Command::Renew { owner, leases: leases.into() }
}

fn put(key: &str, value: impl Into<Bytes>, lease: u64) -> Op {
    Op::Put { key: key.into(), value: value.into(), lease }
}

fn begin(lineage: u8, max_ttl: Duration, may_have_old_holders: bool) -> Command {
    let limits = Settings { state_bytes: LIMIT, max_ttl };
    Command::Begin(Begin { lineage: raft_engine::Lineage([lineage; 32]), limits, may_have_old_holders })
}

#[test]
fn a_release_wakes_one_waiter_and_reserves_the_lock_for_it() {
    let mut state = new();
    let mut holder = (1, state.grants(0, 1, Some("boss")));
    let tickets = [2, 3, 4].map(|owner| state.queues(0, owner));

    for (owner, ticket) in (2..).zip(tickets) {
        assert!(!state.is_turn_of(ticket));
        assert_eq!(state.wakes(&tickets, 0, Command::Release { owner: holder.0, lease: holder.1 }), [ticket]);
        assert!(state.is_turn_of(ticket));
        assert!(
            matches!(state.at(0, grant(9, Some("boss"), None)), Err(Error::LockHeld(_))),
            "a newcomer jumped the queue"
        );
        assert!(matches!(state.run_txn(&[put("boss", "", 0)]), Err(Error::LockHeld(_))));
        assert!(owner == 4 || state.queues(0, 4) == tickets[2] && !state.is_turn_of(tickets[2]));
        assert_eq!(state.waits(0, owner), Outcome::Granted(state.revision));
        holder = (owner, state.revision);
    }

    state.at(0, Command::Release { owner: holder.0, lease: holder.1 }).unwrap();
    assert_eq!((state.bytes, state.queues.len(), state.by_call.len()), (0, 0, 0));
}

#[test]
fn a_waiter_whose_ticket_has_ended_does_not_get_the_lock() {
    let mut state = new();
    let lease = state.grants(0, 1, Some("boss"));
    let tickets = [state.queues(0, 2), state.queues(0, 3), state.queues(4, 4)];
    state.at(4, Command::Release { owner: 1, lease }).unwrap();
    assert!(state.queues(5, 2) > tickets[2], "an expired ticket must lose its position without an expiry command");
    assert_eq!(state.wakes(&tickets, 5, Command::Expire(vec![(tickets[1], tickets[1], Duration::ZERO)])), tickets[1..]);
    assert!(state.queues(5, 3) > tickets[2]);
    assert_eq!((state.waits(5, 4), state.expired_leases), (Outcome::Granted(state.revision), 0));
}

#[test]
fn a_withdrawal_affects_only_its_own_call() {
    let (mut state, withdraw) = (new(), |owner, call| Command::Withdraw { owner, calls: vec![call] });
    state.grants(0, 1, Some("boss"));
    let tickets = [2, 3].map(|owner| state.queues(0, owner));
    assert_eq!(state.wakes(&tickets, 0, withdraw(1, 7)), []);
    assert_eq!(state.wakes(&tickets, 0, withdraw(2, 0)), [tickets[0]]);
    assert_eq!(state.names(), ["boss"]);
    assert_eq!(state.wakes(&tickets, 0, withdraw(1, 0)), [tickets[1]]);
    assert!(state.names().is_empty());
}

#[test]
fn a_ticket_ends_with_its_process_but_a_strict_lock_does_not() {
    let (mut state, process) = (new(), Some(Process { server: 1, incarnation: 1 }));
    let [lease, ticket] = [1, 2].map(|owner| {
        state.at(0, Command::Grant(Grant { waits: true, process, ..request(owner, Some("boss")) })).unwrap();
        state.revision
    });
    state.at(0, Command::EndEarly(vec![lease, ticket])).unwrap();
    assert_eq!(Vec::from_iter(state.leases.keys().copied()), [lease]);
}

#[test]
fn waiters_leave_space_for_the_next_holder() {
    let mut state = new();
    let lease = state.grants(0, 1, Some("boss"));
    let has_ticket =
        |owner: &u64| state.at(0, Command::Grant(Grant { waits: true, ..request(*owner, Some("boss")) })).is_ok();
    assert!((2..100).take_while(has_ticket).count() < 20);
    state.at(0, Command::Release { owner: 1, lease }).unwrap();
    assert_eq!(state.waits(0, 2), Outcome::Granted(state.revision));
}

#[test]
fn a_revoked_lock_lasts_until_its_deadline_unless_revoked_immediately() {
    let (mut state, operator) = (new(), Some(OPERATOR));
    let lease = state.grants(0, 1, Some("boss"));
    state.by(Some("web"), 2, Command::Grant(Grant { waits: true, ..request(2, Some("boss")) })).unwrap();

    state.by(operator, 3, Command::Revoke { lease, at_once: false }).unwrap();
    assert_eq!(state.at(3, renew(1, &[lease])), Ok(Outcome::Renewed { ended: vec![lease] }));
    let LockState { holder: Some(holder), waiters, waiter_count: 1, .. } = state.lock_state("boss", state.time) else {
        panic!()
    };
    assert_eq!((holder.id, holder.age.as_secs(), holder.ttl, holder.is_revoked), (lease, 3, TTL, true));
    assert_eq!((waiters[0].client.as_deref(), waiters[0].age.as_secs()), (Some("web"), 1));

    state.by(operator, 3, Command::Revoke { lease, at_once: true }).unwrap();
    assert!(state.names().is_empty());
    assert_eq!(state.by(operator, 3, Command::Revoke { lease, at_once: true }), Err(Error::LeaseEnded(lease)));
}

#[test]
fn no_client_acts_as_a_member_an_operator_or_another_client() {
    let mut state = new();
    state.at(0, begin(1, TTL, false)).unwrap();
    let process = Some(Process { server: 1, incarnation: 1 });
    state.at(0, grant(1, Some("boss"), process)).unwrap();
    let lease = state.revision;

    let forbidden = [
        Command::Revoke { lease, at_once: true },
        Command::Expire(vec![(lease, lease, Duration::ZERO)]),
        Command::EndEarly(vec![lease]),
        Command::Silent(vec![1]),
        begin(2, TTL, false),
        grant(2, None, process),
    ];
    for command in forbidden {
        assert!(matches!(state.by(Some("web"), 99, command), Err(Error::Auth(_))));
    }
    assert_eq!(state.at(1, renew(2, &[lease])), Ok(Outcome::Renewed { ended: vec![lease] }));

    state.at(0, begin(2, TTL, true)).unwrap();
    let old = state.revision;
    for command in
        [Command::Release { owner: 0, lease: old }, Command::Withdraw { owner: 0, calls: vec![0] }, renew(0, &[old])]
    {
        assert!(state.at(0, command).is_err());
    }
    assert!(state.at(0, Command::Revoke { lease: old, at_once: true }).is_err() && state.recovery_wait().is_some());
}

#[test]
fn a_list_has_a_start_and_a_limit() {
    let mut state = new();
    state.run_txn(&["a", "b", "b/1", "b/2", "b/3", "c"].map(|key| put(key, "", 0))).unwrap();
    let page = |start_after: &str, limit| {
        let answer = state.query(&[Op::List { prefix: "b".into(), start_after: start_after.into(), limit }]).unwrap();
        answer.items.into_iter().map(|item| item.key).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(
        [page("", 2), page("b/1", 2), page("b", 0), page("a", 1), page("b/3", 0)],
        ["b b/1", "b/2 b/3", "b/1 b/2 b/3", "b", ""]
    );
    assert!(matches!(state.query(&[put("d", "", 0)]), Err(Error::Invalid(_))));
}

#[test]
fn a_put_can_keep_the_lease_of_its_key() {
    let (mut state, keeping) = (new(), |key: &str| Op::PutKeepingLease { key: key.into(), value: "2".into() });
    let lease = state.grants(0, 1, Some("boss"));
    state.run_txn(&[put("a", "1", lease)]).unwrap();
    state.run_txn(&[keeping("a")]).unwrap();
    assert_eq!((&state.keys["a"].value[..], state.keys["a"].lease), (&b"2"[..], lease));
    assert!(matches!(state.run_txn(&[keeping("a"), keeping("b")]), Err(Error::Condition { op: 1, .. })));
    assert!(matches!(state.run_txn(&[keeping("boss")]), Err(Error::LockHeld(_))));
}

#[test]
fn deleted_keys_free_their_quota_only_once() {
    let (delete, below) =
        (|key: &str| Op::Delete { key: key.into() }, |prefix: &str| Op::DeletePrefix { prefix: prefix.into() });
    let mut state = new();
    state.run_txn(&[put("a/1", vec![0; 3_000], 0), put("b", vec![0; 4_000], 0)]).unwrap();
    let twice = [delete("a/1"), delete("a/1"), below("a"), below("a/"), put("a/1", vec![0; 5_000], 0)];
    assert!(matches!(state.run_txn(&twice), Err(Error::Quota(_))));
    state.run_txn(&[below("a"), put("c", vec![0; 3_000], 0)]).unwrap();
    state.run_txn(&[put("d", vec![0; 4_000], 0), delete("b")]).unwrap();
    assert_eq!(state.names(), ["c", "d"]);
}

#[test]
fn a_recovery_ends_leases_and_watches() {
    let mut state = new();
    state.at(0, begin(1, TTL, false)).unwrap();
    let token = state.grants(0, 1, Some("lock"));
    let old = state.run_txn(&[put("kept", "", 0)]).unwrap().revision;
    state.at(0, begin(1, TTL, true)).unwrap();
    assert_eq!(state.watch_once("", 0).unwrap().items.len(), 2, "a lineage begins once");

    state.at(0, begin(2, TTL, false)).unwrap();
    let oldest = state.revision;
    assert_eq!(state.watch_once("", old), Err(Error::Compacted { oldest }));
    assert_eq!(state.at(0, renew(1, &[token])), Ok(Outcome::Renewed { ended: vec![token] }));
    assert_eq!(state.names(), ["kept"]);
    assert!(state.grants(0, 2, Some("lock")) > token);
}

#[test]
fn a_new_group_rejects_watches_from_an_earlier_lineage() {
    let mut state = State { revision: 99, ..State::default() };
    state.at(0, begin(1, TTL, false)).unwrap();
    assert_eq!(state.watch_once("", 99), Err(Error::Compacted { oldest: 100 }));
    assert!(state.watch_once("", 0).is_ok() && state.watch_once("", 100).is_ok());
}

#[test]
fn a_recovered_group_waits_the_maximum_ttl_before_granting_leases() {
    // The wait is the longer of the old and new limits.
    for [before, after] in [[TTL, 2 * TTL], [2 * TTL, TTL]] {
        let mut state = new();
        state.at(0, begin(1, before, false)).unwrap();
        state.at(0, begin(2, after, true)).unwrap();
        let old = state.revision;
        for (seconds, is_held) in [(19, true), (20, false)] {
            state.at(seconds, Command::Expire(vec![(old, old, Duration::ZERO)])).unwrap();
            assert_eq!(matches!(state.at(seconds, grant(1, None, None)), Err(Error::LockHeld(_))), is_held);
        }
    }
}

#[test]
fn a_ttl_cannot_exceed_the_group_limit() {
    let mut state = new();
    state.at(0, begin(1, TTL / 2, false)).unwrap();
    assert!(matches!(state.at(0, grant(1, None, None)), Err(Error::Invalid(why)) if why.contains("max_ttl_ms")));
    state.at(0, begin(1, TTL, false)).unwrap();
    state.grants(0, 1, None);
}

#[test]
fn a_transaction_is_atomic() {
    let mut state = new();
    let revision = state.run_txn(&[put("a", "1", 0)]).unwrap().revision;
    let key = || "a".to_owned();

    let wrong = [
        Op::IfRevision { key: key(), revision: 0 },
        Op::IfRevision { key: key(), revision: revision + 1 },
        Op::IfRevision { key: "b".into(), revision },
        Op::IfExists { key: "b".into() },
        Op::IfValue { key: key(), value: "2".into() },
        Op::IfValue { key: "b".into(), value: "".into() },
        Op::IfLease { lease: 1 },
    ];
    for condition in wrong {
        assert!(matches!(state.run_txn(&[put("b", "", 0), condition]), Err(Error::Condition { op: 1, .. })));
    }
    assert_eq!(state.run_txn(&[put("b", "", 0), put("c", "", 7)]), Err(Error::LeaseEnded(7)));

    let ops = [Op::IfRevision { key: key(), revision }, put("a", "2", 0), Op::Get { key: key() }];
    assert_eq!(state.run_txn(&ops).unwrap().items[0].value, "1", "reads see the state before the writes");
    assert_eq!((state.keys["a"].created, state.keys["a"].revision), (revision, state.revision));
}

#[test]
fn a_transaction_beyond_its_limits_is_rejected() {
    let mut state = new();
    for ops in [vec![put("", "", 0)], vec![put("a\0", "", 0)], vec![put("a", "", 0), put("a", "", 0)]] {
        assert!(matches!(state.run_txn(&ops), Err(Error::Invalid(_))));
    }
    let many = vec![Op::IfLease { lease: 1 }; Op::MAX_OPS + 1];
    for ops in [vec![put(&"k".repeat(1025), "", 0)], vec![put("k", vec![0; 1 << 20], 0)], many] {
        assert!(matches!(state.run_txn(&ops), Err(Error::TooLarge(_))));
    }
}

#[test]
fn a_rejected_transaction_does_not_scan_the_keys() {
    let mut state = new();
    for number in 0..100_000 {
        state.put(format!("k/{number}"), Bytes::new(), 0, false);
    }
    state.put("k/lock".into(), Bytes::new(), 1, true);
    state.beginning.limits.state_bytes = u64::MAX;

    // Use the fastest of several runs to filter out noise from machine load.
    let fastest = |run: &mut dyn FnMut()| (0..9).map(|_| (now(), run(), now())).map(|(from, (), to)| to - from).min();
    let walk = fastest(&mut || assert_eq!(state.with_prefix("k/", "").count(), 100_001));

    let (delete, list) = (|prefix: &str| Op::DeletePrefix { prefix: prefix.into() }, Op::list("k"));
    let repeated = [vec![delete("k/1"); 20], vec![put("x", "", 7)]].concat();
    for ops in [repeated, vec![delete("k/")], vec![list.clone(), put("x", "", 7)], vec![list, delete("x")]] {
        let rejection = fastest(&mut || assert!(state.txn(ops.clone()).is_err()));
        assert!(rejection < walk.map(|walk| walk / 2), "{rejection:?} against {walk:?} for {ops:?}");
    }
}

#[test]
fn a_query_can_list_all_keys_only_once() {
    let mut state = new();
    for number in 0..4 {
        state.put(number.to_string(), vec![0; 500_000].into(), 0, false);
    }
    let list = Op::list("");
    assert!(state.query(&[list.clone(), Op::Get { key: "1".into() }]).is_ok_and(|answer| answer.items.len() == 5));
    assert!(matches!(state.query(&[list.clone(), list]), Err(Error::TooLarge(_))));
}

#[test]
fn a_full_store_still_allows_shrinking_and_locking() {
    let mut state = new();
    state.run_txn(&[put("a", vec![0; LIMIT as usize - 193], 0)]).unwrap();
    assert!(matches!(state.run_txn(&[put("b", "", 0)]), Err(Error::Quota(_))));
    let token = state.grants(0, 1, Some("boss"));
    state.run_txn(&[put("a", vec![0; LIMIT as usize - 194], 0)]).unwrap();
    assert!(matches!(state.at(0, grant(2, None, None)), Err(Error::Quota(_))));
    state.at(0, Command::Release { lease: token, owner: 1 }).unwrap();
    state.run_txn(&[Op::DeletePrefix { prefix: String::new() }]).unwrap();
    assert_eq!((state.bytes, state.owned.len(), state.locks.len()), (0, 0, 0));
}

#[test]
fn keys_are_deleted_with_their_most_recent_lease() {
    let mut state = new();
    let (first, second) = (state.grants(0, 1, None), state.grants(0, 2, None));
    state.run_txn(&[put("a", "", first), put("b", "", first), put("c", "", first)]).unwrap();
    state.run_txn(&[put("b", "", second), put("c", "", 0)]).unwrap();
    state.at(10, Command::Expire(vec![(first, first, Duration::ZERO)])).unwrap();
    assert_eq!(state.names(), ["b", "c"]);
}

#[test]
fn a_lease_lasts_its_full_ttl_from_the_last_renewal() {
    let mut state = new();
    let lease = state.grants(0, 1, Some("boss"));
    assert_eq!(state.at(9, renew(1, &[lease, 99])), Ok(Outcome::Renewed { ended: vec![99] }));
    let renewed = state.revision;
    state.at(18, Command::Expire(vec![(lease, renewed, Duration::ZERO)])).unwrap();
    assert_eq!(state.at(19, renew(1, &[lease])), Ok(Outcome::Renewed { ended: vec![lease] }));
    state.at(19, Command::Expire(vec![(lease, lease, Duration::ZERO)])).unwrap();
    state.at(19, Command::Expire(vec![(lease, renewed, Duration::from_nanos(1))])).unwrap();
    assert_eq!(state.names(), ["boss"], "two expiries were too early, and one predates the renewal");
    state.at(19, Command::Expire(vec![(lease, renewed, Duration::ZERO)])).unwrap();
    assert!(state.names().is_empty());
}

#[test]
fn only_its_holder_ends_a_lock_before_the_deadline() {
    let mut state = new();
    let token = state.grants(0, 1, Some("boss"));
    for op in [put("boss", "", 0), Op::Delete { key: "boss".into() }, Op::DeletePrefix { prefix: "b".into() }] {
        assert!(matches!(state.run_txn(&[op]), Err(Error::LockHeld(_))));
    }
    assert!(state.at(0, Command::Release { lease: token, owner: 2 }).is_err());
    state.at(0, Command::EndEarly(vec![token])).unwrap();
    assert!(matches!(state.at(99, grant(2, Some("boss"), None)), Err(error) if error == held("boss", token)));

    state.at(99, Command::Release { lease: token, owner: 1 }).unwrap();
    state.at(99, grant(2, Some("boss"), Some(Process { server: 1, incarnation: 1 }))).unwrap();
    let later = state.revision;
    state.at(99, Command::EndEarly(vec![later])).unwrap();
    assert!(state.grants(99, 3, Some("boss")) > later);
    assert!(matches!(state.run_txn(&[Op::IfLease { lease: later }]), Err(Error::Condition { .. })));
}

#[test]
fn a_retried_request_finds_its_lock_and_renews_it() {
    let mut state = new();
    let token = state.grants(0, 1, Some("boss"));
    assert_eq!(state.grants(9, 1, Some("boss")), token);
    assert_eq!(state.leases[&token].renewed, state.revision);
    assert!(matches!(state.at(9, grant(2, Some("boss"), None)), Err(Error::LockHeld(_))), "another owner's call");
}

#[test]
fn a_watch_returns_whole_revisions_or_fails_as_compacted() {
    let mut state = new();
    let triple = [put("a/1", vec![0; 200], 0), put("a/2", vec![0; 200], 0), put("b", "", 0)];
    for _ in 0..5 {
        state.run_txn(&triple).unwrap();
    }

    let first = state.watch_once("a/", 0).unwrap();
    assert_eq!((first.revision, first.items.len()), (2, 4));
    assert_eq!(state.watch_once("a/", 4).unwrap().items.len(), 2);
    assert_eq!(state.watch_once("c", 0), Ok(KvResponse { revision: 5, items: vec![] }));
    assert_eq!(state.watch_once("a/", 9).unwrap().revision, 9, "a lagging replica must not rewind a watch");

    while state.history.forgotten == 0 {
        state.run_txn(&triple).unwrap();
    }
    assert!(state.history.bytes <= HISTORY_BYTES);
    let oldest = state.history.forgotten;
    assert_eq!(state.watch_once("a/", oldest - 1), Err(Error::Compacted { oldest }));
    assert_eq!(state.watch_once("a/", oldest).unwrap().items[0].key, "a/1");
}

/// Logs and snapshots outlive releases. Changing these hashes requires a new format (docs/developing/coordination.md).
#[test]
fn command_and_snapshot_encodings_are_stable() {
    use sha2::{Digest, Sha256};
    let key = || "k".to_owned();
    let ops = vec![
        Op::Get { key: key() },
        Op::List { prefix: key(), start_after: key(), limit: 4 },
        put("k", "v", 1),
        Op::Delete { key: key() },
        Op::DeletePrefix { prefix: key() },
        Op::IfRevision { key: key(), revision: 2 },
        Op::IfExists { key: key() },
        Op::IfValue { key: key(), value: "v".into() },
        Op::IfLease { lease: 3 },
        Op::PutKeepingLease { key: "l".into(), value: "v".into() },
    ];
    let commands = [
        begin(1, TTL, false),
        grant(4, Some("boss"), Some(Process { server: 5, incarnation: 6 })),
        Command::Grant(Grant { waits: true, ..request(7, Some("boss")) }),
        Command::Txn(ops),
        renew(4, &[2]),
        Command::Release { owner: 9, lease: 8 },
        Command::Withdraw { owner: 9, calls: vec![8] },
        Command::Revoke { lease: 2, at_once: false },
        Command::Expire(vec![(10, 11, Duration::ZERO)]),
        Command::EndEarly(vec![12]),
        Command::Silent(vec![13]),
    ];

    let mut state = new();
    let results = commands.clone().map(|command| state.at(1, command));
    assert!(results[2].is_ok());

    let hash = |bytes: Vec<u8>| u64::from_be_bytes(Sha256::digest(bytes)[..8].try_into().unwrap());
    assert_eq!([hash(encode(&commands)), hash(encode(&state))], [10390553836974534584, 10341583375731519077]);
    assert_eq!(state.running_digest().unwrap().to_string()[..16], *"565aa6fae16a67df");
}

#[test]
fn the_running_digest_covers_values_and_leases() {
    let digest = |value: &'static str, ttl: Duration| {
        let mut state = new();
        state.at(0, Command::Grant(Grant { ttl, ..request(1, None) })).unwrap();
        state.run_txn(&[put("k", value, 0)]).unwrap();
        state.running_digest()
    };
    assert_eq!(digest("a", TTL), digest("a", TTL));
    assert_ne!(digest("a", TTL), digest("b", TTL));
    assert_ne!(digest("a", TTL), digest("a", 2 * TTL));
}
