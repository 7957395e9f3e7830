"""The Python side of the engine's callbacks: state machine calls, request completions and events.

The native module calls one method at a time, on the `raft-dispatch` thread (or the engine's threads, with the setting
`dispatch=threaded`) or, during shutdown, on the `raft-close` thread. Arguments and results are plain values, and each
call carries a whole batch.
"""

from __future__ import annotations

import contextlib
import copy
import os
import threading
import time
import traceback
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from functools import wraps
from typing import Any, TypeVar

from .. import errors
from .._log import logger, report_unraisable
from .._native import Command, Store, collect_results
from .._native import SnapshotReader as NativeReader
from .._snapshots import SnapshotReader, take_snapshot
from .._text import encodable, printable
from ..evaluation import Evaluated, EvaluatingStateMachine
from ..machine import Request, StateMachine, Wait, applying
from ..types import Applied, Deadline, EventKind, Member
from .methods import call_for_effect
from .requests import Requests, Run, Waiter, Wakeups
from .rows import event_of

_Function = TypeVar("_Function", bound=Callable[..., Any])


DIGEST_BYTES = 32

Result = bytes | tuple[str, int] | None
"""A command's result as passed to the native module: the result bytes, or a rejection's reason and code."""

_NEVER = Deadline()
_MAX_TIME = (1 << 64) - 1


class _Depth(threading.local):
    value = 0


_depth = _Depth()


def refuse_in_callback(call: str) -> None:
    """Raise `InCallbackError` if this thread is running a callback, where a blocking call would deadlock."""
    if _depth.value:
        raise errors.InCallbackError(
            f"cannot call `{call}` from a callback because it blocks: use another thread or a `_submit` method"
        )


def is_in_callback() -> bool:
    """Return whether this thread is running a callback for any server."""
    return _depth.value > 0


def _callback(function: _Function) -> _Function:
    @wraps(function)
    def marked(*arguments: Any) -> Any:
        _depth.value += 1
        try:
            return function(*arguments)
        finally:
            _depth.value -= 1

    return marked  # type: ignore[return-value]


def _task(method: _Function) -> _Function:
    """Mark a `Bridge` callback that runs the state machine and may therefore take arbitrarily long."""

    @wraps(method)
    def marked(bridge: Bridge, *arguments: Any) -> Any:
        bridge.has_task = True
        _depth.value += 1
        try:
            return method(bridge, *arguments)
        finally:
            _depth.value -= 1
            bridge.has_task = False

    return marked  # type: ignore[return-value]


def describe(error: BaseException) -> str:
    """Format an exception as one line that includes its source location.

    The directory is omitted from the location because clients may see the text.
    """
    if isinstance(error, errors.Rejected):
        return encodable(error.reason)
    text = "".join(traceback.format_exception_only(type(error), error)).strip().replace("\n", "; ")
    frames = traceback.extract_tb(error.__traceback__)
    if not frames:
        return printable(text)
    return printable(f"{text} ({os.path.basename(frames[-1].filename)}:{frames[-1].lineno})")


Change = tuple[str, bytes, bytes | None, bytes | None]
"""A table of a `Store`, and a key with its old and new value. Only a table in insertion order reports its entries."""


class StoreMachine(EvaluatingStateMachine):
    """A state machine whose state is in a `Store`. On a server, the native module applies its effects."""

    store: Store

    def changed(self, changes: list[Change]) -> None:
        """Handle the changes to the tables that the store has been told to watch."""
        raise NotImplementedError


