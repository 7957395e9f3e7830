"""A server with several groups, whose state is everything that the engine has passed to them."""

from __future__ import annotations

import hashlib
import json
from typing import Any, Optional

import raft_engine
from cluster import SECONDS

from ..text import abbreviated


class Journal(raft_engine.StateMachine):
    """A state machine without snapshots. Each entry starts with its revision."""

    def __init__(self, version: int, existing: list[str], salt: str) -> None:
        self.own_version = version
        self.salt = salt
        self.entries = existing

    def version(self) -> int:
        return self.own_version

    def applied_revision(self) -> int:
        return raft_engine.EXISTING_DATA if self.entries else 0

    def upgrade(self, to: int, revision: int) -> None:
        self.entries.append(f"{revision} upgrade to version {to}")

    def apply_command(self, command: raft_engine.Command) -> bytes:
        self.entries.append(
            f"{command.revision} term={command.term} version={command.version} log_time={command.log_time} "
            f"wall_time={command.wall_time} client={command.client}: {abbreviated(command.data)}"
        )
        if command.data.startswith(b"reject"):
            raise raft_engine.Rejected(f"entry {len(self.entries)} is rejected", 42)
        return b"entry %d" % len(self.entries)

    def digest(self) -> bytes:
        return hashlib.sha256((self.salt + json.dumps(self.entries)).encode()).digest()


class JournalWithSnapshots(Journal):
    def snapshot(self) -> bytes:
        return json.dumps(self.entries).encode()

    def restore(self, reader: raft_engine.SnapshotReader) -> None:
        self.entries = json.load(reader)


class Application:
    def __init__(self, config: dict[str, Any]) -> None:
        self.server = raft_engine.Server(**config)
        self.name = config["settings"]["name"]
        self.groups: dict[int, tuple[raft_engine.Group, Journal]] = {}

    def start(
        self, group: int, options: dict[str, Any], existing: Optional[list[str]] = None, backup: Optional[str] = None
    ) -> None:
        """Start a group. A new one can adopt `existing` entries, or begin as group 1 of a `backup`."""
        kind = JournalWithSnapshots if options.get("has_snapshots", True) else Journal
        journal = kind(options.get("version", 1), existing or [], self.name if "is_split" in options else "")

        origin: dict[str, Any] = {}
        if existing:
            origin["adopt"] = True
        if backup:
            origin["restore"] = raft_engine.BackupSource(backup, 1)
        self.groups[group] = self.server.start_group(journal, group=group, **origin), journal

    def stop(self, group: int) -> None:
        self.groups[group][0].stop(SECONDS)

    def write(self, group: int, text: str, repeat: int = 1) -> int:
        return self.groups[group][0].session().propose(text.encode() * repeat, SECONDS).revision

    def read(self, group: int) -> list[str]:
        handle, journal = self.groups[group]
        handle.read_barrier(timeout=SECONDS)
        return journal.entries

    def close(self) -> None:
        self.server.close()
