"""A group of three servers in one process."""

from __future__ import annotations

import unittest

import raft_engine
from support import SECONDS, Journal, NodeTest, find_leader, free_ports


class Cluster(NodeTest):
    def setUp(self):
        super().setUp()
        ports = free_ports(3)
        self.members = [raft_engine.Member(id, f"127.0.0.1:{port}", b"%d" % id) for id, port in enumerate(ports, 1)]
        self.machines = {}
        self.nodes = {member.id: self.start(member.id) for member in self.members}

    def start(self, id, **settings):
        self.machines[id] = Journal()
        return self.node(self.machines[id], id, self.members, election_timeout_ms=1000, **settings)

    def test_all_replicas_apply_the_same_commands(self):
        leader = find_leader(self.nodes)
        last = self.nodes[leader].propose_many([b"%d" % number for number in range(100)], timeout=SECONDS)[-1]
        for id, node in self.nodes.items():
            node.read_barrier(raft_engine.at_least(last.revision), SECONDS)
            self.assertEqual(self.machines[id].applied, self.machines[1].applied)
            self.assertEqual(node.status().members, tuple(self.members))

    def test_a_follower_forwards_proposals_and_reads(self):
        id = find_leader(self.nodes) % 3 + 1
        follower = self.nodes[id]
        follower.wait_for_leader(SECONDS)
        applied = follower.propose(b"x", timeout=SECONDS)
        self.assertEqual(self.machines[id].applied, [b"x"], "the command is applied where it was proposed")
        self.assertGreaterEqual(follower.read_barrier(timeout=SECONDS), applied.revision)

    def test_a_follower_that_does_not_forward_names_the_leader(self):
        id = find_leader(self.nodes) % 3 + 1
        self.nodes[id].close()
        follower = self.nodes[id] = self.start(id, forwarding="off")
        leader = follower.wait_for_leader(SECONDS)
        for request in (lambda: follower.propose(b"x", timeout=SECONDS), lambda: follower.read_barrier(timeout=SECONDS)):
            with self.assertRaises(raft_engine.NotLeaderError) as caught:
                request()
            self.assertEqual(caught.exception.leader, leader)

    def test_a_new_leader_has_everything_that_was_acknowledged(self):
        first = find_leader(self.nodes)
        self.nodes[first].propose_many([b"a", b"b"], timeout=SECONDS)
        self.nodes.pop(first).close()
        second = find_leader(self.nodes)
        number = self.nodes[second].propose(b"c", timeout=SECONDS).revision
        self.nodes[first] = self.start(first)
        self.nodes[first].read_barrier(raft_engine.at_least(number), SECONDS)
        self.assertEqual(self.machines[first].applied, [b"a", b"b", b"c"])


if __name__ == "__main__":
    unittest.main()
