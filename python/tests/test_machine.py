"""Tests state machines that fail or return invalid values."""

from __future__ import annotations

import contextlib
import io
import sys
import threading
import time
from unittest import mock

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import EventKind
from support import Journal, open_leader, open_node

# ---- Apply ----


def stopped(node: raft_engine.Node) -> str:
    return until(lambda: node.status().stopped, "the group to stop")


def test_an_exception_stops_the_group_at_its_command(node, machine):
    first = node.propose(b"a", timeout=SECONDS)
    completions = node.propose_many([b"b", b"fail", b"c"], timeout=SECONDS)
    assert completions[0].result == b"2"
    assert isinstance(completions[1], raft_engine.StoppedWhilePendingError)
    assert isinstance(completions[2], raft_engine.StoppedWhilePendingError)
    assert machine.applied == [b"a", b"b"]

    reason = stopped(node)
    assert "ValueError: failure on request" in reason
    assert str(first.revision + 2) in reason
    assert node.status().applied_revision == first.revision + 1
    assert isinstance(node.failure, ValueError)
    until(lambda: [each for each in machine.events if each.kind is EventKind.GROUP_STOPPED], "an event")

    for call in (lambda: node.propose(b"d", timeout=SECONDS), lambda: node.query(b"a", timeout=SECONDS)):
        with pytest.raises(raft_engine.StoppedError):
            call()


def test_a_failed_command_is_retried_after_a_restart(cluster, node):
    with pytest.raises(raft_engine.StoppedWhilePendingError):
        node.propose(b"fail", timeout=SECONDS)
    node.close()

    class Repaired(Journal):
        def apply(self, commands):
            self.applied.extend(command.data for command in commands)
            return [None] * len(commands)

    machine = Repaired()
    open_leader(cluster, machine).read_barrier(timeout=SECONDS)
    assert machine.applied == [b"fail"]


@pytest.mark.parametrize(
    ("apply", "message"),
    [
        (lambda self, commands: [], "`apply` returned 0 results for"),
        (lambda self, commands: [None] * (len(commands) + 1), "`apply` returned more than"),
        (lambda self, commands: ["a"] * len(commands), "must return bytes, None or a `Rejected`"),
        (lambda self, commands: sys.exit(3), "SystemExit: 3"),
    ],
    ids=["too_few_results", "too_many_results", "results_other_than_bytes", "an_exit"],
)
def test_a_faulty_apply_stops_only_the_group(cluster, apply, message):
    class Wrong(raft_engine.StateMachine):
        pass

    Wrong.apply = apply
    node = open_leader(cluster, Wrong())
    assert isinstance(node.propose_many([b"a", b"b"], timeout=SECONDS)[1], raft_engine.StoppedWhilePendingError)
    assert message in stopped(node)


def test_an_oversized_result_does_not_stop_the_group(cluster):
    class Long(raft_engine.StateMachine):
        def apply_command(self, command):
            return bytes(int(command.data))

    node = open_leader(cluster, Long(), max_entry_bytes=4096)
    with pytest.raises(raft_engine.ResultTooLargeError) as too_large:
        node.propose(b"1048577", timeout=SECONDS)
    assert not too_large.value.retriable
    assert len(node.propose(b"1048576", timeout=SECONDS).result) == 1 << 20


def test_a_command_has_its_revision_term_and_time(cluster):
    seen, wall_times = [], []

    class Recording(raft_engine.StateMachine):
        def apply_command(self, command):
            seen.append((command.revision, command.term, command.log_time, command.data))
            wall_times.append(command.wall_time)

    node = open_leader(cluster, Recording())
    results = [node.propose(data, timeout=SECONDS) for data in (b"0", b"1", b"2")]

    assert [(revision, term) for revision, term, _, _ in seen] == [result[1:] for result in results]
    assert [data for *_, data in seen] == [b"0", b"1", b"2"]
    times = [log_time for _, _, log_time, _ in seen]
    assert times == sorted(times)
    assert wall_times == sorted(wall_times)
    assert wall_times[0] / 1e9 == pytest.approx(time.time(), abs=600)

    shown = "Command(revision=3, term=2, log_time=1, data=b'x', wall_time=4)"
    assert repr(raft_engine.Command(3, 2, 1, b"x", 4)) == shown


# ---- Other methods ----


def test_a_failed_query_has_no_other_effect(node):
    with pytest.raises(raft_engine.StateMachineError, match="KeyError: 'failure on request'"):
        node.query(b"fail", timeout=SECONDS)
    assert node.propose(b"a", timeout=SECONDS).result == b"1"


def test_a_failed_snapshot_has_no_other_effect(cluster):
    class FailingSnapshot(Journal):
        def snapshot(self):
            yield b"half"
            raise OSError("no snapshot today")

    node = open_leader(cluster, FailingSnapshot())
    node.propose(b"a", timeout=SECONDS)
    with pytest.raises(raft_engine.StateMachineError, match="no snapshot today"):
        node.snapshot(SECONDS)
    assert node.propose(b"b", timeout=SECONDS).result == b"2"


