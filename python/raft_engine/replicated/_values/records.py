"""The shape for classes with named attributes. `classes` adapts it to each kind of class.

Like `pickle`, unpacking restores the attributes without running `__init__`, `__post_init__` or validators. They ran
when the value was created, and running them again could change it, or give a different result on each server.
"""

from __future__ import annotations

import functools
import typing
from collections.abc import Sequence
from typing import Annotated, Any, NamedTuple

from .shape import MismatchError, Packing, Shape, encode

NO_DEFAULT: Any = object()


class UnresolvedError(TypeError):
    """An annotation refers to a name that is not defined, or not yet."""


def annotated(hint: Any, metadata: Sequence[Any]) -> Any:
    """Attach metadata, if there is any, to an annotation."""
    arguments = (hint, *metadata)
    return Annotated[arguments] if metadata else hint


def hints_of(owner: Any) -> dict[str, Any]:
    """Return the annotations of a function or a class, including `Annotated` metadata."""
    try:
        return typing.get_type_hints(owner, include_extras=True)
    except (NameError, AttributeError) as error:  # A circular import causes an AttributeError.
        place = owner.__qualname__
        raise UnresolvedError(f"{place}: {error}. Annotations must refer to module-level classes") from None


class Declared(NamedTuple):
    """An attribute as its class declares it.

    Attributes:
        key: The attribute's name in the encoding.
        default: The default, if it is the same in every process, and otherwise `NO_DEFAULT`.
    """

    name: str
    key: str
    hint: Any
    default: Any


class Attribute(NamedTuple):
    """A parsed attribute. `since` is the version that added it, or 0 if the class always had it."""

    name: str
    key: str
    shape: Shape
    default: Any
    since: int


class Tag(NamedTuple):
    """The constant that identifies a tagged Struct in a union."""

    key: str
    value: str | int


