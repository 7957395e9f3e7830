"""Raises the version of the state, by running the pending migrations in one transaction."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable
from typing import Any

import msgspec

from .._native import View
from ..errors import SchemaError
from . import _claims, _leases, _timers
from ._catalog import Catalog, Declaration, write_catalog
from ._import_state import UNDECLARED
from ._in_place import refusing_changes_in_place
from ._keys import ONLY_KEY
from ._migration import Migration
from ._release import Release, with_version
from ._scope import Scope
from ._sorted import previous_entries
from ._values import convertible, hints_of, quoted, unpack_described, with_every_key


def upgrade(release: Release, scope: Scope, to: int) -> None:
    """Run the migrations up to version `to`. The caller rolls back if this raises an exception."""
    migrations = [migration for migration in scope.fit.pending if migration.version <= to]
    for migration in migrations:
        _migrate(release, scope, migration)

    write_catalog(scope.view, with_version(release.fit(scope.view).merged, to))
    if (refusal := release.fit(scope.view).refusal) is not None:
        raise SchemaError(refusal)
    if migrations and to == release.version:
        _timers.refuse_stranded(scope.view, release)


def _migrate(release: Release, scope: Scope, migration: Migration) -> None:
    view, own = scope.view, release.declared.fields
    fit = release.fit(view)
    migrations = fit.merged.migrations | {migration.version: migration.name}
    catalog = msgspec.structs.replace(fit.merged, migrations=migrations)
    converted = {
        name for name in fit.conflicts if name in catalog.fields and migration.takes_old and migration.names(name)
    }
    # Claimed items return to their queues, so that the migration sees them.
    _leases.end_all_in(view, converted | {_claims.CLAIMS + name for name in catalog.fields if migration.names(name)})
    old = Previous(view.copy(), catalog, frozenset(own.keys() - converted), _binder(release, migration))

    fields = {
        name: msgspec.structs.replace(field, is_shelved=name not in own) for name, field in catalog.fields.items()
    }
    for name in converted:
        _claims.clear(view, name)
        fields[name] = own[name]
    write_catalog(view, with_version(msgspec.structs.replace(catalog, fields=fields), migration.version))
    write_catalog(view, release.fit(view).merged)  # Now that the omitted fields are shelved, others can be added.

    fit = release.fit(view)
    unavailable = {name: fit.unavailable.get(name, fit.conflicts[name]) for name in fit.conflicts}
    scope.refit(dataclasses.replace(fit, unavailable=unavailable, guarded=frozenset(own)))
    scope.migrated = set(converted)
    with refusing_changes_in_place(scope), convertible.set({}):
        migration.function(release.owner, *([old] if migration.takes_old else []))

    if emptied := sorted(name for name in converted - old._discarded if not view.count(name)):
        raise SchemaError(
            f"{quoted(emptied)} has a new type, but migration {migration.name} has neither filled it nor deleted it in "
            "`old`. If a later migration converts it, deploy the releases one at a time"
        )
    _leases.end_all_in(view, old._discarded - own.keys())
    for name in old._discarded - own.keys():
        _claims.clear(view, name)
        view.remove(UNDECLARED, name.encode())
    fields = {name: field for name, field in fit.merged.fields.items() if name in own or name not in old._discarded}
    migrated = catalog.migrated | dict.fromkeys(sorted(scope.migrated), migration.version)
    write_catalog(view, msgspec.structs.replace(fit.merged, fields=fields, migrated=migrated))


def _binder(release: Release, migration: Migration) -> Callable[[str, Declaration], Declaration]:
    """Return a function that ties the recorded types of a field to the release's classes."""
    successors = functools.cache(lambda: release.successors(migration))

    def bind(name: str, field: Declaration) -> Declaration:
        hint = hints_of(type(release.owner)).get(name)
        types = {role: successors().bind(description, hint) for role, description in field.types.items()}
        return msgspec.structs.replace(field, types=types)

    return bind


class Previous:
    """The fields as they were before a migration, as read-only built-in collections."""

    __slots__ = ("__dict__", "_bind", "_catalog", "_discarded", "_kept", "_view")

    def __init__(
        self, view: View, catalog: Catalog, kept: frozenset[str], bind: Callable[[str, Declaration], Declaration]
    ) -> None:
        """`kept` are the fields that the new release continues to use as they are."""
        self._view = view
        self._catalog = catalog
        self._kept = kept
        self._bind = bind
        self._discarded: set[str] = set()

    def __getattr__(self, name: str) -> Any:
        if name not in self._catalog.fields:
            raise AttributeError(f"the group has no field `{name}`, only {quoted(self._catalog.fields)}")
        contents = self._read(name, self._bind(name, self._catalog.fields[name]))
        if self._catalog.fields[name].kind in ("Dict", "Set"):
            with_every_key(contents, self._view.count(name))
        vars(self)[name] = contents
        return contents

    def __setattr__(self, name: str, value: Any) -> None:
        if name not in self.__slots__:
            raise AttributeError(f"`old` is read-only: assign to `self.{name}` instead")
        super().__setattr__(name, value)

    def __delattr__(self, name: str) -> None:
        if name in self._kept:
            raise AttributeError(f"cannot discard `{name}`, because the class still declares it: remove or clear it")
        if name not in self._catalog.fields and self._view.get(UNDECLARED, name.encode()) is None:
            raise AttributeError(f"the group has no field `{name}`, only {quoted(self._catalog.fields)}")
        self._discarded.add(name)

    def _read(self, name: str, field: Declaration) -> Any:
        view, count = self._view, self._view.count(name)

        def unpack(role: str, array: bytes) -> tuple[Any, ...]:
            return tuple(unpack_described(field.types[role], plain) for plain in msgspec.msgpack.decode(array))

        match field.kind:
            case "Dict":
                keys, values = unpack("key", view.keys(name, 0, count)), unpack("value", view.values(name, 0, count))
                return frozendict(zip(keys, values))
            case "SortedDict":
                return previous_entries(name, field.types, view)
            case "Set":
                return dict.fromkeys(unpack("key", view.keys(name, 0, count))).keys()
            case "List" | "Queue" | "PriorityQueue":
                return unpack("item", view.values(name, 0, count))
            case "Value" | "Counter":
                stored = view.get(name, ONLY_KEY) or field.initial
                return unpack_described(field.types["value"], msgspec.msgpack.decode(stored))
        return None  # A lock has nothing to convert.
