"""Proposals submitted during one event loop iteration are passed to the engine as a batch."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars

import pytest
import raft_engine
from cluster import SECONDS
from raft_engine._edge.requests import Requests
from raft_engine._native import Gatherer
from support import open_leader


class Recorder:
    """A fake engine that records calls but never completes them."""

    def __init__(self) -> None:
        self.calls: list[tuple[list[object], float | None]] = []

    def propose(self, first_tag: int, proposals: list[object], timeout: float | None, min_version) -> None:
        self.calls.append((proposals, timeout))


@pytest.fixture
def requests():
    return Requests(failure=lambda: None, grace=lambda: 0.0)


async def test_a_lone_proposal_does_not_wait_for_others(requests):
    engine = Recorder()
    for command in (b"a", b"b", b"c"):
        requests.propose(engine, command, None)
    assert engine.calls == [([b"a"], None)]
    await asyncio.sleep(0)
    assert engine.calls[1:] == [([b"b", b"c"], None)]


@pytest.mark.parametrize("count", [1, 2, 300])
async def test_tasks_that_complete_together_propose_together(requests, count):
    class Echo(Recorder):
        def propose(self, first_tag, proposals, timeout, min_version):
            super().propose(first_tag, proposals, timeout, min_version)
            runs.append((first_tag, list(proposals), []))

    async def propose_twice(command):
        return [await requests.propose(engine, command + suffix, None) for suffix in (b"a", b"b")]

    engine, runs, commands = Echo(), [], [b"%d" % number for number in range(count)]
    tasks = asyncio.gather(*map(propose_twice, commands))
    for suffix in (b"a", b"b"):
        while sum(len(results) for _, results, _ in runs) < count:
            await asyncio.sleep(0)
        batches = [results for _, results, _ in runs]
        requests.completed([runs.pop(0) for _ in batches])
        assert sum(batches, []) == [command + suffix for command in commands]

    assert len(batches) == 1
    assert await tasks == [[command + b"a", command + b"b"] for command in commands]


@pytest.mark.parametrize(("timeout", "sizes"), [(None, [1, 300]), (1000, [1, 128, 128, 44])])
async def test_proposals_with_a_timeout_get_smaller_batches(requests, timeout, sizes):
    engine = Recorder()
    for _ in range(301):
        requests.propose(engine, b"a", timeout)
    await asyncio.sleep(0)
    assert [len(proposals) for proposals, _ in engine.calls] == sizes


async def test_a_request_from_another_thread_does_not_strand_a_proposal():
    class Raced(dict):
        """Simulates another thread registering a request immediately after each emptiness check."""

        def __bool__(self) -> bool:
            had_requests = len(self) > 0
            self[0] = None
            return had_requests

    batches = []
    Gatherer(asyncio.get_running_loop, Raced(), lambda *batch: batches.append(batch[3])).propose(None, b"a", None)
    await asyncio.sleep(0)
    assert batches == [[b"a"]]


async def test_each_proposal_keeps_its_own_timeout(requests):
    engine = Recorder()
    timeouts = [None, 0.01, 0.01, 1000, None, 0.01]
    futures = [requests.propose(engine, b"%d" % number, timeout) for number, timeout in enumerate(timeouts)]
    assert isinstance(await futures[-1], raft_engine.RequestTimeoutError)
    assert engine.calls == [([b"0"], None), ([b"1", b"2"], 0.01), ([b"3"], 1000), ([b"4"], None), ([b"5"], 0.01)]
    assert [future.done() for future in futures] == [timeout == 0.01 for timeout in timeouts]


async def test_a_rejected_proposal_does_not_fail_its_batch(cluster, machine):
    node = open_leader(cluster, machine, max_entry_bytes=100)
    commands = [b"first", b"a", bytes(101), b"b", "text", b"c"]
    found = await asyncio.gather(*(node.aio.propose(command, SECONDS) for command in commands), return_exceptions=True)
    applied = raft_engine.Applied
    assert list(map(type, found)) == [applied, applied, raft_engine.TooLargeError, applied, TypeError, applied]
    assert machine.applied == [b"first", b"a", b"b", b"c"]


async def test_an_invalid_timeout_fails_only_its_own_proposal(node):
    calls = (node.aio.propose(b"a", timeout) for timeout in (SECONDS, "5", SECONDS))
    found = await asyncio.gather(*calls, return_exceptions=True)
    assert list(map(type, found)) == [raft_engine.Applied, TypeError, raft_engine.Applied]


async def test_a_blocking_call_is_ordered_after_batched_proposals(node, machine):
    async def propose_and_block():
        node.propose(b"c", SECONDS)

    await asyncio.gather(node.aio.propose(b"a"), node.aio.propose(b"b"), propose_and_block())
    assert machine.applied == [b"a", b"b", b"c"]


async def test_a_buffer_is_read_when_it_is_proposed(node, machine):
    buffer = bytearray(b"b")

    async def overwrite():
        buffer[:] = b"x"

    await asyncio.gather(node.aio.propose(b"a"), node.aio.propose(buffer), overwrite())
    assert machine.applied == [b"a", b"b"]


async def test_a_cancelled_task_leaves_its_batch_alone(node, machine):
    tasks = [asyncio.create_task(node.aio.propose(b"%d" % number, SECONDS)) for number in range(4)]
    await asyncio.sleep(0)
    tasks.pop(2).cancel()
    assert [applied.result for applied in await asyncio.gather(*tasks)] == [b"1", b"2", b"4"]


async def test_tasks_resume_in_their_own_context_and_a_cancellation_keeps_its_message(node):
    name = contextvars.ContextVar("name")

    async def propose(own):
        name.set(own)
        await node.aio.propose(b"a", SECONDS)
        return name.get()

    tasks = [asyncio.create_task(propose(number)) for number in range(4)]
    await asyncio.sleep(0)
    tasks[0].cancel("no longer needed")
    assert await asyncio.gather(*tasks[1:]) == [1, 2, 3]
    with pytest.raises(asyncio.CancelledError, match="no longer needed"):
        await tasks[0]


def test_an_interrupted_task_does_not_strand_the_rest_of_its_batch(node):
    async def propose(command):
        await node.aio.propose(command, SECONDS)
        if command == b"exit":
            raise SystemExit
        return command

    with contextlib.closing(asyncio.new_event_loop()) as loop:
        tasks = [loop.create_task(propose(command)) for command in (b"alone", b"exit", b"a", b"b")]
        with pytest.raises(SystemExit):
            loop.run_until_complete(tasks[-1])
        assert isinstance(tasks[1].exception(), SystemExit)
        assert loop.run_until_complete(asyncio.wait_for(asyncio.gather(*tasks[2:]), SECONDS)) == [b"a", b"b"]
