//! The trace of a run, in which each event is a record of a few numbers. Every record is hashed, but records are only
//! stored and formatted if they will be printed.
//!
//! Two runs of a seed that differ in any record have different hashes. A passing seed only incurs the cost of hashing.
//! A failing seed is run again to capture its last records.

use std::collections::VecDeque;
use std::fmt;

use raft_proto::types::Time;

macro_rules! kinds {
    ($($name:ident = $text:literal,)*) => {
        /// The type of a record. Its format string has one placeholder for each number, in order.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[repr(u8)]
        pub(crate) enum Kind { $($name,)* }

        impl Kind {
            fn text(self) -> &'static str {
                match self { $(Kind::$name => $text,)* }
            }
        }
    };
}

kinds! {
    Note = "",
    Open = "opens its directory: epoch {}",
    StartGroup = "starts group {} (0 bootstrap, 1 restart, 2 different members, 3 join: {}), application has applied {}",
    Ready = "is ready: incarnation {}",
    Kill = "is killed ({} log writes in flight)",
    PowerCut = "loses power ({} log writes in flight)",
    CloseServer = "is closed by the application",
    Wipe = "has its directory wiped",
    TakesPlace = "takes over the name and address of server {}",
    Damage = "disk corrupted: offset {}, {} bytes",
    Pause = "is paused for {} us",
    Partition = "network: link masks {} {} {} {} {} {} {} {}",
    Heal = "network: healed",
    Break = "network: stream {} breaks",
    SlowDisk = "disk: slowed by {}",
    FailWrite = "disk: the next log write will fail",
    FailSync = "disk: the next sync will fail",
    FullDisk = "disk: capacity for {} more bytes",
    CapacityAgain = "disk: has capacity and descriptors again",
    NoDescriptors = "disk: the next {} files cannot be opened",
    SubmitLog = "disk: log write {} submitted: offset {}, {} bytes, crc {}",
    SubmitJob = "disk: job {} submitted: {} steps",
    SubmitRead = "disk: read {} submitted: offset {}, {} bytes",
    DoneLog = "disk: log write {} done (failed: {})",
    DoneStep = "disk: job {}: step of kind {} (failed: {})",
    DoneJob = "disk: job {} done (failed: {})",
    DoneRead = "disk: read {} done: {} bytes",
    Dial = "dials server {} as connection {}",
    Dialed = "connection {} is open",
    Accepted = "accepts connection {}, stream {}",
    DialFailed = "connection {} failed (refused: {})",
    SendFrame = "sends frame on connection {} to server {}: {} bytes, crc {}",
    Received = "receives {} bytes on connection {}",
    Forged = "receives a forged message from server {} on connection {}",
    UnknownPeer = "accepts an unknown peer on connection {}, which sends {} frames",
    Lost = "network: frame of {} bytes to server {} lost",
    Doubled = "network: frame to server {} duplicated",
    CloseConnection = "closes connection {}",
    Closed = "connection {} closed",
    Sent = "connection {}: {} bytes sent",
    Wake = "deadline",
    PreVote = "  to {}: group {} pre-vote for term {}, last {} in term {}",
    PreVoteReply = "  to {}: group {} pre-vote reply, own term {}, for term {}, granted {}",
    Vote = "  to {}: group {} vote for term {}, last {} in term {}, is transfer: {}",
    VoteReply = "  to {}: group {} vote reply in term {}, granted {}",
    Append = "  to {}: group {} append in term {}, number {}, previous {}",
    AppendMore = "    previous term {}, commit {}, {} entries, last term {}",
    Matched = "  to {}: group {} matched in term {}, number {}, through {}",
    Conflict = "  to {}: group {} conflict in term {}, number {}, previous {}",
    ConflictMore = "    hint {} in term {}, last {}",
    Heartbeat = "  to {}: group {} heartbeat in term {}, round {}, commit {}",
    HeartbeatReply = "  to {}: group {} heartbeat reply in term {}, round {}, promises {} us",
    LogStart = "  to {}: group {} in term {}, request {}: the log may start after {}",
    TimeoutNow = "  to {}: group {} told to campaign, in term {}",
    Removed = "  to {}: group {} removed by entry {}",
    Propose = "client: proposes {} items from tag {} in group {}, {} bytes",
    Read = "client: reads with tag {} in group {}, consistency {}, floor {}",
    ChangeMembers = "operator: changes members with tag {} in group {}: {} changes",
    CancelChange = "operator: cancels the change with tag {} in group {}",
    TransferLeadership = "operator: transfers leadership with tag {} in group {} to {}",
    AskSnapshot = "client: requests a snapshot with tag {} in group {}",
    Apply = "group {}: passes entries {} to {} to the application, {} request IDs",
    HostApplied = "group {}: application has applied {}",
    Complete = "group {}: request ID {} of {} completes: outcome {}",
    ReadReady = "group {}: read {} ready at {}",
    BeginSnapshot = "group {}: begins a snapshot at {}",
    SnapshotMore = "group {}: requests the next snapshot chunk",
    SnapshotChunk = "group {}: application writes {} snapshot bytes (last: {})",
    ReleaseSnapshot = "group {}: releases the snapshot",
    RestoreSessions = "group {}: requests a session restore from the snapshot at {}",
    Restore = "group {}: restores the application from the snapshot at {}",
    Restored = "group {}: application is restored to {}",
    Role = "group {}: role {} in term {}, leader {}",
    Progress = "group {}: commit {}, durable {}, last {} in term {}",
    Liveness = "fault injection ends",
    Recovered = "operator: recovers the group from quorum loss, with entry {} in term {}",
    Stall = "a partition persists",
    LeftBehind = "is left behind while the others continue",
    StopGroup = "request {}: stop group {}",
    DiscardGroup = "discard group {} (loss accepted: {})",
    DeleteGroup = "request {}: delete group {}",
    GroupEnded = "group {} has stopped on this server (deleted: {})",
    Configure = "is reconfigured",
    Limits = "operator: restarts all servers with different limits",
    SlowLinks = "links are limited to {} bytes per second, and commands are large",
    Standstill = "its state machines stall for {} ms",
    CheckConsistency = "operator: compares replicas with tag {} in group {}",
    Digested = "group {}: application computes a digest at {}: {}",
    Corrupt = "group {}: the application state is corrupted at {}",
    Diverged = "group {}: the consistency check at {} shows that this replica has diverged",
    Exhaustion = "intruders start sending maximum field values",
    Ailing = "develops a fault (0 slow disk, 1 slow state machine, 2 hung state machine: {})",
    StaysSlow = "stays slow (0 disk, 1 state machines, 2 links: {}) by {} ms",
}

