"""A member of a coordination group, which holds Patroni's keys among others."""

from __future__ import annotations

import json
from typing import Any

import raft_engine
from cluster import SECONDS
from raft_engine import coordination

from ..text import abbreviated

DAY = 86_400
EXPIRING = "expiring"

# 1.0.0-rc.1 calls this class `Client`.
Kv: type[coordination.Kv] = getattr(coordination, "Kv", None) or getattr(coordination, "Client")

PATRONI = {
    "initialize": "7301234567890123456",
    "config": json.dumps({"ttl": 30, "loop_wait": 10, "postgresql": {"use_pg_rewind": True}}),
    "status": json.dumps({"optime": 67108960, "slots": {"pg2": 67108960}}),
    "history": json.dumps([[1, 50331808, "no recovery target specified", "2026-01-02T03:04:05+00:00", "pg1"]]),
    "sync": json.dumps({"leader": "pg1", "sync_standby": "pg2"}),
    "failover": json.dumps({"leader": "pg1", "member": "pg2"}),
    "failsafe": json.dumps({"pg1": "http://pg1:8008/patroni", "pg2": "http://pg2:8008/patroni"}),
}


def describe(item: coordination.Item) -> str:
    return (
        f"{item.key} revision={item.revision} created={item.created} lease={item.lease} lock={item.is_lock} "
        f"deleted={item.is_deleted}: {abbreviated(item.value)}"
    )


class Application:
    def __init__(self, config: dict[str, Any]) -> None:
        config["settings"]["max_ttl_ms"] = DAY * 1000
        self.config = raft_engine.Config(**config)

    def start(self, group: int, options: dict[str, Any]) -> None:
        self.kv = Kv.open(self.config)

    def write(self, scope: str) -> None:
        """Write the keys of a Patroni cluster, and use every kind of write, lease and lock."""
        kv, path = self.kv, f"/service/{scope}/"
        kv.txn(*(coordination.Put(path + key, value) for key, value in PATRONI.items()), timeout=SECONDS)
        kv.put(path + "leader", "pg1", lease=kv.grant(DAY, manual=True))
        for name, role in (("pg1", "primary"), ("pg2", "replica")):
            member = {"conn_url": f"postgres://{name}:5432/postgres", "state": "running", "role": role}
            kv.put(f"{path}members/{name}", json.dumps(member), lease=kv.grant(DAY, manual=True))
        kv.txn(coordination.IfValue(path + "leader", "pg1"), coordination.PutKeepingLease(path + "leader", "pg2"))

        revision = kv.put(f"{scope}/binary", b"")
        kv.put(f"{scope}/binary", bytes(range(256)), if_revision=revision)
        kv.put(f"{scope}/schlüssel", b"")
        for key in ("deleted", "old/1", "old/2"):
            kv.put(f"{scope}/{key}", key)
        kv.txn(coordination.Delete(f"{scope}/deleted"), coordination.DeletePrefix(f"{scope}/old/"))

        kv.acquire(f"{scope}/released", "first holder", ttl=DAY, manual=True).release()
        kv.acquire(f"{scope}/held", "second holder", ttl=DAY - 1, manual=True).renew()

    def start_countdowns(self, seconds: float) -> None:
        self.kv.put(EXPIRING, "", lease=self.kv.grant(seconds, manual=True))
        self.kv.put("last", "")

    def countdowns(self) -> dict[str, int]:
        return {"lease": int(self.kv.get(EXPIRING, timeout=SECONDS) is None)}

    def read(self, group: int) -> dict[str, list[str]]:
        """Return the keys, and all changes up to the last key that was written."""
        items = [item for item in self.kv.list(timeout=SECONDS).items if item.key != EXPIRING]
        last = max(items, key=lambda item: (item.revision, item.key))

        changes = []
        for change in self.kv.watch("", 0, timeout=SECONDS):
            changes.append(describe(change))
            if change == last:
                break
        return {"keys": [describe(item) for item in items], "changes": changes}

    def close(self) -> None:
        self.kv.close()
