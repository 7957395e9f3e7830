"""What a migration receives for a record that no class of its release can represent. New fields accept it by name."""

from __future__ import annotations

import contextlib
import dataclasses
import types
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any, ClassVar

import msgspec

from .shape import Type

convertible: ContextVar[dict[type, Callable[[Any], Any]]] = ContextVar("convertible")
"""During a migration, the real classes in `old`, each with a function that returns a stand-in for an instance."""


def as_stand_in(value: Any) -> Any:
    """Return a stand-in for a real value from `old`, so that another class accepts it by name, or else the value."""
    convert = convertible.get({}).get(type(value))
    return value if convert is None else convert(value)


class OldRecord(types.SimpleNamespace):
    """An instance of a dataclass, named tuple, Struct or model. `vars` returns its attributes.

    Each recorded class has a subclass, which `stand_in_for` creates.
    """

    _tag: ClassVar[tuple[str, str | int] | None] = None
    _order: ClassVar[tuple[str, ...]] = ()
    _successor: ClassVar[type | tuple[()]] = ()

    def __replace__(self, /, **changes: Any) -> OldRecord:
        return type(self)(vars(self) | changes)

    def __eq__(self, other: object) -> bool:
        if isinstance(other, OldRecord):
            return (self._tag, vars(self)) == (other._tag, vars(other))
        if isinstance(other, self._successor) or (self._tag is None and _is_record(other)):
            raise TypeError(
                f"{self!r:.200} is a value of the previous release, and cannot be compared with {other!r:.200}: "
                "compare their attributes"
            )
        return False

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:  # type: ignore[override]
        # This is the hash of a dataclass, so looking it up among instances with the same values reaches `__eq__`.
        return hash(tuple(map(vars(self).get, self._order)))


class _OldRow(OldRecord):
    """A record that is encoded by position, such as a named tuple."""

    _is_reordered: ClassVar[bool] = False
    _replace = OldRecord.__replace__
    __hash__ = OldRecord.__hash__

    def __iter__(self) -> Iterator[Any]:
        if self._is_reordered:
            raise TypeError(f"the positions in `{type(self).__name__}` have changed: use its attributes by name")
        return iter(vars(self).values())

    def __len__(self) -> int:
        return len(vars(self))

    def __getitem__(self, position: int | slice) -> Any:
        return tuple(self)[position]

    def __eq__(self, other: object) -> bool:
        return tuple(self) == other if type(other) is tuple else super().__eq__(other)


def _is_record(value: object) -> bool:
    markers = ("__dataclass_fields__", "__struct_fields__", "__pydantic_validator__", "_fields")
    return any(hasattr(type(value), marker) for marker in markers)


def stand_in_for(described: Type, order: tuple[str, ...], successor: type | None, is_reordered: bool) -> Any:
    """Return a subclass of `OldRecord` for a recorded class.

    Args:
        order: The order of the attributes in the hash, which must be the same for all classes with these attributes.
        successor: The class that has taken its place, for which instances pass `isinstance` and class patterns.
        is_reordered: Whether the successor has other attributes at the same positions.
    """
    namespace = {"_tag": described.tag, "_order": order, "_successor": successor or (), "_is_reordered": is_reordered}
    with contextlib.suppress(TypeError):  # A Struct can rename its attributes to anything.
        template: Any = dataclasses.make_dataclass(described.name, list(described.parts))
        namespace["__dataclass_fields__"] = template.__dataclass_fields__
    if successor is not None:
        namespace["__class__"] = _facade(successor, lambda _, /, **attributes: stand_in(attributes))
    stand_in: Any = type(described.name, (_OldRow if described.kind == "row" else OldRecord,), namespace)
    return stand_in


class _Unannounced:
    """Hides a subclass from the `__init_subclass__` of the application's class, which may keep a registry."""

    __slots__ = ()

    def __init_subclass__(cls, **options: Any) -> None:
        pass


def _facade(successor: type, create: Any) -> type:
    """Return the `__class__` of a stand-in, which `isinstance` consults and the `replace` functions call.

    The stand-in itself must not inherit from the successor, whose defaults would pass for stored attributes.
    """
    namespace = {"__module__": successor.__module__, "__replace__": OldRecord.__replace__}
    if not issubclass(successor, msgspec.Struct):  # A Struct cannot have this method.
        namespace["__new__"] = create
    return types.new_class(successor.__name__, (_Unannounced, successor), exec_body=lambda body: body.update(namespace))
