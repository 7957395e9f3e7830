"""State machines that fail or return wrong values."""

from __future__ import annotations

import contextlib
import io
import sys
import threading
import time
import unittest
from unittest import mock

import raft_engine
from raft_engine import EventKind
from support import SECONDS, Journal, NodeTest, until


class Apply(NodeTest):
    def stopped(self, node: raft_engine.Node) -> str:
        return until(lambda: node.status().stopped, "the stop of the group")

    def test_an_exception_stops_the_group_at_its_command(self):
        machine = Journal()
        node = self.leader(machine)
        first = node.propose(b"a", timeout=SECONDS)
        completions = node.propose_many([b"b", b"fail", b"c"], timeout=SECONDS)
        self.assertEqual(completions[0].result, b"2")
        self.assertIsInstance(completions[1], raft_engine.StoppedWhilePendingError)
        self.assertIsInstance(completions[2], raft_engine.StoppedWhilePendingError)
        self.assertEqual(machine.applied, [b"a", b"b"])
        reason = self.stopped(node)
        self.assertIn("ValueError: failure on request", reason)
        self.assertIn(str(first.revision + 2), reason)
        self.assertEqual(node.status().applied_revision, first.revision + 1)
        self.assertIsInstance(node.failure, ValueError)
        until(lambda: [n for n in machine.events if n.kind is EventKind.GROUP_STOPPED], "an event")
        for call in (lambda: node.propose(b"d", timeout=SECONDS), lambda: node.query(b"a", timeout=SECONDS)):
            with self.assertRaises(raft_engine.StoppedError):
                call()

    def test_a_failed_command_is_tried_again_after_a_restart(self):
        node = self.leader()
        with self.assertRaises(raft_engine.StoppedWhilePendingError):
            node.propose(b"fail", timeout=SECONDS)
        node.close()

        class Repaired(Journal):
            def apply(self, commands):
                self.applied.extend(command.data for command in commands)
                return [None] * len(commands)

        machine = Repaired()
        self.leader(machine).read_barrier(timeout=SECONDS)
        self.assertEqual(machine.applied, [b"fail"])

    def check_refused(self, apply, message):
        class Wrong(raft_engine.StateMachine):
            pass

        Wrong.apply = apply
        node = self.leader(Wrong())
        self.assertIsInstance(node.propose_many([b"a", b"b"], timeout=SECONDS)[1], raft_engine.StoppedWhilePendingError)
        self.assertIn(message, self.stopped(node))

    def test_too_few_results_are_refused(self):
        self.check_refused(lambda self, commands: [], "`apply` gave 0 results for")

    def test_too_many_results_are_refused(self):
        self.check_refused(lambda self, commands: [None] * (len(commands) + 1), "`apply` gave more than")

    def test_results_other_than_bytes_are_refused(self):
        self.check_refused(lambda self, commands: ["a"] * len(commands), "must give bytes, None or a `Rejected`")

    def test_a_result_that_is_too_long_stops_nothing(self):
        class Long(raft_engine.StateMachine):
            def apply_command(self, command):
                return bytes(int(command.data))

        node = self.leader(Long(), max_entry_bytes=4096)
        with self.assertRaises(raft_engine.ResultTooLargeError) as too_large:
            node.propose(b"1048577", timeout=SECONDS)
        self.assertFalse(too_large.exception.retriable)
        self.assertEqual(len(node.propose(b"1048576", timeout=SECONDS).result), 1 << 20)

    def test_an_exit_in_apply_stops_only_the_group(self):
        self.check_refused(lambda self, commands: sys.exit(3), "SystemExit: 3")

    def test_a_command_has_its_number_term_and_time(self):
        seen, wall_times = [], []

        class Seeing(raft_engine.StateMachine):
            def apply_command(self, command):
                seen.append((command.revision, command.term, command.log_time, command.data))
                wall_times.append(command.wall_time)

        node = self.leader(Seeing())
        places = [node.propose(data, timeout=SECONDS) for data in (b"0", b"1", b"2")]
        self.assertEqual([(number, term) for number, term, _, _ in seen], [place[1:] for place in places])
        self.assertEqual([data for *_, data in seen], [b"0", b"1", b"2"])
        times = [log_time for _, _, log_time, _ in seen]
        self.assertEqual(times, sorted(times))
        self.assertEqual(wall_times, sorted(wall_times))
        self.assertAlmostEqual(wall_times[0] / 1e9, time.time(), delta=600)
        shown = "Command(revision=3, term=2, log_time=1, data=b'x', wall_time=4)"
        self.assertEqual(repr(raft_engine.Command(3, 2, 1, b"x", 4)), shown)


