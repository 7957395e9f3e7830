"""Recover a group from a surviving server after a majority of its voters are permanently lost.

The command-line equivalents are `raftctl inspect` and `raftctl recover`.

Stop the servers first. See docs/operating/disaster-recovery.md for which server to choose and what to do with the
others.
"""

from __future__ import annotations

import os
from dataclasses import dataclass

from . import _native

__all__ = ["WARNING", "Directory", "DirectoryGroup", "inspect", "recover"]

WARNING: str = _native.recovery_warning()
"""A description of the risks of recovery. Read it before calling `recover`."""


@dataclass(frozen=True)
class DirectoryGroup:
    """One group in a data directory.

    Attributes:
        group: The group's ID.
        last_term: The term of the last entry in the log.
        last_index: The index of that entry. To compare servers, compare (`last_term`, `last_index`).
        commit_index: The highest index that this server knows to be committed. Later entries may be committed too.
        term: The latest term that the server has seen.
        snapshot_index: The index of the last entry covered by the latest snapshot, or 0 if there is no snapshot.
        voters: The IDs of the voters, according to the last configuration in the log.
        lineage: Identifies the group's history. Groups with the same ID but different lineages reject each other.
            None if `standing` is "superseded" or "rewind-unfinished".
        recovered: Whether the group has ever been recovered from a lost quorum.
        entries_after_corruption: The number of entries from the first corrupt one onward, which a recovery discards.
            If this is not 0, `last_term` and `last_index` describe the entry before them.
        standing: Whether the group can start on this directory. It is "startable", "copy" (the group must be recovered
            here first), "superseded" (it was recovered or restored without this server) or "rewind-unfinished"
            (`raftctl recover --before` was interrupted, and must be repeated).
    """

    group: int
    last_term: int
    last_index: int
    commit_index: int
    term: int
    snapshot_index: int
    voters: tuple[int, ...]
    lineage: str | None
    recovered: bool
    entries_after_corruption: int
    standing: str


@dataclass(frozen=True)
class Directory:
    """The contents of a data directory.

    Attributes:
        cluster: The name of the server's cluster.
        server: The server's ID.
        identity: The directory's random identifier, in hexadecimal.
        refused: The reason a server cannot start on this directory, or None if it can.
        groups: The groups that were bootstrapped in it.
        witness: Whether the server is a witness. A group cannot be recovered on a witness.
        repairable: The file and offset of each corruption that the server tries to repair when it starts.
    """

    cluster: str
    server: int
    identity: str
    refused: str | None
    groups: tuple[DirectoryGroup, ...]
    witness: bool
    repairable: tuple[str, ...]


def inspect(directory: str | "os.PathLike[str]") -> Directory:
    """Return the contents of a data directory, without changing it. Its server must not be running."""
    found = _native.directory_inspect(os.fspath(directory))
    groups = tuple(DirectoryGroup(**{**group, "voters": tuple(group["voters"])}) for group in found.pop("groups"))
    return Directory(groups=groups, repairable=tuple(found.pop("repairable")), **found)


def recover(
    directory: str | "os.PathLike[str]",
    *,
    cluster: str,
    server: int,
    group: int,
    last: tuple[int, int],
    revision_floor: int = 0,
    holders_gone: bool = False,
    accept_replayed_state: bool = False,
) -> None:
    """Make the directory's server the only member of a group. Committed data may be lost, so read `WARNING` first.

    Blocks until the change is durable. A directory that was rejected as a copy serves only the groups that have been
    recovered in it.

    Args:
        last: The (term, index) of the last entry in the group's log, as reported by `inspect`. Passing it confirms that
            you have compared the surviving servers.
        revision_floor: New commands receive revisions above both this value and the wall-clock time in microseconds.
        holders_gone: Confirms that no application still relies on a lease from the old group. Otherwise, a coordination
            group does not grant leases until `max_ttl_ms` has elapsed.
        accept_replayed_state: Accepts the state that replaying the log produces, even if it differs from the digests
            that consistency checks have recorded. This may change the outcome of acknowledged commands, so the
            directory's files are first copied to the subdirectory `original-GROUP-TERM-INDEX`.
    """
    options = (revision_floor, holders_gone, accept_replayed_state)
    _native.directory_recover(os.fspath(directory), cluster, server, group, last, options)
