"""Adapts `Record` to dataclasses, named tuples, msgspec Structs and pydantic models, without importing pydantic."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Sequence
from typing import Any

import msgspec

from .carriers import UNKNOWN
from .records import Attribute, Declared, Default, Record, Tag, UnresolvedError, annotated, hints_of
from .shape import MismatchError, Packing


def record_for(kind: type) -> Record | None:
    """Return an incomplete shape for a class, or None if the class is not a supported kind of record."""
    if dataclasses.is_dataclass(kind):
        return _Dataclass(kind)
    if issubclass(kind, msgspec.Struct):
        return _Struct(kind)
    if issubclass(kind, tuple) and hasattr(kind, "_fields"):
        return _NamedTuple(kind)
    if hasattr(kind, "__pydantic_validator__") and hasattr(kind, "model_config"):
        return Model(kind)
    return None


def _default(value: Any, factory: Any, missing: Any) -> Default:
    """Return an attribute's default, which a library specifies as either a value or a factory."""
    if value is not missing:
        return lambda: value
    return None if factory is missing else factory


class _Dataclass(Record):
    frozen_advice = "declare it with @dataclass(frozen=True)"

    def __init__(self, kind: Any) -> None:
        super().__init__(kind)
        self.is_frozen = kind.__dataclass_params__.frozen

    def declared(self) -> list[Declared]:
        fields, hints = dataclasses.fields(self.kind), hints_of(self.kind)

        names = {"__dict__", "__weakref__", *(field.name for field in fields)}
        for base in self.kind.__mro__:
            slots = vars(base).get("__slots__", ())
            if not names.issuperset([slots] if isinstance(slots, str) else slots):
                raise TypeError(f"{self.name} has slots that would be lost: declare them as attributes")
        try:
            object.__new__(self.kind)
        except TypeError:
            raise TypeError(f"{self.name} is abstract or extends a built-in class: use a plain dataclass") from None

        return [
            Declared(
                field.name,
                field.name,
                hints[field.name],
                _default(field.default, field.default_factory, dataclasses.MISSING),
            )
            for field in fields
        ]

    def build(self, values: dict[str, Any]) -> Any:
        instance = object.__new__(self.kind)
        for name, value in values.items():
            object.__setattr__(instance, name, value)
        return instance


class _NamedTuple(Record):
    is_frozen = True

    def __init__(self, kind: Any) -> None:
        super().__init__(kind, is_list=True)

    def declared(self) -> list[Declared]:
        hints, defaults, missing = hints_of(self.kind), self.kind._field_defaults, dataclasses.MISSING
        return [
            Declared(name, name, hints.get(name, Any), _default(defaults.get(name, missing), missing, missing))
            for name in self.kind._fields
        ]

    def build(self, values: dict[str, Any]) -> Any:
        return tuple.__new__(self.kind, values.values())


class _Struct(Record):
    frozen_advice = "declare it with frozen=True"

    def __init__(self, kind: Any) -> None:
        config = kind.__struct_config__
        super().__init__(kind, config.array_like)
        self.is_frozen = config.frozen
        self.compares_by_value = config.eq
        self.may_omit_defaults = config.omit_defaults
        self.tag = None if config.tag is None else Tag(config.tag_field, config.tag)

    def declared(self) -> list[Declared]:
        if hasattr(self.kind, "__post_init__"):
            raise TypeError(f"{self.name} cannot be restored without running `__post_init__` again: use a dataclass")

        hints = hints_of(self.kind)
        return [
            Declared(
                field.name,
                field.encode_name,
                hints[field.name],
                _default(field.default, field.default_factory, msgspec.NODEFAULT),
            )
            for field in msgspec.structs.fields(self.kind)
        ]

    def build(self, values: dict[str, Any]) -> Any:
        return self.kind(**values)


class Model(Record):
    """A pydantic model. Its `model_fields_set` is preserved by listing the other attributes under an extra key."""

    frozen_advice = "declare it with model_config = ConfigDict(frozen=True)"
    _UNSET = ".unset"

    def __init__(self, kind: Any) -> None:
        super().__init__(kind)
        self.is_frozen = kind.model_config.get("frozen", False)

    def declared(self) -> list[Declared]:
        kind = self.kind
        if kind.model_config.get("extra") == "allow" or kind.__private_attributes__:
            raise TypeError(f"{self.name} allows extra or private attributes, which would be lost: declare them")
        if kind.model_config.get("use_enum_values"):
            raise TypeError(f"{self.name} stores values that differ from its annotations: remove `use_enum_values`")
        if not kind.__pydantic_complete__ and not kind.model_rebuild(raise_errors=False):
            raise UnresolvedError(f"{self.name} is not fully defined. Annotations must refer to module-level classes")

        declared = []
        for name, field in kind.model_fields.items():
            hint = annotated(field.annotation, field.metadata)
            has_default = not field.is_required() and not field.default_factory_takes_validated_data
            default = functools.partial(field.get_default, call_default_factory=True) if has_default else None
            declared.append(Declared(name, name, hint, default))
        return declared

    def define(self, attributes: Sequence[Attribute]) -> None:
        super().define(attributes)
        self.is_native = False

    def pack(self, value: Any, packing: Packing) -> Any:
        plain = super().pack(value, packing)
        if type(value) is self.kind and (unset := sorted((plain.keys() & self._keys) - value.model_fields_set)):
            plain[self._UNSET] = unset
        return plain

    def unpack(self, plain: Any) -> Any:
        if type(plain) is not dict:
            raise self.mismatch(plain)

        plain = plain.copy()
        unset = plain.pop(self._UNSET, [])
        if type(unset) is not list:
            raise MismatchError(f"Expected a list of the unset attributes of `{self.name}`")

        instance = super().unpack(plain)
        instance.model_fields_set.intersection_update(name for name in plain if name not in unset)
        return instance

    def build(self, values: dict[str, Any]) -> Any:
        instance = self.kind.__new__(self.kind)
        instance.__setstate__(
            {
                "__dict__": values,
                "__pydantic_fields_set__": set(values),
                "__pydantic_extra__": None,
                "__pydantic_private__": None,
            }
        )
        return instance

    def _carry(self, instance: Any, unknown: dict[Any, Any]) -> Any:
        vars(instance)[UNKNOWN] = unknown  # pydantic copies this, but otherwise ignores it.
        return instance
