"""The base class for the fields of a replicated object, along with transactions and watches.

Commands modify the state atomically, one at a time. All fields of an object share one `Transactions` instance. While a
command runs, each field that it modifies records its previous contents, so that the change can be rolled back if the
command is rejected.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import random
import threading
import weakref
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from operator import attrgetter
from typing import Any, Generic, NoReturn, TypeVar

from .._edge.deadline import Deadline
from .._edge.requests import running_loop
from .._process import ProcessLocal
from ..errors import InCallbackError, NotInCommandError, RaftError
from ..machine import applying
from ..types import GroupTime
from ._command import FIRST_VERSION, Version
from ._migration import Migration
from ._values import Codec

_Seen = TypeVar("_Seen")
_Result = TypeVar("_Result")

# Encoding a part allocates a few temporary objects per item. Small parts keep their number low, so that a snapshot does
# not bring on a full garbage collection, which would pause every thread for a time proportional to the state.
_ITEMS_PER_PART = 100


class Waiting(BaseException):
    """Unwinds a query that is waiting for a change. It is not an `Exception`, so queries do not catch it by mistake."""

    def __init__(self, prefix: bytes) -> None:
        super().__init__(prefix)
        self.prefix = prefix


class Field(ProcessLocal, Generic[_Seen]):
    """A field of a replicated object.

    Only commands can modify a field. Any thread can read it, and never sees a partially applied command.
    """

    _has_keys = False
    """Whether `_notify` receives the keys that changed."""
    _commands: tuple[str, ...] = ()
    """The built-in commands, implemented by `apply_*` methods. `Core` adds an attribute that proposes each one."""
    _queries: tuple[str, ...] = ()
    """The built-in waiting queries, implemented by `answer_*` methods and bound in the same way."""
    _version = FIRST_VERSION
    """The version of the built-in commands."""
    _retired_by: Migration | None = None
    """The migration after which commands must not change this field."""

    def __init__(self, transactions: Transactions, name: str, item: Any) -> None:
        """`item` is the type of one item in a snapshot."""
        self.name = name
        self._transactions = transactions
        self._lock = transactions.lock
        self._snapshot_codec = self._codec_of(item)
        self._schema_version = self._snapshot_codec.version  # The highest version of any stored attribute.
        self._watches: set[weakref.ref[Watch[_Seen]]] = set()  # Unlike a `WeakSet`, this does not need a lock.

    def _codec_of(self, kind: Any) -> Codec[Any]:
        transactions = self._transactions
        return Codec(kind, self.name, lambda: transactions.version)

    def watch(self) -> Watch[_Seen]:
        """Return an iterator over future changes, for use with `for` or `async for`.

        Iteration ends when the server is closed or the group stops.

        If several commands change the same item before the consumer gets to it, their changes are merged. A slow
        consumer therefore always sees the latest state and never builds up a backlog.
        """
        if self._transactions.has_ended:
            with self._lock:  # In a forked child, this raises `ForkedError`.
                pass
        return Watch(self)

    def wait_for_change(self, *key: Any) -> NoReturn:
        """Exit the current query and rerun it when this field changes. Requires `@query(waits=True)`.

        Pass a `Dict` key or `Set` element to wait for changes to that item only. The query may also rerun spuriously.
        """
        transactions = self._transactions
        if not transactions.is_held_here() or not transactions.is_querying:
            raise RaftError("only a method with @query(waits=True) can wait for a change")
        raise Waiting(self._topic(*key[: self._has_keys]))

    def _topic(self, *key: Any) -> bytes:
        # Waits are local to this process, so it does not matter that `hash` differs between processes.
        return self.name.encode() + b"\0" + b"".join(hash(each).to_bytes(8, "little", signed=True) for each in key)

    # ---- Transaction hooks, called with the lock held ----

    def _change(self) -> Running:
        return self._transactions.change(self)

    def _writes(self) -> Iterable[tuple[Any, ...]]:
        """Describe the effect of the running command for the digest, as (field name, operation, wire values...).

        Digests are recorded in the log, so later releases must describe the same effect in exactly the same way.
        """
        return ()

    def _commit(self) -> None:
        """Commit the command's changes and discard the undo information."""
        self._notify({None: None})

    def _undo(self) -> None:
        """Roll back the command's changes."""
        raise NotImplementedError

    def _notify(self, before: Mapping[Any, Any]) -> None:
        if applying.keys is not None:
            applying.keys.extend(map(self._topic, before))
        if self._watches:
            for reference in self._watches.copy():
                if (watch := reference()) is not None:
                    watch.add(before)

    def _watch_values(self, before: Mapping[Any, Any]) -> Iterable[_Seen]:
        """Return the values that a watch yields after a change. `before` is the mapping passed to `_notify`."""
        raise NotImplementedError

    # ---- Snapshots ----

    def _capture(self) -> Iterable[bytes]:
        """Return the encoded parts of a snapshot, of which a field in its initial state has none. Requires the lock.

        The call must be cheap. The parts are encoded as they are consumed, without the lock, while commands continue.
        """
        raise NotImplementedError

    def _restore(self, parts: Iterable[bytes]) -> None:
        """Replace the field's contents with the parts of a snapshot. Requires the lock."""
        raise NotImplementedError

    def _encode_parts(self, items: Iterable[Any]) -> Iterator[bytes]:
        """Lazily encode items for `_capture`. Later commands must not affect `items`."""
        remaining = iter(items)
        while part := list(itertools.islice(remaining, _ITEMS_PER_PART)):
            yield self._snapshot_codec.encode_many(part)

    def _decode_parts(self, parts: Iterable[bytes]) -> Iterator[Any]:
        """Return the items that `_encode_parts` encoded."""
        return itertools.chain.from_iterable(map(self._snapshot_codec.decode_many, parts))


