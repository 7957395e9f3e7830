//! Injects pauses, partitions and kills, mostly targeting a lock holder. Three `member.rs` processes report which locks
//! they believe they hold, while a client in this process watches the keys that they write.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raft_coordination::{Error, Item};
use raft_engine::service::boot_time;
use raft_tests::links::Links;
use raft_tests::number_from;
use raft_tests::processes::{Cluster, ENDED, Line};
use raft_tests::wait::BOUND;
use rustix::process::Signal;

use super::{connect, start_member};

/// Must match the value in `member.rs`.
const TTL: Duration = Duration::from_millis(500);
/// Minimum duration of a pause or partition.
const FAULT: Duration = Duration::from_millis(600);

/// A check that reported a lock as held, bracketed by two clock readings.
struct HeldCheck {
    id: u64,
    is_strict: bool,
    token: u64,
    before: Duration,
    after: Duration,
}

/// Everything that the processes have reported.
#[derive(Default)]
struct Record {
    checks: Vec<HeldCheck>,
    fenced_writes: usize,
    /// For each process, the revision after which its watch starts and the revisions of the changes that it saw.
    watches: BTreeMap<u32, (u64, Vec<u64>)>,
    /// The start of each period in which a server could not renew its leases for longer than their TTL.
    isolations: Vec<(u64, Duration)>,
}

impl Record {
    fn add_line(&mut self, line: &Line) {
        let number = |word: &str| word.parse::<u64>().unwrap();
        match line.text.split(' ').collect::<Vec<_>>()[..] {
            ["yes", lock, token, before, after] => {
                let [before, after] = [before, after].map(|word| Duration::from_nanos(number(word)));
                self.checks.push(HeldCheck {
                    id: line.id,
                    is_strict: lock == "strict",
                    token: number(token),
                    before,
                    after,
                });
            }
            ["fenced", ..] => self.fenced_writes += 1,
            ["watching", revision] => _ = self.watches.insert(line.process, (number(revision), Vec::new())),
            ["change", revision] => self.watches.get_mut(&line.process).unwrap().1.push(number(revision)),
            _ if line.text == ENDED => {}
            ["!", ..] => eprintln!("server {}: {}", line.id, line.text),
            _ => panic!("unexpected output from server {}: {}", line.id, line.text),
        }
    }

    /// Waits until both locks are held and all processes see changes. Returns the holders.
    fn recovered(&mut self, cluster: &Cluster) -> [u64; 2] {
        let (since, mut holders, mut sees) = (boot_time(), [None; 2], [false; 3]);
        cluster.wait_any_line("holders and changes", |line| {
            self.add_line(&line);
            if let Some(check) = self.checks.last().filter(|check| check.before > since) {
                holders[usize::from(check.is_strict)] = Some(check.id);
            }
            sees[line.id as usize - 1] |= line.text.starts_with("change") && line.read_at > since;
            (sees == [true; 3]).then_some([holders[0]?, holders[1]?])
        })
    }

    /// Checks mutual exclusion and lease expiry. Returns the total number of lock holders.
    fn check_holders(&self) -> usize {
        // For each token, the check that finished first and the check that started last.
        let mut spans: BTreeMap<u64, (&HeldCheck, &HeldCheck)> = BTreeMap::new();
        for check in &self.checks {
            let (first, last) = spans.entry(check.token).or_insert((check, check));
            assert_eq!(
                (first.id, first.is_strict),
                (check.id, check.is_strict),
                "token {} was issued twice",
                check.token
            );
            *last = check;
        }

        let mut held_until = Duration::ZERO;
        for (token, (first, last)) in &spans {
            if first.is_strict {
                assert!(held_until < first.after, "an earlier token was still valid after token {token} became valid");
                held_until = held_until.max(last.before);
            }
            for (_, since) in self.isolations.iter().filter(|(id, since)| *id == first.id && first.after < *since) {
                assert!(last.before < *since + TTL * 9 / 10, "token {token} was still valid after its deadline");
            }
        }
        spans.len()
    }