/// Maximum number of values in a record.
const MAX_NUMBERS: usize = 8;

#[derive(Clone, Debug)]
struct Record {
    at: Time,
    server: Option<usize>,
    kind: Kind,
    numbers: [u64; MAX_NUMBERS],
    text: String,
}

/// The hash of a run so far, and its last records.
pub(crate) struct Trace {
    hash: u64,
    keep: usize,
    echo: bool,
    tail: VecDeque<Record>,
}

impl Trace {
    /// Creates a trace that keeps the last `keep` records. With `echo`, each record is printed immediately.
    pub(crate) fn new(keep: usize, echo: bool) -> Self {
        Self { hash: 0xcbf2_9ce4_8422_2325, keep, echo, tail: VecDeque::new() }
    }

    /// The hash of everything so far.
    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    /// Whether records are printed or stored. If not, there is no need to build them.
    fn is_read(&self) -> bool {
        self.keep > 0 || self.echo
    }

    /// Adds a record about a server, or about the world if `server` is `None`.
    pub(crate) fn add<const N: usize>(&mut self, at: Time, server: Option<usize>, kind: Kind, numbers: [u64; N]) {
        self.mix(at.0);
        self.mix(u64::from(kind as u8) << 8 | server.map_or(0xff, |server| server as u64));
        for &number in &numbers {
            self.mix(number);
        }
        if self.is_read() {
            let mut all = [0; MAX_NUMBERS];
            all[..N].copy_from_slice(&numbers);
            self.keep(Record { at, server, kind, numbers: all, text: String::new() });
        }
    }

    /// Adds a line of text. It is not hashed.
    pub(crate) fn comment(&mut self, at: Time, server: usize, text: fmt::Arguments<'_>) {
        if self.is_read() {
            let text = text.to_string();
            self.keep(Record { at, server: Some(server), kind: Kind::Note, numbers: [0; MAX_NUMBERS], text });
        }
    }

    /// The last records, one per line.
    pub(crate) fn tail(&self) -> String {
        self.tail.iter().map(|record| format!("{record}\n")).collect()
    }

    fn mix(&mut self, word: u64) {
        self.hash = (self.hash.rotate_left(5) ^ word).wrapping_mul(0x517c_c1b7_2722_0a95);
    }

    fn keep(&mut self, record: Record) {
        if self.echo {
            println!("{record}");
        }
        if self.keep > 0 {
            if self.tail.len() == self.keep {
                self.tail.pop_front();
            }
            self.tail.push_back(record);
        }
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>12.6} ", self.at.0 as f64 / 1e9)?;
        match self.server {
            Some(server) => write!(f, "s{} ", server + 1)?,
            None => write!(f, "-- ")?,
        }
        if self.kind == Kind::Note {
            return f.write_str(&self.text);
        }

        let mut numbers = self.numbers.iter();
        for (at, part) in self.kind.text().split("{}").enumerate() {
            if at > 0 {
                write!(f, "{}", numbers.next().copied().unwrap_or(0))?;
            }
            f.write_str(part)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traces_that_differ_in_one_number_have_different_hashes() {
        let hash = |number| {
            let mut trace = Trace::new(0, false);
            trace.add(Time(1), Some(0), Kind::Ready, [number]);
            trace.add(Time(2), None, Kind::Heal, []);
            trace.hash()
        };
        assert_eq!(hash(1), hash(1));
        assert_ne!(hash(1), hash(2));
    }

    #[test]
    fn the_tail_formats_its_records() {
        let mut trace = Trace::new(1, false);
        trace.add(Time(0), Some(0), Kind::Wake, []);
        trace.add(Time(1_500_000_000), Some(2), Kind::Read, [7, 1, 0, 12]);
        assert_eq!(trace.tail(), "    1.500000 s3 client: reads with tag 7 in group 1, consistency 0, floor 12\n");
    }
}
