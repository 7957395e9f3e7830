#!/usr/bin/env python3
"""Measures one server with a million dataclass values, and prints the result as JSON.

Run `fill` first, and then `restart` or `migrate` with the same directory. For a `SortedDict`, run
`fill_sorted` and then `page`. Only `fill` and `restart` also work with the package of 1.0.0-rc.2.
"""

import argparse
import dataclasses
import json
import random
import re
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import raft_engine
from snapshot_pause import KEYS_PER_COMMAND, Site, User

KEYS = 1_000_000
READS = 100_000
FEW_KEYS = 1000
PAGE_ITEMS = 50
PAGES_PER_TURN = 200
TURNS = 25


def seconds(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def fill(config: raft_engine.Config) -> dict[str, float]:
    with raft_engine.open(Site, config) as site:
        spent = seconds(lambda: [site.register(first, KEYS_PER_COMMAND) for first in range(0, KEYS, KEYS_PER_COMMAND)])
        site.node.snapshot()
    return {"fill": spent}


def restart(config: raft_engine.Config) -> dict[str, float]:
    began = time.perf_counter()
    with raft_engine.open(Site, config) as site:
        site.read_barrier()
        figures = {"restart": time.perf_counter() - began}
        [resident_kib] = re.findall(r"VmRSS:\s+(\d+)", Path("/proc/self/status").read_text())
        figures["memory"] = int(resident_kib) / 1024

        keys = [f"user-{number * 7919 % KEYS:09}" for number in range(READS)]
        with site.frozen():
            users = site.users
            figures["read"] = seconds(lambda: sum(users[key].logins for key in keys)) / READS * 1e6
            figures["scan"] = seconds(lambda: sum(user.logins for user in users.values()))
            figures["copy"] = seconds(users.copy)
    return figures


@dataclasses.dataclass(frozen=True)
class Account:
    name: str
    email: str
    visits: int


def migrate(config: raft_engine.Config) -> dict[str, float]:
    class Migrated(raft_engine.Replicated):
        users: raft_engine.Dict[str, Account]

        @raft_engine.migration(version=2)
        def _count_visits(self, old: Any) -> None:
            for key, user in old.users.items():
                self.users[key] = Account(user.name, user.email, user.logins)

    began = time.perf_counter()
    with raft_engine.open(Migrated, config) as site, site.frozen(timeout=600):
        assert len(site.users) == KEYS
        return {"migration": time.perf_counter() - began}


def sorted_key(number: int) -> tuple[str, int]:
    return f"tenant-{number // 100:05}", number


def directory_class() -> Any:
    """Defines the class on demand, because 1.0.0-rc.2 has no `SortedDict`."""

    class Directory(raft_engine.Replicated):
        many: raft_engine.SortedDict[tuple[str, int], User]
        few: raft_engine.SortedDict[tuple[str, int], User]

        @raft_engine.command
        def register(self, field: str, first: int, total: int) -> None:
            users = getattr(self, field)
            for step in range(first, first + KEYS_PER_COMMAND):
                number = step * 7919 % total
                users[sorted_key(number)] = User(f"name {number}", f"{number}@example.org", number)

    return Directory


def fill_sorted(config: raft_engine.Config) -> dict[str, float]:
    with raft_engine.open(directory_class(), config) as directory:
        for field, total in (("many", KEYS), ("few", FEW_KEYS)):
            for first in range(0, total, KEYS_PER_COMMAND):
                directory.register(field, first, total)
        directory.node.snapshot()
    return {}


def page(config: raft_engine.Config) -> dict[str, float]:
    """Returns the microseconds for a page at a random position. The two sizes take turns."""

    def read_pages(users: Any, cursors: list[tuple[str, int]]) -> None:
        for cursor in cursors:
            items = list(users.range(after=cursor, limit=PAGE_ITEMS))
            assert len(items) == PAGE_ITEMS

    spent = {"many": 0.0, "few": 0.0}
    with raft_engine.open(directory_class(), config) as directory, directory.frozen(timeout=600):
        for field, total in [("many", KEYS), ("few", FEW_KEYS)] * TURNS:
            cursors = [sorted_key(random.randrange(total - PAGE_ITEMS)) for _ in range(PAGES_PER_TURN)]
            spent[field] += seconds(lambda: read_pages(getattr(directory, field), cursors))
    return {field: total / (TURNS * PAGES_PER_TURN) * 1e6 for field, total in spent.items()}


if __name__ == "__main__":
    steps = {step.__name__: step for step in (fill, restart, migrate, fill_sorted, page)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("step", choices=steps)
    parser.add_argument("data")
    options = parser.parse_args()
    print(json.dumps(steps[options.step](raft_engine.Config("bench", 1, options.data, {1: "127.0.0.1:29871"}))))
