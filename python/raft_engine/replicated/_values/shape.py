"""The interface that every supported type implements."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

encode = msgspec.msgpack.Encoder().encode
"""Encode plain data as MessagePack."""


class Packing(NamedTuple):
    """The options for packing a value.

    Attributes:
        omits_added: Whether to leave out a `Since` attribute that has its default.
        version: With `omits_added`, the highest version whose added attributes may differ from their defaults.
        sorts_attributes: Whether to discard the order in which a class declares its attributes.
        sorts_dicts: Whether to discard the order of dicts, so that equal dicts have the same encoding.
    """

    omits_added: bool = True
    version: float = math.inf
    sorts_attributes: bool = False
    sorts_dicts: bool = False


class Type(msgspec.Struct, omit_defaults=True):
    """Describes one alternative of an annotation, for processes that do not have its classes.

    Attributes:
        kind: The name of a scalar class, or a word such as "enum" or "record".
        name: The name of the application's class, for messages and migrations.
        parts: The descriptions of attributes, positions or items.
        members: The name and value of each member of an enum.
        defaults: The encoded default of each attribute that has one.
        tag: The key and value that identify a tagged Struct.
        depth: For the kind "parent", how many levels up the class is that this one refers back to.
        mixin: "value" if an enum's members equal their values, and "repr" if they also print like them.
    """

    kind: str
    name: str = ""
    parts: dict[str, dict[str, Type]] = {}
    members: list[tuple[str, Any]] = []
    defaults: dict[str, bytes] = {}
    tag: tuple[str, str | int] | None = None
    depth: int = 0
    mixin: str = ""


Description = dict[str, Type]
"""The alternatives of an annotation. Those of two releases correspond if they have the same key."""


class MismatchError(Exception):
    """A value does not fit its annotation. `Format` reports this as a TypeError."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self._path = ""

    def __str__(self) -> str:
        return f"{self.args[0]} (at `{self._path.lstrip('.')}`)" if self._path else str(self.args[0])

    def inside(self, step: str) -> MismatchError:
        """Prepend a step, such as `.name` or `[2]`, to the location of the problem."""
        self._path = step + self._path
        return self


class Shape:
    """Converts between the values of one annotation and plain data.

    Plain data consists of None, bool, int, float, str, bytes, lists and dicts.

    Attributes:
        name: The type's name in error messages.
        classes: The classes of the values that `unpack` returns.
        forms: The classes of the plain data. A union uses them to tell its members apart.
        is_native: Whether msgspec's own encoding of an unpacked value is the one that `pack` leads to.
        is_exact: Whether two values are equal exactly if their encodings are.
    """

    name: str
    classes: frozenset[type]
    forms: frozenset[type]
    is_native = False
    is_exact = False

    def pack(self, value: Any, packing: Packing) -> Any:
        """Return the plain data for a value. Raises `MismatchError`, or OverflowError for a large integer."""
        raise NotImplementedError

    def unpack(self, plain: Any) -> Any:
        """Return a new value for untrusted plain data. Raises `MismatchError`."""
        raise NotImplementedError

    def mismatch(self, found: object) -> MismatchError:
        """Return the error for a value or plain data of the wrong class."""
        return MismatchError(f"Expected `{self.name}`, got `{name_of(type(found))}`")

    def alternatives(self) -> Sequence[Shape]:
        """Return the members of a union, or this shape, without constraints."""
        return [self]

    def parts(self) -> Mapping[str, Shape]:
        """Return the shapes of an alternative's attributes, positions or items."""
        return {}

    def describe(self) -> Type:
        """Describe an alternative, except for its parts."""
        return Type(self.name)

    def adopt(self, recorded: Type) -> bool:
        """Use the recorded defaults. Return whether msgspec would use other ones without leaving a trace."""
        return False


def name_of(kind: Any) -> str:
    """Return the name of a class or annotation for an error message."""
    if kind is type(None):
        return "None"
    return kind.__name__ if isinstance(kind, type) else repr(kind)
