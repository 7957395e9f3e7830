"""Consistency checks in a group of three servers in one process."""

from __future__ import annotations

import hashlib

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import CheckResult, DigestAnswer
from support import Journal, Replicas, find_leader


class Hashed(Journal):
    """A journal with a digest. Set `skew` to bytes to alter the digest, or to any other value to return that value."""

    def __init__(self) -> None:
        super().__init__()
        self.skew: object = b""

    def digest(self):
        if not isinstance(self.skew, bytes):
            return self.skew
        return hashlib.sha256(b"\0".join(self.applied) + self.skew).digest()


@pytest.fixture
def group(cluster):
    return Replicas(cluster, Hashed, consistency_check_interval_ms="off")


def check_consistency(group, timeout=60.0):
    """Request a consistency check from the leader, retrying if the leader changes."""
    transient = (raft_engine.NotLeaderError, raft_engine.BusyError, raft_engine.UnknownOutcomeError)
    return until(lambda: group.leader().check_consistency(timeout), "a consistency check", despite=transient)


def test_replicas_with_equal_states_agree(group):
    group.leader().propose(b"a", SECONDS)
    check = check_consistency(group)
    assert check.result is CheckResult.AGREED
    assert check.index > 0
    digest = hashlib.sha256(b"a").digest()
    answers = [(each.server, each.digest, each.differs) for each in check.replicas]
    assert answers == [(id, digest, False) for id in (1, 2, 3)]
    assert len({each.sessions for each in check.replicas}) == 1


def test_a_diverged_replica_stops_and_the_others_continue(group):
    wrong = find_leader(group.nodes) % 3 + 1
    group.machines[wrong].skew = b"!"
    check = check_consistency(group)
    assert check.result is CheckResult.DIVERGED
    assert [each.server for each in check.replicas if each.differs] == [wrong]

    until(lambda: group.nodes[wrong].status().diverged, "the diverged replica to stop")
    status = group.nodes[wrong].status()
    assert (status.diverged, status.consistency_check) == (check.index, check)
    assert str(check.index) in status.stopped
    for machine in group.machines.values():
        [event] = until(
            lambda: [each for each in machine.events if each.kind is raft_engine.EventKind.DIVERGED], "an event"
        )
        assert event.check == check

    group.leader().propose(b"b", SECONDS)
    assert group.leader().status().diverged is None
    check = check_consistency(group, 0.1)
    assert check.result is CheckResult.AGREED
    assert check.replicas[wrong - 1].answer is DigestAnswer.MISSING


def test_a_replica_without_a_digest_is_not_compared(group):
    find_leader(group.nodes)
    group.machines[1].skew = None
    group.machines[2].skew = b"x".hex  # Not bytes, so the engine emits a warning.
    check = check_consistency(group)
    assert check.result is CheckResult.UNDECIDED
    assert [each.answer for each in check.replicas[:2]] == [DigestAnswer.UNABLE] * 2
    assert check.replicas[0].digest is None
    until(lambda: any("`digest` must return bytes" in each.message for each in group.machines[2].events), "a warning")


def test_a_negative_timeout_is_rejected(group):
    with pytest.raises(ValueError):
        group.nodes[1].check_consistency(-1.0)


async def test_only_the_leader_checks_consistency(group):
    leader = find_leader(group.nodes)
    follower = group.nodes[leader % 3 + 1]
    check = await group.nodes[leader].aio.check_consistency(SECONDS)
    assert check.result is CheckResult.AGREED
    with pytest.raises(raft_engine.NotLeaderError):
        await follower.aio.check_consistency()
