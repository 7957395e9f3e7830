"""Closing a client or a server releases its file descriptors, even if the application still refers to it."""

from __future__ import annotations

import subprocess
import sys

import pytest
from cluster import SECONDS

# A separate process has no other threads that open or close descriptors.
PROGRAM = """
import contextlib, os, sys
import raft_engine
from raft_engine.coordination import Kv

class Empty(raft_engine.StateMachine):
    def apply_command(self, command): ...

def client():
    with raft_engine.Client("test", [port]) as client:
        client.propose(b"", timeout=60)
        client.propose_submit(b"", timeout=60).result()
    return client

def kv():
    with Kv.connect("test", [port]) as kv:
        kv.put("key", "", timeout=60)
    return kv

def descriptors():
    # The member in this process closes its end of each connection at its own pace.
    links = []
    for name in os.listdir("/proc/self/fd"):
        with contextlib.suppress(OSError):
            links.append(os.readlink(f"/proc/self/fd/{name}"))
    return sorted(link for link in links if link.startswith(("anon_inode:", "pipe:")))

kind, port = sys.argv[1:]
config = raft_engine.Config("test", 1, "data", {1: "127.0.0.1:1"}, "127.0.0.1:0", settings={"client_listen": port})
with Kv.open(config) if kind == "kv" else raft_engine.Node(Empty(), config):
    before = descriptors()
    closed = [globals()[kind]() for _ in range(3)]
    assert descriptors() == before, (descriptors(), before)
"""


@pytest.mark.parametrize("kind", ["client", "kv"])
def test_a_closed_client_keeps_no_descriptors(cluster, kind):
    command = [sys.executable, "-c", PROGRAM, kind, cluster.address()]
    subprocess.run(command, cwd=cluster.directory, check=True, timeout=SECONDS)


SERVER_PROGRAM = """
import os, sys
import raft_engine
from raft_engine.coordination import Kv

class Empty(raft_engine.StateMachine):
    def apply_command(self, command): ...

class Shop(raft_engine.Replicated):
    @raft_engine.command
    def buy(self) -> None: ...

def server():
    with raft_engine.Server(cluster="test", id=1, data_dir="data", listen="127.0.0.1:0") as server:
        group = server.start_group(Empty(), config.members)
        session = group.session()
        session.propose(b"", timeout=60)
    assert server.status().closed
    return server, group, session

def node():
    with raft_engine.Node(Empty(), config) as node:
        node.propose(b"", timeout=60)
    return node

def replicated():
    with raft_engine.open(Shop, config) as shop:
        shop.buy(timeout=60)
    return shop

def kv():
    with Kv.open(config) as kv:
        lease = kv.grant(60, timeout=60)
        watch = kv.watch("")
    return kv, lease, watch

config = raft_engine.Config("test", 1, "data", {1: "127.0.0.1:1"}, "127.0.0.1:0")
before = sorted(os.listdir("/proc/self/fd"))
closed = [globals()[sys.argv[1]]() for _ in range(3)]
after = sorted(os.listdir("/proc/self/fd"))
assert after == before, (after, before)
"""


@pytest.mark.parametrize("kind", ["server", "node", "replicated", "kv"])
def test_a_closed_server_keeps_no_descriptors(cluster, kind):
    subprocess.run([sys.executable, "-c", SERVER_PROGRAM, kind], cwd=cluster.directory, check=True, timeout=SECONDS)