class OtherMethods(NodeTest):
    def test_a_failed_query_has_no_other_effect(self):
        node = self.leader()
        with self.assertRaisesRegex(raft_engine.StateMachineError, "KeyError: 'failure on request'"):
            node.query(b"fail", timeout=SECONDS)
        self.assertEqual(node.propose(b"a", timeout=SECONDS).result, b"1")

    def test_a_failed_snapshot_has_no_other_effect(self):
        class Unwilling(Journal):
            def snapshot(self):
                yield b"half"
                raise OSError("no snapshot today")

        node = self.leader(Unwilling())
        node.propose(b"a", timeout=SECONDS)
        with self.assertRaisesRegex(raft_engine.StateMachineError, "no snapshot today"):
            node.snapshot(SECONDS)
        self.assertEqual(node.propose(b"b", timeout=SECONDS).result, b"2")

    def test_an_empty_piece_of_a_snapshot_means_not_yet(self):
        times = []

        class Waiting(Journal):
            def snapshot(self):
                while len(times) < 10:
                    times.append(time.monotonic())
                    yield b""
                yield from super().snapshot()

        node = self.leader(Waiting())
        node.propose(b"a", timeout=SECONDS)
        node.snapshot(SECONDS)
        node.close()
        self.assertGreater(times[-1] - times[0], 0.1)
        self.assertEqual(self.leader().propose(b"b", timeout=SECONDS).result, b"2")

    def test_a_failed_restore_stops_the_group(self):
        node = self.leader()
        node.propose(b"a", timeout=SECONDS)
        node.snapshot(SECONDS)
        node.close()

        class Forgetful(Journal):
            def restore(self, reader):
                raise LookupError("cannot read this")

        node = self.node(Forgetful())
        self.assertIn("cannot read this", until(lambda: node.status().stopped, "the stop of the group"))
        self.assertIsInstance(node.failure, LookupError)

    def test_a_snapshot_cannot_be_read_after_restore(self):
        node = self.leader()
        node.propose(b"a", timeout=SECONDS)
        node.snapshot(SECONDS)
        node.close()
        kept = []

        class Keeping(Journal):
            def restore(self, reader):
                kept.append(reader.raw._reader)
                super().restore(reader)

        self.leader(Keeping()).read_barrier(timeout=SECONDS)
        with self.assertRaisesRegex(ValueError, "has returned"):
            kept[0].read(1)

    def test_a_failed_event_is_reported_and_ignored(self):
        class Failing(Journal):
            def event(self, event):
                raise ValueError("failure in event")

        default = mock.patch("sys.unraisablehook", wraps=sys.__unraisablehook__)
        with default as hook, contextlib.redirect_stderr(io.StringIO()):
            node = self.leader(Failing())
            self.assertEqual(node.propose(b"a", timeout=SECONDS).result, b"1")
        self.assertEqual(str(hook.call_args[0][0].exc_value), "failure in event")

    def test_a_callback_may_submit_but_not_wait(self):
        class Proposing(Journal):
            node = None

            def apply_command(self, command):
                raise AssertionError

            def apply(self, commands):
                for command in commands:
                    threads.add(threading.current_thread().name)
                    if command.data == b"first":
                        calls = (lambda: self.node.propose(b"x"), self.node.close, self.node.read_barrier, self.node.snapshot)
                        for call in calls:
                            try:
                                call()
                            except raft_engine.InCallbackError as error:
                                refused.append(error)
                        submitted.extend((self.node.propose_submit(b"second"), self.node.query_submit(b"x")))
                    yield command.data

        threads, refused, submitted = set(), [], []
        machine = Proposing()
        node = machine.node = self.leader(machine)
        self.assertEqual(node.propose(b"first", timeout=SECONDS).result, b"first")
        self.assertEqual(submitted[0].result(SECONDS).result, b"second")
        self.assertEqual(submitted[1].result(SECONDS), b"0")
        self.assertEqual(len(refused), 4)
        self.assertEqual(threads, {"raft-dispatch"})

    def test_a_state_ahead_of_the_log_is_refused(self):
        class Ahead(Journal):
            def applied_revision(self):
                return 1000

        with self.assertRaises(raft_engine.StartError):
            self.node(Ahead())
        self.assertFalse(any(thread.name == "raft-dispatch" for thread in threading.enumerate()))

    def test_a_state_machine_must_override_apply(self):
        with self.assertRaisesRegex(TypeError, "must override `apply` or `apply_command`"):
            self.node(raft_engine.StateMachine())
        with self.assertRaisesRegex(TypeError, "must be a StateMachine"):
            self.node(object())


if __name__ == "__main__":
    unittest.main()
