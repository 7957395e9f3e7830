//! Disk corruption in the form of flipped bits and lost blocks. Any file can be corrupted before a server starts, and
//! the log and snapshots can also be corrupted while it runs.
//!
//! The simulator never undoes corruption. A server must still retain everything that was durable (see
//! `invariants/copy.rs`) and repair its files automatically. It may fail to start only for the kinds of corruption
//! listed in docs/internals/disk-format.md. The operator intervenes in that case, or if no member has an intact copy of
//! an entry (see `remedies.rs`).

use std::ops::Range;
use std::time::Duration;

use raft_proto::endpoint::{Effect, Event, OpenError};
use raft_proto::memory_disk::SyncedFiles;
use raft_proto::offline::inspect_in;
use raft_proto::types::{AppendOutcome, FileName, Format, Index, Message, ReadFiles};

use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Extension, Key, Notice, Output};
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, Phase, World, group_id};
use crate::exemptions::Exemption;
use crate::random::Rng;
use crate::run::trace::Kind;
use crate::scenarios::adoption;
use crate::scenarios::remedies::REMEDIES;

const BLOCK_BYTES: usize = 4096;
const SECTOR_BYTES: usize = 512;

/// The interval between attempts to corrupt a running server's disk.
pub(crate) const INTERVAL: Duration = Duration::from_millis(250);

/// A corrupted byte range in a file.
pub(crate) struct Corruption {
    file: FileName,
    range: Range<usize>,
    /// The batch that contained these bytes.
    batch: Option<Batch>,
}

/// A log batch, as described by its header.
struct Batch {
    file: FileName,
    range: Range<usize>,
    /// The offsets of the end of the tables, the end of the payloads, and the start of the copy of the tables.
    tables_end: usize,
    payloads_end: usize,
    copy_start: usize,
    /// The batch contains the bootstrap entry, a configuration, an upgrade or a recovery.
    names_members: bool,
    /// Some of the batch's sectors were not written.
    is_torn: bool,
}

/// Whether the disk format allows a server to reject its directory because of the corruption at this offset.
fn may_be_refused(corruptions: &[Corruption], file: &str, offset: usize) -> bool {
    let in_file = || corruptions.iter().filter(|corruption| corruption.file.0 == file);
    if file == "manifest" || is_snapshot(file) {
        return in_file().next().is_some();
    }

    // These blocks were lost while they were unused, in a spare file or in this segment, and the log now ends there.
    let was_unused = |it: &Corruption| it.file.0.starts_with("spare-") || (it.file.0 == file && it.batch.is_none());
    let is_lost = |at| corruptions.iter().any(|it| was_unused(it) && it.range == (at..at + BLOCK_BYTES));
    if is_lost(offset) && is_lost(offset + BLOCK_BYTES) {
        return true;
    }

    let is_hit = |part: Range<usize>| in_file().any(|it| it.range.start < part.end && part.start < it.range.end);
    in_file().filter_map(|corruption| corruption.batch.as_ref()).filter(|batch| batch.range.start == offset).any(
        |batch| {
            let lacks_tables = is_hit(offset..batch.tables_end) && is_hit(batch.copy_start..batch.range.end);
            batch.is_torn || lacks_tables || (batch.names_members && is_hit(offset..batch.payloads_end))
        },
    )
}

fn is_snapshot(file: &str) -> bool {
    file.starts_with("snapshot-") && !file.starts_with("snapshot-new")
}

/// The byte at this offset in a batch, even if a sector stamp has displaced it.
fn unstamped(batch: &[u8], at: usize) -> u8 {
    match (at % SECTOR_BYTES).checked_sub(SECTOR_BYTES - 8) {
        Some(within) => unstamped(batch, 96 + 8 * (at / SECTOR_BYTES) + within),
        None => batch[at],
    }
}

