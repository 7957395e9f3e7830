"""Tracks a group's pending requests and the threads, futures and event loops that wait for them.

A request's tag encodes its batch number and its position in the batch. Completions arrive in bulk, and each waiter is
woken only once per delivery.

The shared state needs no locks, because every step is a single dict, list or counter operation, which the interpreter
executes atomically. A forked child therefore never inherits a held lock.
"""

from __future__ import annotations

import asyncio
import functools
import itertools
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, Protocol, TypeVar

from .. import errors
from .._log import report_unraisable
from .._native import Gatherer, Reply, resolve
from ..types import Applied, Completion
from .backlog import Backlog, queue_is_full

_Result = TypeVar("_Result")

MAX_BATCH = 1 << 20
"""The maximum number of requests in one batch."""

# The size of each batch's tag range. It exceeds `MAX_BATCH` so that tags from different batches are never consecutive.
_BATCH_TAGS = 2 * MAX_BATCH

# The exception for each failure that src/outcome.rs reports. Keep the messages consistent with
# raft-proto/src/types/outcome.rs.
_FAILURES: dict[str, Callable[[Any], errors.RequestError]] = {
    "not_leader": errors.NotLeaderError,
    "overloaded": lambda _: errors.OverloadedError(
        "the backlog is too long to finish within the timeout, or too much data is uncommitted (uncommitted_bytes), "
        "waiting for a leader (forward_bytes) or held for clients (max_client_bytes)"
    ),
    "too_large": lambda _: errors.TooLargeError(
        "the request exceeds the leader's size limit (max_entry_bytes), "
        "or the request or its response exceeds the client memory limit (max_client_bytes)"
    ),
    "disk_full": lambda _: errors.DiskFullError(
        "the log cannot grow: the disk is full, or there is another cause (check the server's warnings)"
    ),
    "closed": lambda _: errors.ClosedError("the server or client is closed, or the group is not started on the server"),
    "busy": lambda _: errors.BusyError(
        "another request of this kind is in progress (wait for it or cancel it), or there is nothing to do"
    ),
    "bootstrapping": lambda _: errors.BootstrappingError("the group is not bootstrapped or has not added this server"),
    "failed": errors.StateMachineError,
    "unknown_leadership_lost": lambda _: errors.LeadershipLostError(
        "this server lost leadership or lost its connection to the leader; the request may still take effect"
    ),
    "unknown_closed": lambda _: errors.ClosedWhilePendingError(
        "the server or client was closed while the request was pending; the request may still take effect"
    ),
    "unknown_stopped": lambda _: errors.StoppedWhilePendingError(
        "the group stopped on this server while the request was pending: check its status for the reason"
    ),
    "unknown_timed_out": lambda _: timeout_error(),
    "transferring": lambda _: errors.TransferringError("a leadership transfer is in progress"),
    "invalid_state": errors.InvalidRequestError,
    "aborted": errors.AbortedError,
    "cancelled": lambda _: errors.RequestCancelledError("the request was canceled"),
    "unknown_session_expired": lambda _: errors.SessionExpiredError(
        "the session has ended; an earlier attempt of the command may have been applied"
    ),
    "reply_forgotten": lambda _: errors.ReplyForgottenError(
        "the command was already applied, but its result is no longer stored"
    ),
    "version_too_low": errors.VersionTooLowError,
    "unknown_abandoned": lambda _: errors.UnknownOutcomeError(
        "the client abandoned this command long ago, but an earlier attempt may have been applied"
    ),
    "rejected": lambda detail: _rejected(*detail),
    "removed": lambda _: errors.RemovedError("this server was removed from the group: use another server"),
    "stopped": lambda _: errors.StoppedError("the group or the server has stopped: check its status for the reason"),
    "result_too_large": lambda _: errors.ResultTooLargeError(
        "the command was applied, but its result exceeds this server's size limit (max_entry_bytes)"
    ),
    "disk_stalled": lambda _: errors.DiskStalledError(
        "this server's disk is not responding: use another server or try again later"
    ),
    "unknown_disk_stalled": lambda _: errors.UnknownOutcomeError(
        "this server's disk is not responding; the group may have applied the request"
    ),
    "compacted": lambda _: errors.CompactedError(
        "the revision predates the group's latest bootstrap or recovery, so its command may have been lost: use a "
        "linearizable read"
    ),
    "unavailable": errors.UnavailableError,
    "denied": errors.AuthError,
    "unknown_retry_refused": lambda _: errors.UnknownOutcomeError(
        "a member rejected a retry of the command, but an earlier attempt may have been applied or may still be applied"
    ),
    "deleted": lambda _: errors.DeletedError("the group has been deleted"),
    "unknown_deleted": lambda _: errors.StoppedWhilePendingError("the group was deleted while the request was pending"),
}


