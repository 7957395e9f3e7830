"""Valkey servers with the module, and a client."""

import contextlib
import functools
import socket
import subprocess
from pathlib import Path

from cluster import SECONDS, Process
from cluster import until as until_true

BUILD = Path(__file__).resolve().parents[3] / "build" / "valkey"

# A server that does not answer is asked again.
until = functools.partial(until_true, despite=OSError)


class Error(str):
    """An error reply."""


class Client:
    def __init__(self, port):
        with socket.create_connection(("127.0.0.1", port), SECONDS) as connection:
            self.file = connection.makefile("rwb")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with contextlib.suppress(OSError):
            self.file.close()

    def __call__(self, *words):
        self.send(*words)
        return self.receive()

    def send(self, *words):
        words = [str(word).encode("latin-1") for word in words]
        self.file.write(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))

    def receive(self):
        self.file.flush()
        line = self.file.readline().decode("latin-1")
        if not line.endswith("\r\n"):
            raise ConnectionError("the server has closed the connection")
        kind, text = line[0], line[1:-2]
        if kind == "_" or kind in "$*" and text == "-1":
            return None
        if kind == "$":
            return self.file.read(int(text) + 2)[:-2].decode("latin-1")
        if kind == "%":
            return {self.receive(): self.receive() for _ in range(int(text))}
        if kind in "*~":
            return [self.receive() for _ in range(int(text))]
        return {"+": str, "-": Error, ":": int, ",": float}[kind](text)


class Server:
    """One Valkey, with its directory. `arguments` are those of valkey-server."""

    def __init__(self, cluster, *arguments):
        self.cluster, self.port, self.arguments = cluster, cluster.port(), arguments
        self.directory = cluster.folder / f"valkey-{self.port}"
        self.directory.mkdir()
        self.start()

    def start(self):
        words = ["valkey-server", "--port", self.port, "--save", "", *self.arguments]
        self.process = Process(self.cluster, self.directory.name, *words, cwd=self.directory)

    def kill(self):
        self.process.kill()

    def __call__(self, *words):
        with Client(self.port) as client:
            return client(*words)

    def benchmark(self, *words):
        """Run valkey-benchmark, which fails at an error reply. Return the requests per second of each test."""
        words = ["valkey-benchmark", "-p", self.port, "--csv", *words]
        lines = subprocess.run([str(word) for word in words], check=True, text=True, stdout=subprocess.PIPE, timeout=300)
        rows = [line.strip('"').split('","') for line in lines.stdout.splitlines()[1:]]
        return {row[0]: float(row[1]) for row in rows}


def start_group(cluster, *settings, module="raft.so"):
    """Start three servers, and return them when each answers."""
    addresses = cluster.addresses(3)
    bootstrap = "bootstrap", ",".join(addresses.values())
    servers = [Server(cluster, "--loadmodule", BUILD / module, id, addresses[id], *bootstrap, *settings) for id in addresses]
    for server in servers:
        until(lambda: server("DBSIZE") == 0, "an answer")
    return servers


def leader_of(servers):
    running = [server for server in servers if server.process.poll() is None]
    return until(lambda: next((server for server in running if server("RAFT", "ROLE") == "leader"), None), "a leader")
