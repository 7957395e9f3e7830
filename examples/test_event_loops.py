"""Test asio.cpp with three servers. Run with `make event-loops`."""

import os
import re
import resource
import socket
import subprocess
from contextlib import ExitStack
from pathlib import Path

from cluster import SECONDS, Process, until

EXAMPLES = Path(__file__).resolve().parent
DESCRIPTORS = 64


def build(cluster, name, source, compiler):
    """Compile an example, replacing its hard-coded addresses with reserved ones."""
    file = cluster.directory / name
    program = cluster.directory / "program"
    file.write_text(re.sub(r'"127\.0\.0\.1:\d+"', lambda _: f'"{cluster.address()}"', source))
    libraries = [os.environ["LIBRARY"], "-lpthread", "-ldl", "-lm"]
    subprocess.run(
        [*compiler, "-Wall", "-Werror", f"-I{EXAMPLES.parent}/include", file, *libraries, "-o", program], check=True
    )
    return program


def test_asio_recovers_from_descriptor_exhaustion(cluster):
    ports = [cluster.port() for _ in range(3)]
    source = (
        (EXAMPLES / "asio.cpp")
        .read_text()
        .replace("7310 + self.id", "std::array{%d, %d, %d}[self.id - 1]" % tuple(ports))
    )
    program = build(cluster, "asio.cpp", source, ["c++", "-std=c++23"])
    first, *_ = [Process(cluster, f"asio-{id}", program, id) for id in (1, 2, 3)]

    def connect(port):
        return until(
            lambda: socket.create_connection(("127.0.0.1", port), SECONDS), "a listener", despite=ConnectionRefusedError
        )

    def ask(port, line):
        with connect(port) as client, client.makefile() as answers:
            client.sendall(f"{line}\n".encode())
            return answers.readline()

    assert [ask(port, "abc") for port in ports] == ["3\n", "6\n", "9\n"]

    resource.prlimit(first.pid, resource.RLIMIT_NOFILE, (DESCRIPTORS, DESCRIPTORS))
    with ExitStack() as clients:
        for _ in range(2 * DESCRIPTORS):
            clients.enter_context(connect(ports[0]))
        until(lambda: len(os.listdir(f"/proc/{first.pid}/fd")) == DESCRIPTORS, "all file descriptors to be in use")
    assert ask(ports[0], "abc") == "12\n"
