"""Tests keys, watches, leases and locks through both members and remote clients."""

from __future__ import annotations

import gc
import os
import pickle
import signal
import sys
import time
import warnings
from unittest import mock

import pytest
import raft_engine
from cluster import SECONDS, Process, until
from raft_engine.coordination import (
    Delete,
    DeletePrefix,
    Get,
    IfExists,
    IfLease,
    IfRevision,
    IfValue,
    Item,
    Kv,
    List,
    Put,
    PutKeepingLease,
)
from support import SETTINGS, in_child, started

SECRET = {"secret": raft_engine.generate_secret(), "client_secret": raft_engine.generate_secret()}
LONG = 5 * SECONDS
"""A `ttl` longer than any test."""


def open_member(cluster, id=1, members=None, **settings) -> Kv:
    config = raft_engine.Config(
        cluster="test",
        id=id,
        data_dir=cluster.directory / str(id),
        members=members or {1: "127.0.0.1:1"},
        listen=None if members else "127.0.0.1:0",
        settings={**SETTINGS, **SECRET, "client_listen": "127.0.0.1:0", **settings},
    )
    return cluster.enter_context(Kv.open(config))


def credentials(cluster, secret=SECRET["client_secret"]) -> str:
    file = cluster.directory / f"{os.urandom(8).hex()}.pem"
    file.touch(0o600)
    file.write_text(raft_engine.issue_credentials("test", secret, "tester"))
    return str(file)


def connect(cluster, *members: Kv, **arguments) -> Kv:
    settings = {"credentials_file": credentials(cluster, **arguments)}
    return cluster.enter_context(Kv.connect("test", [member.listen_address for member in members], settings))


# ---- Keys ----


def test_a_key_has_its_value_and_its_revisions(cluster):
    member = open_member(cluster)
    for client in (member, connect(cluster, member)):
        created = client.put("ключ", b"\0\xff", if_revision=0)
        changed = client.put("ключ", "é", if_revision=created)
        assert client.get("ключ") == Item("ключ", "é".encode(), changed, created, 0, False, False)
        with pytest.raises(raft_engine.ConditionError):
            client.delete("ключ", if_revision=created)
        client.delete("ключ", if_revision=changed)
        assert client.get("ключ") is None


def test_a_transaction_is_atomic(cluster):
    client = open_member(cluster)
    lease = client.grant(LONG)
    revision = client.txn(Put("a/1", "x"), Put("a/2", "y"), Put("b", "z"), Put("c", "")).revision
    holding = [IfRevision("a/1", revision), IfExists("b"), IfValue("a/2", "y"), IfLease(lease)]
    for failing in (IfRevision("a/1", 0), IfExists("d"), IfValue("a/2", "x"), IfLease(lease.id + 1000)):
        with pytest.raises(raft_engine.ConditionError) as caught:
            client.txn(*holding, failing, Delete("b"))
        assert pickle.loads(pickle.dumps(caught.value)).op == 4
    response = client.txn(*holding, Get("b"), List("a/"), DeletePrefix("a/"), Delete("b"))
    assert [item.value for item in response.items] == [b"z", b"x", b"y"]
    assert [item.key for item in client.list().items] == ["c"]


def test_keys_survive_a_restart(cluster):
    with open_member(cluster) as client:
        revision = client.put("a", "1")
    assert open_member(cluster).get("a").revision == revision


def test_a_watch_survives_the_loss_of_its_member(cluster):
    addresses = cluster.addresses(3)
    members = [open_member(cluster, id, addresses) for id in addresses]
    members[1].put("jobs/old", "", timeout=SECONDS)
    client = connect(cluster, *members)
    changes = client.watch("jobs/")
    members[1].txn(Put("jobs/1", "a"), Put("other", ""), Put("jobs/2", "b"))
    assert [next(changes).key, next(changes).key] == ["jobs/1", "jobs/2"]

    members[0].close()
    until(lambda: not started(lambda: members[1].delete("jobs/1")).exception(SECONDS), "the delete")
    change = next(changes)
    assert (change.key, change.is_deleted) == ("jobs/1", True)
    assert list(client.watch("jobs/", change.revision, timeout=0.05)) == []
    until(lambda: [member.is_alive for member in client.members()] == [False, True, True], "a dead member")


def test_a_watch_fails_when_no_member_is_reachable(cluster):
    member = open_member(cluster)
    revision, client = member.put("a", "", timeout=SECONDS), connect(cluster, member)
    member.close()
    with pytest.raises(raft_engine.UnavailableError):
        list(client.watch("", revision, timeout=0.05))


def test_signals_do_not_fail_requests(cluster):
    client = connect(cluster, open_member(cluster))
    cluster.callback(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, lambda *_: None))
    cluster.callback(signal.setitimer, signal.ITIMER_REAL, 0)
    signal.setitimer(signal.ITIMER_REAL, 0.001, 0.001)
    for _ in range(100):
        client.put("a", "", timeout=SECONDS)


