"""Tests a single-server group: requests, restarts, snapshots and shutdown."""

from __future__ import annotations

import contextlib
import io
import sys
import threading
from concurrent.futures import wait
from unittest import mock

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import LINEARIZABLE, STALE, Role, at_least
from support import Gated, Journal, open_leader, started

# ---- Requests ----


def test_a_proposal_returns_its_result_revision_and_term(node):
    first = node.propose(b"a", timeout=SECONDS)
    second = node.propose(bytearray(b"b"), timeout=SECONDS)
    assert (first.result, second.result) == (b"1", b"2")
    assert (first.revision + 1, first.term) == (second.revision, second.term)


def test_a_batch_is_applied_in_order(node, machine):
    proposals = [b"%d" % number for number in range(3000)]
    completions = node.propose_many(proposals, timeout=SECONDS)
    assert [completion.result for completion in completions] == [b"%d" % (number + 1) for number in range(3000)]
    assert machine.applied == proposals
    assert len(machine.batches) < 3000
    assert node.propose_many([]) == []


def test_a_submitted_request_has_its_result_in_a_future(node):
    applied = node.propose_submit(b"a").result(SECONDS)
    assert applied.result == b"1"
    assert node.query_submit(b"a").result(SECONDS) == b"1"
    assert node.read_barrier_submit().result(SECONDS) == applied.revision
    assert node.snapshot_submit().result(SECONDS) == applied.revision
    changed = node.change_members_submit([raft_engine.SetPriority(1, 2)]).result(SECONDS)
    assert changed > 0
    assert node.check_consistency_submit().result(SECONDS).index > changed
    for rejected in (node.cancel_change_submit(), node.cancel_transfer_submit(), node.transfer_leadership_submit(9)):
        assert isinstance(rejected.exception(SECONDS), raft_engine.InvalidRequestError)


