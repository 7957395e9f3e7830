"""Checks that each build installs a snapshot that the other one sends. A short rolling upgrade needs only the log."""

from __future__ import annotations

import sys

import pytest
from builds import Build
from cluster import Cluster, Process
from mixed_group import NEW, OLD, PROGRAMS, Layout, MixedGroup


@pytest.mark.parametrize("kind", ["machine", "coordination"])
@pytest.mark.parametrize(("sender", "receiver"), [(OLD, NEW), (NEW, OLD)], ids=["to-current", "to-previous"])
def test_empty_servers_receive_the_state(cluster: Cluster, kind: str, sender: Build, receiver: Build) -> None:
    group = MixedGroup(cluster, Layout(kind, is_named=True, has_secrets=True), OLD)
    group.start_all([OLD] * 3)
    command = [sys.executable, PROGRAMS / "writer.py", *group.client_arguments(OLD)]
    writer = Process(cluster, "writer", *command, talks=True, env=OLD.environment)
    assert writer.line() is not None and writer.end() == 0

    # A restored group has no earlier log, so the other servers can only get its state as a snapshot.
    group.raftctl("backup", "backup")
    group.restore("backup", OLD)
    group.start_all([sender, receiver, receiver])

    assert all(group.status_of(number)["group"]["snapshot_index"] > 0 for number in (2, 3))
    group.check_consistency()
