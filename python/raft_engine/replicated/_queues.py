"""`Queue` and `PriorityQueue`."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import struct
from collections import deque
from collections.abc import Iterator
from operator import itemgetter
from typing import TYPE_CHECKING, Any

from .._edge.deadline import Deadline
from .._native import View
from ..errors import SchemaError
from ._field import Home
from ._sequences import SequenceField
from ._values import Codec, encode, split

if TYPE_CHECKING:
    from ._command import BoundCommand
    from ._query import BoundQuery

_NOW: Any = object()
# The minimum timeout for dequeuing an item once a caller has seen it. A shorter timeout would often leave the outcome
# unknown.
_MIN_TAKE_SECONDS = 5.0


class _Queue[Item](SequenceField[Any]):
    """Base class for both queues. A consumer waits for an item with a query, then removes it with a command."""

    _commands = ("take", "take_readable")
    _queries = ("filled",)
    take_readable: BoundCommand[..., tuple[bool, bytes]]
    filled: BoundQuery[..., None]

    def __init__(self, home: Home, name: str, stored: Any, item: Any) -> None:
        super().__init__(home, name, stored)
        self._item_codec: Codec[Item] = Codec(item, name)
        self._contents["take_readable"] = self._item_codec

    def __iter__(self) -> Iterator[Item]:
        raise NotImplementedError

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self._local(lambda: list(self))!r})"

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, (list, deque, _Queue)):
            return NotImplemented
        with self._consistent():
            return len(self) == len(other) and list(self) == list(other)

    def peek(self) -> Item:
        """Return the next item without removing it. Raises IndexError if the queue is empty."""
        raise NotImplementedError

    def _encoded_head(self, view: View) -> bytes:
        raise NotImplementedError

    def _remove_head(self, view: View) -> None:
        raise NotImplementedError

    def get(self, *, timeout: float | None = _NOW) -> Item:
        """Remove and return the next item. In a command, an empty queue raises IndexError.

        Outside a command, you must pass a `timeout` in seconds, or None for no limit. The call then blocks until an
        item is available and removes it with a built-in command. It raises `AbortedError` if no item arrives in time,
        and `SchemaError` if this release cannot represent the item, which then stays in the queue.

        After an `UnknownOutcomeError`, or if this process dies, the item may have been removed and lost. To prevent
        that, write a command that moves the item to a `Dict`.
        """
        if timeout is _NOW:
            self._scopes.in_command(f"`{self.name}.get` needs a `timeout` here. Without one, it works")
            view, item = self._writing(), self.peek()
            self._remove_head(view)
            return item

        self._scopes.refuse_wait(f"{self.name}.get")
        deadline, proof = Deadline(timeout), self._fingerprint
        while True:
            self.filled(timeout=deadline.left())
            is_removed, encoded = self.take_readable(proof, timeout=_take_timeout(deadline))
            if encoded:
                item, proof = self._item_codec.decode(encoded), _hash(encoded)
                if is_removed:
                    return item

    async def get_async(self, *, timeout: float | None = None) -> Item:
        """Async version of `get`, for use outside commands. Canceling the task can also lose an item."""
        deadline, proof = Deadline(timeout), self._fingerprint
        while True:
            await self.filled.aio(timeout=deadline.left())
            is_removed, encoded = await self.take_readable.aio(proof, timeout=_take_timeout(deadline))
            if encoded:
                item, proof = self._item_codec.decode(encoded), _hash(encoded)
                if is_removed:
                    return item

    @functools.cached_property
    def _fingerprint(self) -> bytes:
        """Is equal in two releases only if they can represent the same items."""
        return _hash(self._item_codec.outline())

    def apply_take_readable(self, proof: bytes) -> tuple[bool, bytes]:
        """Return the next item, if any, and whether it was removed.

        It is removed if the consumer can decode it. The proof of that is either the fingerprint of the same type as the
        leader's, or the hash of the item itself, which the consumer has received from an earlier call.
        """
        if not len(self):
            return False, b""

        view = self._writing()
        encoded, proofs = self._encoded_head(view), []
        with contextlib.suppress(SchemaError):
            # Encoding it again fills in the recorded defaults, which a client does not know.
            encoded, proofs = self._item_codec.encode(self.peek()), [self._fingerprint]

        is_readable = proof in proofs or proof == _hash(encoded)
        if is_readable:
            self._remove_head(view)
        return is_readable, encoded

    def apply_take(self) -> list[bytes]:
        """Remove the next item for a client of 1.0.0-rc.2, unless another consumer has emptied the queue."""
        if not len(self):
            return []
        return [encode(self._item_codec.pack(self.get(), self._codec.packing._replace(omits_added=True)))]

    def answer_filled(self) -> None:
        """Wait until there is an item."""
        if not len(self):
            self.wait_for_change()


def _hash(data: bytes) -> bytes:
    return hashlib.blake2b(data, digest_size=16).digest()


def _take_timeout(deadline: Deadline) -> float | None:
    left = deadline.left()
    return None if left is None else max(left, _MIN_TAKE_SECONDS)


class Queue[Item](_Queue[Item]):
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

    def __init__(self, home: Home, name: str, item: Any) -> None:
        super().__init__(home, name, item, item)

    def __iter__(self) -> Iterator[Item]:
        return self._items()

    def put(self, item: Item) -> None:
        """Add an item at the end."""
        view = self._writing()
        count = view.count(self.name)
        view.splice(self.name, count, count, [self._codec.encode(item)])

    def peek(self) -> Item:
        """Return the first item without removing it. Raises IndexError if the queue is empty."""
        item: Item = self._codec.decode(self._encoded_head(self._reading().view))
        return item

    def clear(self) -> None:
        """Remove all items."""
        self._writing().clear(self.name)

    def _encoded_head(self, view: View) -> bytes:
        return self._encoded_at(view, 0)

    def _remove_head(self, view: View) -> None:
        view.splice(self.name, 0, 1, [])


class PriorityQueue[Item](_Queue[Item]):
    """A replicated priority queue.

        class Jobs(Replicated):
            pending: PriorityQueue[str]

            @command
            def submit(self, job: str, urgent: bool) -> None:
                self.pending.put(job, priority=0 if urgent else 1)

    `get` returns the item with the lowest priority value. Items with equal priority are returned in insertion order.
    """

    def __init__(self, home: Home, name: str, item: Any) -> None:
        super().__init__(home, name, tuple[float, item], item)

    def __iter__(self) -> Iterator[Item]:
        """Iterate in the order in which `get` would return the items."""
        return map(itemgetter(1), self._items())

    def put(self, item: Item, priority: float = 0.0) -> None:
        """Add an item."""
        view = self._writing()
        if priority != priority:
            raise ValueError(f"{self.name}: the priority must be a number, not NaN")
        self._insert(view, float(priority), self._codec.encode((float(priority), item)))

    def _insert(self, view: View, priority: float, encoded: bytes) -> None:
        """Store an encoded pair of priority and item, under the priority and the next number for that priority."""
        prefix = _sortable(priority)
        before = view.rank(self.name, prefix + b"\xff" * 8)
        last = view.at(self.name, before - 1) if before else None
        number = int.from_bytes(last[0][8:]) + 1 if last is not None and last[0].startswith(prefix) else 0
        view.put_sorted(self.name, prefix + number.to_bytes(8), encoded)

    def peek(self) -> Item:
        """Return the next item without removing it. Raises IndexError if the queue is empty."""
        item: Item = self._codec.decode(self._encoded_at(self._reading().view, 0))[1]
        return item

    def _encoded_head(self, view: View) -> bytes:
        return bytes(split(self._encoded_at(view, 0))[1])

    def _remove_head(self, view: View) -> None:
        for key, _ in filter(None, [view.at(self.name, 0)]):
            view.remove(self.name, key)


def _sortable(number: float) -> bytes:
    """Return eight bytes that sort like the number."""
    bits = int.from_bytes(struct.pack(">d", number + 0.0))  # The addition turns -0.0 into 0.0.
    return (bits ^ ((1 << 64) - 1 if bits >> 63 else 1 << 63)).to_bytes(8)
