"""What a migration receives in place of the previous release's classes. New fields accept them by name."""

from __future__ import annotations

import enum
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any


class OldRecord(SimpleNamespace):
    """An instance of a dataclass, named tuple, Struct or model. `vars` returns its attributes."""

    __slots__ = ("_tag",)
    _tag: tuple[str, str | int] | None

    @classmethod
    def of(cls, attributes: dict[str, Any], tag: tuple[str, str | int] | None) -> OldRecord:
        """Return an instance. `tag` is that of a tagged Struct."""
        record = cls(attributes)
        record._tag = tag
        return record

    def __replace__(self, /, **changes: Any) -> OldRecord:
        return self.of(vars(self) | changes, self._tag)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, OldRecord) and (self._tag, vars(self)) == (other._tag, vars(other))

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:  # type: ignore[override]
        return hash(frozenset(vars(self).items()))


@dataclass(frozen=True, eq=False)
class OldMember:
    """A member of an enum, or a combination of flags. It equals a member with its name or one of its aliases."""

    name: str
    value: Any
    aliases: tuple[str, ...] = ()

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, (OldMember, enum.Enum)):
            return NotImplemented
        return (other.name or "") in (self.name, *self.aliases)

    def __hash__(self) -> int:
        return hash(self.name)
