"""`Dict` and `Set`, which preserve insertion order, and the base class that `Dict` shares with `SortedDict`."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import (
    Callable,
    ItemsView,
    Iterable,
    Iterator,
    KeysView,
    Mapping,
    MutableMapping,
    MutableSet,
    ValuesView,
)
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from itertools import chain
from typing import Any, NoReturn, cast, overload

import msgspec

from .._native import View
from ..errors import Rejected, SchemaError
from ._field import Field, Home
from ._keys import Keys, indistinguishable
from ._missing import MissingKeyError
from ._scope import Scope
from ._values import Codec, Packing, encode

_ABSENT: Any = object()
_NONE: Any = None
_REQUIRED = object()


@dataclass(frozen=True)
class Changed[Key, Value]:
    """A change reported by the `watch` of a `Dict`, `SortedDict` or `Set`.

    Attributes:
        key: The key or set element.
        old: The previous value, or None if the key did not exist.
        new: The current value, or None if the key was removed.
    """

    key: Key
    old: Value | None
    new: Value | None


class _Table[Key, Value](Field[Changed[Key, Value]]):
    """A table with keys. Unless a subclass encodes them differently, they are MessagePack, in insertion order."""

    _has_keys = True

    def __init__(self, home: Home, name: str, **types: Any) -> None:
        super().__init__(home, name, **types)
        self._key_codec: Codec[Key] = self._codecs["key"]
        # Reads may use an old state, so commands have an index of their own.
        self._keys, self._keys_of_reads = Keys(name, self._key_codec), Keys(name, self._key_codec)

    def __len__(self) -> int:
        return self._reading().view.count(self.name)

    def __contains__(self, key: object) -> bool:
        return self._stored(self._reading(), key) is not None

    def _for_lookup(self, view: View, key: object, in_command: bool) -> bytes | None:
        """Return the only key of the table under which `key` can be stored, or None if it is certainly absent."""
        return (self._keys if in_command else self._keys_of_reads).for_lookup(view, key)

    def _stored(self, scope: Scope, key: object) -> bytes | None:
        encoded = self._for_lookup(scope.view, key, scope.stamp is not None)
        return None if encoded is None else scope.view.get(self.name, encoded)

    def __iter__(self) -> Iterator[Key]:
        return self._each_key(self._table())

    def _each_key(self, table: View, reverse: bool = False) -> Iterator[Key]:
        return self._iterate(table, View.keys, self._key_codec.decode_many, reverse)

    def _iterate[Item](
        self, table: View, read: Callable[..., bytes], decode: Callable[[bytes, bool], Iterable[Item]], reverse: bool
    ) -> Iterator[Item]:
        positions = range(table.count(self.name))[:: -1 if reverse else 1]
        return chain.from_iterable(self._pages(functools.partial(read, table), decode, positions))

    def _remove(self, key: object) -> bool:
        """Remove a key, and return whether it existed."""
        view = self._writing()
        encoded = self._for_lookup(view, key, True)
        if encoded is None or view.get(self.name, encoded) is None:
            return False
        view.remove(self.name, encoded)
        return True

    def _pop_at[Item](self, index: int, items: Iterator[Item]) -> Item:
        """Remove the first or the last entry. Return the first of `items`, which is decoded before the removal."""
        view = self._writing()
        entry = view.at(self.name, index % (view.count(self.name) or 1))
        if entry is None:
            raise MissingKeyError(f"{self.name} is empty")
        item = next(items)
        view.remove(self.name, entry[0])
        return item

    def _missing(self, key: object) -> MissingKeyError:
        return MissingKeyError(f"{self.name} does not contain {key!r}")

    def clear(self) -> None:
        """Remove everything."""
        self._writing().clear(self.name)

    def _awaited_key(self, key: Any) -> bytes:
        with contextlib.suppress(TypeError, Rejected):
            if self._key_codec.is_exact:
                return self._key_codec.encode(key)
        return b""


class _SetOperations[Key](AbstractSet[Key]):
    """Makes each operation read one state, and intersections iterate over the smaller set, as the built-in ones do."""

    _consistent: Callable[[], contextlib.AbstractContextManager[object]]

    def _common(self, other: Iterable[Any]) -> Iterator[Any]:
        if isinstance(other, AbstractSet) and len(other) > len(self):
            return (element for element in self if element in other)
        return (element for element in other if element in self)

    def __and__(self, other: Iterable[Any]) -> set[Any]:
        with self._consistent():
            return set(self._common(other)) if isinstance(other, Iterable) else NotImplemented

    def __rand__(self, other: Iterable[Any]) -> set[Any]:
        return self.__and__(other)

    def isdisjoint(self, other: Iterable[Any]) -> bool:
        """Return whether the two have no elements in common."""
        with self._consistent():
            return next(self._common(other), _ABSENT) is _ABSENT


def _consistently(operation: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    @functools.wraps(operation)
    def run(self: _SetOperations[Any], other: Any) -> Any:
        with self._consistent():
            return operation(self, other)

    return run


for _name in ("le", "lt", "ge", "gt", "eq", "sub", "rsub", "xor", "rxor"):
    setattr(_SetOperations, f"__{_name}__", _consistently(getattr(AbstractSet, f"__{_name}__")))


class MappingField[Key, Value](_Table[Key, Value], MutableMapping[Key, Value]):
    """The behavior of a dict, whatever the layout of the table."""

    _plain_key: type | None = None
    """A class of keys whose MessagePack is their key in the table."""
    _decode_value: Callable[[bytes], Value]
    """Returns the value for what the table holds under a key."""

    def __init__(self, home: Home, name: str, key: Any, value: Any) -> None:
        super().__init__(home, name, key=key, value=value)
        self._values: Codec[Value] = self._codecs["value"]

    def __repr__(self) -> str:
        pairs = ", ".join(f"{key!r}: {value!r}" for key, value in self._local(self._pairs))
        return f"{type(self).__name__}({{{pairs}}})"

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Mapping):
            return NotImplemented
        with self._consistent():
            return len(self) == len(other) and self.copy() == dict(other.items())

    def __reversed__(self) -> Iterator[Key]:
        return self._each_key(self._table(), reverse=True)

    def __getitem__(self, key: Key, default: Any = _REQUIRED) -> Value:
        # This is the most frequent read, so the usual case does without `_reading` and `_stored`.
        scope = self._current()
        if scope is None or not scope.is_open or scope.unavailable:
            scope = self._reading()
        try:
            stored = (
                scope.view.get(self.name, encode(key)) if type(key) is self._plain_key else self._stored(scope, key)
            )
        except OverflowError, UnicodeError:
            stored = None

        if stored is not None:
            return self._decode_value(stored)
        if default is _REQUIRED:
            raise self._missing(key)
        return cast(Value, default)

    def __delitem__(self, key: Key) -> None:
        if not self._remove(key):
            raise self._missing(key)

    @overload
    def get(self, key: Key, default: None = None) -> Value | None: ...
    @overload
    def get(self, key: Key, default: Value) -> Value: ...
    @overload
    def get[Other](self, key: Key, default: Other) -> Value | Other: ...
    def get(self, key: Key, default: Any = None) -> Any:
        """Return the value of a key, or the default."""
        return self.__getitem__(key, default)

    def setdefault(self, key: Key, default: Value = _NONE) -> Value:
        """Return the value of a key, after storing the default if the key is missing."""
        if (value := self.__getitem__(key, _ABSENT)) is not _ABSENT:
            return value
        self[key] = default
        return self[key] if self._values.has_json else default  # Changing the default would not change the state.

    def popitem(self) -> tuple[Key, Value]:
        """Remove and return the last (key, value) pair in iteration order. Raises KeyError if the dict is empty."""
        self._writing()
        return self._pop_at(-1, self._pairs(reverse=True))

    def copy(self) -> dict[Key, Value]:
        """Return a copy as a plain dict."""
        with self._consistent():
            if len(copy := dict(self._pairs())) != len(self):
                raise self._indistinguishable()
        return copy

    def keys(self) -> KeysView[Key]:
        """Return a view of the keys, which reflects later changes."""
        return _Keys(self)

    def values(self) -> ValuesView[Value]:
        """Return a view of the values, which reflects later changes."""
        return _Values(self)

    def items(self) -> ItemsView[Key, Value]:
        """Return a view of the (key, value) pairs, which reflects later changes."""
        return _Items(self)

    def _each_value(self, table: View, reverse: bool = False) -> Iterator[Value]:
        raise NotImplementedError

    def _pairs(self, reverse: bool = False) -> Iterator[tuple[Key, Value]]:
        raise NotImplementedError

    def _changed_key(self, key: bytes, old: bytes | None, new: bytes | None) -> Key:
        raise NotImplementedError

    def _indistinguishable(self) -> Exception:
        """Return the exception for stored keys that a built-in dict considers equal."""
        raise NotImplementedError

    def _seen(self, key: bytes, old: bytes | None, new: bytes | None) -> Changed[Key, Value]:
        self._local(self._reading)
        changed, previous = self._changed_key(key, old, new), None
        with contextlib.suppress(SchemaError, msgspec.DecodeError):  # A migration has changed the type.
            previous = None if old is None else self._decode_value(old)
        return Changed(changed, previous, None if new is None else self._decode_value(new))


class Dict[Key, Value](MappingField[Key, Value]):
    """A replicated dict.

        class Shop(Replicated):
            stock: Dict[str, int]

            @command
            def deliver(self, sku: str, count: int) -> None:
                self.stock[sku] = self.stock.get(sku, 0) + count

    A loop sees the contents as they were when it started, so its body may modify the dict. A missing key raises
    KeyError, and a command that does not catch it is rejected.
    """

    def __init__(self, home: Home, name: str, key: Any, value: Any) -> None:
        super().__init__(home, name, key, value)
        self._plain_key = self._key_codec.plain_class
        self._decode_value = self._values.decode

    def __setitem__(self, key: Key, value: Value) -> None:
        view = self._writing()
        encoded = self._values.encode(value)
        codec = self._key_codec
        view.put(self.name, codec.encode(key) if codec.is_exact else self._keys.for_write(view, key), encoded)

    def _each_value(self, table: View, reverse: bool = False) -> Iterator[Value]:
        return self._iterate(table, View.values, self._values.decode_many, reverse)

    def _pairs(self, reverse: bool = False) -> Iterator[tuple[Key, Value]]:
        table = self._table()
        return zip(self._each_key(table, reverse), self._each_value(table, reverse))

    def _changed_key(self, key: bytes, old: bytes | None, new: bytes | None) -> Key:
        return self._key_codec.decode(key)

    def _indistinguishable(self) -> Exception:
        return indistinguishable(self.name)


# The standard views look up each key while they iterate, which fails if the key has been removed in the meantime.


class _Keys[Key](_SetOperations[Key], KeysView[Key]):
    _mapping: MappingField[Key, Any]

    def _consistent(self) -> contextlib.AbstractContextManager[object]:
        return self._mapping._consistent()

    def __iter__(self) -> Iterator[Key]:
        try:
            return iter(self._mapping)
        except SchemaError as error:  # `dict(field)` would replace any TypeError with a misleading one.
            return map(_raise, [error])

    def __reversed__(self) -> Iterator[Key]:
        return reversed(self._mapping)


def _raise(error: Exception) -> NoReturn:
    raise error


class _Values[Value](ValuesView[Value]):
    _mapping: MappingField[Any, Value]

    def __contains__(self, value: object) -> bool:
        return any(each is value or each == value for each in self)

    def __iter__(self) -> Iterator[Value]:
        return self._mapping._each_value(self._mapping._table())

    def __reversed__(self) -> Iterator[Value]:
        return self._mapping._each_value(self._mapping._table(), reverse=True)


class _Items[Key, Value](_SetOperations[tuple[Key, Value]], ItemsView[Key, Value]):
    _mapping: MappingField[Key, Value]

    def _consistent(self) -> contextlib.AbstractContextManager[object]:
        return self._mapping._consistent()

    def __contains__(self, item: object) -> bool:
        return isinstance(item, tuple) and len(item) == 2 and super().__contains__(item)

    def __iter__(self) -> Iterator[tuple[Key, Value]]:
        return self._mapping._pairs()

    def __reversed__(self) -> Iterator[tuple[Key, Value]]:
        return self._mapping._pairs(reverse=True)


class Set[Key](_Table[Key, bool], _SetOperations[Key], MutableSet[Key]):
    """A replicated set.

        class Newsletter(Replicated):
            subscribers: Set[str]

            @command
            def subscribe(self, address: str) -> None:
                self.subscribers.add(address)

    Unlike a built-in set, it iterates in insertion order. A loop sees the contents as they were when it started, so its
    body may modify the set.
    """

    def __init__(self, home: Home, name: str, element: Any) -> None:
        super().__init__(home, name, key=element)

    def __repr__(self) -> str:
        return f"Set({self._local(lambda: list(self))!r})"

    @classmethod
    def _from_iterable(cls, elements: Iterable[Key]) -> set[Key]:  # type: ignore[override]
        # The result of operators such as `|` is not replicated.
        return set(elements)

    def add(self, value: Key) -> None:
        """Add an element."""
        view = self._writing()
        view.put(self.name, self._keys.for_write(view, value), b"")

    def discard(self, value: Key) -> None:
        """Remove an element if it is present."""
        self._remove(value)

    def remove(self, value: Key) -> None:
        """Remove an element. Raises KeyError if it is not present."""
        if not self._remove(value):
            raise self._missing(value)

    def pop(self) -> Key:
        """Remove and return the oldest element. Raises KeyError if the set is empty."""
        self._writing()
        return self._pop_at(0, iter(self))

    def __ior__(self, elements: Any) -> Any:  # type: ignore[misc]
        return super().__ior__(self._in_order(elements))

    def __ixor__(self, elements: Any) -> Any:  # type: ignore[misc]
        return super().__ixor__(self._in_order(elements))

    def _in_order(self, elements: Iterable[Key]) -> KeysView[Key]:
        """Return the distinct elements, in the same order in every process even if they come from a built-in set."""
        if isinstance(elements, (set, frozenset)):
            canonical = Packing(sorts_attributes=True)
            elements = sorted(elements, key=lambda element: encode(self._key_codec.pack(element, canonical)))
        return dict.fromkeys(elements).keys()

    def _seen(self, key: bytes, old: bytes | None, new: bytes | None) -> Changed[Key, bool]:
        self._local(self._reading)
        return Changed(self._key_codec.decode(key), None if old is None else True, None if new is None else True)
