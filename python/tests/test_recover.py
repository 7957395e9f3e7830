"""Recovering a group from the loss of its quorum."""

from __future__ import annotations

import shutil
import unittest

import raft_engine
from raft_engine import errors, recover
from support import SECONDS, Journal, NodeTest, free_ports, until


class Recover(NodeTest):
    def test_one_remaining_server_continues_alone(self):
        ports = free_ports(3)
        members = [raft_engine.Member(id, f"127.0.0.1:{port}") for id, port in enumerate(ports, 1)]
        nodes = [self.node(id=member.id, members=members) for member in members]
        leader = nodes[nodes[0].wait_for_leader(timeout=SECONDS) - 1]
        number = leader.propose(b"kept", timeout=SECONDS).revision
        until(lambda: all(node.status().applied_revision >= number for node in nodes), "all servers to apply the command")
        data = [self.folder / str(member.id) for member in members]
        with self.assertRaises(errors.DirectoryLockedError):
            recover.inspect(data[2])
        for node in nodes:
            node.close()

        found = recover.inspect(data[2])
        self.assertEqual((found.cluster, found.server), ("test", 3))
        (group,) = found.groups
        self.assertEqual((group.voters, group.recovered), ((1, 2, 3), False))
        wanted = {"cluster": "test", "server": 3, "group": group.group}
        with self.assertRaisesRegex(errors.RecoveryError, f"{group.last_term}:{group.last_index}"):
            recover.recover(data[2], **wanted, last=(group.last_term, group.last_index - 1))
        self.assertEqual(recover.inspect(data[2]), found)

        recover.recover(data[2], **wanted, last=(group.last_term, group.last_index))
        (after,) = recover.inspect(data[2]).groups
        self.assertEqual((after.voters, after.recovered, after.last_index), ((3,), True, group.last_index + 1))
        self.assertNotEqual(after.lineage, group.lineage)

        machine = Journal()
        alone = self.node(machine, id=3, members=members)
        self.assertEqual(alone.wait_for_leader(timeout=SECONDS), 3)
        self.assertGreater(alone.propose(b"new", timeout=SECONDS).revision, number)
        self.assertEqual(machine.applied, [b"kept", b"new"])

    def test_a_folder_without_a_server_is_refused(self):
        with self.assertRaises(errors.RecoveryError):
            recover.inspect(self.folder)
        with self.assertRaises(errors.OpenError):
            recover.inspect(self.folder / "missing")
        self.assertEqual(list(self.folder.iterdir()), [])

    def test_a_copy_is_refused_until_its_operator_reopens_it(self):
        ports = free_ports(3)
        members = [raft_engine.Member(id, f"127.0.0.1:{port}") for id, port in enumerate(ports, 1)]
        nodes = [self.node(id=member.id, members=members) for member in members]
        nodes[0].wait_for_leader(timeout=SECONDS)
        data, copy = self.folder / "3", self.folder / "copy"
        nodes[2].close()
        shutil.copytree(data, copy)
        node = self.node(id=3, members=members)
        number = nodes[0].propose(b"later", timeout=SECONDS).revision
        until(lambda: node.status().applied_revision >= number, "server 3 to come back")
        node.close()
        shutil.rmtree(data)
        copy.rename(data)

        node = self.node(id=3, members=members)
        until(lambda: node.status().stopped, "the copy to be refused")
        node.close()
        self.assertIn("is a copy", recover.inspect(data).refused)
        with self.assertRaises(errors.RaftError):
            self.node(id=3, members=members)
        recover.reopen(data)
        self.assertIsNone(recover.inspect(data).refused)
        node = self.node(id=3, members=members)
        until(lambda: node.status().leader, "server 3 to follow a leader")
        self.assertIsNone(node.status().stopped)


if __name__ == "__main__":
    unittest.main()
