"""`SortedDict`. Its table maps the sortable encoding of each key to the MessagePack array `[key, value]`."""

from __future__ import annotations

import contextlib
import operator
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any

import msgspec

from .._native import View
from ..errors import Rejected, SchemaError
from ._field import Home
from ._tables import MappingField
from ._values import Description, Sortable, encode, order_of, unpack_described, write_prefix
from ._watch import ObsoleteChangeError

_PAIR = b"\x92"  # The header of an array with two items.
_split_entry = msgspec.msgpack.Decoder(tuple[msgspec.Raw, msgspec.Raw]).decode
_split_entries = msgspec.msgpack.Decoder(list[tuple[msgspec.Raw, msgspec.Raw]]).decode


class SortedDict[Key, Value](MappingField[Key, Value]):
    """A replicated dict that iterates in the order of its keys, and can read any range of them in logarithmic time.

        class Shop(Replicated):
            orders: SortedDict[tuple[str, int], Order]  # By customer and order number.

            @query
            def page(self, customer: str, after: tuple[str, int] | None) -> list[tuple[tuple[str, int], Order]]:
                return list(self.orders.range(prefix=(customer,), after=after, limit=50))

    Keys sort as they do in Python. They can be numbers, strings, bytes, UUIDs, dates, times, members of an `IntEnum` or
    a `StrEnum`, and tuples, named tuples or dataclasses with `order=True` of these. Otherwise, it behaves like `Dict`.
    """

    def __init__(self, home: Home, name: str, key: Any, value: Any) -> None:
        super().__init__(home, name, key, value)
        self._decode_value = self._value_in
        try:
            self._write_key, self._key_layout = order_of(self._key_codec.shape)
        except TypeError as error:
            raise TypeError(f"{name}: the keys of a SortedDict need a total order, but {error}") from None

    def __setitem__(self, key: Key, value: Value) -> None:
        view = self._writing()
        encoded_value, encoded_key = self._values.encode(value), self._key_codec.encode(key)
        sortable = self._sortable(key)
        if (existing := view.get(self.name, bytes(sortable))) is not None:
            encoded_key = bytes(_split_entry(existing)[0])  # As in a built-in dict, 1.0 does not replace 1.
        else:
            self._refuse_incomparable(view, sortable)
        view.put_sorted(self.name, bytes(sortable), _PAIR + encoded_key + encoded_value)

    def range(
        self,
        start: Any = None,
        stop: Any = None,
        *,
        prefix: Any = None,
        after: Any = None,
        reverse: bool = False,
        limit: int | None = None,
    ) -> Iterator[tuple[Key, Value]]:
        """Iterate over the (key, value) pairs that meet all the given conditions, as they are at the time of the call.

        The bounds need not be keys. They compare as in Python, so `("a",)` comes before every `("a", number)`.

        Args:
            start: The lowest key to include, whatever the direction.
            stop: The lowest key that is too high to include.
            prefix: The first items of a tuple key, or the beginning of a string or bytes key.
            after: The last key of the previous page. Iteration continues beyond it, even if it has been removed.
            reverse: Whether to begin with the highest key.
            limit: The maximum number of pairs.
        """
        if limit is not None and operator.index(limit) < 0:
            raise ValueError(f"{self.name}: the limit must not be negative, but is {limit}")

        table = self._table()
        lower, upper = [b""], []
        if start is not None:
            lower.append(self._bound(table, start))
        if stop is not None:
            upper.append(self._bound(table, stop))
        if after is not None and reverse:
            upper.append(self._bound(table, after))
        elif after is not None:
            lower.append(self._bound(table, after) + b"\0")
        if prefix is not None:
            lower.append(beginning := self._bound(table, prefix, is_prefix=True))
            if stem := beginning.rstrip(b"\xff"):
                upper.append(stem[:-1] + bytes([stem[-1] + 1]))

        end = table.rank(self.name, min(upper)) if upper else table.count(self.name)
        positions = range(table.rank(self.name, max(lower)), end)[:: -1 if reverse else 1][:limit]
        return chain.from_iterable(self._pages(table.values, self._decode_pairs, positions))

    # ---- Keys ----

    def _sortable(self, key: Any, is_prefix: bool = False) -> Sortable:
        """Encode a key or a bound. Raises TypeError if it cannot be compared with the keys, and ValueError for NaN."""
        sortable = Sortable()
        try:
            if is_prefix:
                write_prefix(sortable, self._write_key, key)
            else:
                self._write_key(sortable, key)
            return sortable
        except ValueError as error:
            raise ValueError(f"{self.name}: {error}") from None
        except TypeError as error:
            problem = TypeError(f"{self.name}: {error}")

        if not is_prefix:
            with contextlib.suppress(TypeError, Rejected):  # A key from `old` has stand-ins for its classes.
                converted = self._key_codec.decode(self._key_codec.encode(key))
                self._write_key(sortable := Sortable(), converted)
                return sortable
        raise problem

    def _bound(self, view: View, bound: object, is_prefix: bool = False) -> bytes:
        sortable = self._sortable(bound, is_prefix)
        self._refuse_incomparable(view, sortable)
        return bytes(sortable)

    def _refuse_incomparable(self, view: View, sortable: Sortable) -> None:
        for prefix in sortable.incomparable_prefixes():
            entry = view.at(self.name, view.rank(self.name, prefix))
            if entry is not None and entry[0].startswith(prefix):
                raise TypeError(
                    f"{self.name}: cannot compare offset-naive and offset-aware times: give all of them a time zone"
                )

    def _for_lookup(self, view: View, key: object, in_command: bool) -> bytes | None:
        hash(key)  # Like a built-in dict, refuse a mutable key.
        try:
            return bytes(self._sortable(key))
        except TypeError, ValueError:
            return None

    def _awaited_key(self, key: Any) -> bytes:
        try:
            return bytes(self._sortable(key))
        except TypeError, ValueError:
            return b""

    def _indistinguishable(self) -> Exception:
        return _equal_keys(self.name)

    # ---- Entries ----

    def _value_in(self, entry: bytes) -> Value:
        return self._values.decode(bytes(_split_entry(entry)[1]))

    def _decode_keys(self, array: bytes, reverse: bool) -> Iterable[Key]:
        return self._key_codec.decode_many(encode([key for key, _ in _split_entries(array)]), reverse)

    def _decode_values(self, array: bytes, reverse: bool) -> Iterable[Value]:
        return self._values.decode_many(encode([value for _, value in _split_entries(array)]), reverse)

    def _decode_pairs(self, array: bytes, reverse: bool) -> Iterable[tuple[Key, Value]]:
        keys, values = map(encode, zip(*_split_entries(array)))
        return zip(self._key_codec.decode_many(keys, reverse), self._values.decode_many(values, reverse))

    def _each_key(self, table: View, reverse: bool = False) -> Iterator[Key]:
        return self._iterate(table, View.values, self._decode_keys, reverse)

    def _each_value(self, table: View, reverse: bool = False) -> Iterator[Value]:
        return self._iterate(table, View.values, self._decode_values, reverse)

    def _pairs(self, reverse: bool = False) -> Iterator[tuple[Key, Value]]:
        return self.range(reverse=reverse)

    def _changed_key(self, key: bytes, old: bytes | None, new: bytes | None) -> Key:
        if new is not None:
            return self._key_codec.decode(bytes(_split_entry(new)[0]))

        with contextlib.suppress(SchemaError, msgspec.DecodeError, ValueError):
            removed = self._key_codec.decode(bytes(_split_entry(old or b"")[0]))
            if bytes(self._sortable(removed)) == key:
                return removed
        raise ObsoleteChangeError


def previous_entries(name: str, types: dict[str, Description], view: View) -> frozendict[Any, Any]:
    """Return the contents of a `SortedDict` for a migration, in the order of the keys."""
    entries = msgspec.msgpack.decode(view.values(name, 0, view.count(name)))
    contents = frozendict(
        (unpack_described(types["key"], key), unpack_described(types["value"], value)) for key, value in entries
    )
    if len(contents) != len(entries):
        raise _equal_keys(name)
    return contents


def _equal_keys(name: str) -> ValueError:
    return ValueError(
        f"`{name}` has keys that a built-in dict cannot tell apart, because they are the same local time before and "
        "after the clocks go back. Use `items()`, or convert the keys to UTC in a command"
    )