class Running:
    """A transaction, which runs a command, a migration, or the built-in part of a tick.

    Attributes:
        revision: The command's revision.
        time: The command's timestamps.
        command: The command's implementation, or None for the other kinds of transactions.
        client: The client that sent the command.
        timer: The timer that invoked the command, or 0.
        is_migration: Whether this is a migration, whose `time` is that of the last command and may be long past.
        changed: The fields modified so far, keyed by `id`.
        writes: What the command changed, as plain tuples for the digest. Complete after `collect_writes`.
        held_before: The previous value of `Transactions._held_by`.
        is_kept: Whether to commit the changes, because the command succeeded.
        error: The exception that the command raised.
    """

    __slots__ = (
        "_random",
        "changed",
        "client",
        "command",
        "error",
        "held_before",
        "is_kept",
        "is_migration",
        "revision",
        "time",
        "timer",
        "writes",
    )

    def __init__(
        self,
        revision: int,
        time: GroupTime,
        command: Version | None = None,
        client: str | None = None,
        timer: int = 0,
        is_migration: bool = False,
    ) -> None:
        self.revision = revision
        self.time = time
        self.command = command
        self.client = client
        self.timer = timer
        self.is_migration = is_migration
        self.held_before: int | None = None
        self.is_kept = False
        self.error: BaseException | None = None
        self.changed: dict[int, Field[Any]] = {}
        self.writes: list[tuple[Any, ...]] = []
        self._random: random.Random | None = None

    def collect_writes(self) -> None:
        """Add each modified field's writes. Call this once, after the command succeeds and before it is committed.

        The fields are sorted, because the order in which a command modifies them has no effect on the state.
        """
        fields = self.changed.values()
        for field in sorted(fields, key=attrgetter("name")) if len(fields) > 1 else fields:
            self.writes += field._writes()

    @property
    def random(self) -> random.Random:
        """A random number generator that produces the same sequence on every server."""
        if self._random is None:
            self._random = random.Random(self.revision + (self.timer << 64))
        return self._random


class Transactions:
    """Serializes commands, and lets other threads read the state between them.

    Attributes:
        lock: Held while a command runs. Fields acquire it for each access.
        running: The currently running command. Only the thread that holds `lock` may access it.
        revision: The revision of the last command.
        version: The group's version at the running or last command.
        time: The time of the last command.
        has_ended: True once no more commands will run.
        client: The client that sent the running command or query.
        is_querying: Whether a query is running.
        replays_rc_1: Whether commands must have the effect that they had in 1.0.0-rc.1.
    """

    def __init__(self) -> None:
        self.lock: Any = threading.RLock()
        self.running: Running | None = None
        self.revision = 0
        self.version = FIRST_VERSION
        self.time = GroupTime(0, 0)
        self.has_ended = False
        self.client: str | None = None
        self.is_querying = self.replays_rc_1 = False
        self._held_by: int | None = None  # The thread that is running a command or has frozen the state.

    def run(self, running: Running, function: Callable[[Any], _Result], argument: object) -> _Result | None:
        """Call a function and commit its changes. If it raises, roll them back, set `running.error` and return None.

        This method itself raises only if the commit or rollback fails.
        """
        with self.lock:
            if self.running is not None:
                self.settle()

            running.held_before, self.client = self._held_by, running.client
            try:
                try:
                    self.running, self._held_by = running, threading.get_ident()
                    result = function(argument)
                    running.collect_writes()
                    running.is_kept = True
                    return result
                except BaseException as error:
                    running.error = error
                finally:
                    self.settle()
            finally:
                if self.running is not None:  # Ctrl-C interrupted the first `settle`.
                    self.settle()
        return None

    def settle(self) -> None:
        """Commit or roll back the last command. Safe to call again if Ctrl-C interrupts it. Requires `lock`."""
        running = self.running
        if running is None:
            return
        for field in running.changed.values():
            if running.is_kept:
                field._commit()
            else:
                field._undo()
        if running.is_kept:
            self.revision, self.time = running.revision, running.time
        self._held_by, self.running = running.held_before, None

    def now(self) -> GroupTime:
        """Return the time of the running command, or of the last command if none is running."""
        with self.lock:
            return self.time if self.running is None else self.running.time

    def change(self, field: Field[Any]) -> Running:
        """Record that a field is about to change, or raise an exception if it must not. Requires `lock`."""
        running = self.running
        if running is None:
            raise NotInCommandError(
                f"`{field.name}` can be changed only in a command: move the change into a @command method"
            )

        migration, command = field._retired_by, running.command
        if migration is not None and command is not None and self.version >= migration.version:
            raise RuntimeError(
                f"version {command.number} of command {command.name} changed `{field.name}`, which migration "
                f"{migration.name} retired in version {migration.version}. The command was rolled back. Upgrade its "
                "caller. If you wrote the command, it can also check `self.group_version` and use the new field"
            )

        running.changed[id(field)] = field
        return running

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        """Prevent commands from running during the block. Reentrant."""
        with self.lock:
            outer, self._held_by = self._held_by, threading.get_ident()
            try:
                yield
            finally:
                self._held_by = outer

    def is_held_here(self) -> bool:
        """Return whether this thread is running a command or a query, or has frozen the state."""
        return self._held_by == threading.get_ident()

    def refuse_wait(self, name: str) -> None:
        """Raise `InCallbackError` if waiting for a command would deadlock this thread."""
        if self.is_held_here():
            raise InCallbackError(
                f"`{name}` would deadlock because this thread is running a command or has frozen the state. "
                "Call it after the `frozen` block. To share code between commands, use a method without @command"
            )