def _rejected(reason: str, code: int, is_applied: bool) -> errors.Rejected:
    rejected = errors.Rejected(reason, code)
    rejected.is_applied = is_applied
    return rejected


def failure(code: str, detail: Any) -> errors.RequestError:
    """Return the exception for a failure reported by the native module."""
    return _FAILURES[code](detail)


def timeout_error() -> errors.RequestTimeoutError:
    """Return the exception for a caller whose timeout expired."""
    return errors.RequestTimeoutError("the request timed out, but may still take effect")


def running_loop() -> asyncio.AbstractEventLoop:
    """Return the asyncio event loop running in this thread."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        raise RuntimeError(
            "raft_engine coroutines require an asyncio event loop. With another framework such as trio, run the "
            "blocking call in a thread: `await trio.to_thread.run_sync(node.propose, data)`"
        ) from None


Grace = Callable[[], float]
"""Called when a timeout expires. Returns how many more seconds to wait for the engine's completion."""

# Only the engine knows the outcome of a request that reaches its deadline, so callers wait this much longer for the
# engine's completion to arrive.
_DELIVERY_SECONDS = 0.003


Run = tuple[int, list[Completion], list[tuple[int, str, Any]]]
"""The completions for consecutive tags: the first tag, the completions, and the position, code and detail of each
failure, for which that list has only a placeholder."""


class Proposer(Protocol):
    """A native group, session or client."""

    def propose(self, first_tag: int, proposals: list[Any], timeout: float | None, min_version: int, /) -> None: ...


def _no_grace() -> float:
    return 0.0


class Waiter:
    """Receives the completions of `count` requests that were submitted together."""

    __slots__ = ("count",)

    def __init__(self, count: int) -> None:
        self.count = count

    def complete(self, position: int, completion: Completion, wakeups: Wakeups) -> None:
        """Record one request's completion. Results destined for an event loop are added to `wakeups`."""
        raise NotImplementedError

    def complete_run(self, first: int, completions: list[Completion], wakeups: Wakeups) -> None:
        """Like `complete`, for a run of consecutive requests."""
        for position, completion in enumerate(completions, first):
            self.complete(position, completion, wakeups)


class Batch(Waiter):
    """A waiter that wakes its caller only when all of its requests have completed."""

    __slots__ = ("completions", "remaining")

    def __init__(self, count: int) -> None:
        super().__init__(count)
        self.completions: list[Completion | None] = [None] * count
        self.remaining = count

    def complete(self, position: int, completion: Completion, wakeups: Wakeups) -> None:
        if self.completions[position] is None:
            self.completions[position] = completion
            self.remaining -= 1
            if self.remaining == 0:
                self.wake(wakeups)

    def wake(self, wakeups: Wakeups) -> None:
        """Wake the caller after the last completion has arrived."""
        raise NotImplementedError

    def so_far(self) -> list[Completion]:
        """Return a completion for each request, reporting pending requests as timed out."""
        return [timeout_error() if completion is None else completion for completion in self.completions]


