"""`Dict` and `Set`. Both preserve insertion order, so iteration order is identical on every server."""

from __future__ import annotations

from collections.abc import ItemsView, Iterable, Iterator, KeysView, Mapping, MutableMapping, MutableSet, ValuesView
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from operator import itemgetter
from typing import Any, Generic, TypeVar, overload

from ._collection import MIN_GARBAGE, Collection, MissingKeyError
from ._field import Transactions
from ._ordered import ABSENT, OrderedMap
from ._values import Codec, encode

_Key = TypeVar("_Key")
_Value = TypeVar("_Value")
_Other = TypeVar("_Other")


@dataclass(frozen=True)
class Changed(Generic[_Key, _Value]):
    """A change reported by `Dict.watch` or `Set.watch`.

    Attributes:
        key: The key or set element.
        old: The previous value, or None if the key did not exist.
        new: The current value, or None if the key was removed.
    """

    key: _Key
    old: _Value | None
    new: _Value | None


class _Table(Collection[Changed[_Key, _Value]], Generic[_Key, _Value]):
    """An insertion-ordered mapping from keys to values."""

    _has_keys = True

    def __init__(self, transactions: Transactions, name: str, item: Any, key: Any, value: Any) -> None:
        super().__init__(transactions, name, item)
        self._keys: Codec[_Key] = self._codec_of(key)
        self._values: Codec[_Value] = self._codec_of(value)
        self._map: OrderedMap[_Key, _Value] = OrderedMap((), self._undo_log)
        self._forget_command()

    def _forget_command(self) -> None:
        self._before: dict[_Key, _Value] = {}  # The previous values of the keys that the running command changed.
        self._appended: dict[_Key, None] = {}  # The keys that it added at the end and has not removed, in order.
        self._has_removed = self._is_cleared = False
        self._places: dict[_Key, int] = {}  # See `_note_places`.

    def __len__(self) -> int:
        with self._lock:
            return len(self._map)

    def __contains__(self, key: object) -> bool:
        with self._lock:
            return key in self._map

    def __iter__(self) -> Iterator[_Key]:
        with self._lock:
            return self._map.keys()

    def _pairs(self, reverse: bool = False) -> Iterator[tuple[_Key, _Value]]:
        with self._lock:
            return self._map.pairs(reverse)

    # ---- Modifications ----

    def _put(self, key: _Key, value: _Value) -> None:
        """Set a key to a value that was already validated. Requires the lock, and a call to `_change`."""
        key, old = self._map.put(self._keys.keep(key), value)
        self._before.setdefault(key, old)
        if old is ABSENT:
            self._appended[key] = None
            if key in self._places:
                self._rebuild(sorted(self._map.pairs(), key=lambda pair: self._places[pair[0]]))
            elif self._places:
                self._places[key] = len(self._places)

    def _note_places(self) -> None:
        """Remember the order before a removal. In 1.0.0-rc.1, a key kept its place until the end of the command."""
        if self._transactions.replays_rc_1 and not self._places:
            self._places = {key: place for place, key in enumerate(self._map.keys())}

    def _remove(self, key: _Key) -> _Value:
        with self._lock:
            self._change()
            if key not in self._map:
                raise MissingKeyError(f"{self.name} does not contain {key!r}")

            self._note_places()
            key, old = self._map.remove(key)
            self._before.setdefault(key, old)
            self._appended.pop(key, None)
            self._has_removed = True

            # The limit is higher than at a commit, so a command only compacts after making many holes itself.
            # Otherwise, a series of commands that are rolled back could each pay for the same compaction.
            self._compact(holes_per_key=2)
            return old

    def _require_items(self) -> None:
        if not self._map:
            raise MissingKeyError(f"{self.name} is empty")

    def clear(self) -> None:
        """Remove everything."""
        with self._lock:
            self._change()
            self._note_places()
            for key, old in self._map.pairs():
                self._before.setdefault(key, old)
            self._appended, self._is_cleared = {}, True
            self._rebuild(())

    def _compact(self, holes_per_key: int) -> None:
        if self._map.holes() > holes_per_key * len(self._map) + MIN_GARBAGE:
            self._rebuild(self._map.pairs())

    def _rebuild(self, pairs: Iterable[tuple[_Key, _Value]]) -> None:
        self._undo_log.append((setattr, self, "_map", self._map))
        self._map = OrderedMap(pairs, self._undo_log)

    # ---- Transaction hooks ----

    def _writes(self) -> list[tuple[Any, ...]]:
        # Updates and removals have the same effect in any order, so they are sorted. A command may therefore make them
        # while it loops over a built-in set.
        writes: list[tuple[Any, ...]] = []
        name, get, wire_key, wire_value = self.name, self._map.get, self._keys.wire, self._values.wire
        if self._is_cleared:
            writes.append((name, "clear"))
        else:
            for key, old in self._before.items():
                if old is ABSENT or key in self._appended:
                    continue
                if (value := get(key, ABSENT)) is ABSENT:
                    writes.append((name, "remove", wire_key(key)))
                else:
                    writes.append((name, "update", wire_key(key), wire_value(value)))
            if len(writes) > 1:
                writes.sort(key=encode)

        for key in self._appended:
            writes.append((name, "append", wire_key(key), wire_value(get(key, ABSENT))))
        return writes

    def _commit(self) -> None:
        if self._has_removed:
            self._compact(holes_per_key=1)
        self._undo_log.clear()
        self._notify(self._before)
        self._forget_command()

    def _undo(self) -> None:
        super()._undo()
        self._forget_command()

    def _watch_values(self, before: Mapping[Any, Any]) -> Iterable[Changed[_Key, _Value]]:
        for key, old in before.items():
            old, new = None if old is ABSENT else old, self._map.get(key, None)
            if old != new:
                yield Changed(key, old, new)

    def _restore_pairs(self, pairs: Iterable[tuple[_Key, _Value]]) -> None:
        old, self._map = self._map, OrderedMap(pairs, self._undo_log)
        if self._watches:
            before = {key: value for key, value in old.pairs() if self._map.get(key, ABSENT) != value}
            before.update((key, ABSENT) for key in self if key not in old)
            self._notify(before)