class Bridge:
    """Receives the callbacks for one group. `members` are the initial members, which are known before bootstrap.

    `directory` holds the temporary copies of large snapshots.

    Attributes:
        at_end: Called when the group is closed or stops, possibly more than once.
        recovered_index: The last entry that was committed and on this server's disk when the group started.
        released: Completes after the engine has made its last callback.
    """

    snapshot_step_seconds = 0.01
    """How long one step of a snapshot collects chunks. Commands may have to wait for the step."""

    def __init__(
        self,
        machine: StateMachine,
        members: Iterable[Member] = (),
        is_joining: bool = False,
        directory: str | None = None,
    ) -> None:
        self._directory = directory
        self._machine = machine
        self.store = machine.store if isinstance(machine, StoreMachine) else None
        self.members = tuple(members)
        self._is_joining = is_joining
        self.is_bootstrapped = False
        self.has_task = False
        self.recovered_index = 0
        self._last_problem: str | None = None  # The most recent problem. Cleared once a leader is known.
        self.requests = Requests(lambda: self.failure, self.grace, isinstance(machine, EvaluatingStateMachine))
        self.failure: BaseException | None = None
        self._last_evaluation_error = ""
        self.leader: int | None = None
        self._end: errors.ClosedError | None = None  # Why the group was closed or stopped, if it was.
        self._leader_waits: list[Waiter] = []
        self.at_end: Callable[[], None] = lambda: None
        self.released: Future[None] = Future()
        self.released.set_running_or_notify_cancel()  # Prevents cancellation.

    # ---- Called by the native module ----

    @_task
    def apply(self, commands: list[Command], has_waits: bool) -> tuple[list[Result], list[bytes], Deadline, str | None]:
        """Apply a batch of commands.

        Returns the results of the applied commands, the keys they woke, the new deadline, and an error message if the
        next command failed.
        """
        results: list[Result] = []
        keys: list[bytes] = []
        applying.keys = keys if has_waits else None

        try:
            if not collect_results(self._machine.apply(commands), results, len(commands), _convert_result):
                raise ValueError(f"`apply` returned more than {len(commands)} results for {len(commands)} commands")
            if len(results) < len(commands):
                raise ValueError(f"`apply` returned {len(results)} results for {len(commands)} commands")
            return results, keys, self.deadline(), None
        except BaseException as error:
            # A generator can raise after yielding its last result. In that case, treat the last command as failed.
            del results[len(commands) - 1 :]
            self.failure = error
            return results, keys, _NEVER, describe(error)
        finally:
            applying.keys = None

    @_task
    def evaluate(self, commands: list[Command]) -> list[Evaluated | tuple[str, int]]:
        """Evaluate a batch. Return the effect and result of each command, or a rejection's reason and code."""
        assert isinstance(self._machine, EvaluatingStateMachine)
        try:
            produced = self._machine.evaluate(commands)
            if produced is None or isinstance(produced, (Evaluated, errors.Rejected)):
                raise TypeError("`evaluate` must yield an outcome for each command, or return a list of them")
            # A generator must reach its end, where it undoes its writes, before anything below can raise an exception.
            outcomes = list(produced)
        except errors.Rejected as rejected:
            raise TypeError(f"`evaluate` must yield a `Rejected` instead of raising it: {rejected.reason}") from None
        except Exception as error:
            # The engine calls again to find the command, and a tick is repeated every second.
            if (described := describe(error)) != self._last_evaluation_error:
                self._last_evaluation_error = described
                logger.warning("`evaluate` raised an exception", exc_info=error)
            raise

        if len(outcomes) != len(commands) and not commands[0].is_tick:
            raise ValueError(f"`evaluate` produced {len(outcomes)} outcomes for {len(commands)} commands")
        return [
            each if type(each) is Evaluated and type(each[0]) is bytes is type(each[1]) else _convert_outcome(each)
            for each in outcomes
        ]

    def initial_state(self, applied: int) -> tuple[int, Deadline, tuple[int, int], bool]:
        """Return what the native module needs to know about a state that includes the commands through `applied`."""
        return applied, self.deadline(), self.versions(), isinstance(self._machine, EvaluatingStateMachine)

    def versions(self) -> tuple[int, int]:
        """Return the state machine's oldest supported version and its current version."""
        versions = (self._machine.oldest_version(), self._machine.version())
        if not all(isinstance(version, int) and 0 <= version < 2**32 for version in versions):
            raise TypeError(
                f"`oldest_version` and `version` must return integers from 0 to 2**32 - 1, not {versions!r}"
            )
        return versions

    def deadline(self) -> Deadline:
        """Return the state machine's deadline, clamped to the range that the native module accepts."""
        deadline = self._machine.deadline()
        if deadline is None:
            return _NEVER
        if not isinstance(deadline, Deadline) or not all(at is None or isinstance(at, int) for at in deadline):
            raise TypeError(f"`deadline` must return None or a `Deadline` in integer nanoseconds, not {deadline!r}")
        return Deadline(*(at and min(max(at, 0), _MAX_TIME) for at in deadline))

    @_task
    def query(
        self, data: bytes, client: str | None, may_wait: bool, waited_through: int, revision: int
    ) -> tuple[bytes, bool]:
        """Return `(response, False)`, or `(prefix, True)` if the query is waiting on a key prefix."""
        request = Request(data)
        request.client, request.may_wait, request.waited_through = client, may_wait, waited_through
        request.revision = revision
        reply = self._machine.query(request)
        if isinstance(reply, Wait):
            return _as_bytes(reply.prefix, "Wait"), True
        return reply if type(reply) is bytes else _as_bytes(reply, "query"), False

    @_task
    def validate(self, commands: list[tuple[str, bytes]]) -> list[tuple[int, str, int]] | None:
        """Return the position, reason and code of each rejection, or None if `validate` is not overridden."""
        if type(self._machine).validate is StateMachine.validate:
            return None
        rejections = []
        for position, (client, data) in enumerate(commands):
            try:
                call_for_effect(self._machine, "validate", client, data)
            except errors.Rejected as rejected:
                rejections.append((position, encodable(rejected.reason), rejected.rejection_code))
        return rejections

    @_task
    def digest(self) -> bytes | None:
        """Return the digest of the state, or None."""
        digest = self._machine.digest()
        if digest is None:
            return None
        digest = digest if type(digest) is bytes else _as_bytes(digest, "digest")
        if len(digest) > DIGEST_BYTES:
            raise ValueError(f"`digest` returned {len(digest)} bytes, but the maximum is {DIGEST_BYTES}")
        return digest

    @_task
    def snapshot(self) -> Pieces:
        """Begin a snapshot."""
        return Pieces(take_snapshot(self._machine.snapshot, self._directory), self.snapshot_step_seconds)

    @_task
    def restore(self, native: NativeReader) -> tuple[Deadline, str | None]:
        """Restore a snapshot. Return the new deadline and an error message, which is None on success."""
        try:
            with SnapshotReader(native, self._directory) as reader:
                call_for_effect(self._machine, "restore", reader)
            return self.deadline(), None
        except BaseException as error:
            self.failure = error
            return _NEVER, describe(error)

    @_callback
    def changed(self, changes: list[Change]) -> None:
        """Report what the native module has changed in the store."""
        assert isinstance(self._machine, StoreMachine)
        self._machine.changed(changes)

    @_callback
    def set_group_version(self, version: int) -> str | None:
        """Pass the group's version to the state machine. Return an error message, which is None on success."""
        try:
            call_for_effect(self._machine, "set_group_version", version)
            return None
        except BaseException as error:
            self.failure = error
            return describe(error)

    @_callback
    def upgrade(self, to: int, revision: int) -> tuple[Deadline, str | None]:
        """Upgrade the state. Return the new deadline and an error message, which is None on success."""
        try:
            call_for_effect(self._machine, "upgrade", to, revision)
            return self.deadline(), None
        except BaseException as error:
            self.failure = error
            return _NEVER, describe(error)

    @_callback
    def completed(self, runs: list[Run]) -> None:
        self.requests.completed(runs)

    @_callback
    def event(self, *row: Any) -> None:
        event = event_of(row)
        if event.kind is EventKind.ROLE:
            self.leader = event.leader
            if event.leader is not None:
                self._last_problem = None
            self._wake_leader_waits()
        elif event.kind is EventKind.MEMBERS:
            self.members, self.is_bootstrapped = event.members, True
        elif event.kind is EventKind.REFUSED:
            self._last_problem = event.message
        elif event.kind in (EventKind.GROUP_STOPPED, EventKind.SERVER_STOPPED):
            self.end(errors.StoppedError(event.message))
            self.at_end()
        elif event.kind is EventKind.DELETED:
            self.end(errors.DeletedError(event.message))

        try:
            call_for_effect(self._machine, "event", event)
        except BaseException as error:
            report_unraisable(error, self._machine.event)

    @_callback
    def release(self) -> None:
        """Handle the final callback, which follows the shutdown of the group or the server."""
        self.released.set_result(None)

    # ---- Called by the group ----

    def grace(self) -> float:
        """Return the grace period after a timeout, in seconds (see `Grace`).

        It is zero while the state machine is running, because no completion can be delivered then. Otherwise it is long
        enough for a heavily loaded machine.
        """
        return 0.0 if self.has_task else 0.1

    @contextlib.contextmanager
    def leader_wait(self, waiter: Waiter) -> Iterator[None]:
        """Register a waiter for the duration of the block. It completes once a leader is known or the group stops."""
        self._leader_waits.append(waiter)
        try:
            # A leader may have become known before the waiter was in the list.
            self._wake_leader_waits()
            yield
        finally:
            with contextlib.suppress(ValueError):
                self._leader_waits.remove(waiter)

    def obstacle(self, server: int, connected_peers: Iterable[int]) -> str:
        """Describe what is blocking requests, or return an empty string if the server knows of no problem."""
        missing = [member.id for member in self.members if member.id not in (server, *connected_peers)]
        if self._last_problem is not None:
            return self._last_problem
        if self._is_joining and not self.is_bootstrapped:
            return "this server is waiting for the leader to add it (change_members, or `raftctl add`)"
        if missing:
            return f"no connection to server {' and '.join(map(str, missing))}"
        return ""

    def end(self, reason: errors.ClosedError) -> None:
        """Record that the group was closed or has stopped, and fail any calls that are waiting for a leader."""
        self.leader = None
        self._end = self._end or reason
        self._wake_leader_waits()

    def ended(self) -> errors.ClosedError | None:
        """Return why the group was closed or stopped, or None. The exception is a copy, so the caller may raise it."""
        return copy.copy(self._end)

    def _wake_leader_waits(self) -> None:
        leader, end = self.leader, self.ended()
        if leader is None and end is None:
            return

        wakeups: Wakeups = {}
        while self._leader_waits:
            try:
                waiter = self._leader_waits.pop()
            except IndexError:
                break  # Another thread removed the last waiter.
            if end is not None:
                waiter.complete(0, end, wakeups)
            else:
                waiter.complete(0, Applied(b"", leader or 0, 0), wakeups)
        self.requests.wakers.wake(wakeups)