def test_a_watch_that_is_too_far_behind_fails_as_compacted(cluster):
    client = open_member(cluster, state_bytes=1 << 20)
    first = client.put("a", "")
    for _ in range(64):
        client.put("a", bytes(200_000))
    with pytest.raises(raft_engine.CompactedError):
        next(client.watch("a", first))


# ---- Leases ----


def test_the_next_lock_holder_gets_a_higher_token(cluster):
    member = open_member(cluster)
    other = connect(cluster, member)
    with member.acquire("primary", "a", ttl=LONG) as first:
        assert 0 < first.remaining() <= 0.9 * LONG
        assert not first.wait_lost(0.01)
        first.renew()

        holder = other.get("primary")
        assert (holder.value, holder.lease, holder.is_lock) == (b"a", first.token, True)
        with pytest.raises(raft_engine.LockHeldError):
            other.acquire("primary", timeout=0)
        waiting = started(lambda: other.acquire("primary", "b", ttl=LONG))

    assert waiting.result(SECONDS).token > first.token
    assert not first.is_held()
    with pytest.raises(raft_engine.ConditionError):
        member.txn(IfLease(first), Put("a", ""))


def test_a_manual_lease_expires_with_its_keys(cluster):
    client = open_member(cluster)
    began = time.monotonic()
    with pytest.raises(raft_engine.LockLostError), client.grant(3, manual=True) as lease:
        revision = client.put("alive", "", lease=lease)
        assert lease.wait_lost(SECONDS)
        with pytest.raises(raft_engine.LeaseEndedError):
            lease.renew()
        assert next(client.watch("alive", revision)).is_deleted
    assert time.monotonic() - began >= 3
    with pytest.raises(raft_engine.LeaseEndedError):
        client.put("alive", "", lease=lease)


def test_a_lease_keeps_its_kv_open(cluster):
    settings = {"credentials_file": credentials(cluster)}
    lock = Kv.connect("test", [open_member(cluster).listen_address], settings).acquire("a", ttl=LONG)
    gc.collect()
    assert lock.is_held()
    lock.release()


def test_close_fails_pending_calls_without_releasing_locks(cluster):
    member = open_member(cluster)
    client = connect(cluster, member)
    lock = client.acquire("primary", ttl=LONG)
    changes = client.watch("other")
    waits = [started(lambda: next(changes)), started(lambda: client.acquire("primary"))]
    lost = started(lock.wait_lost)
    client.close()
    for wait in waits:
        assert isinstance(wait.exception(SECONDS), raft_engine.ClosedError)
    assert lost.result(SECONDS)
    assert member.get("primary").lease == lock.token


def test_a_waiter_keeps_its_queue_position_between_attempts(cluster):
    member, order = open_member(cluster), []
    lock = member.acquire("primary", ttl=LONG)

    def take(client, name):
        with client.acquire("primary", ttl=LONG):
            order.append(name)

    def has_waiters(count):
        return f'raft_coordination_waiters{{group="1"}} {count}\n' in member.metrics()

    with mock.patch("raft_engine.coordination._client.TIMEOUT", 0.01):
        waits = [started(lambda: take(connect(cluster, member), "first"))]
        until(lambda: has_waiters(1), "the first waiter")
        waits.append(started(lambda: take(member, "second")))
        until(lambda: has_waiters(2), "the second waiter")

        with pytest.raises(raft_engine.LockHeldError):
            member.acquire("primary", timeout=0.3)
        until(lambda: has_waiters(2), "the third waiter to leave")

        lock.release()
        assert [wait.result(SECONDS) for wait in waits] and order == ["first", "second"]


def test_list_paginates_and_put_can_keep_a_lease(cluster):
    client = connect(cluster, open_member(cluster))
    lease = client.grant(LONG)
    client.txn(*(Put(key, "", lease) for key in "abcd"))
    client.txn(PutKeepingLease("b", "new"))
    page = client.list(start_after="a", limit=2).items
    assert [(item.key, item.value, item.lease) for item in page] == [("b", b"new", lease.id), ("c", b"", lease.id)]


def test_the_timeout_of_a_watch_also_limits_reading_its_first_revision(cluster, monkeypatch):
    monkeypatch.setattr("raft_engine.coordination._client.TIMEOUT", 2 * SECONDS)
    monkeypatch.setitem(Kv.txn.__kwdefaults__, "timeout", 2 * SECONDS)
    without_quorum = open_member(cluster, 1, cluster.addresses(2))
    watch = started(lambda: without_quorum.watch("a", timeout=0))
    assert isinstance(watch.exception(SECONDS), raft_engine.UnavailableError)


def test_a_watch_can_require_a_leader(cluster):
    addresses = cluster.addresses(2)
    first, second = (open_member(cluster, id, addresses) for id in addresses)
    revision = first.put("a", "", timeout=SECONDS)
    strict, patient = (
        started(lambda required=required: next(first.watch("a", revision, require_leader=required)))
        for required in (True, False)
    )
    second.close()
    assert isinstance(strict.exception(SECONDS), raft_engine.UnavailableError)
    open_member(cluster, 2, addresses).put("a", "2", timeout=SECONDS)
    assert patient.result(SECONDS).value == b"2"


