//! Tests how an executor shares time and memory. Each command and query is the name of its sender, optionally followed
//! by its cost: `slow` takes 50 ms, `large` has a result of 1 MiB, and `wait` waits for the first command.

use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::apply::Candidate;
use crate::apply::account::{Account, Budget};
use crate::types::{ClientName, CommandsBuilder, ConnectionId};

const LARGE_BYTES: usize = 1 << 20;

/// An executor, and a state machine that runs in virtual time.
struct Scene {
    executor: Executor,
    budget: Arc<Budget>,
    now: Time,
    last: Position,
    last_revision: Revision,
    requests: u64,
    /// The first command of each call of `apply`, and each query, in the order in which they ran.
    ran: Vec<String>,
    answers: Answers,
    /// The most memory that the executor has held.
    peak_bytes: usize,
    /// The size of the results of commands other than `large`.
    small_bytes: usize,
}

#[derive(Default)]
struct Answers(Vec<Completion>);

impl Recipient for Answers {
    fn report(&mut self, report: Report) {
        if let Report::Answered(answers) = report {
            self.0.extend(answers.into_iter().map(|(_, completion)| completion));
        }
    }

    fn entry_ended(&mut self, _: RequestId, _: EntryOutcomes<'_>) {}

    fn read_ended(&mut self, _: RequestId, _: Completion) {}
}

impl Scene {
    fn new() -> Self {
        let mut scene = Self {
            executor: Executor::new(0, LARGE_BYTES),
            budget: Arc::default(),
            now: Time(0),
            last: Position { term: 1, index: 0 },
            last_revision: 0,
            requests: 0,
            ran: Vec::new(),
            answers: Answers::default(),
            peak_bytes: 0,
            small_bytes: 0,
        };
        scene.budget.limit.set(16 * LARGE_BYTES);
        scene.commit(vec![NewEntry::session_open()], false);
        scene.finish();
        scene
    }

    fn connect(&self, connection: u64) -> Arc<Account> {
        Arc::new(Account::new(ConnectionId(connection), self.budget.clone(), Arc::default()))
    }

    /// Queues `count` copies of a stale query, each with a timeout of one second.
    fn ask(&mut self, account: &Arc<Account>, request: &str, count: usize) -> Vec<Ticket> {
        let (client, deadline) = (ClientName::new(&request[..1]), self.now + Duration::from_secs(1));
        let tickets: Vec<_> = (0..count).map(|_| Ticket::new(account.clone(), 0)).collect();
        let query = |ticket: &Ticket| {
            self.requests += 1;
            let (request_id, request) = (RequestId::of_client(self.requests), Some(request.to_owned().into()));
            let query = PendingQuery::local(request_id, request, Some(deadline), deadline);
            PendingQuery { client, ticket: Some(ticket.clone()), ..query }
        };
        let queries = tickets.iter().map(query).collect();
        self.executor.push(Work::Query { after: ReadPoint::Index(0), queries });
        tickets
    }

    /// Queues one batch. `is_proposed` means that its first entry came from a client of this server.
    fn commit(&mut self, new: Vec<NewEntry>, is_proposed: bool) {
        let number = |new| {
            self.last.index += 1;
            let entry = Entry::numbered(self.last, LogTime(1), self.last_revision, new);
            self.last_revision = entry.last_revision;
            entry
        };
        let entries = new.into_iter().map(number).collect();
        let proposed =
            Vec::from_iter(is_proposed.then(|| Proposed { request_id: RequestId::of_client(0), ..proposed(0) }));
        self.executor.push(Work::Apply { me: ME, entries, proposed });
    }

    fn command(&mut self, command: &str) {
        self.commit(vec![NewEntry::command(None, command.as_bytes())], false);
    }

    /// Takes as long as the request says, and returns its result.
    fn compute(now: &mut Time, request: &str, small_bytes: usize) -> Vec<u8> {
        *now = *now + Duration::from_micros(if request.contains("slow") { 50_000 } else { 1 });
        vec![0; if request.contains("large") { LARGE_BYTES } else { small_bytes }]
    }

