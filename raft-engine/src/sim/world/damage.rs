//! Bad disks: bits flip and blocks are lost, in any file before a start, and in the log while a server runs.
//!
//! If the server would refuse to start because of the damage, its operator mends the disk at once. Otherwise the damage
//! stays. The server must still have everything that was durable (`invariants/copy.rs`), and must repair its log by itself.
//! Only if no member has an intact copy of an entry does the operator bring one, as from a backup.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::super::exemptions::Exemption;
use super::super::trace::Kind;
use super::super::violation::Violation;
use super::{Checked, Phase, Scheduled, World, group_id, server_at};
use crate::driver::{Driver, Effect, Event, observe_disk};
use crate::memory_disk::SyncedFiles;
use crate::types::{AppendOutcome, Entry, FileName, GroupId, Index, Message, Position, ReadFiles};

const BLOCK_BYTES: usize = 4096;

/// How often a running server may get damage, and the operator looks at the servers.
const INTERVAL: Duration = Duration::from_millis(250);

/// The operator brings a copy of an entry that was damaged at so many looks. A leader may truncate it before.
const LOOKS: u8 = 4;

/// The same if the entry was applied. A snapshot usually replaces it, but not while the host's own state is ahead of the log.
const LOOKS_IF_APPLIED: u8 = 16;

/// What the world knows of the damage.
#[derive(Default)]
pub(super) struct Damage {
    /// Every entry that was on a disk before that was damaged.
    backup: BTreeMap<(GroupId, Position), Entry>,
    /// For each server and group with damage: at how many looks in a row.
    seen: BTreeMap<(usize, usize), u8>,
}

/// Bits of a file that flip. Flipping them again undoes it.
struct Injury {
    file: FileName,
    offset: usize,
    bits: Vec<u8>,
}

/// A batch of the log, as its header describes it.
struct Batch {
    file: FileName,
    range: Range<usize>,
    /// How many of its bytes come before the padding.
    used_bytes: usize,
}

/// The batches of all segments, in order. This reads the format independently of the engine.
fn batches(files: &mut dyn ReadFiles) -> Vec<Batch> {
    let mut batches: Vec<Batch> = Vec::new();
    let listed = files.list().unwrap_or_default();
    for (file, length) in listed.into_iter().filter(|(file, _)| file.0.starts_with("segment-")) {
        let content = files.read(&file, 0, length as usize).unwrap_or_default();
        for (block, at) in content.chunks_exact(BLOCK_BYTES).zip((0..).step_by(BLOCK_BYTES)) {
            let number = |at: usize| u32::from_le_bytes(std::array::from_fn(|byte| block[at + byte]));
            let is_header = block.starts_with(b"raftbtch")
                && block[40..56] == content[32..48]
                && crc32c::crc32c(&[&block[..12], &[0; 4], &block[16..96]].concat()) == number(12);
            if !is_header {
                continue;
            }
            let records_bytes = (56 * number(16) + number(20)) as usize;
            let (payload_bytes, copy_bytes) = (number(24) as usize, (88 + records_bytes).div_ceil(504) * 512);
            let behind_tables = (payload_bytes + copy_bytes).max(copy_bytes.next_multiple_of(BLOCK_BYTES));
            let blocks = (96 + records_bytes + behind_tables).div_ceil(BLOCK_BYTES - 64);
            let used_bytes = 96 + 64 * blocks + records_bytes + payload_bytes;
            batches.push(Batch { file: file.clone(), range: at..at + blocks * BLOCK_BYTES, used_bytes });
        }
    }
    batches
}

impl World {
    /// In some runs, damages the disk of a server that is about to start.
    pub(super) fn damage_before_start(&mut self, server: usize) {
        // A recovery from the loss of a quorum that was not reported may be torn, and was already checked.
        let is_recovering = self.recovering == Some(server);
        if self.phase == Phase::Faults && !is_recovering && self.damage_rng.u8(..16) < self.profile.flipped_bits {
            (0..self.damage_rng.u8(1..=3)).for_each(|_| self.damage_disk(server));
        }
    }

    /// Schedules the next damage to a running server, and the next look of the operator.
    pub(super) fn schedule_damage(&mut self) {
        if self.profile.flipped_bits > 0 {
            self.queue.after(INTERVAL, Scheduled::Damage);
        }
    }

    /// In some runs, damages the log of a running server. Then the operator looks at all servers.
    pub(super) fn damage_and_look(&mut self) -> Checked {
        self.schedule_damage();
        let server = self.damage_rng.usize(..self.profile.servers);
        let is_ready = self.servers[server].process.as_ref().is_some_and(|process| process.is_ready);
        let is_due = self.profile.rots && self.damage_rng.u8(..24) < self.profile.flipped_bits;
        if self.phase == Phase::Faults && is_ready && is_due {
            self.damage_disk(server);
        }
        let before = std::mem::take(&mut self.damage.seen);
        for (server, group) in (0..self.profile.servers)
            .flat_map(|it| (0..self.profile.groups).map(move |group| (it, group)))
            .collect::<Vec<_>>()
        {
            let damage = self.driver(server).and_then(|it| it.observe_damage(group_id(group)));
            if let Some((_, blocked)) = damage.filter(|(damaged, _)| !damaged.is_empty()) {
                let looks = before.get(&(server, group)).map_or(1, |looks| looks.saturating_add(1));
                self.damage.seen.insert((server, group), looks);
                if looks >= if blocked.is_some() { LOOKS } else { LOOKS_IF_APPLIED } {
                    self.bring_copies(server, group)?;
                }
            }
        }
        Ok(())
    }

