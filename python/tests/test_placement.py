"""Groups that move between servers: placements, discarding, and the raftctl commands for all groups."""

import re
import shlex
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import Placement
from support import SETTINGS, Journal

GROUPS = (1, 2, 3)
ACCEPT = "--i-accept-that-data-may-be-lost"


class Hosts:
    """Three servers with the same groups, and an empty fourth one. Each starts whichever groups belong on it."""

    def __init__(self, cluster):
        self.cluster, self.addresses = cluster, cluster.addresses(4)
        self.servers, self.groups = {}, {}
        for id in self.addresses:
            self.open(id)
        members = {id: self.addresses[id] for id in (1, 2, 3)}
        for id in members:
            for group in GROUPS:
                self.groups[id, group] = self.servers[id].start_group(Journal(), members, group=group)
        for group in GROUPS:
            self.write(1, group)

    def open(self, id, *, follows=True):
        settings = SETTINGS | {"election_timeout_ms": 500}
        directory = self.cluster.directory / str(id)
        server = raft_engine.Server(
            cluster="test", id=id, data_dir=directory, listen=self.addresses[id], settings=settings
        )
        self.servers[id] = self.cluster.enter_context(server)
        if follows:
            threading.Thread(target=self.follow, args=(id, server), daemon=True).start()

    def follow(self, id, server):
        for group, placement in server.watch_placements():
            if placement in (Placement.STORED, Placement.INVITED):
                self.groups[id, group] = server.start_group(Journal(), group=group)

    def write(self, id, group):
        """Apply one command on a server, and return how many the group has applied."""
        self.wait_for(id, group, Placement.RUNNING)

        def propose():
            return int(self.groups[id, group].session().propose(b"x", timeout=SECONDS).result)

        return until(propose, "the handle of the new start", despite=(KeyError, raft_engine.NotAppliedError))

    def wait_for(self, id, group, placement):
        until(lambda: self.servers[id].placements().get(group) == placement, f"{placement} on server {id}")

    def raftctl(self, words, *ids, code=0, may_be_unknown=False):
        addresses = ",".join(self.addresses[id] for id in ids or self.addresses)
        environment = {"RAFT_CLUSTER": "test", "RAFT_ADDRESS": addresses, "PYTHONPATH": ":".join(sys.path)}
        command = [sys.executable, "-m", "raft_engine", *shlex.split(words)]
        options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "cwd": self.cluster.directory}
        done = subprocess.run(command, env=environment, text=True, **options)
        assert code in (None, done.returncode) or (may_be_unknown and done.returncode == 4), done.stdout
        return done.stdout

    def members(self, id, group):
        self.write(id, group)
        return {member.id: member.address for member in self.groups[id, group].status().members}


@pytest.fixture
def hosts(cluster):
    return Hosts(cluster)


def test_a_removed_server_discards_one_group_and_returns(hosts):
    with pytest.raises(raft_engine.InvalidRequestError, match="member of group 2"):
        hosts.servers[3].discard_group(2, timeout=2)
    hosts.groups[3, 2].snapshot(timeout=SECONDS)

    def remove_again():
        hosts.raftctl("remove 3 --group 2", code=None)
        return hosts.servers[3].placements()[2] == Placement.REMOVED

    if "outcome unknown" in hosts.raftctl("remove 3 --group 2", may_be_unknown=True):  # The leader has changed.
        until(remove_again, "server 3 to be removed")
    hosts.wait_for(3, 2, Placement.REMOVED)

    hosts.servers[3].discard_group(2, timeout=SECONDS)
    assert hosts.servers[3].placements() == {1: Placement.RUNNING, 2: Placement.DISCARDED, 3: Placement.RUNNING}
    until(lambda: not list(hosts.cluster.directory.glob("3/snapshot-2-*")), "the snapshot to be removed")

    hosts.raftctl(f"add 3 {hosts.addresses[3]} --group 2")
    assert hosts.write(3, 2) == 2


def test_one_command_changes_all_groups(hosts):
    replace = f"add 4 {hosts.addresses[4]} --replace 1 --all-groups"
    assert hosts.raftctl(f"{replace} --dry-run").count("add server 4, remove server 1") == 3
    assert hosts.servers[4].placements() == {}
    assert "[3/3]" in hosts.raftctl(f"{replace} --parallel 2")
    assert "changed 0 of the 3 groups" in hosts.raftctl(replace)

    hosts.raftctl(f"add 1 {hosts.addresses[1]} --all-groups")
    hosts.raftctl("remove 2 --all-groups")
    other = hosts.addresses[3].replace("127.0.0.1", "localhost")
    hosts.raftctl(f"move 3 {other} --all-groups")
    for group in GROUPS:
        assert hosts.members(4, group) == {1: hosts.addresses[1], 3: other, 4: hosts.addresses[4]}


def test_a_dead_server_is_drained_and_its_copies_are_discarded_later(hosts):
    assert "no running server can take over" in hosts.raftctl("drain 3", 1, 2, 3, code=2)
    hosts.servers[3].close()
    hosts.raftctl("drain 3")
    assert all(list(hosts.members(4, group)) == [1, 2, 4] for group in GROUPS)

    hosts.open(3, follows=False)
    assert hosts.servers[3].placements() == dict.fromkeys(GROUPS, Placement.STORED)
    hosts.raftctl("drain 3")
    assert hosts.servers[3].placements() == dict.fromkeys(GROUPS, Placement.DISCARDED)
    until(lambda: "is healthy" in hosts.raftctl("health", code=None), "health")
    assert "group 1 has moved" in hosts.raftctl("status", 3, code=3)
    assert "have no groups" in hosts.raftctl("rebalance", 3, code=3)


