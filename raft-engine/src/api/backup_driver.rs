//! Performs the I/O for a [`Backup`], which makes all decisions.
//!
//! The caller's thread only writes the output. Queries run on a dedicated thread, so that the member keeps its snapshot
//! for as long as a write blocks, and so that reading overlaps with writing.

use std::io::{self, Write};
use std::sync::mpsc::{self, Receiver, SyncSender, TryRecvError, TrySendError};

use bytes::Bytes;
use raft_proto::client::backup::{Answers, Backup, IncompleteBackup, Plan, Query, Step};
use raft_proto::endpoint::BackupReport;

use super::backup::Progress;
use crate::os::clock::Clock;
use crate::os::sys::spawn;

type Outcome = Result<BackupReport, IncompleteBackup>;

/// A message to the caller's thread.
enum Update {
    Output { pieces: Vec<Bytes>, progress: (u64, u64), warnings: Vec<String> },
    Finished(Outcome),
}

/// Takes a backup and writes it to `out`. `ask` executes one query.
pub(crate) fn run(
    plan: Plan,
    ask: impl FnMut(Query) -> Answers + Send + 'static,
    out: &mut dyn Write,
    progress: Progress<'_>,
    warn: &mut dyn FnMut(&str),
) -> io::Result<Outcome> {
    let ((update_sender, updates), (room_sender, room)) = (mpsc::sync_channel(1), mpsc::channel());
    let thread = spawn("raft-backup", move || _ = query(Backup::new(plan), ask, &update_sender, &room))?;

    // The closure owns the channels, and dropping them ends the thread.
    let write = move || {
        for update in updates {
            let _ = room_sender.send(());
            match update {
                Update::Output { pieces, progress: (done, total), warnings } => {
                    warnings.iter().for_each(|warning| warn(warning));
                    pieces.iter().try_for_each(|piece| out.write_all(piece))?;
                    if !pieces.is_empty() {
                        progress(done, total);
                    }
                }
                Update::Finished(outcome) => return out.flush().map(|()| outcome),
            }
        }
        Err(io::Error::other("internal error: the backup thread has failed"))
    };

    let written = write();
    let _ = thread.join();
    written
}

/// Runs the backup. `room` receives a message whenever an update has been taken. Returns `None` if the caller is gone.
fn query(
    mut backup: Backup,
    mut ask: impl FnMut(Query) -> Answers,
    updates: &SyncSender<Update>,
    room: &Receiver<()>,
) -> Option<()> {
    let (clock, mut unsent) = (Clock::new(), None);
    while room.try_recv() != Err(TryRecvError::Disconnected) {
        if let Some(update) = unsent.take().or_else(|| take_update(&mut backup))
            && let Err(TrySendError::Full(update)) = updates.try_send(update)
        {
            unsent = Some(update);
        }

        match backup.step(clock.now()) {
            Step::Ask(query) => {
                let answers = ask(query);
                backup.answered(clock.now(), answers);
            }
            Step::Wait(until) => _ = room.recv_timeout(until.since(clock.now())),
            Step::Finish(outcome) => {
                let last = [unsent, take_update(&mut backup), Some(Update::Finished(outcome))];
                return last.into_iter().flatten().try_for_each(|update| updates.send(update).ok());
            }
        }
    }
    None
}

fn take_update(backup: &mut Backup) -> Option<Update> {
    let (pieces, warnings) = (backup.take_output(), backup.take_warnings());
    let is_empty = pieces.is_empty() && warnings.is_empty();
    (!is_empty).then(|| Update::Output { pieces, progress: backup.progress(), warnings })
}