    fn driver(&self, server: usize) -> Option<&Driver> {
        self.servers[server].process.as_ref().map(|process| &process.driver)
    }

    /// Damages a disk once, and mends it if its server would refuse to start: now, or after a power cut.
    fn damage_disk(&mut self, server: usize) {
        let Some(Injury { file, offset, bits }) = self.draw_injury(server) else { return };
        let this = &mut self.servers[server];
        let Some(before) = observe_disk(&mut this.disk, 1 << 30) else { return };
        // A batch behind a write that still waits will be part of the log, and is in no backup.
        let is_behind_gap = before.torn_tail.is_some_and(|torn| torn.file == file && torn.offset <= offset as u64);
        if is_behind_gap && this.process.is_some() {
            return;
        }
        self.damage.backup.extend(before.entries.into_iter().map(|(group, entry)| ((group, entry.position()), entry)));
        this.disk.flip_bits(&file, offset as u64, &bits);
        // A lost quorum is not recovered on a damaged log.
        let must_be_whole = self.profile.attacks.quorum_loss_at.is_some();
        // An entry that only a torn batch had replaced is in no backup.
        let backup = &self.damage.backup;
        let is_saved = |lost: &(GroupId, Index)| backup.keys().any(|(group, at)| (*group, at.index) == *lost);
        let starts = |files: &mut dyn ReadFiles| {
            observe_disk(files, 0).is_some_and(|found| found.damaged.iter().all(|it| !must_be_whole && is_saved(it)))
        };
        let stays = starts(&mut this.disk) && starts(&mut SyncedFiles(&this.disk));
        if self.exemptions.grant(Exemption::RefusedDamage, !stays) {
            this.disk.flip_bits(&file, offset as u64, &bits);
        }
        let count = match (&mut this.process, stays, this.was_closed) {
            (_, false, true) => &mut self.coverage.flips_refused_after_a_close,
            (_, false, false) => &mut self.coverage.flips_refused_after_a_crash,
            (Some(process), true, _) => {
                process.may_have_damage = true;
                &mut self.coverage.damage_while_running
            }
            (None, true, _) if bits.len() > 1 => &mut self.coverage.starts_with_a_lost_block,
            (None, true, _) => &mut self.coverage.starts_with_a_flipped_bit,
        };
        *count += 1;
        self.note(server, Kind::Damage, [offset as u64, bits.len() as u64, u64::from(!stays)]);
    }

    /// Draws a bit or a block: mostly of a batch, and often of one of the last ones.
    fn draw_injury(&mut self, server: usize) -> Option<Injury> {
        let (this, rng) = (&mut self.servers[server], &mut self.damage_rng);
        let loses_block = rng.u8(..3) == 0;
        let (file, offset) = if this.process.is_none() && rng.u8(..8) == 0 {
            let files = this.disk.list().ok()?;
            let (file, length) = files.get(rng.usize(..files.len().max(1)))?.clone();
            (file, rng.u64(..length.max(1)) as usize)
        } else {
            let batches = if loses_block { batches(&mut SyncedFiles(&this.disk)) } else { batches(&mut this.disk) };
            let among = if rng.bool() { batches.len().min(3) } else { batches.len() };
            let Batch { file, range, used_bytes } = batches.into_iter().nth_back(rng.usize(..among.max(1)))?;
            let offset = match rng.u8(..8) {
                0 | 1 => range.start + rng.usize(..512),
                2 => range.end - 1 - rng.usize(..512),
                _ => range.start + rng.usize(..used_bytes),
            };
            (file, offset)
        };
        if !loses_block {
            return Some(Injury { file, offset, bits: vec![1 << rng.u8(..8)] });
        }
        let offset = offset - offset % BLOCK_BYTES;
        let (block, is_zeroed) = (this.disk.read(&file, offset as u64, BLOCK_BYTES).ok()?, rng.bool());
        let bits = block.iter().map(|&byte| if is_zeroed { byte } else { rng.u8(..) }).collect();
        Some(Injury { file, offset, bits })
    }

    /// The operator gives a server those of its damaged entries that no member can give it.
    fn bring_copies(&mut self, server: usize, group: usize) -> Checked {
        let (id, Some(driver)) = (group_id(group), self.driver(server)) else { return Ok(()) };
        let damaged = driver.observe_damage(id).into_iter().flat_map(|(damaged, _)| damaged);
        let damaged = damaged.filter_map(|&index| Some(Position { term: driver.observe_entry(id, index)?.0, index }));
        let members = &driver.observe_configurations(id).last().expect("the group is formed").1.members;
        let others = || members.iter().map(|member| server_at(member.id)).filter(|&other| other != server);
        let lost = damaged.filter(|&position| !others().any(|other| self.may_give(other, server, group, position)));
        let copies: Vec<Entry> = lost.filter_map(|position| self.damage.backup.get(&(id, position)).cloned()).collect();
        let is_paused = self.servers[server].paused_until > self.queue.now();
        let Some(process) = self.servers[server].process.as_mut().filter(|_| !copies.is_empty() && !is_paused) else {
            return Ok(());
        };
        let count = process.driver.repair_from_backup(id, copies) as u64;
        self.coverage.entries_from_backups += count;
        self.exemptions.grant(Exemption::NoIntactCopy, true);
        self.note(server, Kind::Backup, [id.0, count]);
        self.end_turn(server)
    }

