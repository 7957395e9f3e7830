"""Checks the exception class and message for invalid arguments and rejected requests."""

from __future__ import annotations

import math
import pickle
import re
import sys
import time
from pathlib import Path

import pytest
import raft_engine
from cluster import SECONDS
from raft_engine import errors
from raft_engine._edge import requests
from support import Gated, members_of, open_leader, open_node

# ---- Arguments ----


def test_invalid_settings_are_rejected(cluster):
    for settings, message in (
        ({"election_timeout": 5}, "election_timeout"),
        ({"election_timeout_ms": "soon"}, "election_timeout_ms"),
        ({"election_timeout_ms": 100, "heartbeat_ms": 90}, "heartbeat_ms"),
        ({"disk_stall_timeout_ms": 0}, "disk_stall_timeout_ms"),
        ({"segment_bytes": 5_000_000}, "multiple of 4096"),
        ({"segment_bytes": 8 << 20, "log_target_bytes": 8 << 20}, "at least two segments"),
        ({"max_entry_bytes": 1 << 40}, "max_entry_bytes"),
        ({"in_flight_bytes": 100}, "in_flight_bytes"),
        ({"client_address": "127.0.0.1:7100"}, "need `client_listen`"),
        ({"tls_certificate": "server.pem"}, "tls_key"),
    ):
        with pytest.raises(raft_engine.ConfigError, match=message):
            open_node(cluster, **settings)


def test_invalid_arguments_are_rejected(cluster):
    for arguments in ({"id": 0}, {"cluster": ""}, {"listen": "nowhere"}):
        good = {"cluster": "test", "id": 1, "data_dir": cluster.directory / "1", "listen": "127.0.0.1:0"}
        with pytest.raises(raft_engine.ConfigError):
            raft_engine.Server(**(good | arguments))


def test_an_open_directory_is_locked(cluster):
    open_node(cluster)
    with pytest.raises(raft_engine.DirectoryLockedError) as caught:
        open_node(cluster)
    assert caught.value.retriable


def test_the_error_includes_the_address_in_use(cluster):
    address = open_node(cluster).server.status().listen
    with pytest.raises(raft_engine.OpenError, match=address):
        raft_engine.Server(cluster="test", id=2, data_dir=cluster.directory / "2", listen=address)


def test_a_restart_needs_a_directory_with_the_group(cluster):
    with pytest.raises(raft_engine.StartError):
        open_node(cluster, restart=True)


def test_a_group_can_be_started_once(node):
    with pytest.raises(raft_engine.StartError):
        node.server.start_group(node._requester.bridge._machine, node.status().members)


def test_only_bytes_can_be_proposed(node):
    for call in (lambda: node.propose("text"), lambda: node.propose_submit(7), lambda: node.query(None)):
        with pytest.raises(TypeError, match="expected bytes, got"):
            call()
    with pytest.raises(TypeError, match="expected LINEARIZABLE"):
        node.query(b"a", "linearizable")
    assert len(node._requester.bridge.requests) == 0


# ---- Rejected requests ----


def test_an_oversized_proposal_is_not_applied(cluster):
    node = open_leader(cluster, max_entry_bytes=1000)
    with pytest.raises(raft_engine.TooLargeError, match="1001") as caught:
        node.propose_many([b"a", bytes(1001)])
    assert isinstance(caught.value, raft_engine.NotAppliedError)
    assert not caught.value.retriable


def test_a_bootstrapping_group_rejects_proposals(cluster):
    node = open_node(cluster, members=members_of(cluster, 2))
    with pytest.raises(raft_engine.BootstrappingError, match="no connection to server 2") as caught:
        node.propose(b"a", timeout=0.2)
    assert caught.value.retriable
    assert isinstance(node.propose_submit(b"a", timeout=0).exception(SECONDS), raft_engine.BootstrappingError)
    with pytest.raises(raft_engine.RequestTimeoutError):
        node.wait_for_leader(timeout=0.01)


def test_a_second_snapshot_of_the_same_state_is_rejected(node):
    node.propose(b"a", timeout=SECONDS)
    node.snapshot(SECONDS)
    with pytest.raises(raft_engine.BusyError):
        node.snapshot(SECONDS)


def test_a_call_returns_at_its_deadline_although_the_state_machine_is_busy(cluster):
    def lateness():
        began = time.monotonic()
        with pytest.raises(raft_engine.RequestError):
            node.propose(b"a", timeout=0.02)
        return time.monotonic() - began - 0.02

    machine = Gated()
    node = open_leader(cluster, machine)
    cluster.callback(machine.gate.set)
    # System load delays only some calls, whereas a bug that waits too long would delay all of them.
    assert any(lateness() < 0.01 for _ in range(100))


def test_a_timeout_can_be_of_any_length(node):
    for count, timeout in enumerate((1e10, sys.maxsize, math.inf), 1):
        assert node.propose(b"a", timeout).result == b"%d" % count


def test_after_a_timeout_the_outcome_is_unknown(node):
    with pytest.raises(TimeoutError) as caught:
        node.query(b"a", raft_engine.at_least(1 << 53), timeout=0)
    assert isinstance(caught.value, raft_engine.UnknownOutcomeError)
    assert not caught.value.retriable


# ---- Exception hierarchy ----


def test_every_exception_is_exported_and_ends_in_error():
    for name in errors.__all__:
        error = getattr(errors, name)
        assert issubclass(error, raft_engine.RaftError), name
        assert name.endswith("Error") or name == "Rejected", name
        assert getattr(raft_engine, name) is error


def test_a_request_with_an_unknown_outcome_is_not_retriable():
    for name in errors.__all__:
        error = getattr(errors, name)
        assert not (issubclass(error, errors.UnknownOutcomeError) and error.retriable), name


def test_the_documentation_shows_the_whole_hierarchy():
    parents = []
    shown = {}
    for line in errors.__doc__.splitlines():
        found = re.match(r"( +[| ]*)(?:\+-- )?(\w+Error|Rejected)\b", line)
        if found:
            depth = len(found[1]) // 5
            parents[depth:] = [found[2]]
            shown[found[2]] = parents[depth - 1] if depth else "Exception"
    assert shown == {name: getattr(errors, name).__bases__[0].__name__ for name in errors.__all__}


def test_exceptions_can_be_pickled():
    for error in (raft_engine.NotLeaderError(3), raft_engine.ClosedError("closed")):
        copy = pickle.loads(pickle.dumps(error))
        assert (type(copy), str(copy)) == (type(error), str(error))
    assert pickle.loads(pickle.dumps(raft_engine.NotLeaderError(3))).leader == 3


def test_every_native_failure_has_an_exception() -> None:
    source = (Path(__file__).parents[1] / "src/outcome.rs").read_text()
    assert set(re.findall(r'=> "(\w+)"', source)) == set(requests._FAILURES)