def test_an_empty_streamed_chunk_means_not_ready(cluster):
    times = []

    class Waiting(Journal):
        def snapshot(self):
            return raft_engine.StreamedSnapshot(self.chunks())

        def chunks(self):
            while len(times) < 10:
                times.append(time.monotonic())
                yield b""
            yield from super().snapshot()

    node = open_leader(cluster, Waiting())
    node.propose(b"a", timeout=SECONDS)
    node.snapshot(SECONDS)
    node.close()
    assert times[-1] - times[0] > 0.1
    assert open_leader(cluster).propose(b"b", timeout=SECONDS).result == b"2"


def test_commands_are_applied_while_a_streamed_snapshot_yields_tiny_chunks(cluster):
    has_begun, is_applied = threading.Event(), threading.Event()
    chunks = []

    class Trickling(Journal):
        def snapshot(self):
            return raft_engine.StreamedSnapshot(self.chunks())

        def chunks(self):
            # All of these chunks would fit into one of the engine's buffers.
            while not is_applied.wait(0.001) and len(chunks) < 10_000:
                chunks.append(b"x")
                yield b"x"
                has_begun.set()

    node = open_leader(cluster, Trickling())
    node.propose(b"a", timeout=SECONDS)
    snapshot = node.snapshot_submit(SECONDS)
    assert has_begun.wait(SECONDS)
    node.propose(b"b", timeout=SECONDS)
    is_applied.set()
    snapshot.result()
    assert len(chunks) < 10_000


def test_a_snapshot_cannot_be_read_after_restore(cluster, node):
    node.propose(b"a", timeout=SECONDS)
    node.snapshot(SECONDS)
    node.close()
    kept = []

    class Keeping(Journal):
        def restore(self, reader):
            kept.append(reader.raw._reader)
            super().restore(reader)

    open_leader(cluster, Keeping()).read_barrier(timeout=SECONDS)
    with pytest.raises(ValueError, match="has returned"):
        kept[0].read(1)


def test_a_failed_event_is_reported_and_ignored(cluster):
    class Failing(Journal):
        def event(self, event):
            raise ValueError("failure in event")

    default = mock.patch("sys.unraisablehook", wraps=sys.__unraisablehook__)
    with default as hook, contextlib.redirect_stderr(io.StringIO()):
        node = open_leader(cluster, Failing())
        assert node.propose(b"a", timeout=SECONDS).result == b"1"
    assert str(hook.call_args[0][0].exc_value) == "failure in event"


def test_a_callback_may_submit_but_not_block(cluster):
    class Proposing(Journal):
        node = None

        def apply_command(self, command):
            raise AssertionError

        def apply(self, commands):
            for command in commands:
                threads.add(threading.current_thread().name)
                if command.data == b"first":
                    calls = (
                        lambda: self.node.propose(b"x"),
                        self.node.close,
                        self.node.read_barrier,
                        self.node.snapshot,
                    )
                    for call in calls:
                        try:
                            call()
                        except raft_engine.InCallbackError as error:
                            rejected.append(error)
                    submitted.extend((self.node.propose_submit(b"second"), self.node.query_submit(b"x")))
                yield command.data

    threads, rejected, submitted = set(), [], []
    machine = Proposing()
    node = machine.node = open_leader(cluster, machine)

    assert node.propose(b"first", timeout=SECONDS).result == b"first"
    assert submitted[0].result(SECONDS).result == b"second"
    assert submitted[1].result(SECONDS) == b"0"
    assert len(rejected) == 4
    assert threads == {"raft-dispatch"}


def test_threaded_dispatch_runs_callbacks_on_the_engine_threads(cluster):
    class Counting(raft_engine.StateMachine):
        def apply_command(self, command):
            # The interpreter discards this count if it discards the thread's state between callbacks.
            local.calls = getattr(local, "calls", 0) + 1
            return bytes([local.calls])

    local = threading.local()
    node = open_leader(cluster, Counting(), dispatch="threaded")
    assert not any(thread.name == "raft-dispatch" for thread in threading.enumerate())
    assert max(node.propose(b"", timeout=SECONDS).result[0] for _ in range(12)) >= 4  # The engine has three threads.


def test_an_unknown_dispatch_mode_is_rejected(cluster):
    with pytest.raises(raft_engine.ConfigError, match="host or threaded"):
        open_node(cluster, Journal(), dispatch="inline")


def test_a_state_ahead_of_the_log_is_rejected(cluster):
    class Ahead(Journal):
        def applied_revision(self):
            return 1000

    with pytest.raises(raft_engine.StartError):
        open_node(cluster, Ahead())
    assert not any(thread.name == "raft-dispatch" for thread in threading.enumerate())


def test_a_state_machine_must_override_apply(cluster):
    with pytest.raises(TypeError, match="must override `apply` or `apply_command`"):
        open_node(cluster, raft_engine.StateMachine())
    with pytest.raises(TypeError, match="must be a StateMachine"):
        open_node(cluster, object())
