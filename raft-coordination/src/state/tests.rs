use std::time::Duration;

use raft_engine::service::encode;

use super::history::HISTORY_BYTES;
use super::*;
use crate::clock::now;
use crate::command::{Begin, Grant, Process};
use crate::keys::Op;

const TTL: Duration = Duration::from_secs(10);
const LIMIT: u64 = 8_000;

impl State {
    fn at(&mut self, seconds: u64, command: Command) -> Result<Outcome, Error> {
        self.apply(command, self.revision + 1, LogTime(seconds * 1_000_000_000))
    }

    fn does(&mut self, ops: &[Op]) -> Result<Answer, Error> {
        let before = self.clone();
        match self.at(0, Command::Txn { ops: ops.to_vec(), state_bytes: LIMIT }) {
            Ok(Outcome::Answer(answer)) => Ok(answer),
            other => {
                assert_eq!(State { revision: self.revision, ..before }, *self, "a failure has changed the state");
                Err(other.unwrap_err())
            }
        }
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

fn grant(owner: u64, lock: Option<&str>, process: Option<Process>) -> Command {
    let grant = Grant { owner, call: 0, ttl: TTL, lock: lock.map(|name| (name.into(), Bytes::new())) };
    Command::Grant { grant, process, state_bytes: LIMIT }
}

fn put(key: &str, value: impl Into<Bytes>, lease: u64) -> Op {
    Op::Put { key: key.into(), value: value.into(), lease }
}

fn begin(lineage: u8, max_ttl: Duration, may_have_old_holders: bool) -> Command {
    Command::Begin(Begin { lineage: raft_engine::Lineage([lineage; 32]), max_ttl, may_have_old_holders })
}

#[test]
fn a_late_attempt_does_not_take_a_released_lock_again() {
    let mut state = State::default();
    let lease = state.grants(0, 1, Some("lock"));
    state.at(0, Command::Release { lease, owner: 1 }).unwrap();
    assert!(state.at(0, grant(1, Some("lock"), None)).is_err() && state.names().is_empty());
}

#[test]
fn a_withdrawn_request_takes_no_lock_in_either_order() {
    let withdraw =
        |owner| Command::Withdraw(Grant { owner, call: 0, ttl: TTL, lock: Some(("lock".into(), Bytes::new())) });
    let mut state = State::default();
    state.at(0, withdraw(1)).unwrap();
    assert!(state.at(0, grant(1, Some("lock"), None)).is_err() && state.names().is_empty());
    state.grants(0, 2, Some("lock"));
    state.at(0, withdraw(3)).unwrap();
    assert_eq!(state.names(), ["lock"], "another client holds it");
    state.at(0, withdraw(2)).unwrap();
    assert!(state.names().is_empty() && state.leases.is_empty());
}

#[test]
fn what_a_transaction_deletes_frees_quota_once() {
    let (delete, below) =
        (|key: &str| Op::Delete { key: key.into() }, |prefix: &str| Op::DeletePrefix { prefix: prefix.into() });
    let mut state = State::default();
    state.does(&[put("a/1", vec![0; 3_000], 0), put("b", vec![0; 4_000], 0)]).unwrap();
    let twice = [delete("a/1"), delete("a/1"), below("a"), below("a/"), put("a/1", vec![0; 5_000], 0)];
    assert!(matches!(state.does(&twice), Err(Error::Quota(_))));
    state.does(&[below("a"), put("c", vec![0; 3_000], 0)]).unwrap();
    state.does(&[put("d", vec![0; 4_000], 0), delete("b")]).unwrap();
    assert_eq!(state.names(), ["c", "d"]);
}

#[test]
fn a_recovery_ends_leases_and_watches() {
    let mut state = State::default();
    state.at(0, begin(1, TTL, false)).unwrap();
    let token = state.grants(0, 1, Some("lock"));
    let old = state.does(&[put("kept", "", 0)]).unwrap().revision;
    state.at(0, begin(1, TTL, true)).unwrap();
    assert_eq!(state.watch_once("", 0).unwrap().items.len(), 2, "a lineage begins once");

    state.at(0, begin(2, TTL, false)).unwrap();
    let oldest = state.revision;
    assert_eq!(state.watch_once("", old), Err(Error::Compacted { oldest }));
    assert_eq!(state.at(0, Command::Renew(vec![token])), Ok(Outcome::Renewed { ended: vec![token] }));
    assert_eq!(state.names(), ["kept"]);
    assert!(state.grants(0, 2, Some("lock")) > token);
}

#[test]
fn a_new_group_takes_no_watch_of_an_earlier_one() {
    let mut state = State { revision: 99, ..State::default() };
    state.at(0, begin(1, TTL, false)).unwrap();
    assert_eq!(state.watch_once("", 99), Err(Error::Compacted { oldest: 100 }));
    assert!(state.watch_once("", 0).is_ok() && state.watch_once("", 100).is_ok());
}

#[test]
fn a_recovered_group_gives_no_lease_for_the_longest_ttl() {
    // Whichever of the old limit and the new one is longer.
    for [before, after] in [[TTL, 2 * TTL], [2 * TTL, TTL]] {
        let mut state = State::default();
        state.at(0, begin(1, before, false)).unwrap();
        state.at(0, begin(2, after, true)).unwrap();
        let old = state.revision;
        for (seconds, is_held) in [(19, true), (20, false)] {
            state.at(seconds, Command::Expire(vec![(old, old, Duration::ZERO)])).unwrap();
            assert_eq!(matches!(state.at(seconds, grant(1, None, None)), Err(Error::Held(_))), is_held);
        }
    }
}

#[test]
fn no_ttl_is_longer_than_the_limit_of_the_group() {
    let mut state = State::default();
    state.at(0, begin(1, TTL / 2, false)).unwrap();
    assert!(matches!(state.at(0, grant(1, None, None)), Err(Error::Invalid(why)) if why.contains("max_ttl_ms")));
    state.at(0, begin(1, TTL, false)).unwrap();
    state.grants(0, 1, None);
}

#[test]
fn a_client_is_refused_where_revisions_went_back() {
    let [old, same, later] = [(1, 10), (2, 10), (3, 11)].map(|(lineage, revision)| {
        let mut state = State { revision, ..State::default() };
        state.at(0, begin(lineage, TTL, false)).unwrap();
        state
    });
    assert_eq!([old.admit(old.seen()), later.admit(old.seen()), same.admit(Seen::default())], [Ok(()), Ok(()), Ok(())]);
    assert!(matches!([same.admit(old.seen()), old.admit(later.seen())], [Err(Error::Auth(_)), Err(_)]));
}

#[test]
fn a_transaction_is_applied_whole_or_not_at_all() {
    let mut state = State::default();
    let revision = state.does(&[put("a", "1", 0)]).unwrap().revision;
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
        assert!(matches!(state.does(&[put("b", "", 0), condition]), Err(Error::Condition { op: 1, .. })));
    }
    assert_eq!(state.does(&[put("b", "", 0), put("c", "", 7)]), Err(Error::LeaseEnded(7)));
    let ops = [Op::IfRevision { key: key(), revision }, put("a", "2", 0), Op::Get { key: key() }];
    assert_eq!(state.does(&ops).unwrap().items[0].value, "1", "reads see the state before");
    assert_eq!((state.keys["a"].created, state.keys["a"].revision), (revision, state.revision));
}

#[test]
fn a_transaction_beyond_its_limits_is_refused() {
    let mut state = State::default();
    for ops in [vec![put("", "", 0)], vec![put("a\0", "", 0)], vec![put("a", "", 0), put("a", "", 0)]] {
        assert!(matches!(state.does(&ops), Err(Error::Invalid(_))));
    }
    let many = vec![Op::IfLease { lease: 1 }; Op::MAX_OPS + 1];
    for ops in [vec![put(&"k".repeat(1025), "", 0)], vec![put("k", vec![0; 1 << 20], 0)], many] {
        assert!(matches!(state.does(&ops), Err(Error::TooLarge(_))));
    }
}

#[test]
fn a_refused_transaction_does_not_walk_over_the_keys() {
    let mut state = State::default();
    (0..100_000).for_each(|number| state.put(format!("k/{number}"), Bytes::new(), 0, false));
    state.put("k/lock".into(), Bytes::new(), 1, true);
    // The fastest of some runs does not depend on the load of the machine.
    let fastest = |run: &mut dyn FnMut()| (0..9).map(|_| (now(), run(), now())).map(|(from, (), to)| to - from).min();
    let walk = fastest(&mut || assert_eq!(state.with_prefix("k/").count(), 100_001));
    let (delete, list) = (|prefix: &str| Op::DeletePrefix { prefix: prefix.into() }, Op::List { prefix: "k".into() });
    let repeated = [vec![delete("k/1"); 20], vec![put("x", "", 7)]].concat();
    for ops in [repeated, vec![delete("k/")], vec![list.clone(), put("x", "", 7)], vec![list, delete("x")]] {
        let refusal = fastest(&mut || assert!(state.txn(ops.clone(), u64::MAX).is_err()));
        assert!(refusal < walk.map(|walk| walk / 2), "{refusal:?} against {walk:?} for {ops:?}");
    }
}

#[test]
fn a_query_lists_all_keys_but_not_many_times() {
    let mut state = State::default();
    (0..4).for_each(|number| state.put(number.to_string(), vec![0; 500_000].into(), 0, false));
    let list = Op::List { prefix: String::new() };
    assert!(state.check_query(&[list.clone(), Op::Get { key: "1".into() }]).is_ok_and(|bytes| bytes > state.bytes));
    assert!(matches!(state.check_query(&[list.clone(), list]), Err(Error::TooLarge(_))));
}

#[test]
fn a_full_state_still_shrinks_and_elects() {
    let mut state = State::default();
    state.does(&[put("a", vec![0; LIMIT as usize - 193], 0)]).unwrap();
    assert!(matches!(state.does(&[put("b", "", 0)]), Err(Error::Quota(_))));
    let token = state.grants(0, 1, Some("boss"));
    state.does(&[put("a", vec![0; LIMIT as usize - 194], 0)]).unwrap();
    assert!(matches!(state.at(0, grant(2, None, None)), Err(Error::Quota(_))));
    state.at(0, Command::Release { lease: token, owner: 1 }).unwrap();
    state.does(&[Op::DeletePrefix { prefix: String::new() }]).unwrap();
    assert_eq!((state.bytes, state.owned.len(), state.locks.len()), (0, 0, 0));
}

#[test]
fn keys_end_with_the_lease_that_they_were_put_with_last() {
    let mut state = State::default();
    let (first, second) = (state.grants(0, 1, None), state.grants(0, 1, None));
    state.does(&[put("a", "", first), put("b", "", first), put("c", "", first)]).unwrap();
    state.does(&[put("b", "", second), put("c", "", 0)]).unwrap();
    state.at(10, Command::Expire(vec![(first, first, Duration::ZERO)])).unwrap();
    assert_eq!(state.names(), ["b", "c"]);
}

#[test]
fn a_lease_lasts_its_whole_time_from_the_last_renewal() {
    let mut state = State::default();
    let lease = state.grants(0, 1, Some("boss"));
    assert_eq!(state.at(9, Command::Renew(vec![lease, 99])), Ok(Outcome::Renewed { ended: vec![99] }));
    let renewed = state.revision;
    state.at(18, Command::Expire(vec![(lease, renewed, Duration::ZERO)])).unwrap();
    assert_eq!(state.at(19, Command::Renew(vec![lease])), Ok(Outcome::Renewed { ended: vec![lease] }));
    state.at(19, Command::Expire(vec![(lease, lease, Duration::ZERO)])).unwrap();
    state.at(19, Command::Expire(vec![(lease, renewed, Duration::from_nanos(1))])).unwrap();
    assert_eq!(state.names(), ["boss"], "two expiries were too early, and one did not know of the renewal");
    state.at(19, Command::Expire(vec![(lease, renewed, Duration::ZERO)])).unwrap();
    assert!(state.names().is_empty());
}

#[test]
fn only_its_holder_ends_a_lock_before_the_deadline() {
    let mut state = State::default();
    let token = state.grants(0, 1, Some("boss"));
    for op in [put("boss", "", 0), Op::Delete { key: "boss".into() }, Op::DeletePrefix { prefix: "b".into() }] {
        assert!(matches!(state.does(&[op]), Err(Error::Held(_))));
    }
    assert!(state.at(0, Command::Release { lease: token, owner: 2 }).is_err());
    state.at(0, Command::EndEarly(vec![token])).unwrap();
    assert!(
        matches!(state.at(99, grant(2, Some("boss"), None)), Ok(Outcome::Held { token: held, .. }) if held == token)
    );
    state.at(99, Command::Release { lease: token, owner: 1 }).unwrap();
    state.at(99, grant(2, Some("boss"), Some(Process { server: 1, incarnation: 1 }))).unwrap();
    let later = state.revision;
    state.at(99, Command::EndEarly(vec![later])).unwrap();
    assert!(state.grants(99, 3, Some("boss")) > later);
    assert!(matches!(state.does(&[Op::IfLease { lease: later }]), Err(Error::Condition { .. })));
}

#[test]
fn a_repeated_request_finds_its_lock_and_renews_it() {
    let mut state = State::default();
    let token = state.grants(0, 1, Some("boss"));
    assert_eq!(state.grants(9, 1, Some("boss")), token);
    assert_eq!(state.leases[&token].renewed, state.revision);
}

#[test]
fn a_watch_gets_whole_revisions_or_is_told_that_it_is_behind() {
    let mut state = State::default();
    let triple = [put("a/1", vec![0; 200], 0), put("a/2", vec![0; 200], 0), put("b", "", 0)];
    for _ in 0..5 {
        state.does(&triple).unwrap();
    }
    let first = state.watch_once("a/", 0).unwrap();
    assert_eq!((first.revision, first.items.len()), (2, 4));
    assert_eq!(state.watch_once("a/", 4).unwrap().items.len(), 2);
    assert_eq!(state.watch_once("c", 0), Ok(Answer { revision: 5, items: vec![] }));
    assert_eq!(state.watch_once("a/", 9).unwrap().revision, 9, "a replica that lags does not set a watch back");
    while state.history.forgotten == 0 {
        state.does(&triple).unwrap();
    }
    assert!(state.history.bytes <= HISTORY_BYTES);
    let oldest = state.history.forgotten;
    assert_eq!(state.watch_once("a/", oldest - 1), Err(Error::Compacted { oldest }));
    assert_eq!(state.watch_once("a/", oldest).unwrap().items[0].key, "a/1");
}

/// Logs and snapshots outlive programs. A change here needs a new format (docs/coordination.md).
#[test]
fn commands_and_snapshots_keep_their_bytes() {
    use sha2::{Digest, Sha256};
    let key = || "k".to_owned();
    let ops = vec![
        Op::Get { key: key() },
        Op::List { prefix: key() },
        put("k", "v", 1),
        Op::Delete { key: key() },
        Op::DeletePrefix { prefix: key() },
        Op::IfRevision { key: key(), revision: 2 },
        Op::IfExists { key: key() },
        Op::IfValue { key: key(), value: "v".into() },
        Op::IfLease { lease: 3 },
    ];
    let commands = [
        grant(4, Some("boss"), Some(Process { server: 5, incarnation: 6 })),
        Command::Txn { ops, state_bytes: 7 },
        Command::Renew(vec![1]),
        Command::Release { lease: 8, owner: 9 },
        Command::Expire(vec![(10, 11, Duration::ZERO)]),
        Command::EndEarly(vec![12]),
        Command::Silent(vec![13]),
    ];
    let mut state = State::default();
    let results = commands.clone().map(|command| state.at(1, command));
    assert!(results[0].is_ok());
    let hash = |bytes: Vec<u8>| u64::from_be_bytes(Sha256::digest(bytes)[..8].try_into().unwrap());
    assert_eq!([hash(encode(&commands)), hash(encode(&state))], [13557827157965300390, 6277784094222806208]);
}
