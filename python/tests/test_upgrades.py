"""Tests state machine versions and backups."""

import asyncio

import pytest
import raft_engine
from cluster import SECONDS, until
from support import open_leader, open_node


class Versioned(raft_engine.StateMachine):
    """Responds to each command with a history of the versions passed to its callbacks."""

    def __init__(self, oldest, current):
        self.versions, self.history = (oldest, current), b""

    def oldest_version(self):
        return self.versions[0]

    def version(self):
        return self.versions[1]

    def apply_command(self, command):
        self.history += b"apply %d;" % command.version
        return self.history

    def upgrade(self, to, revision):
        self.history += b"upgrade %d;" % to

    def snapshot(self):
        return b""

    def restore(self, reader):
        self.history = b"restore %d;" % reader.version


def with_snapshot_of_version_1(cluster):
    with open_leader(cluster, Versioned(0, 1)) as node:
        node.propose(b"", timeout=SECONDS)
        node.snapshot(timeout=SECONDS)


def test_upgrades_advance_one_version_at_a_time(cluster):
    with_snapshot_of_version_1(cluster)
    node = open_leader(cluster, Versioned(1, 3))
    until(lambda: node.status().version == 3, "version 3")
    assert node.propose(b"", timeout=SECONDS).result == b"restore 1;upgrade 2;upgrade 3;apply 3;"


@pytest.mark.parametrize(("limit", "version"), [(1, 1), ("off", 2)])
def test_a_snapshot_before_the_first_command_knows_the_version(cluster, limit, version):
    machine, calls = Versioned(0, 2), []
    machine.set_group_version = calls.append
    machine.snapshot = lambda: calls.append("snapshot") or b""
    open_leader(cluster, machine, version_limit=limit).snapshot(timeout=SECONDS)
    assert calls == [version, "snapshot"]


def test_an_exception_in_set_group_version_stops_the_group(cluster):
    with_snapshot_of_version_1(cluster)
    machine = Versioned(0, 1)
    machine.set_group_version = lambda version: 1 // 0
    with pytest.raises(raft_engine.StoppedError, match="ZeroDivisionError"):
        open_node(cluster, machine)


def test_a_command_can_specify_a_min_version(cluster):
    port = cluster.address()
    node = open_leader(cluster, Versioned(0, 1), client_listen=port)
    with raft_engine.Client("test", [port]) as client:
        for proposer in (node, node.session(), client):
            with pytest.raises(raft_engine.VersionTooLowError, match="current version 1"):
                proposer.propose(b"", SECONDS, min_version=2)
            with pytest.raises(raft_engine.VersionTooLowError):
                asyncio.run(proposer.aio.propose(b"", SECONDS, min_version=2))
            last = proposer.propose(b"", SECONDS, min_version=1)
    assert last.result == b"apply 1;" * 3


@pytest.mark.parametrize(("versions", "why"), [((0, 0), "needs version 1"), ((2, 3), "continue from version 1")])
def test_a_state_machine_must_support_the_group_version_to_start(cluster, versions, why):
    with_snapshot_of_version_1(cluster)
    with pytest.raises(raft_engine.StartError, match=why):
        open_node(cluster, Versioned(*versions))


def test_an_upgrade_that_fails_stops_the_group(cluster):
    with_snapshot_of_version_1(cluster)
    machine = Versioned(0, 2)
    machine.upgrade = lambda to, revision: 1 // 0
    node = open_node(cluster, machine, version_limit=1)
    node.server.set({"version_limit": "off"})
    until(lambda: "ZeroDivisionError" in (node.status().stopped or ""), "the group to stop")


def test_a_backup_includes_the_last_command_and_does_not_overwrite_files(cluster):
    node, path = open_leader(cluster), cluster.directory / "backup"
    assert node.propose(b"kept", timeout=SECONDS).revision == node.backup(path, SECONDS)
    assert b"kept" in path.read_bytes()
    with pytest.raises(FileExistsError):
        node.backup(path, SECONDS)


class Stored(Versioned):
    """Has application-managed state, which stores the revision of a command but not that of an upgrade."""

    revision = 0

    def applied_revision(self):
        return self.revision

    def apply_command(self, command):
        self.revision = command.revision
        return super().apply_command(command)


def snapshot_after(node, revision):
    until(lambda: node.status().applied_revision > revision, "a later revision")
    index = node.status().applied_index

    def is_taken():
        return node.status().snapshot_index >= index or node.snapshot(timeout=SECONDS)

    until(is_taken, "a snapshot", despite=raft_engine.BusyError)


def test_a_database_with_every_command_is_not_restored(cluster):
    machine = Stored(1, 1)
    with open_leader(cluster, machine) as node:
        node.session().propose(b"", timeout=SECONDS)
        snapshot_after(node, machine.revision)

    machine.versions = (1, 2)
    with open_leader(cluster, machine) as node:
        until(lambda: node.status().version == 2 and b"upgrade" in machine.history, "version 2")
        snapshot_after(node, machine.revision)
    assert machine.history == b"apply 1;upgrade 2;"

    machine.history, earlier = b"", machine.revision
    with open_leader(cluster, machine) as node:
        assert node.propose(b"", timeout=SECONDS).result == b"upgrade 2;apply 2;"
        snapshot_after(node, earlier)

    machine.revision = earlier
    assert open_leader(cluster, machine).propose(b"", timeout=SECONDS).result == b"restore 2;apply 2;"
