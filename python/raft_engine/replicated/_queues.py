"""`Queue` and `PriorityQueue`."""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from .._edge.deadline import Deadline
from ._array import Array
from ._collection import MIN_GARBAGE, MissingIndexError
from ._field import Transactions
from ._sequences import SequenceField

if TYPE_CHECKING:
    from ._command import BoundCommand
    from ._query import BoundQuery

_Item = TypeVar("_Item")

_NOW: Any = object()
# The minimum timeout for dequeuing an item once a caller has seen it. A shorter timeout would often leave the outcome
# unknown.
_MIN_TAKE_SECONDS = 5.0


class _Queue(SequenceField[_Item], Generic[_Item]):
    """Base class for both queues. A consumer waits for an item with a query, then removes it with a command."""

    _commands = ("take",)
    _queries = ("filled",)
    take: BoundCommand[..., list[Any]]
    filled: BoundQuery[..., None]

    def __iter__(self) -> Iterator[_Item]:
        raise NotImplementedError

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, (list, deque, _Queue)):
            return NotImplemented
        return len(self) == len(other) and list(self) == list(other)

    def get(self, *, timeout: float | None = _NOW) -> _Item:
        """Remove and return the next item. In a command, an empty queue raises IndexError.

        Outside a command, you must pass a `timeout` in seconds, or None for no limit. The call then blocks until an
        item is available and removes it with a built-in command. It raises `AbortedError` if no item arrives in time.

        After an `UnknownOutcomeError`, or if this process dies, the item may have been removed and lost. To prevent
        that, write a command that moves the item to a `Dict`.
        """
        if timeout is _NOW:
            return self._remove()
        deadline = Deadline(timeout)
        while True:
            self.filled(timeout=deadline.left())
            for item in self.take(timeout=_take_timeout(deadline)):
                return self._codec.decode(item)

    async def get_async(self, *, timeout: float | None = None) -> _Item:
        """Async version of `get`, for use outside commands. Canceling the task can also lose an item."""
        deadline = Deadline(timeout)
        while True:
            await self.filled.aio(timeout=deadline.left())
            for item in await self.take.aio(timeout=_take_timeout(deadline)):
                return self._codec.decode(item)

    def _remove(self) -> _Item:
        raise NotImplementedError

    def _require_items(self) -> None:
        if not len(self):
            raise MissingIndexError(f"{self.name} is empty")

    def apply_take(self) -> list[bytes]:
        """Remove the next item, unless another consumer has emptied the queue."""
        return [self._codec.encode(self._remove())] if len(self) else []

    def answer_filled(self) -> None:
        """Wait until there is an item."""
        if not len(self):
            self.wait_for_change()


def _take_timeout(deadline: Deadline) -> float | None:
    left = deadline.left()
    return None if left is None else max(left, _MIN_TAKE_SECONDS)


class Queue(_Queue[_Item], Generic[_Item]):
    """A replicated first-in, first-out queue.

        class Jobs(Replicated):
            pending: Queue[str]

            @command
            def submit(self, job: str) -> None:
                self.pending.put(job)

        job = jobs.pending.get(timeout=30)  # blocks until an item is available

    An item removed outside a command is lost if the consumer dies. To prevent that, write a command that moves the item
    to a `Dict`.
    """

    def __init__(self, transactions: Transactions, name: str, item: Any) -> None:
        super().__init__(transactions, name, item, item)
        self._array: Array[Any] = Array([], self._undo_log)
        self._head = 0  # The position of the first item. The removed items before it have been replaced with None.

    def __repr__(self) -> str:
        return f"Queue({list(self)!r})"

    def __len__(self) -> int:
        with self._lock:
            return len(self._array.items) - self._head

    def __iter__(self) -> Iterator[_Item]:
        with self._lock:
            return self._array.iterate(self._head)

    def put(self, item: _Item) -> None:
        """Add an item at the end."""
        with self._lock:
            self._change()
            item = self._codec.keep(item)
            self._record("put", self._codec.wire(item))
            self._array.extend((item,))

    def _remove(self) -> _Item:
        with self._lock:
            self._change()
            item = self.peek()
            self._record("get")
            self._array.put(self._head, None)
            self._undo_log.append((setattr, self, "_head", self._head))
            self._head += 1
            return item

    def peek(self) -> _Item:
        """Return the first item without removing it. Raises IndexError if the queue is empty."""
        with self._lock:
            self._require_items()
            item: _Item = self._array.items[self._head]
            return item

    def clear(self) -> None:
        """Remove all items."""
        with self._lock:
            self._change()
            self._record("clear")
            self._array.splice(self._head, len(self._array.items), ())

    def _commit(self) -> None:
        if self._head > len(self) + MIN_GARBAGE:
            self._array, self._head = Array(self._array.items[self._head :], self._undo_log), 0
        super()._commit()

    def _capture(self) -> Iterable[bytes]:
        return self._encode_parts(iter(self))

    def _restore(self, parts: Iterable[bytes]) -> None:
        self._array, self._head = Array(list(self._decode_parts(parts)), self._undo_log), 0
        self._notify({None: None})


