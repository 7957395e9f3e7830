"""Tests the asyncio API."""

from __future__ import annotations

import asyncio
import gc
import inspect
import threading
import warnings
from collections import deque
from concurrent.futures import ThreadPoolExecutor

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine._edge.requests import Waker
from support import Journal, members_of, open_leader, open_node

NEVER = raft_engine.at_least(1 << 53)
"""A read with this consistency never completes."""


def calls(group: raft_engine.AsyncGroup) -> dict:
    """Map the name of each `AsyncGroup` method to a function that calls it."""
    return {
        "propose": lambda: group.propose(b"a"),
        "propose_many": lambda: group.propose_many([b"a", b"b"]),
        "query": lambda: group.query(b"a"),
        "wait": lambda: group.wait(b"a"),
        "read_barrier": lambda: group.read_barrier(),
        "snapshot": lambda: group.snapshot(),
        "change_members": lambda: group.change_members([raft_engine.SetPriority(1, 2)]),
        "cancel_change": lambda: group.cancel_change(),
        "transfer_leadership": lambda: group.transfer_leadership(),
        "cancel_transfer": lambda: group.cancel_transfer(),
        "check_consistency": lambda: group.check_consistency(),
        "wait_for_leader": lambda: group.wait_for_leader(),
        "delete": lambda: group.delete(),
        "stop": lambda: group.stop(),
    }


@pytest.mark.parametrize("name", sorted(set(calls(None)) - {"wait_for_leader"}))
def test_every_request_has_three_forms(name):
    waits, submits, awaits = (
        dict(inspect.signature(method).parameters)
        for method in (
            getattr(raft_engine.Group, name),
            getattr(raft_engine.Group, f"{name}_submit"),
            getattr(raft_engine.AsyncGroup, name),
        )
    )
    assert waits == awaits
    assert "timeout" in waits
    assert waits == submits


async def test_every_kind_of_request_can_be_awaited(cluster):
    async with open_node(cluster) as node:
        assert await node.aio.wait_for_leader(SECONDS) == 1
        first = await node.aio.propose(b"a", timeout=SECONDS)
        assert first.result == b"1"
        completions = await node.aio.propose_many([b"b", b"c"])
        assert [completion.result for completion in completions] == [b"2", b"3"]
        assert await node.aio.propose_many([]) == []
        assert await node.aio.query(b"a") == b"1"
        assert await node.aio.read_barrier(raft_engine.at_least(first.revision)) == completions[-1].revision
        assert await node.aio.snapshot() == completions[-1].revision


async def test_every_method_is_a_coroutine(node):
    public = {name for name in vars(raft_engine.AsyncGroup) if not name.startswith("_")}
    assert set(calls(node.aio)) == public
    for name, call in calls(node.aio).items():
        task = asyncio.create_task(call())
        [completion] = await asyncio.gather(task, return_exceptions=True)
        # Some of these requests are invalid in the current state and fail with a `RaftError`.
        assert not isinstance(completion, Exception) or isinstance(completion, raft_engine.RaftError), name


async def test_a_coroutine_that_never_runs_does_not_submit_a_request(node, machine):
    last = node.propose(b"before", SECONDS).revision
    for call in calls(node.aio).values():
        with warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            coroutine = call()
            assert inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED
            del coroutine
            gc.collect()
            assert "was never awaited" in str(caught[0].message)

        task = asyncio.create_task(call())
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled()

    assert (await node.aio.propose(b"after", SECONDS)).revision == last + 1, "there is no other command in the log"
    assert machine.applied == [b"before", b"after"]


async def test_tasks_submit_their_requests_in_creation_order(node, machine):
    tasks = [asyncio.create_task(node.aio.propose(b"%d" % number)) for number in range(250)]
    more = [node.aio.propose(b"%d" % number) for number in range(250, 500)]
    results = await asyncio.gather(*tasks, *more)
    indices = [applied.revision for applied in results]
    assert indices == sorted(indices)
    assert machine.applied == [b"%d" % number for number in range(500)]


async def test_awaiting_a_failed_request_raises_its_error(cluster):
    node = open_leader(cluster, max_entry_bytes=100)
    rejected = node.aio.propose(bytes(101), SECONDS)
    with pytest.raises(raft_engine.TooLargeError):
        await rejected
    with pytest.raises(raft_engine.RequestTimeoutError):
        await node.aio.query(b"a", NEVER, timeout=0.01)
    with pytest.raises(raft_engine.StateMachineError):
        await node.aio.query(b"fail")
    completions = await node.aio.propose_many([b"a", b"fail"])
    kinds = [type(completion) for completion in completions]
    assert kinds == [raft_engine.Applied, raft_engine.StoppedWhilePendingError]
    with pytest.raises(TypeError):
        await node.aio.propose("text", SECONDS)


async def test_a_request_continues_after_its_task_is_cancelled(node, machine):
    cancelled = asyncio.create_task(node.aio.propose(b"a"))
    other = asyncio.create_task(node.aio.propose(b"b"))
    await asyncio.sleep(0)  # Let both tasks submit their requests.
    cancelled.cancel()
    assert (await other).result == b"2"
    with pytest.raises(asyncio.CancelledError):
        await cancelled
    assert machine.applied == [b"a", b"b"]


