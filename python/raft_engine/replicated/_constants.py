"""Rejects class attributes in which a command could keep data, because only fields are replicated."""

from __future__ import annotations

import dataclasses
import datetime
import enum
import functools
import inspect
import ipaddress
import logging
import numbers
import pathlib
import re
import struct
import types
import uuid
from collections.abc import Collection, Iterable
from typing import Any

import msgspec

from ._migration import Migration

_STATELESS = (
    *(type(None), str, bytes, range, numbers.Number, enum.Enum, uuid.UUID, pathlib.PurePath),
    *(datetime.date, datetime.time, datetime.timedelta, datetime.tzinfo, re.Pattern, struct.Struct),
    *(ipaddress.IPv4Address, ipaddress.IPv6Address, ipaddress.IPv4Network, ipaddress.IPv6Network),
    *(type, types.GenericAlias, types.ModuleType, types.BuiltinFunctionType, types.MethodType, functools.partial),
    *(logging.Logger, logging.LoggerAdapter, Migration),
)


def refuse_mutable_attributes(kind: type, annotated: Collection[str], base: type) -> None:
    """Raise `TypeError` if `kind` has or inherits a mutable attribute that is neither annotated nor part of `base`."""
    seen = {*annotated, *vars(base), "_abc_impl"}
    for owner in kind.__mro__:
        for name, value in vars(owner).items():
            is_special = name.startswith("__") and name.endswith("__")
            if name not in seen and not is_special and not _is_constant(value):
                raise TypeError(
                    f"{owner.__qualname__}.{name} is a {type(value).__qualname__} without an annotation, so "
                    f"{kind.__qualname__} would lose its changes at a restart. Declare a field such as "
                    f"`{name}: Dict[str, int]`, or annotate it with `ClassVar` if it is not part of the state"
                )
            seen.add(name)


def constants_of(kind: type, annotated: Collection[str]) -> list[str]:
    """Return the names of the class attributes that have a plain value and no annotation."""
    return [
        name
        for name, value in inspect.getmembers_static(kind)
        if name not in annotated and not hasattr(type(value), "__get__") and not isinstance(value, Migration)
    ]


def _is_constant(value: object) -> bool:
    kind = type(value)
    if isinstance(value, functools.cached_property):
        return False  # It stores its value in the object.
    # Methods, properties and commands have `__get__`.
    if isinstance(value, _STATELESS) or hasattr(kind, "__get__") or kind is object or _is_type_alias(kind):
        return True
    contents = _contents_if_frozen(value)
    return contents is not None and all(map(_is_constant, contents))


def _is_type_alias(kind: type) -> bool:
    return kind.__module__ in ("typing", "typing_extensions")


def _contents_if_frozen(value: Any) -> Iterable[object] | None:
    if isinstance(value, (tuple, frozenset)):
        return value
    if isinstance(value, types.MappingProxyType):
        return value.values()
    if isinstance(value, msgspec.Struct) and value.__struct_config__.frozen:
        return msgspec.structs.astuple(value)
    if getattr(getattr(value, "__dataclass_params__", None), "frozen", False):
        return [getattr(value, field.name, None) for field in dataclasses.fields(value)]
    if getattr(type(value), "model_config", {}).get("frozen"):  # A pydantic model.
        return list(vars(value).values())
    return None