    /// Whether a member has an intact copy of an entry, or a snapshot that includes it, and gives it to `server`. One that is
    /// down may have it.
    fn may_give(&self, member: usize, server: usize, group: usize, Position { term, index }: Position) -> bool {
        let (id, invariants) = (group_id(group), &self.invariants[group]);
        if self.servers[member].is_gone || !invariants.takes_part(member) || !invariants.takes_part(server) {
            return false;
        }
        let Some((driver, status)) = self.driver(member).and_then(|it| Some((it, it.group_status(id)?))) else {
            return true;
        };
        let Some(asker) = self.driver(server).map(|driver| driver.server_status().id) else { return false };
        let knows = driver.observe_configurations(id).iter().any(|(_, it)| it.member(asker).is_some());
        let is_intact = driver.observe_damage(id).is_some_and(|(damaged, _)| !damaged.contains(&index));
        let has_entry = is_intact && driver.observe_entry(id, index).is_some_and(|(found, _)| found == term);
        knows && status.stopped.is_none() && (has_entry || index <= status.snapshot)
    }

    /// A server with damage does not campaign, and acknowledges nothing from the entry on that blocks it. A message may be
    /// older than damage that came while the server ran.
    pub(super) fn judge_damaged(&self, server: usize, group: usize, message: &Message) -> Checked {
        let process = self.servers[server].process.as_ref().filter(|process| !process.may_have_damage);
        let Some((damaged, blocked)) = process.and_then(|it| it.driver.observe_damage(group_id(group))) else {
            return Ok(());
        };
        let is_wrong = match *message {
            Message::PreVote { .. } | Message::Vote { .. } => !damaged.is_empty(),
            Message::AppendReply { outcome: AppendOutcome::Matched { through }, .. } => {
                blocked.is_some_and(|blocked: Index| through >= blocked)
            }
            _ => false,
        };
        let what = || format!("server {server} sends {message:?}, and the entries {damaged:?} are damaged");
        if is_wrong { Err(Violation::new("a server with damage does not lead or acknowledge", what())) } else { Ok(()) }
    }

    /// A member must find and repair all damaged entries by itself. Damaged tables wait for its next start, which comes then.
    /// Returns why that is not over.
    pub(super) fn unrepaired(&mut self, server: usize, group: usize) -> Option<String> {
        let (this, id) = (&mut self.servers[server], group_id(group));
        let process = this.process.as_ref()?;
        if process.driver.observe_damage(id).is_some_and(|(damaged, _)| !damaged.is_empty()) {
            return Some(format!("group {group}: server {server} has damaged entries"));
        }
        if !process.may_have_damage {
            return None;
        }
        let found = observe_disk(&mut this.disk, 0)?;
        let Some((_, index)) = found.damaged.into_iter().find(|(group, _)| *group == id) else {
            self.exemptions.grant(Exemption::TablesRepairedAtStart, true);
            self.kill(server);
            return Some(format!("server {server} is restarted"));
        };
        Some(format!("group {group}: server {server} has not found that entry {index} is damaged"))
    }

    /// Carries out the disk work that a closed server still has, to the end or, sometimes, until the process is killed.
    pub(super) fn close_log(&mut self, server: usize) -> Checked {
        let mut left = if self.damage_rng.u8(..4) == 0 { self.damage_rng.u32(..8) } else { u32::MAX };
        let now = self.queue.now();
        loop {
            let this = &mut self.servers[server];
            let Some(process) = &mut this.process else { return Ok(()) };
            if process.driver.is_log_closed() {
                this.was_closed = true;
                self.coverage.logs_closed += 1;
                return Ok(());
            }
            if left == 0 {
                return Ok(());
            }
            left -= 1;
            let completed = match this.lanes.complete_log_write(&mut this.disk, &mut self.damage_rng) {
                Some(completed) => Some(completed),
                None => match this.lanes.step_job(&mut this.disk) {
                    Some((id, _, end)) => end.map(|result| (id, result)),
                    None => {
                        let what = format!("server {server}: its disk has no more work, and its log is not closed");
                        return Err(Violation::new("a close ends", what));
                    }
                },
            };
            let Some((id, result)) = completed else { continue };
            let clock = process.clock(now);
            process.driver.handle(clock, Event::Disk { id, result });
            process.driver.flush(clock);
            for effect in process.driver.take_effects() {
                if let Effect::Disk { id, work } = effect {
                    this.lanes.submit(&this.disk, id, work);
                }
            }
        }
    }
}
