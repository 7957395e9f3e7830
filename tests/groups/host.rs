//! A test application that runs many groups on one server. It reads one command per line from standard input and
//! responds to each with a line that starts with `> `.

use std::collections::BTreeMap;
use std::io::{Cursor, Read};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use raft_engine::{
    ApplyBatch, ApplyFailure, Completion, Config, Group, GroupId, GroupSettings, MemberSpec, Outcome, Proposal,
    Refused, Role, Server, ServerId, SnapshotReader, SnapshotSource, StartMode, StateMachine,
};
use raft_tests::wait::BOUND;

/// Environment variable that holds the server ID, the number of groups and the addresses of all servers. If it is not
/// set, [`serve`] does nothing.
pub(super) const SERVER: &str = "RAFT_TEST_GROUPS_SERVER";

/// A state machine that records every applied item in a list shared with the main thread.
struct ItemRecorder {
    group: GroupId,
    items: Arc<Mutex<Vec<u64>>>,
    completions: Sender<(GroupId, Completion)>,
}

impl StateMachine for ItemRecorder {
    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        let items = batch.commands().map(|entry| number(&entry.data[..8])).collect::<Vec<_>>();
        self.items.lock().unwrap().extend(items);
        Ok(())
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        let items = self.items.lock().unwrap();
        Ok(Box::new(Cursor::new(items.iter().flat_map(|item| item.to_le_bytes()).collect::<Vec<_>>())))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes).map_err(|error| error.to_string())?;
        *self.items.lock().unwrap() = bytes.as_chunks::<8>().0.iter().copied().map(u64::from_le_bytes).collect();
        Ok(())
    }

    fn completed(&mut self, completions: &[Completion]) {
        for completion in completions {
            let _ = self.completions.send((self.group, completion.clone()));
        }
    }
}

fn number(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().unwrap())
}

/// All groups of a process.
struct Hosted {
    groups: BTreeMap<GroupId, Group>,
    items: BTreeMap<GroupId, Arc<Mutex<Vec<u64>>>>,
    sender: Sender<(GroupId, Completion)>,
    completions: Receiver<(GroupId, Completion)>,
}

impl Hosted {
    fn new() -> Self {
        let (sender, completions) = channel();
        Self { groups: BTreeMap::new(), items: BTreeMap::new(), sender, completions }
    }

    fn start(&mut self, server: &Server, groups: impl Iterator<Item = GroupId>, members: &[MemberSpec]) {
        for group in groups {
            let kept: Arc<Mutex<Vec<u64>>> = Arc::default();
            let machine = ItemRecorder { group, items: kept.clone(), completions: self.sender.clone() };
            let mode = StartMode::Bootstrap { members: members.to_vec(), settings: GroupSettings::default() };
            self.groups.insert(group, server.start_group(group, Box::new(machine), mode).unwrap());
            self.items.insert(group, kept);
        }
    }

    /// Drops the handles of deleted groups, and returns how many groups are left.
    fn forget(&mut self, server: &Server) -> usize {
        self.groups.retain(|&id, _| server.group(id).is_some());
        self.items.retain(|id, _| self.groups.contains_key(id));
        self.groups.len()
    }

    /// Proposes an item in each of these groups until it is applied.
    fn propose(&self, item: u64, data_bytes: usize, groups: impl Iterator<Item = GroupId>) {
        let mut data = vec![0; data_bytes.max(8)];
        data[..8].copy_from_slice(&item.to_le_bytes());
        self.repeat(groups, |group| group.propose_submit(vec![Proposal::new(item, &data)], Duration::MAX));
    }

    /// Submits a request to each of these groups until it succeeds, or the group is deleted.
    fn repeat(&self, groups: impl Iterator<Item = GroupId>, submit: impl Fn(&Group) -> Result<(), Refused>) {
        let mut unsubmitted: Vec<GroupId> = groups.collect();
        let mut waiting = 0;
        let start = Instant::now();

        while !unsubmitted.is_empty() || waiting > 0 {
            assert!(
                start.elapsed() < BOUND,
                "timed out with {} groups unfinished; not yet accepted: {unsubmitted:?}",
                unsubmitted.len() + waiting
            );

            let mut refused = Vec::new();
            for group in unsubmitted.drain(..) {
                match submit(&self.groups[&group]) {
                    Ok(()) => waiting += 1,
                    Err(Refused::Deleted) => {}
                    Err(_) => refused.push(group),
                }
            }

            let mut timeout = Duration::from_millis(20);
            while let Ok((group, completion)) = self.completions.recv_timeout(timeout) {
                waiting -= 1;
                if matches!(completion.outcome, Outcome::NotApplied(_) | Outcome::Unknown(_)) {
                    refused.push(group);
                } else if waiting == 0 {
                    timeout = Duration::ZERO;
                }
            }
            unsubmitted = refused;
        }
    }

