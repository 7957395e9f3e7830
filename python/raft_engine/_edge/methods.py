"""Detects state machine methods that would silently have no effect, or would fail only when it is too late."""

from __future__ import annotations

import inspect
from collections.abc import Callable

from ..evaluation import EvaluatingStateMachine
from ..machine import StateMachine

_MAY_YIELD = ("apply", "snapshot")
_MUST_NOT_YIELD = (
    *("apply_command", "query", "validate", "restore", "digest", "deadline", "event"),
    *("applied_revision", "version", "oldest_version", "set_group_version", "upgrade"),
)

_INSTEAD_OF_RETURNING = {
    "restore": "store the state in `self`, as in `self.state = pickle.load(reader)`",
    "upgrade": "store the migrated state in `self`",
    "validate": "raise `Rejected` to reject the command",
}
"""The methods in which ignoring a result would lose the state or accept a command, and what to do instead."""


def refuse_lazy_methods(machine: StateMachine) -> None:
    """Raise `TypeError` if calling a method would not run its body."""
    evaluating = ("evaluate",) if isinstance(machine, EvaluatingStateMachine) else ()
    for name in (*_MAY_YIELD, *evaluating, *_MUST_NOT_YIELD):
        method, full_name = getattr(machine, name), f"{type(machine).__qualname__}.{name}"
        if inspect.iscoroutinefunction(method) or inspect.isasyncgenfunction(method):
            raise TypeError(f"{full_name} would never run: remove `async` from it")
        if inspect.isgeneratorfunction(method) and name in _MUST_NOT_YIELD:
            raise TypeError(f"{full_name} would never run: remove `yield` from it")


def overrides(machine: StateMachine, name: str) -> bool:
    """Return whether the class or the instance replaces a method of `StateMachine`."""
    method = getattr(machine, name)
    return method is not None and getattr(method, "__func__", None) is not getattr(StateMachine, name)


def refuse_unrestorable_snapshots(machine: StateMachine) -> None:
    """Raise `TypeError` if the log would be replaced by snapshots that the state machine cannot restore."""
    if overrides(machine, "snapshot") and not (overrides(machine, "restore") and _takes_one_argument(machine.restore)):
        raise TypeError(
            f"{type(machine).__qualname__} overrides `snapshot`, but could not restart from one: "
            "define `restore(self, reader)`"
        )


def _takes_one_argument(method: Callable[..., object]) -> bool:
    try:
        # A decorator may supply further arguments to the function that it wraps.
        inspect.signature(method, follow_wrapped=False).bind(None)
    except TypeError:
        return False
    except ValueError:
        pass  # A native function may have no signature.
    return True


def call_for_effect(machine: StateMachine, name: str, *arguments: object) -> None:
    """Call a method that has no result. Raise `TypeError` if what it returns suggests that it had no effect."""
    result = getattr(machine, name)(*arguments)
    if result is None:
        return

    problem = f"`{name}` returned {type(result).__qualname__} instead of None"
    # A decorator can hide these from `refuse_lazy_methods`.
    if inspect.iscoroutine(result) or inspect.isasyncgen(result) or inspect.isgenerator(result):
        if inspect.iscoroutine(result):
            result.close()  # Avoids a second report, that it was never awaited.
        raise TypeError(f"{problem}, so its body did not run: remove `async` and `yield` from it")
    if name in _INSTEAD_OF_RETURNING:
        raise TypeError(f"{problem}, but its result is never used: {_INSTEAD_OF_RETURNING[name]}")