    fn apply(&mut self) {
        let mut applied = 0;
        loop {
            let max_commands = self.executor.max_commands();
            let (batch, results, queries) = self.executor.batch();
            let (end, count) = (batch.len().min(applied + max_commands), batch.len());
            for at in applied..end {
                let command = std::str::from_utf8(batch.command(at).data).unwrap();
                self.ran.extend((at == applied).then(|| command.to_owned()));
                results.set(at, CommandOutcome::Applied, &Self::compute(&mut self.now, command, self.small_bytes));
                queries.wake(b"");
            }

            self.peak_bytes = self.peak_bytes.max(self.executor.client_bytes());
            if end == count {
                return;
            }
            self.executor.applied_part(end, &mut self.answers);
            applied = end;
        }
    }

    /// Runs one task. Returns false if there is none.
    fn step(&mut self) -> bool {
        let result = match self.executor.next(self.now, &mut self.answers) {
            None => return false,
            Some(Task::Apply) => {
                self.apply();
                TaskResult::Apply(None)
            }
            Some(Task::Check) => {
                self.ran.push("check".into());
                TaskResult::Check(Ok(true))
            }
            Some(_) => match String::from_utf8(self.executor.query().request.clone().unwrap().into()).unwrap() {
                request if request.contains("wait") && self.last_revision == 1 => TaskResult::Wait(Bytes::new()),
                request => {
                    let result = Self::compute(&mut self.now, &request, 0);
                    self.ran.push(request);
                    TaskResult::Read(Ok(result.into()))
                }
            },
        };
        self.executor.complete(result, &mut self.answers);
        true
    }

    fn finish(&mut self) {
        while self.step() {}
    }

    fn steps(&mut self, count: usize) {
        (0..count).for_each(|_| assert!(self.step()));
    }

