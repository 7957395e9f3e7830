"""Finds the fields, commands and queries that a subclass of `Replicated` declares."""

from __future__ import annotations

import inspect
import typing
from collections.abc import Callable
from typing import Any, ClassVar, NamedTuple

from .._native import Store
from ._command import Command, Version, checked_version
from ._constants import refuse_mutable_attributes
from ._field import Field, Home
from ._locks import Election, Lock
from ._query import Query
from ._queues import PriorityQueue, Queue
from ._scope import Scopes
from ._sequences import List
from ._single import Counter, Value
from ._sorted import SortedDict
from ._tables import Dict, Set
from ._values import hints_of
from ._watch import Watches

_FIELDS: set[Callable[..., Field[Any]]] = {Counter, Dict, Election, List, Lock, PriorityQueue, Queue, Set, SortedDict}

_MAY_BE_HIDDEN = ("every",)
"""The methods of `Replicated` whose names a class may use for something else."""


class _Added(NamedTuple):
    version: int


def field(*, version: int) -> Any:
    """Delay the built-in commands of a `Lock`, `Election` or queue until all members have a version. This is optional.

        nightly: Lock = field(version=2)

    Without it, a call fails while the leader's release lacks the field. See `command`.
    """
    return _Added(checked_version(version))


class _Attribute:
    """Reads and writes a plain attribute through its field."""

    def __init__(self, name: str, default: Any) -> None:
        self._name = name
        self._default = default

    def __get__(self, owner: Any, kind: type) -> Any:
        return self._default if owner is None else owner._core.values[self._name].read()

    def __set__(self, owner: Any, value: Any) -> None:
        owner._core.values[self._name].write(value)

    def __delete__(self, owner: Any) -> None:
        raise AttributeError(f"{self._name} is a replicated field and cannot be deleted: assign a new value instead")


class Declarations:
    """The fields, commands and queries that a class declares. Built once per class."""

    def __init__(self, kind: type[Any], base: type) -> None:
        """`base` is `Replicated` itself."""
        self.kind = kind
        self.defaults: dict[str, Any] = {}
        annotations = hints_of(kind)
        self.hints = {
            name: hint for name, hint in annotations.items() if _is_field(hint) and name not in base.__annotations__
        }
        self.commands = {name: found for name, found in inspect.getmembers(kind) if isinstance(found, Command)}
        self.queries = {name: found for name, found in inspect.getmembers(kind) if isinstance(found, Query)}

        if kind.__init__ is not vars(base)["__init__"]:
            raise TypeError(f"{kind.__qualname__} must not define __init__: assign initial values in the class body")
        for name in (*self.hints, *self.commands, *self.queries):
            if hasattr(base, name) and name not in _MAY_BE_HIDDEN:
                raise TypeError(f"{kind.__qualname__}.{name}: this name is reserved by Replicated; choose another")
        refuse_mutable_attributes(kind, annotations, base)

        for name, hint in self.hints.items():
            value = getattr(kind, name, _Added(0))
            has_value = not isinstance(value, _Added) and value is not getattr(base, name, _Added(0))
            if (typing.get_origin(hint) or hint) in _FIELDS:
                if has_value:
                    raise TypeError(
                        f"{kind.__qualname__}.{name} cannot have an initial value, because it always starts empty or "
                        "at 0: remove the value, and set the contents in a command"
                    )
                continue
            instead = {dict: "Dict", list: "List", set: "Set"}.get(typing.get_origin(hint) or hint)
            if instead is not None:
                raise TypeError(f"{kind.__qualname__}.{name}: import {instead} from raft_engine for replicated state")
            if not has_value:
                raise TypeError(f"{kind.__qualname__}.{name} needs an initial value: `{name}: ... = ...`")

            self.defaults[name] = getattr(kind, name)
            setattr(kind, name, _Attribute(name, self.defaults[name]))

    def make_fields(self, home: Home) -> dict[str, Field[Any]]:
        """Return the fields of a new object."""
        return {name: self._field(home, name) for name in self.hints}

    def check(self) -> None:
        """Raise TypeError if a field, command or query has an unsupported annotation."""
        self.make_fields(Home(Scopes(), Watches(Store())))

        methods = [(name, 0, query.function) for name, query in self.queries.items()]
        for name, found in self.commands.items():
            methods += [(name, number, function) for number, function in found.functions.items()]
        for name, number, function in methods:
            Version(name, number, function, hints_of(function), None)

    def _field(self, home: Home, name: str) -> Field[Any]:
        hint, place = self.hints[name], f"{self.kind.__qualname__}.{name}"
        make: Callable[..., Field[Any]] = typing.get_origin(hint) or hint
        try:
            if make not in _FIELDS:
                return Value(home, name, hint, self.defaults[name])
            instance = make(home, name, *typing.get_args(hint))
            if isinstance(added := getattr(self.kind, name, None), _Added):
                instance._version = added.version
            return instance
        except TypeError as error:
            if "positional argument" in str(error):
                raise TypeError(f"{place} needs type arguments, as in `Dict[str, int]` or `Queue[str]`") from None
            raise type(error)(f"{self.kind.__qualname__}.{error}") from None


def _is_field(hint: Any) -> bool:
    return ClassVar not in (hint, typing.get_origin(hint))