class _FastIntersection(AbstractSet[_Key]):
    """Makes intersections iterate over the smaller of two sets, as the built-in ones do."""

    def _common(self, other: Iterable[Any]) -> Iterator[Any]:
        if isinstance(other, AbstractSet) and len(other) > len(self):
            return (element for element in self if element in other)
        return (element for element in other if element in self)

    def __and__(self, other: Iterable[Any]) -> set[Any]:
        return set(self._common(other)) if isinstance(other, Iterable) else NotImplemented

    def __rand__(self, other: Iterable[Any]) -> set[Any]:
        return self.__and__(other)

    def isdisjoint(self, other: Iterable[Any]) -> bool:
        """Return whether the two have no elements in common."""
        return next(self._common(other), ABSENT) is ABSENT


class Dict(_Table[_Key, _Value], MutableMapping[_Key, _Value]):
    """A replicated dict.

        class Shop(Replicated):
            stock: Dict[str, int]

            @command
            def deliver(self, sku: str, count: int) -> None:
                self.stock[sku] = self.stock.get(sku, 0) + count

    A loop sees the contents as they were when it started, so its body may modify the dict. A missing key raises
    KeyError, and a command that does not catch it is rejected.
    """

    def __init__(self, transactions: Transactions, name: str, key: Any, value: Any) -> None:
        super().__init__(transactions, name, tuple[key, value], key, value)

    def __repr__(self) -> str:
        return f"Dict({self.copy()!r})"

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Mapping):
            return NotImplemented
        return len(self) == len(other) and self.copy() == dict(other.items())

    def __reversed__(self) -> Iterator[_Key]:
        with self._lock:
            return self._map.keys(reverse=True)

    def __getitem__(self, key: _Key) -> _Value:
        value: _Value = self.get(key, ABSENT)
        if value is ABSENT:
            raise MissingKeyError(f"{self.name} does not contain {key!r}")
        return value

    def __setitem__(self, key: _Key, value: _Value) -> None:
        with self._lock:
            self._transactions.change(self)
            self._put(key, self._values.keep(value))

    def __delitem__(self, key: _Key) -> None:
        self._remove(key)

    @overload
    def get(self, key: _Key, default: None = None) -> _Value | None: ...
    @overload
    def get(self, key: _Key, default: _Value) -> _Value: ...
    @overload
    def get(self, key: _Key, default: _Other) -> _Value | _Other: ...
    def get(self, key: _Key, default: Any = None) -> Any:
        """Return the value of a key, or the default."""
        with self._lock:
            return self._map.get(key, default)

    def popitem(self) -> tuple[_Key, _Value]:
        """Remove and return the most recently added (key, value) pair. Raises KeyError if the dict is empty."""
        with self._lock:
            self._require_items()
            key = self._map.last_key()
            return key, self._remove(key)

    def copy(self) -> dict[_Key, _Value]:
        """Return a copy as a plain dict."""
        return dict(self._pairs())

    def keys(self) -> KeysView[_Key]:
        """Return a view of the keys, which reflects later changes."""
        return _Keys(self)

    def values(self) -> ValuesView[_Value]:
        """Return a view of the values, which reflects later changes."""
        return _Values(self)

    def items(self) -> ItemsView[_Key, _Value]:
        """Return a view of the (key, value) pairs, which reflects later changes."""
        return _Items(self)

    def _capture(self) -> Iterable[bytes]:
        return self._encode_parts(self._map.pairs())

    def _restore(self, parts: Iterable[bytes]) -> None:
        self._restore_pairs(self._decode_parts(parts))


