//! A workload of clients that write, increment and read keys while recording their history.
//!
//! Each client is a thread with one connection to the leader. Each value is written only once per run, so a read
//! identifies its write. There are three kinds of keys: registers, counters and ledger keys. All clients share the
//! registers and counters, and [`crate::history`] checks that their history is linearizable. A ledger key is written
//! once. At the end of the run, it must exist if the write was acknowledged, and must not exist if the write was
//! rejected.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use crate::history::{CounterAction, NEVER, Operation, RegisterAction, Tick, check_counter, check_register};
use crate::resp::{Client, Outcome, Value};
use crate::wait::{pause, until};

const REGISTERS: u64 = 12;
const COUNTERS: u64 = 3;

/// Maximum number of requests that a client pipelines in one write.
const MAX_PIPELINE: usize = 8;

/// Number of ledger keys that the final check reads per request.
const LEDGER_PAGE: usize = 500;

/// State shared by all clients.
#[derive(Debug, Default)]
struct Shared {
    record: Mutex<Record>,
    servers: Mutex<Vec<SocketAddr>>,
    ticks: AtomicU64,
    values: AtomicU64,
    acknowledged: AtomicU64,
    is_ledger_sparse: AtomicBool,
    stop: AtomicBool,
}

/// Running clients.
#[derive(Debug)]
pub struct Workload {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
}

/// The history that the clients observed.
#[derive(Debug, Default)]
pub struct Record {
    registers: BTreeMap<u64, Vec<Operation<RegisterAction>>>,
    counters: BTreeMap<u64, Vec<Operation<CounterAction>>>,
    ledger: Vec<LedgerEntry>,
    /// The number of requests with each outcome.
    pub outcomes: Outcomes,
}

/// Request counts by outcome.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Outcomes {
    /// Applied.
    pub done: u64,
    /// Definitely not applied.
    pub not_applied: u64,
    /// Possibly applied.
    pub unknown: u64,
}

#[derive(Debug)]
struct LedgerEntry {
    value: u64,
    fate: Fate,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fate {
    Acknowledged,
    Refused,
    Unknown,
}

#[derive(Clone, Copy, Debug)]
enum Request {
    Write { key: u64, value: u64 },
    Read { key: u64 },
    Increment { key: u64 },
    ReadCounter { key: u64 },
    Note { value: u64 },
}

impl Request {
    fn random(random: &mut fastrand::Rng, shared: &Shared) -> Self {
        let value = || shared.values.fetch_add(1, Ordering::Relaxed) + 1;
        match random.u32(..100) {
            0..35 => Self::Write { key: random.u64(..REGISTERS), value: value() },
            35..65 => Self::Read { key: random.u64(..REGISTERS) },
            65..80 => Self::Increment { key: random.u64(..COUNTERS) },
            80..88 => Self::ReadCounter { key: random.u64(..COUNTERS) },
            88..99 if shared.is_ledger_sparse.load(Ordering::Relaxed) => {
                Self::Write { key: random.u64(..REGISTERS), value: value() }
            }
            _ => Self::Note { value: value() },
        }
    }

    fn words(self) -> Vec<String> {
        let words = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect();
        match self {
            Self::Write { key, value } => words(&["SET", &format!("register:{key}"), &value.to_string()]),
            Self::Read { key } => words(&["GET", &format!("register:{key}")]),
            Self::Increment { key } => words(&["INCR", &format!("counter:{key}")]),
            Self::ReadCounter { key } => words(&["GET", &format!("counter:{key}")]),
            Self::Note { value } => words(&["SET", &ledger_key(value), &value.to_string()]),
        }
    }
}

fn ledger_key(value: u64) -> String {
    format!("ledger:{value}")
}

impl Workload {
    /// Starts this many clients, spread over the servers. `seed` determines their requests, but not the timing.
    pub fn start(servers: &[SocketAddr], clients: u32, seed: u64) -> Self {
        let shared =
            Arc::new(Shared { servers: Mutex::new(servers.to_vec()), ticks: AtomicU64::new(2), ..Shared::default() });
        let clients = (0..clients)
            .map(|client| {
                let shared = Arc::clone(&shared);
                let connection = Client::new(servers.to_vec(), client as usize);
                let random = fastrand::Rng::with_seed(seed.wrapping_add(u64::from(client)));
                std::thread::Builder::new()
                    .name(format!("client-{client}"))
                    .spawn(move || run_client(client, connection, random, &shared))
                    .expect("failed to spawn a thread")
            })
            .collect();
        Self { shared, clients }
    }

    /// Replaces the clients' server list, as if they had refreshed the cluster topology.
    pub fn set_servers(&self, servers: &[SocketAddr]) {
        *self.shared.servers.lock().expect("poisoned lock") = servers.to_vec();
    }

    /// Reduces ledger writes from 12% to 1% of the requests, and writes registers instead. Use this in a test that
    /// measures memory, because every ledger write adds a key to the servers' state.
    pub fn make_ledger_sparse(&self) {
        self.shared.is_ledger_sparse.store(true, Ordering::Relaxed);
    }

    /// Returns the number of requests acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until `more` additional requests have been acknowledged.
    #[track_caller]
    pub fn wait_progress(&self, more: u64) {
        let goal = self.acknowledged() + more;
        until(&format!("{more} more acknowledged requests"), || {
            assert!(self.clients.iter().all(|client| !client.is_finished()), "a client has failed");
            self.acknowledged() >= goal
        });
    }

