//! The requests of clients and how each ended. The checks: every request ends exactly once. A command answered as *not
//! applied* is in no log. No command is committed twice. The commands of one process are applied in their order. A
//! linearizable read covers everything that was acknowledged before it began.

use std::collections::BTreeMap;

use raft_proto::types::Revision;

use super::violation::Violation;

/// How a request ended, as far as its client knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ended {
    /// Applied. For a command its revision; for a read or a snapshot, that of the last command that it covers.
    Applied(Revision),
    /// Certainly not applied.
    NotApplied,
    /// Applied or not: unknown.
    Unknown,
}

/// The kind of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Request {
    /// A command, the first one of its entry. The CRC of the payload identifies the entry.
    Propose {
        /// CRC32C of the payload.
        payload_crc: u32,
    },
    /// The same, through a session object (`exactly_once.rs`).
    InSessionObject,
    /// A further command in the entry of the last of these two.
    Joins,
    /// A linearizable read; it must cover everything acknowledged when it began.
    ReadLinearizable {
        /// The last command acknowledged to any client when the read began.
        floor: Revision,
    },
    /// A linearizable read by lease.
    ReadByLease {
        /// The last command acknowledged to any client when the read began.
        floor: Revision,
    },
    /// A read of at least a command.
    ReadAtLeast {
        /// The revision of the command.
        floor: Revision,
    },
    /// Opens, renews or closes a session.
    Session,
    /// Takes a snapshot.
    Snapshot,
    /// Changes members, or cancels a change.
    Change,
    /// Transfers leadership.
    Transfer,
    /// Compares the replicas.
    CheckConsistency,
    /// Stops the group on the server.
    Stop,
    /// Deletes the group.
    Delete,
}

#[derive(Clone, Copy, Debug)]
struct Record {
    group: usize,
    server: usize,
    epoch: u32,
    request: Request,
    ended: Option<Ended>,
    is_appended: bool,
    /// The revision of the command, once it is committed.
    committed: Option<Revision>,
    /// The server may propose it again: it has a session.
    may_repeat: bool,
    /// The revision under which the command of a session was applied.
    applied: Option<Revision>,
}

/// A server, and one of its epochs.
type Process = (usize, u32);

/// All requests of a run, by tag.
#[derive(Debug, Default)]
pub struct History {
    records: Vec<Record>,
    /// Tags of the first command of each entry, by payload CRC.
    commands: BTreeMap<u32, u64>,
    /// The last command acknowledged, by group.
    acknowledged: BTreeMap<usize, Revision>,
    /// By group: the last command that any server applied, and the tag of the last one of each process.
    order: BTreeMap<usize, (Revision, BTreeMap<Process, u64>)>,
    /// The first request that can still be open: all earlier ones have ended.
    first_open: usize,
}

impl History {
    /// Whether no entry has a payload with this CRC yet. CRCs identify entries.
    pub fn is_new(&self, payload_crc: u32) -> bool {
        !self.commands.contains_key(&payload_crc)
    }

    /// A client sends a request to a process, which is an epoch of a server. Returns the tag of the answer.
    pub fn begin(&mut self, group: usize, server: usize, epoch: u32, request: Request) -> u64 {
        let tag = self.records.len() as u64;
        if let Request::Propose { payload_crc } = request {
            self.commands.insert(payload_crc, tag);
        }
        self.records.push(Record {
            group,
            server,
            epoch,
            request,
            ended: None,
            is_appended: false,
            committed: None,
            may_repeat: false,
            applied: None,
        });
        tag
    }

    /// The server may propose the entry of these commands again until a deadline, because all of them have sessions.
    pub fn may_repeat(&mut self, first: u64) {
        let after = first + self.count_with(first);
        self.records[first as usize..after as usize].iter_mut().for_each(|record| record.may_repeat = true);
    }

    /// The tag of the next request.
    pub fn next_tag(&self) -> u64 {
        self.records.len() as u64
    }

    fn record(&self, tag: u64) -> Option<&Record> {
        self.records.get(usize::try_from(tag).ok()?)
    }

    /// Whether a request has not ended.
    pub fn is_open(&self, tag: u64) -> bool {
        self.record(tag).is_some_and(|record| record.ended.is_none())
    }

    /// How a request ended; `None` while it is open.
    pub fn ended(&self, tag: u64) -> Option<Ended> {
        self.record(tag)?.ended
    }

    /// The request with this tag.
    pub fn request(&self, tag: u64) -> Option<Request> {
        self.record(tag).map(|record| record.request)
    }

    /// How many commands the entry has whose first one has this tag.
    pub fn count_with(&self, tag: u64) -> u64 {
        let after = self.records.get(tag as usize + 1..).unwrap_or(&[]);
        1 + after.iter().take_while(|record| record.request == Request::Joins).count() as u64
    }

    /// The last command of this group that any client knows to be committed.
    pub fn acknowledged(&self, group: usize) -> Revision {
        self.acknowledged.get(&group).copied().unwrap_or(0)
    }

    /// The group was recovered from the loss of a quorum. Acknowledged commands after `through` are lost.
    pub fn goes_back(&mut self, group: usize, through: Revision) {
        self.order.insert(group, (through, BTreeMap::new()));
        let acknowledged = self.acknowledged.entry(group).or_default();
        *acknowledged = (*acknowledged).min(through);
    }