/// The batches of all segments, in order. This parses the format independently of the engine.
fn batches(files: &mut dyn ReadFiles) -> Vec<Batch> {
    let mut batches: Vec<Batch> = Vec::new();
    let listed = files.list().unwrap_or_default();
    for (file, length) in listed.into_iter().filter(|(file, _)| file.0.starts_with("segment-")) {
        let content = files.read(&file, 0, length as usize).unwrap_or_default();
        // If the segment header is destroyed, read the nonce from the first batch instead.
        let nonce =
            content.get(if content.starts_with(b"raftsegm") { 32..48 } else { BLOCK_BYTES + 40..BLOCK_BYTES + 56 });

        for (block, at) in content.as_chunks::<BLOCK_BYTES>().0.iter().zip((0..).step_by(BLOCK_BYTES)) {
            let number = |at: usize| u32::from_le_bytes(std::array::from_fn(|byte| block[at + byte]));
            let is_header = block.starts_with(b"raftbtch")
                && Some(&block[40..56]) == nonce
                && crc32c::crc32c(&[&block[..12], &[0; 4], &block[16..96]].concat()) == number(12);
            if !is_header {
                continue;
            }

            let records_bytes = (56 * number(16) + number(20)) as usize;
            let (payload_bytes, copy_bytes) = (number(24) as usize, (88 + records_bytes).div_ceil(504) * 512);
            let after_tables = (payload_bytes + copy_bytes).max(copy_bytes.next_multiple_of(BLOCK_BYTES));
            let blocks = (96 + records_bytes + after_tables).div_ceil(BLOCK_BYTES - 64);
            let (range, rows_start) = (at..at + blocks * BLOCK_BYTES, 96 + 64 * blocks);
            let Some(bytes) = content.get(range.clone()) else { continue };

            let mut kinds = (0..number(16) as usize).map(|row| unstamped(bytes, rows_start + 56 * row));
            let mut stamps = bytes.as_chunks::<SECTOR_BYTES>().0.iter().map(|sector| &sector[SECTOR_BYTES - 8..]);
            batches.push(Batch {
                file: file.clone(),
                tables_end: at + rows_start + records_bytes,
                payloads_end: at + rows_start + records_bytes + payload_bytes,
                copy_start: range.end - copy_bytes,
                names_members: kinds.any(|kind| matches!(kind, 1 | 3 | 8 | 13)),
                is_torn: stamps
                    .any(|stamp| stamp != &block[SECTOR_BYTES - 8..SECTOR_BYTES] && stamp.ends_with(&[0xb1; 2])),
                range,
            });
        }
    }
    batches
}

const DAMAGE: Key<Damage> = Key::new();

/// Corrupts disks.
pub(crate) struct Damage {
    rng: Rng,
}

impl Extension for Damage {
    fn before_start(&mut self, world: &mut World, server: usize) -> Checked {
        self.damage_before_start(world, server);
        Ok(())
    }

    fn notify(&mut self, world: &mut World, server: usize, notice: &Notice<'_>) {
        if let Notice::Reading { file, part } = notice {
            self.damage_before_read(world, server, file, part.clone());
        }
    }

    fn check(&mut self, world: &mut World, server: usize, output: &Output<'_>) -> Checked {
        match *output {
            Output::Message { group, message } => check_damaged(world, server, group, message),
            _ => Ok(()),
        }
    }
}

impl Damage {
    pub(crate) fn new(rng: Rng) -> Self {
        Self { rng }
    }

    /// In some runs, corrupts the disk of a server that is about to start.
    fn damage_before_start(&mut self, world: &mut World, server: usize) {
        // A recovery from quorum loss that has not been reported yet may be torn, and has already been checked.
        let is_recovering = !world.servers[server].unreported_recoveries.is_empty();
        if world.phase == Phase::Faults && !is_recovering && self.rng.u8(..16) < world.profile.flipped_bits {
            for _ in 0..self.rng.u8(1..=3) {
                self.damage_disk(world, server);
            }
        }
    }

    /// May corrupt the disk of a running server.
    fn damage_running(&mut self, world: &mut World) {
        let server = self.rng.usize(..world.profile.servers);
        let is_ready = world.servers[server].process.as_ref().is_some_and(|process| process.is_ready);
        if is_ready && self.rng.u8(..24) < world.profile.flipped_bits {
            self.damage_disk(world, server);
        }
    }

    /// Called before a server reads part of a file in order to use it. May corrupt that part if the file is a snapshot.
    fn damage_before_read(&mut self, world: &mut World, server: usize, file: &FileName, part: Range<usize>) {
        let is_due = world.profile.damaged_reads > 0 && !world.profile.has_names() && is_snapshot(&file.0);
        if is_due && !part.is_empty() && !adoption::has_only_copy(world, server) && self.rng.u8(..4) == 0 {
            world.profile.damaged_reads -= 1;
            let offset = self.rng.usize(part);
            inject_corruption(
                world,
                server,
                Corruption { file: file.clone(), range: offset..offset + 1, batch: None },
                &[1],
            );
        }
    }

