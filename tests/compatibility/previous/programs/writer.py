"""Appends numbered lines to a group's journal until its input ends. It takes the same arguments as client.py.

The program prints how many lines have been acknowledged, and exits if any call fails. Finally, it checks that the
journal has exactly the acknowledged lines of this writer, in order.
"""

from __future__ import annotations

import select
import sys
from typing import Protocol

import raft_engine
from journals import JournalObject
from raft_engine.coordination import IfLease, IfRevision, Kv, Put

SECONDS = 60
LINES_PER_KEY = 50


class Writer(Protocol):
    def append(self, lines: list[str]) -> None: ...
    def read(self) -> str: ...


class MachineWriter:
    def __init__(self, addresses: list[str], settings: dict[str, str]) -> None:
        self.client = raft_engine.Client("test", addresses, settings)

    def append(self, lines: list[str]) -> None:
        for future in [self.client.propose_submit(line.encode(), SECONDS) for line in lines]:
            future.result()

    def read(self) -> str:
        return self.client.query(b"", timeout=SECONDS).decode()


class ObjectWriter:
    def __init__(self, addresses: list[str], settings: dict[str, str]) -> None:
        self.journal = raft_engine.connect(JournalObject, addresses, cluster="test", settings=settings)

    def append(self, lines: list[str]) -> None:
        for line in lines:
            self.journal.append(line, timeout=SECONDS)

    def read(self) -> str:
        return self.journal.text(timeout=SECONDS)


class CoordinationWriter:
    """Holds a lock throughout. Each write is conditional, so it fails if it is repeated or the last one was lost."""

    def __init__(self, addresses: list[str], settings: dict[str, str], name: str) -> None:
        self.client = Kv.connect("test", addresses, settings)
        self.lock = self.client.acquire(f"locks/{name}", ttl=30, timeout=SECONDS)
        self.name = name
        self.count = 0
        self.value = ""
        self.revision = 0

    def append(self, lines: list[str]) -> None:
        for line in lines:
            page, position = divmod(self.count, LINES_PER_KEY)
            if position == 0:
                self.value, self.revision = "", 0
            self.count += 1
            self.value += line

            key = f"journal/{self.name}/{page:06}"
            ops = (IfLease(self.lock), IfRevision(key, self.revision), Put(key, self.value))
            self.revision = self.client.txn(*ops, timeout=SECONDS).revision

    def read(self) -> str:
        return "".join(item.value.decode() for item in self.client.list("journal/", timeout=SECONDS).items)


def main(kind: str, name: str, address_list: str, setting: str, value: str) -> None:
    addresses, settings = address_list.split(","), {setting: value}
    writer: Writer
    if kind == "coordination":
        writer = CoordinationWriter(addresses, settings, name)
    else:
        writer = MachineWriter(addresses, settings) if kind == "machine" else ObjectWriter(addresses, settings)

    acknowledged: list[str] = []
    while not select.select([sys.stdin], [], [], 0)[0]:
        lines = [f"{name} {len(acknowledged) + offset}\n" for offset in range(4)]
        writer.append(lines)
        acknowledged += lines
        print(len(acknowledged), flush=True)

    stored = [line for line in writer.read().splitlines(keepends=True) if line.startswith(f"{name} ")]
    assert stored == acknowledged, f"{len(acknowledged)} lines were acknowledged, and {len(stored)} are stored"


if __name__ == "__main__":
    main(*sys.argv[1:])