class Pieces:
    """A snapshot in progress, which the native module reads incrementally."""

    def __init__(self, pieces: Iterator[bytes], step_seconds: float) -> None:
        self._pieces = pieces
        self._step_seconds = step_seconds
        # Generators start lazily, so fetch the first chunk now, before the next command is applied.
        self._next: bytes | None = self._pull()
        self._offset = 0

    def _pull(self) -> bytes | None:
        return next(self._pieces, None)

    @_callback
    def read(self, size: int) -> tuple[bytes, bool]:
        """Return up to `size` bytes and whether the snapshot is complete. Until it is, empty bytes mean "not ready"."""
        step, deadline = bytearray(), time.monotonic() + self._step_seconds
        if self._next == b"":
            self._next = self._pull()
        while self._next:
            end = self._offset + size - len(step)
            step += self._next[self._offset : end]
            if end < len(self._next):
                self._offset = end
                break
            self._next, self._offset = self._pull(), 0
            if time.monotonic() >= deadline:
                break
        return bytes(step), self._next is None

    @_callback
    def release(self) -> None:
        """Close the iterator if it is a generator."""
        close = getattr(self._pieces, "close", None)
        if close is not None:
            try:
                close()
            except BaseException as error:
                report_unraisable(error, close)


def _convert_result(result: object) -> Result:
    """Convert a result of `apply` that is neither None nor `bytes`."""
    if isinstance(result, errors.Rejected):
        return encodable(result.reason), result.rejection_code
    if isinstance(result, (bytes, bytearray, memoryview)):
        return bytes(result)
    kind = type(result).__qualname__
    raise TypeError(f"`apply` must return bytes, None or a `Rejected` for each command, not {kind}")


def _convert_outcome(outcome: object) -> Evaluated | tuple[str, int]:
    if isinstance(outcome, Evaluated):
        effect, result = outcome
        return Evaluated(_field_as_bytes(effect, "effect"), _field_as_bytes(result, "result"))
    if isinstance(outcome, errors.Rejected):
        return encodable(outcome.reason), outcome.rejection_code
    raise TypeError(f"`evaluate` must produce an `Evaluated` or a `Rejected`, not {type(outcome).__qualname__}")


def _field_as_bytes(value: object, field: str) -> bytes:
    if value is None or isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value or b"")
    raise TypeError(f"the {field} from `evaluate` must be bytes, not {type(value).__qualname__}")


def _as_bytes(value: object, name: str) -> bytes:
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    raise TypeError(f"`{name}` must return bytes, not {type(value).__qualname__}")