    /// Checks the members' watches against `changes`, the complete list that the client observed. Returns the number of
    /// changes that the members saw.
    fn check_changes(&self, changes: &[Item]) -> usize {
        let values = |key: &str| -> Vec<u64> {
            let of_key = changes.iter().filter(|change| change.key == key);
            of_key.map(|change| str::from_utf8(&change.value).unwrap().parse().unwrap()).collect()
        };

        let counts = values("seen/count");
        assert!(
            !counts.is_empty() && (1..).zip(counts).all(|(expected, count)| expected == count),
            "a change was lost or duplicated"
        );

        for resource in [values("seen/strict"), values("seen/early")] {
            assert!(
                !resource.is_empty() && resource.is_sorted(),
                "a resource accepted a lower token after a higher one"
            );
        }

        let all: Vec<u64> = changes.iter().map(|change| change.revision).collect();
        assert!(all.is_sorted_by(|a, b| a < b));
        for (process, (after, seen)) in &self.watches {
            let expected = &all[all.partition_point(|revision| revision <= after)..];
            assert!(expected.starts_with(seen), "the watch in process {process} lost or duplicated a change");
        }
        self.watches.values().map(|(_, seen)| seen.len()).sum()
    }
}

#[test]
fn lock_and_watch_guarantees_hold_under_faults() {
    let mut cluster = Cluster::default();
    let links = Links::new(&[1, 2, 3].map(|id| (id, cluster.address(id))));
    let start = |cluster: &mut Cluster, id: u64| {
        let peers = (1..=3).filter(|to| *to != id).map(|to| format!("peer.{to}={}", links.address(id, to)));
        let others =
            ["election_timeout_ms=150", "heartbeat_ms=50", "segment_bytes=1048576", "snapshot_log_bytes=100000"];
        start_member(cluster, id, "compete", &peers.chain(others.map(str::to_owned)).collect::<Vec<_>>());
    };
    for id in 1..=3 {
        start(&mut cluster, id);
    }

    let (client, end) = (connect(&cluster, 1, None), std::sync::Arc::new(AtomicU64::new(u64::MAX)));
    let (mut watch, watch_end) = (client.watch("seen/", 0), end.clone());
    let watcher = std::thread::spawn(move || {
        let mut changes = Vec::new();
        while watch.revision() < watch_end.load(Ordering::Relaxed) {
            match watch.next(Duration::from_millis(200)) {
                Err(Error::Unavailable(_)) => {}
                more => changes.extend(more.unwrap()),
            }
        }
        changes
    });

    let (mut record, faults) = (Record::default(), number_from("RAFT_TEST_FAULTS", 6) as usize);
    for fault in 0..faults {
        let [early, strict] = record.recovered(&cluster);
        let victim = [strict, early, strict, fastrand::u64(1..=3)][fault / 3 % 4];
        let duration = FAULT + Duration::from_millis(fastrand::u64(..200));
        if fault % 3 == 2 {
            cluster.kill(victim);
            start(&mut cluster, victim);
            continue;
        }

        if fault % 3 == 0 {
            cluster.signal(victim, Signal::STOP);
        } else {
            links.cut(&(1..=3).flat_map(|other| [(victim, other), (other, victim)]).collect::<Vec<_>>());
        }
        record.isolations.push((victim, boot_time()));

        // This sleep is the duration of the fault; it does not wait for a condition.
        std::thread::sleep(duration);
        cluster.signal(victim, Signal::CONT);
        links.heal();
    }

    record.recovered(&cluster);
    end.store(client.txn(&[], BOUND).unwrap().revision, Ordering::Relaxed);
    let changes = watcher.join().unwrap();

    let (holders, seen) = (record.check_holders(), record.check_changes(&changes));
    assert!(holders > 2, "no lock changed hands");
    println!(
        "{faults} faults: {holders} holders, {} successful lock checks, {} late writes were fenced, {} changes, \
         {seen} seen by members",
        record.checks.len(),
        record.fenced_writes,
        changes.len()
    );
}
