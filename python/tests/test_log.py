"""What the engine reports reaches `logging`, and failures reach everybody who must know."""

from __future__ import annotations

import asyncio
import logging
import pydoc
import threading
import unittest

import raft_engine
from support import SECONDS, Journal, NodeTest, free_ports, until


class Logging(NodeTest):
    def test_a_failure_has_its_traceback_in_the_log_the_status_and_the_exception(self):
        node = self.leader()
        with self.assertLogs("raft_engine", logging.ERROR) as logs:
            with self.assertRaises(raft_engine.StoppedWhilePendingError) as caught:
                node.propose(b"fail", SECONDS)
            until(lambda: logs.output, "the line of the log")
        self.assertIsInstance(caught.exception.__cause__, ValueError)
        self.assertIs(node.failure, caught.exception.__cause__)
        self.assertIn("failure on request", node.status().stopped)
        self.assertIs(logs.records[0].exc_info[1], node.failure)
        self.assertIn("failure on request", logs.output[0])
        for call in (lambda: node.propose(b"a", SECONDS), lambda: node.query(b"a", timeout=SECONDS)):
            with self.assertRaises(raft_engine.StoppedError) as caught:
                call()
            self.assertIs(caught.exception.__cause__, node.failure)

        async def run():
            with self.assertRaises(raft_engine.StoppedError) as caught:
                await node.aio.propose(b"a")
            return caught.exception.__cause__

        self.assertIs(asyncio.run(run()), node.failure)

    def test_a_timeout_says_why(self):
        one, two = (f"127.0.0.1:{port}" for port in free_ports(2))
        nodes = []
        for id, listen, members in ((1, one, {1: one, 2: two}), (2, two, {1: one, 2: two, 3: "127.0.0.1:1"})):
            config = raft_engine.Config("test", id, self.folder / str(id), members, listen=listen)
            nodes.append(raft_engine.Node(Journal(), config))
            self.addCleanup(nodes[-1].close)
        until(lambda: nodes[0].events(), "the refusal")
        with self.assertRaisesRegex(raft_engine.BootstrappingError, "members"):
            nodes[0].propose(b"a", timeout=0.1)

    def test_a_group_that_waits_for_its_members_says_so(self):
        node = self.node(members=[raft_engine.Member(1, "127.99.5.1:7101"), raft_engine.Member(2, "127.99.5.1:7102")])
        with self.assertLogs("raft_engine", logging.WARNING) as logs:
            until(lambda: logs.output, "the warning")
        self.assertIn("not bootstrapped yet", logs.output[0])
        self.assertIn("no connection to server 2", logs.output[0])
        node.close()

    def test_a_log_handler_that_blocks_stops_nothing(self):
        release = threading.Event()

        class Blocking(logging.Handler):
            def emit(self, record):
                release.wait(SECONDS)

        handler = Blocking()
        logger = logging.getLogger("raft_engine")
        logger.setLevel(logging.INFO)
        logger.addHandler(handler)
        try:
            node = self.leader()
            self.assertEqual(node.propose(b"a", SECONDS).result, b"1")
            kinds = [past.event.kind for past in node.events()]
            self.assertIn(raft_engine.EventKind.BOOTSTRAPPED, kinds)
        finally:
            release.set()
            node.close()
            logger.removeHandler(handler)
            logger.setLevel(logging.NOTSET)

    def test_metrics_are_in_the_format_of_prometheus(self):
        node = self.leader()
        node.propose(b"a", SECONDS)
        self.assertRegex(node.server.metrics(), r'(?m)^raft_applied_total\{server="1",group="1"\} 1$')


class Help(NodeTest):
    def test_the_manual_of_the_package_fits_two_screens(self):
        self.assertLess(len(pydoc.render_doc(raft_engine, renderer=pydoc.plaintext).splitlines()), 100)

    def test_an_object_that_is_not_open_yet_says_so(self):
        opening = raft_engine.Node.open(Journal(), raft_engine.Config("test", 1, self.folder, {1: "127.0.0.1:1"}))
        with self.assertRaisesRegex(AttributeError, "not open yet"):
            opening.propose
        self.assertEqual(raft_engine.testing.__name__, "raft_engine.testing")
        with self.assertRaisesRegex(TypeError, "id must be an int"):
            raft_engine.Config("test", "1", self.folder)

    def test_objects_describe_themselves(self):
        node = self.leader()
        self.assertEqual(repr(node), "<Node 1 on server 1>")
        self.assertRegex(repr(node.server), r"<Server 1 on 127\.0\.0\.1:\d+>")
        for name, value in vars(raft_engine).items():
            if isinstance(value, type) and not name.startswith("_"):
                self.assertTrue(value.__doc__, name)
                for method, function in vars(value).items():
                    if not method.startswith("_") and callable(function):
                        self.assertTrue(pydoc.getdoc(getattr(value, method)), f"{name}.{method}")

    def test_a_node_opens_without_blocking_the_event_loop(self):
        async def run():
            config = raft_engine.Config("test", 1, self.folder / "1", {1: "127.0.0.1:1"}, listen="127.0.0.1:0")
            async with raft_engine.Node.open(Journal(), config) as node:
                await node.aio.propose(b"a", SECONDS)
            node = await raft_engine.Node.open(Journal(), config)
            self.assertEqual((await node.aio.propose(b"b", SECONDS)).result, b"2")
            await node.aio.close()
            opening = asyncio.ensure_future(raft_engine.Node.open(Journal(), config)._open_async())
            await asyncio.sleep(0)
            opening.cancel()
            with self.assertRaises(asyncio.CancelledError):
                await opening

        asyncio.run(run())
        # The node whose caller was cancelled closes itself, and the directory is free again.
        until(lambda: not any(thread.name.startswith("raft-") for thread in threading.enumerate()), "the end")


if __name__ == "__main__":
    unittest.main()