class PriorityQueue(_Queue[_Item], Generic[_Item]):
    """A replicated priority queue.

        class Jobs(Replicated):
            pending: PriorityQueue[str]

            @command
            def submit(self, job: str, urgent: bool) -> None:
                self.pending.put(job, priority=0 if urgent else 1)

    `get` returns the item with the lowest priority value. Items with equal priority are returned in insertion order.
    """

    def __init__(self, transactions: Transactions, name: str, item: Any) -> None:
        super().__init__(transactions, name, tuple[float, item], item)
        # The items, by sequence number. Only the order of these numbers matters: they are not rolled back, and
        # restoring a snapshot renumbers them.
        self._items: dict[int, _Item] = {}
        self._arrivals = 0
        # A heap of (priority, sequence number). Entries whose number is not in `_items` are stale, and are discarded
        # when they reach the top. A rollback therefore does not have to search the heap.
        self._heap: list[tuple[float, int]] = []

    def __repr__(self) -> str:
        return f"PriorityQueue({list(self)!r})"

    def __len__(self) -> int:
        with self._lock:
            return len(self._items)

    def __contains__(self, item: object) -> bool:
        with self._lock:
            return item in self._items.values()

    def __iter__(self) -> Iterator[_Item]:
        """Iterate over a copy, in the order in which `get` would return the items."""
        with self._lock:
            return (item for _, item in _drain(self._heap.copy(), self._items.copy()))

    def put(self, item: _Item, priority: float = 0.0) -> None:
        """Add an item."""
        with self._lock:
            self._change()
            item = self._codec.keep(item)
            if priority != priority:
                raise ValueError(f"{self.name}: the priority must be a number, not NaN")

            self._arrivals += 1
            entry = (float(priority), self._arrivals)
            self._record("put", entry[0], self._codec.wire(item))
            self._undo_log.append((self._items.pop, self._arrivals, None))
            self._insert(entry, item)

    def _insert(self, entry: tuple[float, int], item: _Item) -> None:
        heapq.heappush(self._heap, entry)
        self._items[entry[1]] = item

    def _remove(self) -> _Item:
        with self._lock:
            self._change()
            item = self.peek()
            self._record("get")
            self._undo_log.append((self._insert, self._heap[0], item))
            del self._items[heapq.heappop(self._heap)[1]]
            return item

    def peek(self) -> _Item:
        """Return the next item without removing it. Raises IndexError if the queue is empty."""
        with self._lock:
            self._require_items()
            while self._heap[0][1] not in self._items:
                heapq.heappop(self._heap)
            return self._items[self._heap[0][1]]

    def _undo(self) -> None:
        super()._undo()
        self._compact()

    def _commit(self) -> None:
        self._compact()
        super()._commit()

    def _compact(self) -> None:
        if len(self._heap) > 2 * len(self._items) + MIN_GARBAGE:
            heap = [entry for entry in self._heap if entry[1] in self._items]
            heapq.heapify(heap)
            self._heap = heap

    def _capture(self) -> Iterable[bytes]:
        return self._encode_parts(_drain(self._heap.copy(), self._items.copy()))

    def _restore(self, parts: Iterable[bytes]) -> None:
        heap, items = [], {}
        for number, (priority, item) in enumerate(self._decode_parts(parts)):
            heap.append((priority, number))  # The snapshot is sorted, and a sorted list is a heap.
            items[number] = item

        self._heap, self._items, self._arrivals = heap, items, len(items)
        self._notify({None: None})


def _drain(heap: list[tuple[float, int]], items: dict[int, _Item]) -> Iterator[tuple[float, _Item]]:
    """Remove and yield each item with its priority. Unlike `sorted`, this lets other threads run between items."""
    while items:
        priority, number = heapq.heappop(heap)
        if number in items:
            yield priority, items.pop(number)