class Watch(Generic[_Seen]):
    """An iterator over a field's changes, returned by `Field.watch`."""

    def __init__(self, field: Field[_Seen]) -> None:
        self._field = field
        self._before: dict[Any, Any] = {}  # The previous values of the keys that changed since the last poll.
        self._ready: deque[_Seen] = deque()
        self._wakes: set[Callable[[], None]] = set()  # One callback per waiting thread or coroutine.
        field._watches.add(weakref.ref(self, field._watches.discard))

    def add(self, before: Mapping[Any, Any]) -> None:
        """Record changes, and wake the waiters if any are pending or the watch has ended. Requires the field's lock."""
        for key, value in before.items():
            self._before.setdefault(key, value)
        if self._wakes and self._has_changed():
            for wake in self._wakes.copy():
                self._wakes.discard(wake)
                wake()

    @contextlib.contextmanager
    def _woken_by(self, wake: Callable[[], None]) -> Iterator[None]:
        """Call `wake` on the next change during the block. To avoid a race, check for earlier changes inside it."""
        try:
            self._wakes.add(wake)
            yield
        finally:
            self._wakes.discard(wake)

    def _has_changed(self) -> bool:
        """Return whether a change is pending or the watch has ended, without acquiring the state lock."""
        return bool(self._before or self._ready) or self._field._transactions.has_ended

    def _poll(self) -> bool:
        """Collect pending changes, and return whether there is a value to yield or the watch has ended."""
        if not self._ready and self._has_changed():
            with self._field._lock:
                if self._before:
                    self._ready.extend(self._field._watch_values(self._before))
                    self._before = {}
        return bool(self._ready) or self._is_over()

    def _is_over(self) -> bool:
        return self._field._transactions.has_ended and not (self._before or self._ready)

    def wait(self, timeout: float | None = None) -> bool:
        """Block until there is a change. Return False on timeout."""
        deadline = Deadline(timeout)
        while True:
            changed = threading.Event()
            with self._woken_by(changed.set):
                if self._poll():
                    return True
                # A wakeup may have nothing to yield if the change had no net effect.
                if not changed.wait(deadline.at_most(threading.TIMEOUT_MAX)):
                    return False

    def __iter__(self) -> Watch[_Seen]:
        return self

    def __next__(self) -> _Seen:
        while self.wait() and not self._is_over():
            with contextlib.suppress(IndexError):  # Another consumer got the change first.
                return self._ready.popleft()
        raise StopIteration

    def __aiter__(self) -> Watch[_Seen]:
        return self

    async def __anext__(self) -> _Seen:
        loop = running_loop()
        while True:
            changed: asyncio.Future[None] = loop.create_future()
            with self._woken_by(_waker(loop, changed)):
                if not self._poll():
                    await changed
            if self._is_over():
                raise StopAsyncIteration
            with contextlib.suppress(IndexError):
                return self._ready.popleft()


class Alarm(Watch[Any]):
    """A watch that only signals the first change. It does not read values, so it never blocks on a running command."""

    _poll = Watch._has_changed

    async def wait_async(self, timeout: float) -> None:
        """Async version of `wait`."""
        loop = running_loop()
        changed: asyncio.Future[None] = loop.create_future()
        with self._woken_by(_waker(loop, changed)):
            if not self._poll():
                await asyncio.wait([changed], timeout=timeout)


def _waker(loop: asyncio.AbstractEventLoop, future: asyncio.Future[None]) -> Callable[[], None]:
    def resolve() -> None:
        if not future.done():
            future.set_result(None)

    def wake() -> None:
        with contextlib.suppress(RuntimeError):  # The event loop is closed, so no coroutine is waiting.
            loop.call_soon_threadsafe(resolve)

    return wake
