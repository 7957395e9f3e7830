#!/usr/bin/env python3
"""Measures one server with a million dataclass values, and prints the result as JSON.

Run `fill` first, and then `restart` or `migrate` with the same directory. Only `migrate` needs the current package.
"""

import argparse
import dataclasses
import json
import re
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import raft_engine
from snapshot_pause import KEYS_PER_COMMAND, Site

KEYS = 1_000_000
READS = 100_000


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


if __name__ == "__main__":
    steps = {step.__name__: step for step in (fill, restart, migrate)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("step", choices=steps)
    parser.add_argument("data")
    options = parser.parse_args()
    print(json.dumps(steps[options.step](raft_engine.Config("bench", 1, options.data, {1: "127.0.0.1:29871"}))))
