"""Crash tests for the single-file examples.

    make -C examples test

The tests never sleep for a fixed time. They wait for server output or for a response.
"""

import collections
import itertools
import os
import random
import re
import signal
import socket
import subprocess
import threading
from pathlib import Path

import pytest
from cluster import SECONDS, Process, until

ROOT = Path(__file__).resolve().parent.parent.parent
BUILD = Path(os.environ.get("BUILD", ROOT / "build" / "examples"))
# Take a snapshot whenever the log grows to four times the size of the previous snapshot.
SNAPSHOTS = "snapshot_log_bytes=1"
# Long words make the log grow quickly.
WORDS = ["red" * 80, "green" * 48, "blue" * 60]
NEEDS_SQLITE = pytest.mark.skipif(
    not (BUILD / "sqlite").exists(), reason="the tests with SQLite, because sqlite3.h is missing"
)


class Client:
    """A connection to a jobs.c server."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), SECONDS)
        self.file = self.socket.makefile("r", errors="replace")

    def ask(self, request):
        """Send a request and return the response's kind and text. Raise ConnectionError if the server dies."""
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
    """A cluster of three jobs.c servers."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.ports = [cluster.port() for _ in range(3)]
        self.addresses = cluster.addresses(3).values()
        self.servers = [self.start(index) for index in range(3)]

    def start(self, index):
        return Process(
            self.cluster, f"jobs-{index + 1}", BUILD / "jobs", index + 1, self.ports[index], *self.addresses, SNAPSHOTS
        )

    def leader(self):
        """Return the index of the server that reported leadership in the highest term, or None."""
        leads = re.compile(r"^leader in group 1 and term (\d+), because ", re.M)
        terms = {int(term): index for index, server in enumerate(self.servers) for term in leads.findall(server.log())}
        return terms[max(terms)] if terms else None


class Producer(threading.Thread):
    """Adds jobs sequentially, and fails over to the next server when its server dies."""

    def __init__(self, name, servers, index):
        super().__init__(daemon=True)
        self.name = name
        self.servers = servers
        self.index = index
        self.added = []
        self.unknown = []
        self.is_stopping = False

    def run(self):
        client = Client(self.servers.ports[self.index])
        for number in range(1_000_000):
            text = f"{self.name}-{number}"
            while not self.is_stopping:
                try:
                    kind, answer = client.ask(f"add {text}")
                except ConnectionError:
                    # The outcome is unknown. Move on to the next job, because a retry could add a duplicate.
                    self.unknown.append(text)
                    client.close()
                    self.index = (self.index + 1) % 3
                    client = Client(self.servers.ports[self.index])
                    break
                if kind == "ok":
                    self.added.append(text)
                    break
                # The server's session has already retried for ten seconds.
                assert kind == "error" and answer.startswith("not applied"), (kind, answer)
            if self.is_stopping:
                client.close()
                return


def test_a_killed_leader_loses_no_job(cluster):
    servers = Queue(cluster)
    # A server that has logged anything is already listening for clients.
    until(lambda: servers.leader() is not None and all(server.log() for server in servers.servers), "a leader")
    producers = [Producer(f"producer{index}", servers, index) for index in range(3)]
    for producer in producers:
        producer.start()

    def wait_for_more_jobs():
        wanted = [len(producer.added) + 30 for producer in producers]
        until(lambda: all(len(producer.added) >= count for producer, count in zip(producers, wanted)), "more jobs")

    for _ in range(3):
        wait_for_more_jobs()
        killed = servers.leader()
        servers.servers[killed].kill()
        wait_for_more_jobs()
        printed = servers.servers[killed].log()
        servers.servers[killed] = servers.start(killed)
        until(lambda: servers.servers[killed].log() != printed, "the killed server")

    wait_for_more_jobs()
    for producer in producers:
        producer.is_stopping = True
    for producer in producers:
        producer.join(SECONDS)

    clients = [Client(port) for port in servers.ports]
    for client in clients:
        cluster.callback(client.close)
    jobs = clients[0].jobs()
    assert [client.jobs() for client in clients] == [jobs] * 3
    assert len(jobs) == len(set(jobs)), "a job was added twice"

    added = {text for producer in producers for text in producer.added}
    unknown = {text for producer in producers for text in producer.unknown}
    assert added - set(jobs) == set(), "acknowledged jobs were lost"
    assert set(jobs) - added - unknown == set(), "found jobs that no client added"
    assert len(unknown) <= 3 * 3
    drain(clients, jobs)


def drain(clients, jobs):
    """Claim all jobs, rotating through the servers, and check that each is returned once and in queue order."""
    for index, job in enumerate(jobs):
        kind, answer = clients[index % 3].ask("take")
        ticket, text = answer.split(" ", 1)
        assert (kind, text) == ("ok", job)
        if index % 2 == 0:
            assert clients[(index + 1) % 3].ask(f"finish {ticket}")[0] == "ok"
            assert clients[index % 3].ask(f"finish {ticket}") == ("rejected", "no job has this ticket")
    assert clients[0].ask("take") == ("rejected", "no job is available")
    assert clients[1].jobs() == jobs[1::2]


class Words(Process):
    """A sqlite.c server."""

    def __init__(self, cluster, number, addresses, program="sqlite", **environment):
        words = [BUILD / program, number, *addresses.values(), SNAPSHOTS]
        super().__init__(cluster, f"words-{number}", *words, talks=True, env=os.environ | environment)

    def counts(self):
        """Return the count for every word, or None if the server has died."""
        found = {}
        line = self.ask("")
        while line != "":
            if line is None:
                return None
            word, count = line.split()
            found[word] = int(count)
            line = self.line()
        return found


def test_sqlite_example_is_reported_as_skipped_without_sqlite():
    # -nostdinc hides all system headers, including sqlite3.h.
    command = ["make", "--dry-run", "-C", ROOT / "examples", "CC=cc -nostdinc", "BUILD=/nothing", "LIBRARY=/dev/null"]
    planned = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    assert "counter.c" in planned
    assert "sqlite.c" not in planned
    assert "not run: the example with SQLite, because sqlite3.h is missing" in planned


@NEEDS_SQLITE
def test_a_word_is_counted_once_wherever_the_server_dies(cluster):
    addresses = cluster.addresses(1)
    model = collections.Counter()
    unsure = None
    for attempt in range(16):
        if attempt % 4 == 3:
            # Without a database, the library restores its last snapshot, and applies the rest of its log.
            assert list(cluster.directory.glob("words-1/snapshot-*"))
            for path in cluster.directory.glob("words-1.db*"):
                path.unlink()

        # The server may die while it is still replaying its log. It then continues from its database.
        for die_at in itertools.count(random.randrange(10, 400) if attempt != 3 else 5, 10):
            server = Words(cluster, 1, addresses, "test-sqlite", DIE_AT=str(die_at))
            counts = server.counts()
            if counts is not None:
                break
            assert server.end() == -signal.SIGKILL

        if unsure is not None:
            # The command was in flight when the server died, so it may have been applied.
            assert counts.get(unsure, 0) - model[unsure] in (0, 1)
            model[unsure] = counts.get(unsure, 0)
        assert counts == +model

        while True:
            unsure = random.choice(WORDS)
            line = server.ask(unsure)
            if line is None:
                break
            model[unsure] += 1
            assert line == f"{unsure} {model[unsure]}"
        assert server.end() == -signal.SIGKILL


@NEEDS_SQLITE
def test_a_list_is_complete_while_other_connections_close(cluster):
    # SQLite briefly locks the database when a connection closes, for example after a snapshot.
    server = Words(cluster, 1, cluster.addresses(1), "test-sqlite", ALSO_READ="words-1.db")
    word = WORDS[0]
    for count in range(1, 501):
        assert server.ask(word) == f"{word} {count}"
        assert server.counts() == {word: count}
    assert list(cluster.directory.glob("words-1/snapshot-*"))


@NEEDS_SQLITE
def test_replicas_agree_after_kills(cluster):
    addresses = cluster.addresses(3)
    servers = [Words(cluster, number, addresses) for number in (1, 2, 3)]
    model = collections.Counter()

    for attempt in range(8):
        for _ in range(20):
            word = random.choice(WORDS)
            model[word] += 1
            assert servers[0].ask(word) == f"{word} {model[word]}"

        killed = 1 + attempt % 2
        servers[killed].kill()
        model["white"] += 1
        assert servers[0].ask("white") == f"white {model['white']}"
        servers[killed] = Words(cluster, killed + 1, addresses)

    for server in servers:
        assert server.counts() == model
    assert [server.end() for server in servers] == [0, 0, 0]
