//! Tests for groups whose leader evaluates commands before it appends them.

use super::*;
use crate::apply::{Batch, CommandOutcome, EVALUATION_FAILED, Evaluation, MAX_EFFECT_BYTES};
use crate::offline::LogReader;
use crate::types::{CommandsBuilder, Format, MemberHealth, Revision, SessionId, SessionKey, WallTime};

/// A state machine that numbers its effects. Each effect names the number, revision and times that `evaluate` saw, and
/// `apply` checks them.
#[derive(Default)]
pub(super) struct Counter {
    /// The revision of each applied effect, and its size.
    effects: Vec<(Revision, usize)>,
    /// Every command that has been passed to `evaluate`.
    evaluated: Vec<Vec<u8>>,
    /// Set by the command `timer`, and cleared by the effects of a tick.
    due: Option<Deadline>,
}

fn effect(number: usize, command: &apply::Command<'_>, revision: Revision, what: &[u8]) -> Vec<u8> {
    [format!("{number} {revision} {:?};", command.time()).as_bytes(), what].concat()
}

impl Counter {
    pub(super) fn evaluate(&mut self, evaluation: &mut Evaluation) -> Result<(), String> {
        let mut number = self.effects.len();
        if evaluation.is_tick() {
            for at in 0..3 {
                let tick = evaluation.command(0);
                evaluation.set_effect(at, &effect(number + at, &tick, tick.revision + at as u64, b"tick"))?;
            }
            return Ok(());
        }

        for at in 0..evaluation.len() {
            let command = evaluation.command(at);
            self.evaluated.push(command.data.to_vec());
            let mut effect = effect(number, &command, command.revision, command.data);
            match command.data {
                b"fail" => return Err("told to fail".into()),
                b"huge" => _ = evaluation.set_effect(at, &vec![0; MAX_EFFECT_BYTES + 1]),
                b"reject" => evaluation.set_outcome(at, CommandOutcome::Rejected(7), b"no")?,
                b"get" => evaluation.set_outcome(at, CommandOutcome::Applied, number.to_string().as_bytes())?,
                data => {
                    effect.resize(effect.len().max(if data == b"large" { LARGE_BYTES } else { 0 }), b'x');
                    number += 1;
                    evaluation.set_effect(at, &effect)?;
                    evaluation.set_outcome(at, CommandOutcome::Applied, number.to_string().as_bytes())?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn apply(&mut self, batch: &Batch) {
        for command in (0..batch.len()).map(|at| batch.command(at)).filter(|command| command.is_effect) {
            let expected = effect(self.effects.len(), &command, command.revision, b"");
            let what =
                command.data.strip_prefix(&expected[..]).expect("an effect meets the state that it was made for");
            match what {
                b"timer" => self.due = Some((command.log_time + Duration::from_millis(200)).into()),
                b"tick" => self.due = Some(Deadline::NEVER),
                _ => {}
            }
            self.effects.push((command.revision, command.data.len()));
        }
    }

    pub(super) fn deadline(&self) -> Option<Deadline> {
        self.due
    }
}

/// The size of an effect that needs three parts.
const LARGE_BYTES: usize = 5 << 19;

impl Cluster {
    /// Creates three servers that evaluate, led by server 1.
    fn evaluating() -> Self {
        Self::with_evaluators(&[1, 2, 3])
    }

    fn with_evaluators(ids: &[u64]) -> Self {
        let mut cluster = Self::unstarted(3, 1, |_, settings| {
            (settings.segment_bytes, settings.log_target_bytes) = (8 << 20, 64 << 20);
        });
        cluster.evaluators.extend(ids);
        for id in 1..=3 {
            cluster.start(id);
            let now = cluster.now;
            cluster.endpoint(id).set_wall_clock(now, WallTime(1 << 60));
        }
        cluster.wait_for_leader();
        cluster.make_leader(1);
        cluster
    }

    /// Proposes commands as one entry.
    fn propose_together(&mut self, id: u64, commands: &[(Option<SessionKey>, &[u8])]) -> u64 {
        let mut builder = CommandsBuilder::default();
        commands.iter().for_each(|(key, command)| builder.push(key.as_ref(), command));
        self.propose_entry(id, NewEntry::commands(builder))
    }

    fn propose_entry(&mut self, id: u64, entry: NewEntry) -> u64 {
        let (tag, deadline) = (self.next_tag(), Some(self.now + Duration::from_secs(3_600)));
        self.handle(id, Event::Propose { group: GROUP, entries: vec![(RequestId(tag), entry)], deadline });
        tag
    }

    fn add(&mut self, id: u64) -> u64 {
        self.propose_together(id, &[(None, b"add")])
    }

    /// The result of each command of a proposal, or the code and reason of its rejection.
    #[track_caller]
    fn results(&self, id: u64, tag: u64) -> Vec<String> {
        let Some(End::Evaluated(completions)) = self.result_of(id, tag) else {
            panic!("{:?}", self.result_of(id, tag))
        };
        let describe = |completion: &Completion| match &completion.outcome {
            apply::Outcome::Applied => String::from_utf8_lossy(&completion.result).into(),
            apply::Outcome::Rejected { rejection_code } => format!("{rejection_code} {:?}", completion.result),
            other => format!("{other:?}"),
        };
        completions.iter().map(describe).collect()
    }

    fn effect_counts(&self) -> Vec<usize> {
        self.servers.values().map(|server| server.counter.effects.len()).collect()
    }

    fn evaluation_counts(&self) -> Vec<usize> {
        self.servers.values().map(|server| server.counter.evaluated.len()).collect()
    }

    fn restart_and_wait(&mut self, id: u64) {
        self.kill(id);
        self.next_tag();
        self.start(id);
        self.advance(2_000);
    }
}

#[test]
fn only_the_leader_evaluates_and_every_replica_applies_the_effects() {
    let mut cluster = Cluster::evaluating();
    let tags = [1, 2, 3].map(|id| {
        let tag = cluster.propose_together(id, &[(None, b"add"), (None, b"reject"), (None, b"add"), (None, b"get")]);
        cluster.advance(200);
        tag
    });

    assert_eq!(cluster.results(1, tags[0]), ["1", "7 b\"no\"", "2", "2"]);
    assert_eq!(cluster.results(3, tags[2]), ["5", "7 b\"no\"", "6", "6"]);
    assert_eq!((cluster.evaluation_counts(), cluster.effect_counts()), (vec![12, 0, 0], vec![6; 3]));

    cluster.restart_and_wait(2);
    assert_eq!((cluster.evaluation_counts(), cluster.effect_counts()), (vec![12, 0, 0], vec![6; 3]));
}

#[test]
fn commands_keep_their_order_while_earlier_ones_are_evaluated() {
    for id in [1, 2] {
        let mut cluster = Cluster::evaluating();
        cluster.slow_down(1, |delays| delays.evaluate_ms = 20);
        let tags = Vec::from_iter((0..40).map(|_| (cluster.add(id), cluster.advance(5)).0));
        cluster.advance(2_000);
        for (number, tag) in (1..).zip(tags) {
            assert_eq!(cluster.results(id, tag), [number.to_string()]);
        }
    }
}

fn urgent() -> NewEntry {
    NewEntry { is_urgent: true, ..NewEntry::command(None, b"add") }
}

#[test]
fn an_urgent_command_overtakes_the_backlog() {
    for id in [1, 2] {
        let mut cluster = Cluster::evaluating();
        cluster.slow_down(1, |delays| delays.evaluate_ms = 100);
        let mut tags = Vec::from_iter((0..40).map(|_| (cluster.add(id), cluster.advance(1)).0));
        let overtaking = cluster.propose_entry(id, urgent());
        cluster.advance(1_000);

        tags.push(cluster.add(id));
        cluster.advance(10_000);
        assert!(cluster.results(id, overtaking)[0].parse::<u32>().unwrap() < 20);
        assert!(tags.iter().map(|&tag| cluster.results(id, tag)[0].parse::<u32>().unwrap()).is_sorted());
        assert_eq!(cluster.endpoint(id).shared.counts.forwards.refused, 0);
    }
}

#[test]
fn an_urgent_command_is_accepted_while_others_are_rejected() {
    for id in [1, 2] {
        let mut cluster = Cluster::evaluating();
        cluster.slow_down(1, |delays| delays.evaluate_ms = 100);
        cluster.server(1).endpoint.shared.settings.uncommitted_bytes = 4096;
        let mut tags = Vec::from_iter((0..300).map(|_| cluster.add(id)));
        let overtaking = cluster.propose_entry(id, urgent());
        tags.push(cluster.add(id));
        cluster.advance(100_000);

        assert!(cluster.results(id, overtaking)[0].parse::<u32>().unwrap() < 50);
        assert!(tags.iter().map(|&tag| cluster.results(id, tag)[0].parse::<u32>().unwrap()).is_sorted());
    }
}

#[test]
fn urgent_commands_do_not_starve_the_others() {
    let mut cluster = Cluster::evaluating();
    cluster.slow_down(1, |delays| delays.evaluate_ms = 100);
    cluster.propose_entry(1, urgent());
    let ordinary = cluster.add(1);
    for _ in 0..20 {
        cluster.propose_entry(1, urgent());
        cluster.advance(20);
    }
    assert_eq!(cluster.results(1, ordinary).len(), 1);
}

#[test]
fn a_command_that_fails_is_rejected_and_no_other_sees_it() {
    let mut cluster = Cluster::evaluating();
    let commands = ["add", "fail", "add", "add", "fail", "get"].map(|command| (None, command.as_bytes()));
    let tags = [cluster.propose_together(1, &commands), cluster.add(1)];
    cluster.advance(100);

    let failed = format!("{EVALUATION_FAILED} b\"told to fail\"");
    assert_eq!(cluster.results(1, tags[0]), ["1", &failed, "2", "3", &failed, "3"]);
    assert_eq!(cluster.results(1, tags[1]), ["4"]);
}

#[test]
fn a_duplicate_is_not_evaluated_and_gets_the_first_result() {
    let mut cluster = Cluster::evaluating();
    cluster.propose_entry(1, NewEntry::session_open());
    cluster.advance(100);
    let revision = cluster.status(1).applied_revision;
    let session: SessionId = cluster.server(1).executors.get_mut(&GROUP).unwrap().sessions().id_of(revision);
    let key = |sequence| Some(SessionKey { session, sequence, lowest_outstanding: 1 });

    let first = cluster.propose_together(1, &[(key(1), b"add"), (key(1), b"add"), (key(2), b"reject")]);
    cluster.advance(100);
    cluster.make_leader(2);
    let retry = cluster.propose_together(3, &[(key(1), b"add"), (key(2), b"reject")]);
    cluster.advance(100);

    assert_eq!(cluster.results(1, first), ["1", "1", "7 b\"no\""]);
    assert_eq!(cluster.results(3, retry), ["1", "7 b\"no\""]);
    assert_eq!((cluster.evaluation_counts(), cluster.effect_counts()), (vec![2, 0, 0], vec![1; 3]));
}

#[test]
fn an_evaluation_is_discarded_if_the_leadership_changes_meanwhile() {
    let mut cluster = Cluster::evaluating();
    cluster.add(1);
    cluster.advance(100);
    cluster.slow_down(1, |delays| delays.evaluate_ms = 2_000);
    let slow = cluster.add(1);
    cluster.advance(10);
    cluster.slow_down(1, |delays| delays.evaluate_ms = 0);

    cluster.make_leader(2);
    cluster.add(2);
    cluster.advance(100);
    cluster.submit(2, transfer_to(1));
    cluster.advance(5_000);
    assert_eq!(cluster.results(1, slow), ["2"]);
    assert_eq!(cluster.effect_counts(), [3; 3]);
}

#[test]
fn an_evaluation_starts_over_if_another_entry_is_appended_meanwhile() {
    let mut cluster = Cluster::evaluating();
    cluster.add(1);
    cluster.advance(100);
    cluster.slow_down(1, |delays| delays.evaluate_ms = 500);
    let slow = cluster.add(1);
    cluster.advance(100);

    let changes = vec![MemberChange::SetMetadata { id: ServerId(2), metadata: b"new".to_vec() }];
    cluster.submit(1, Request::ChangeMembers { changes });
    cluster.advance(3_000);
    assert_eq!(cluster.results(1, slow), ["2"]);
    assert_eq!(cluster.evaluation_counts(), [3, 0, 0]);
}

#[test]
fn a_long_evaluation_finishes_on_its_leader() {
    let mut cluster = Cluster::evaluating();
    cluster.slow_down(1, |delays| delays.evaluate_ms = 90_000);
    let slow = cluster.add(2);
    for second in 0..92 {
        cluster.read(1);
        cluster.advance(1_000);
        assert!(second != 30 || cluster.status(1).health == MemberHealth::SlowStateMachine);
    }
    assert_eq!(cluster.results(2, slow), ["1"]);
    assert_eq!((cluster.leader(), cluster.evaluation_counts()), (Some(1), vec![1, 0, 0]));
}

#[test]
fn a_large_effect_is_applied_whole() {
    let mut cluster = Cluster::evaluating();
    let tags = [cluster.add(2), cluster.propose_together(2, &[(None, b"large")]), cluster.add(2)];
    cluster.advance(500);
    assert_eq!(tags.map(|tag| cluster.results(2, tag)), [["1"], ["2"], ["3"]]);
    assert_eq!(cluster.server(3).batches.concat().iter().filter(|kind| **kind == EntryKind::EffectPart).count(), 3);

    cluster.restart_and_wait(3);
    for id in 1..=3 {
        assert_eq!(cluster.server(id).counter.effects[1].1, LARGE_BYTES);
    }
}

#[test]
fn a_large_effect_that_a_new_leader_cuts_short_has_no_effect() {
    let mut cluster = Cluster::evaluating();
    cluster.add(1);
    cluster.advance(100);
    let last = cluster.status(1).last_index;

    cluster.link_bytes = Some(300_000);
    cluster.propose_together(1, &[(None, b"large")]);
    for _ in 0..1_000 {
        if cluster.status(1).commit_index > last {
            break;
        }
        cluster.advance(5);
    }
    let arrived = [2, 3].map(|id| cluster.status(id).last_index - last);
    assert!(arrived != [0, 0] && arrived.iter().all(|&count| count < 4), "only some parts have arrived: {arrived:?}");
    assert_eq!(cluster.status(1).applied_index, last, "a part waits for the rest");

    cluster.kill(1);
    cluster.link_bytes = None;
    cluster.advance(3_000);
    let tag = cluster.propose_together(2, &[(None, b"large")]);
    cluster.advance(500);
    assert_eq!(cluster.results(2, tag), ["2"]);
}

#[test]
fn each_effect_of_a_tick_has_its_own_revision() {
    let mut cluster = Cluster::evaluating();
    cluster.propose_together(1, &[(None, b"timer")]);
    cluster.advance(150);
    assert_eq!(cluster.effect_counts(), [1; 3]);

    cluster.advance(2_000);
    let effects = &cluster.server(2).counter.effects;
    assert_eq!(Vec::from_iter(effects.iter().map(|(revision, _)| revision - effects[0].0)), [0, 1, 2, 3]);
}

#[test]
fn a_group_switches_once_every_member_evaluates() {
    let mut cluster = Cluster::with_evaluators(&[1, 2]);
    cluster.assert_applies(1, b"plain", 100);

    cluster.evaluators.insert(3);
    cluster.restart_and_wait(3);
    let versions = cluster.status(2).versions;
    assert_eq!((versions.evaluates, versions.format, versions.host), (true, Format::THIRD, 0));
    let tag = cluster.add(2);
    cluster.advance(100);
    assert_eq!(cluster.results(2, tag), ["1"]);
    assert_eq!(cluster.applied(3), [b"plain"]);

    cluster.evaluators.remove(&3);
    cluster.reopen(3, Vec::new());
    assert!(cluster.try_start(3, GROUP, StartMode::Restart).unwrap().contains("does not evaluate commands"));
}

#[test]
fn a_group_is_deleted_behind_its_queued_commands() {
    let mut cluster = Cluster::evaluating();
    cluster.slow_down(1, |delays| delays.evaluate_ms = 100);
    let tags = [cluster.add(1), cluster.add(1)];
    cluster.submit(1, Request::Delete);
    let late = cluster.add(1);
    cluster.advance(2_000);

    assert_eq!(tags.map(|tag| cluster.results(1, tag)), [["1"], ["2"]]);
    assert_eq!(cluster.result_of(1, late), Some(&refused(NotApplied::Deleted)));
}

#[test]
fn an_effect_beyond_the_limit_fails_only_its_command() {
    let mut cluster = Cluster::evaluating();
    let tag = cluster.propose_together(1, &[(None, b"add"), (None, b"huge"), (None, b"add")]);
    cluster.advance(100);
    let [first, huge, last] = &cluster.results(1, tag)[..] else { panic!("three results") };
    assert!(first == "1" && huge.contains("but the limit is") && last == "2", "{first}, {huge}, {last}");
}

#[test]
fn a_leader_that_hangs_before_it_evaluates_hands_over() {
    let mut cluster = Cluster::evaluating();
    cluster.add(1);
    cluster.advance(100);
    cluster.slow_down(1, |delays| delays.snapshot_ms = 600_000);
    cluster.submit(1, Request::Snapshot);
    cluster.advance(10);

    let tag = cluster.add(1);
    cluster.advance(90_000);
    assert_ne!(cluster.leader(), Some(1));
    assert_eq!(cluster.effect_counts()[1..], [2, 2], "{:?}", cluster.result_of(1, tag));
}

#[test]
fn commands_that_would_wait_too_long_for_evaluation_are_rejected() {
    for id in [1, 2] {
        let mut cluster = Cluster::evaluating();
        cluster.slow_down(1, |delays| delays.evaluate_ms = 5);
        let mut tags = Vec::new();
        for _ in 0..1_000 {
            tags.extend([(); 3].map(|()| cluster.propose_for(id, None, b"add", 1_000)));
            cluster.advance(5);
        }
        cluster.advance(2_000);

        let count = |is_wanted: fn(&End) -> bool| {
            tags.iter().filter(|&&tag| cluster.result_of(id, tag).is_some_and(is_wanted)).count()
        };
        let evaluated = count(|end| matches!(end, End::Evaluated(_)));
        let rejected = count(|end| *end == refused(NotApplied::Overloaded));
        assert!(evaluated >= 900 && evaluated + rejected == tags.len(), "{id}: {evaluated} and {rejected}");
    }
}

#[test]
fn the_log_lists_the_command_of_each_effect_with_its_result() {
    let mut cluster = Cluster::evaluating();
    cluster.propose_together(1, &[(None, b"large"), (None, b"reject")]);
    cluster.advance(500);
    cluster.kill(2);

    let disk = cluster.disk(2);
    let mut reader = LogReader::open(disk, GROUP, 0).unwrap();
    let records =
        std::iter::from_fn(|| reader.next_record(disk).unwrap()).map(|record| (record.data, record.evaluated));
    let expected = [("large", CommandOutcome::Applied, "1"), ("reject", CommandOutcome::Rejected(7), "no")];
    let expected = expected.map(|(command, outcome, result)| (command.into(), Some((outcome, result.into()))));
    assert_eq!(Vec::from_iter(records), expected);
}

#[test]
fn a_transfer_rejects_the_queue_and_leaves_a_hung_leader_stalled() {
    let mut cluster = Cluster::evaluating();
    cluster.add(1);
    cluster.advance(100);
    cluster.slow_down(1, |delays| delays.evaluate_ms = 600_000);
    let forwarded = [2, 3].map(|id| (id, cluster.add(id)));
    cluster.advance(100);

    cluster.make_leader(2);
    cluster.advance(20_000);
    let mut results = forwarded.map(|(id, tag)| cluster.results(id, tag));
    results.sort();
    assert_eq!(results, [["2"], ["3"]]);
    assert_eq!(cluster.status(1).health, MemberHealth::StateMachineStalled);
}

#[test]
fn a_witness_accepts_an_effect_that_is_larger_than_its_log_should_be() {
    let mut cluster = Cluster::unstarted(3, 1, |id, settings| {
        (settings.segment_bytes, settings.log_target_bytes, settings.is_witness) = (512 << 10, 1 << 20, id == 3);
    });
    cluster.evaluators.extend([1, 2]);
    (1..=3).for_each(|id| cluster.start(id));
    cluster.wait_for_leader();
    cluster.make_leader(1);
    cluster.kill(2);
    cluster.advance(3_000);

    cluster.link_bytes = Some(300_000);
    let tags = [cluster.propose_together(1, &[(None, b"large")]), cluster.propose_together(1, &[(None, b"large")])];
    cluster.advance(20_000);
    assert_eq!(tags.map(|tag| cluster.results(1, tag)), [["1"], ["2"]]);
}

#[test]
fn a_leader_stays_while_it_reads_back_a_large_effect() {
    let mut cluster = Cluster::unstarted(3, 1, |_, settings| {
        (settings.segment_bytes, settings.log_target_bytes) = (512 << 10, 1 << 20);
        (settings.max_entry_bytes, settings.cache_bytes, settings.in_flight_bytes) = (4_096, 4_096, 8 << 20);
    });
    cluster.evaluators.extend(1..=3);
    (1..=3).for_each(|id| cluster.start(id));
    cluster.wait_for_leader();
    cluster.make_leader(1);

    // All parts become deliverable at once, when they have just left the leader's cache.
    cluster.slow_log = Some((1, Vec::new()));
    let tag = cluster.propose_together(1, &[(None, b"large")]);
    cluster.advance(195);
    cluster.slow_reads = Some(Vec::new());
    cluster.complete_slow_work();
    cluster.settle();
    let status = cluster.status(1);
    assert!(status.commit_index == status.last_index && status.applied_index < status.commit_index);
    assert_eq!(status.health, crate::types::MemberHealth::Healthy, "it would hand over at its next heartbeat");

    cluster.advance(500);
    assert_eq!(cluster.leader(), Some(1));
    assert_eq!(cluster.results(1, tag), ["1"]);
}

#[test]
fn a_version_limit_holds_back_the_switch() {
    let mut cluster = Cluster::with_evaluators(&[1, 2]);
    cluster.evaluators.insert(3);
    for (limit, evaluates) in [(Some(0), false), (None, true)] {
        cluster.settings.get_mut(&3).unwrap().version_limit = limit;
        cluster.restart_and_wait(3);
        assert_eq!(cluster.status(2).versions.evaluates, evaluates);
    }
}
