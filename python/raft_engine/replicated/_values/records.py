"""The shape for classes with named attributes. `classes` adapts it to each kind of class.

Like `pickle`, unpacking restores the attributes without running `__init__`, `__post_init__` or validators. They ran
when the value was created, and running them again could change it.
"""

from __future__ import annotations

import contextlib
import functools
import typing
from collections.abc import Callable, Sequence
from typing import Annotated, Any, NamedTuple

import msgspec

from .carriers import UNKNOWN, carry, is_carrier
from .nesting import is_shallow
from .shape import MismatchError, Packing, Shape, Type, encode
from .stand_ins import OldRecord, as_stand_in

Default = Callable[[], Any] | None
"""Returns an attribute's default, if it has one."""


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
    """

    name: str
    key: str
    hint: Any
    default: Default


class Attribute(NamedTuple):
    """A parsed attribute. `since` is the version that added it, or 0 if the class always had it."""

    name: str
    key: str
    shape: Shape
    default: Default
    since: int


class Tag(NamedTuple):
    """The constant that identifies a tagged Struct in a union."""

    key: str
    value: str | int


class Record(Shape):
    """A class with named attributes. It is encoded as a map, or as a list in declaration order.

    Attributes:
        is_frozen: Whether instances are immutable.
        compares_by_value: Whether a copy is equal to the original.
        frozen_advice: How to declare such a class.
        may_omit_defaults: Whether msgspec leaves out attributes that have their default.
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
        self._recorded: dict[str, Any] = {}  # The plain data of the defaults that the group has recorded.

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
        self._sorted = attributes if self._is_list else sorted(attributes, key=lambda attribute: attribute.key)
        self._names = frozenset(attribute.name for attribute in attributes)
        self._keys = frozenset(attribute.key for attribute in attributes)
        self._added = [attribute for attribute in reversed(self._attributes) if attribute.since]

        self.is_native = (
            all(attribute.shape.is_native and not attribute.name.startswith("_") for attribute in attributes)
            and not self.may_omit_defaults
            and not hasattr(self.kind, "__post_init__")
        )

    def pack_defaults(self) -> None:
        """Validate the defaults of the `Since` attributes. Requires every shape to be complete."""
        self._added_defaults: dict[str, Any] = {}
        for attribute in self._added:
            try:
                self._added_defaults[attribute.key] = self._pack_default(attribute)
            except (MismatchError, OverflowError) as error:
                raise TypeError(f"the default of {self.name}.{attribute.name}: {error}") from None

    def _pack_default(self, attribute: Attribute) -> Any:
        if attribute.default is None:
            raise MismatchError(f"the data for `{self.name}` lacks the attribute {attribute.key!r}")
        return attribute.shape.pack(attribute.default(), Packing())

    # ---- Descriptions ----

    def describe(self) -> Type:
        defaults = {}
        for attribute in self._attributes:
            with contextlib.suppress(MismatchError, OverflowError):  # A default such as None may only be a placeholder.
                defaults[attribute.key] = encode(self._pack_default(attribute))
        tag = self.tag and (self.tag.key, self.tag.value)
        return Type("row" if self._is_list else "record", self.name, defaults=defaults, tag=tag)

    def parts(self) -> dict[str, Shape]:
        return {attribute.key: attribute.shape for attribute in self._attributes}

    def adopt(self, recorded: Type) -> bool:
        self._recorded = {key: msgspec.msgpack.decode(default) for key, default in recorded.defaults.items()}

        # msgspec neither sets nor encodes an absent attribute whose default is also an attribute of the class.
        own = self.describe().defaults
        return any(
            default is not None and getattr(self.kind, name, UNKNOWN) is default()
            for name, key, _, default, _ in self._attributes
            if key in recorded.defaults and recorded.defaults[key] != own.get(key)
        )

    # ---- Packing ----

    def pack(self, value: Any, packing: Packing) -> Any:
        unknown = None
        if type(value) is not self.kind and not is_carrier(value, self.kind):
            if not isinstance(old := as_stand_in(value), OldRecord):
                raise self.mismatch(value)
            value = self._converted(old)
        if type(value) is not self.kind or not self._names.issuperset(getattr(value, "__dict__", ())):
            self._refuse_undeclared(value)
            unknown = getattr(value, UNKNOWN, None)

        plain = {}
        try:
            for name, key, shape, _, _ in self._sorted if packing.sorts_attributes else self._attributes:
                plain[key] = shape.pack(getattr(value, name), packing)
        except MismatchError as error:
            raise error.inside(f".{name}") from None
        except AttributeError:
            raise MismatchError(f"`{self.name}.{name}` is not set") from None

        if unknown:
            plain |= unknown
        elif self._added and packing.omits_added:
            self._omit_added(plain, packing)
        if self.tag is not None:
            plain = {self.tag.key: self.tag.value, **plain}
        return list(plain.values()) if self._is_list else plain

    def _converted(self, old: OldRecord) -> Any:
        """Return an instance with the attributes of the same names."""
        if old._tag is not None and self.tag not in (None, old._tag):
            raise self.mismatch(old)
        if lost := vars(old).keys() - self._keys:
            raise MismatchError(f"`{self.name}` has no attribute {min(lost)!r}: create the new value explicitly")

        plain = {
            key: shape.pack(getattr(old, key), Packing()) for key, shape in self.parts().items() if key in vars(old)
        }
        return self._instance(self._completed(plain, {}))

    def _refuse_undeclared(self, value: Any) -> None:
        for name in getattr(value, "__dict__", ()):
            is_cache = isinstance(getattr(self.kind, name, None), functools.cached_property)
            if name not in self._names and name not in ("__orig_class__", UNKNOWN) and not is_cache:
                raise MismatchError(f"`{self.name}.{name}` would be lost: declare it as an attribute of the class")

    def _omit_added(self, plain: dict[str, Any], packing: Packing) -> None:
        """Remove the added attributes that have their default, which leaves what the earlier code would encode."""
        for name, key, _, _, since in self._added:
            # Compare the encodings, because equal values such as 0.0 and -0.0 can still behave differently.
            if encode(plain[key]) == encode(self._added_defaults[key]):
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
        if type(plain) not in self.forms:
            raise self.mismatch(plain)
        if self._is_list or self.tag is not None:
            plain = self._by_key(plain)
        if plain.keys() == self._keys:
            return self._instance(plain)

        instance = self._instance(self._completed(plain, self._recorded))
        unknown = {key: item for key, item in plain.items() if key not in self._keys}
        if not unknown:
            return instance
        if absent := [each.key for each in self._attributes if each.key not in plain and not each.since]:
            # The default would replace an attribute that a migration has renamed.
            raise MismatchError(f"the data for `{self.name}` has {next(iter(unknown))!r:.100} instead of {absent[0]!r}")
        if not (self._is_list or all(type(key) is str for key in unknown)) or not is_shallow(
            memoryview(encode(unknown))
        ):
            raise MismatchError(f"the data for `{self.name}` has malformed attributes")
        return self._carry(instance, unknown)

    def _instance(self, plain: dict[Any, Any]) -> Any:
        values = {}
        try:
            for name, key, shape, _, _ in self._attributes:
                values[name] = shape.unpack(plain[key])
        except MismatchError as error:
            raise error.inside(f".{name}") from None
        return self.build(values)

    def _carry(self, instance: Any, unknown: dict[Any, Any]) -> Any:
        return carry(instance, unknown)

    def _by_key(self, plain: Any) -> dict[Any, Any]:
        """Return the attributes as a map without the tag. The key of an unknown position is its number."""
        if self.tag is not None:
            if not self.has_tag(plain):
                raise MismatchError(f"Expected `{self.name}`, got data without the tag {self.tag.value!r}")
            if not self._is_list:
                return {key: item for key, item in plain.items() if key != self.tag.key}
            plain = plain[1:]

        known = {attribute.key: item for attribute, item in zip(self._attributes, plain)}
        return known | dict(enumerate(plain[len(known) :]))

    def _completed(self, plain: dict[Any, Any], recorded: dict[str, Any]) -> dict[Any, Any]:
        """Add the defaults of the absent attributes."""
        completed = recorded | plain
        return completed | {
            each.key: self._pack_default(each) for each in self._attributes if each.key not in completed
        }