    /// Stops all clients and returns their history.
    pub fn stop(self) -> Record {
        self.shared.stop.store(true, Ordering::Relaxed);
        for client in self.clients {
            client.join().expect("the client thread panicked");
        }
        std::mem::take(&mut *self.shared.record.lock().expect("poisoned lock"))
    }
}

fn run_client(client: u32, mut connection: Client, mut random: fastrand::Rng, shared: &Shared) {
    while !shared.stop.load(Ordering::Relaxed) {
        let requests: Vec<Request> =
            (0..random.usize(1..=MAX_PIPELINE)).map(|_| Request::random(&mut random, shared)).collect();
        let words: Vec<Vec<String>> = requests.iter().map(|request| request.words()).collect();

        let invoked = shared.ticks.fetch_add(1, Ordering::SeqCst);
        let outcomes = connection.pipeline(&words);

        let mut has_paused = false;
        for (request, outcome) in requests.into_iter().zip(outcomes) {
            let returned = shared.ticks.fetch_add(1, Ordering::SeqCst);
            if matches!(outcome, Outcome::Done(_)) {
                shared.acknowledged.fetch_add(1, Ordering::Relaxed);
            } else if !std::mem::replace(&mut has_paused, true) {
                connection.set_servers(shared.servers.lock().expect("poisoned lock").clone());
                pause();
            }
            shared.record.lock().expect("poisoned lock").note(client, invoked, returned, request, &outcome);
        }
    }
}

impl Record {
    fn note(&mut self, client: u32, invoked: Tick, returned: Tick, request: Request, outcome: &Outcome) {
        let (done, returned) = match outcome {
            Outcome::Done(value) => {
                self.outcomes.done += 1;
                (Some(value), returned)
            }
            Outcome::Unknown(_) => {
                self.outcomes.unknown += 1;
                (None, NEVER)
            }
            Outcome::NotApplied(_) => {
                self.outcomes.not_applied += 1;
                if let Request::Note { value } = request {
                    self.ledger.push(LedgerEntry { value, fate: Fate::Refused });
                }
                return; // Omit the request from the history, so that any read of its value is reported as an anomaly.
            }
            Outcome::Refused(why) => panic!("{request:?} was rejected: {why}"),
        };

        match request {
            Request::Write { key, value } => {
                assert!(done.is_none_or(|reply| reply.text() == Some("OK")), "{request:?}: {outcome:?}");
                let action = RegisterAction::Write(value);
                self.registers.entry(key).or_default().push(Operation { client, invoked, returned, action });
            }
            Request::Read { key } => {
                if let Some(reply) = done {
                    let action = RegisterAction::Read(number_or_nil(reply));
                    self.registers.entry(key).or_default().push(Operation { client, invoked, returned, action });
                }
            }
            Request::Increment { key } => {
                let new_value = done.map(|reply| match reply {
                    Value::Integer(number) => u64::try_from(*number).expect("the counter is never negative"),
                    other => panic!("{request:?}: {other:?}"),
                });
                let action = CounterAction::Increment(new_value);
                self.counters.entry(key).or_default().push(Operation { client, invoked, returned, action });
            }
            Request::ReadCounter { key } => {
                if let Some(reply) = done {
                    let action = CounterAction::Read(number_or_nil(reply).unwrap_or(0));
                    self.counters.entry(key).or_default().push(Operation { client, invoked, returned, action });
                }
            }
            Request::Note { value } => {
                let fate = if done.is_some() { Fate::Acknowledged } else { Fate::Unknown };
                self.ledger.push(LedgerEntry { value, fate });
            }
        }
    }

    /// Checks that the history of every key is linearizable.
    ///
    /// # Panics
    /// Panics with a description of the anomaly if a history is not linearizable.
    pub fn assert_linearizable(&self) {
        for (key, operations) in &self.registers {
            check_register(operations)
                .unwrap_or_else(|anomaly| panic!("register:{key} is not linearizable: {anomaly}"));
        }
        for (key, operations) in &self.counters {
            check_counter(operations).unwrap_or_else(|anomaly| panic!("counter:{key} is not linearizable: {anomaly}"));
        }
    }

    /// Checks that every acknowledged ledger write is present and every rejected write is absent.
    ///
    /// # Panics
    /// Panics with a list of the first incorrect keys.
    pub fn assert_ledger(&self, servers: &[SocketAddr]) {
        let mut client = Client::new(servers.to_vec(), 0);
        let mut wrong = Vec::new();
        for page in self.ledger.chunks(LEDGER_PAGE) {
            let mut words = vec!["MGET".to_owned()];
            words.extend(page.iter().map(|entry| ledger_key(entry.value)));
            let Value::Array(reply) = client.repeat(&words) else { panic!("MGET should return an array") };
            assert_eq!(reply.len(), page.len(), "MGET should return a value for every key");

            for (entry, value) in page.iter().zip(&reply) {
                let held = number_or_nil(value);
                let right = match entry.fate {
                    Fate::Acknowledged => held == Some(entry.value),
                    Fate::Refused => held.is_none(),
                    Fate::Unknown => held.is_none_or(|value| value == entry.value),
                };
                if !right {
                    wrong.push(format!("{} is {held:?}, but its write was {:?}", ledger_key(entry.value), entry.fate));
                }
            }
        }

        let shown = wrong.iter().take(20).cloned().collect::<Vec<_>>().join("\n");
        assert!(wrong.is_empty(), "{} of {} ledger keys are wrong:\n{shown}", wrong.len(), self.ledger.len());
    }

    /// Returns the number of acknowledged ledger writes.
    pub fn ledger_length(&self) -> usize {
        self.ledger.iter().filter(|entry| entry.fate == Fate::Acknowledged).count()
    }
}

fn number_or_nil(value: &Value) -> Option<u64> {
    let number = value.text().and_then(|text| text.parse().ok());
    (*value != Value::Nil).then(|| number.unwrap_or_else(|| panic!("no client wrote {value:?}")))
}
