"""A call that waits for its result also waits for room in the submission queue."""

import asyncio

import pytest
import raft_engine
from cluster import SECONDS
from raft_engine import NotAppliedError, OverloadedError
from support import Gated, open_leader, started

QUEUE = {"queue_bytes": 1 << 20, "max_entry_bytes": 400_000}


def numbered(count, length):
    return [(b"%d " % number).ljust(length) for number in range(count)]


@pytest.fixture
def machine():
    machine = Gated()
    yield machine
    machine.gate.set()


@pytest.fixture
def node(cluster, machine):
    return open_leader(cluster, machine, client_listen="127.0.0.1:0", **QUEUE)


@pytest.fixture(params=["session", "client"])
def proposer(request, cluster, node):
    if request.param == "session":
        return node.session()
    address = node.server.status().client_listen
    return cluster.enter_context(raft_engine.Client("test", [address], {"queue_bytes": QUEUE["queue_bytes"]}))


async def start(proposer, commands, timeout=None):
    """Start a task for each command, and let the event loop submit what it has gathered."""
    tasks = [asyncio.create_task(proposer.aio.propose(command, timeout)) for command in commands]
    for _ in range(2):
        await asyncio.sleep(0)
    return tasks


@pytest.mark.parametrize("timeout", [None, SECONDS])
@pytest.mark.parametrize(("count", "length"), [(600, 5_000), (12, 300_000)])
async def test_tasks_are_applied_once_and_in_order(proposer, machine, count, length, timeout):
    commands = [*numbered(count, length), b"small"]
    tasks = await start(proposer, commands, timeout)
    machine.gate.set()
    assert [int(applied.result) for applied in await asyncio.gather(*tasks)] == list(range(1, count + 2))
    assert machine.applied == commands


async def test_a_task_that_gives_up_while_it_waits_is_not_applied(proposer, machine):
    tasks = await start(proposer, commands := numbered(4, 300_000))
    [impatient] = await start(proposer, [b"timed out"], timeout=0.05)
    cancelled, invalid, last = await start(proposer, [b"cancelled", bytes(2 << 20), b"last"])
    cancelled.cancel()
    with pytest.raises(OverloadedError, match="queue is full"):
        await impatient

    machine.gate.set()
    await asyncio.gather(*tasks, last)
    assert isinstance(invalid.exception(), raft_engine.TooLargeError)
    assert machine.applied == [*commands, b"last"]


async def test_no_command_of_the_same_thread_overtakes_a_waiting_task(proposer, machine):
    tasks = await start(proposer, commands := numbered(4, 300_000))
    with pytest.raises(OverloadedError):
        proposer.propose_submit(b"overtakes")
    with pytest.raises(OverloadedError):
        proposer.propose(b"overtakes", timeout=0.05)

    machine.gate.set()
    proposer.propose(b"last", SECONDS)
    await asyncio.gather(*tasks)
    assert machine.applied == [*commands, b"last"]


def test_a_blocking_call_follows_the_waiting_tasks_of_a_paused_loop(proposer, machine):
    with asyncio.Runner() as runner:
        tasks = runner.run(start(proposer, commands := numbered(4, 300_000)))
        machine.gate.set()
        proposer.propose(b"last", SECONDS)
        assert machine.applied == [*commands, b"last"]
        assert not runner.run(asyncio.wait(tasks, timeout=SECONDS))[1]


async def test_closing_ends_the_wait(node, proposer, machine):
    *_, waiting = tasks = await start(proposer, numbered(4, 300_000))
    if isinstance(proposer, raft_engine.Client):
        proposer.close()
    machine.gate.set()
    node.close()
    await asyncio.gather(*tasks, return_exceptions=True)
    assert isinstance(waiting.exception(), NotAppliedError)


def test_a_thread_waits_until_its_timeout(proposer, machine):
    commands = numbered(4, 300_000)
    for command in commands[:3]:
        proposer.propose_submit(command)
    with pytest.raises(OverloadedError):
        proposer.propose_submit(commands[3])

    patient = started(lambda: proposer.propose(commands[3]))
    with pytest.raises(OverloadedError):
        proposer.propose(bytes(300_000), timeout=0.1)
    machine.gate.set()
    assert patient.result(SECONDS).result == b"4"
    assert machine.applied == commands
