"""Runs the C and Python clients of each build against servers of the other build, and against a mixed group."""

from __future__ import annotations

import sys

import pytest
from builds import Build
from cluster import Cluster, Process
from mixed_group import NEW, OLD, PAIRINGS, PROGRAMS, Layout, MixedGroup


def run(cluster: Cluster, build: Build, *command: object) -> None:
    client = Process(cluster, "client", *command, env=build.environment)
    assert client.end() == 0, client.log()


@pytest.mark.parametrize("build", [OLD, NEW], ids=["previous", "current"])
def test_programs_use_the_intended_build(cluster: Cluster, build: Build) -> None:
    script = "from raft_engine import _native; print(_native.__file__)"
    loaded = Process(cluster, "python", sys.executable, "-c", script, env=build.environment)
    assert loaded.end() == 0 and loaded.log().startswith(f"{build.packages}/raft_engine/")

    program = MixedGroup(cluster, Layout("machine"), build).compile("client.c", build)
    linked = Process(cluster, "ldd", "ldd", program, env=build.environment)
    assert linked.end() == 0 and f"=> {build.programs}/libraft" in linked.log()


@pytest.mark.parametrize("has_secrets", [False, True], ids=["plaintext", "secret"])
@pytest.mark.parametrize("kind", ["machine", "coordination"])
@pytest.mark.parametrize("pairing", PAIRINGS)
def test_clients_work(cluster: Cluster, pairing: str, kind: str, has_secrets: bool) -> None:
    build, servers = PAIRINGS[pairing]
    group = MixedGroup(cluster, Layout(kind, has_secrets=has_secrets), build)
    group.start_all(servers)

    # Clients move to the leader. In a mixed group, servers 1 and 2 have different builds.
    for leader in (1, 2):
        group.make_leader(leader)
        run(cluster, build, sys.executable, PROGRAMS / "client.py", *group.client_arguments(build))
        run(cluster, build, group.compile("client.c", build), *group.client_arguments(build))

    secret = ["secret"] if has_secrets else []
    run(cluster, build, sys.executable, PROGRAMS / "operator_client.py", ",".join(group.peers.values()), *secret)
    group.check_consistency()


# The members of a replicated object are upgraded before its clients.
@pytest.mark.parametrize("pairing", [name for name, (client, _) in PAIRINGS.items() if client is OLD])
def test_client_of_a_replicated_object_works(cluster: Cluster, pairing: str) -> None:
    build, servers = PAIRINGS[pairing]
    group = MixedGroup(cluster, Layout("object", has_secrets=True), build)
    group.start_all(servers)
    for leader in (1, 2):
        group.make_leader(leader)
        run(cluster, build, sys.executable, PROGRAMS / "client.py", *group.client_arguments(build))
