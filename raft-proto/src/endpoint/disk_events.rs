//! Dispatches storage events to the affected groups.

use super::Endpoint;
use super::context::Shared;
use super::log::ReadPurpose;
use crate::storage::{ReadError, RecordNumber, SnapshotOrigin, StorageEvent};
use crate::types::{GroupId, ResourceShortage, Time};

impl Endpoint {
    pub(super) fn on_storage_events(&mut self, now: Time) {
        for event in self.shared.log.storage.take_events() {
            match event {
                StorageEvent::Ready => {
                    self.shared.server.is_ready = true;
                    self.revoke_configured(now);
                    self.for_each_group(now, |group, cx| {
                        group.snapshots.restore_at_start(cx);
                        group.bootstrap.bootstrap_if_ready(cx);
                    });
                }
                StorageEvent::Written { through, .. } => self.on_written(now, through),
                StorageEvent::EntriesRead { token, entries, .. } => {
                    if let Some((id, purpose)) = self.shared.log.take_read(token) {
                        self.with_group(now, id, |group, cx| group.entries_read(cx, purpose, entries));
                    }
                }
                StorageEvent::SnapshotRead { token, offset, bytes, .. } => match self.shared.log.take_read(token) {
                    Some((id, ReadPurpose::SendSnapshot(to, number))) => {
                        self.with_group(now, id, |group, cx| {
                            group.snapshots.on_chunk_read(cx, to, number, offset, bytes.ok());
                        });
                    }
                    Some((id, ReadPurpose::Backup(request_id))) => {
                        if matches!(bytes, Err(ReadError::Storage(_))) {
                            self.shared.log.storage.check_snapshot(id);
                        }
                        self.clients.snapshot_read(request_id, bytes);
                    }
                    _ => {}
                },
                StorageEvent::SnapshotProgress { group, origin, file_bytes } => {
                    self.with_group(now, group, |group, cx| group.snapshots.on_progress(cx, origin, file_bytes));
                }
                StorageEvent::SnapshotStored { group, origin, meta, bootstrap_entry, lineage, file } => {
                    self.with_group(now, group, |group, cx| match origin {
                        SnapshotOrigin::Host if cx.common.awaited_origin().is_some() => {
                            group.snapshots.on_first_taken(cx, meta, file);
                        }
                        SnapshotOrigin::Host => group.snapshots.on_taken(cx, meta, bootstrap_entry, lineage),
                        SnapshotOrigin::Peer => group.snapshots.on_received(cx, meta, &bootstrap_entry, file),
                    });
                }
                StorageEvent::SnapshotFailed { group, origin, error } => {
                    self.with_group(now, group, |group, cx| group.snapshots.on_not_stored(cx, origin, &error));
                }
                StorageEvent::Damage { group } => self.report_damage(now, group),
                StorageEvent::SnapshotDamaged { group, file } => {
                    self.shared.warn(format!(
                        "group {group}: snapshot file {} is corrupt or missing. If the group is running, this server will obtain \
                         a new snapshot; until then, the server cannot be restarted. Check the system log for disk \
                         errors",
                        file.0
                    ));
                    self.shared.counts.rare.snapshots_damaged += 1;
                    self.groups.touch(group);
                }
                StorageEvent::FileMissing { file } => {
                    self.shared.warn(format!(
                        "{} and possibly other files were deleted from the data directory, so the server cannot be \
                         restarted yet. Keep it and its groups running until it reports that it has repaired the \
                         directory",
                        file.0
                    ));
                    // The status of every group reports this.
                    self.for_each_group(now, |_, _| ());
                }
                StorageEvent::FilesReplaced => {
                    self.shared.warn("the data directory has been repaired, so the server can be restarted");
                    self.for_each_group(now, |_, _| ());
                }
                StorageEvent::SnapshotExceedsHistory { group, bytes } => self.shared.warn(format!(
                    "group {group}: a snapshot of {bytes} bytes does not fit into the history, so `raftctl recover \
                     --before` reaches back only to the latest snapshot. Set `max_history_bytes` to at least twice \
                     this size and keep twice that much disk space free, or set `history_retention_ms` to off"
                )),
                StorageEvent::Unreadable { error } => {
                    self.shared.warn(format!("{error}: part of the log cannot be read. Replace this disk"));
                }
                StorageEvent::RevocationsStored { error } => self.on_revocations_stored(error),
                StorageEvent::DirectoryRefused => {}
                // An initial member reports that it is empty only after its promise is durable.
                StorageEvent::Promised => self.for_each_group(now, |group, _| group.ask_at = now),
                // The I/O layer of a closing server interrupts the filling of spare files.
                StorageEvent::Lacking { what: ResourceShortage::Spare, .. } | StorageEvent::Capacity { .. }
                    if self.shared.server.is_closed => {}
                StorageEvent::Lacking { what, error } => self.shared.warn(match what {
                    ResourceShortage::Space => {
                        format!("{error}: operations that need disk space are paused and will be retried")
                    }
                    ResourceShortage::Length => format!(
                        "{error}: the file would exceed the file size limit of this process. Raise the limit \
                         (RLIMIT_FSIZE, `ulimit -f`) above segment_bytes and the size of the largest snapshot. The \
                         write will be retried"
                    ),
                    ResourceShortage::Spare => format!(
                        "{error}: cannot prepare the next log file, although the disk is not full. Check the disk. \
                         The server will retry with another file"
                    ),
                    ResourceShortage::Descriptors => format!(
                        "{error}: the log needs a file descriptor and will retry until one is available. Raise the \
                         open file limit (RLIMIT_NOFILE) or keep fewer files open"
                    ),
                    ResourceShortage::Memory => {
                        format!("{error}: the kernel is out of memory; the operation will be retried")
                    }
                }),
                StorageEvent::Available { what } => self.shared.warn(match what {
                    ResourceShortage::Space => "operations are no longer waiting for disk space",
                    ResourceShortage::Length => "the file size limit no longer blocks writes",
                    ResourceShortage::Spare => "the next log file has now been prepared",
                    ResourceShortage::Descriptors => "file descriptors are available for the log again",
                    ResourceShortage::Memory => "kernel memory is available for the log again",
                }),
                StorageEvent::Capacity { has_capacity } => {
                    // Each group picks up the change at the end of the iteration.
                    for id in self.groups.ids() {
                        self.groups.touch(id);
                    }
                    self.shared.warn(if has_capacity {
                        "the log can grow again"
                    } else {
                        "the log cannot grow (see the earlier warning): until it can, this server rejects proposals \
                         as a leader and may fall behind as a follower"
                    });
                }
                StorageEvent::Failed { error } => self.stop_server(now, error.to_string()),
            }
        }
    }

