"""The shape for unions.

The encoding does not say which member of a union a value belongs to, so adding a member does not change existing data.
In return, the members must have different encodings.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Sequence
from typing import Any

from .read_only import READ_ONLY
from .records import Record
from .shape import MismatchError, Packing, Shape


class OneOf(Shape):
    """A union, including `Optional`."""

    def __init__(self, members: Sequence[Shape]) -> None:
        self._members: list[Shape] = []
        for member in members:
            self._members += member._members if isinstance(member, OneOf) else [member]

        for first, second in itertools.combinations(self._members, 2):
            if first.classes & second.classes or (first.forms & second.forms and not _have_tags(first, second)):
                raise TypeError(
                    f"`{first.name}` and `{second.name}` cannot be in the same union, because their encodings could be "
                    "confused: use a class with an optional attribute for each, or msgspec Structs with `tag=True`"
                )

        self._by_class = {kind: member for member in self._members for kind in member.classes}
        self._by_form = {form: member for member in self._members for form in member.forms}
        self._tagged = [member for member in self._members if isinstance(member, Record) and member.tag is not None]

        self.name = " | ".join(member.name for member in members)
        self.classes = frozenset(self._by_class)
        self.forms = frozenset(self._by_form)
        self._by_class |= {READ_ONLY[kind]: self._by_class[kind] for kind in self.classes & READ_ONLY.keys()}
        self.is_native = all(member.is_native for member in members)
        # Members such as `int` and `bool` have equal values.
        self.is_exact = all(member.is_exact for member in members) and len(self.classes - {type(None)}) == 1

    def alternatives(self) -> Sequence[Shape]:
        return [alternative for member in self._members for alternative in member.alternatives()]

    def pack(self, value: Any, packing: Packing) -> Any:
        if (exact := self._by_class.get(type(value))) is not None:
            return exact.pack(value, packing)

        # A member may accept a similar class, such as an int for a float.
        for member in self._members:
            with contextlib.suppress(MismatchError):
                return member.pack(value, packing)
        raise self.mismatch(value)

    def unpack(self, plain: Any) -> Any:
        for record in self._tagged:
            if record.has_tag(plain):
                return record.unpack(plain)

        member = self._by_form.get(type(plain))
        if member is None and type(plain) is int:
            member = self._by_class.get(float)
        if member is None:
            raise self.mismatch(plain)
        return member.unpack(plain)


def _have_tags(first: Shape, second: Shape) -> bool:
    """Return whether two shapes are Structs that can be told apart by their tags."""
    if not isinstance(first, Record) or not isinstance(second, Record) or first.tag is None or second.tag is None:
        return False
    return first.tag.key == second.tag.key and first.tag.value != second.tag.value
