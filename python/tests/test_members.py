"""Membership changes and leadership transfers, with several servers in one process."""

from __future__ import annotations

import asyncio
import unittest

import raft_engine
from raft_engine import AddMember, MemberRole, RemoveMember, SetSettings
from support import SECONDS, SETTINGS, Journal, NodeTest, find_leader, free_ports, until


class Members(NodeTest):
    def setUp(self):
        super().setUp()
        self.addresses = {id: f"127.0.0.1:{port}" for id, port in enumerate(free_ports(4), 1)}
        self.machines = {}
        self.nodes = {}
        for id in (1, 2):
            self.start(id)

    def start(self, id):
        """Start a server. Servers 1 and 2 bootstrap the group, the others join it."""
        is_initial_member = id <= 2
        initial_members = [raft_engine.Member(each, self.addresses[each], priority=3 - each) for each in (1, 2)]
        self.machines[id] = Journal()
        config = raft_engine.Config(
            cluster="test",
            id=id,
            data_dir=self.folder / str(id),
            listen=self.addresses[id],
            members=initial_members if is_initial_member else None,
            group_settings=raft_engine.GroupSettings(lease=0.2) if is_initial_member else None,
            join=None if is_initial_member else ["127.0.0.1:1", self.addresses[1], self.addresses[2]],
            settings=SETTINGS | {"election_timeout_ms": 1000},
        )
        self.nodes[id] = raft_engine.Node(self.machines[id], config)
        self.addCleanup(self.nodes[id].close)

    def lead(self):
        return self.nodes[find_leader(self.nodes)]

    def change(self, *changes):
        """Change members on the leader. Try again if the leader changed."""

        def attempt():
            try:
                return self.lead().change_members(changes, timeout=SECONDS)
            except (raft_engine.NotLeaderError, raft_engine.BusyError):
                return None

        return until(attempt, "the change")

    def refuse(self, *changes):
        """Check that the leader refuses an invalid change."""

        def attempt():
            try:
                self.lead().change_members(changes, timeout=SECONDS)
            except (raft_engine.NotLeaderError, raft_engine.BusyError):
                return None
            except raft_engine.InvalidRequestError:
                return True
            raise AssertionError(f"the leader made the change {changes}")

        until(attempt, "the refusal")

    def test_a_server_joins_and_another_one_leaves(self):
        self.lead().propose_many([b"a", b"b"], timeout=SECONDS)
        self.start(3)
        self.assertIs(self.nodes[3].status().role, raft_engine.Role.BOOTSTRAPPING)
        self.change(AddMember(3, self.addresses[3], b"third", priority=7))
        number = self.lead().propose(b"c", timeout=SECONDS).revision
        self.nodes[3].read_barrier(raft_engine.at_least(number), SECONDS)
        self.assertEqual(self.machines[3].applied, [b"a", b"b", b"c"])
        status = self.nodes[3].status()
        self.assertEqual([member.id for member in status.members], [1, 2, 3])
        self.assertEqual(status.members[2], raft_engine.Member(3, self.addresses[3], b"third", priority=7))
        self.assertEqual(
            (status.highest_id, status.change, status.outgoing_voters, status.removed), (3, None, (), None)
        )
        self.assertEqual(status.members[0].priority, 2)

        leader = self.lead()
        gone = next(id for id, node in self.nodes.items() if node is leader)
        self.change(RemoveMember(gone))
        until(lambda: self.nodes[gone].status().removed, "the removed server to notice it")
        until(
            lambda: any(each.kind is raft_engine.EventKind.REMOVED for each in self.machines[gone].events), "an event"
        )
        self.nodes.pop(gone).close()
        number = self.lead().propose(b"d", timeout=SECONDS).revision
        for id, node in self.nodes.items():
            node.read_barrier(raft_engine.at_least(number), SECONDS)
            self.assertEqual(self.machines[id].applied, [b"a", b"b", b"c", b"d"])

        # A restart with the same arguments continues.
        self.nodes.pop(3).close()
        self.start(3)
        self.nodes[3].read_barrier(raft_engine.at_least(number), SECONDS)
        self.assertEqual(self.machines[3].applied, [b"a", b"b", b"c", b"d"])
        self.refuse(AddMember(gone, self.addresses[4]))  # An id is never used again.

    def test_a_leadership_transfer_loses_no_commands(self):
        leader = self.lead()
        first = next(id for id, node in self.nodes.items() if node is leader)
        leader.propose(b"a", timeout=SECONDS)
        leader.transfer_leadership(3 - first, timeout=SECONDS)
        self.assertEqual(leader.status().leader, 3 - first)
        self.assertIsNone(leader.status().transferring_to)
        self.lead().propose(b"b", timeout=SECONDS)
        self.lead().transfer_leadership(timeout=SECONDS)
        self.assertIs(self.lead(), leader)
        self.assertEqual(leader.propose(b"c", timeout=SECONDS).result, b"3")
        with self.assertRaises(raft_engine.InvalidRequestError):
            leader.transfer_leadership(77, timeout=SECONDS)
        with self.assertRaises(raft_engine.NotLeaderError):
            self.nodes[3 - first].transfer_leadership(timeout=SECONDS)
        with self.assertRaises(raft_engine.InvalidRequestError):
            leader.cancel_transfer(timeout=SECONDS)
        with self.assertRaises(raft_engine.NotLeaderError):
            self.nodes[3 - first].cancel_transfer(timeout=SECONDS)

    def test_invalid_changes_are_refused(self):
        self.lead()
        self.refuse(RemoveMember(9))
        self.refuse(SetSettings(raft_engine.GroupSettings(lease=9.0)))
        with self.assertRaises(TypeError):
            self.lead().change_members(["add"])
        with self.assertRaises(ValueError):
            self.lead().change_members([RemoveMember(1)], timeout=-1.0)
        with self.assertRaises(raft_engine.InvalidRequestError):
            self.lead().cancel_change(timeout=SECONDS)

    def test_a_change_is_given_up_if_the_new_server_is_down(self):
        with self.assertRaises(raft_engine.DeadlineExceededError) as caught:
            self.lead().change_members([AddMember(4, self.addresses[4])], timeout=2.0)
        self.assertTrue(caught.exception.retriable)

    def test_leases_work_and_settings_can_be_changed(self):
        leader = self.lead()
        settings = leader.status().settings
        self.assertEqual(settings, raft_engine.GroupSettings(lease=0.2))
        number = leader.propose(b"a", timeout=SECONDS).revision
        self.assertGreaterEqual(self.lead().read_barrier(raft_engine.LEASE, SECONDS), number)
        self.assertEqual(self.lead().query(b"a", raft_engine.LEASE, SECONDS), b"1")
        self.change(SetSettings(raft_engine.GroupSettings(max_sessions=5)))
        self.assertEqual(self.lead().status().settings, raft_engine.GroupSettings(max_sessions=5))
        self.assertEqual(self.lead().query(b"a", raft_engine.LEASE, SECONDS), b"1")

    def test_the_wall_time_can_be_reset(self):
        self.change(raft_engine.ResetWallTime())
        self.lead().propose(b"a", timeout=SECONDS)
        self.assertIsNone(self.lead().status().wall_time_fault)

    def test_a_change_can_be_cancelled(self):
        self.lead().propose(b"a", timeout=SECONDS)
        self.start(3)
        leader = self.lead()

        async def run():
            learner = AddMember(3, self.addresses[3], role=MemberRole.LEARNER)
            self.assertGreater(await leader.aio.change_members([learner], timeout=SECONDS), 0)
            waits = asyncio.create_task(leader.aio.change_members([AddMember(4, self.addresses[4])]))
            await asyncio.sleep(0)  # The task runs, and makes its request.
            self.assertGreater(await leader.aio.cancel_change(SECONDS), 0)
            with self.assertRaises(raft_engine.RequestCancelledError):
                await waits
            self.assertIsNone(await leader.aio.transfer_leadership(timeout=SECONDS))

        asyncio.run(run())
        status = until(
            lambda: (status := self.lead().status()).followers.get(3) and status, "the leader to hear from the learner"
        )
        self.assertIs(status.members[2].role, MemberRole.LEARNER)

    def test_contradicting_start_arguments_are_refused(self):
        server = self.nodes[1].server
        initial_members = [raft_engine.Member(1, self.addresses[1])]
        with self.assertRaises(ValueError):
            server.start_group(Journal(), initial_members, 2, join=["127.0.0.1:1"])
        with self.assertRaises(ValueError):
            server.start_group(Journal(), group=2, group_settings=raft_engine.GroupSettings(), join=["127.0.0.1:1"])
        with self.assertRaises(ValueError):
            server.start_group(Journal(), [raft_engine.Member(1, "a:1", role=MemberRole.LEARNER)], 2)


if __name__ == "__main__":
    unittest.main()
