"""A group of one server: requests, restarts, snapshots, close."""

from __future__ import annotations

import contextlib
import io
import sys
import threading
import unittest
from concurrent.futures import wait
from unittest import mock

import raft_engine
from raft_engine import LINEARIZABLE, STALE, Role, at_least
from support import SECONDS, Journal, NodeTest, until


class Requests(NodeTest):
    def test_a_proposal_returns_its_result_number_and_term(self):
        node = self.leader()
        first = node.propose(b"a", timeout=SECONDS)
        second = node.propose(bytearray(b"b"), timeout=SECONDS)
        self.assertEqual((first.result, second.result), (b"1", b"2"))
        self.assertEqual((first.revision + 1, first.term), (second.revision, second.term))

    def test_a_batch_is_applied_in_order(self):
        machine = Journal()
        node = self.leader(machine)
        proposals = [b"%d" % number for number in range(3000)]
        completions = node.propose_many(proposals, timeout=SECONDS)
        self.assertEqual(
            [completion.result for completion in completions], [b"%d" % (number + 1) for number in range(3000)]
        )
        self.assertEqual(machine.applied, proposals)
        self.assertLess(len(machine.batches), 3000)
        self.assertEqual(node.propose_many([]), [])

    def test_a_submitted_request_has_its_result_in_a_future(self):
        node = self.leader()
        applied = node.propose_submit(b"a").result(SECONDS)
        self.assertEqual(applied.result, b"1")
        self.assertEqual(node.query_submit(b"a").result(SECONDS), b"1")
        self.assertEqual(node.read_barrier_submit().result(SECONDS), applied.revision)
        self.assertEqual(node.snapshot_submit().result(SECONDS), applied.revision)
        session = node.open_session_submit().result(SECONDS)
        self.assertEqual(session.next_key(), raft_engine.SessionKey(session.id, 1, 1))
        self.assertIsNone(node.renew_session_submit(session.id).result(SECONDS))
        self.assertIsNone(node.close_session_submit(session.id).result(SECONDS))
        changed = node.change_members_submit([raft_engine.SetPriority(1, 2)]).result(SECONDS)
        self.assertGreater(changed, 0)
        self.assertGreater(node.check_consistency_submit().result(SECONDS).index, changed)
        for refused in (node.cancel_change_submit(), node.cancel_transfer_submit(), node.transfer_leadership_submit(9)):
            self.assertIsInstance(refused.exception(SECONDS), raft_engine.InvalidRequestError)

    def test_many_threads_can_propose_at_once(self):
        node = self.leader()
        results = []

        def propose():
            futures = [node.propose_submit(b"x") for _ in range(50)]
            wait(futures, SECONDS)
            results.extend(future.result(0).revision for future in futures)

        threads = [threading.Thread(target=propose) for _ in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        self.assertEqual(len(set(results)), 200)

    def test_an_exit_in_the_callback_of_a_future_is_reported(self):
        gate = threading.Event()

        class Gated(Journal):
            def apply(self, commands):
                gate.wait(SECONDS)
                return super().apply(commands)

        node = self.leader(Gated())
        default = mock.patch("sys.unraisablehook", wraps=sys.__unraisablehook__)
        with default as hook, contextlib.redirect_stderr(io.StringIO()):
            futures = node.propose_many_submit([b"a", b"b"])
            futures[0].add_done_callback(lambda _: sys.exit(3))
            gate.set()
            self.assertEqual(futures[1].result(SECONDS).result, b"2")
        self.assertIs(hook.call_args[0][0].exc_type, SystemExit)
        self.assertEqual(node.propose(b"c", timeout=SECONDS).result, b"3")

    def test_queries_and_reads_are_as_fresh_as_requested(self):
        node = self.leader()
        number = node.propose(b"a", timeout=SECONDS).revision
        for consistency in (LINEARIZABLE, at_least(number), STALE):
            self.assertEqual(node.query(b"a", consistency, SECONDS), b"1")
            self.assertEqual(node.read_barrier(consistency, SECONDS), number)
        with self.assertRaises(raft_engine.RequestTimeoutError):
            node.query(b"a", at_least(number + 1000), timeout=0.01)

    def test_an_empty_proposal_is_applied(self):
        machine = Journal()
        self.leader(machine).propose(b"", timeout=SECONDS)
        self.assertEqual(machine.applied, [b""])

    def test_the_status_describes_server_and_group(self):
        node = self.leader()
        applied = node.propose(b"a", timeout=SECONDS)
        group = until(lambda: (status := node.status()).commit == status.applied and status, "the new commit index")
        self.assertEqual((group.role, group.leader, group.term), (Role.LEADER, 1, applied.term))
        self.assertEqual((group.applied, group.applied_revision), (group.last, applied.revision))
        self.assertEqual((group.stopped, group.snapshot), (None, 0))
        self.assertEqual(group.members, (raft_engine.Member(1, "127.0.0.1:1", b"metadata"),))
        server = node.server.status()
        self.assertEqual((server.id, server.ready, server.closed, server.stopped), (1, True, False, None))
        self.assertGreater(server.log_writes, 0)
        self.assertNotEqual(server.listen, "127.0.0.1:0")

    def test_notices_report_the_formation_and_the_role(self):
        machine = Journal()
        self.leader(machine)
        kinds = {event.kind for event in machine.events}
        self.assertLessEqual({raft_engine.EventKind.BOOTSTRAPPED, raft_engine.EventKind.ROLE}, kinds)
        last = [event for event in machine.events if event.kind is raft_engine.EventKind.ROLE][-1]
        self.assertEqual((last.role, last.leader), (Role.LEADER, 1))


class Durability(NodeTest):
    def test_a_restart_applies_the_log_again(self):
        node = self.leader()
        node.propose_many([b"a", b"b"], timeout=SECONDS)
        node.close()
        machine = Journal()
        node = self.leader(machine, restart=True)
        self.assertEqual(node.propose(b"c", timeout=SECONDS).result, b"3")
        self.assertEqual(machine.applied, [b"a", b"b", b"c"])
        self.assertEqual(node.server.status().incarnation, 2)

    def test_a_snapshot_replaces_the_log_before_it(self):
        node = self.leader()
        big = bytes(1 << 20)
        node.propose_many([b"a", big, b"c"], timeout=SECONDS)
        number = node.snapshot(SECONDS)
        until(lambda: node.status().snapshot, "the new snapshot")
        node.propose(b"d", timeout=SECONDS)
        node.close()
        machine = Journal()
        node = self.leader(machine)
        node.read_barrier(timeout=SECONDS)
        self.assertEqual(machine.applied, [b"a", big, b"c", b"d"])
        self.assertEqual(machine.restored, [number])

    def test_a_long_log_causes_a_snapshot(self):
        node = self.leader(snapshot_log_bytes=1 << 20)
        for _ in range(8):
            node.propose(bytes(1 << 18), timeout=SECONDS)
        until(lambda: node.status().snapshot, "a snapshot")

    def test_a_snapshot_has_the_state_of_its_beginning(self):
        class Slow(Journal):
            def __init__(self):
                super().__init__()
                self.node = None

            def snapshot(self):
                taken = list(self.applied)
                yield from (len(data).to_bytes(4, "big") + data for data in taken)
                # Entries are applied between the steps of a snapshot.
                self.node.propose_submit(b"later")

        machine = Slow()
        node = machine.node = self.leader(machine)
        node.propose(bytes(1 << 20), timeout=SECONDS)
        node.snapshot(SECONDS)
        node.query(b"later", timeout=SECONDS)
        until(lambda: machine.applied[1:] == [b"later"], "the command that was proposed meanwhile")
        machine.node = None
        node.close()
        restarted = Journal()
        self.leader(restarted).read_barrier(timeout=SECONDS)
        self.assertEqual([len(data) for data in restarted.applied], [1 << 20, 5])

    def test_a_snapshot_can_be_plain_bytes(self):
        class Sum(raft_engine.StateMachine):
            total = 0

            def apply_command(self, command):
                self.total += int(command.data)

            def snapshot(self):
                return b"%d" % self.total

            def restore(self, reader):
                self.total = int(reader.read())

        node = self.leader(Sum())
        self.assertEqual(node.propose(b"5", timeout=SECONDS).result, b"")
        node.snapshot(SECONDS)
        node.close()
        machine = Sum()
        self.leader(machine).read_barrier(timeout=SECONDS)
        self.assertEqual(machine.total, 5)


class Close(NodeTest):
    def test_close_completes_every_pending_request(self):
        release = threading.Event()

        class Stuck(Journal):
            def apply(self, commands):
                release.wait(SECONDS)
                return super().apply(commands)

        node = self.leader(Stuck())
        futures = node.propose_many_submit([b"a"] * 10)
        ends = []

        def wait_for_ever():
            try:
                ends.append(node.query(b"a", at_least(1 << 53)))
            except raft_engine.RaftError as error:
                ends.append(error)

        waiter = threading.Thread(target=wait_for_ever)
        waiter.start()
        until(lambda: len(node._requester.bridge.requests) == 2, "both requests")
        closer = threading.Thread(target=node.close)
        closer.start()
        release.set()
        closer.join()
        waiter.join()
        self.assertIsInstance(ends[0], raft_engine.ClosedError)
        for future in futures:
            # If the server closed before it took the proposal, the proposal is not applied.
            ends = (type(None), raft_engine.ClosedWhilePendingError, raft_engine.ClosedError)
            self.assertIsInstance(future.exception(0), ends)
        self.assertEqual(len(node._requester.bridge.requests), 0)

    def test_a_closed_server_refuses_requests(self):
        node = self.leader()
        node.close()
        node.close()
        for call in (lambda: node.propose(b"a"), lambda: node.query(b"a"), node.snapshot, node.wait_for_leader):
            with self.assertRaises(raft_engine.ClosedError) as caught:
                call()
            self.assertFalse(caught.exception.retriable)
        self.assertTrue(node.server.status().closed)
        self.assertFalse(any(thread.name.startswith("raft-") for thread in threading.enumerate()))

    def test_a_forgotten_server_is_closed_with_a_warning(self):
        server = raft_engine.Server(cluster="test", id=1, data_dir=self.folder / "1", listen="127.0.0.1:0")
        with self.assertWarns(ResourceWarning):
            del server
        members = {1: "127.0.0.1:1"}
        config = raft_engine.Config("test", 1, self.folder / "1", members, listen="127.0.0.1:0")
        node = raft_engine.Node(Journal(), config)
        with self.assertWarns(ResourceWarning):
            del node
        self.node().close()


if __name__ == "__main__":
    unittest.main()