async def test_wait_for_interrupts_a_pending_read(node):
    with pytest.raises(asyncio.TimeoutError):
        await asyncio.wait_for(node.aio.read_barrier(NEVER), 0.01)
    with pytest.raises(asyncio.TimeoutError):
        await asyncio.wait_for(node.aio.query(b"a", NEVER), 0.01)
    assert (await asyncio.wait_for(node.aio.propose(b"a"), SECONDS)).result == b"1"


def test_waiting_for_a_leader_does_not_leak_waiters(cluster):
    # The second server is never started.
    node = open_node(cluster, members=members_of(cluster, 2))

    async def run():
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(node.aio.wait_for_leader(), 0.01)
        with pytest.raises(raft_engine.RequestTimeoutError):
            await node.aio.wait_for_leader(0.01)

    asyncio.run(run())
    with pytest.raises(raft_engine.RequestTimeoutError):
        node.wait_for_leader(0.01)
    assert node._requester.bridge._leader_waits == []


def test_a_completion_for_a_closed_event_loop_is_ignored(node):
    asyncio.run(submit_and_leave(node))
    assert node.propose(b"b", timeout=SECONDS).result == b"2"
    until(lambda: len(node._requester.bridge.requests) == 0, "the completion of all requests")


async def submit_and_leave(node):
    task = asyncio.create_task(node.aio.propose(b"a"))
    await asyncio.sleep(0)
    assert not task.done()


async def test_close_fails_every_pending_call(cluster):
    node = open_node(cluster)
    await node.aio.wait_for_leader(SECONDS)
    never = asyncio.create_task(node.aio.read_barrier(NEVER))
    await asyncio.sleep(0)
    await node.aio.close()
    with pytest.raises(raft_engine.ClosedError):
        await never
    with pytest.raises(raft_engine.ClosedError):
        await node.aio.propose(b"a")
    with pytest.raises(raft_engine.ClosedError):
        await node.aio.wait_for_leader()


def test_a_canceled_close_still_closes_the_server(cluster):
    node = open_node(cluster)

    async def run():
        closing = asyncio.create_task(node.aio.close())
        await asyncio.sleep(0)
        closing.cancel()
        with pytest.raises(asyncio.CancelledError):
            await closing

    asyncio.run(run())
    until(lambda: node.server.status().closed, "the server to close")


def test_without_asyncio_nothing_stays_open(cluster):
    config = raft_engine.Config("test", 1, cluster.directory / "1", {1: "127.0.0.1:1"}, listen="127.0.0.1:0")
    with pytest.raises(RuntimeError, match="trio"):
        raft_engine.Node.open(Journal(), config).__aenter__().send(None)
    with raft_engine.Node.open(Journal(), config) as node, pytest.raises(RuntimeError, match="trio"):
        node.aio.propose(b"a").send(None)


async def test_open_succeeds_after_a_canceled_open(cluster):
    config = raft_engine.Config("test", 1, cluster.directory / "1", {1: "127.0.0.1:1"}, listen="127.0.0.1:0")
    is_opening, may_continue = threading.Event(), threading.Event()

    class Slow(Journal):
        def applied_revision(self):
            is_opening.set()
            may_continue.wait(SECONDS)
            return 0

    opening = asyncio.ensure_future(raft_engine.Node.open(Slow(), config).__aenter__())
    await asyncio.get_running_loop().run_in_executor(None, is_opening.wait, SECONDS)
    opening.cancel()
    asyncio.get_running_loop().call_later(0.1, may_continue.set)
    with pytest.raises(asyncio.CancelledError):
        await opening
    async with raft_engine.Node.open(Journal(), config) as node:
        assert (await node.aio.propose(b"a", SECONDS)).result == b"1"


async def test_a_full_executor_delays_neither_open_nor_close(cluster):
    async def open_and_close():
        config = raft_engine.Config("test", 2, cluster.directory / "2", {2: "127.0.0.1:1"}, listen="127.0.0.1:0")
        async with raft_engine.Node.open(Journal(), config):
            pass

    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
    node = open_node(cluster)
    never = asyncio.get_running_loop().run_in_executor(None, node.read_barrier, NEVER)
    opening = asyncio.create_task(open_and_close())
    closing = asyncio.create_task(node.aio.close())
    done, _ = await asyncio.wait([opening, closing], timeout=SECONDS)
    node.close()  # Unblocks the call in the executor if the test has failed.
    with pytest.raises(raft_engine.ClosedError):
        await never
    assert done == {opening, closing}


async def test_a_loop_is_woken_when_two_threads_deliver_concurrently():
    loop = asyncio.get_running_loop()
    waker, first, second = Waker(loop, lambda: None), loop.create_future(), loop.create_future()

    class Interrupted(deque):
        """Lets the other thread deliver in the middle of the first delivery."""

        def append(self, results):
            super().append(results)
            if results[0][0] is first:
                waker.deliver([(second, 2)])

    waker._gathered = Interrupted()
    waker.deliver([(first, 1)])
    assert await asyncio.wait_for(asyncio.gather(first, second), 5) == [1, 2]
