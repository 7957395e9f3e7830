"""`Queue` and `PriorityQueue`. Their consumers are in `_claim`."""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Iterator
from operator import itemgetter
from typing import Any

from .._native import View
from ..errors import Rejected, SchemaError, StaleTokenError
from . import _claims, _leases
from ._claim import PIECE_BYTES, Claim, Delivery, get_item
from ._claims import CLAIMS, Claimed
from ._field import Home
from ._holding import Lessee
from ._sequences import SequenceField
from ._steps import Blocking, Steps, run_blocking
from ._values import Codec, encode

_NOW: Any = object()


class _Queue[Item](SequenceField[Any]):
    """Base class for both queues."""

    _commands = ("claim_next", "end_claim", "give_back", "take")
    _waiting_commands = ("claim_next",)
    _queries = ("piece", "filled")
    _core: Lessee

    def __init__(self, home: Home, name: str, stored: Any, item: Any) -> None:
        super().__init__(home, name, stored)
        self._item_codec: Codec[Item] = Codec(item, name)
        self._contents["claim_next"] = self._item_codec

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
        return self._decode(self._encoded_at(self._reading().view, 0))

    def _decode(self, stored: bytes) -> Item:
        raise NotImplementedError

    def get(self, *, timeout: float | None = _NOW) -> Item:
        """Remove and return the next item. In a command, an empty queue raises IndexError.

        Outside a command, you must pass a `timeout` in seconds, or None for no limit. The call then blocks until an
        item is available. It raises `AbortedError` if no item arrives in time, and `SchemaError` if this release cannot
        represent the item. After any of its errors, the item is still in the queue or returns to it.

        An item that has been returned is lost if this process dies before it has dealt with it, and is delivered again
        if the process dies or is cut off at that very moment. `claim` and `finish` prevent both.
        """
        if timeout is _NOW:
            self._scopes.in_command(f"`{self.name}.get` needs a `timeout` here. Without one, it works")
            view, item = self._writing(), self.peek()
            _claims.pop(view, self.name)
            return item
        return run_blocking(get_item(Blocking(self._core), self.claim, timeout))

    async def get_async(self, *, timeout: float | None = None) -> Item:
        """Async version of `get`, for use outside commands. If the task is canceled, the item stays in the queue."""
        return await get_item(Steps(self._core), self.claim, timeout)

    def claim(self, ttl: float = 10.0, *, timeout: float | None = None) -> Claim[Item]:
        """Take the next item for the duration of a `with` or `async with` block, which receives the `Claim`.

            with jobs.pending.claim() as claim:
                run(claim.item)

        The item is gone once the block ends normally, or a command has passed `claim.token` to `finish`. It returns to
        the front of the queue if the block raises an exception or this process dies.

        Args:
            ttl: After how many seconds the item returns if this process dies. The block can run for longer, because the
                claim is renewed in the background.
            timeout: How many seconds to wait for an item. Pass 0 to try only once.

        Raises:
            AbortedError: No item arrived in time.
            SchemaError: This release cannot represent the item, which stays in the queue.
            LockLostError: The claim was lost, so another consumer may have the item. An `async with` block is canceled
                when that happens, and a `with` block raises this at its end. That includes a claim that was finished
                through another object than this one.
        """
        return Claim(self._core, self.name, self._decode, ttl, timeout)

    def finish(self, token: int) -> Item:
        """End a claim from within a command, and return its item. The item is gone exactly if the command succeeds.

        Raises `StaleTokenError`, which rejects the command, if the claim has been lost.
        """
        view, lease = self._writing(), _leases.get(self._reading().view, token)
        claimed = self._claim_of(lease.owner) if lease and lease.ttl and lease.table == CLAIMS + self.name else None
        if lease is None or claimed is None:
            raise StaleTokenError(f"{self.name} no longer has a claim with token {token}")

        item = self._decode(claimed.stored)
        self._remove_claim(view, lease.owner, claimed)
        self._reading().finished += (token,)
        return item

    def claimed(self) -> dict[int, Item]:
        """Return the claimed items by their token, oldest first. They do not count toward the queue's length."""
        return {each.token: self._decode(each.stored) for each in _claims.every(self._reading().view, self.name)}

    # ---- The commands and queries of consumers ----

    def _claim_of(self, owner: int) -> Claimed | None:
        return _claims.get(self._reading().view, self.name, owner)

    def _remove_claim(self, view: View, owner: int, claimed: Claimed) -> None:
        view.end_lease(claimed.token)
        _claims.remove(view, self.name, owner)

    def apply_claim_next(self, owner: int, seconds: float) -> Delivery:
        """Wait for an item, and claim it."""
        _leases.require_ttl(seconds)
        view, stamp = self._writing(), self._stamp()
        if not view.count(self.name):  # Ticks do this too, but they are paused after a recovery.
            _leases.end_expired(view, stamp[1], self._scopes.has_own_clock)
            self.answer_filled()
        if self._claim_of(owner) is not None:
            raise Rejected(f"owner {owner} already has a claim in {self.name}")

        item = _claims.pop(view, self.name)
        stored, deliveries = item.stored, item.deliveries + 1
        with contextlib.suppress(SchemaError):
            # Encoding it again fills in the recorded defaults, which a client does not know.
            stored = self._codec.complete(stored)
        _claims.add(view, self.name, owner, Claimed(stored, item.priority, deliveries, stamp[0]))
        _leases.grant(view, stamp, stamp[0], CLAIMS + self.name, owner, seconds)
        return stamp[0], deliveries, len(stored), stored[:PIECE_BYTES]

    def answer_piece(self, owner: int, offset: int) -> bytes:
        """Return a part of a claimed item that is too large for a result, or nothing if the claim has been lost."""
        claimed = self._claim_of(owner)
        return b"" if claimed is None else claimed.stored[offset : offset + PIECE_BYTES]

    def apply_end_claim(self, owner: int) -> bool:
        """Discard a claimed item. Return whether `owner` still had it."""
        if (claimed := self._claim_of(owner)) is not None:
            self._remove_claim(self._writing(), owner, claimed)
        return claimed is not None

    def apply_give_back(self, owner: int, was_delivered: bool) -> bool:
        """Return a claimed item to the queue. Return whether `owner` still had it."""
        if (claimed := self._claim_of(owner)) is not None:
            self._remove_claim(view := self._writing(), owner, claimed)
            deliveries = claimed.deliveries - (not was_delivered)
            _claims.push_back(view, self.name, Claimed(claimed.stored, claimed.priority, deliveries))
        return claimed is not None

    # The clients of 1.0.0-rc.2 call the following two themselves.

    def apply_take(self) -> list[bytes]:
        """Remove the next item, unless another consumer has emptied the queue."""
        if not len(self):
            return []
        return [encode(self._item_codec.pack(self.get(), self._codec.packing._replace(omits_added=True)))]

    def answer_filled(self) -> None:
        """Wait until there is an item."""
        if not len(self):
            self.wait_for_change()


class Queue[Item](_Queue[Item]):
    """A replicated first-in, first-out queue.

        class Jobs(Replicated):
            pending: Queue[str]

            @command
            def submit(self, job: str) -> None:
                self.pending.put(job)

        with jobs.pending.claim() as claim:  # blocks until an item is available
            print(claim.item)

    `len` and iteration leave out the items that are claimed.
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

    def clear(self) -> None:
        """Remove all items that are not claimed."""
        _claims.clear(self._writing(), self.name)

    def _decode(self, stored: bytes) -> Item:
        item: Item = self._codec.decode(stored)
        return item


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
        stored = self._codec.encode((float(priority), item))
        _claims.append_with_priority(view, self.name, _claims.sortable(float(priority)), stored)

    def _decode(self, stored: bytes) -> Item:
        item: Item = self._codec.decode(stored)[1]
        return item