def test_many_threads_can_propose_concurrently(node):
    results = []

    def propose():
        futures = [node.propose_submit(b"x") for _ in range(50)]
        wait(futures, SECONDS)
        results.extend(future.result(0).revision for future in futures)

    threads = [threading.Thread(target=propose) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len(set(results)) == 200


def test_an_exit_in_the_callback_of_a_future_is_reported(cluster):
    machine = Gated()
    node = open_leader(cluster, machine)
    default = mock.patch("sys.unraisablehook", wraps=sys.__unraisablehook__)
    with default as hook, contextlib.redirect_stderr(io.StringIO()):
        futures = node.propose_many_submit([b"a", b"b"])
        futures[0].add_done_callback(lambda _: sys.exit(3))
        machine.gate.set()
        assert futures[1].result(SECONDS).result == b"2"
    assert hook.call_args[0][0].exc_type is SystemExit
    assert node.propose(b"c", timeout=SECONDS).result == b"3"


def test_queries_and_reads_are_as_fresh_as_requested(node):
    revision = node.propose(b"a", timeout=SECONDS).revision
    for consistency in (LINEARIZABLE, at_least(revision), STALE):
        assert node.query(b"a", consistency, SECONDS) == b"1"
        assert node.read_barrier(consistency, SECONDS) == revision
    with pytest.raises(raft_engine.RequestTimeoutError):
        node.query(b"a", at_least(revision + 1000), timeout=0.01)


def test_an_empty_proposal_is_applied(node, machine):
    node.propose(b"", timeout=SECONDS)
    assert machine.applied == [b""]


def test_the_status_describes_server_and_group(node):
    applied = node.propose(b"a", timeout=SECONDS)
    group = until(
        lambda: (status := node.status()).commit_index == status.applied_index and status, "the new commit index"
    )
    assert (group.role, group.leader, group.term) == (Role.LEADER, 1, applied.term)
    assert (group.applied_index, group.applied_revision) == (group.last_index, applied.revision)
    assert (group.stopped, group.snapshot_index) == (None, 0)
    assert group.members == (raft_engine.Member(1, "127.0.0.1:1", b"metadata"),)
    server = node.server.status()
    assert (server.id, server.log_recovered, server.closed, server.stopped) == (1, True, False, None)
    assert server.log_writes > 0
    assert server.listen != "127.0.0.1:0"


def test_events_report_the_bootstrap_and_the_role(node, machine):
    # The status can show the leader before the state machine has received the event.
    until(lambda: any(event.role is Role.LEADER for event in machine.events), "the leader's event")
    assert raft_engine.EventKind.BOOTSTRAPPED in {event.kind for event in machine.events}
    last = [event for event in machine.events if event.kind is raft_engine.EventKind.ROLE][-1]
    assert (last.role, last.leader) == (Role.LEADER, 1)


# ---- Durability ----


def test_a_restart_replays_the_log(cluster, node):
    node.propose_many([b"a", b"b"], timeout=SECONDS)
    node.close()
    machine = Journal()
    node = open_leader(cluster, machine, restart=True)
    assert node.propose(b"c", timeout=SECONDS).result == b"3"
    assert machine.applied == [b"a", b"b", b"c"]
    assert node.server.status().incarnation == 2


def test_a_snapshot_replaces_the_log_before_it(cluster, node):
    big = bytes(1 << 20)
    node.propose_many([b"a", big, b"c"], timeout=SECONDS)
    revision = node.snapshot(SECONDS)
    until(lambda: node.status().snapshot_index, "the new snapshot")
    node.propose(b"d", timeout=SECONDS)
    node.close()
    machine = Journal()
    node = open_leader(cluster, machine)
    node.read_barrier(timeout=SECONDS)
    assert machine.applied == [b"a", big, b"c", b"d"]
    assert machine.restored == [revision]


def test_a_long_log_causes_a_snapshot(cluster):
    node = open_leader(cluster, snapshot_log_bytes=1 << 20)
    for _ in range(8):
        node.propose(bytes(1 << 18), timeout=SECONDS)
    until(lambda: node.status().snapshot_index, "a snapshot")


def test_a_snapshot_captures_the_state_when_it_started(cluster):
    class Slow(Journal):
        def __init__(self):
            super().__init__()
            self.node = None

        def snapshot(self):
            return raft_engine.StreamedSnapshot(self.chunks())

        def chunks(self):
            taken = list(self.applied)
            yield from (len(data).to_bytes(4, "big") + data for data in taken)
            # Entries are applied between the steps of a snapshot.
            self.node.propose_submit(b"later")

    machine = Slow()
    node = machine.node = open_leader(cluster, machine)
    node.propose(bytes(1 << 20), timeout=SECONDS)
    node.snapshot(SECONDS)
    node.query(b"later", timeout=SECONDS)
    until(lambda: machine.applied[1:] == [b"later"], "the command that was proposed meanwhile")

    machine.node = None
    node.close()
    restarted = Journal()
    open_leader(cluster, restarted).read_barrier(timeout=SECONDS)
    assert [len(data) for data in restarted.applied] == [1 << 20, 5]


def test_a_snapshot_can_be_plain_bytes(cluster):
    class Sum(raft_engine.StateMachine):
        total = 0

        def apply_command(self, command):
            self.total += int(command.data)

        def snapshot(self):
            return b"%d" % self.total

        def restore(self, reader):
            self.total = int(reader.read())

    node = open_leader(cluster, Sum())
    assert node.propose(b"5", timeout=SECONDS).result == b""
    node.snapshot(SECONDS)
    node.close()
    machine = Sum()
    open_leader(cluster, machine).read_barrier(timeout=SECONDS)
    assert machine.total == 5


# ---- Close ----


def test_close_completes_every_pending_request(cluster):
    machine = Gated()
    node = open_leader(cluster, machine)
    futures = node.propose_many_submit([b"a"] * 10)
    waiting = started(lambda: node.query(b"a", at_least(1 << 53)))
    until(lambda: len(node._requester.bridge.requests) == 2, "both requests")

    closer = threading.Thread(target=node.close)
    closer.start()
    machine.gate.set()
    closer.join()

    assert isinstance(waiting.exception(SECONDS), raft_engine.ClosedError)
    for future in futures:
        # If the server closed before accepting the proposal, the proposal is not applied.
        allowed = (type(None), raft_engine.ClosedWhilePendingError, raft_engine.ClosedError)
        assert isinstance(future.exception(0), allowed)
    assert len(node._requester.bridge.requests) == 0


def test_a_closed_server_rejects_requests(node):
    node.close()
    node.close()
    for call in (lambda: node.propose(b"a"), lambda: node.query(b"a"), node.snapshot, node.wait_for_leader):
        with pytest.raises(raft_engine.ClosedError) as caught:
            call()
        assert not caught.value.retriable
    assert node.server.status().closed
    assert not any(thread.name.startswith("raft-") for thread in threading.enumerate())


def test_a_leaked_server_is_closed_with_a_warning(cluster):
    server = raft_engine.Server(cluster="test", id=1, data_dir=cluster.directory / "1", listen="127.0.0.1:0")
    with pytest.warns(ResourceWarning):
        del server
    members = {1: "127.0.0.1:1"}
    config = raft_engine.Config("test", 1, cluster.directory / "1", members, listen="127.0.0.1:0")
    node = raft_engine.Node(Journal(), config)
    node.propose(b"a")
    with pytest.warns(ResourceWarning):
        del node
    with raft_engine.Node(Journal(), config) as again:
        assert again.propose(b"b").result == b"2"
