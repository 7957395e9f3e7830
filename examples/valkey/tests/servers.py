"""Valkey servers with the module, and a client."""

import contextlib
import random
import socket
import subprocess
import tempfile
import time
from pathlib import Path

BUILD = Path(__file__).resolve().parents[3] / "build" / "valkey"
BOUND_SECONDS = 60
# Keep ports for this process while no server listens on them. The other tests reserve theirs by the same names.
RESERVATIONS = []


def free_port():
    """Return a port that no other test uses, below those that the system gives to outgoing connections."""
    while True:
        port = random.randrange(10_000, 32_000)
        with socket.socket() as probe, socket.socket(socket.AF_UNIX) as reservation, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            reservation.bind(f"\0raft-test-port-{port}")
            RESERVATIONS.append(reservation.detach())
            return port


def wait_for(what, condition):
    """Ask until `condition` returns something true, and return that. A server that does not answer is asked again."""
    deadline = time.monotonic() + BOUND_SECONDS
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if found := condition():
                return found
        time.sleep(0.01)
    raise AssertionError(f"not in time: {what}")


class Error(str):
    """An error reply."""


class Client:
    def __init__(self, port):
        with socket.create_connection(("127.0.0.1", port), BOUND_SECONDS) as connection:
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

    def __init__(self, *arguments):
        self.folder = tempfile.TemporaryDirectory(prefix="raft-valkey-")
        self.directory, self.port, self.arguments, self.process = Path(self.folder.name), free_port(), arguments, None

    def start(self):
        words = ["valkey-server", "--port", self.port, "--save", "", "--logfile", "log", *self.arguments]
        self.process = subprocess.Popen([str(word) for word in words], cwd=self.directory)
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()

    def close(self):
        self.kill()
        self.folder.cleanup()

    def log(self):
        return (self.directory / "log").read_text(errors="replace")

    def __call__(self, *words):
        with Client(self.port) as client:
            return client(*words)

    def benchmark(self, *words):
        """Run valkey-benchmark, which fails at an error reply. Return the requests per second of each test."""
        words = ["valkey-benchmark", "-p", self.port, "--csv", *words]
        lines = subprocess.run([str(word) for word in words], check=True, text=True, stdout=subprocess.PIPE, timeout=300)
        rows = [line.strip('"').split('","') for line in lines.stdout.splitlines()[1:]]
        return {row[0]: float(row[1]) for row in rows}


def start_group(cleanup, *settings, module="raft.so"):
    """Start three servers, and return them when each answers. `cleanup` takes what must be called at the end."""
    addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    servers = []
    for number, address in enumerate(addresses, 1):
        server = Server("--loadmodule", BUILD / module, number, address, "bootstrap", ",".join(addresses), *settings)
        servers.append(server.start())
        cleanup(server.close)
    for server in servers:
        wait_for("an answer", lambda: server("DBSIZE") == 0)
    return servers


def leader_of(servers):
    running = [server for server in servers if server.process.poll() is None]
    return wait_for("a leader", lambda: next((server for server in running if server("RAFT", "ROLE") == "leader"), None))
