"""Migrations: methods that convert the state when the group's version rises."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from ._command import FIRST_VERSION, checked_version


def migration(*, version: int, retires: Iterable[str] = ()) -> Callable[[Callable[[Any], None]], Migration]:
    """Mark a method that converts the existing state when the group upgrades to `version`.

        @migration(version=2, retires=["prices"])
        def _convert_to_cents(self) -> None:
            for sku, price in self.prices.items():
                self.cents[sku] = round(price * 100)

    Every server runs the migration once, between the same two commands. Like a command, it is atomic, must be
    deterministic, and can use `self.random`, `self.revision` and timers. `self.now` and `self.wall_time` are the time
    of the last command that succeeded, but a delay passed to `self.after` counts from the upgrade.

    `retires` names the fields that the new code no longer uses. From `version` on, a command that changes one of them
    fails with `RuntimeError`. Otherwise, an old client or timer could write data that the new code never reads.

    A new group starts at its class's version, so it does not run migrations. Neither does an in-memory object.

    If a migration raises any exception, every server stops until you deploy a corrected migration. Test it first with
    `raft_engine.testing.replay`.
    """
    return lambda function: Migration(function, version, retires)


class Migration:
    """A method decorated with `migration`."""

    def __init__(self, function: Callable[[Any], None], version: int, retires: Iterable[str]) -> None:
        self.name = function.__name__
        self.function = function
        self.version = checked_version(version)
        self.retires = tuple(retires)
        self.__doc__ = function.__doc__

        if isinstance(retires, str):
            raise TypeError(f"migration {self.name}: `retires` must be a list of field names, as in [{retires!r}]")
        if version == FIRST_VERSION:
            raise TypeError(f"migration {self.name} would never run: groups start at version 1, so use at least 2")
        checks = (inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction)
        if any(check(function) for check in checks) or len(inspect.signature(function).parameters) != 1:
            raise TypeError(f"migration {self.name} must be a plain method whose only parameter is `self`")


def migrations_of(kind: type) -> Mapping[int, Migration]:
    """Return the migrations of a class, by version."""
    migrations: dict[int, Migration] = {}
    for _, found in inspect.getmembers(kind, lambda member: isinstance(member, Migration)):
        if (other := migrations.setdefault(found.version, found)) is not found:
            raise TypeError(
                f"{kind.__qualname__} has two migrations to version {found.version}, {other.name} and {found.name}: "
                "combine them so that their order is defined"
            )
    return migrations