def test_a_plan_does_not_overlook_a_silent_server_or_a_group_without_a_leader(hosts):
    hosts.servers[4].close()
    assert hosts.addresses[4] in hosts.raftctl("rebalance", code=2)
    hosts.servers[2].close()
    hosts.servers[3].close()
    until(lambda: all(hosts.groups[1, group].status().leader is None for group in GROUPS), "the leaders to step down")
    assert "have no leader, and were not changed: 1, 2, 3" in hosts.raftctl("drain 3", code=3)


def test_a_plan_that_another_change_has_overtaken_does_not_shrink_a_group(hosts):
    hosts.servers[4].close()
    hosts.open(4, follows=False)
    with ThreadPoolExecutor() as pool:
        drain = pool.submit(hosts.raftctl, "drain 3 --parallel 1", code=1)
        hosts.wait_for(4, 1, Placement.INVITED)
        hosts.groups[4, 3] = hosts.servers[4].start_group(Journal(), group=3, join=[hosts.addresses[1]])
        hosts.raftctl(f"add 4 {hosts.addresses[4]} --replace 2 --group 3")
        threading.Thread(target=hosts.follow, args=(4, hosts.servers[4]), daemon=True).start()
        assert "someone else has changed its members" in drain.result()
    assert list(hosts.members(4, 3)) == [1, 3, 4]


def test_the_advice_after_a_recovery_keeps_the_other_groups(hosts):
    for server in hosts.servers.values():
        server.close()
    last = re.search(r'"last": ?"(\d+:\d+)"', hosts.raftctl("inspect 1 --json"))[1]
    assert "discard-group 1" in hosts.raftctl(f"recover 1 --id 1 --group 1 --last {last} {ACCEPT}")
    for id in (1, 2, 3):
        hosts.open(id)

    for id in (2, 3):
        hosts.wait_for(id, 1, Placement.SUPERSEDED)
        assert ACCEPT in hosts.raftctl("discard-group 1", id, code=1)

    def follow_advice():
        status = hosts.raftctl("status --group 1", 1, 2, 3, code=None)
        if advised := re.search(r"`raftctl ((?:discard-group 1|add) [^`]+)`", status):
            hosts.raftctl(advised[1], 1, code=None)
        return len(hosts.groups[1, 1].status().members) == 3 and "is healthy" in status

    until(follow_advice, "a healthy group", despite=raft_engine.RaftError)
    assert [hosts.write(3, group) for group in GROUPS] == [2, 2, 2]


def test_the_old_side_of_a_split_brain_is_discarded(hosts):
    for server in hosts.servers.values():
        server.close()
    last = re.search(r'"last": ?"(\d+:\d+)"', hosts.raftctl("inspect 1 --json"))[1]
    hosts.raftctl(f"recover 1 --id 1 --group 1 --last {last} {ACCEPT}")
    for id in (2, 3):
        hosts.open(id)
    hosts.write(2, 1)
    leader = hosts.groups[2, 1].wait_for_leader(SECONDS)
    hosts.open(1)
    hosts.write(1, 1)

    for id in (leader, 5 - leader):
        until(lambda id=id: "has discarded" in hosts.raftctl(f"discard-group 1 {ACCEPT}", id, code=None), "the discard")
        hosts.raftctl(f"add {id} {hosts.addresses[id]} --group 1", 1)
    assert hosts.write(3, 1) == 3


def test_different_servers_restore_different_groups(hosts):
    hosts.raftctl("backup all.backup", 1, 2, 3)
    for id, server in hosts.servers.items():
        server.close()
        (hosts.cluster.directory / str(id)).rename(hosts.cluster.directory / f"old-{id}")

    assert "does not contain group 9" in hosts.raftctl("restore all.backup 1 --id 1 --groups 1,9", code=1)
    hosts.raftctl("restore all.backup 1 --id 1 --groups 1,3")
    hosts.raftctl("restore all.backup 2 --id 2 --groups 2")
    hosts.open(1)
    hosts.open(2)
    assert [hosts.write(1, 1), hosts.write(2, 2), hosts.write(1, 3)] == [2, 2, 2]

    hosts.raftctl(f"add 1 {hosts.addresses[1]} --all-groups", 1, 2)
    assert hosts.write(1, 2) == 3


def test_a_backup_does_not_overlook_a_group_that_has_moved_away(hosts):
    hosts.raftctl(f"add 4 {hosts.addresses[4]} --group 2")
    for id in (1, 2, 3):
        hosts.raftctl(f"remove {id} --group 2")
        hosts.raftctl("discard-group 2", id)
    assert "group 2 has moved" in hosts.raftctl("backup some.backup", 1, code=None)
    hosts.raftctl("backup all.backup", 1, 4)


def test_named_servers_place_a_group_on_some_of_them(cluster):
    addresses = dict(zip("abc", cluster.addresses(3).values(), strict=True))
    initial = ",".join(f"{name}={address}" for name, address in addresses.items())
    servers = {}
    for name, address in addresses.items():
        settings = SETTINGS | {"name": name, "initial_members": initial}
        server = raft_engine.Server(
            cluster="test", id=0, data_dir=cluster.directory / name, listen=address, settings=settings
        )
        servers[name] = cluster.enter_context(server)

    groups = [servers[name].start_group(Journal(), ["b", "c"], group=5) for name in "bc"]
    groups[0].read_barrier(timeout=SECONDS)
    assert {member.address for member in groups[0].status().members} == {addresses["b"], addresses["c"]}
    assert servers["a"].placements() == {}
    with pytest.raises(raft_engine.RaftError, match="initial_members"):
        servers["a"].start_group(Journal(), ["a", "z"], group=6)
