"""Wrong arguments and refused requests: the class and the message of each exception."""

from __future__ import annotations

import pickle
import re
import threading
import time
import unittest

import raft_engine
from raft_engine import errors
from support import SECONDS, Journal, NodeTest


class Arguments(NodeTest):
    def test_wrong_settings_are_refused(self):
        for settings, message in (
            ({"election_timeout": 5}, "election_timeout"),
            ({"election_timeout_ms": "soon"}, "election_timeout_ms"),
            ({"election_timeout_ms": 100, "heartbeat_ms": 90}, "heartbeat_ms"),
        ):
            with self.assertRaisesRegex(raft_engine.ConfigError, message):
                self.node(**settings)

    def test_wrong_arguments_are_refused(self):
        for arguments in ({"id": 0}, {"cluster": ""}, {"listen": "nowhere"}):
            good = {"cluster": "test", "id": 1, "data_dir": self.folder / "1", "listen": "127.0.0.1:0"}
            with self.assertRaises(raft_engine.ConfigError):
                raft_engine.Server(**(good | arguments))

    def test_a_directory_can_be_opened_once_at_a_time(self):
        self.node()
        with self.assertRaises(raft_engine.DirectoryLockedError) as caught:
            self.node()
        self.assertTrue(caught.exception.retriable)

    def test_an_address_in_use_is_named(self):
        address = self.node().server.status().listen
        with self.assertRaisesRegex(raft_engine.OpenError, address):
            raft_engine.Server(cluster="test", id=2, data_dir=self.folder / "2", listen=address)

    def test_a_restart_needs_a_directory_with_the_group(self):
        with self.assertRaises(raft_engine.StartError):
            self.node(restart=True)

    def test_a_group_can_be_started_once(self):
        node = self.leader()
        with self.assertRaises(raft_engine.StartError):
            node.server.start_group(node._requester.bridge._machine, node.status().members)

    def test_only_bytes_can_be_proposed(self):
        node = self.leader()
        for call in (lambda: node.propose("text"), lambda: node.propose_submit(7), lambda: node.query(None)):
            with self.assertRaisesRegex(TypeError, "expected bytes, got"):
                call()
        with self.assertRaisesRegex(TypeError, "expected LINEARIZABLE"):
            node.query(b"a", "linearizable")
        self.assertEqual(len(node._requester.bridge.requests), 0)


class Refusals(NodeTest):
    def test_a_proposal_that_is_too_long_is_not_applied(self):
        node = self.leader(max_entry_bytes=1000)
        with self.assertRaisesRegex(raft_engine.TooLargeError, "1001") as caught:
            node.propose_many([b"a", bytes(1001)])
        self.assertIsInstance(caught.exception, raft_engine.NotAppliedError)
        self.assertFalse(caught.exception.retriable)

    def test_a_group_that_is_bootstrapping_refuses_proposals(self):
        members = [raft_engine.Member(1, "127.99.6.1:7101"), raft_engine.Member(2, "127.0.0.1:9")]
        node = self.node(members=members)
        with self.assertRaisesRegex(raft_engine.BootstrappingError, "no connection to server 2") as caught:
            node.propose(b"a", timeout=0.2)
        self.assertTrue(caught.exception.retriable)
        self.assertIsInstance(node.propose_submit(b"a", timeout=0).exception(SECONDS), raft_engine.BootstrappingError)
        with self.assertRaises(raft_engine.RequestTimeoutError):
            node.wait_for_leader(timeout=0.01)

    def test_a_second_snapshot_of_the_same_state_is_refused(self):
        node = self.leader()
        node.propose(b"a", timeout=SECONDS)
        node.snapshot(SECONDS)
        with self.assertRaises(raft_engine.BusyError):
            node.snapshot(SECONDS)

    def test_a_call_returns_at_its_deadline_although_the_state_machine_is_busy(self):
        released = threading.Event()

        class Slow(Journal):
            def apply(self, commands):
                released.wait(SECONDS)
                return super().apply(commands)

        def lateness():
            began = time.monotonic()
            self.assertRaises(raft_engine.RequestError, node.propose, b"a", timeout=0.02)
            return time.monotonic() - began - 0.02

        node = self.leader(Slow())
        self.addCleanup(released.set)
        # A busy machine makes some calls late. A wait that is too long makes all of them late.
        self.assertTrue(any(lateness() < 0.01 for _ in range(100)))

    def test_after_a_timeout_the_outcome_is_unknown(self):
        node = self.leader()
        with self.assertRaises(TimeoutError) as caught:
            node.query(b"a", raft_engine.at_least(1 << 53), timeout=0)
        self.assertIsInstance(caught.exception, raft_engine.UnknownOutcomeError)
        self.assertFalse(caught.exception.retriable)


class Hierarchy(unittest.TestCase):
    def test_every_exception_is_exported_and_ends_in_error(self):
        for name in errors.__all__:
            error = getattr(errors, name)
            self.assertTrue(issubclass(error, raft_engine.RaftError), name)
            self.assertTrue(name.endswith("Error") or name == "Rejected", name)
            self.assertIs(getattr(raft_engine, name), error)

    def test_a_request_with_an_unknown_outcome_is_not_retriable(self):
        for name in errors.__all__:
            error = getattr(errors, name)
            self.assertFalse(issubclass(error, errors.UnknownOutcomeError) and error.retriable, name)

    def test_the_documentation_shows_the_whole_hierarchy(self):
        parents = []
        shown = {}
        for line in errors.__doc__.splitlines():
            found = re.match(r"( +[| ]*)(?:\+-- )?(\w+Error|Rejected)\b", line)
            if found:
                depth = len(found[1]) // 5
                parents[depth:] = [found[2]]
                shown[found[2]] = parents[depth - 1] if depth else "Exception"
        self.assertEqual(shown, {name: getattr(errors, name).__bases__[0].__name__ for name in errors.__all__})

    def test_exceptions_can_be_pickled(self):
        for error in (raft_engine.NotLeaderError(3), raft_engine.ClosedError("closed")):
            copy = pickle.loads(pickle.dumps(error))
            self.assertEqual((type(copy), str(copy)), (type(error), str(error)))
        self.assertEqual(pickle.loads(pickle.dumps(raft_engine.NotLeaderError(3))).leader, 3)


if __name__ == "__main__":
    unittest.main()
