"""Move SHARDS=64 groups between server processes under load. See `make shards` and `make campaign-shards`."""

import collections
import itertools
import json
import os
import subprocess
import sys
import time
from pathlib import Path

from cluster import SECONDS, Process, until

GROUPS = int(os.environ.get("SHARDS", 64))
MAX_OUTAGE_SECONDS = float(os.environ.get("MAX_OUTAGE_SECONDS", "inf"))


class Hosts:
    def __init__(self, cluster):
        self.directory, self.addresses = cluster.directory, cluster.addresses(5)
        initial = json.dumps({id: self.addresses[id] for id in (1, 2, 3)})
        program = [sys.executable, Path(__file__).with_name("host.py")]
        self.processes = {
            id: Process(cluster, f"server-{id}", *program, id, address, GROUPS, initial, talks=True)
            for id, address in self.addresses.items()
        }

    def raftctl(self, *words):
        target = ["--cluster", "shards", "--address", ",".join(self.addresses.values()), "--json"]
        done = subprocess.run(
            [sys.executable, "-m", "raft_engine", *map(str, words), *target], capture_output=True, timeout=5 * SECONDS
        )
        assert done.returncode == 0, done
        return json.loads(done.stdout)

    def members(self):
        """Return the servers that have a copy of each group."""
        copies = {id: process.ask("copies").split() for id, process in self.processes.items()}
        return {group: [id for id in copies if str(group) in copies[id]] for group in range(1, GROUPS + 1)}

    def acknowledged(self):
        """Return the acknowledged writes of each group, with their times."""
        writes = collections.defaultdict(dict)
        for log in self.directory.glob("*.acknowledged"):
            for group, data, at in map(str.split, log.read_text().split("\n")[:-1]):
                writes[int(group)][data] = float(at)
        return writes

    def wait_for_writes(self):
        """Wait until every group has acknowledged another write."""
        now = time.monotonic()

        def have_all_written():
            return sum(max(writes.values()) > now for writes in self.acknowledged().values()) == GROUPS

        until(have_all_written, "writes", interval=0.2)
        return now


def loads(members):
    counts = collections.Counter(itertools.chain(*members.values()))
    assert all(len(ids) == 3 for ids in members.values())
    assert max(counts.values()) - min(counts.values()) <= 1, counts
    return sorted(counts)


def test_groups_spread_drain_and_return_without_losing_a_write(cluster):
    hosts = Hosts(cluster)
    hosts.wait_for_writes()
    began = time.monotonic()

    for words, servers in [("rebalance", [1, 2, 3, 4, 5]), ("drain 1", [2, 3, 4, 5]), ("rebalance", [1, 2, 3, 4, 5])]:
        start = time.monotonic()
        changed = hosts.raftctl(*words.split())["changed"]
        print(f"raftctl {words}: {len(changed)} groups in {time.monotonic() - start:.1f} s")
        assert loads(members := hosts.members()) == servers
        assert hosts.raftctl(*words.split())["changed"] == []

    ended, acknowledged, outages = hosts.wait_for_writes(), hosts.acknowledged(), []
    for group, writes in acknowledged.items():
        for id in members[group]:
            applied = hosts.processes[id].ask(str(group)).split()
            assert writes.keys() - set(applied) == set() and len(applied) == len(set(applied))
        times = sorted(writes.values())
        outages.append(max(b - a for a, b in itertools.pairwise(times) if b > began and a < ended))

    print(f"{sum(map(len, acknowledged.values()))} writes, longest time without one in any group: {max(outages):.2f} s")
    assert max(outages) <= MAX_OUTAGE_SECONDS
