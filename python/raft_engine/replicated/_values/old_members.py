"""Matches a stored enum member with a member of the current release, and stands in for it if there is none."""

from __future__ import annotations

import enum
import functools
import operator
from collections.abc import Callable, Iterator
from typing import Any, NoReturn

from .shape import Type


def _operation(apply: Callable[[Any, Any], Any]) -> Callable[[OldMember, Any], Any]:
    """Return an operator that works on the value of a string or integer enum."""

    def method(self: OldMember, other: Any) -> Any:
        if isinstance(other, OldMember):
            other = other.value
        elif isinstance(other, enum.Enum):
            self._refuse()
        return apply(self.value, other) if self._described.mixin else NotImplemented

    return method


class OldMember:
    """A member of an enum, or a combination of flags, as the previous release had it.

    It is not a real string or integer, because it would then equal the member that has taken over its value.

    Attributes:
        name: Its latest name. The names of combined flags are joined with `|`.
        value: The stored value.
    """

    def __init__(self, described: Type, value: Any, successor: type[enum.Enum] | None = None) -> None:
        """`successor` is the enum that has taken the place of the described one."""
        self._described = described
        self._successor = successor
        self._is_flags = described.kind == "flags"
        self.value = value

        # The names of the member or of each flag, latest first.
        self._names: dict[Any, list[str]] = {}
        for name, own in described.members:
            if (own and value & own == own) if self._is_flags else own == value:
                self._names.setdefault(own, []).insert(0, name)
        self.name = "|".join(names[0] for names in self._names.values())

    def member_of(self, kind: type[enum.Enum]) -> enum.Enum | None:
        """Return the corresponding member or combination of another enum, if it has one."""
        members: list[Any] = [self._match(kind, value, names) for value, names in self._names.items()]
        if any(member is None for member in members):
            return None
        if not self._is_flags:
            return members[0] if members else None
        if functools.reduce(operator.or_, self._names, 0) != self.value:
            return None
        if issubclass(kind, enum.Flag):
            return functools.reduce(operator.or_, members, kind(0))
        return members[0] if len(members) == 1 else None

    def _match(self, kind: type[enum.Enum], value: Any, names: list[str]) -> enum.Enum | None:
        for name in names:
            # An alias such as DEFAULT may have moved to another member.
            member = kind.__members__.get(name)
            if member is not None and (name in (names[0], member.name) or member.value == value):
                return member

        # A string says what it means, so its member may be renamed.
        taken = dict(self._described.members)
        renamed = (member for member in kind if member.value == value and member.name not in taken)
        return next(renamed, None) if type(value) is str else None

    def _refuse(self) -> NoReturn:
        raise TypeError(
            f"{self!r} is a member of the previous release, and cannot be used like this with a member of the current "
            "one: compare their names"
        )

    def _plain(self) -> Any:
        if not self._described.mixin:
            raise TypeError(f"{self!r} is neither a string nor an integer: use its `value`")
        return self.value

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        """What `isinstance` and class patterns take this for."""
        return self._successor or (type(self.value) if self._described.mixin else enum.Enum)

    def __getattr__(self, name: str) -> Any:
        if name == "_value_":  # The operators of a real flag read this.
            self._refuse()
        if not name.startswith("_") and self._described.mixin and hasattr(self.value, name):
            return getattr(self.value, name)
        raise AttributeError(f"a member of the previous release has a `name` and a `value`, but no `{name}`")

    def __reduce__(self) -> tuple[Any, ...]:
        return OldMember, (self._described, self.value, self._successor)

    def __eq__(self, other: object) -> bool:
        if isinstance(other, OldMember):
            return (self._described.name, self.name, hash(self)) == (other._described.name, other.name, hash(other))
        if not isinstance(other, enum.Enum):
            return bool(self._described.mixin) and self.value == other
        if self.member_of(type(other)) is not other:
            return False
        if hash(other) != hash(self):  # A set or a dict would give another answer.
            self._refuse()
        return True

    def __hash__(self) -> int:
        return hash(self.value if self._described.mixin else self.name or None)

    def __bool__(self) -> bool:
        return bool(self.value) or not (self._described.mixin or self._is_flags)

    def __repr__(self) -> str:
        return f"<{self._described.name}.{self.name}: {self.value!r}>"

    def __str__(self) -> str:
        if self._described.mixin == "repr":
            return str(self.value)
        return f"{self._described.name}.{self.name}" if self.name else f"{self._described.name}({self.value})"

    def __format__(self, spec: str) -> str:
        return format(self.value if self._described.mixin == "repr" else str(self), spec)

    def __index__(self) -> int:
        return operator.index(self._plain())

    __lt__, __le__ = _operation(operator.lt), _operation(operator.le)
    __gt__, __ge__ = _operation(operator.gt), _operation(operator.ge)

    # ---- Flags ----

    def __iter__(self) -> Iterator[Any]:
        if not self._is_flags:
            return (item for item in self._plain())
        return (member_for(self._described, bits, self._successor) for bits in self._names)

    def __contains__(self, other: Any) -> bool:
        if not self._is_flags:
            return other in self._plain()
        return bool(self & other == other)

    def __and__(self, other: Any) -> Any:
        if not self._is_flags or isinstance(other, OldMember) or not isinstance(other, enum.Flag):
            return _operation(operator.and_)(self, other)
        flags = (self._match(type(other), value, names) for value, names in self._names.items())
        return other & functools.reduce(operator.or_, filter(None, flags), type(other)(0))


def member_for(described: Type, value: Any, successor: type[enum.Enum] | None) -> enum.Enum | OldMember:
    """Return the successor's member for a stored value, or else a stand-in."""
    old = OldMember(described, value, successor)
    member = None if successor is None else old.member_of(successor)
    return old if member is None else member
