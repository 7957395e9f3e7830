"""`Release`, the application's code in this process, and how it fits a given state."""

from __future__ import annotations

import functools
import itertools
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import msgspec

from .._native import View
from ..errors import SchemaError
from . import _import_state
from ._catalog import CATALOG, Catalog, Declaration, Merged, decode_catalog, merge_release, misreadings
from ._claims import count_data
from ._command import FIRST_VERSION, RESULT, Call, Command, Version
from ._constants import constants_of
from ._exceptions import MISFIT, OUTDATED
from ._field import Field
from ._fit import Fit
from ._keys import ONLY_KEY
from ._migration import Migration, migrations_of
from ._names import names_in
from ._values import Successors, count_defaults, hints_of


class Release:
    """The fields, methods and migrations of a replicated object's class, bound to one object.

    Attributes:
        owner: The replicated object.
        fields: The fields, by name.
        commands: The implementations of each command, newest first. A field's commands have dotted names.
        queries: The queries, by name.
        migrations: The migrations, in order.
        version: The class's version, which is the highest version of any command, migration or attribute.
    """

    def __init__(
        self,
        owner: object,
        fields: dict[str, Field[Any]],
        commands: Mapping[str, Command[..., Any]],
        queries: Mapping[str, Callable[..., Any]],
    ) -> None:
        self.owner = owner
        self.fields = fields
        self.migrations = migrations_of(type(owner), fields)
        self.commands = {name: declared.bind(name, owner) for name, declared in commands.items()}
        self.queries = {name: Version(name, 0, query, hints_of(query), owner) for name, query in queries.items()}

        for name, field in fields.items():
            for verb in field._commands:
                function = getattr(type(field), f"apply_{verb}")
                method = Version(f"{name}.{verb}", field._version, function, hints_of(function), field)
                method.content, method.waits = field._contents.get(verb), verb in field._waiting_commands
                self.commands[method.name] = [method]
            for verb in field._queries:
                function = getattr(type(field), f"answer_{verb}")
                self.queries[f"{name}.{verb}"] = Version(f"{name}.{verb}", 0, function, hints_of(function), field)

        self._methods = [*(each for versions in self.commands.values() for each in versions), *self.queries.values()]
        versions = [migration.version for migration in self.migrations]
        versions += [max(method.number, method.version) for method in self._methods]
        versions += [codec.version for field in fields.values() for codec in field._codecs.values()]
        self.version = max(versions, default=FIRST_VERSION)
        self._constants = constants_of(type(owner), hints_of(type(owner)))
        self._declared: Catalog | None = None
        self._cached: tuple[object, list[str], list[bool], Fit] | None = None

    @property
    def declared(self) -> Catalog:
        """What this release declares. Default factories are called once, on first use."""
        if self._declared is None:
            fields = {
                name: Declaration(
                    type(field).__name__,
                    {role: codec.describe() for role, codec in field._codecs.items()},
                    field._initial,
                    key_layout=field._key_layout,
                )
                for name, field in self.fields.items()
            }
            methods = {each.key: each.signature() for each in self._methods if "." not in each.name or each.content}
            self._declared = Catalog(fields, methods, self.version)
        return self._declared

    def successors(self, migration: Migration) -> Successors:
        """Return the classes that can represent the previous release's values in a migration."""
        kind = type(self.owner)
        annotated = [kind, *(method.function for method in self._methods if "." not in method.name)]
        hints = [hint for each in annotated for hint in hints_of(each).values()]
        return Successors(kind, hints, migration.function)

    def first_catalog(self, version: int) -> Catalog:
        """Return the catalog of a new or imported state, which needs none of the migrations up to its version."""
        migrations = {each.version: each.name for each in self.migrations if each.version <= version}
        return Catalog(version=version, migrations=migrations)

    # ---- Calls ----

    def resolve(self, call: Call, fit: Fit) -> tuple[Version, Sequence[Any]]:
        """Return the implementation of a command and its arguments, or raise `SchemaError`."""
        for method in self.commands.get(call.name, ()):
            if method.number <= call.version:
                if call.version > fit.catalog.version:
                    raise SchemaError(
                        f"the call needs version {call.version}, but the group has {fit.catalog.version}", OUTDATED
                    )
                if method.decode_simple and call.names == method.arguments.names and call.signature is None:
                    try:
                        return method, method.decode_simple(call.values)
                    except msgspec.MsgspecError, UnicodeError:
                        pass  # The general path reports which argument is wrong.
                return method, self.arguments(method, call, fit)
        raise unknown_command(call)

    def arguments(self, method: Version, call: Call, fit: Fit) -> list[Any]:
        """Decode the arguments of a call, or raise `SchemaError`."""
        names = call.names
        if names is None:
            names = [name for name in fit.merged.methods.get(method.key, method.arguments.names) if name != RESULT]
        try:
            if call.signature is not None and (changes := misreadings(fit.merged, method.key, call.signature)):
                raise TypeError(f"the caller's release {changes[0]}")
            return method.arguments.decode(call.values, names)
        except (TypeError, RecursionError) as error:
            raise SchemaError(f"the call does not fit the release that received it: {error}", MISFIT) from None

    # ---- The fit ----

    def fit(self, view: View) -> Fit:
        """Compare this release with a state. This is quick unless the catalog has changed since the last call."""
        stored = view.get(CATALOG, ONLY_KEY)
        key = (stored or _import_state.progress(view).version, view.count(_import_state.UNDECLARED))
        if self._cached is not None:
            cached_key, depends_on, had_data, fit = self._cached
            if cached_key == key and (not depends_on or had_data == _have_data(view, depends_on)):
                return fit

        catalog = decode_catalog(stored) if stored else self.first_catalog(_import_state.progress(view).version)
        merged = merge_release(catalog, self.declared, functools.partial(count_data, view))
        fit = self._judge(view, catalog, merged)
        depends_on = merged.depends_on + [name for name in self._constants if name in catalog.fields]
        self._cached = key, depends_on, _have_data(view, depends_on), fit
        return fit

    def _judge(self, view: View, catalog: Catalog, merged: Merged) -> Fit:
        version = catalog.version or self.version
        done = [migration for migration in self.migrations if migration.version <= version]
        pending = self.migrations[len(done) :]

        lacks_values = not catalog.version
        for name in self.fields.keys() - merged.conflicts.keys():
            recorded, declaration = catalog.fields.get(name), merged.catalog.fields[name]
            lacks_values |= declaration.initial != (b"" if recorded is None else recorded.initial)
            if recorded is not None and (recorded == declaration or count_data(view, name) or declaration.initial):
                lacks_values |= _defaults(recorded) != _defaults(declaration)
                for role, codec in self.fields[name]._codecs.items():
                    codec.adopt(recorded.types.get(role, {}))

        unavailable = {
            name: "has data from 1.0.0-rc.2, which only a leader that declares the field can import"
            for name in self.fields
            if view.get(_import_state.UNDECLARED, name.encode()) is not None
        }
        for migration in reversed(pending):
            reason = f"cannot be used by this release until migration {migration.name} has run, which "
            reason += f"has failed: {catalog.failure}" if catalog.failure else "happens once all members have it"
            named = () if self._handles_transition(migration) else filter(migration.names, self.fields)
            unavailable |= dict.fromkeys((*named, *merged.conflicts), reason)

        return Fit(
            catalog,
            merged.catalog,
            merged.catalog == catalog,
            lacks_values,
            self._refusal(view, catalog, merged, pending),
            merged.conflicts,
            {name: f"`{name}` {reason}" for name, reason in unavailable.items()},
            frozenset(
                name
                for name in self.fields
                if name in unavailable or any(each.affects(name) for each in self.migrations)
            ),
            done,
            pending,
        )

    def _handles_transition(self, migration: Migration) -> bool:
        """Return whether the class distinguishes the states before and after a migration by itself."""
        if migration.retires or any(method.number >= migration.version for method in self._methods):
            return True
        return any("group_version" in names_in(method.function, type(self.owner)) for method in self._methods)

    def _refusal(self, view: View, catalog: Catalog, merged: Merged, pending: list[Migration]) -> str | None:
        release = f"this release of {type(self.owner).__qualname__}"
        if self.version < catalog.version:
            return (
                f"{release} has version {self.version}, but the group has moved on to version {catalog.version}. "
                "Deploy a newer release. If you have deleted a migration, keep an empty one with "
                f"version={catalog.version}"
            )
        for migration in self.migrations:
            recorded = catalog.migrations.get(migration.version)
            if migration.version <= catalog.version and migration.name != recorded and not migration.is_empty:
                advice = "If the data does not need it, empty the method"
                if recorded is not None:
                    advice = f"If you have only renamed {recorded}, restore that name or empty the method"
                return (
                    f"{release} has migration {migration.name} with version {migration.version}, which has not run and "
                    f"never would, because the group already has version {catalog.version}. To run it, give it "
                    f"version={self.version + 1}. {advice}"
                )
        if merged.misread:
            return (
                f"{release} {merged.misread[0]}, so the data of other callers would be misread. Keep the recorded "
                "values and order, and add new ones after them. Otherwise, give that method or queue a new name"
            )

        def is_handled(name: str) -> bool:
            return any(migration.takes_old and migration.names(name) for migration in pending)

        for name in self._constants:
            if name in catalog.fields and count_data(view, name) and not is_handled(name):
                return (
                    f"{release} has `{name}` without an annotation, so it would read a constant instead of the data in "
                    f"that field. Declare the field as `{name}: ...`, or use `ClassVar` if you mean a constant"
                )

        for name, change in merged.conflicts.items():
            needed = [name] if name in catalog.fields else merged.hidden
            if (missing := next(itertools.filterfalse(is_handled, needed), None)) is not None:
                return (
                    f"{release} {change}. Undo that change, or add a method `(self, old)` with "
                    f"@migration(version={max(self.version, catalog.version) + (not pending)}) that converts "
                    f"`old.{missing}`, or discards it with `del`"
                )
        return None


def unknown_command(call: Call) -> SchemaError:
    """Return the exception for a call of a command that this release lacks."""
    return SchemaError(f"the leader's release has no version {call.version} of command {call.name!r:.100}", OUTDATED)


def _have_data(view: View, fields: list[str]) -> list[bool]:
    return [count_data(view, name) > 0 for name in fields]


def _defaults(declaration: Declaration) -> int:
    return sum(map(count_defaults, declaration.types.values()))


def with_version(catalog: Catalog, version: int) -> Catalog:
    """Return the catalog of a state that has reached `version`."""
    members = {member: allowed for member, allowed in catalog.members.items() if allowed > version}
    return msgspec.structs.replace(catalog, version=version, members=members, failure="")