def test_a_forked_client_reconnects_without_its_leases(cluster):
    client = connect(cluster, open_member(cluster))
    lock = client.acquire("primary", ttl=LONG)

    def child():
        assert not lock.is_held() and client.acquire("other", ttl=LONG).is_held()
        with pytest.raises(raft_engine.InvalidRequestError):
            lock.release()
        client.close()

    in_child(child)
    lock.renew()


# ---- Errors ----


def test_invalid_arguments_raise_clear_errors(cluster):
    client = open_member(cluster, state_bytes=1 << 20)
    for call, error in (
        (lambda: client.put("", "a"), raft_engine.InvalidRequestError),
        (lambda: client.put("a\0", "a"), raft_engine.InvalidRequestError),
        (lambda: client.put("a", 7), TypeError),
        (lambda: client.put("a", bytes(2 << 20)), raft_engine.TooLargeError),
        (lambda: [client.put(f"{n}", bytes(200_000)) for n in range(6)], raft_engine.QuotaError),
        (lambda: client.txn("a"), TypeError),
        (lambda: client.grant(0), raft_engine.InvalidRequestError),
        (lambda: client.acquire("a", timeout=-1), ValueError),
        (lambda: Kv.connect("test", "127.0.0.1:1"), TypeError),
        (lambda: Kv.connect("test", []), (raft_engine.ConfigError, raft_engine.InvalidRequestError)),
        (lambda: pickle.dumps(client), TypeError),
    ):
        with pytest.raises(error):
            call()
    assert "raft_" in client.metrics()


def test_an_invalid_setting_leaves_the_directory_unlocked(cluster):
    with pytest.raises(raft_engine.ConfigError, match="client_listen"):
        open_member(cluster, client_lisen="127.0.0.1:0")
    open_member(cluster).put("a", "")


def test_a_client_with_a_different_secret_is_rejected(cluster):
    client = connect(cluster, open_member(cluster), secret=raft_engine.generate_secret())
    with pytest.raises(raft_engine.AuthError):
        client.get("a")


def test_without_a_majority_nothing_is_applied(cluster):
    alone = open_member(cluster, 1, cluster.addresses(2))
    with pytest.raises(raft_engine.UnavailableError):
        alone.put("a", "", timeout=0.2)


# ---- Processes ----

INTERRUPTED = """
import signal, sys, threading
from raft_engine.coordination import Kv

client = Kv.connect("test", [sys.argv[1]], {"credentials_file": sys.argv[2]})
signal.signal(signal.SIGINT, signal.default_int_handler)  # Background jobs start with SIGINT ignored.
try:
    threading.Timer(0.3, signal.pthread_kill, (threading.get_ident(), signal.SIGINT)).start()
    %s
except KeyboardInterrupt:
    print("interrupted", flush=True)
sys.stdin.read()
"""


def test_an_interrupted_candidate_does_not_keep_the_lock(cluster):
    member = open_member(cluster)
    lock = member.acquire("primary", ttl=LONG)
    command = [sys.executable, "-c", INTERRUPTED % "client.acquire('primary', ttl=300)", member.listen_address]
    program = Process(cluster, "candidate", *command, credentials(cluster), talks=True)
    assert program.line() == "interrupted"
    lock.release()
    list(member.watch("primary", timeout=0.3))  # Give the abandoned attempt time to win.
    member.acquire("primary", timeout=SECONDS)
    assert program.end() == 0


@pytest.mark.parametrize("call", ["client.put('a', '', timeout=None)", "client.grant(1, timeout=None)"])
def test_ctrl_c_interrupts_a_request_without_a_majority(cluster, call):
    alone = open_member(cluster, 1, cluster.addresses(2))
    command = [sys.executable, "-c", INTERRUPTED % call, alone.listen_address, credentials(cluster)]
    assert Process(cluster, "caller", *command, talks=True).line() == "interrupted"


def test_acquire_reports_the_unknown_outcome_of_an_earlier_attempt():
    native = mock.Mock()
    native.acquire.side_effect = [raft_engine.UnknownOutcomeError("silent"), raft_engine.UnavailableError("down")]
    with mock.patch("raft_engine._edge.deadline.Deadline.is_over", side_effect=[False, True]):
        with pytest.raises(raft_engine.UnknownOutcomeError):
            Kv(native).acquire("primary", timeout=SECONDS)


def test_a_forked_child_holds_nothing(cluster):
    lock = open_member(cluster).acquire("primary", ttl=LONG)
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)  # Python 3.12+ warns when a threaded process forks.
        child = os.fork()
    if child == 0:
        signal.alarm(SECONDS)
        try:
            lock.is_held()
        finally:
            os._exit(0 if sys.exc_info()[0] is raft_engine.ForkedError else 1)
    assert os.waitpid(child, 0)[1] == 0
    assert lock.is_held()
