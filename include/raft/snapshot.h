/*
 * snapshot.h: large snapshots, file-based snapshots and backups.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * Made by `make header`. Do not edit.
 *
 * The conventions in raft.h apply to this header.
 *
 * If two copies of your state fit in memory, the `save` and `restore` callbacks in raft.h are all you need. For a
 * larger state, implement the `snapshot_...` callbacks described here, which write the snapshot in chunks while
 * commands continue to be applied. See docs/developing/c.md.
 *
 * raft_state_machine.snapshot_begin
 *
 *   Captures the current state, between two batches of commands. It should be fast: copy a small state, or use
 *   copy-on-write for a large one. The pointer that you store in `snapshot` is passed to `snapshot_write`,
 *   `snapshot_files` and `snapshot_release`. Either `snapshot_write` or `snapshot_files` may be NULL, but not both.
 *   Return 0 on success, or nonzero if a snapshot cannot be taken now.
 *
 * raft_state_machine.snapshot_write
 *
 *   Produces the next chunk of the snapshot. Write up to `capacity` bytes to `buffer`, store the byte count in
 *   `written`, and set `done` to true with the last chunk. Equal states do not have to produce identical bytes. Return
 *   0 on success, or nonzero to abort the snapshot.
 *
 *   If no data is ready yet, for example while a child process is writing the state, write no bytes and leave `done`
 *   false. The library calls again after 1 ms, backing off to every 100 ms, and keeps applying commands in the
 *   meantime.
 *
 * raft_state_machine.snapshot_files
 *
 *   This optional callback adds files to the snapshot with raft_snapshot_files_add, for example a database copy, a
 *   checkpoint, or a file written by a child process. It may create the files first. It is called once, after
 *   `snapshot_write` is done, or after `snapshot_begin` if `snapshot_write` is NULL. Return 0 on success, or nonzero to
 *   abort the snapshot. In `restore`, retrieve the files with raft_snapshot_reader_directory.
 */
#ifndef RAFT_SNAPSHOT_H
#define RAFT_SNAPSHOT_H

#include "submit.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ---- Taking a snapshot ------------------------------------------------------------------------------------------- */

/**
 * Blocking. Takes a snapshot of the state machine now. The library also takes snapshots automatically as the log
 * grows.
 *
 * - `out`: receives the group's revision at the snapshot. May be NULL.
 *
 * Errors: RAFT_ERR_BUSY (a snapshot is in progress, no entry was applied since the last one, or automatic consistency
 * checks are enabled and the log is still being replayed), RAFT_ERR_CALLBACK.
 */
int32_t raft_group_snapshot(raft_group *group, int64_t timeout_ms, uint64_t *out, raft_error **error);

/**
 * Asynchronous version of raft_group_snapshot. The completion's `revision` is the group's revision at the snapshot.
 */
int32_t raft_group_snapshot_submit(raft_group *group, uint64_t tag, int64_t timeout_ms, raft_error **error);

/** Collects the files that `snapshot_files` adds to a snapshot. Valid until the callback returns. */
typedef struct raft_snapshot_files raft_snapshot_files;

/**
 * Adds a file, or a directory and all files under it, to a snapshot.
 *
 * - `name`: the relative path under which `restore` finds the file, such as "tables/1.db". Up to 1,024 bytes of UTF-8,
 *   without `.` or `..` components or control characters.
 * - `path`: the file's current location. Symbolic links are followed. Permissions, timestamps and empty directories
 *   are not preserved.
 *
 * After the callback returns, the library copies the files into its own snapshot on a background thread. The
 * files must not change until the library calls `snapshot_release`, which may remove them. If the library detects a
 * change, it aborts the snapshot. A server that needs the snapshot receives only the blocks that are missing from its
 * own latest snapshot.
 *
 * The files are limited to 1 TiB in total. The file list is limited to 1 MiB, counting 16 bytes plus the name for each
 * file.
 *
 * Call only from `snapshot_files`, on the callback's thread.
 *
 * Errors: RAFT_ERR_ARGUMENT, which aborts the snapshot with that reason regardless of what the callback returns.
 */
int32_t raft_snapshot_files_add(raft_snapshot_files *files, const char *name, const char *path);

/* ---- Restoring --------------------------------------------------------------------------------------------------- */

/**
 * Reads the next chunk of a snapshot.
 *
 * - `buffer`, `capacity`: the destination buffer.
 * - `length`: receives the number of bytes read, which is less than `capacity` only at the end of the snapshot.
 *
 * Call only from `restore`, on the callback's thread. Blocks while reading from disk.
 *
 * Errors: RAFT_ERR_IO.
 */
int32_t raft_snapshot_reader_read(raft_snapshot_reader *reader, void *buffer, size_t capacity, size_t *length);

/**
 * Extracts a snapshot's files into a new subdirectory of the data directory. The files are verified and synced copies
 * that you own, so you can modify or move them. The library removes whatever remains after `restore` returns, or at
 * the next startup if the process dies.
 *
 * The restore fails if the snapshot has files and `restore` does not call this function, or if the data directory is
 * renamed during the restore.
 *
 * - `path`: receives the absolute path of the subdirectory, or NULL if the snapshot has no files. Valid until
 *   `restore` returns.
 *
 * Call only from `restore`, on the callback's thread. The first call blocks while writing the files.
 *
 * Errors: RAFT_ERR_IO, for example if the disk is full. The reason is recorded as if by raft_fail, so `restore` can
 * simply return the status.
 */
int32_t raft_snapshot_reader_directory(raft_snapshot_reader *reader, const char **path);

/** Returns the number of snapshot bytes that the state machine wrote, excluding files. Call only from `restore`. */
uint64_t raft_snapshot_reader_length(const raft_snapshot_reader *reader);

/**
 * Returns the group's revision at the snapshot, which can be higher than that of the last command (see
 * raft_query.revision). Call only from `restore`.
 */
uint64_t raft_snapshot_reader_revision(const raft_snapshot_reader *reader);

/** Returns the term of the last entry that the snapshot covers. Call only from `restore`. */
uint64_t raft_snapshot_reader_term(const raft_snapshot_reader *reader);

/* ---- Backups ----------------------------------------------------------------------------------------------------- */

/**
 * Blocking. Writes a backup of the group to a new file, like `raftctl backup`. The backup includes every command
 * acknowledged before the call. The file is verified, and appears at `path` only once it is durable.
 *
 * - `path`: the file to create, which must not exist. It is readable only by its owner.
 * - `timeout_ms`: limits the time spent contacting the leader and catching up, and how long the snapshot may go
 *   without progress. It does not limit writing the file.
 *
 * Errors: those of raft_group_snapshot, and RAFT_ERR_IO. No file is created on failure.
 */
int32_t raft_group_backup(raft_group *group, const char *path, int64_t timeout_ms, raft_error **error);

#ifdef __cplusplus
}
#endif

#endif /* RAFT_SNAPSHOT_H */