class Record(Shape):
    """A class with named attributes. It is encoded as a map with sorted keys, or as a list in declaration order.

    Attributes:
        is_frozen: Whether instances are immutable.
        compares_by_value: Whether a copy is equal to the original.
        frozen_advice: How to declare such a class.
        may_omit_defaults: Whether other encoders leave out attributes that have their default.
    """

    is_frozen: bool
    frozen_advice = ""
    tag: Tag | None = None
    may_omit_defaults = False

    def __init__(self, kind: Any, is_list: bool = False) -> None:
        self.kind = kind
        self.name = kind.__name__
        self.classes = frozenset({kind})
        self.forms = frozenset({list if is_list else dict})
        self.compares_by_value = kind.__eq__ is not object.__eq__
        self._is_list = is_list

    def declared(self) -> list[Declared]:
        """Return the attributes in declaration order."""
        raise NotImplementedError

    def build(self, values: dict[str, Any]) -> Any:
        """Return an instance with the given attributes, which are in declaration order."""
        raise NotImplementedError

    def define(self, attributes: Sequence[Attribute]) -> None:
        """Complete the shape. This is a separate step because the attributes may refer back to it."""
        versions = [attribute.since for attribute in attributes]
        if self._is_list and versions != sorted(versions):
            raise TypeError(f"{self.name} is encoded by position: add new attributes at the end, in version order")

        self._attributes = attributes
        self._packing_order = attributes if self._is_list else sorted(attributes, key=lambda attribute: attribute.key)
        self._names = frozenset(attribute.name for attribute in attributes)
        self._keys = frozenset(attribute.key for attribute in attributes)
        self._added = [attribute for attribute in reversed(self._attributes) if attribute.since]

        self.is_native = (
            all(attribute.shape.is_native and not attribute.name.startswith("_") for attribute in attributes)
            and not (self._added or self.may_omit_defaults)
            and not hasattr(self.kind, "__post_init__")
        )

    def pack_defaults(self) -> None:
        """Validate the defaults that stand in for absent attributes. Requires every shape to be complete."""
        self._defaults: dict[str, Any] = {}
        for name, key, shape, default, since in self._attributes:
            if default is not NO_DEFAULT and (since or self.may_omit_defaults):
                try:
                    self._defaults[key] = shape.pack(default, Packing())
                except (MismatchError, OverflowError) as error:
                    raise TypeError(f"the default of {self.name}.{name}: {error}") from None

    # ---- Packing ----

    def pack(self, value: Any, packing: Packing) -> Any:
        if type(value) is not self.kind:
            raise self.mismatch(value)
        if not self._names.issuperset(getattr(value, "__dict__", ())):
            self._refuse_undeclared(value)

        plain = {}
        try:
            for name, key, shape, _, _ in self._packing_order:
                plain[key] = shape.pack(getattr(value, name), packing)
        except MismatchError as error:
            raise error.inside(f".{name}") from None
        except AttributeError:
            raise MismatchError(f"`{self.name}.{name}` is not set") from None

        if self._added:
            self._omit_added(plain, packing)
        if self.tag is not None:
            plain = {self.tag.key: self.tag.value, **plain}
        return list(plain.values()) if self._is_list else plain

    def _refuse_undeclared(self, value: Any) -> None:
        for name in vars(value):
            is_cache = isinstance(getattr(self.kind, name, None), functools.cached_property)
            if name not in self._names and name != "__orig_class__" and not is_cache:
                raise MismatchError(f"`{self.name}.{name}` would be lost: declare it as an attribute of the class")

    def _omit_added(self, plain: dict[str, Any], packing: Packing) -> None:
        """Remove the added attributes that have their default, which leaves what the earlier code would encode."""
        for name, key, _, _, since in self._added:
            # Compare the encodings, because equal values such as 0.0 and -0.0 can still behave differently.
            if encode(plain[key]) == encode(self._defaults[key]):
                del plain[key]
            elif since > packing.version:
                raise MismatchError(
                    f"`{self.name}.{name}` must keep its default in version {packing.version}, because it was added in "
                    f"version {since}: set it only in commands of version {since} or higher"
                )
            elif self._is_list:
                break  # The attributes before this one hold its position.

    # ---- Unpacking ----

    def has_tag(self, plain: Any) -> bool:
        """Return whether plain data carries this class's tag."""
        if self.tag is None or type(plain) not in self.forms or not plain:
            return False
        return bool((plain[0] if self._is_list else plain.get(self.tag.key)) == self.tag.value)

    def unpack(self, plain: Any) -> Any:
        return self.build(self._unpack_attributes(plain))

    def _unpack_attributes(self, plain: Any) -> dict[str, Any]:
        if type(plain) not in self.forms:
            raise self.mismatch(plain)
        if self._is_list or self.tag is not None:
            plain = self._by_key(plain)
        if plain.keys() != self._keys:
            plain = self._with_defaults(plain)

        values = {}
        try:
            for name, key, shape, _, _ in self._attributes:
                values[name] = shape.unpack(plain[key])
        except MismatchError as error:
            raise error.inside(f".{name}") from None
        return values

    def _by_key(self, plain: Any) -> dict[Any, Any]:
        """Return the attributes as a map without the tag."""
        if self.tag is not None:
            if not self.has_tag(plain):
                raise MismatchError(f"Expected `{self.name}`, got data without the tag {self.tag.value!r}")
            if not self._is_list:
                return {key: item for key, item in plain.items() if key != self.tag.key}
            plain = plain[1:]

        if len(plain) > len(self._attributes):
            raise self._unknown(f"at position {len(self._attributes)}")
        return {attribute.key: item for attribute, item in zip(self._attributes, plain)}

    def _with_defaults(self, plain: dict[Any, Any]) -> dict[Any, Any]:
        for key in plain:
            if key not in self._keys:
                raise self._unknown(f"{key!r:.100}")

        plain = {**self._defaults, **plain}
        if missing := self._keys - plain.keys():
            raise MismatchError(
                f"the data for `{self.name}` lacks the attribute {min(missing)!r}. If you added the attribute, give it "
                "a default and mark it with `Annotated[..., raft_engine.Since(version)]`"
            )
        return plain

    def _unknown(self, attribute: str) -> MismatchError:
        return MismatchError(
            f"the data for `{self.name}` has an unknown attribute {attribute}. If a newer release added the attribute, "
            "install that release here. If you removed or renamed it, restore it"
        )