class BlockingBatch(Batch):
    """A batch that a thread blocks on."""

    def __init__(self, count: int) -> None:
        super().__init__(count)
        self._is_pending = threading.Lock()  # An `Event` is written in Python and is several times slower.
        self._is_pending.acquire()

    def wake(self, wakeups: Wakeups) -> None:
        self._is_pending.release()

    def wait(self, timeout: float | None, grace: Grace = _no_grace) -> list[Completion]:
        """Wait until all requests have completed, or until the timeout expires."""
        seconds = -1 if timeout is None else min(max(timeout, 0) + _DELIVERY_SECONDS, threading.TIMEOUT_MAX)
        if not self._is_pending.acquire(timeout=seconds):
            self._is_pending.acquire(timeout=grace())
        return self.so_far()


class Futures(Waiter):
    """A future for each request. `convert` turns an `Applied` into the future's result."""

    __slots__ = ("_convert", "futures")

    def __init__(self, count: int, convert: Callable[[Applied], Any]) -> None:
        super().__init__(count)
        self._convert = convert
        self.futures: list[Future[Any]] = [Future() for _ in range(count)]
        for future in self.futures:
            future.set_running_or_notify_cancel()  # Prevents cancellation.

    def complete(self, position: int, completion: Completion, wakeups: Wakeups) -> None:
        future = self.futures[position]
        try:
            if isinstance(completion, Applied):
                future.set_result(self._convert(completion))
            else:
                future.set_exception(completion)
        except BaseException as error:
            # A done callback raised an exception such as SystemExit. The other completions must still be delivered.
            report_unraisable(error, future)


class AsyncRequest(Waiter):
    """A single request awaited by a coroutine. `future` resolves to its completion."""

    __slots__ = ("_loop", "future")

    def __init__(self, timeout: float | None, grace: Grace = _no_grace) -> None:
        self.count = 1
        self._loop = loop = running_loop()
        self.future: asyncio.Future[Completion] = loop.create_future()
        if timeout is not None:
            resolve_after(timeout + _DELIVERY_SECONDS, self.future, timeout_error, grace)

    def complete(self, position: int, completion: Completion, wakeups: Wakeups) -> None:
        wakeups.setdefault(self._loop, []).append((self.future, completion))


class AsyncBatch(Batch):
    """A batch awaited by a coroutine. `future` resolves to one completion per request."""

    __slots__ = ("_loop", "future")

    def __init__(self, count: int, timeout: float | None, grace: Grace) -> None:
        super().__init__(count)
        self._loop = running_loop()
        self.future: asyncio.Future[list[Completion]] = self._loop.create_future()
        if timeout is not None:
            resolve_after(timeout + _DELIVERY_SECONDS, self.future, self.so_far, grace)

    def wake(self, wakeups: Wakeups) -> None:
        wakeups.setdefault(self._loop, []).append((self.future, self.so_far()))


class Gathered(Waiter):
    """Proposals made during one event loop iteration, which share a native call and a timer."""

    __slots__ = ("_all_done", "_futures", "_loop", "_remaining")

    def __init__(self, loop: asyncio.AbstractEventLoop, futures: list[Reply]) -> None:
        self._loop, self._futures = loop, futures
        self.count = self._remaining = len(futures)
        self._all_done: asyncio.Future[None] | None = None

    def start_timer(self, timeout: float, grace: Grace) -> None:
        """Time the proposals out unless they complete first."""
        self._all_done = self._loop.create_future()
        resolve_after(timeout + _DELIVERY_SECONDS, self._all_done, self._time_out, grace)

    def abandon(self) -> None:
        """Cancel the timeout because the engine rejected the batch."""
        if self._all_done is not None:
            self._all_done.cancel()

    def _time_out(self) -> None:
        for future in self._futures:
            future.set_result(timeout_error())

    def complete(self, position: int, completion: Completion, wakeups: Wakeups) -> None:
        self.complete_run(position, [completion], wakeups)

    def complete_run(self, first: int, completions: list[Completion], wakeups: Wakeups) -> None:
        results = wakeups.setdefault(self._loop, [])
        results += zip(self._futures[first : first + len(completions)], completions)
        self._remaining -= len(completions)
        if self._remaining == 0 and self._all_done is not None:
            results.append((self._all_done, None))


