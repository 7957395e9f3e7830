"""Migrations: methods that convert the state once all members have them."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from ._command import FIRST_VERSION, checked_version
from ._names import ANY_NAME, names_in


def migration(*, version: int, retires: Iterable[str] = ()) -> Callable[[Callable[..., None]], Migration]:
    """Mark a method that converts the existing state. It runs once, as soon as all members have it.

        cents: Dict[str, int]  # The previous release had `prices: Dict[str, float]`.

        @migration(version=2)
        def _convert_to_cents(self, old) -> None:
            for sku, price in old.prices.items():
                self.cents[sku] = round(price * 100)
            del old.prices

    The optional second parameter has every field as it was before the migration. Its values have this release's
    classes where possible, and are stand-ins otherwise. A field whose type has changed starts empty, and the migration
    must fill it from `old`. `del old.name` discards a field.

    `version` must be higher than any that the class has used so far, or `open` refuses the release. Once the migration
    has run, releases with a lower version no longer start, so keep it under the same name, or as an empty method. If it
    raises an exception, nothing changes and you can roll the release back. A new group does not run migrations, and
    neither does an in-memory object.

    `retires` names fields that the class still declares, but that no command may change after the migration.
    """
    return lambda function: Migration(function, version, retires)


class Migration:
    """A method decorated with `migration`.

    Attributes:
        takes_old: Whether it has a parameter for the previous state.
    """

    def __init__(self, function: Callable[..., None], version: int, retires: Iterable[str]) -> None:
        self.name = function.__name__
        self.function = function
        self.version = checked_version(version)
        self.retires = tuple(retires)
        self.__doc__ = function.__doc__
        self._owner: type = object

        if isinstance(retires, str):
            raise TypeError(f"migration {self.name}: `retires` must be a list of field names, as in [{retires!r}]")
        if version == FIRST_VERSION:
            raise TypeError(f"migration {self.name} would never run: groups start at version 1, so use at least 2")
        checks = (inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction)
        parameters = len(inspect.signature(function).parameters)
        if any(check(function) for check in checks) or parameters not in (1, 2):
            raise TypeError(
                f"migration {self.name} must be a plain method with the parameters `(self)` or `(self, old)`"
            )
        self.takes_old = parameters == 2

    def __set_name__(self, owner: type, name: str) -> None:
        self._owner = owner

    @functools.cached_property
    def _names(self) -> set[str]:
        return names_in(self.function, self._owner, 1 + self.takes_old)

    @property
    def is_empty(self) -> bool:
        """Whether the code uses nothing, so that it makes no difference whether it has run."""
        return not self._names

    def names(self, field: str) -> bool:
        """Return whether the migration's code may use a field."""
        return field in self._names or ANY_NAME in self._names

    def affects(self, field: str) -> bool:
        """Return whether the migration may use a field, or retires it."""
        return field in self.retires or self.names(field)


def migrations_of(kind: type, fields: Mapping[str, Any]) -> list[Migration]:
    """Return the migrations of a class, in order."""
    migrations: dict[int, Migration] = {}
    for _, found in inspect.getmembers(kind, lambda member: isinstance(member, Migration)):
        if (other := migrations.setdefault(found.version, found)) is not found:
            raise TypeError(
                f"{kind.__qualname__} has two migrations to version {found.version}, {other.name} and {found.name}: "
                "combine them so that their order is defined"
            )
        for name in found.retires:
            if name not in fields or "renew" in fields[name]._commands:
                problem = "is a lock or an election, which must still expire" if name in fields else "is not a field"
                raise TypeError(f"migration {found.name}: `{name}` {problem}. Remove it from `retires`")
    return [migrations[version] for version in sorted(migrations)]
