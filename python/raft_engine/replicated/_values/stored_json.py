"""The shape for `Json` in the state, where values must not appear to be mutable."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .originals import Originals
from .read_only import READ_ONLY, read_only
from .shape import MismatchError, Packing, Shape, Type, name_of

_SCALARS = frozenset({type(None), bool, int, float, str})
_KEYS = frozenset({str})
_ALREADY_VALID = frozenset({type(None), *READ_ONLY.values()})


class StoredJson(Shape):
    """Packs like an argument, but unpacks to read-only containers.

    Attributes:
        place: The name of the field.
        originals: Returns where the running command remembers its containers, or None outside a command.
    """

    name = "Json"

    def __init__(self, mutable: Shape) -> None:
        self._mutable = mutable
        self.classes, self.forms = mutable.classes, mutable.forms
        self.place = ""
        self.originals: Callable[[], Originals | None] = lambda: None

    def describe(self) -> Type:
        return Type("json", self.name)

    def pack(self, value: Any, packing: Packing) -> Any:
        if type(value) in _ALREADY_VALID and not packing.sorts_dicts:
            return value
        plain = self._mutable.pack(value, packing)
        if (originals := self.originals()) is not None:
            originals.add_stored(self.place, value)
        return plain

    def unpack(self, plain: Any) -> Any:
        return unpack_json(plain, self.place, self.originals())


def unpack_json(plain: Any, place: str, originals: Originals | None) -> Any:
    """Return the read-only value for plain data."""
    if type(plain) in _SCALARS:
        return plain
    if type(plain) is not list and (type(plain) is not dict or not _KEYS.issuperset(map(type, plain))):
        raise MismatchError(f"Expected `Json`, got `{name_of(type(plain))}`")

    contents = plain
    if not _SCALARS.issuperset(map(type, plain.values() if type(plain) is dict else plain)):
        contents = plain.copy()  # A recorded default is shared.
        for key, item in plain.items() if type(plain) is dict else enumerate(plain):
            if type(item) not in _SCALARS:
                contents[key] = unpack_json(item, place, originals)

    container = read_only(contents)
    if originals is not None:
        originals.add(place, container)
    return container
