"""Fields with a single value: plain attributes, and `Counter`."""

from __future__ import annotations

import operator
from collections.abc import Callable
from typing import Any, cast

from ._field import Field, Home
from ._keys import ONLY_KEY
from ._values import Codec


class Value[Stored](Field[Stored]):
    """The field that backs a plain attribute, such as `total: int = 0`. Its table is empty until it is written."""

    def __init__(self, home: Home, name: str, kind: Any, initial: Stored) -> None:
        super().__init__(home, name, value=kind)
        self._codec: Codec[Stored] = self._codecs["value"]
        self._initial = self._codec.encode(initial)
        self._last: tuple[bytes, object, Stored] | None = None  # Saves decoding a large value for every use.

    def read(self) -> Stored:
        """Return the value."""
        scope, last = self._reading(), self._last
        encoded = scope.view.get(self.name, ONLY_KEY) or scope.fit.merged.fields[self.name].initial
        if last is None or last[0] != encoded or last[1] is not scope.fit:
            last = encoded, scope.fit, self._codec.decode(encoded)
            if not self._codec.has_json:  # `heapq` could change a shared list for all later reads.
                self._last = last
        return last[2]

    def write(self, value: Stored) -> None:
        """Replace the value."""
        self._writing().put(self.name, ONLY_KEY, self._codec.encode(value))

    def _is_change(self, old: bytes | None, new: bytes | None) -> bool:
        return (old or self._initial) != (new or self._initial)

    def _seen(self, key: bytes, old: bytes | None, new: bytes | None) -> Stored:
        return self._local(self.read)


class Counter(Value[int]):
    """A replicated integer counter that starts at 0.

        class Site(Replicated):
            visits: Counter

            @command
            def visit(self) -> int:
                return self.visits.add()

    A counter compares like its value, and is false if that is 0. `watch` yields the value after each change.
    """

    def __init__(self, home: Home, name: str) -> None:
        super().__init__(home, name, int, 0)

    def __repr__(self) -> str:
        return f"Counter({self._local(self.read)})"

    @property
    def value(self) -> int:
        """The current value."""
        return self.read()

    def __int__(self) -> int:
        return self.read()

    def __bool__(self) -> bool:
        return self.read() != 0

    def __eq__(self, other: object) -> bool:
        return self._compare(operator.eq, cast(float, other))

    def __lt__(self, other: float | Counter) -> bool:
        return self._compare(operator.lt, other)

    def __le__(self, other: float | Counter) -> bool:
        return self._compare(operator.le, other)

    def __gt__(self, other: float | Counter) -> bool:
        return self._compare(operator.gt, other)

    def __ge__(self, other: float | Counter) -> bool:
        return self._compare(operator.ge, other)

    def _compare(self, compare: Callable[[int, float], bool], other: float | Counter) -> bool:
        with self._consistent():
            return compare(self.read(), other.read() if isinstance(other, Counter) else other)

    def add(self, count: int = 1) -> int:
        """Add `count`, which may be negative, and return the new value."""
        self._writing()
        self.write(total := self.read() + count)
        return total

    def set(self, value: int) -> None:
        """Set the counter to `value`."""
        self.write(value)
