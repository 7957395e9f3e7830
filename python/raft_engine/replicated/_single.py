"""Fields with a single value: plain attributes, and `Counter`."""

from __future__ import annotations

import functools
from collections.abc import Iterable, Mapping
from typing import Any, Generic, TypeVar

from ._field import Field, Transactions
from ._values import Codec

_Value = TypeVar("_Value")

_UNWRITTEN: Any = object()


class Value(Field[_Value], Generic[_Value]):
    """The field that backs a plain attribute, such as `total: int = 0`."""

    def __init__(self, transactions: Transactions, name: str, kind: Any, default: _Value) -> None:
        super().__init__(transactions, name, kind)
        self._codec: Codec[_Value] = self._codec_of(kind)
        self._default = self._codec.keep(default)
        # Both are `_UNWRITTEN` until a command writes the attribute. From then on, snapshots store the value even if it
        # equals the default, so that editing the default in the class cannot change it.
        self._value: _Value = _UNWRITTEN
        self._committed: _Value = _UNWRITTEN

    def read(self) -> _Value:
        """Return the value."""
        with self._lock:
            return self._default if self._value is _UNWRITTEN else self._value

    def write(self, value: _Value) -> None:
        """Replace the value."""
        with self._lock:
            self._change()
            self._value = self._codec.keep(value)

    def _writes(self) -> list[tuple[Any, ...]]:
        return [] if self._value is _UNWRITTEN else [(self.name, "write", self._codec.wire(self._value))]

    def _commit(self) -> None:
        if self.read() != (self._default if self._committed is _UNWRITTEN else self._committed):
            super()._commit()
        self._committed = self._value

    def _undo(self) -> None:
        self._value = self._committed

    def _watch_values(self, before: Mapping[Any, Any]) -> Iterable[_Value]:
        return (self.read(),)

    def _capture(self) -> Iterable[bytes]:
        return self._encode_parts(() if self._value is _UNWRITTEN else (self._value,))

    def _restore(self, parts: Iterable[bytes]) -> None:
        self._value = self._committed = next(self._decode_parts(parts), _UNWRITTEN)
        self._notify({None: None})


@functools.total_ordering
class Counter(Value[int]):
    """A replicated integer counter that starts at 0.

        class Site(Replicated):
            visits: Counter

            @command
            def visit(self) -> int:
                return self.visits.add()

    A counter compares like its value, and is false if that is 0. `watch` yields the value after each change.
    """

    def __init__(self, transactions: Transactions, name: str) -> None:
        super().__init__(transactions, name, int, 0)

    def __repr__(self) -> str:
        return f"Counter({self.value})"

    @property
    def value(self) -> int:
        """The current value."""
        return self.read()

    def __int__(self) -> int:
        return self.read()

    def __bool__(self) -> bool:
        return self.read() != 0

    def __eq__(self, other: object) -> bool:
        return self.read() == other

    def __lt__(self, other: float | Counter) -> bool:
        return self.read() < (other.read() if isinstance(other, Counter) else other)

    def add(self, count: int = 1) -> int:
        """Add `count`, which may be negative, and return the new value."""
        with self._lock:
            self.write(self.read() + count)
            return self.read()

    def set(self, value: int) -> None:
        """Set the counter to `value`."""
        self.write(value)
