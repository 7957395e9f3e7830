"""A journal of lines, as a state machine and as a replicated object. server.c implements the same state machine.

The programs in this folder run with both the previous and the current build, so they use only what both offer.
"""

from __future__ import annotations

import hashlib

import raft_engine


class Journal(raft_engine.StateMachine):
    """Appends each command, and returns the client's name and the new length. A query returns the whole journal."""

    def __init__(self) -> None:
        self.text = bytearray()

    def apply_command(self, command: raft_engine.Command) -> bytes:
        if not command.data.endswith(b"\n"):
            raise raft_engine.Rejected("not a line", 7)
        self.text += command.data
        return f"{command.client} {len(self.text)}".encode()

    def query(self, request: bytes) -> bytes:
        return bytes(self.text)

    def snapshot(self) -> bytes:
        return bytes(self.text)

    def restore(self, reader: raft_engine.SnapshotReader) -> None:
        self.text = bytearray(reader.read())

    def digest(self) -> bytes:
        return hashlib.sha256(self.text).digest()


class JournalObject(raft_engine.Replicated):
    lines: raft_engine.List[str]

    @raft_engine.command
    def append(self, line: str) -> int:
        if not line.endswith("\n"):
            raise raft_engine.Rejected("not a line", 7)
        self.lines.append(line)
        return len(self.lines)

    @raft_engine.query
    def text(self) -> str:
        return "".join(self.lines)
