"""A read barrier that is already satisfied returns on the caller's thread, and no other barrier does."""

import asyncio

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import LEASE, STALE, at_least
from support import SETTINGS, Gated, Journal, find_leader, members_of, open_leader


def test_a_satisfied_barrier_does_not_wait_for_a_busy_state_machine(cluster):
    machine = Gated()
    machine.gate.set()
    node = open_leader(cluster, machine)
    revision = node.propose(b"a", SECONDS).revision
    node.read_barrier(STALE, SECONDS)
    node.propose(b"b", SECONDS)

    machine.gate.clear()
    blocked = node.propose_submit(b"c", SECONDS)
    until(lambda: node._requester.bridge.has_task, "apply to block")
    assert node.read_barrier(STALE, 0) == node.read_barrier(at_least(revision), 0) == revision + 1
    with pytest.raises(raft_engine.RequestError):
        node.read_barrier(at_least(revision + 2), 0.05)

    machine.gate.set()
    assert blocked.result(SECONDS).revision == node.read_barrier(at_least(revision + 2), SECONDS)


def test_a_lease_read_sees_every_write_across_transfers(cluster):
    members, settings = members_of(cluster, 3), raft_engine.GroupSettings(lease=0.9)
    nodes = {}
    for member in members:
        config = raft_engine.Config(
            "test",
            member.id,
            cluster.directory / str(member.id),
            members,
            group_settings=settings,
            settings=SETTINGS | {"election_timeout_ms": 1000},
        )
        nodes[member.id] = cluster.enter_context(raft_engine.Node(Journal(), config))

    for _ in range(6):
        leader = find_leader(nodes)
        old, new = nodes[leader], nodes[leader % 3 + 1]
        until(lambda: old.read_barrier(LEASE, SECONDS) and old._calls.try_read_barrier(LEASE, None), "a lease")
        for _ in range(20):
            assert new.propose(b"forwarded", SECONDS).revision <= old.read_barrier(LEASE, SECONDS)

        old.transfer_leadership(leader % 3 + 1, SECONDS)
        assert old._calls.try_read_barrier(LEASE, None) is None
        assert new.propose(b"after", SECONDS).revision <= old.read_barrier(LEASE, SECONDS)


def test_no_barrier_passes_after_the_state_machine_has_failed(node):
    node.propose(b"a", SECONDS)
    until(lambda: node.read_barrier(STALE, SECONDS) and node._calls.try_read_barrier(STALE, None), "a local barrier")
    with pytest.raises(raft_engine.RequestError):
        node.propose(b"fail", SECONDS)
    with pytest.raises(raft_engine.StoppedError):
        node.read_barrier(STALE, SECONDS)


def test_no_barrier_passes_after_closing(node):
    node.propose(b"a", SECONDS)
    until(lambda: node.read_barrier(STALE, SECONDS) and node._calls.try_read_barrier(STALE, None), "a local barrier")
    node.close()
    with pytest.raises(raft_engine.ClosedError):
        node.read_barrier(STALE, SECONDS)


async def test_a_task_that_polls_with_barriers_lets_the_others_run(node):
    first = (await node.aio.propose(b"a", SECONDS)).revision
    for _ in range(10):
        await node.aio.read_barrier(STALE, SECONDS)

    other = asyncio.create_task(node.aio.propose(b"b", SECONDS))
    async with asyncio.timeout(SECONDS):
        for _ in range(10_000_000):
            if await node.aio.read_barrier(STALE, SECONDS) > first:
                break
        else:
            pytest.fail("the other task never ran")
    await other
