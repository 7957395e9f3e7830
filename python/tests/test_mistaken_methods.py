"""A state machine method that would silently have no effect is an error."""

from __future__ import annotations

import pickle

import pytest
import raft_engine
import toys
from cluster import SECONDS, until
from raft_engine import testing
from support import Journal, open_leader, open_node


async def coroutine(self, *arguments): ...


async def async_generator(self, *arguments):
    yield


def generator(self, *arguments):
    yield


def decorated(method):
    """Hide what kind of function a method is, as most decorators do."""
    return lambda self, *arguments: method(self, *arguments)


def journal_with(**methods):
    return type("Mistaken", (Journal,), methods)()


@pytest.mark.parametrize(
    "restore",
    [
        lambda self, reader: [reader.read()],
        lambda self, reader: {},
        classmethod(lambda cls, reader: cls()),
        *map(decorated, [coroutine, async_generator, generator]),
    ],
)
def test_a_restore_that_returns_something_fails_and_keeps_the_snapshot(cluster, restore):
    with open_leader(cluster) as node:
        node.propose(b"kept", timeout=SECONDS)
        node.snapshot(SECONDS)

    with pytest.raises(raft_engine.StoppedError, match="`restore` returned") as caught:
        open_node(cluster, journal_with(restore=restore))
    assert isinstance(caught.value.__cause__, TypeError)

    open_node(cluster, machine := Journal())
    assert machine.restored and machine.applied == [b"kept"]


def test_the_simulator_explains_a_restore_that_returns_the_state():
    class Returning(toys.Texts):
        def snapshot(self):
            return pickle.dumps(self.texts)

        def restore(self, reader):
            return pickle.load(reader)

    assert "`restore` returned" in testing.simulate(Returning, toys.text, seeds=range(5)).text


@pytest.mark.parametrize(
    ("name", "method"), [("upgrade", lambda self, to, revision: []), ("set_group_version", decorated(coroutine))]
)
def test_an_upgrade_without_effect_stops_the_group(cluster, name, method):
    with open_leader(cluster) as node:
        node.propose(b"", timeout=SECONDS)

    machine = journal_with(version=lambda self: 1, **{name: method})
    with pytest.raises(TypeError, match=f"`{name}` returned"):
        testing.replay(cluster.directory / "1", lambda: machine)
    with pytest.raises(raft_engine.StoppedError, match=f"`{name}` returned"):
        node = open_node(cluster, machine)
        raise raft_engine.StoppedError(until(lambda: node.status().stopped, "the group to stop"))


@pytest.mark.parametrize(
    "validate", [lambda *_: False, lambda *_: raft_engine.Rejected("not allowed"), decorated(coroutine)]
)
def test_a_validation_that_returns_its_verdict_does_not_accept_the_command(cluster, validate):
    node = open_leader(cluster, machine := journal_with(validate=validate), client_listen="127.0.0.1:0")
    client = cluster.enter_context(raft_engine.Client("test", [node.server.status().client_listen]))
    with pytest.raises(raft_engine.RequestError, match="`validate` returned"):
        client.propose(b"forbidden", timeout=SECONDS)
    node.propose(b"local", timeout=SECONDS)
    assert machine.applied == [b"local"]


def test_an_event_handler_that_did_not_run_is_reported(cluster, monkeypatch):
    reports = []
    monkeypatch.setattr("sys.unraisablehook", lambda report: reports.append(str(report.exc_value)))
    open_leader(cluster, journal_with(event=decorated(generator))).close()
    assert reports and all("`event` returned" in report for report in reports)


@pytest.mark.parametrize(
    ("name", "method"),
    [
        *((name, coroutine) for name in ("apply", "apply_command", "snapshot", "query", "digest", "deadline")),
        *((name, async_generator) for name in ("apply", "snapshot")),
        *((name, generator) for name in ("apply_command", "query", "digest")),
    ],
)
def test_a_method_that_cannot_run_is_rejected_at_the_first_start(cluster, name, method):
    with pytest.raises(TypeError, match=f"{name} would never run"):
        open_node(cluster, journal_with(**{name: method}))


@pytest.mark.parametrize(
    "restore", [raft_engine.StateMachine.restore, None, lambda self: None, lambda self, reader, revision: None]
)
def test_snapshots_that_cannot_be_restored_are_rejected_at_the_first_start(cluster, restore):
    with pytest.raises(TypeError, match=r"`restore\(self, reader\)`"):
        open_node(cluster, journal_with(restore=restore))


def test_snapshot_and_restore_may_be_attributes_of_the_instance(cluster):
    machine = journal_with(snapshot=raft_engine.StateMachine.snapshot, restore=raft_engine.StateMachine.restore)
    machine.snapshot = lambda: b""
    with pytest.raises(TypeError, match=r"`restore\(self, reader\)`"):
        open_node(cluster, machine)
    machine.restore = lambda reader: None
    open_leader(cluster, machine).snapshot(SECONDS)


def test_restore_without_snapshot_loses_nothing(cluster):
    with open_leader(cluster, journal_with(snapshot=raft_engine.StateMachine.snapshot)) as node:
        node.propose(b"kept", timeout=SECONDS)
        with pytest.raises(raft_engine.StateMachineError, match="does not implement `snapshot`"):
            node.snapshot(SECONDS)
    open_leader(cluster, machine := Journal()).read_barrier(timeout=SECONDS)
    assert machine.applied == [b"kept"]


def test_adopting_requires_snapshot(cluster):
    machine = journal_with(
        snapshot=raft_engine.StateMachine.snapshot, applied_revision=lambda self: raft_engine.EXISTING_DATA
    )
    config = raft_engine.Config("test", 1, cluster.directory / "1", cluster.addresses(1), adopt=True)
    with pytest.raises(TypeError, match="must override `snapshot` and `restore`"):
        cluster.enter_context(raft_engine.Node(machine, config))
