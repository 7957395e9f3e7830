"""The tables of a queue: its items, the claimed ones, and how often the returned ones have been delivered.

These functions need no field, because a claim can expire under a release that does not declare its queue.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator

import msgspec

from .._native import View
from ._values import encode

CLAIMS = ".claims."
"""Precedes the name of a queue in that of the table of its claims, which are keyed by their owner."""

# Precedes it in that of a list with the deliveries of its first items. In a priority queue, they end the item's key.
_RETURNED = ".returned."

# New items of one priority count up from here, and returned ones count down.
_FIRST_NUMBER = 1 << 63


class Claimed(msgspec.Struct, frozen=True, array_like=True):
    """An item that has left its queue.

    Attributes:
        stored: Its value in the queue's table.
        priority: The start of its key in a priority queue, and otherwise empty.
        deliveries: How often it has been claimed.
        token: The claim's lease.
    """

    stored: bytes
    priority: bytes
    deliveries: int
    token: int = 0


_decode = msgspec.msgpack.Decoder(Claimed).decode


def sortable(priority: float) -> bytes:
    """Return eight bytes that sort like the number."""
    bits = int.from_bytes(struct.pack(">d", priority + 0.0))  # The addition turns -0.0 into 0.0.
    return (bits ^ ((1 << 64) - 1 if bits >> 63 else 1 << 63)).to_bytes(8)


def _number_at(view: View, queue: str, index: int, priority: bytes) -> int | None:
    entry = view.at(queue, index) if index >= 0 else None
    return int.from_bytes(entry[0][8:16]) if entry is not None and entry[0].startswith(priority) else None


def append_with_priority(view: View, queue: str, priority: bytes, stored: bytes) -> None:
    """Add an item after the others of its priority."""
    last = _number_at(view, queue, view.rank(queue, priority + b"\xff" * 8) - 1, priority)
    view.put_sorted(queue, priority + (_FIRST_NUMBER if last is None else last + 1).to_bytes(8), stored)


def pop(view: View, queue: str) -> Claimed:
    """Remove the first item, which must exist."""
    entry = view.at(queue, 0)
    assert entry is not None, "the caller has checked that the queue is not empty"
    key, stored = entry
    if key:
        view.remove(queue, key)
        return Claimed(stored, key[:8], int.from_bytes(key[16:]))

    view.splice(queue, 0, 1, [])
    if (returned := view.at(_RETURNED + queue, 0)) is None:
        return Claimed(stored, b"", 0)
    view.splice(_RETURNED + queue, 0, 1, [])
    return Claimed(stored, b"", int.from_bytes(returned[1]))


def push_back(view: View, queue: str, item: Claimed) -> None:
    """Return an item to the front of its queue, or of its priority."""
    deliveries = item.deliveries.to_bytes(8)
    if item.priority:
        first = _number_at(view, queue, view.rank(queue, item.priority), item.priority)
        number = _FIRST_NUMBER if first is None else first - 1
        view.put_sorted(queue, item.priority + number.to_bytes(8) + deliveries, item.stored)
    else:
        view.splice(queue, 0, 0, [item.stored])
        view.splice(_RETURNED + queue, 0, 0, [deliveries])


def clear(view: View, field: str) -> None:
    """Remove the contents of any field, except for claimed items."""
    view.clear(field)
    if view.count(_RETURNED + field):
        view.clear(_RETURNED + field)


def count_data(view: View, field: str) -> int:
    """Return the number of entries in any field, including the claimed items that may return to it."""
    return view.count(field) + view.count(CLAIMS + field)


def get(view: View, queue: str, owner: int) -> Claimed | None:
    """Return the item that `owner` has claimed."""
    encoded = view.get(CLAIMS + queue, encode(owner))
    return None if encoded is None else _decode(encoded)


def every(view: View, queue: str) -> Iterator[Claimed]:
    """Iterate over the claimed items, oldest first."""
    array = view.values(CLAIMS + queue, 0, view.count(CLAIMS + queue))
    return iter(msgspec.msgpack.decode(array, type=list[Claimed]))


def add(view: View, queue: str, owner: int, item: Claimed) -> None:
    """Record a claim."""
    view.put(CLAIMS + queue, encode(owner), encode(item))


def remove(view: View, queue: str, owner: int) -> None:
    """Undo `add`."""
    view.remove(CLAIMS + queue, encode(owner))