    fn count(&self, outcome: &Outcome) -> usize {
        self.answers.0.iter().filter(|answer| answer.outcome == *outcome).count()
    }
}

/// Packs the commands of the scene's session into entries of `per_entry` commands, none of them acknowledged.
fn in_session(commands: &[&str], per_entry: usize) -> Vec<NewEntry> {
    let numbered: Vec<_> = (1..).zip(commands).collect();
    let entry = |commands: &[(u64, &&str)]| {
        let mut builder = CommandsBuilder::default();
        for &(sequence, command) in commands {
            builder
                .push(Some(&SessionKey { session: SessionId(1), sequence, lowest_outstanding: 1 }), command.as_bytes());
        }
        NewEntry::commands(builder)
    };
    numbered.chunks(per_entry).map(entry).collect()
}

#[test]
fn slow_queries_delay_a_command_by_one_callback() {
    let mut scene = Scene::new();
    scene.ask(&scene.connect(1), "a slow", 10);
    scene.steps(2);
    scene.command("renew");
    scene.steps(2);
    assert_eq!(scene.ran, ["a slow", "a slow", "renew", "a slow"]);
    assert_eq!(scene.answers.0.len(), 2, "responses do not wait for the remaining queries");
}

#[test]
fn slow_queries_delay_the_fast_queries_of_others_by_one_callback() {
    // The other client has another name, or only another connection.
    for (greedy_connections, other) in [(8, "b"), (1, "a")] {
        let mut scene = Scene::new();
        for connection in 1..=greedy_connections {
            scene.ask(&scene.connect(connection), "a slow", 2);
        }
        scene.steps(1);
        scene.ask(&scene.connect(9), other, 100);
        scene.steps(101);
        assert_eq!(scene.ran[1..101], [other; 100]);
        assert_eq!(scene.answers.0.len(), 101);
    }
}

#[test]
fn slow_commands_do_not_starve_queries() {
    let mut scene = Scene::new();
    (0..10).for_each(|_| scene.command("slow"));
    scene.ask(&scene.connect(1), "a", 100);
    scene.steps(102);
    assert_eq!(scene.ran, [&["slow"][..], &["a"; 100], &["slow"]].concat());
}

#[test]
fn validation_overtakes_commands_but_not_a_new_term() {
    for (terms, expected) in [([1, 1, 1], 1), ([1, 1, 2], 3), ([1, 2, 2], 2)] {
        let mut scene = Scene::new();
        for term in terms {
            scene.last.term = term;
            scene.command("slow");
            // This keeps the batches from being merged.
            scene.executor.push(Work::Ping);
        }
        let candidate = Candidate { client: ClientName::new("a").unwrap(), data: Bytes::new(), refusal: None };
        let (request_id, commands) = (RequestId::of_client(1), vec![candidate]);
        scene.executor.push(Work::Check { request_id, commands, tickets: Vec::new() });
        scene.finish();
        assert_eq!(scene.ran.iter().position(|it| it == "check"), Some(expected), "{terms:?}");
    }
}

#[test]
fn expired_queries_do_not_run() {
    let mut scene = Scene::new();
    scene.ask(&scene.connect(1), "a slow", 100);
    scene.finish();
    assert_eq!((scene.ran.len(), scene.count(&Outcome::Unknown(Unknown::TimedOut))), (21, 79));
}

#[test]
fn woken_queries_do_not_run_once_they_are_canceled() {
    let mut scene = Scene::new();
    let tickets = scene.ask(&scene.connect(1), "a wait", 3);
    scene.finish();
    scene.command("change");
    scene.steps(2);
    tickets.iter().for_each(Ticket::cancel);
    scene.finish();
    assert_eq!(scene.ran, ["change", "a wait"]);
    assert_eq!(scene.count(&Outcome::NotApplied(NotApplied::Cancelled)), 2);
}

#[test]
fn woken_queries_stay_within_the_memory_limit() {
    let mut scene = Scene::new();
    for connection in 1..=30 {
        scene.ask(&scene.connect(connection), "a wait large", 10);
    }
    scene.finish();
    scene.command("change");
    scene.finish();

    assert_eq!(scene.count(&Outcome::Answered), 16);
    assert_eq!(scene.count(&Outcome::NotApplied(NotApplied::Overloaded)), 300 - 16);
    assert!(scene.ran.len() <= 1 + 16 + 30, "at most one response per connection is computed in vain");
}

#[test]
fn large_results_split_a_batch_without_changing_outcomes() {
    for (per_entry, is_proposed) in [(1, false), (1, true), (60, false), (60, true)] {
        let mut scene = Scene::new();
        scene.commit(in_session(&["large"; 60], per_entry), is_proposed);
        scene.finish();

        assert!(scene.peak_bytes <= 16 * LARGE_BYTES);
        assert_eq!(scene.ran.len(), 1 + (60 - 16) / 4);
        let answers = scene.answers.0.iter().map(|it| (it.outcome.clone(), it.revision, it.result.len()));
        let expected =
            (2..).take(if is_proposed { per_entry } else { 0 }).map(|at| (Outcome::Applied, at, LARGE_BYTES));
        assert!(answers.eq(expected));
    }
}

#[test]
fn results_that_no_session_would_cache_are_not_kept() {
    let mut scene = Scene::new();
    scene.commit(in_session(&[&["small"; 500][..], &["large"; 100]].concat(), 1), false);
    scene.finish();
    assert_eq!(scene.peak_bytes, 0);
}

#[test]
fn cached_replies_do_not_depend_on_how_a_batch_is_split() {
    let digests = [1, 7, 600].map(|per_entry| {
        let mut scene = Scene::new();
        scene.small_bytes = 20_000;
        scene.commit(in_session(&[&["small"; 598][..], &["large", "small"]].concat(), per_entry), false);
        scene.finish();
        assert!(scene.peak_bytes <= 4 * LARGE_BYTES);
        scene.executor.sessions().digests()
    });
    assert_eq!(digests, [digests[0]; 3]);
}

#[test]
fn small_batches_that_have_queued_up_share_a_call() {
    let mut scene = Scene::new();
    for _ in 0..1_000 {
        scene.commit(vec![NewEntry::command(None, b"small")], true);
    }
    scene.steps(1);
    assert_eq!(scene.answers.0.len(), 16, "the first call is small, and does not wait for the rest");

    scene.finish();
    assert!(scene.ran.len() < 30, "{} calls", scene.ran.len());
    assert!(scene.answers.0.iter().map(|answer| answer.revision).eq(2..1_002));
}

#[test]
fn batches_are_not_merged_across_a_digest_request() {
    let mut scene = Scene::new();
    scene.command("before");
    scene.commit(vec![NewEntry::of_engine(EntryKind::DigestRequest, Bytes::new())], false);
    scene.command("after");
    scene.steps(2);
    assert!(matches!(scene.executor.next(scene.now, &mut scene.answers), Some(Task::Digest { .. })));
    assert_eq!(scene.ran, ["before"]);
}
