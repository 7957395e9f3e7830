"""The programs of the package, and the `Operator`. The tests of `raftctl` itself are in raftctl/tests."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import unittest

import raft_engine
from raft_engine.operator import Operator
from support import SECONDS, NodeTest, free_ports

RAFTCTL = [sys.executable, "-W", "error", "-m", "raft_engine"]


class CommandLine(NodeTest):
    def serve(self) -> tuple[str, str]:
        """Start a group of one server, and return its address and the file with its secret."""
        secret = str(self.folder / "secret")
        subprocess.run([*RAFTCTL, "secret", secret], check=True, timeout=SECONDS)
        address = f"127.0.0.1:{free_ports(1)[0]}"
        self.node(members=[raft_engine.Member(1, address)], secret_file=secret).propose(b"a", SECONDS)
        return address, secret

    def test_the_package_has_raftctl(self):
        address, secret = self.serve()
        words = ["watch", "--json", "--address", address, "--cluster", "test", "--secret-file", secret]
        with subprocess.Popen([*RAFTCTL, *words, "--timeout", "30"], stdout=subprocess.PIPE) as watch:
            try:
                self.assertEqual(json.loads(watch.stdout.readline())["leader"], 1)
                watch.send_signal(signal.SIGINT)
                self.assertEqual(watch.wait(SECONDS), -signal.SIGINT)
            finally:
                watch.kill()
        wrong = subprocess.run([*RAFTCTL, "nonsense"], capture_output=True, text=True, timeout=SECONDS, check=False)
        self.assertEqual((wrong.returncode, "Usage: raftctl" in wrong.stderr), (2, True))

    def test_an_operator_asks_and_changes_a_group(self):
        address, secret = self.serve()
        operator = Operator(address, cluster="test", settings={"secret_file": secret}, timeout=SECONDS)
        self.assertEqual([group.id for group in operator.server_status().groups], [1])
        self.assertEqual(operator.snapshot(), operator.group_status().applied_revision)
        operator.change_members([raft_engine.SetPriority(1, 7)])
        self.assertEqual([member.priority for member in operator.group_status().members], [7])
        with self.assertRaises(raft_engine.InvalidRequestError):
            operator.transfer_leadership(2)
        with self.assertRaises(raft_engine.InvalidRequestError):
            operator.group_status(77)
        with self.assertRaises(raft_engine.UnreachableError):
            Operator(address, cluster="test", timeout=5)

    def test_the_demo_survives_the_death_of_the_leader(self):
        lines = "set color blue\nget color\nkill\nget color\nset color red\nstart\nlist\nkill 1 2 3\nlist\nhm\nquit\n"
        done = subprocess.run(
            [sys.executable, "-W", "error", "-m", "raft_engine.demo"],
            input=lines,
            capture_output=True,
            text=True,
            timeout=SECONDS,
            check=False,
        )
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        answers = [line.removeprefix("> ") for line in done.stdout.splitlines() if line.startswith("> ")]
        self.assertRegex(
            "\n".join(answers),
            r'^ok .*\n"blue" .*\nkilled \d\n"blue" .*\nok, it was "blue" .*\nstarted \d\n'
            r'{"color": "red"}.*\nkilled 1 2 3\nall servers',
        )


if __name__ == "__main__":
    unittest.main()
