"""Runs the programs for which the previous release has no Python test. old_tree.py copies this file into its tree."""

from __future__ import annotations

import ast
import os
import re
import signal
import socket
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest
from cluster import SECONDS, Cluster, Process, until
from tutorial import Tutorial, own_host

ROOT = Path(__file__).resolve().parent
IMPORTS = """
import msgspec, raft_engine
from dataclasses import dataclass
from typing import Annotated
from raft_engine import Dict, List, Replicated, command
"""


def build(cluster: Cluster, *sources: Path) -> Path:
    compiler = ["c++", "-std=c++17"] if sources[0].suffix == ".cpp" else ["cc", "-std=gnu11", "-D_GNU_SOURCE"]
    program = cluster.directory / "program"
    libraries = [os.environ["LIBRARY"], "-pthread", "-ldl", "-lm"]
    subprocess.run([*compiler, f"-I{ROOT}/include", *sources, *libraries, "-o", program], check=True)
    return program


def test_python_classes_can_be_defined() -> None:
    """A replicated class is checked when it is defined, which type-checking a fragment does not do."""
    defined = 0
    for page in [ROOT / "README.md", ROOT / "python/README.md", *ROOT.glob("docs/*/*.md")]:
        for _, block in re.findall(r"^( *)```python\n(.*?)^\1```", page.read_text(), re.M | re.S):
            if block.startswith("# PySyncObj"):  # A side-by-side comparison in two columns.
                continue
            module = ast.parse(textwrap.dedent(block))
            classes = [node for node in module.body if isinstance(node, ast.ClassDef)]
            imports = [node for node in module.body if isinstance(node, (ast.Import, ast.ImportFrom))]
            if classes:
                source = "\n".join([IMPORTS, *map(ast.unparse, [*imports, *classes])])
                subprocess.run([sys.executable, "-c", source], check=True)
                defined += 1
    assert defined > 0


@pytest.mark.parametrize("file", ["counter.c", "counter.cpp"])
def test_counter(cluster: Cluster, file: str) -> None:
    source = cluster.directory / file
    source.write_text((ROOT / "examples" / file).read_text().replace("127.0.0.1", own_host(cluster)))
    Tutorial.count(cluster, build(cluster, source))


def test_standby(cluster: Cluster) -> None:
    program, addresses = build(cluster, ROOT / "examples/standby.c"), cluster.addresses(3)
    servers = [Process(cluster, f"standby-{id}", program, id, *addresses.values()) for id in addresses]

    def holders() -> dict[int, Process]:
        return {int(token): server for server in servers for token in re.findall(r"token (\d+)\n", server.log())}

    token, holder = max(until(holders, "an active instance").items())
    holder.kill()
    until(lambda: max(holders()) > token, "another instance to take over")


def test_kv_c(cluster: Cluster) -> None:
    program, peer, port = build(cluster, *ROOT.glob("examples/kv-c/*.c")), cluster.address(), cluster.port()
    options = f"--cluster demo --id 1 --data data --raft {peer} --resp 127.0.0.1:{port} --member 1={peer}/127.0.0.1:1"

    def ask(command: str) -> str:
        with socket.create_connection(("127.0.0.1", port), SECONDS) as connection, connection.makefile() as replies:
            connection.sendall(f"*2\r\n$4\r\n{command}\r\n$1\r\nn\r\n".encode())
            return replies.readline().strip()

    for starts in (1, 2):
        server = Process(cluster, f"kv-{starts}", program, *options.split())
        until(lambda: "role leader" in server.log(), "a leader")
        assert ask("INCR") == f":{starts}"
        assert server.end(signal.SIGTERM) == 0


def test_valkey_module_links() -> None:
    subprocess.run(["make", "-C", ROOT / "examples/valkey"], check=True)


@pytest.mark.parametrize("file", [path.name for path in sorted(ROOT.glob("raft-ffi/tests/c*/*.c*"))])
def test_ffi(cluster: Cluster, file: str) -> None:
    (source,) = ROOT.glob(f"raft-ffi/tests/c*/{file}")
    program = build(cluster, source)
    (cluster.directory / "empty").mkdir()
    assert Process(cluster, "program", program, cwd=cluster.directory / "empty").end() == 0
