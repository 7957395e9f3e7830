"""Watches, which report the changes to a field. The store tells Python only about tables that have one."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import weakref
from collections import OrderedDict
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from .._edge.deadline import Deadline
from .._edge.requests import running_loop

if TYPE_CHECKING:
    from .._edge.bridge import Change
    from .._native import Store

_Filter = Callable[[bytes | None, bytes | None], bool]


class ObsoleteChangeError(Exception):
    """A change removes a key that this release could never read, such as one from before a migration."""


class Watches:
    """The watches of one object.

    Attributes:
        has_ended: True once there will be no more changes.
        check: Raises an exception if this process does not have the state.
    """

    def __init__(self, store: Store) -> None:
        self.has_ended = False
        self.check: Callable[[], object] = lambda: None
        self._store = store
        self._by_table: dict[str, set[weakref.ref[Watch[Any]]]] = {}  # Unlike a `WeakSet`, a set can be copied safely.
        self._lock = threading.Lock()

    def add(self, table: str, watch: Watch[Any]) -> None:
        """Report the changes to a table for as long as the watch exists."""
        self.check()
        with self._lock:
            references = self._by_table.setdefault(table, set())
            references.add(weakref.ref(watch, references.discard))
            self._store.set_watched(table, True)

    def report(self, changes: list[Change]) -> None:
        """Pass changes to their watches."""
        by_table: dict[str, list[Change]] = {}
        for change in changes:
            by_table.setdefault(change[0], []).append(change)
        for table, own in by_table.items():
            for watch in self._of(table):
                watch.add(own)

    def end(self) -> None:
        """End all watches once they have yielded their pending changes. Watches created later end immediately."""
        self.has_ended = True
        for table in list(self._by_table):
            for watch in self._of(table):
                watch.add([])

    def _of(self, table: str) -> list[Watch[Any]]:
        with self._lock:
            references = self._by_table.get(table)
            if references is not None and not references:
                del self._by_table[table]
                self._store.set_watched(table, False)
        return [watch for reference in (references or set()).copy() if (watch := reference()) is not None]


class Watch[Seen]:
    """An iterator over a field's changes, returned by `Field.watch`."""

    def __init__(
        self,
        watches: Watches,
        table: str,
        is_change: _Filter,
        decode: Callable[[bytes, bytes | None, bytes | None], Seen],
        has_keys: bool = False,
    ) -> None:
        self._watches = watches
        self._is_change = is_change
        self._decode = decode
        self._has_keys = has_keys
        self._pending: OrderedDict[bytes, tuple[bytes | None, bytes | None]] = OrderedDict()
        self._lock = threading.RLock()
        self._wakes: set[Callable[[], None]] = set()  # One callback per waiting thread or coroutine.
        watches.add(table, self)

    def add(self, changes: list[Change]) -> None:
        """Record changes, and wake the waiters if any are pending or the watch has ended."""
        with self._lock:
            for _, key, old, new in changes:
                if self._is_change(old, new):
                    key = key if self._has_keys else b""  # The keys of a priority queue mean nothing to its watch.
                    first = self._pending.get(key, (old,))[0]
                    self._pending[key] = first, new
                    if self._has_keys and first == new:
                        del self._pending[key]

        if self._wakes and self._is_ready():
            for wake in self._wakes.copy():
                self._wakes.discard(wake)
                wake()

    @contextlib.contextmanager
    def _woken_by(self, wake: Callable[[], None]) -> Iterator[None]:
        """Call `wake` on the next change during the block. To avoid a race, check for earlier changes inside it."""
        self._watches.check()
        try:
            self._wakes.add(wake)
            yield
        finally:
            self._wakes.discard(wake)

    def _is_ready(self) -> bool:
        return bool(self._pending) or self._watches.has_ended

    def _take(self) -> list[Seen]:
        """Return the next change, unless another consumer got it first."""
        with self._lock:
            if not self._pending:
                return []
            key, (old, new) = self._pending.popitem(last=False)
        try:
            return [self._decode(key, old, new)]
        except ObsoleteChangeError:
            return []

    def wait(self, timeout: float | None = None) -> bool:
        """Block until there is a change. Return False on timeout."""
        deadline = Deadline(timeout)
        while True:
            changed = threading.Event()
            with self._woken_by(changed.set):
                if self._is_ready():
                    return True
                # A wakeup may have nothing to yield if a later change has undone the first.
                if not changed.wait(deadline.at_most(threading.TIMEOUT_MAX)):
                    return False

    async def _wait_async(self, timeout: float | None = None) -> None:
        """Like `wait`, but may also return without a change."""
        loop = running_loop()
        changed: asyncio.Future[None] = loop.create_future()
        with self._woken_by(_waker(loop, changed)):
            if not self._is_ready():
                await asyncio.wait([changed], timeout=timeout)

    def __iter__(self) -> Watch[Seen]:
        return self

    def __next__(self) -> Seen:
        while self.wait() and (self._pending or not self._watches.has_ended):
            for seen in self._take():
                return seen
        raise StopIteration

    def __aiter__(self) -> Watch[Seen]:
        return self

    async def __anext__(self) -> Seen:
        while True:
            await self._wait_async()
            if self._watches.has_ended and not self._pending:
                raise StopAsyncIteration
            for seen in self._take():
                return seen


def any_write(watches: Watches, table: str) -> Watch[None]:
    """Return a watch that signals every write to a table."""
    return Watch(watches, table, lambda old, new: True, lambda key, old, new: None)


def _waker(loop: asyncio.AbstractEventLoop, future: asyncio.Future[None]) -> Callable[[], None]:
    def resolve() -> None:
        if not future.done():
            future.set_result(None)

    def wake() -> None:
        with contextlib.suppress(RuntimeError):  # The event loop is closed, so no coroutine is waiting.
            loop.call_soon_threadsafe(resolve)

    return wake
