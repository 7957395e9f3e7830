"""Comparing the replicas of a group of three servers in one process."""

from __future__ import annotations

import asyncio
import hashlib
import unittest

import raft_engine
from raft_engine import DigestAnswer, CheckResult
from support import SECONDS, Journal, NodeTest, find_leader, free_ports, until


class Hashed(Journal):
    """A journal with a digest. A test sets `skew` to make the digest wrong, or to return something else."""

    def __init__(self) -> None:
        super().__init__()
        self.skew: object = b""

    def digest(self):
        if not isinstance(self.skew, bytes):
            return self.skew
        return hashlib.sha256(b"\0".join(self.applied) + self.skew).digest()


class Digests(NodeTest):
    def setUp(self):
        super().setUp()
        members = [raft_engine.Member(id, f"127.0.0.1:{port}") for id, port in enumerate(free_ports(3), 1)]
        self.machines = {id: Hashed() for id in (1, 2, 3)}
        self.nodes = {id: self.node(self.machines[id], id, members) for id in (1, 2, 3)}

    def leader_node(self):
        return self.nodes[find_leader(self.nodes)]

    def compare(self, timeout=60.0):
        """Compare the replicas. Try again if the leader changed."""

        def attempt():
            try:
                return self.leader_node().check_consistency(timeout)
            except (raft_engine.NotLeaderError, raft_engine.BusyError, raft_engine.UnknownOutcomeError):
                return None

        return until(attempt, "a consistency check")

    def test_replicas_with_equal_states_agree(self):
        self.leader_node().propose(b"a", SECONDS)
        check = self.compare()
        self.assertIs(check.result, CheckResult.AGREED)
        self.assertGreater(check.index, 0)
        digest = hashlib.sha256(b"a").digest()
        answers = [(each.server, each.digest, each.differs) for each in check.replicas]
        self.assertEqual(answers, [(id, digest, False) for id in (1, 2, 3)])
        self.assertEqual(len({each.sessions for each in check.replicas}), 1)

    def test_a_replica_that_differs_stops_and_the_others_continue(self):
        wrong = find_leader(self.nodes) % 3 + 1
        self.machines[wrong].skew = b"!"
        check = self.compare()
        self.assertIs(check.result, CheckResult.DIVERGED)
        self.assertEqual([each.server for each in check.replicas if each.differs], [wrong])
        until(lambda: self.nodes[wrong].status().diverged, "the stop of the replica that differs")
        status = self.nodes[wrong].status()
        self.assertEqual((status.diverged, status.consistency_check), (check.index, check))
        self.assertIn(str(check.index), status.stopped)
        for machine in self.machines.values():
            [event] = until(
                lambda: [each for each in machine.events if each.kind is raft_engine.EventKind.DIVERGED], "an event"
            )
            self.assertEqual(event.check, check)

        self.leader_node().propose(b"b", SECONDS)
        self.assertIsNone(self.leader_node().status().diverged)
        check = self.compare(0.1)
        self.assertIs(check.result, CheckResult.AGREED)
        self.assertIs(check.replicas[wrong - 1].answer, DigestAnswer.MISSING)

    def test_a_replica_without_a_digest_is_not_compared(self):
        find_leader(self.nodes)
        self.machines[1].skew = None
        self.machines[2].skew = b"x".hex  # Not bytes. The engine warns of it.
        check = self.compare()
        self.assertIs(check.result, CheckResult.UNDECIDED)
        self.assertEqual([each.answer for each in check.replicas[:2]], [DigestAnswer.UNABLE] * 2)
        self.assertIsNone(check.replicas[0].digest)
        until(lambda: any("`digest` must give bytes" in each.message for each in self.machines[2].events), "a warning")

    def test_a_negative_time_is_refused(self):
        with self.assertRaises(ValueError):
            self.nodes[1].check_consistency(-1.0)

    def test_only_the_leader_compares(self):
        leader = find_leader(self.nodes)
        follower = self.nodes[leader % 3 + 1]

        async def run():
            check = await self.nodes[leader].aio.check_consistency(SECONDS)
            self.assertIs(check.result, CheckResult.AGREED)
            with self.assertRaises(raft_engine.NotLeaderError):
                await follower.aio.check_consistency()

        asyncio.run(run())


if __name__ == "__main__":
    unittest.main()
