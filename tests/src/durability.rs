//! Verifies from a server's system calls that it never sends an acknowledgment, vote or term before the corresponding
//! log write is durable.
//!
//! The checker parses the log batches that the server wrote (docs/internals/disk-format.md) and the frames that it sent
//! (docs/internals/wire-format.md). It uses independent parsers written from the documentation, and does not trust the
//! server's own view of its disk. The trace must start with the first open of an empty data directory, because it does
//! not show what an earlier process left on disk.

use std::collections::BTreeMap;

use crate::trace::{Call, Descriptor, Stop};

/// Statistics for a trace that passed the check.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct TraceSummary {
    /// Batches written to the log.
    pub log_batches: u64,
    /// Application commands in those batches.
    pub commands: u64,
    /// Acknowledgments sent, all for durable entries.
    pub acknowledgments: u64,
    /// Votes granted to other servers, all durable when they were sent.
    pub votes: u64,
    /// Messages sent that carried a term, which was always durable.
    pub terms: u64,
}

/// A message that was sent before the state it depends on was durable.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("call {call} sent {what} to {to}; the disk had {durable:?}")]
pub struct TooEarly {
    /// The connection.
    pub to: String,
    /// The 1-based position of the call in the trace.
    pub call: usize,
    /// What was sent.
    pub what: String,
    /// The state that was known to be durable when the call started.
    pub durable: Durable,
}

/// The state of one group that is known to be durable.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Durable {
    /// The hard state's term.
    pub term: u64,
    /// The hard state's vote; 0 for none.
    pub vote: u64,
    /// The index of the last entry.
    pub last: u64,
}

/// One write to the log.
struct LogWrite {
    file: Descriptor,
    batch: Vec<u8>,
    is_synchronous: bool,
    progress: Progress,
}

#[derive(PartialEq, Eq)]
enum Progress {
    Submitted,
    Written,
    Durable,
}

/// Bytes that a call sends on a connection.
struct Send {
    to: Descriptor,
    bytes: Vec<u8>,
    /// The durable state of each group when the call started.
    durable: BTreeMap<u64, Durable>,
}

/// A stream of frames on one connection.
#[derive(Default)]
struct Stream {
    /// The beginning of a frame that is not complete yet.
    partial: Vec<u8>,
    /// The durable state when the first byte of that frame was sent.
    durable_then: Option<BTreeMap<u64, Durable>>,
}

/// Tracks one server's state while replaying its trace.
struct Checker<'a> {
    /// The member ID at each address, used to determine which candidate a vote is for.
    members: &'a BTreeMap<String, u64>,
    synchronous_files: BTreeMap<i32, bool>,
    /// Log writes with their call numbers, in submission order.
    writes: Vec<(usize, LogWrite)>,
    /// In-progress syncs by call number, each with the writes that had completed when it started.
    syncs: BTreeMap<usize, Vec<usize>>,
    /// The number of `writes` that have been folded into `durable`.
    folded: usize,
    durable: BTreeMap<u64, Durable>,
    streams: BTreeMap<Descriptor, Stream>,
    /// In-progress sends by call number.
    sends: BTreeMap<usize, Send>,
    summary: TraceSummary,
}

/// Checks a complete trace. `members` maps each `host:port` to the ID of the member that listens there.
pub fn check(stops: &[Stop], members: &BTreeMap<String, u64>) -> Result<TraceSummary, TooEarly> {
    let mut checker = Checker {
        members,
        synchronous_files: BTreeMap::new(),
        writes: Vec::new(),
        syncs: BTreeMap::new(),
        folded: 0,
        durable: BTreeMap::new(),
        streams: BTreeMap::new(),
        sends: BTreeMap::new(),
        summary: TraceSummary::default(),
    };

    let mut opens = BTreeMap::new();
    for stop in stops {
        match stop {
            Stop::Entered(number, call) => {
                if call.name == "openat" {
                    opens.insert(*number, call.arguments.contains("O_DSYNC") || call.arguments.contains("O_SYNC"));
                }
                checker.entered(*number, call);
            }
            Stop::Left(number, result, descriptor) => {
                if let (Some(is_synchronous), Some(file)) = (opens.remove(number), descriptor) {
                    checker.synchronous_files.insert(file.number, is_synchronous);
                }
                checker.left(*number, *result)?;
            }
        }
    }

    Ok(checker.summary)
}

