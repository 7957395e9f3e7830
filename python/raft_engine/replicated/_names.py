"""Finds out from a method's bytecode which of its object's fields it may use."""

from __future__ import annotations

import dis
import inspect
import itertools
import types
from collections.abc import Callable
from typing import Any

ANY_NAME = "*"
"""Stands for the names in code that the method passes its object to."""

_VARIABLE_LOADS = {opcode for opcode in (*dis.haslocal, *dis.hasfree) if "LOAD" in dis.opname[opcode]}
# `self.total += 1` copies the object before it loads the attribute.
_ATTRIBUTE_ACCESSES = {"LOAD_ATTR", "STORE_ATTR", "DELETE_ATTR", "COPY"}


def names_in(function: Callable[..., Any], owner: type, objects: int = 1) -> set[str]:
    """Return the names in a method and in the methods of `owner` that it names.

    The result includes `ANY_NAME` if one of the first `objects` parameters is used other than for an attribute.
    """
    names: set[str] = set()
    code = getattr(inspect.unwrap(function), "__code__", None)
    if code is None:
        return {ANY_NAME}

    unseen = [(code, code.co_varnames[:objects])]
    while unseen:
        code, variables = unseen.pop()
        if any(_escapes(code, variable) for variable in variables) or "__dict__" in code.co_names:
            names.add(ANY_NAME)
        unseen += [(inner, variables) for inner in code.co_consts if isinstance(inner, types.CodeType)]

        for name in set(code.co_names) - names:
            names.add(name)
            member = inspect.getattr_static(owner, name, None)
            method: Any = getattr(member, "fget", None) or getattr(member, "function", member)
            if inspect.isfunction(method) and not method.__module__.startswith("raft_engine."):
                inner = inspect.unwrap(method).__code__
                unseen.append((inner, inner.co_varnames[:1]))
    return names


def _escapes(code: types.CodeType, variable: str) -> bool:
    instructions = (each for each in dis.get_instructions(code) if each.opname != "EXTENDED_ARG")
    for load, use in itertools.pairwise(instructions):
        is_closure = variable in (*code.co_cellvars, *code.co_freevars) and load.opname != "LOAD_DEREF"
        if load.opcode in _VARIABLE_LOADS and not is_closure:
            *earlier, last = load.argval if isinstance(load.argval, tuple) else (load.argval,)
            if variable in earlier or (variable == last and use.opname not in _ATTRIBUTE_ACCESSES):
                return True
    return False
