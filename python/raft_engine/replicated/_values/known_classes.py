"""Finds the classes that a release has, in its annotations and in the application's modules."""

from __future__ import annotations

import contextlib
import enum
import inspect
import sys
import types
import typing
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from .classes import record_for
from .records import Declared

_LIBRARIES = {"raft_engine", *sys.stdlib_module_names}


def attributes_of(kind: type) -> list[Declared] | None:
    """Return the attributes of a class, or None if it is not a record that can be stored."""
    with contextlib.suppress(TypeError, AttributeError):  # A base class, such as `Struct` itself, is incomplete.
        if (record := record_for(kind)) is not None:
            return record.declared()
    return None


def classes_in(hint: Any) -> list[type]:
    """Return the classes that an annotation mentions, but not those of their attributes."""
    found, seen, unseen = list[type](), dict[int, Any](), [hint]
    while unseen:
        if id(hint := unseen.pop()) in seen:
            continue
        seen[id(hint)] = hint

        origin = typing.get_origin(hint) or hint
        unseen += typing.get_args(hint)
        if isinstance(origin, type):
            found.append(origin)
        elif isinstance(hint, enum.Enum):  # In a `Literal`.
            found.append(type(hint))
        elif isinstance(hint, typing.NewType):
            unseen.append(hint.__supertype__)
        elif type(origin).__name__ == "TypeAliasType":
            unseen.append(origin.__value__)
    return found


def reachable_classes(hints: Iterable[Any]) -> list[type]:
    """Return the classes in these annotations, at any depth."""
    found = list(dict.fromkeys(kind for hint in hints for kind in classes_in(hint)))
    for kind in found:
        for attribute in attributes_of(kind) or ():
            found += [inner for inner in dict.fromkeys(classes_in(attribute.hint)) if inner not in found]
    return found


def classes_of_modules(names: Iterable[str]) -> Iterator[type]:
    """Yield the classes in these modules, in their packages, and in the modules that they import."""
    packages = {name.partition(".")[0] for name in names} - _LIBRARIES
    own = [module for name, module in sys.modules.copy().items() if name.partition(".")[0] in packages]
    imported = [value for module in own for value in _variables(module).values() if type(value) is types.ModuleType]

    for module in dict.fromkeys([*own, *imported]):
        for kind in filter(_is_class, _variables(module).values()):
            yield kind
            yield from filter(_is_class, _variables(kind).values())


def classes_named_in(method: Callable[..., Any], owner: type) -> list[type]:
    """Return the classes that a method refers to, including through the functions and constants that it names."""
    found, seen, unseen = list[type](), set[object](), [inspect.unwrap(method)]
    while unseen:
        function = unseen.pop()
        if type(function) is not types.FunctionType or function in seen:
            continue
        seen.add(function)
        if (function.__module__ or "").partition(".")[0] in _LIBRARIES:
            continue

        for value in _values_named_in(function, owner):
            unseen.append(value)
            items = value if type(value) in (tuple, list, set, frozenset, dict, frozendict) else [value]
            found += dict.fromkeys(item if _is_class(item) else type(item) for item in items)
    return found


def _values_named_in(function: types.FunctionType, owner: type) -> list[Any]:
    codes = [function.__code__]
    for code in codes:
        codes += [inner for inner in code.co_consts if type(inner) is types.CodeType]
    names = {name for code in codes for name in code.co_names}

    values = [function.__globals__[name] for name in names & function.__globals__.keys()]
    for cell in function.__closure__ or ():
        with contextlib.suppress(ValueError):  # The variable has no value yet.
            values.append(cell.cell_contents)
    package = function.__globals__.get("__package__")
    values += filter(None, (sys.modules.get(each) for name in names for each in (name, f"{package}.{name}")))

    # Any of the names may be an attribute of a module or a class that the function has reached.
    namespaces = dict.fromkeys(owner.__mro__)
    values += [value for base in namespaces for name, value in _variables(base).items() if name in names]
    for value in values:
        if (type(value) is types.ModuleType or _is_class(value)) and value not in namespaces:
            namespaces[value] = None
            values += [inner for name, inner in _variables(value).items() if name in names]
    return values


def _is_class(value: object) -> bool:
    return issubclass(type(value), type)  # `isinstance` would wake up a lazy proxy.


def _variables(owner: object) -> dict[str, Any]:
    return dict(getattr(owner, "__dict__", {}))
