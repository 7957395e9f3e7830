"""Sessions: a command that is proposed again is applied once, and has the result of the first time."""

from __future__ import annotations

import asyncio

import pytest
import raft_engine
from cluster import SECONDS
from raft_engine import PortableSession, SessionKey
from support import Journal, Replicas, find_leader, members_of, open_leader, open_node


# ---- Keys ----


def test_a_retry_is_not_applied_again(node, machine):
    session = node.open_session(SECONDS)
    first, second = session.next_key(), session.next_key()
    one = node.propose(b"a", SECONDS, key=first)
    assert node.propose(b"a", SECONDS, key=first) == one
    completions = node.propose_many([b"b", b"a", b"c", b"b"], SECONDS, keys=[second, first, None, second])
    assert [completion.result for completion in completions] == [b"2", b"1", b"3", b"2"]
    assert completions[3] == completions[0]
    assert node.propose_submit(b"b", key=second).result(SECONDS) == completions[0]
    assert machine.applied == [b"a", b"b", b"c"]

    session.answered(second.sequence)
    third = session.next_key()
    assert third == SessionKey(session.id, 3, 3)
    node.propose(b"d", SECONDS, key=third)
    with pytest.raises(raft_engine.ReplyForgottenError) as forgotten:
        node.propose(b"a", SECONDS, key=first)
    assert not isinstance(forgotten.value, (raft_engine.NotAppliedError, raft_engine.UnknownOutcomeError))
    node.renew_session(session.id, SECONDS)
    node.close_session(session.id, SECONDS)
    node.close_session(session.id, SECONDS)
    for call in (lambda: node.renew_session(session.id, SECONDS), lambda: node.propose(b"d", SECONDS, key=third)):
        with pytest.raises(raft_engine.SessionExpiredError) as caught:
            call()
        assert isinstance(caught.value, raft_engine.UnknownOutcomeError)
        assert not caught.value.retriable
    assert machine.applied == [b"a", b"b", b"c", b"d"]


def test_a_session_survives_a_restart(cluster, node):
    session = node.open_session(SECONDS)
    before, after = session.next_key(), session.next_key()
    node.propose(b"a", SECONDS, key=before)
    node.snapshot(SECONDS)
    node.propose(b"b", SECONDS, key=after)
    node.close()
    machine = Journal()
    node = open_leader(cluster, machine)
    assert node.propose(b"b", SECONDS, key=after).result == b"2"
    assert node.propose(b"a", SECONDS, key=before).result == b"1"
    assert machine.applied == [b"a", b"b"]


def test_a_batch_needs_a_key_for_each_proposal(node):
    key = PortableSession(1).next_key()
    with pytest.raises(ValueError):
        node.propose_many([b"a", b"b"], SECONDS, keys=[key])
    with pytest.raises(raft_engine.SessionExpiredError):
        node.propose(b"a", SECONDS, key=key)


def test_an_invalid_key_is_refused(node, machine):
    session = node.open_session(SECONDS).id
    for wrong in (
        SessionKey(session, 0, 0),
        SessionKey(session, 7, 0),
        SessionKey(session, 1025, 1),
        SessionKey(0, 1, 1),
    ):
        with pytest.raises(raft_engine.InvalidSequenceError) as caught:
            node.propose(b"a", SECONDS, key=wrong)
        assert isinstance(caught.value, (raft_engine.NotAppliedError, ValueError))
        with pytest.raises(raft_engine.InvalidSequenceError):
            node.propose_many_submit([b"b", b"a"], keys=[None, wrong])
    assert machine.applied == []


def test_a_late_command_is_applied_or_abandoned(node, machine):
    session = node.open_session(SECONDS).id
    sequences = range(3, 1025)
    node.propose_many([b"x"] * 1022, SECONDS, keys=[SessionKey(session, sequence, 1) for sequence in sequences])
    assert node.propose(b"first", SECONDS, key=SessionKey(session, 1, 1)).result == b"1023"
    node.propose(b"x", SECONDS, key=SessionKey(session, 1025, 3))
    with pytest.raises(raft_engine.ReplyForgottenError):
        node.propose(b"first", SECONDS, key=SessionKey(session, 1, 1))
    with pytest.raises(raft_engine.AbandonedError):
        node.propose(b"second", SECONDS, key=SessionKey(session, 2, 1))
    assert (len(machine.applied), machine.applied.count(b"second")) == (1024, 0)


# ---- Session objects ----


def test_each_command_is_applied_once_and_in_order(node, machine):
    session = node.session()
    assert session.propose(b"a", SECONDS).result == b"1"
    assert session.propose_submit(b"b").result(SECONDS).result == b"2"
    results = session.propose_many([b"c", b"d"], SECONDS)
    results += [future.result(SECONDS) for future in session.propose_many_submit([b"e", b"f"])]
    assert [applied.result for applied in results] == [b"3", b"4", b"5", b"6"]
    assert machine.applied == [b"a", b"b", b"c", b"d", b"e", b"f"]

    async def run():
        first = await session.aio.propose(b"g", SECONDS)
        return [first, *await session.aio.propose_many([b"h"], SECONDS)]

    assert [applied.result for applied in asyncio.run(run())] == [b"7", b"8"]


def test_commands_survive_the_death_of_the_leader(cluster):
    group = Replicas(cluster)
    nodes, machines = group.nodes, group.machines
    leader = find_leader(nodes)
    [follower, other] = [id for id in nodes if id != leader]
    session = nodes[follower].session()
    commands = [b"%d" % number for number in range(3000)]
    futures = [session.propose_submit(command) for command in commands[:1000]]
    nodes[leader].close()
    futures += [session.propose_submit(command) for command in commands[1000:]]
    results = [int(future.result(SECONDS).result) for future in futures]
    assert sorted(results) == list(range(1, 3001))
    nodes[other].read_barrier(timeout=SECONDS)
    assert sorted(machines[other].applied, key=int) == commands


def test_a_command_that_was_never_proposed_is_not_applied(cluster):
    # The second server is never started, so the group never opens a session.
    node = open_node(cluster, members=members_of(cluster, 2))
    with pytest.raises(raft_engine.BootstrappingError):
        node.session().propose(b"a", 1)  # The group must have refused it once by then, also on a busy machine.
    assert isinstance(node.session().propose_submit(b"a", 0.05).exception(SECONDS), raft_engine.NotAppliedError)