def resolve_after(
    timeout: float, future: asyncio.Future[_Result], result: Callable[[], _Result], grace: Grace = _no_grace
) -> None:
    """Resolve `future` with `result()` if it is still pending when the timeout expires."""

    def end() -> None:
        if future.done():
            return
        if longer := grace():
            resolve_after(longer, future, result)
        else:
            future.set_result(result())

    timer = future.get_loop().call_later(timeout, end)
    future.add_done_callback(lambda _: timer.cancel())


_Results = list[tuple[asyncio.Future[Any] | Reply, Any]]

Wakeups = dict[asyncio.AbstractEventLoop, _Results]
"""Futures and their results, grouped by event loop."""


class Waker:
    """Resolves an event loop's futures from other threads, coalescing queued results into a single wakeup."""

    def __init__(self, loop: asyncio.AbstractEventLoop, submit_gathered: Callable[[], None]) -> None:
        self._loop = loop
        self._submit_gathered = submit_gathered
        self._done: asyncio.Future[None] | None = None
        self._gathered: deque[_Results] = deque()
        # Holds one token while no wakeup is scheduled. The thread that pops the token wakes the loop.
        self._idle = deque([True])

    def deliver(self, results: _Results) -> None:
        """Pass results to the event loop. Safe to call from several threads concurrently."""
        self._gathered.append(results)
        if self._must_wake():
            try:
                self._loop.call_soon_threadsafe(self._take)
            except RuntimeError:
                self._gathered.clear()  # The event loop is closed, so no coroutine is waiting.
                self._idle.append(True)

    def _must_wake(self) -> bool:
        try:
            return self._idle.pop()
        except IndexError:
            return False

    def _take(self) -> None:
        self._idle.append(True)  # Results that arrive from now on get another wakeup.
        results: _Results = []
        while self._gathered:
            results += self._gathered.popleft()

        if self._done is None:
            self._done = asyncio.Future(loop=self._loop)
            self._done.set_result(None)
        resolve(results, self._done)
        self._submit_gathered()


class Wakers:
    """A `Waker` for each event loop that waits for requests. Each calls `submit_gathered` after resuming tasks."""

    def __init__(self, submit_gathered: Callable[[], None]) -> None:
        self._submit_gathered = submit_gathered
        self._by_loop: dict[asyncio.AbstractEventLoop, Waker] = {}

    def wake(self, wakeups: Wakeups) -> None:
        """Hand the results to their event loops."""
        for loop, results in wakeups.items():
            waker = self._by_loop.get(loop)
            if waker is None:
                self._by_loop = {old: waker for old, waker in self._by_loop.items() if not old.is_closed()}
                waker = self._by_loop[loop] = Waker(loop, self._submit_gathered)
            waker.deliver(results)