impl Checker<'_> {
    fn entered(&mut self, number: usize, call: &Call) {
        let Some(descriptor) = call.descriptor.clone() else { return };
        let matters = call.bytes.starts_with(BATCH_MAGIC) || descriptor.target.starts_with("TCP");
        assert!(!(matters && call.is_truncated), "strace truncated the data of call {number}: increase its -s option");

        match call.name.as_str() {
            "pwrite64" | "pwritev" | "pwritev2" | "write" if call.bytes.starts_with(BATCH_MAGIC) => {
                let is_synchronous = self.synchronous_files.get(&descriptor.number).copied().unwrap_or(false)
                    || call.arguments.contains("RWF_DSYNC");
                let batch = without_stamps(call.bytes.clone());
                self.count_batch(&batch);
                let write = LogWrite { file: descriptor, batch, is_synchronous, progress: Progress::Submitted };
                self.writes.push((number, write));
            }
            "fdatasync" | "fsync" => {
                let covered = self
                    .writes
                    .iter()
                    .filter(|(_, write)| write.progress == Progress::Written && write.file.target == descriptor.target);
                self.syncs.insert(number, covered.map(|(number, _)| *number).collect());
            }
            "write" | "writev" | "sendto" | "sendmsg" if descriptor.target.starts_with("TCP") => {
                let (bytes, durable) = (call.bytes.clone(), self.durable.clone());
                self.sends.insert(number, Send { to: descriptor, bytes, durable });
            }
            "close" => {
                self.streams.remove(&descriptor);
            }
            _ => {}
        }
    }

    fn left(&mut self, number: usize, result: i64) -> Result<(), TooEarly> {
        if let Some((_, write)) = self.writes.iter_mut().skip(self.folded).find(|(write, _)| *write == number) {
            if usize::try_from(result) == Ok(write.batch.len()) {
                write.progress = if write.is_synchronous { Progress::Durable } else { Progress::Written };
            }
            self.fold();
        }

        if let Some(covered) = self.syncs.remove(&number).filter(|_| result == 0) {
            for (write, state) in &mut self.writes {
                if covered.contains(write) {
                    state.progress = Progress::Durable;
                }
            }
            self.fold();
        }

        match self.sends.remove(&number) {
            Some(mut send) if result > 0 => {
                send.bytes.truncate(usize::try_from(result).expect("positive"));
                self.sent(number, send)
            }
            _ => Ok(()),
        }
    }

    /// Advances the durable state. A write only counts once it and all earlier writes are durable.
    fn fold(&mut self) {
        while let Some((_, write)) = self.writes.get(self.folded)
            && write.progress == Progress::Durable
        {
            fold_batch(&write.batch, &mut self.durable);
            self.folded += 1;
        }
    }

    fn count_batch(&mut self, batch: &[u8]) {
        self.summary.log_batches += 1;
        let rows = rows_of(batch);
        self.summary.commands +=
            rows.iter().filter(|row| row[0] == COMMANDS).map(|row| u64::from(u32_at(row.as_slice(), 44))).sum::<u64>();
    }

    fn sent(&mut self, call: usize, send: Send) -> Result<(), TooEarly> {
        let Send { to: descriptor, bytes, durable } = send;
        let stream = self.streams.entry(descriptor.clone()).or_default();
        let mut then = stream.durable_then.take().unwrap_or_else(|| durable.clone());
        stream.partial.extend_from_slice(&bytes);
        if !stream.partial.starts_with(&FRAME_MAGIC[..FRAME_MAGIC.len().min(stream.partial.len())]) {
            stream.partial.clear(); // This is a client connection.
            return Ok(());
        }

        let mut frames = Vec::new();
        while stream.partial.len() >= FRAME_HEADER_BYTES {
            let length =
                FRAME_HEADER_BYTES + u32_at(&stream.partial, 16) as usize + u32_at(&stream.partial, 20) as usize;
            if stream.partial.len() < length {
                break;
            }
            let rest = stream.partial.split_off(length);
            frames.push((std::mem::replace(&mut stream.partial, rest), std::mem::replace(&mut then, durable.clone())));
        }
        stream.durable_then = (!stream.partial.is_empty()).then_some(then);

        for (frame, durable) in frames {
            self.frame(call, &descriptor, &frame, &durable)?;
        }
        Ok(())
    }

    /// Checks one frame against the state that was durable when its first byte was sent.
    fn frame(
        &mut self,
        call: usize,
        descriptor: &Descriptor,
        frame: &[u8],
        durable: &BTreeMap<u64, Durable>,
    ) -> Result<(), TooEarly> {
        let (kind, group) = (frame[4], u64_at(frame, 8));
        let metadata = &frame[FRAME_HEADER_BYTES..];
        let durable = |group| durable.get(&group).copied().unwrap_or_default();
        let too_early = |durable, what| Err(TooEarly { to: descriptor.target.clone(), call, what, durable });

        for (group, term) in terms_of(kind, group, metadata) {
            if durable(group).term < term {
                let what = format!("a message of kind {kind:#x} for group {group} in term {term}");
                return too_early(durable(group), what);
            }
            self.summary.terms += 1;
        }

        let durable = durable(group);
        if kind == APPEND_REPLY && u32_at(metadata, 16) == MATCHED {
            let through = u64_at(metadata, 20);
            if durable.last < through {
                return too_early(durable, format!("an acknowledgment of entries through {through}"));
            }
            self.summary.acknowledgments += 1;
        }

        if kind == VOTE_REPLY && metadata[8] == 1 {
            let to = descriptor.target.rsplit("->").next().unwrap_or_default().trim_end_matches(']');
            let candidate = self.members.get(to).copied().unwrap_or(0);
            let term = u64_at(metadata, 0);
            if durable.term != term || candidate == 0 || durable.vote != candidate {
                return too_early(durable, format!("a vote for {candidate} in term {term}"));
            }
            self.summary.votes += 1;
        }

        Ok(())
    }
}