    /// A request ends.
    pub fn end(&mut self, group: usize, server: usize, epoch: u32, tag: u64, ended: Ended) -> Result<(), Violation> {
        let violation = |what: String| Err(Violation::new("every request ends exactly once", what));
        let Some(record) = usize::try_from(tag).ok().and_then(|tag| self.records.get_mut(tag)) else {
            return violation(format!("tag {tag} was never given"));
        };
        if (record.group, record.server, record.epoch) != (group, server, epoch) {
            return violation(format!(
                "tag {tag} of {record:?} ended at server {server}, epoch {epoch}, group {group}"
            ));
        }
        if let Some(before) = record.ended {
            return violation(format!("tag {tag} ended as {before:?} and again as {ended:?}"));
        }
        record.ended = Some(ended);
        if ended == Ended::NotApplied && record.is_appended {
            return Err(not_applied(tag));
        }
        let Ended::Applied(revision) = ended else { return Ok(()) };
        let acknowledged = self.acknowledged.entry(group).or_default();
        match record.request {
            Request::Propose { .. } | Request::InSessionObject | Request::Joins | Request::Session => {
                *acknowledged = (*acknowledged).max(revision);
            }
            Request::ReadLinearizable { floor } | Request::ReadByLease { floor } | Request::ReadAtLeast { floor }
                if revision < floor =>
            {
                return Err(Violation::new(
                    "a read covers every commit acknowledged before it began",
                    format!("read {tag} was answered at {revision}, {floor} was acknowledged before it began"),
                ));
            }
            Request::ReadLinearizable { .. } | Request::ReadByLease { .. } => {
                *acknowledged = (*acknowledged).max(revision)
            }
            Request::ReadAtLeast { .. }
            | Request::Snapshot
            | Request::Change
            | Request::Transfer
            | Request::Stop
            | Request::Delete
            | Request::CheckConsistency => {}
        }
        Ok(())
    }

    /// The process has ended. The outcomes of its open requests stay unknown.
    pub fn process_ends(&mut self, server: usize, epoch: u32) {
        while self.records.get(self.first_open).is_some_and(|record| record.ended.is_some()) {
            self.first_open += 1;
        }
        for record in &mut self.records[self.first_open..] {
            if record.server == server && record.epoch == epoch && record.ended.is_none() {
                record.ended = Some(Ended::Unknown);
            }
        }
    }

    /// An entry is in some log. Its commands must not have been answered as not applied.
    pub fn appended(&mut self, payload_crc: u32) -> Result<(), Violation> {
        let Some(&first) = self.commands.get(&payload_crc) else {
            return Err(Violation::new("nothing but proposals is in the log", format!("payload CRC {payload_crc:#x}")));
        };
        for tag in first..first + self.count_with(first) {
            let record = &mut self.records[tag as usize];
            record.is_appended = true;
            if record.ended == Some(Ended::NotApplied) {
                return Err(not_applied(tag));
            }
        }
        Ok(())
    }

    /// An entry is committed, and `last_revision` is that of its last command. This must happen once, unless all its commands
    /// have sessions.
    pub fn committed(&mut self, payload_crc: u32, last_revision: Revision) -> Result<(), Violation> {
        let Some(&first) = self.commands.get(&payload_crc) else { return Ok(()) };
        let count = self.count_with(first);
        for (tag, revision) in (first..first + count).zip(last_revision + 1 - count..) {
            let record = &mut self.records[tag as usize];
            if let Some(before) = record.committed.replace(revision).filter(|it| *it != revision && !record.may_repeat)
            {
                let what = format!("tag {tag} is committed as {before} and as {revision}");
                return Err(Violation::new("a command is committed once", what));
            }
        }
        Ok(())
    }

    /// A server applies the command of a session with this tag.
    pub fn applied(&mut self, tag: u64, revision: Revision) {
        self.records[tag as usize].applied = Some(revision);
    }

    /// A server applies the command at `position` in the entry with this payload. No later one of the same process was applied
    /// before it, even if this one has ended as unknown.
    pub fn check_order(&mut self, payload_crc: u32, position: u64, revision: Revision) -> Result<(), Violation> {
        let Some(tag) = self.tag(payload_crc).map(|first| first + position) else { return Ok(()) };
        let Record { group, server, epoch, .. } = self.records[tag as usize];
        let (last, tags) = self.order.entry(group).or_default();
        if revision <= *last {
            return Ok(());
        }
        *last = revision;
        let Some(later) = tags.insert((server, epoch), tag).filter(|before| *before > tag) else { return Ok(()) };
        let what = format!("tag {tag} of server {server} is applied as {revision}, after its tag {later}");
        Err(Violation::new("the commands of one caller are applied in their order", what))
    }

    /// Where the command with this tag took effect, if it did. A command of a session can be committed without an
    /// effect.
    pub fn effect_at(&self, tag: u64, is_in_session: bool) -> Option<Revision> {
        let record = self.record(tag)?;
        if is_in_session { record.applied } else { record.committed }
    }

    /// The command's tag.
    pub fn tag(&self, payload_crc: u32) -> Option<u64> {
        self.commands.get(&payload_crc).copied()
    }

    /// The first request of a running process that has not ended, in one group or in all.
    pub fn first_open(&self, server: usize, epoch: u32, group: Option<usize>) -> Option<(u64, Request)> {
        let is_open = |record: &Record| {
            let is_meant = group.is_none_or(|group| record.group == group);
            is_meant && record.server == server && record.epoch == epoch && record.ended.is_none()
        };
        self.records.iter().position(is_open).map(|tag| (tag as u64, self.records[tag].request))
    }
}

fn not_applied(tag: u64) -> Violation {
    let what = format!("tag {tag} was answered as not applied, and a log has it");
    Violation::new("what was certainly not applied is in no log", what)
}
