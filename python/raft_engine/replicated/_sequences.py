"""`List`, and the base class that it shares with the queues."""

from __future__ import annotations

import operator
import sys
from collections.abc import Iterable, Iterator, MutableSequence
from itertools import chain
from typing import Any, SupportsIndex

from .._native import View
from ._field import Field, Home
from ._missing import MissingIndexError, MissingValueError
from ._values import Codec, split


class SequenceField[Item](Field[int]):
    """An ordered collection. `watch` yields the number of items after each change."""

    def __init__(self, home: Home, name: str, item: Any) -> None:
        super().__init__(home, name, item=item)
        self._codec: Codec[Item] = self._codecs["item"]

    def __len__(self) -> int:
        return self._reading().view.count(self.name)

    def _items(self, part: slice = slice(None)) -> Iterator[Item]:
        """Iterate over a slice of the stored items."""
        table = self._table()
        positions = range(table.count(self.name))[part]
        if abs(positions.step) == 1:
            return chain.from_iterable(self._pages(table.values, self._codec.decode_many, positions))
        return (self._codec.decode(self._encoded_at(table, position)) for position in positions)

    def _encoded_at(self, view: View, position: int) -> bytes:
        entry = view.at(self.name, position)
        if entry is None:
            raise MissingIndexError(f"{self.name} is empty")
        return entry[1]

    def _is_change(self, old: bytes | None, new: bytes | None) -> bool:
        return True

    def _seen(self, key: bytes, old: bytes | None, new: bytes | None) -> int:
        return self._local(self.__len__)


class List[Item](SequenceField[Item], MutableSequence[Item]):
    """A replicated list.

        class Chat(Replicated):
            messages: List[str]

            @command
            def post(self, text: str) -> None:
                self.messages.append(text)

    A loop sees the contents as they were when it started, so its body may modify the list. An out-of-range index raises
    IndexError, and `remove` raises ValueError if the item is missing. A command that does not catch these errors is
    rejected.
    """

    def __repr__(self) -> str:
        return f"List({self._local(self.copy)!r})"

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, (list, List)):
            return NotImplemented
        with self._consistent():
            return len(self) == len(other) and self.copy() == list(other)

    def __iter__(self) -> Iterator[Item]:
        return self._items()

    def __reversed__(self) -> Iterator[Item]:
        return self._items(slice(None, None, -1))

    def __getitem__(self, index: Any) -> Any:
        """Return an item, or a plain list of the items in a slice."""
        if isinstance(index, slice):
            return list(self._items(index))
        view = self._reading().view
        return self._codec.decode(self._encoded_at(view, self._position(view, index)))

    def index(self, value: Any, start: int = 0, stop: int = sys.maxsize) -> int:
        """Return the index of the first item equal to `value`. Raises ValueError if there is none."""
        with self._consistent():
            for position, item in zip(range(len(self))[start:stop], self._items(slice(start, stop))):
                if item == value:
                    return position
        raise MissingValueError(f"{self.name} does not contain {value!r}")

    def copy(self) -> list[Item]:
        """Return a copy as a plain list."""
        return list(self._items())

    def _position(self, view: View, index: SupportsIndex) -> int:
        position, count = operator.index(index), view.count(self.name)
        if not -count <= position < count:
            raise MissingIndexError(f"{self.name} has {count} items, so index {position} is out of range")
        return position % count

    # ---- Modifications ----

    def __setitem__(self, index: Any, value: Any) -> None:
        view = self._writing()
        if not isinstance(index, slice):
            position = self._position(view, index)
            view.splice(self.name, position, position + 1, [self._codec.encode(value)])
            return

        items = [self._codec.encode(item) for item in value]
        positions = range(len(self))[index]
        if positions.step == 1:
            view.splice(self.name, positions.start, positions.start + len(positions), items)
            return

        if len(items) != len(positions):
            raise ValueError(f"{self.name}: cannot assign {len(items)} items to a slice of {len(positions)}")
        for position, item in zip(positions, items):
            view.splice(self.name, position, position + 1, [item])

    def __delitem__(self, index: Any) -> None:
        view = self._writing()
        if not isinstance(index, slice):
            position = self._position(view, index)
            view.splice(self.name, position, position + 1, [])
            return

        if positions := range(len(self))[index]:
            first, last = sorted((positions[0], positions[-1]))
            remaining = [] if abs(positions.step) == 1 else self._encoded(view, first, last + 1)
            del remaining[:: abs(positions.step)]
            view.splice(self.name, first, last + 1, remaining)

    def _encoded(self, view: View, start: int, stop: int) -> list[bytes]:
        return list(map(bytes, split(view.values(self.name, start, stop))))

    def insert(self, index: int, value: Item) -> None:
        """Insert an item before the item at `index`."""
        self[index:index] = (value,)

    def append(self, value: Item) -> None:
        """Add an item at the end."""
        view = self._writing()
        count = view.count(self.name)
        view.splice(self.name, count, count, [self._codec.encode(value)])

    def clear(self) -> None:
        """Remove all items."""
        del self[:]

    def replace(self, items: Iterable[Item]) -> None:
        """Replace all items."""
        self[:] = items

    def reverse(self) -> None:
        """Reverse the order of the items."""
        view = self._writing()
        view.splice(self.name, 0, len(self), self._encoded(view, 0, len(self))[::-1])

    def sort(self, *, key: Any = None, reverse: bool = False) -> None:
        """Sort the items."""
        self._writing()
        self[:] = sorted(self, key=key, reverse=reverse)