// docs/internals/wire-format.md
const FRAME_MAGIC: &[u8] = b"rft\x01";
const FRAME_HEADER_BYTES: usize = 28;
const VOTE_REPLY: u8 = 0x23;
const APPEND_REPLY: u8 = 0x25;
/// PreVoteReply, Vote, VoteReply, Append, AppendReply: each begins with its sender's term.
const WITH_DURABLE_TERM: &[u8] = &[0x21, 0x22, VOTE_REPLY, 0x24, APPEND_REPLY];
/// Heartbeats and HeartbeatReplies: a row count, then rows that each start with a group ID and the sender's term.
const WITH_DURABLE_TERMS: &[u8] = &[0x26, 0x27];
const HEARTBEAT_ROW_BYTES: usize = 60;
/// The variant of an AppendReply that acknowledges entries.
const MATCHED: u32 = 0;

// docs/internals/disk-format.md
const BATCH_MAGIC: &[u8] = b"raftbtch";
const BATCH_HEADER_BYTES: usize = 96;
const ROW_BYTES: usize = 56;
const BLOCK_BYTES: usize = 4096;
const SECTOR_BYTES: usize = 512;
/// Size of the stamp at the end of each sector on disk. The bytes that the stamps displace are stored after the header.
const STAMP_BYTES: usize = 8;
/// The entry kind for application commands.
const COMMANDS: u8 = 4;
/// Control records, by variant.
const HARD_STATE: u32 = 2;
const TRUNCATE: u32 = 3;