class Requests:
    """The pending requests of one group. `failure` returns the exception that stopped the group, if any.

    Attributes:
        propose: Proposes a command on behalf of a coroutine. If other requests are pending or have just completed,
            submission is deferred, at most to the end of the current event loop iteration.
        submit_gathered: Submits the proposals that this thread has deferred.
    """

    def __init__(self, failure: Callable[[], BaseException | None], grace: Grace, evaluates: bool = False) -> None:
        self._failure = failure
        self._grace = grace
        self._numbers = itertools.count(1)
        self._pending: dict[int, tuple[Waiter, int]] = {}
        self._backlogs: dict[asyncio.AbstractEventLoop, Backlog] = {}
        gatherer = Gatherer(running_loop, self._pending, self._submit_batch, evaluates)
        self.propose, self.submit_gathered = gatherer.propose, gatherer.flush
        self.wakers = Wakers(self.submit_gathered)

    def __len__(self) -> int:
        return len(self._pending)

    def _submit_batch(
        self,
        loop: asyncio.AbstractEventLoop,
        proposer: Proposer,
        timeout: float | None,
        commands: list[object],
        futures: list[Reply],
    ) -> None:
        """Submit a batch. It goes to the event loop's backlog if there is one, or if the engine refuses it."""
        if loop.is_closed():
            return
        submit = functools.partial(self._submit_now, loop, proposer)
        if (backlog := self._backlogs.get(loop)) is not None:
            return backlog.add(submit, timeout, commands, futures)

        try:
            return submit(timeout, commands, futures)
        except Exception as error:
            if len(commands) == 1 and not isinstance(error, errors.OverloadedError):
                return futures[0].set_exception(error)

        self._forget_closed_loops()
        backlog = self._backlogs[loop] = Backlog(loop, functools.partial(self._backlogs.pop, loop, None))
        try:
            backlog.add(submit, timeout, commands, futures)
        finally:
            backlog.drain()

    def _submit_now(
        self,
        loop: asyncio.AbstractEventLoop,
        proposer: Proposer,
        timeout: float | None,
        commands: list[object],
        futures: list[Reply],
    ) -> None:
        batch = Gathered(loop, futures)
        try:
            if timeout is not None:
                batch.start_timer(timeout, self._grace)
            self.submit(batch, lambda tag: proposer.propose(tag, commands, timeout, 0))
        except Exception:
            batch.abandon()
            raise

    def _forget_closed_loops(self) -> None:
        for loop in self._backlogs.copy():
            if loop.is_closed():
                self._backlogs.pop(loop, None)

    def keep_order(self) -> None:
        """Submit the proposals that this thread has deferred. Raises `OverloadedError` if they have to wait."""
        self.submit_gathered()
        if self._backlogs:
            self._forget_closed_loops()
            for backlog in self._backlogs.copy().values():
                if backlog.thread is threading.current_thread() and not backlog.drain():
                    raise queue_is_full()

    def submit(self, waiter: Waiter, send: Callable[[int], None]) -> int:
        """Register a waiter, submit its requests by calling `send` with the first tag, and return that tag.

        If `send` raises, the waiter is unregistered.
        """
        self.submit_gathered()  # Preserve the order of this thread's requests.

        count = waiter.count
        if count > MAX_BATCH:
            raise errors.TooLargeError(f"the batch has {count} proposals, but the maximum is {MAX_BATCH}")

        number = next(self._numbers)
        self._pending[number] = (waiter, count)
        try:
            send(number * _BATCH_TAGS)
        except BaseException as error:
            self._pending.pop(number, None)
            if isinstance(error, errors.ClosedError):
                raise error from self._failure()
            raise
        return number * _BATCH_TAGS

    def completed(self, runs: list[Run]) -> None:
        """Deliver completions to their waiters. Only one thread calls this at a time."""
        pending = self._pending
        wakeups: Wakeups = {}
        for tag, run, failures in runs:
            for at, code, detail in failures:
                run[at] = self._failed(code, detail)

            batch, position = divmod(tag, _BATCH_TAGS)
            registered = pending.get(batch)
            if registered is None:
                continue  # `submit` was interrupted, perhaps by Ctrl-C, after the engine accepted the batch.

            waiter, left = registered
            if left == len(run):
                del pending[batch]
            else:
                pending[batch] = (waiter, left - len(run))
            waiter.complete_run(position, run, wakeups)

        if wakeups:
            self.wakers.wake(wakeups)

    def _failed(self, code: str, detail: Any) -> errors.RequestError:
        error = failure(code, detail)
        if isinstance(error, (errors.ClosedError, errors.StoppedWhilePendingError)):
            error.__cause__ = self._failure()
        return error