    fn leads(&self) -> usize {
        let leads = |group: &&Group| group.status().is_some_and(|status| status.role == Role::Leader);
        self.groups.values().filter(leads).count()
    }

    /// Returns the number of groups in which this server has applied items 1 through `last`.
    fn holds(&self, last: u64) -> usize {
        let has_all = |items: &&Arc<Mutex<Vec<u64>>>| {
            let items = items.lock().unwrap();
            (1..=last).all(|item| items.contains(&item))
        };
        self.items.values().filter(has_all).count()
    }
}

/// Returns the size of a data directory, excluding log segments.
fn file_bytes(directory: &str) -> u64 {
    let files = std::fs::read_dir(directory).unwrap().filter_map(Result::ok);
    let files = files.filter(|file| {
        !["spare-", "segment-"].iter().any(|prefix| file.file_name().to_string_lossy().starts_with(prefix))
    });
    files.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
}

/// Runs a server if the environment describes one.
pub(super) fn serve() {
    let Ok(arguments) = std::env::var(SERVER) else { return };
    let [id, count, addresses @ ..] = &arguments.split(' ').collect::<Vec<_>>()[..] else { panic!("{arguments}") };
    let (listen, count) = (addresses[id.parse::<usize>().unwrap() - 1], count.parse().unwrap());

    let mut config = Config::new("groups", id.parse().unwrap(), id, listen);
    // The retained history has its own size limit, and would hide what a deleted group leaves behind.
    for (key, value) in
        [("segment_bytes", "4194304"), ("log_target_bytes", "33554432"), ("history_retention_ms", "off")]
    {
        config.set(key, value).unwrap();
    }
    if count >= 1_000 {
        // Alongside other tests, this unoptimized server may get a tenth of a core. With the default timeout, its
        // groups would then keep electing new leaders.
        config.set("election_timeout_ms", "2000").unwrap();
    }
    let server = Server::open(config).unwrap();

    let members: Vec<_> = (1..).zip(addresses).map(|(id, address)| MemberSpec::new(ServerId(id), *address)).collect();
    let mut hosted = Hosted::new();
    hosted.start(&server, (1..=count).map(GroupId), &members);

    for line in std::io::stdin().lines().map(Result::unwrap) {
        let mut words = line.split(' ');
        let word = words.next().unwrap();
        let mut number = || words.next().map_or(0, |word| word.parse::<u64>().unwrap());

        let answer = match word {
            "propose" => {
                hosted.propose(number(), 8, (1..=count).map(GroupId));
                0
            }
            // Arguments: the number of items to propose in group 1, and the size of each in bytes.
            "busy" => {
                let (items, bytes) = (number(), number());
                for _ in 0..items {
                    hosted.propose(1, bytes as usize, std::iter::once(GroupId(1)));
                }
                0
            }
            // Arguments: the first group ID and the number of groups.
            "start" | "use" | "delete" => {
                let (first, count) = (number(), number());
                let groups = (first..first + count).map(GroupId);
                match word {
                    "start" => hosted.start(&server, groups, &members),
                    "use" => {
                        hosted.propose(1, 8, groups.clone());
                        hosted.repeat(groups.step_by(50), |group| group.snapshot_submit(0, BOUND));
                    }
                    _ => hosted.repeat(groups, |group| group.delete_submit(0, BOUND)),
                }
                0
            }
            "forget" => hosted.forget(&server) as u64,
            "snapshot" => match hosted.groups[&GroupId(1)].snapshot(BOUND) {
                // An automatic snapshot is already in progress.
                Err(raft_engine::CallError::NotApplied(raft_engine::NotApplied::Busy)) => 0,
                taken => taken.unwrap(),
            },
            "heap" => crate::heap::live_bytes(),
            "files" => file_bytes(id),
            "leads" => hosted.leads() as u64,
            "holds" => hosted.holds(number()) as u64,
            "logbytes" => server.status().engine.log_bytes,
            other => panic!("unknown command {other}"),
        };
        println!("\n> {answer}");
    }
    server.close().unwrap();
}
