"""Decides which class of the current release represents each recorded class in a migration."""

from __future__ import annotations

import enum
import functools
from collections.abc import Callable, Iterable, Sequence
from typing import Any

import msgspec

from .classes import Model, record_for
from .known_classes import attributes_of, classes_in, classes_named_in, classes_of_modules, reachable_classes
from .old_members import OldMember, member_for
from .previous import Bound
from .records import Declared
from .shape import Description, Type
from .stand_ins import convertible, stand_in_for

_ENUMS, _RECORDS = ("enum", "flags"), ("record", "row")
_UNRELATED, _SIMILAR, _SUFFICIENT, _IDENTICAL = range(4)
"""How well a class fits a recorded one. A sufficient record has every attribute, and a sufficient enum any member."""


class Successors:
    """The classes that one migration can use."""

    def __init__(self, owner: type, hints: Iterable[Any], migration: Callable[..., Any]) -> None:
        """`owner` is the replicated class, and `hints` are the annotations of its fields and methods."""
        self._used = reachable_classes(hints)
        self._named = reachable_classes(dict.fromkeys(classes_named_in(migration, owner)))
        self._orders: dict[frozenset[str], tuple[str, ...]] = {}

        modules = [each.__module__ for each in (migration, *owner.__mro__, *self._used)]
        self._by_name: dict[str, dict[type, None]] = {}
        for kind in (*self._used, *self._named, *classes_of_modules(modules)):
            self._by_name.setdefault(kind.__name__, {})[kind] = None

    def bind(self, description: Description, hint: Any) -> Description:
        """Return the description for `unpack_described`. `hint` is the release's annotation at the same place."""
        return {key: self._bind(described, hint) for key, described in description.items()}

    def _bind(self, described: Type, hint: Any) -> Bound:
        bound, hints = Bound(**msgspec.structs.asdict(described)), dict[str, Any]()
        if described.kind in _ENUMS:
            successor = self._successor(described, classes_in(hint))
            bound.make = functools.cache(lambda value: member_for(described, value, successor))
            if successor is not None:
                convertible.get({})[successor] = functools.cache(_old_member)
        elif described.kind in _RECORDS:
            successor = self._successor(described, classes_in(hint))
            bound.make = self._maker(described, successor)
            hints = {each.key: each.hint for each in (successor and attributes_of(successor)) or ()}

        bound.parts = {name: self.bind(part, hints.get(name, hint)) for name, part in described.parts.items()}
        return bound

    def _successor(self, described: Type, at_place: list[type]) -> type | None:
        ranks = {}
        for kind in self._by_name.get(described.name, ()):
            fit, is_used = _fit(described, kind), kind in self._used
            if fit >= _SUFFICIENT or (fit and is_used):
                is_unchanged = fit == _IDENTICAL and is_used and kind in at_place
                is_kept_for_migration = fit == _IDENTICAL and not is_used and kind in self._named
                ranks[kind] = (fit >= _SUFFICIENT, is_unchanged, is_kept_for_migration, is_used, kind in at_place, fit)
        if not ranks:
            return self._renamed(described, at_place)

        best = [kind for kind, rank in ranks.items() if rank == max(ranks.values())]
        if len(best) > 1:
            raise TypeError(
                f"this release has several classes named `{described.name}` that fit the stored values, in "
                f"{' and '.join(kind.__module__ for kind in best)}: rename those that the values do not belong to"
            )
        return best[0]

    def _renamed(self, described: Type, at_place: list[type]) -> type | None:
        """Return the only class that differs in nothing but its name, or in further members."""
        # Unrelated records often have the same attributes, so only their place identifies them.
        for kinds in (at_place, self._used if described.kind in _ENUMS else []):
            if found := {kind for kind in kinds if _fit(described, kind) == _IDENTICAL}:
                return found.pop() if len(found) == 1 else None
        return None

    def _maker(self, described: Type, successor: type | None) -> Callable[[dict[str, Any], Any], Any]:
        order = self._orders.setdefault(frozenset(described.parts), tuple(described.parts))
        is_reordered = successor is not None and _is_reordered(described, attributes_of(successor) or ())
        stand_in = functools.cache(lambda: stand_in_for(described, order, successor, is_reordered))
        if successor is not None and _fit(described, successor) >= _SUFFICIENT:
            convertible.get({})[successor] = _converter(successor, stand_in)
            return _builder(successor, lambda attributes: stand_in()(attributes))
        return lambda attributes, _: stand_in()(attributes)


def _fit(described: Type, kind: type) -> int:
    if described.kind in _ENUMS:
        if not issubclass(kind, enum.Enum):
            return _UNRELATED
        values = {name: member.value for name, member in kind.__members__.items()}
        if all(name in values and values[name] == value for name, value in described.members):
            return _IDENTICAL
        has_member = any(OldMember(described, value).member_of(kind) is not None for _, value in described.members)
        return _SUFFICIENT if has_member else _SIMILAR

    if (attributes := attributes_of(kind)) is None or (record := record_for(kind)) is None:
        return _UNRELATED
    if described.tag is not None and record.tag not in (None, described.tag):
        return _UNRELATED
    added = [each for each in attributes if each.key not in described.parts]
    is_complete = len(attributes) - len(added) == len(described.parts) and all(each.default for each in added)
    if not is_complete or _is_reordered(described, attributes):
        return _SIMILAR
    return _SUFFICIENT if added else _IDENTICAL


def _is_reordered(described: Type, attributes: Sequence[Declared]) -> bool:
    return described.kind == "row" and any(key != each.key for key, each in zip(described.parts, attributes))


def _old_member(member: enum.Enum) -> OldMember:
    kind = type(member)
    members = [(each.name, each.value) for each in kind]
    return OldMember(Type("flags" if issubclass(kind, enum.Flag) else "enum", kind.__name__, {}, members), member.value)


def _converter(kind: type, stand_in: Callable[[], Any]) -> Callable[[Any], Any]:
    attributes = attributes_of(kind) or ()
    return lambda instance: stand_in()({each.key: getattr(instance, each.name) for each in attributes})


def _builder(kind: type, stand_in: Callable[[dict[str, Any]], Any]) -> Callable[[dict[str, Any], Any], Any]:
    """Return a function that creates an instance. An attribute keeps its value, even if its type has changed."""
    record = record_for(kind)
    assert record is not None, "the class fits a recorded record"
    attributes, is_model = record.declared(), isinstance(record, Model)
    keys = frozenset(each.key for each in attributes)

    def build(stored: dict[str, Any], plain: Any) -> Any:
        if not keys.issuperset(stored):  # A caller's release can have attributes that no member has recorded.
            return stand_in(stored)
        values = {}
        for name, key, _, default in attributes:
            values[name] = stored[key] if key in stored or default is None else default()
        instance = record.build(values)
        if is_model and type(plain) is dict:
            unset = plain.get(".unset", ())
            instance.model_fields_set.intersection_update(name for name in plain if name not in unset)
        return instance

    return build
