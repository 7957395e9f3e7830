"""A sharded key-value store that places a shard, moves it to another server and back, and splits it.

    python shards.py

The four servers run in one process and keep their data in a temporary directory. None of them has a list of its shards.
See docs/developing/many-groups.md.
"""

from __future__ import annotations

import contextlib
import json
import socket
import sys
import tempfile
import threading
from typing import Any

import raft_engine
from raft_engine import AddMember, Placement, RemoveMember

TIMEOUT = 30


class Shard(raft_engine.StateMachine):
    """The keys from `start` up to `end`. Every command can be repeated, so an interrupted split can be as well."""

    def __init__(self) -> None:
        self.state: dict[str, Any] = {"range": None, "values": {}}

    def owns(self, key: str) -> bool:
        return self.state["range"] is not None and bool(self.state["range"][0] <= key < self.state["range"][1])

    def apply_command(self, command: raft_engine.Command) -> bytes | None:
        values = self.state["values"]
        match json.loads(command.data):
            case ["put", key, value] if self.owns(key):
                values[key] = value
            case ["take", start, end, taken]:
                if self.state["range"] is None:
                    self.state = {"range": [start, end], "values": taken}
            case ["give up", pivot]:
                self.state["range"][1] = min(self.state["range"][1], pivot)
                return json.dumps({key: value for key, value in values.items() if key >= pivot}).encode()
            case ["forget"]:
                self.state["values"] = {key: value for key, value in values.items() if self.owns(key)}
            case _:
                raise raft_engine.Rejected("wrong shard")
        return None

    def query(self, request: bytes) -> bytes:
        return json.dumps({key: value for key, value in self.state["values"].items() if self.owns(key)}).encode()

    def snapshot(self) -> bytes:
        return json.dumps(self.state).encode()

    def restore(self, reader: raft_engine.SnapshotReader) -> None:
        self.state = json.load(reader)


class Host:
    """A server that runs whichever shards belong on it."""

    def __init__(self, server: raft_engine.Server) -> None:
        self.server = server
        self.shards: dict[int, raft_engine.Group] = {}
        self.changed = threading.Condition()
        threading.Thread(target=self.follow_placements, daemon=True).start()

    def follow_placements(self) -> None:
        for id, placement in self.server.watch_placements():
            try:
                self.follow(id, placement)
            except raft_engine.RaftError as error:
                print(f"shard {id} is {placement.value}, but: {error}", file=sys.stderr)

    def follow(self, id: int, placement: Placement) -> None:
        if placement in (Placement.STORED, Placement.INVITED):
            self.start(id)
        elif placement == Placement.REMOVED:
            self.server.discard_group(id)
        elif placement in (Placement.DISCARDED, Placement.DELETED):
            with self.changed:
                self.shards.pop(id, None)
                self.changed.notify_all()

    def start(self, id: int, members: dict[int, str] | None = None) -> None:
        with self.changed:
            self.shards[id] = self.server.start_group(Shard(), members, group=id)
            self.changed.notify_all()

    def wait_until(self, id: int, *, is_here: bool) -> None:
        with self.changed:
            self.changed.wait_for(lambda: (id in self.shards) == is_here, TIMEOUT)

    def run(self, id: int, *command: object) -> Any:
        applied = self.shards[id].session().propose(json.dumps(command).encode(), timeout=TIMEOUT)
        return json.loads(applied.result or "null")

    def show(self, id: int) -> str:
        return f"shard {id} on server {self.server.status().id}: {self.shards[id].query(b'', timeout=TIMEOUT).decode()}"


def free_address() -> str:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{probe.getsockname()[1]}"


def demonstrate(hosts: dict[int, Host], addresses: dict[int, str]) -> None:
    def place(shard: int, servers: list[int]) -> None:
        for id in servers:
            hosts[id].start(shard, {id: addresses[id] for id in servers})

    def move(shard: int, old: int, new: int) -> None:
        hosts[2].shards[shard].change_members([AddMember(new, addresses[new]), RemoveMember(old)], TIMEOUT)
        hosts[new].wait_until(shard, is_here=True)
        hosts[old].wait_until(shard, is_here=False)

    place(1, [1, 2, 3])
    hosts[1].run(1, "take", "a", "{", {})
    for key in ("apple", "pear"):
        hosts[1].run(1, "put", key, len(key))
    print("placed    ", hosts[1].show(1))

    move(1, old=1, new=4)
    print("moved     ", hosts[4].show(1))
    move(1, old=4, new=1)
    print("moved back", hosts[1].show(1))

    # The old shard rejects the upper keys before the new one accepts them, so they never have two owners.
    place(2, [2, 3, 4])
    upper = hosts[2].run(1, "give up", "m")
    hosts[2].run(2, "take", "m", "{", upper)
    hosts[2].run(1, "forget")
    print("split     ", hosts[1].show(1), "and", hosts[4].show(2))


def main() -> None:
    addresses = {id: free_address() for id in (1, 2, 3, 4)}
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as servers:
        hosts = {}
        for id, address in addresses.items():
            server = raft_engine.Server(cluster="shards", id=id, data_dir=f"{directory}/{id}", listen=address)
            hosts[id] = Host(servers.enter_context(server))
        demonstrate(hosts, addresses)


if __name__ == "__main__":
    main()
