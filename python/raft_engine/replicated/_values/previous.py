"""Decodes values by their recorded description, for a migration that no longer has their classes."""

from __future__ import annotations

from collections.abc import Sized
from contextvars import ContextVar
from typing import Any, cast

import msgspec

from .originals import Originals
from .parser import SCALARS
from .shape import Description, MismatchError, Type
from .stored_json import unpack_json

ORIGINALS_OF_OLD: ContextVar[Originals | None] = ContextVar("originals_of_old", default=None)
"""Where the running migration remembers the `Json` values that it reads from `old`."""

_SCALARS = {shape.name: shape for shape in SCALARS.values()}
_FORMS: dict[str, Any] = {"record": dict, "row": list, "tuple": list, "sequence": list, "set": list, "flags": int}


class Bound(Type):
    """A recorded type. `make` creates a member from its value, or a record from its attributes and plain data."""

    make: Any = None


def unpack_described(description: Description, plain: Any, parents: tuple[Type, ...] = ()) -> Any:
    """Return the value for stored plain data, given a description from `Successors.bind`."""
    for described in description.values():
        outer = parents
        if described.kind == "parent":
            described, outer = parents[-described.depth], parents[: -described.depth]
        if _fits(described, plain):
            return _unpack(described, plain, (*outer, described))
    raise MismatchError(f"no release has recorded a type for {plain!r:.100}")


def with_every_key[Keyed: Sized](contents: Keyed, stored: int) -> Keyed:
    """Return a set or a dict, unless it has fewer keys than the `stored` number."""
    if len(contents) != stored:
        raise MismatchError(
            "the stored data has keys or elements that this release's classes cannot tell apart: keep them distinct "
            "until a migration has merged them"
        )
    return contents


def _fits(described: Type, plain: Any) -> bool:
    if described.kind in _SCALARS:
        return type(plain) in _SCALARS[described.kind].forms
    if described.kind == "json":
        return type(plain) is not bytes
    if described.kind == "enum":
        return any(type(value) is type(plain) for _, value in described.members)
    if type(plain) is not _FORMS[described.kind]:
        return False
    if described.tag is None:
        return True
    key, value = described.tag
    return bool(plain.get(key) == value if described.kind == "record" else plain[:1] == [value])


def _unpack(described: Type, plain: Any, parents: tuple[Type, ...]) -> Any:
    if described.kind in _SCALARS:
        return _SCALARS[described.kind].unpack(plain)

    def part(name: str, item: Any) -> Any:
        return unpack_described(described.parts[name], item, parents) if name in described.parts else item

    match described.kind:
        case "json":
            return unpack_json(plain, "old", ORIGINALS_OF_OLD.get())
        case "enum" | "flags":
            return cast(Bound, described).make(plain)
        case "sequence":
            return tuple(part("item", item) for item in plain)
        case "set":
            return with_every_key(frozenset(part("item", item) for item in plain), len(plain))
        case "tuple":
            return tuple(map(part, described.parts, plain))
        case "record" | "row":
            if described.kind == "row":
                plain = dict(zip(described.parts, plain[described.tag is not None :]))
            absent = {
                name: msgspec.msgpack.decode(data) for name, data in described.defaults.items() if name not in plain
            }
            ignored = (".unset", described.tag and described.tag[0])
            attributes = {name: part(name, item) for name, item in (plain | absent).items() if name not in ignored}
            return cast(Bound, described).make(attributes, plain)
    raise AssertionError(f"`_fits` has accepted the kind {described.kind!r}")
