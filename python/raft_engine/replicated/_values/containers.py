"""Shapes for tuples, lists, sets and dicts.

A standard container is accepted in place of a similar one, such as a list for a tuple, and comes back as the declared
class. Other subclasses are refused, because they may have attributes that would be lost.
"""

from __future__ import annotations

import collections
from collections import abc
from collections.abc import Iterable, Sequence
from typing import Any

from .read_only import ReadOnlyDict, ReadOnlyList
from .shape import MismatchError, Packing, Shape, Type, encode

_SEQUENCES = (list, tuple, ReadOnlyList)
_SETS = (set, frozenset)
_DICTS = (dict, collections.OrderedDict, collections.defaultdict, collections.Counter, ReadOnlyDict)

CONTAINERS: dict[Any, type] = {
    **{kind: kind for kind in (list, tuple, *_SETS, dict, collections.OrderedDict)},
    abc.Sequence: list,
    abc.Set: set,
    abc.Mapping: dict,
}
"""The supported container annotations, and the class that each is unpacked as."""


class _Container(Shape):
    def __init__(self, declared: type, similar: tuple[type, ...], form: type) -> None:
        self._declared = declared
        self._similar = similar
        self._kind = CONTAINERS[declared]
        self.name = declared.__name__
        self.classes = frozenset({self._kind})
        self.forms = frozenset({form})

    def _check(self, value: Any) -> None:
        if type(value) in self._similar:
            return
        is_abstract = self._declared is not self._kind
        if not is_abstract or not isinstance(value, self._declared) or isinstance(value, (str, bytes)):
            raise self.mismatch(value)


class Items(_Container):
    """A list, set, frozenset or variable-length tuple. The elements of a set are sorted by their encoding."""

    def __init__(self, declared: type, item: Shape) -> None:
        self._is_set = CONTAINERS[declared] in _SETS
        super().__init__(declared, _SETS if self._is_set else _SEQUENCES, list)
        self.item = item
        self.is_native = item.is_native and not self._is_set
        self.is_exact = item.is_exact

    def describe(self) -> Type:
        return Type("set" if self._is_set else "sequence", self.name)

    def parts(self) -> dict[str, Shape]:
        return {"item": self.item}

    def pack(self, value: Any, packing: Packing) -> Any:
        self._check(value)

        pack = self.item.pack
        plain = []
        try:
            for item in value:
                plain.append(pack(item, packing))
        except MismatchError as error:
            raise error.inside("[...]" if self._is_set else f"[{len(plain)}]") from None

        if self._is_set:
            plain.sort(key=encode)
        return plain

    def unpack(self, plain: Any) -> Any:
        if type(plain) is not list:
            raise self.mismatch(plain)
        items = self._kind(map(self.item.unpack, plain))
        if len(items) != len(plain) and len(items) != len(set(map(encode, plain))):
            raise MismatchError("the set has elements that this release cannot tell apart")
        return items


class FixedTuple(_Container):
    """A tuple with a type for each position."""

    def __init__(self, items: Sequence[Shape]) -> None:
        super().__init__(tuple, _SEQUENCES, list)
        self._items = items
        self.is_native = all(item.is_native for item in items)
        self.is_exact = all(item.is_exact for item in items)

    def parts(self) -> dict[str, Shape]:
        return {str(position): item for position, item in enumerate(self._items)}

    def pack(self, value: Any, packing: Packing) -> Any:
        self._check_length(value)

        plain = []
        try:
            for shape, item in zip(self._items, value):
                plain.append(shape.pack(item, packing))
        except MismatchError as error:
            raise error.inside(f"[{len(plain)}]") from None
        return plain

    def unpack(self, plain: Any) -> Any:
        self._check_length(plain)
        return tuple([shape.unpack(item) for shape, item in zip(self._items, plain)])

    def _check_length(self, value: Any) -> None:
        self._check(value)
        if len(value) != len(self._items):
            raise MismatchError(f"Expected `tuple` of length {len(self._items)}, got {len(value)}")


class Mapping(_Container):
    """A dict, in its order. It is encoded as a map if its keys are simple, and otherwise as a list of pairs."""

    def __init__(self, declared: type, key: Shape, value: Shape) -> None:
        self._is_map = key.forms <= {str, int, bytes}
        super().__init__(declared, _DICTS, dict if self._is_map else list)
        self._key = key
        self.value = value

    def describe(self) -> Type:
        return Type("dict")

    def parts(self) -> dict[str, Shape]:
        return {"key": self._key, "value": self.value}

    def pack(self, value: Any, packing: Packing) -> Any:
        self._check(value)

        pairs = []
        for key, item in value.items():
            try:
                pairs.append([self._key.pack(key, packing), self.value.pack(item, packing)])
            except MismatchError as error:
                raise error.inside(f"[{key!r:.100}]") from None

        if packing.sorts_dicts and self._kind is dict:  # The order of an `OrderedDict` is part of its value.
            pairs.sort(key=encode)
        return dict(pairs) if self._is_map else pairs

    def unpack(self, plain: Any) -> Any:
        if type(plain) not in self.forms:
            raise self.mismatch(plain)
        if not self._is_map and not all(type(pair) is list and len(pair) == 2 for pair in plain):
            raise MismatchError("Expected a list of keys and values")

        pairs: Iterable[Any] = plain.items() if self._is_map else plain
        return self._kind([(self._key.unpack(key), self.value.unpack(item)) for key, item in pairs])


class TypedDict(_Container):
    """A `TypedDict`, in its order. The parser fills in `items` and `required`, which may refer back to this shape."""

    def __init__(self, name: str) -> None:
        super().__init__(dict, _DICTS, dict)
        self.name = name
        self.items: dict[str, Shape] = {}
        self.required: set[str] = set()

    def describe(self) -> Type:
        return Type("typed dict", self.name)

    def parts(self) -> dict[str, Shape]:
        return self.items

    def pack(self, value: Any, packing: Packing) -> Any:
        self._check_keys(value)

        plain = {}
        for key in sorted(value) if packing.sorts_dicts else value:
            try:
                plain[key] = self.items[key].pack(value[key], packing)
            except MismatchError as error:
                raise error.inside(f"[{key!r}]") from None
        return plain

    def unpack(self, plain: Any) -> Any:
        self._check_keys(plain)
        return {key: self.items[key].unpack(item) for key, item in plain.items()}

    def _check_keys(self, value: Any) -> None:
        self._check(value)
        for key in value:
            if type(key) is not str or key not in self.items:
                raise MismatchError(f"`{self.name}` does not declare the key {key!r:.100}")
        if missing := self.required - value.keys():
            raise MismatchError(f"`{self.name}` requires the key {min(missing)!r}")