# The standard views look up each key while they iterate, which fails if the key has been removed in the meantime.


class _Keys(_FastIntersection[_Key], KeysView[_Key]):
    _mapping: Dict[_Key, Any]

    def __iter__(self) -> Iterator[_Key]:
        return iter(self._mapping)

    def __reversed__(self) -> Iterator[_Key]:
        return reversed(self._mapping)


class _Values(ValuesView[_Value]):
    _mapping: Dict[Any, _Value]

    def __contains__(self, value: object) -> bool:
        return any(each is value or each == value for each in self)

    def __iter__(self) -> Iterator[_Value]:
        return map(itemgetter(1), self._mapping._pairs())

    def __reversed__(self) -> Iterator[_Value]:
        return map(itemgetter(1), self._mapping._pairs(reverse=True))


class _Items(_FastIntersection[tuple[_Key, _Value]], ItemsView[_Key, _Value]):
    _mapping: Dict[_Key, _Value]

    def __contains__(self, item: object) -> bool:
        return isinstance(item, tuple) and len(item) == 2 and super().__contains__(item)

    def __iter__(self) -> Iterator[tuple[_Key, _Value]]:
        return self._mapping._pairs()

    def __reversed__(self) -> Iterator[tuple[_Key, _Value]]:
        return self._mapping._pairs(reverse=True)


class Set(_Table[_Key, bool], _FastIntersection[_Key], MutableSet[_Key]):
    """A replicated set.

        class Newsletter(Replicated):
            subscribers: Set[str]

            @command
            def subscribe(self, address: str) -> None:
                self.subscribers.add(address)

    Unlike a built-in set, it iterates in insertion order, which is identical on every server. A loop sees the contents
    as they were when it started, so its body may modify the set.
    """

    def __init__(self, transactions: Transactions, name: str, element: Any) -> None:
        super().__init__(transactions, name, element, element, bool)

    def __repr__(self) -> str:
        return f"Set({list(self)!r})"

    @classmethod
    def _from_iterable(cls, elements: Iterable[_Key]) -> set[_Key]:  # type: ignore[override]
        # The result of operators such as `|` is not replicated.
        return set(elements)

    def add(self, value: _Key) -> None:
        """Add an element."""
        with self._lock:
            self._change()
            self._put(value, True)

    def discard(self, value: _Key) -> None:
        """Remove an element if it is present."""
        with self._lock:
            self._change()
            if value in self._map:
                self._remove(value)

    def remove(self, value: _Key) -> None:
        """Remove an element. Raises KeyError if it is not present."""
        self._remove(value)

    def pop(self) -> _Key:
        """Remove and return the oldest element. Raises KeyError if the set is empty."""
        with self._lock:
            self._require_items()
            value: _Key = self._map.first_key()
            self._remove(value)
            return value

    def __ior__(self, elements: Any) -> Any:  # type: ignore[misc]
        return super().__ior__(self._in_order(elements))

    def __ixor__(self, elements: Any) -> Any:  # type: ignore[misc]
        return super().__ixor__(self._in_order(elements))

    def _in_order(self, elements: Iterable[_Key]) -> KeysView[_Key]:
        """Return the distinct elements, in the same order on every server even if they come from a built-in set."""
        if isinstance(elements, (set, frozenset)):
            elements = sorted(map(self._keys.keep, elements), key=self._keys.encode)
        return dict.fromkeys(elements).keys()

    def _capture(self) -> Iterable[bytes]:
        return self._encode_parts(self._map.keys())

    def _restore(self, parts: Iterable[bytes]) -> None:
        self._restore_pairs((element, True) for element in self._decode_parts(parts))
