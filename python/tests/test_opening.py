"""Opening a node or starting a group returns with the state recovered, or raises."""

from __future__ import annotations

import asyncio
import threading

import pytest
import raft_engine
from cluster import SECONDS, until
from support import Journal, Replicas, open_leader, open_node, started


class FailingRestore(Journal):
    def restore(self, reader):
        raise LookupError("cannot read this")


@pytest.fixture
def stored(cluster):
    """Leave a directory with `a` in its snapshot, followed by `b` and `c` in its log."""
    with open_leader(cluster) as node:
        node.propose(b"a", timeout=SECONDS)
        node.snapshot(SECONDS)
        node.propose(b"b", timeout=SECONDS)
        node.propose(b"c", timeout=SECONDS)


def test_a_node_opens_with_its_state(cluster, stored):
    class Slow(Journal):
        def restore(self, reader):
            is_restoring.set()
            assert may_finish.wait(SECONDS)
            super().restore(reader)

    is_restoring, may_finish, machine = threading.Event(), threading.Event(), Slow()
    opening = started(lambda: open_node(cluster, machine) and list(machine.applied))
    assert is_restoring.wait(SECONDS)
    may_finish.set()
    assert opening.result(SECONDS) == [b"a", b"b", b"c"]


def test_a_failed_restore_fails_the_opening_and_releases_the_directory(cluster, stored):
    with pytest.raises(raft_engine.StoppedError, match="cannot read this") as caught:
        open_node(cluster, FailingRestore())
    assert isinstance(caught.value.__cause__, LookupError)
    assert open_leader(cluster).propose(b"d", timeout=SECONDS).result == b"4"


def test_a_failed_replay_fails_the_opening(cluster, stored):
    class FailingApply(Journal):
        def apply(self, commands):
            raise LookupError("cannot apply this")

    with pytest.raises(raft_engine.StoppedError, match="cannot apply this"):
        open_node(cluster, FailingApply())


def test_a_group_can_be_started_again_after_a_failed_restore(cluster, stored):
    with raft_engine.Server(cluster="test", id=1, data_dir=cluster.directory / "1", listen="127.0.0.1:0") as server:
        with pytest.raises(raft_engine.StoppedError, match="cannot read this"):
            server.start_group(FailingRestore())
        server.start_group(machine := Journal())
        assert machine.restored


def test_a_node_with_a_corrupt_entry_opens_without_its_peers(cluster):
    commands = [b"first" * 100, b"second", b"third"]
    replicas = Replicas(cluster)
    for command in commands:
        replicas.leader().propose(command, timeout=SECONDS)
        until(lambda: all(command in each.applied for each in replicas.machines.values()), "all replicas")  # noqa: B023
    for node in replicas.nodes.values():
        node.close()

    [segment] = (cluster.directory / "1").glob("segment-*")
    segment.write_bytes(segment.read_bytes().replace(b"firstfirst", b"firstFirst", 1))

    assert started(lambda: replicas.start(1)).result(SECONDS).status().damage
    replicas.start(2)
    replicas.start(3)
    until(lambda: replicas.machines[1].applied == commands, "the repair")


async def test_canceling_the_opening_interrupts_the_wait(cluster, stored, monkeypatch):
    def never_applied(group):
        is_waiting.set()
        return raft_engine.GroupStatus(**{**vars(status(group)), "applied_index": 0})

    is_waiting, status = threading.Event(), raft_engine.Group.status
    monkeypatch.setattr(raft_engine.Group, "status", never_applied)
    config = raft_engine.Config("test", 1, cluster.directory / "1", listen="127.0.0.1:0")
    opening = asyncio.ensure_future(raft_engine.Node.open(Journal(), config))
    assert await asyncio.to_thread(is_waiting.wait, SECONDS)
    opening.cancel()
    with pytest.raises(asyncio.CancelledError):
        await opening


async def coroutine(self, *arguments): ...


@pytest.mark.parametrize("name", ["restore", "validate", "upgrade"])
@pytest.mark.parametrize("method", [coroutine, lambda self, *arguments: (yield)])
def test_a_method_that_would_never_run_is_rejected(cluster, name, method):
    with pytest.raises(TypeError, match=f"{name} would never run"):
        open_node(cluster, type("Lazy", (Journal,), {name: method})())
