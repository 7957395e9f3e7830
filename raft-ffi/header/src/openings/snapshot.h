/*
 * snapshot.h: large snapshots, file-based snapshots and backups.
 *
 * SPDX-License-Identifier: Apache-2.0 OR MIT
 * NOTE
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

#include "submit.h"