    /// Notifies a running group of its corrupt entries, and warns the application about any repairs made during
    /// recovery.
    pub(super) fn report_damage(&mut self, now: Time, id: GroupId) {
        let Some((group, mut cx)) = self.enter(now, id) else { return };
        group.repair.update(&mut cx);
        if let Some(message) = self.damaged_tables.take() {
            self.shared.warn(message);
        }
    }

    /// Notifies the groups when the log stalls and when the disk responds again.
    pub(super) fn check_disk(&mut self, now: Time) {
        let Some(is_stalled) = self.shared.log.check_progress(now) else { return };
        self.for_each_group(now, |group, cx| group.note_stall(cx, is_stalled));

        if self.shared.log.storage.has_capacity() {
            let limit_ms = self.shared.settings.disk_stall_timeout.as_millis();
            self.shared.warn(if is_stalled {
                format!(
                    "the log has made no progress for {limit_ms} ms (disk_stall_timeout_ms) or longer: until the disk \
                     responds, this server rejects requests and does not lead any group. Check the disk"
                )
            } else {
                "the disk is responding again, and log writes have resumed".to_owned()
            });
        }
    }

    /// Called when all records up to and including `through` are durable on this server.
    fn on_written(&mut self, now: Time, through: RecordNumber) {
        let durable = self.shared.log.written(now, through, &self.shared.settings);
        self.slowness.check(&mut self.shared);
        self.for_each(now, &durable.bootstrapped, |group, cx| group.bootstrap.bootstrapped(cx));
        self.resume_if_new_member(now);
        for (id, write_id) in durable.write_ids {
            if let Some((_, cx)) = self.enter_briefly(now, id) {
                cx.common.run(|raft| raft.persisted(now, write_id));
            }
        }
        self.for_each(now, &durable.snapshots, |group, cx| group.snapshots.on_recorded(cx));
    }
}

/// Tracks whether the application was warned that the election timeout is too short for this network and disk.
#[derive(Debug, Default)]
pub(super) struct Slowness {
    is_warned: bool,
}

impl Slowness {
    /// A round trip plus a log write must be fast compared with the election timeout (§5.6). Warns when they take more
    /// than a third of it, and does not warn again until they have dropped below a sixth.
    fn check(&mut self, shared: &mut Shared) {
        let (round_trip, sync_time) = (shared.peers.round_trip(), shared.log.sync_time());
        let (taken, timeout) = (round_trip + sync_time, shared.settings.election_timeout);
        if taken < timeout / 6 {
            self.is_warned = false;
        } else if taken > timeout / 3 && !std::mem::replace(&mut self.is_warned, true) {
            shared.warn(format!(
                "a network round trip ({round_trip:?}) and a log write ({sync_time:?}) together take more than a \
                 third of the election timeout ({timeout:?}): healthy leaders will be deposed. Raise \
                 election_timeout_ms on every server"
            ));
        }
    }
}