/// Returns the sender's terms in a frame, as (group, term) pairs.
fn terms_of(kind: u8, group: u64, metadata: &[u8]) -> Vec<(u64, u64)> {
    if WITH_DURABLE_TERMS.contains(&kind) {
        let (rows, rest) = metadata[8..].as_chunks::<HEARTBEAT_ROW_BYTES>();
        assert!(rest.is_empty(), "the size of a heartbeat row has changed: update HEARTBEAT_ROW_BYTES");
        rows.iter().map(|row| (u64_at(row, 0), u64_at(row, 8))).collect()
    } else if WITH_DURABLE_TERM.contains(&kind) {
        vec![(group, u64_at(metadata, 0))]
    } else {
        Vec::new()
    }
}

/// Restores the bytes that the stamps displaced.
fn without_stamps(mut batch: Vec<u8>) -> Vec<u8> {
    for sector in 0..batch.len() / SECTOR_BYTES {
        let displaced = BATCH_HEADER_BYTES + sector * STAMP_BYTES;
        batch.copy_within(displaced..displaced + STAMP_BYTES, (sector + 1) * SECTOR_BYTES - STAMP_BYTES);
    }
    batch
}

/// Returns the offset of a batch's rows. They follow the displaced bytes, whose size depends on the batch length.
fn rows_at(batch: &[u8]) -> usize {
    let displaced_per_block = BLOCK_BYTES / SECTOR_BYTES * STAMP_BYTES;
    let [rows, control_bytes, payload_bytes] = [16, 20, 24].map(|at| u32_at(batch, at) as usize);
    let tables_bytes = BATCH_HEADER_BYTES + rows * ROW_BYTES + control_bytes;
    let copy_bytes = (tables_bytes - BATCH_MAGIC.len()).div_ceil(SECTOR_BYTES - STAMP_BYTES) * SECTOR_BYTES;
    let bytes = tables_bytes + (payload_bytes + copy_bytes).max(copy_bytes.next_multiple_of(BLOCK_BYTES));
    BATCH_HEADER_BYTES + bytes.div_ceil(BLOCK_BYTES - displaced_per_block) * displaced_per_block
}

fn rows_of(batch: &[u8]) -> &[[u8; ROW_BYTES]] {
    let rows = u32_at(batch, 16) as usize;
    batch[rows_at(batch)..][..rows * ROW_BYTES].as_chunks().0
}

