"""Starting a group from an existing state or from a backup."""

from __future__ import annotations

import subprocess
import sys

import pytest
import raft_engine
from cluster import SECONDS
from raft_engine import EXISTING_DATA, BackupSource, Config, Node
from raft_engine.coordination import Kv
from support import Journal, members_of


class Existing(Journal):
    """A journal that had an entry before it was replicated."""

    def __init__(self):
        super().__init__()
        self.applied.append(b"old")

    def applied_revision(self):
        return EXISTING_DATA


def config_of(cluster, members, id, name="data", **options):
    return Config(cluster="test", id=id, data_dir=cluster.directory / f"{name}-{id}", members=members, **options)


def test_an_adopted_state_reaches_the_other_member(cluster):
    members, empty = members_of(cluster, 2), Journal()
    with pytest.raises(raft_engine.StartError, match="would be overwritten"):
        Node(Existing(), config_of(cluster, members, 1))
    with pytest.raises(raft_engine.StartError, match="EXISTING_DATA"):
        Node(Journal(), config_of(cluster, members, 1, adopt=True))

    with (
        Node(empty, config_of(cluster, members, 1)) as node,
        Node(Existing(), config_of(cluster, members, 2, adopt=True)),
    ):
        node.propose(b"new", timeout=SECONDS)
        assert empty.applied == [b"old", b"new"]


def test_a_deleted_group_is_restored_under_a_new_id(cluster):
    members, path, restored = members_of(cluster, 1), cluster.directory / "backup", Journal()
    with Node(Journal(), config_of(cluster, members, 1)) as node:
        before = node.propose(b"kept", timeout=SECONDS).revision
        node.backup(path, timeout=SECONDS)
        node.delete(timeout=SECONDS)

        group = node.server.start_group(restored, members, group=2, restore=BackupSource(path, 1))
        assert group.propose(b"new", timeout=SECONDS).revision > before
        assert restored.applied == [b"kept", b"new"]


def test_a_restored_coordination_group_waits_for_old_lease_holders(cluster):
    members, path = members_of(cluster, 1), cluster.directory / "backup"
    raftctl = [sys.executable, "-m", "raft_engine", "--cluster", "test", "--address", members[0].address]
    with Kv.open(config_of(cluster, members, 1)) as kv:
        kv.put("key", b"value")
        subprocess.run([*raftctl, "backup", path], check=True)

    with Kv.open(config_of(cluster, members, 1, "new", group=2, restore=BackupSource(path, 1))) as kv:
        assert kv.get("key").value == b"value"
        with pytest.raises(raft_engine.RaftError, match="will not grant leases"):
            kv.grant(5, timeout=SECONDS)


def test_start_group_accepts_the_same_member_lists_as_config(tmp_path):
    with raft_engine.Server(cluster="test", id=1, data_dir=tmp_path / "data", listen="127.0.0.1:0") as server:
        address = server.status().listen
        server.start_group(Journal(), {1: address}, group=2).propose(b"a", timeout=SECONDS)
        with pytest.raises(TypeError, match="a dict of addresses by ID or a list of `Member`"):
            server.start_group(Journal(), [address], group=3)
