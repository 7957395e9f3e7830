"""Sessions: a command that is proposed again is applied once, and has the result of the first time."""

from __future__ import annotations

import asyncio
import unittest

import raft_engine
from raft_engine import PortableSession, SessionKey
from support import SECONDS, Journal, NodeTest, find_leader, free_ports


class Sessions(NodeTest):
    def test_a_retry_is_not_applied_again(self):
        machine = Journal()
        node = self.leader(machine)
        session = node.open_session(SECONDS)
        first, second = session.next_key(), session.next_key()
        one = node.propose(b"a", SECONDS, key=first)
        self.assertEqual(node.propose(b"a", SECONDS, key=first), one)
        completions = node.propose_many([b"b", b"a", b"c", b"b"], SECONDS, keys=[second, first, None, second])
        self.assertEqual([completion.result for completion in completions], [b"2", b"1", b"3", b"2"])
        self.assertEqual(completions[3], completions[0])
        self.assertEqual(node.propose_submit(b"b", key=second).result(SECONDS), completions[0])
        self.assertEqual(machine.applied, [b"a", b"b", b"c"])

        session.answered(second.sequence)
        third = session.next_key()
        self.assertEqual(third, SessionKey(session.id, 3, 3))
        node.propose(b"d", SECONDS, key=third)
        with self.assertRaises(raft_engine.ReplyForgottenError) as forgotten:
            node.propose(b"a", SECONDS, key=first)
        self.assertNotIsInstance(forgotten.exception, (raft_engine.NotAppliedError, raft_engine.UnknownOutcomeError))
        node.renew_session(session.id, SECONDS)
        node.close_session(session.id, SECONDS)
        node.close_session(session.id, SECONDS)
        for call in (lambda: node.renew_session(session.id, SECONDS), lambda: node.propose(b"d", SECONDS, key=third)):
            with self.assertRaises(raft_engine.SessionExpiredError) as caught:
                call()
            self.assertIsInstance(caught.exception, raft_engine.UnknownOutcomeError)
            self.assertFalse(caught.exception.retriable)
        self.assertEqual(machine.applied, [b"a", b"b", b"c", b"d"])

    def test_a_session_survives_a_restart(self):
        node = self.leader(Journal())
        session = node.open_session(SECONDS)
        before, after = session.next_key(), session.next_key()
        node.propose(b"a", SECONDS, key=before)
        node.snapshot(SECONDS)
        node.propose(b"b", SECONDS, key=after)
        node.close()
        machine = Journal()
        node = self.leader(machine)
        self.assertEqual(node.propose(b"b", SECONDS, key=after).result, b"2")
        self.assertEqual(node.propose(b"a", SECONDS, key=before).result, b"1")
        self.assertEqual(machine.applied, [b"a", b"b"])

    def test_a_batch_needs_a_key_for_each_proposal(self):
        node = self.leader(Journal())
        key = PortableSession(1).next_key()
        with self.assertRaises(ValueError):
            node.propose_many([b"a", b"b"], SECONDS, keys=[key])
        with self.assertRaises(raft_engine.SessionExpiredError):
            node.propose(b"a", SECONDS, key=key)

    def test_an_invalid_key_is_refused(self):
        machine = Journal()
        node = self.leader(machine)
        session = node.open_session(SECONDS).id
        for wrong in (
            SessionKey(session, 0, 0),
            SessionKey(session, 7, 0),
            SessionKey(session, 1025, 1),
            SessionKey(0, 1, 1),
        ):
            with self.subTest(key=wrong):
                with self.assertRaises(raft_engine.InvalidSequenceError) as caught:
                    node.propose(b"a", SECONDS, key=wrong)
                self.assertIsInstance(caught.exception, (raft_engine.NotAppliedError, ValueError))
                with self.assertRaises(raft_engine.InvalidSequenceError):
                    node.propose_many_submit([b"b", b"a"], keys=[None, wrong])
        self.assertEqual(machine.applied, [])

    def test_a_late_command_is_applied_or_abandoned(self):
        machine = Journal()
        node = self.leader(machine)
        session = node.open_session(SECONDS).id
        sequences = range(3, 1025)
        node.propose_many([b"x"] * 1022, SECONDS, keys=[SessionKey(session, sequence, 1) for sequence in sequences])
        self.assertEqual(node.propose(b"first", SECONDS, key=SessionKey(session, 1, 1)).result, b"1023")
        node.propose(b"x", SECONDS, key=SessionKey(session, 1025, 3))
        with self.assertRaises(raft_engine.ReplyForgottenError):
            node.propose(b"first", SECONDS, key=SessionKey(session, 1, 1))
        with self.assertRaises(raft_engine.AbandonedError):
            node.propose(b"second", SECONDS, key=SessionKey(session, 2, 1))
        self.assertEqual((len(machine.applied), machine.applied.count(b"second")), (1024, 0))


class SessionObjects(NodeTest):
    def test_each_command_is_applied_once_and_in_order(self):
        machine = Journal()
        node = self.leader(machine)
        session = node.session()
        self.assertEqual(session.propose(b"a", SECONDS).result, b"1")
        self.assertEqual(session.propose_submit(b"b").result(SECONDS).result, b"2")
        results = session.propose_many([b"c", b"d"], SECONDS)
        results += [future.result(SECONDS) for future in session.propose_many_submit([b"e", b"f"])]
        self.assertEqual([applied.result for applied in results], [b"3", b"4", b"5", b"6"])
        self.assertEqual(machine.applied, [b"a", b"b", b"c", b"d", b"e", b"f"])

        async def run():
            first = await session.aio.propose(b"g", SECONDS)
            return [first, *await session.aio.propose_many([b"h"], SECONDS)]

        self.assertEqual([applied.result for applied in asyncio.run(run())], [b"7", b"8"])

    def test_commands_survive_the_death_of_the_leader(self):
        members = [raft_engine.Member(id, f"127.0.0.1:{port}") for id, port in enumerate(free_ports(3), 1)]
        machines = {id: Journal() for id in (1, 2, 3)}
        nodes = {id: self.node(machines[id], id, members) for id in machines}
        leader = find_leader(nodes)
        [follower, other] = [id for id in nodes if id != leader]
        session = nodes[follower].session()
        commands = [b"%d" % number for number in range(3000)]
        futures = [session.propose_submit(command) for command in commands[:1000]]
        nodes[leader].close()
        futures += [session.propose_submit(command) for command in commands[1000:]]
        results = [int(future.result(SECONDS).result) for future in futures]
        self.assertEqual(sorted(results), list(range(1, 3001)))
        nodes[other].read_barrier(timeout=SECONDS)
        self.assertEqual(sorted(machines[other].applied, key=int), commands)

    def test_a_command_that_was_never_proposed_is_not_applied(self):
        # The second server is never started, so the group never opens a session.
        node = self.node(members=[raft_engine.Member(1, "127.99.4.1:7101"), raft_engine.Member(2, "127.99.4.1:7102")])
        with self.assertRaises(raft_engine.BootstrappingError):
            node.session().propose(b"a", 0.05)
        self.assertIsInstance(node.session().propose_submit(b"a", 0.05).exception(SECONDS), raft_engine.NotAppliedError)


if __name__ == "__main__":
    unittest.main()
