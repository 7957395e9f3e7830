"""Describes annotations as data, and merges the descriptions of two releases."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

import msgspec

from .shape import Description, Shape, Type, encode, name_of


class Conflict(NamedTuple):
    """A difference between two releases that needs a migration.

    Attributes:
        change: What the new release has changed.
        is_silent: Whether data would be misread. Otherwise, reading it would fail.
    """

    change: str
    is_silent: bool = False


def describe(shape: Shape, parents: tuple[Shape, ...] = ()) -> Description:
    """Describe an annotation. `parents` are the shapes that contain it."""
    description = {}
    for alternative in shape.alternatives():
        if alternative in parents:
            described = Type("parent", depth=len(parents) - parents.index(alternative))
        else:
            described = alternative.describe()
            described.parts = {
                key: describe(part, (*parents, alternative)) for key, part in alternative.parts().items()
            }
        description[_key(described)] = described
    return description


def adopt(shape: Shape, recorded: Description, parents: tuple[Shape, ...] = ()) -> bool:
    """Make a shape use the recorded defaults instead of those of its classes. See `Shape.adopt` for the result."""
    is_misleading = False
    for alternative in shape.alternatives():
        if alternative not in parents and (match := recorded.get(_key(alternative.describe()))) is not None:
            is_misleading |= alternative.adopt(match)
            for key, part in alternative.parts().items():
                is_misleading |= adopt(part, match.parts.get(key, {}), (*parents, alternative))
    return is_misleading


def count_defaults(description: Description) -> int:
    """Return the number of attributes with a default, at any depth."""
    return sum(len(each.defaults) + sum(map(count_defaults, each.parts.values())) for each in description.values())


def header_of_flat_record(description: Description) -> int | None:
    """Return the first byte of a complete value, if it is a class without other classes inside it."""
    [record, *others] = description.values() or [Type("")]
    if others or record.kind != "record" or record.tag or any(map(_has_class, record.parts.values())):
        return None
    return encode(dict.fromkeys(record.parts))[0] if len(record.parts) < 16 else None  # Longer maps have more header.


def _has_class(description: Description) -> bool:
    return any(
        each.kind in ("record", "row", "parent") or any(map(_has_class, each.parts.values()))
        for each in description.values()
    )


def has_positions(description: Description) -> bool:
    """Return whether the data needs the description to be understood, because it has positions or codes for names."""
    return any(
        each.kind == "row" or bool(each.members) or any(map(has_positions, each.parts.values()))
        for each in description.values()
    )


def without_defaults(description: Description) -> Description:
    """Return a description that says which attributes have a default, but not its value, which may be random."""
    return {
        key: msgspec.structs.replace(
            each,
            defaults=dict.fromkeys(each.defaults, b""),
            parts={name: without_defaults(part) for name, part in each.parts.items()},
        )
        for key, each in description.items()
    }


def _key(described: Type) -> str:
    """Return what distinguishes an alternative from the other members of a union."""
    forms = sorted({name_of(type(value)) for _, value in described.members})
    return " ".join(map(str, (described.kind, *forms, *(described.tag or ()), described.depth or ""))).strip()


def merge(recorded: Description, own: Description, place: str, conflicts: list[Conflict]) -> Description:
    """Return the union of two descriptions, and add to `conflicts`.

    The recorded defaults take precedence. Names come from `own`, because a later migration finds classes by them.
    """
    if recorded.keys() - own.keys() and own.keys() - recorded.keys():
        conflicts.append(Conflict(f"changes the type of `{place}` from `{_spell(recorded)}` to `{_spell(own)}`"))

    merged = recorded | own
    for key in recorded.keys() & own.keys():
        old, new = recorded[key], own[key]
        if old.kind in ("record", "row", "tuple"):
            conflicts += _attribute_conflicts(old, new, place)
        conflicts += _member_conflicts(old, new, place)

        parts = old.parts | new.parts
        for name in old.parts.keys() & new.parts.keys():
            inner = f"{place}.{name}" if old.kind in ("record", "row") else place
            parts[name] = merge(old.parts[name], new.parts[name], inner, conflicts)
        members = [member for member in old.members if member not in new.members] + new.members
        merged[key] = msgspec.structs.replace(new, parts=parts, members=members, defaults=new.defaults | old.defaults)
    return merged


def _attribute_conflicts(old: Type, new: Type, place: str) -> Iterable[Conflict]:
    added = [name for name in new.parts if name not in old.parts]
    omitted = [name for name in old.parts if name not in new.parts]
    is_reordered = old.kind == "row" and any(first != second for first, second in zip(old.parts, new.parts))

    if old.kind == "tuple" and (added or omitted):
        yield Conflict(f"changes the length of a tuple in `{place}` from {len(old.parts)} to {len(new.parts)}")
    elif is_reordered:
        change = f"changes the attributes of `{new.name}` in `{place}` from {quoted(old.parts)} to {quoted(new.parts)}"
        yield Conflict(f"{change}, although they are encoded by position", is_silent=True)
    elif added and omitted:
        yield Conflict(f"replaces the attribute {quoted(omitted)} of `{new.name}` in `{place}` with {quoted(added)}")
    elif required := [name for name in added if name not in new.defaults]:
        yield Conflict(f"adds the attribute {quoted(required)} to `{new.name}` in `{place}` without a default")
    elif required := [name for name in omitted if name not in old.defaults]:
        yield Conflict(f"removes the attribute {quoted(required)} from `{new.name}` in `{place}`")


def _member_conflicts(old: Type, new: Type, place: str) -> Iterable[Conflict]:
    values = dict(new.members)
    kept: set[Any] = {value for name, value in old.members if name in values and values[name] == value}
    names = {value: name for name, value in new.members}

    for name, value in old.members:
        # A string says what it means, so its member may be renamed.
        if value in names and value not in kept and (name in values or type(value) is int):
            change = f"gives {value!r}, the value of `{old.name}.{name}` in `{place}`, to `{new.name}.{names[value]}`"
            yield Conflict(change, is_silent=True)
        elif name in values and values[name] != value:
            yield Conflict(f"changes the value of `{old.name}.{name}` in `{place}` from {value!r} to {values[name]!r}")


def _spell(description: Description) -> str:
    return " | ".join(each.name or each.kind for each in description.values())


def quoted(names: Iterable[str]) -> str:
    """Return names for a message."""
    return ", ".join(f"`{name}`" for name in names)
