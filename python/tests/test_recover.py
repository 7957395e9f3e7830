"""Recovering a group from the loss of its quorum."""

from __future__ import annotations

import shutil
import time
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

    def test_a_recovery_ends_sessions_and_obeys_a_floor(self):
        ports = free_ports(2)
        members = [raft_engine.Member(id, f"127.0.0.1:{port}") for id, port in enumerate(ports, 1)]
        nodes = [self.node(id=member.id, members=members) for member in members]
        session = nodes[0].open_session(SECONDS)
        old = nodes[0].propose(b"old", timeout=SECONDS, key=session.next_key()).revision
        for node in nodes:
            node.close()
        (group,) = recover.inspect(self.folder / "1").groups
        last = (group.last_term, group.last_index)
        recover.recover(self.folder / "1", cluster="test", server=1, group=1, last=last, revision_floor=1 << 52)

        alone = self.node(id=1, members=members)
        self.assertEqual(alone.propose(b"new", timeout=SECONDS).revision, (1 << 52) + 1)
        with self.assertRaises(errors.SessionExpiredError):
            alone.propose(b"again", timeout=SECONDS, key=session.next_key())
        with self.assertRaises(errors.CompactedError):
            alone.read_barrier(raft_engine.at_least(old), SECONDS)

    def test_a_new_group_begins_at_the_clock(self):
        before = time.time_ns() // 1000
        node = self.node()
        revision = node.propose(b"old", timeout=SECONDS).revision
        self.assertTrue(before < revision < time.time_ns() // 1000)
        node.close()
        shutil.rmtree(self.folder / "1")
        with self.assertRaises(errors.CompactedError):
            self.node().read_barrier(raft_engine.at_least(revision), SECONDS)

    def test_a_new_group_with_the_same_revisions_knows_no_old_session(self):
        sessions = []
        for _ in range(2):
            node = self.node(revision_floor=1 << 52)
            sessions.append(node.open_session(SECONDS))
            self.assertEqual(node.propose(b"a", timeout=SECONDS, key=sessions[-1].next_key()).revision, (1 << 52) + 2)
            for old in sessions[:-1]:
                with self.assertRaises(errors.SessionExpiredError):
                    node.propose(b"b", timeout=SECONDS, key=old.next_key())
            node.close()
            shutil.rmtree(self.folder / "1")

    def test_a_folder_without_a_server_is_refused(self):
        with self.assertRaises(errors.RecoveryError):
            recover.inspect(self.folder)
        with self.assertRaises(errors.OpenError):
            recover.inspect(self.folder / "missing")
        self.assertEqual(list(self.folder.iterdir()), [])

    def test_a_copy_is_refused_until_its_group_is_recovered(self):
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
        found = recover.inspect(data)
        group = found.groups[0]
        recover.recover(data, cluster=found.cluster, server=3, group=group.group, last=(group.last_term, group.last_index))
        self.assertIsNone(recover.inspect(data).refused)
        node = self.node(id=3, members=members)
        until(lambda: node.status().leader == 3, "server 3 to lead")
        self.assertIsNone(node.status().stopped)


if __name__ == "__main__":
    unittest.main()
