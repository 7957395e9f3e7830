"""The examples of one file each, as processes that are killed.

    make -C examples test

No test waits by sleeping: it waits for a line that a server prints, or for an answer.
"""

import collections
import contextlib
import os
import queue
import random
import re
import signal
import socket
import subprocess
import tempfile
import threading
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
BUILD = Path(os.environ.get("BUILD", ROOT / "build" / "examples"))
BOUND_SECONDS = 60
# A snapshot is taken whenever the log is four times as long as the last one.
SNAPSHOTS = "snapshot_log_bytes=1"
# Long words make a long log.
WORDS = ["red" * 80, "green" * 48, "blue" * 60]
# Keep ports for this process while no server listens on them. The tests in Rust reserve theirs by the same names.
RESERVATIONS = []


def free_port():
    """Return a port that no other test uses, below those that the system gives to outgoing connections."""
    while True:
        port = random.randrange(10_000, 32_000)
        with contextlib.closing(socket.socket()) as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            reservation = socket.socket(socket.AF_UNIX)
            reservation.bind(f"\0raft-test-port-{port}")
            RESERVATIONS.append(reservation)
            return port


def free_addresses(count):
    return [f"127.0.0.1:{free_port()}" for _ in range(count)]


class Program:
    """A running example. Its lines are passed to `told`."""

    def __init__(self, folder, words, told, **environment):
        self.process = subprocess.Popen(
            [str(word) for word in words],
            cwd=folder,
            env=os.environ | environment,
            text=True,
            errors="replace",
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        self.reader = threading.Thread(target=self.read, args=(told,), daemon=True)
        self.reader.start()

    def read(self, told):
        for line in self.process.stdout:
            told(line.rstrip("\n"))
        told(None)

    def kill(self):
        self.process.kill()
        self.end()

    def end(self):
        """Close the program's input, and return its exit status."""
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.close()
        status = self.process.wait(BOUND_SECONDS)
        self.reader.join()
        self.process.stdout.close()
        return status


class Client:
    """A connection to a server of jobs.c."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), BOUND_SECONDS)
        self.file = self.socket.makefile("r", errors="replace")

    def ask(self, request):
        """Return the kind of the answer and its text. Raises ConnectionError if the server dies meanwhile."""
        self.socket.sendall(f"{request}\n".encode())
        kind, _, text = self.line().partition(" ")
        return kind, text

    def line(self):
        line = self.file.readline()
        if not line.endswith("\n"):
            raise ConnectionError("the server has died")
        return line.rstrip("\n")

    def jobs(self):
        kind, count = self.ask("list")
        assert kind == "ok", (kind, count)
        return [self.line().split(" ", 2)[2] for _ in range(int(count))]

    def close(self):
        self.file.close()
        self.socket.close()


class Queue:
    """Three servers of jobs.c, and what they say of their leader."""

    def __init__(self, folder):
        self.folder = folder
        self.ports = [free_port() for _ in range(3)]
        self.addresses = free_addresses(3)
        self.servers = [None] * 3
        self.changed = threading.Condition()
        self.printed = [0] * 3
        self.term, self.leader = 0, None
        for at in range(3):
            self.start(at)

    def start(self, at):
        self.printed[at] = 0
        words = [BUILD / "jobs", at + 1, self.ports[at], *self.addresses, SNAPSHOTS]
        self.servers[at] = Program(self.folder, words, lambda line: self.told(at, line))

    def told(self, at, line):
        with self.changed:
            self.printed[at] += 1
            found = re.fullmatch(r"leader in group 1 and term (\d+), because .+", line or "")
            if found and int(found[1]) > self.term:
                self.term, self.leader = int(found[1]), at
            self.changed.notify_all()

    def wait_for(self, what, condition):
        with self.changed:
            if not self.changed.wait_for(condition, BOUND_SECONDS):
                raise AssertionError(f"waited {BOUND_SECONDS} s for {what}")


class Producer(threading.Thread):
    """Adds jobs, one after the other. If its server dies, it goes to the next one."""

    def __init__(self, name, servers, at):
        super().__init__(daemon=True)
        self.name, self.servers, self.at = name, servers, at
        self.added, self.unknown = [], []
        self.is_ending = False

    def run(self):
        client = Client(self.servers.ports[self.at])
        for number in range(1_000_000):
            text = f"{self.name}-{number}"
            while not self.is_ending:
                try:
                    kind, answer = client.ask(f"add {text}")
                except ConnectionError:
                    # The command may be applied. This program adds no job twice, so it goes on with the next one.
                    self.unknown.append(text)
                    client.close()
                    self.at = (self.at + 1) % 3
                    client = Client(self.servers.ports[self.at])
                    break
                if kind == "ok":
                    with self.servers.changed:
                        self.added.append(text)
                        self.servers.changed.notify_all()
                    break
                # The session of the server has tried for ten seconds.
                assert kind == "error" and answer.startswith("not applied"), (kind, answer)
            if self.is_ending:
                client.close()
                return


class JobsTest(unittest.TestCase):
    def test_a_killed_leader_loses_no_job(self):
        with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as stack:
            servers = Queue(folder)
            stack.callback(lambda: [server.kill() for server in servers.servers])
            # A server listens for clients before it says anything.
            servers.wait_for("a leader", lambda: servers.leader is not None and all(servers.printed))
            producers = [Producer(f"producer{at}", servers, at) for at in range(3)]
            for producer in producers:
                producer.start()

            def wait_for_more_jobs():
                wanted = [len(producer.added) + 30 for producer in producers]
                added = lambda: all(len(it.added) >= count for it, count in zip(producers, wanted))
                servers.wait_for("more jobs", added)

            for _ in range(3):
                wait_for_more_jobs()
                killed = servers.leader
                servers.servers[killed].kill()
                wait_for_more_jobs()
                servers.start(killed)
                servers.wait_for("the killed server", lambda: servers.printed[killed] > 0)
            wait_for_more_jobs()
            for producer in producers:
                producer.is_ending = True
            for producer in producers:
                producer.join(BOUND_SECONDS)

            clients = [Client(port) for port in servers.ports]
            for client in clients:
                stack.callback(client.close)
            jobs = clients[0].jobs()
            self.assertEqual([client.jobs() for client in clients], [jobs] * 3)
            self.assertEqual(len(jobs), len(set(jobs)), "a job was added twice")
            added = {text for producer in producers for text in producer.added}
            unknown = {text for producer in producers for text in producer.unknown}
            self.assertEqual(added - set(jobs), set(), "jobs are lost")
            self.assertEqual(set(jobs) - added - unknown, set(), "jobs that no client has added")
            self.assertLessEqual(len(unknown), 3 * 3)
            self.drain(clients, jobs)

    def drain(self, clients, jobs):
        """Take all jobs, at three servers in turn. Each comes once, in the order of the queue."""
        for at, job in enumerate(jobs):
            kind, answer = clients[at % 3].ask("take")
            ticket, text = answer.split(" ", 1)
            self.assertEqual((kind, text), ("ok", job))
            if at % 2 == 0:
                self.assertEqual(clients[(at + 1) % 3].ask(f"finish {ticket}")[0], "ok")
                self.assertEqual(clients[at % 3].ask(f"finish {ticket}"), ("rejected", "no job has this ticket"))
        self.assertEqual(clients[0].ask("take"), ("rejected", "no job waits"))
        self.assertEqual(clients[1].jobs(), jobs[1::2])


class Words:
    """A server of sqlite.c."""

    def __init__(self, folder, number, addresses, program="sqlite", **environment):
        self.lines = queue.Queue()
        words = [BUILD / program, number, *addresses, SNAPSHOTS]
        self.program = Program(folder, words, self.lines.put, **environment)

    def ask(self, line):
        """Send a line, and return the next line of the program; None if it has died."""
        with contextlib.suppress(BrokenPipeError):
            self.program.process.stdin.write(f"{line}\n")
            self.program.process.stdin.flush()
        return self.lines.get(timeout=BOUND_SECONDS)

    def counts(self):
        """Return all words."""
        found = {}
        line = self.ask("")
        while line != "":
            word, count = line.split()
            found[word] = int(count)
            line = self.lines.get(timeout=BOUND_SECONDS)
        return found


class BuildTest(unittest.TestCase):
    def test_without_sqlite_its_example_is_named_and_left_out(self):
        # This compiler finds no header of the system.
        command = ["make", "--dry-run", "-C", ROOT / "examples", "CC=cc -nostdinc", "BUILD=/nothing", "LIBRARY=/dev/null"]
        planned = subprocess.run(command, check=True, capture_output=True, text=True).stdout
        self.assertIn("counter.c", planned)
        self.assertNotIn("sqlite.c", planned)
        self.assertIn("not run: the example with SQLite, because sqlite3.h is missing", planned)


@unittest.skipUnless((BUILD / "sqlite").exists(), "sqlite3.h is missing")
class SqliteTest(unittest.TestCase):
    def test_a_word_is_counted_once_wherever_the_server_dies(self):
        with tempfile.TemporaryDirectory() as folder:
            addresses = free_addresses(1)
            model = collections.Counter()
            unsure = None
            for attempt in range(16):
                if attempt % 4 == 3:
                    # Without a database, the library restores its last snapshot, and applies the rest of its log.
                    self.assertTrue(list(Path(folder).glob("words-1/snapshot-*")))
                    for path in Path(folder).glob("words-1.db*"):
                        path.unlink()
                server = Words(folder, 1, addresses, "test-sqlite", DIE_AT=str(random.randrange(10, 400)))
                counts = server.counts()
                if unsure is not None:
                    # The command was in progress when the server died, and may be applied.
                    self.assertIn(counts.get(unsure, 0) - model[unsure], (0, 1))
                    model[unsure] = counts.get(unsure, 0)
                self.assertEqual(counts, +model)
                while True:
                    unsure = random.choice(WORDS)
                    line = server.ask(unsure)
                    if line is None:
                        break
                    model[unsure] += 1
                    self.assertEqual(line, f"{unsure} {model[unsure]}")
                self.assertEqual(server.program.end(), -signal.SIGKILL)

    def test_replicas_agree_after_kills(self):
        with tempfile.TemporaryDirectory() as folder:
            addresses = free_addresses(3)
            servers = [Words(folder, number, addresses) for number in (1, 2, 3)]
            model = collections.Counter()
            for attempt in range(8):
                for _ in range(20):
                    word = random.choice(WORDS)
                    model[word] += 1
                    self.assertEqual(servers[0].ask(word), f"{word} {model[word]}")
                killed = 1 + attempt % 2
                servers[killed].program.kill()
                model["white"] += 1
                self.assertEqual(servers[0].ask("white"), f"white {model['white']}")
                servers[killed] = Words(folder, killed + 1, addresses)
            for server in servers:
                self.assertEqual(server.counts(), model)
            self.assertEqual([server.program.end() for server in servers], [0, 0, 0])


if __name__ == "__main__":
    unittest.main()