    /// Injects one instance of corruption. Because most runs must keep a quorum, corruption that may make a directory
    /// unusable is rare. Named servers lose their directories in `volumes.rs` instead.
    fn damage_disk(&mut self, world: &mut World, server: usize) {
        if adoption::has_only_copy(world, server) {
            return;
        }

        let Some((corruption, bits)) = self.draw_corruption(world, server) else { return };
        let corruptions = &mut world.servers[server].corruptions;
        // If earlier corruption destroyed the header of the affected batch, scanning the file no longer finds that
        // batch, so also search the batches that were recorded with earlier corruption in this file.
        let hidden = corruptions.iter().filter(|it| it.file == corruption.file).filter_map(|it| it.batch.as_ref());
        let batch = corruption.batch.iter().chain(hidden).find(|batch| batch.range.contains(&corruption.range.start));
        let (file, offset) = (corruption.file.clone(), batch.map_or(0, |batch| batch.range.start));

        corruptions.push(corruption);
        let is_fatal = may_be_refused(corruptions, &file.0, offset);
        let corruption = corruptions.pop().expect("the element was just pushed");

        let one_in = if world.extensions[REMEDIES].has_lost_a_server() { 32 } else { 4 };
        if !is_fatal || (!world.profile.has_names() && self.rng.u8(..one_in) == 0) {
            inject_corruption(world, server, corruption, &bits);
        }
    }

    /// Picks a bit or block to corrupt, usually in a batch and often in one of the latest. Returns the location and the
    /// bits to flip.
    fn draw_corruption(&mut self, world: &mut World, server: usize) -> Option<(Corruption, Vec<u8>)> {
        let (this, rng) = (&mut world.servers[server], &mut self.rng);
        let loses_block = rng.u8(..3) == 0;
        let batches = if loses_block { batches(&mut SyncedFiles(&this.disk)) } else { batches(&mut this.disk) };

        let (file, offset) = if rng.u8(..8) == 0 {
            let mut files = this.disk.list().ok()?;
            files.retain(|(file, _)| this.process.is_none() || is_snapshot(&file.0));
            let (file, length) = files.get(rng.usize(..files.len().max(1)))?.clone();
            (file, rng.u64(..length.max(1)) as usize)
        } else {
            let among = if rng.bool() { batches.len().min(3) } else { batches.len() };
            let Batch { file, range, payloads_end, .. } = batches.iter().nth_back(rng.usize(..among.max(1)))?;
            let offset = match rng.u8(..8) {
                0 | 1 => range.start + rng.usize(..SECTOR_BYTES),
                2 => range.end - 1 - rng.usize(..SECTOR_BYTES),
                _ => rng.usize(range.start..*payloads_end),
            };
            (file.clone(), offset)
        };

        // A server can read a batch whose write has failed, although that batch was never synced.
        let contains_offset = |batch: &Batch| batch.file == file && batch.range.contains(&offset);
        let batch = (batches.into_iter().find(contains_offset))
            .or_else(|| self::batches(&mut this.disk).into_iter().find(contains_offset));
        if !loses_block {
            return Some((Corruption { file, range: offset..offset + 1, batch }, vec![1 << rng.u8(..8)]));
        }

        let offset = offset - offset % BLOCK_BYTES;
        let (block, is_zeroed) = (this.disk.read(&file, offset as u64, BLOCK_BYTES).ok()?, rng.bool());
        let bits = block.iter().map(|&byte| if is_zeroed { byte } else { rng.u8(..) }).collect();
        Some((Corruption { file, range: offset..offset + block.len(), batch }, bits))
    }
}

/// Corrupts the disks of running servers from time to time, until fault injection ends.
pub(crate) fn rot(world: &mut World) {
    if world.phase == Phase::Faults {
        world.queue.after(INTERVAL, Scheduled::action(rot));
        world.with_extension(DAMAGE, Damage::damage_running);
    }
}

fn inject_corruption(world: &mut World, server: usize, corruption: Corruption, bits: &[u8]) {
    world.note(server, Kind::Damage, [corruption.range.start as u64, bits.len() as u64]);
    world.comment(server, format_args!("    {}", corruption.file.0));
    let this = &mut world.servers[server];
    this.disk.flip_bits(&corruption.file, corruption.range.start as u64, bits);
    this.corruptions.push(corruption);

    let count = match &mut this.process {
        Some(process) => {
            process.may_have_damage = true;
            &mut world.coverage.damage_while_running
        }
        None if bits.len() > 1 => &mut world.coverage.starts_with_a_lost_block,
        None => &mut world.coverage.starts_with_a_flipped_bit,
    };
    *count += 1;
}

/// Whether a server rejected its directory because of corruption that was actually injected, and for which the disk
/// format permits rejection.
pub(crate) fn is_rightly_refused(world: &World, server: usize, error: &OpenError) -> bool {
    let text = error.beyond_repair().unwrap_or_default();
    let Some((file, rest)) = text.split_once(" at offset ") else { return false };
    let offset = rest.split(':').next().and_then(|offset| offset.parse().ok());
    offset.is_some_and(|offset| may_be_refused(&world.servers[server].corruptions, file, offset))
}

