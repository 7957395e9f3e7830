"""Subclasses whose instances carry the attributes that their class does not declare.

Code that reads a value of a newer release gets such an instance. It compares like an instance of the class itself, and
the usual ways of replacing an attribute pass the unknown ones on, so writing the value back loses nothing.
"""

from __future__ import annotations

import copy
import dataclasses
import functools
import operator
from collections.abc import Callable
from typing import Any

import msgspec

UNKNOWN = "_unknown_attributes"
"""The attribute that holds the plain data of the unknown attributes."""

_CARRIED = "_carried_class"


@dataclasses.dataclass
class _Template:
    # `dataclasses.replace` passes an `InitVar` on, whereas `fields` and `asdict` ignore it.
    _unknown_attributes: dataclasses.InitVar[Any] = None


def is_carrier(value: object, kind: type) -> bool:
    """Return whether a value is an instance of `kind` with unknown attributes."""
    return vars(type(value)).get(_CARRIED) is kind


def carry(value: Any, unknown: Any) -> Any:
    """Return a copy of a dataclass, named tuple or Struct that carries `unknown`."""
    kind: Any = type(value)
    carrier = _convert(value, _carrier_of(kind))
    if isinstance(carrier, msgspec.Struct):
        return msgspec.structs.replace(carrier, **{UNKNOWN: unknown})
    object.__setattr__(carrier, UNKNOWN, unknown)
    return carrier


def _convert(value: Any, kind: Any) -> Any:
    """Copy the declared attributes of a value to an instance of its carrier class, or the other way around."""
    if isinstance(value, tuple):
        return tuple.__new__(kind, value)
    if isinstance(value, msgspec.Struct):
        return kind(**{name: getattr(value, name) for name in value.__struct_fields__ if name != UNKNOWN})

    converted = object.__new__(kind)
    for field in dataclasses.fields(value):
        object.__setattr__(converted, field.name, getattr(value, field.name))
    return converted


def _stripped(value: Any) -> Any:
    kind = vars(type(value)).get(_CARRIED)
    return value if kind is None else _convert(value, kind)


def _comparison(compare: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    return lambda first, second: compare(_stripped(first), _stripped(second))


@functools.cache
def _carrier_of(kind: Any) -> Any:
    namespace: dict[str, Any] = {
        _CARRIED: kind,
        "__module__": kind.__module__,
        "__qualname__": kind.__qualname__,
        "__hash__": kind.__hash__ and (lambda self: hash(_stripped(self))),
        "__repr__": lambda self: repr(_stripped(self)),
        "__reduce__": lambda self: (carry, (_stripped(self), getattr(self, UNKNOWN))),
        **{f"__{name}__": _comparison(getattr(operator, name)) for name in ("eq", "ne", "lt", "le", "gt", "ge")},
    }
    if issubclass(kind, msgspec.Struct):
        return msgspec.defstruct(
            kind.__name__, [(UNKNOWN, Any, None)], bases=(kind,), kw_only=True, namespace=namespace
        )

    def replace(self: Any, /, **changes: Any) -> Any:
        return carry(copy.replace(_stripped(self), **changes), getattr(self, UNKNOWN))

    def initialize(self: Any, /, *args: Any, _unknown_attributes: Any = None, **kwargs: Any) -> None:
        kind.__init__(self, *args, **kwargs)
        object.__setattr__(self, UNKNOWN, _unknown_attributes)

    if issubclass(kind, tuple):
        namespace.update(_replace=replace, __replace__=replace)
    else:
        namespace.update(
            __init__=initialize, __dataclass_fields__=kind.__dataclass_fields__ | _Template.__dataclass_fields__
        )
    return type(kind)(kind.__name__, (kind,), namespace)
