"""The catalog, in which the group records what its releases have declared."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

import msgspec

from .._native import View
from ._command import Signature
from ._keys import ONLY_KEY
from ._values import Conflict, Description, encode, merge, quoted

CATALOG = ".catalog"


class Declaration(msgspec.Struct, frozen=True, omit_defaults=True):
    """A field.

    Attributes:
        kind: The name of its class, such as `Dict`.
        types: The types of its keys, values or items.
        initial: The encoded value of an attribute that has not been written.
        is_shelved: Whether a release with a migration has left it out, so that its absence is no longer suspicious.
        key_layout: How the keys of a `SortedDict` are encoded for sorting.
    """

    kind: str
    types: dict[str, Description]
    initial: bytes = b""
    is_shelved: bool = False
    key_layout: str = ""


class Catalog(msgspec.Struct, frozen=True, omit_defaults=True):
    """The union of the releases that the group has run, or the declarations of one release.

    Attributes:
        fields: The fields, by name.
        methods: The signatures of the commands and queries, by name and version, as in `reserve/1`.
        version: The version of the state. All migrations up to it have run. It is 0 until the group's first effect.
        members: The members that allow a higher version, with that version.
        migrated: The version of the last migration that has changed each field.
        migrations: The name of each migration that has run, or that the group has started with, by version.
        failure: Why the last attempt to reach a higher version has failed.
    """

    fields: dict[str, Declaration] = {}
    methods: dict[str, Signature] = {}
    version: int = 0
    members: dict[int, int] = {}
    migrated: dict[str, int] = {}
    migrations: dict[int, str] = {}
    failure: str = ""


decode_catalog = msgspec.msgpack.Decoder(Catalog).decode


def write_catalog(view: View, catalog: Catalog) -> None:
    """Replace the catalog."""
    view.put(CATALOG, ONLY_KEY, encode(catalog))


class Merged(NamedTuple):
    """The result of merging a release into a catalog.

    Attributes:
        catalog: The catalog with everything that does not conflict.
        conflicts: What the release has changed in each field that it cannot use without a migration.
        hidden: The fields with data that it omits while adding others.
        misread: The changes to methods that would give callers' data another meaning.
        depends_on: The fields for which it has mattered whether they have data.
    """

    catalog: Catalog
    conflicts: dict[str, str]
    hidden: list[str]
    misread: list[str]
    depends_on: list[str]


def merge_release(catalog: Catalog, own: Catalog, count: Callable[[str], int]) -> Merged:
    """Merge the declarations of a release into the catalog. `count` returns the number of entries in a field."""
    fields, conflicts, depends_on, hidden = dict(catalog.fields), {}, [], []
    for name in own.fields.keys() & fields.keys():
        found: list[Conflict] = []
        merged = _merge_field(name, fields[name], own.fields[name], found)
        if found:
            depends_on.append(name)
        if found and (count(name) or fields[name].initial):
            conflicts[name] = found[0].change
        else:
            fields[name] = own.fields[name] if found else merged

    if added := [name for name in own.fields if name not in fields]:
        omitted = [name for name, field in fields.items() if name not in own.fields and not field.is_shelved]
        depends_on += omitted
        if hidden := list(filter(count, omitted)):
            conflicts |= dict.fromkeys(added, f"adds {quoted(added)} and omits {quoted(hidden)}, which has data")
        else:
            fields |= {name: own.fields[name] for name in added}

    found = []
    methods = catalog.methods | {
        key: _merge_signature(key, catalog.methods.get(key, {}), signature, found)
        for key, signature in own.methods.items()
    }
    misread = [conflict.change for conflict in found if conflict.is_silent]
    return Merged(
        msgspec.structs.replace(catalog, fields=fields, methods=methods), conflicts, hidden, misread, depends_on
    )


def _merge_field(name: str, recorded: Declaration, own: Declaration, found: list[Conflict]) -> Declaration:
    if recorded.kind != own.kind:
        found.append(Conflict(f"changes `{name}` from `{recorded.kind}` to `{own.kind}`"))
        return recorded
    types = {role: merge(recorded.types[role], own.types[role], name, found) for role in own.types}
    if recorded.key_layout != own.key_layout:
        change = f"changes what the keys of `{name}` are sorted by from `{recorded.key_layout}` to `{own.key_layout}`"
        found.append(Conflict(change))
    return Declaration(own.kind, types, recorded.initial, key_layout=recorded.key_layout)


def misreadings(catalog: Catalog, key: str, signature: Signature) -> list[str]:
    """Return the changes in a caller's signature that give data another meaning."""
    found: list[Conflict] = []
    _merge_signature(key, catalog.methods.get(key, {}), signature, found)
    return [conflict.change for conflict in found if conflict.is_silent]


def _merge_signature(key: str, recorded: Signature, own: Signature, found: list[Conflict]) -> Signature:
    method = key.partition("/")[0]
    return recorded | {name: merge(recorded.get(name, {}), own[name], f"{method}({name})", found) for name in own}
