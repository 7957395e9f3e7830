"""A server that runs whichever groups belong on it, and keeps writing to each of them.

    python host.py ID ADDRESS GROUPS INITIAL_MEMBERS_AS_JSON

It appends each acknowledged write to ID.acknowledged, and answers a group ID on its input with that group's writes.
It answers `copies` with the groups that it has not discarded.
"""

import itertools
import json
import os
import sys
import threading
import time
from concurrent.futures import Future
from functools import partial
from typing import TextIO

import raft_engine
from raft_engine import Placement

PAUSE_SECONDS = 0.1


class Writes(raft_engine.StateMachine):
    def __init__(self) -> None:
        self.writes: list[bytes] = []

    def apply_command(self, command: raft_engine.Command) -> None:
        self.writes.append(command.data)

    def query(self, request: bytes) -> bytes:
        return self.snapshot()

    def snapshot(self) -> bytes:
        return b" ".join(self.writes)

    def restore(self, reader: raft_engine.SnapshotReader) -> None:
        self.writes = reader.read().split()


def follow_placements(server: raft_engine.Server, groups: dict[int, raft_engine.Group]) -> None:
    for id, placement in server.watch_placements():
        if placement in (Placement.STORED, Placement.INVITED):
            groups[id] = server.start_group(Writes(), group=id)
        elif placement == Placement.DISCARDED:
            groups.pop(id, None)


def write(groups: dict[int, raft_engine.Group], log: TextIO) -> None:
    def note(id: int, data: str, future: Future[raft_engine.Applied]) -> None:
        if future.exception() is None:
            log.write(f"{id} {data} {time.monotonic()}\n")

    for round in itertools.count():
        data = f"{os.getpid()}-{round}"
        for id, group in list(groups.items()):
            try:
                group.propose_submit(data.encode(), timeout=5).add_done_callback(partial(note, id, data))
            except raft_engine.RaftError:
                continue
        time.sleep(PAUSE_SECONDS)


def main(id: str, address: str, count: str, initial: str) -> None:
    members = {int(member): address for member, address in json.loads(initial).items()}
    with (
        raft_engine.Server(cluster="shards", id=int(id), data_dir=id, listen=address) as server,
        open(f"{id}.acknowledged", "a", buffering=1) as log,
    ):
        new = range(1, int(count) + 1) if int(id) in members and not server.placements() else ()
        groups = {group: server.start_group(Writes(), members, group=group) for group in new}
        threading.Thread(target=follow_placements, args=(server, groups), daemon=True).start()
        threading.Thread(target=write, args=(groups, log), daemon=True).start()
        for line in sys.stdin:
            if line == "copies\n":
                print(
                    *(group for group, state in server.placements().items() if state != Placement.DISCARDED), flush=True
                )
            else:
                print(groups[int(line)].query(b"", timeout=60).decode(), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