/// Applies the records of a batch in order. Each control record specifies how many rows precede it.
fn fold_batch(batch: &[u8], durable: &mut BTreeMap<u64, Durable>) {
    let rows = rows_of(batch);
    let control_at = rows_at(batch) + rows.len() * ROW_BYTES;
    let mut control = &batch[control_at..][..u32_at(batch, 20) as usize];

    let mut taken = 0;
    let mut take_rows = |until: usize, durable: &mut BTreeMap<u64, Durable>| {
        for row in &rows[taken..until] {
            durable.entry(u64_at(row, 8)).or_default().last = u64_at(row, 16);
        }
        taken = until;
    };

    while !control.is_empty() {
        let (rows_before, length) = (u32_at(control, 0) as usize, u32_at(control, 4) as usize);
        let body = &control[8..8 + length];
        control = &control[8 + length..];
        take_rows(rows_before, durable);
        match u32_at(body, 0) {
            HARD_STATE => {
                let state = durable.entry(u64_at(body, 4)).or_default();
                state.term = u64_at(body, 12);
                state.vote = if body[20] == 1 { u64_at(body, 21) } else { 0 };
            }
            TRUNCATE => {
                let state = durable.entry(u64_at(body, 4)).or_default();
                state.last = state.last.min(u64_at(body, 12) - 1);
            }
            _ => {}
        }
    }

    take_rows(rows.len(), durable);
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(*bytes[at..].first_chunk().expect("truncated structure"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(*bytes[at..].first_chunk().expect("truncated structure"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: &str = "TCP:[127.0.0.1:9->127.0.0.1:2]";

    fn batch(entries: &[u64], hard_state: Option<(u64, u64)>) -> Vec<u8> {
        let mut control = Vec::new();
        if let Some((term, vote)) = hard_state {
            let mut body = HARD_STATE.to_le_bytes().to_vec();
            body.extend([1_u64, term].iter().flat_map(|word| word.to_le_bytes()));
            body.push(1);
            body.extend(vote.to_le_bytes());
            control.extend(0_u32.to_le_bytes());
            control.extend((body.len() as u32).to_le_bytes());
            control.extend(body);
        }

        let mut batch = vec![0; BATCH_HEADER_BYTES + 128];
        batch[..8].copy_from_slice(BATCH_MAGIC);
        batch[16..20].copy_from_slice(&(entries.len() as u32).to_le_bytes());
        batch[20..24].copy_from_slice(&(control.len() as u32).to_le_bytes());
        for index in entries {
            let mut row = [0; ROW_BYTES];
            row[0] = COMMANDS;
            row[8] = 1;
            row[44] = 1;
            row[16..24].copy_from_slice(&index.to_le_bytes());
            batch.extend(row);
        }

        batch.extend(control);
        batch.resize(8192, 0);
        batch
    }

    fn frame(kind: u8, metadata: &[u8]) -> Vec<u8> {
        let mut frame = vec![0; FRAME_HEADER_BYTES];
        frame[..4].copy_from_slice(FRAME_MAGIC);
        frame[4] = kind;
        frame[8] = 1;
        frame[16..20].copy_from_slice(&(metadata.len() as u32).to_le_bytes());
        frame.extend(metadata);
        frame
    }

    fn acknowledgment(term: u64, through: u64) -> Vec<u8> {
        let mut metadata = [term, 77].map(u64::to_le_bytes).concat();
        metadata.extend(MATCHED.to_le_bytes());
        metadata.extend(through.to_le_bytes());
        frame(APPEND_REPLY, &metadata)
    }

    fn vote(term: u64) -> Vec<u8> {
        frame(VOTE_REPLY, &[&term.to_le_bytes()[..], &[1]].concat())
    }

    /// Builds a trace call by call, for a server with one log file that is opened with or without O_DSYNC.
    struct TraceBuilder(Vec<Stop>);

    impl TraceBuilder {
        fn new(flags: &str) -> Self {
            let open = Call {
                name: "openat".to_owned(),
                descriptor: None,
                bytes: b"segment-0000000001".to_vec(),
                is_truncated: false,
                arguments: flags.to_owned(),
            };
            Self(vec![Stop::Entered(1, open), Stop::Left(1, 3, Some(Self::file()))])
        }

        fn file() -> Descriptor {
            Descriptor { number: 3, target: "segment-0000000001".to_owned() }
        }

        fn enter(&mut self, number: usize, name: &str, descriptor: Descriptor, bytes: &[u8]) -> &mut Self {
            let call = Call {
                name: name.to_owned(),
                descriptor: Some(descriptor),
                bytes: bytes.to_vec(),
                is_truncated: false,
                arguments: String::new(),
            };
            self.0.push(Stop::Entered(number, call));
            self
        }

        fn write(&mut self, number: usize, batch: &[u8]) -> &mut Self {
            self.enter(number, "pwrite64", Self::file(), batch)
        }

        fn left(&mut self, number: usize, result: usize) -> &mut Self {
            self.0.push(Stop::Left(number, i64::try_from(result).expect("the result fits in i64"), None));
            self
        }

        fn send(&mut self, number: usize, bytes: &[u8]) -> &mut Self {
            let socket = Descriptor { number: 9, target: PEER.to_owned() };
            self.enter(number, "sendmsg", socket, bytes).left(number, bytes.len())
        }

        fn checked(&self) -> Result<TraceSummary, TooEarly> {
            check(&self.0, &BTreeMap::from([("127.0.0.1:2".to_owned(), 2)]))
        }
    }

    #[test]
    fn an_acknowledgment_after_its_write_is_accepted() {
        let mut trace = TraceBuilder::new("O_RDWR|O_DIRECT|O_DSYNC");
        trace.write(2, &batch(&[1, 2], Some((5, 2)))).left(2, 8192).send(3, &acknowledgment(5, 2)).send(4, &vote(5));
        let summary = trace.checked().expect("the write was complete");
        let expected = TraceSummary { log_batches: 1, commands: 2, acknowledgments: 1, votes: 1, terms: 2 };
        assert_eq!(summary, expected);
    }

    #[test]
    fn an_acknowledgment_during_its_write_is_detected() {
        let mut trace = TraceBuilder::new("O_RDWR|O_DSYNC");
        trace.write(2, &batch(&[1], Some((5, 0)))).left(2, 8192);
        trace.write(3, &batch(&[2], None)).send(4, &acknowledgment(5, 2)).left(3, 8192);
        let error = trace.checked().expect_err("entry 2 was not durable");
        assert!(error.what.contains("through 2"), "{error}");
    }

    #[test]
    fn a_write_without_sync_makes_nothing_durable() {
        let mut trace = TraceBuilder::new("O_RDWR");
        trace.write(2, &batch(&[1], Some((5, 0)))).left(2, 8192).send(3, &acknowledgment(5, 1));
        assert!(trace.checked().is_err());

        let mut trace = TraceBuilder::new("O_RDWR");
        trace.write(2, &batch(&[1], Some((5, 0)))).left(2, 8192);
        trace.enter(3, "fdatasync", TraceBuilder::file(), &[]).left(3, 0).send(4, &acknowledgment(5, 1));
        assert!(trace.checked().is_ok());
    }

    #[test]
    fn a_sync_does_not_cover_a_write_that_began_later() {
        let mut trace = TraceBuilder::new("O_RDWR");
        trace.enter(2, "fdatasync", TraceBuilder::file(), &[]).write(3, &batch(&[1], Some((5, 0)))).left(3, 8192);
        trace.left(2, 0).send(4, &acknowledgment(5, 1));
        assert!(trace.checked().is_err());
    }

    #[test]
    fn a_later_write_does_not_make_an_earlier_one_durable() {
        let mut trace = TraceBuilder::new("O_RDWR|O_DSYNC");
        trace.write(2, &batch(&[1], Some((5, 0)))).write(3, &batch(&[2], None)).left(3, 8192);
        trace.send(4, &acknowledgment(5, 2)).left(2, 8192);
        assert!(trace.checked().is_err());
    }

    #[test]
    fn a_vote_or_a_term_that_is_not_durable_is_detected() {
        let mut trace = TraceBuilder::new("O_RDWR|O_DSYNC");
        trace.write(2, &batch(&[], Some((5, 2)))).send(3, &vote(5)).left(2, 8192);
        assert!(trace.checked().is_err(), "the vote was sent before its write was complete");

        let mut trace = TraceBuilder::new("O_RDWR|O_DSYNC");
        trace.write(2, &batch(&[], Some((5, 3)))).left(2, 8192).send(3, &vote(5));
        assert!(trace.checked().is_err(), "the vote on the disk is for another server");

        let mut trace = TraceBuilder::new("O_RDWR|O_DSYNC");
        trace.write(2, &batch(&[], Some((5, 2)))).left(2, 8192).send(3, &frame(0x22, &6_u64.to_le_bytes()));
        assert!(trace.checked().is_err(), "the candidate's term is not on its disk");

        for (term, is_durable) in [(5, true), (6, false)] {
            let mut trace = TraceBuilder::new("O_RDWR|O_DSYNC");
            let mut heartbeat = [1, 1, term].map(u64::to_le_bytes).concat();
            heartbeat.resize(8 + HEARTBEAT_ROW_BYTES, 0);
            trace.write(2, &batch(&[], Some((5, 2)))).left(2, 8192).send(3, &frame(0x26, &heartbeat));
            assert_eq!(trace.checked().is_ok(), is_durable, "a leader's heartbeat in term {term}");
        }
    }

    #[test]
    fn a_fragmented_frame_is_checked_at_its_first_byte() {
        let reply = acknowledgment(5, 1);
        let mut trace = TraceBuilder::new("O_RDWR|O_DSYNC");
        trace.send(2, &reply[..10]).write(3, &batch(&[1], Some((5, 0)))).left(3, 8192).send(4, &reply[10..]);
        assert!(trace.checked().is_err());
    }
}