/// Whether this snapshot was corrupted after its server verified it.
pub(crate) fn has_rotted(world: &World, server: usize, file: &FileName, crc: u32) -> bool {
    let this = &world.servers[server];
    let is_hit = this.corruptions.iter().any(|corruption| corruption.file == *file);
    is_hit && this.disk.content(file).is_some_and(|bytes| crc32c::crc32c(bytes) != crc)
}

/// Checks that a server with corrupt entries does not campaign, and does not acknowledge the entry that blocks it
/// or any later one. The check is skipped if the disk was corrupted while the server was running, because the
/// message may predate the corruption.
pub(crate) fn check_damaged(world: &World, server: usize, group: usize, message: &Message) -> Checked {
    let process = world.servers[server].process.as_ref().filter(|process| !process.may_have_damage);
    let Some((damaged, blocked)) = process.and_then(|it| it.endpoint.observe_damage(group_id(group))) else {
        return Ok(());
    };

    let is_wrong = match *message {
        Message::PreVote { .. } | Message::Vote { .. } => !damaged.is_empty(),
        Message::AppendReply { outcome: AppendOutcome::Matched { through }, .. } => {
            blocked.is_some_and(|blocked: Index| through >= blocked)
        }
        _ => false,
    };
    let what = || format!("server {server} sent {message:?} although entries {damaged:?} are corrupt");
    if is_wrong { Err(Violation::new("a corrupted server does not lead or acknowledge", what())) } else { Ok(()) }
}

/// Describes any corruption that a member has yet to find or repair. A member must automatically repair all
/// corruption that it knows about and, if it rereads its files, must find all corrupt entries and snapshots.
pub(crate) fn unrepaired(world: &mut World, server: usize, group: usize) -> Option<String> {
    let (this, id) = (&mut world.servers[server], group_id(group));
    let process = this.process.as_ref()?;
    if let Some(damage) = process.endpoint.group_status(id)?.damage {
        return Some(format!("group {group}: {damage}"));
    }
    if !process.may_have_damage || !world.profile.rots {
        return None;
    }

    let is_left = match inspect_in(&mut this.disk, Format::TRIAL) {
        Ok(report) => report.groups.iter().any(|it| it.group == id && it.entries_after_corruption > 0),
        Err(refusal) => refusal.to_string().contains(&format!("snapshot-{id}-")),
    };
    is_left.then(|| format!("group {group}: server {server} has not detected its corruption"))
}

/// Stops injecting corruption and restarts the servers that were corrupted while running, because startup repairs
/// tables and detects unrepairable corruption. Returns whether any server was restarted.
pub(crate) fn restart_damaged(world: &mut World) -> bool {
    world.profile.damaged_reads = 0;
    let is_damaged = |server: &usize| world.servers[*server].process.as_ref().is_some_and(|it| it.may_have_damage);
    let damaged = Vec::from_iter((0..world.profile.servers).filter(is_damaged));
    for &server in &damaged {
        world.kill(server);
    }
    world.exemptions.grant(Exemption::TablesRepairedAtStart, !damaged.is_empty())
}

/// Executes the remaining disk work of a closing server. Sometimes stops early to simulate the process being
/// killed.
pub(crate) fn close_log(world: &mut World, server: usize) -> Checked {
    let rng = &mut world.extensions[DAMAGE].rng;
    let mut left = if rng.u8(..4) == 0 { rng.u32(..8) } else { u32::MAX };
    let now = world.queue.now();
    loop {
        let this = &mut world.servers[server];
        let Some(process) = &mut this.process else { return Ok(()) };
        if process.endpoint.is_log_closed() {
            world.coverage.logs_closed += 1;
            return Ok(());
        }
        if left == 0 {
            return Ok(());
        }
        left -= 1;

        let completed = match this.io_queues.complete_log_write(&mut this.disk, rng) {
            Some(completed) => Some(completed),
            None => match this.io_queues.step_job(&mut this.disk) {
                Some((id, _, end)) => end.map(|result| (id, result)),
                None => {
                    let what = format!("server {server} has no pending disk work, but its log is not closed");
                    return Err(Violation::new("closing a server completes", what));
                }
            },
        };
        let Some((id, result)) = completed else { continue };

        let clock = process.clock(now);
        process.endpoint.handle(clock, Event::Disk { id, result });
        process.endpoint.flush(clock);
        for effect in process.endpoint.take_effects() {
            if let Effect::Disk { id, work } = effect {
                this.io_queues.submit(&this.disk, id, work);
            }
        }
    }
}
