"""Scenarios that users of PySyncObj rely on, with replicated objects."""

from __future__ import annotations

import socket
import unittest
from typing import Any

import raft_engine
from raft_engine import Config, Dict, List, MemberRole, Replicated, Role, command
from support import SECONDS, SETTINGS, NodeTest, free_ports, until


class Sums(Replicated):
    total: int = 0
    values: List[int]
    blobs: Dict[str, bytes]

    @command
    def add(self, value: int) -> int:
        self.total += value
        self.values.append(value)
        return self.total

    @command
    def store(self, name: str, data: bytes) -> int:
        self.blobs[name] = data
        return len(data)


class Scenarios(NodeTest):
    def setUp(self):
        super().setUp()
        self.addresses = {id: f"127.0.0.1:{port}" for id, port in enumerate(free_ports(4), 1)}

    def open(self, id: int, initial_members: int = 3, join: bool = False, **settings: Any) -> Sums:
        members = {each: self.addresses[each] for each in range(1, initial_members + 1)}
        config = Config(
            "sums",
            id,
            self.folder / str(id),
            None if join else members,
            listen=self.addresses[id],
            join=[self.addresses[1]] if join else None,
            settings=SETTINGS | settings,
        )
        opened = raft_engine.open(Sums, config).__enter__()
        self.addCleanup(opened.close)
        return opened

    def leader_of(self, *all: Sums) -> Sums:
        return until(
            lambda: next((each for each in all if each.node.status().role is Role.LEADER), None), "one of them to lead"
        )

    def test_two_objects_have_the_same_state(self):
        one, two = self.open(1, 2), self.open(2, 2)
        one.add(150, timeout=SECONDS)
        two.add(200, timeout=SECONDS)
        one.read_barrier(SECONDS)
        self.assertEqual((one.total, two.total, list(one.values)), (350, 350, [150, 200]))

    def test_a_lost_leader_is_replaced_and_returns(self):
        all = {id: self.open(id) for id in (1, 2, 3)}
        all[1].add(1, timeout=SECONDS)
        lost = all[1].node.wait_for_leader(SECONDS)
        all.pop(lost).close()
        [one, two] = all.values()
        self.assertEqual(one.add(2, timeout=SECONDS), 3)
        self.assertNotEqual(two.node.wait_for_leader(SECONDS), lost)
        back = self.open(lost)
        back.read_barrier(SECONDS)
        self.assertEqual(back.total, 3)

    def test_a_long_log_is_compacted_and_restored(self):
        all = [self.open(id, snapshot_log_bytes=1 << 20) for id in (1, 2, 3)]
        for number in range(12):
            all[number % 3].store(str(number), bytes(200_000), timeout=SECONDS)
        until(lambda: all[0].node.status().snapshot, "a snapshot")
        all[0].close()
        again = self.open(1, snapshot_log_bytes=1 << 20)
        again.read_barrier(SECONDS)
        self.assertEqual(sorted(again.blobs), sorted(map(str, range(12))))

    def test_the_journal_is_applied_after_all_servers_restart(self):
        for round in (1, 2):
            all = [self.open(id) for id in (1, 2, 3)]
            self.assertEqual(all[2].add(10, timeout=SECONDS), 10 * round)
            for each in all:
                each.close()

    def test_large_commands_are_replicated(self):
        one, two = self.open(1, 2), self.open(2, 2)
        self.assertEqual(one.store("big", bytes(5 << 20), timeout=SECONDS), 5 << 20)
        two.read_barrier(SECONDS)
        self.assertEqual(len(two.blobs["big"]), 5 << 20)

    def test_members_are_added_and_removed_while_commands_run(self):
        all = {id: self.open(id, 2) for id in (1, 2)}
        all[1].add(5, timeout=SECONDS)
        all[4] = self.open(4, join=True)
        change = raft_engine.AddMember(4, self.addresses[4], role=MemberRole.LEARNER)
        self.leader_of(all[1], all[2]).node.change_members([change], timeout=SECONDS)
        self.assertEqual(all[4].add(5, timeout=SECONDS), 10)
        self.leader_of(all[1], all[2]).node.change_members([raft_engine.RemoveMember(4)], timeout=SECONDS)
        with self.assertRaises(raft_engine.RequestError) as caught:
            all[4].add(1, timeout=1)
        # The leader may take a last command before the removed server has heard of its removal.
        is_known = isinstance(caught.exception, raft_engine.NotAppliedError)
        self.assertIn(all[1].add(1, timeout=SECONDS), [11] if is_known else [11, 12])

    def test_a_leader_without_a_majority_gives_up(self):
        all = {id: self.open(id) for id in (1, 2, 3)}
        all[1].add(1, timeout=SECONDS)
        leader = all.pop(all[1].node.wait_for_leader(SECONDS))
        for other in all.values():
            other.close()
        until(lambda: leader.node.status().role is not Role.LEADER, "the leader to give up")
        with self.assertRaisesRegex(raft_engine.RequestError, "no connection to server"):
            leader.add(1, timeout=0.3)

    def test_servers_with_different_secrets_refuse_each_other(self):
        secrets = [raft_engine.generate_secret() for _ in range(2)]
        one, two = (self.open(id, 2, secret=secret) for id, secret in zip((1, 2), secrets))
        with self.assertRaises(raft_engine.NotAppliedError):
            one.add(1, timeout=1)
        self.assertEqual(two.node.status().members, ())

    def test_servers_can_use_ipv6(self):
        with socket.socket(socket.AF_INET6) as free:
            try:
                free.bind(("::1", 0))
            except OSError:
                return print("not run: servers on IPv6, because this machine has no ::1")
            port = free.getsockname()[1]
        self.addresses = {1: f"[::1]:{port}"}
        self.assertEqual(self.open(1, 1).add(1, timeout=SECONDS), 1)


if __name__ == "__main__":
    unittest.main()
