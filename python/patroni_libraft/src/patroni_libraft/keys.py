"""Converts a PostgreSQL cluster's keys into Patroni's `Cluster`. Key names and values are the same as in etcd."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any

from patroni.dcs import Cluster, ClusterConfig, Failover, Leader, Member, Status, SyncState, TimelineHistory
from raft_engine.coordination import Item


def cluster_of(items: Iterable[Item], path: str) -> Cluster:
    """Build the cluster from the keys under `path`, using each key's revision as its Patroni version."""
    keys = {item.key[len(path) :]: item for item in items if item.key.startswith(path)}
    texts = {name: item.value.decode(errors="replace") for name, item in keys.items()}

    def parsed(kind: Any, name: str) -> Any:
        return kind.from_node(keys[name].revision, texts[name]) if name in keys else None

    members = {}
    for name, item in keys.items():
        directory, _, member = name.rpartition("/")
        if directory == "members":
            members[member] = Member.from_node(item.revision, member, item.lease, texts[name])

    leader = None
    if "leader" in keys:
        member = members.get(texts["leader"], Member(-1, texts["leader"], None, {}))
        leader = Leader(keys["leader"].revision, keys["leader"].lease, member)

    return Cluster(
        initialize=texts.get("initialize"),
        config=parsed(ClusterConfig, "config"),
        leader=leader,
        status=Status.from_node(texts.get("status") or texts.get("optime/leader")),
        members=list(members.values()),
        failover=parsed(Failover, "failover"),
        sync=parsed(SyncState, "sync") if "sync" in keys else SyncState.empty(),
        history=parsed(TimelineHistory, "history"),
        failsafe=_failsafe(texts.get("failsafe", "null")),
    )


def _failsafe(text: str) -> dict[str, str] | None:
    try:
        return json.loads(text)
    except ValueError:
        return None
