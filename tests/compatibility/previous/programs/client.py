"""Checks the Python clients against a group: client.py machine|coordination|object NAME ADDRESSES SETTING VALUE"""

from __future__ import annotations

import asyncio
import sys

import pytest
import raft_engine
from journals import JournalObject
from raft_engine.coordination import IfLease, IfRevision, Kv, Put

SECONDS = 60


def check_machine(client: raft_engine.Client, name: str) -> None:
    journal = client.query(b"", timeout=SECONDS) + b"first\n"
    applied = client.propose(b"first\n", SECONDS)
    assert applied.result == f"{name} {len(journal)}".encode()
    assert client.query(b"", raft_engine.at_least(applied.revision), SECONDS) == journal
    assert client.lineage is not None

    with pytest.raises(raft_engine.Rejected) as rejection:
        client.propose(b"unfinished", SECONDS)
    assert (rejection.value.reason, rejection.value.rejection_code) == ("not a line", 7)
    with pytest.raises(raft_engine.VersionTooLowError):
        client.propose(b"too new\n", SECONDS, min_version=5)

    # The session applies pipelined commands once each, and in order.
    lines = [b"%d\n" % number for number in range(100)] + [b"large" * 20_000 + b"\n"]
    for line, future in zip(lines, [client.propose_submit(line, SECONDS) for line in lines]):
        journal += line
        assert future.result().result == f"{name} {len(journal)}".encode()

    assert asyncio.run(client.aio.query(b"", timeout=SECONDS)) == journal
    assert client.query(b"", raft_engine.LEASE, SECONDS) == journal
    assert journal.startswith(client.query(b"", raft_engine.STALE, SECONDS))


def check_coordination(client: Kv) -> None:
    start = client.list("python/").revision
    with client.acquire("python/lock", "me", ttl=SECONDS, timeout=SECONDS) as lock:
        lock.renew()
        with pytest.raises(raft_engine.LockHeldError):
            client.acquire("python/lock", timeout=0)

        create = (IfLease(lock), IfRevision("python/key", 0), Put("python/key", b"\0\xff", lock))
        revision = client.txn(*create).revision
        with pytest.raises(raft_engine.ConditionError):
            client.txn(*create)

        key, holder = client.list("python/").items
        assert key == ("python/key", b"\0\xff", revision, revision, lock.token, False, False)
        assert (holder.value, holder.lease, holder.is_lock) == (b"me", lock.token, True)

    changes = client.watch("python/key", start, timeout=SECONDS)
    assert [next(changes).is_deleted, next(changes).is_deleted] == [False, True]
    assert client.get("python/key") is None
    assert [member.is_voter for member in client.members()] == [True] * 3
    assert "raft_coordination_keys" in client.metrics()


def check_object(journal: JournalObject) -> None:
    before = journal.text(timeout=SECONDS)
    assert journal.append("größer\n", timeout=SECONDS) == before.count("\n") + 1
    with pytest.raises(raft_engine.Rejected) as rejection:
        journal.append(line="unfinished", timeout=SECONDS)  # type: ignore[call-overload]
    assert (rejection.value.reason, rejection.value.rejection_code) == ("not a line", 7)
    assert journal.text(timeout=SECONDS) == before + "größer\n"


def main(kind: str, name: str, address_list: str, setting: str, value: str) -> None:
    addresses, settings = address_list.split(","), {setting: value}
    if kind == "machine":
        with raft_engine.Client("test", addresses, settings) as client:
            check_machine(client, name)
    elif kind == "coordination":
        with Kv.connect("test", addresses, settings) as kv:
            check_coordination(kv)
    else:
        with raft_engine.connect(JournalObject, addresses, cluster="test", settings=settings) as journal:
            check_object(journal)


if __name__ == "__main__":
    main(*sys.argv[1:])
