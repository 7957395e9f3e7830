"""Translates annotations into shapes, and rejects every annotation whose values could not be preserved."""

from __future__ import annotations

import datetime
import decimal
import enum
import typing
import uuid
from collections import OrderedDict
from typing import Annotated, Any, Generic, Literal, NamedTuple, TypeVar, Union

from . import scalars
from .classes import Model, record_for
from .constraints import constrain
from .containers import CONTAINERS, FixedTuple, Items, Mapping, TypedDict
from .markers import Json, Since
from .records import Attribute, Declared, Record, annotated, hints_of
from .shape import Shape, name_of
from .stored_json import StoredJson
from .times import Time
from .unions import OneOf

SCALARS: dict[Any, Shape] = {
    type(None): scalars.Scalar(type(None)),
    bool: scalars.Scalar(bool),
    int: scalars.Int(int),
    float: scalars.Float(float),
    str: scalars.Str(str),
    bytes: scalars.Bytes(bytes),
    decimal.Decimal: scalars.Decimal(decimal.Decimal),
    uuid.UUID: scalars.Text(uuid.UUID),
    datetime.date: scalars.Text(datetime.date),
    datetime.timedelta: scalars.Text(datetime.timedelta),
    datetime.datetime: Time(datetime.datetime),
    datetime.time: Time(datetime.time),
}

_IMMUTABLE_ADVICE = {
    list: "use tuple[T, ...] instead of list",
    set: "use frozenset instead of set",
    dict: "use a frozen dataclass, raft_engine.Json, or a Dict field with tuple keys, instead of dict",
}


class Scope(NamedTuple):
    """Where an annotation appears.

    Attributes:
        immutable: The name for values that must be immutable here, or an empty string if they may be mutable.
        is_in_model: Whether the annotation is part of a pydantic model's attribute.
        is_key: Whether it is part of a key or a set element.
    """

    immutable: str = ""
    is_in_model: bool = False
    is_key: bool = False

    def refuse_mutable(self, advice: str) -> None:
        """Raise TypeError if values must be immutable here."""
        if self.immutable:
            raise TypeError(f"{self.immutable} must be immutable: {advice}")


class Parser:
    """Parses one annotation.

    Attributes:
        shape: The result.
        versions: The versions in `Since` markers.
        is_recursive: Whether values can be nested to any depth.
        constraints: The text of the literals and the metadata.
        stored_json: The shapes of the `Json` values that must be immutable.
    """

    def __init__(self, hint: Any, scope: Scope) -> None:
        """Raise TypeError if the annotation is not supported."""
        self.versions: set[int] = set()
        self.is_recursive = False
        self.constraints: list[str] = []
        self.stored_json: list[StoredJson] = []
        self._open: dict[object, Shape] = {}  # The classes whose attributes are being parsed.
        self._records: list[Record] = []  # One for each place, because their recorded defaults may differ.

        try:
            self.shape = self._parse(hint, scope)
        except RecursionError:
            raise TypeError("recursive type aliases are not supported: use a dataclass or raft_engine.Json") from None

        for record in self._records:
            record.pack_defaults()

    def _parse(self, hint: Any, scope: Scope) -> Shape:
        hint = type(None) if hint is None else hint
        origin, arguments = typing.get_origin(hint) or hint, typing.get_args(hint)

        if origin is Annotated:
            return self._annotated(arguments[0], arguments[1:], scope)
        if origin is Union:
            return self._union(arguments, scope)
        if origin is Literal:
            self.constraints.append(repr(arguments))
            return scalars.Choice(f"Literal{list(arguments)}", arguments)
        if _special_name(hint) in ("NoReturn", "Never"):
            return scalars.Choice("NoReturn", ())
        if _special_name(origin) in ("Final", "ReadOnly", "Required", "NotRequired") and arguments:
            return self._parse(arguments[0], scope)
        if hasattr(hint, "__supertype__"):  # A `NewType`.
            return self._parse(hint.__supertype__, scope)
        if type(origin).__name__ == "TypeAliasType":
            return self._parse(_substitute(origin.__value__, dict(zip(origin.__type_params__, arguments))), scope)

        if origin is Any or origin is object:
            raise TypeError(
                f"{name_of(hint)} allows values that cannot be encoded: specify the type, or use raft_engine.Json for "
                "unstructured data"
            )
        if isinstance(origin, type) and (shape := self._class(hint, origin, arguments, scope)) is not None:
            return shape
        raise TypeError(
            f"{name_of(hint)} is not supported: use numbers, strings, bytes, dates, enums, standard containers, "
            "dataclasses, named tuples, msgspec Structs or pydantic models"
        )

    def _class(self, hint: Any, kind: type, arguments: tuple[Any, ...], scope: Scope) -> Shape | None:
        if kind in SCALARS:
            return SCALARS[kind]
        if kind in CONTAINERS:
            return self._container(hint, kind, arguments, scope)
        if issubclass(kind, enum.Flag):
            return scalars.Flags(kind)
        if issubclass(kind, enum.Enum):
            return scalars.Choice(kind.__name__, kind)

        record = record_for(kind)
        if record is None and not (issubclass(kind, dict) and hasattr(kind, "__required_keys__")):
            return None

        key = (kind, arguments, scope.immutable, scope.is_key)
        if key in self._open:
            self.is_recursive = True
            return self._open[key]
        if record is None:
            return self._typed_dict(key, kind, arguments, scope)
        return self._record(key, record, arguments, scope)

    def _annotated(self, hint: Any, metadata: tuple[Any, ...], scope: Scope) -> Shape:
        if any(isinstance(item, Since) for item in metadata):
            raise TypeError(
                "`Since` must annotate a whole attribute of a dataclass, named tuple, Struct or model, as in "
                "`note: Annotated[str | None, Since(2)] = None`"
            )

        self.constraints.append(repr(metadata))
        is_json = hint is Any and metadata[0] == typing.get_args(Json)[1]
        return constrain(self._json(scope) if is_json else self._parse(hint, scope), metadata, scope.is_in_model)

    def _json(self, scope: Scope) -> Shape:
        if scope.is_key:
            raise TypeError(
                "Json cannot be part of a key or a set element: use a string, a tuple or a frozen dataclass"
            )
        self.is_recursive = True

        text = SCALARS[str]
        items, mapping = Items(list, text), Mapping(dict, text, text)
        shape = OneOf([*(SCALARS[kind] for kind in (type(None), bool, int, float, str)), items, mapping])
        items.item = mapping.value = shape
        if not scope.immutable:
            return shape

        self.stored_json.append(stored := StoredJson(shape))
        return stored

    def _union(self, members: tuple[Any, ...], scope: Scope) -> Shape:
        literals = [member for member in members if typing.get_origin(member) is Literal]
        merged = [member for member in members if member not in literals]
        if literals:
            merged.append(Literal[tuple(value for literal in literals for value in typing.get_args(literal))])
        return OneOf([self._parse(member, scope) for member in merged])

    def _container(self, hint: Any, declared: type, arguments: tuple[Any, ...], scope: Scope) -> Shape:
        kind = dict if declared is OrderedDict else CONTAINERS[declared]
        if kind in _IMMUTABLE_ADVICE:
            scope.refuse_mutable(_IMMUTABLE_ADVICE[kind])

        if kind is tuple and hint not in (tuple, typing.Tuple) and arguments[1:] != (...,):  # noqa: UP006
            return FixedTuple([self._parse(argument, scope) for argument in arguments])
        if len(arguments) != (2 if kind in (dict, tuple) else 1):
            raise TypeError(f"{declared.__name__} needs type arguments, as in `tuple[int, ...]` or `dict[str, int]`")

        hashed = scope._replace(immutable=scope.immutable or "set elements and dict keys", is_key=True)
        if kind is dict:
            return Mapping(declared, self._parse(arguments[0], hashed), self._parse(arguments[1], scope))
        return Items(declared, self._parse(arguments[0], hashed if kind in (set, frozenset) else scope))

    def _typed_dict(self, key: object, kind: Any, arguments: tuple[Any, ...], scope: Scope) -> Shape:
        scope.refuse_mutable(_IMMUTABLE_ADVICE[dict])

        variables = _type_variables(kind, arguments)
        shape = self._open[key] = TypedDict(kind.__name__)
        for name, hint in hints_of(kind).items():
            shape.items[name] = self._parse(_substitute(hint, variables), scope)

            # `__required_keys__` overlooks these qualifiers in string annotations.
            qualifier = _special_name(typing.get_origin(hint))
            if qualifier == "Required" or (name in kind.__required_keys__ and qualifier != "NotRequired"):
                shape.required.add(name)
        return self._open.pop(key)

    def _record(self, key: object, record: Record, arguments: tuple[Any, ...], scope: Scope) -> Shape:
        if not record.is_frozen:
            scope.refuse_mutable(f"{record.name} is mutable: {record.frozen_advice}")
        if not record.compares_by_value:
            scope.refuse_mutable(f"{record.name} compares by identity, which a copy does not preserve: remove eq=False")

        variables = _type_variables(record.kind, arguments)
        scope = scope._replace(is_in_model=isinstance(record, Model))
        self._open[key] = record

        attributes = []
        for declared in record.declared():
            try:
                attributes.append(self._attribute(declared, _substitute(declared.hint, variables), scope))
            except TypeError as error:
                raise type(error)(f"{record.name}.{declared.name}: {error}") from None

        record.define(attributes)
        self._records.append(record)
        return self._open.pop(key)

    def _attribute(self, declared: Declared, hint: Any, scope: Scope) -> Attribute:
        since = 0
        if typing.get_origin(hint) is Annotated:
            hint, *metadata = typing.get_args(hint)
            since = max((item.version for item in metadata if isinstance(item, Since)), default=0)
            hint = annotated(hint, [item for item in metadata if not isinstance(item, Since)])

        if since:
            if declared.default is None:
                raise TypeError("an added attribute needs a default, which existing values receive")
            self.versions.add(since)
        return Attribute(declared.name, declared.key, self._parse(hint, scope), declared.default, since)


def _special_name(hint: Any) -> str:
    """Return the name of a special form such as `Final`, which may come from `typing` or `typing_extensions`."""
    module, _, name = repr(hint).partition(".")
    return name if module in ("typing", "typing_extensions") else ""


def _type_variables(kind: type, arguments: tuple[Any, ...]) -> dict[Any, Any]:
    """Return the values of a generic class's type variables."""
    for base in getattr(kind, "__orig_bases__", ()):
        if typing.get_origin(base) not in (None, Generic):
            raise TypeError(f"{kind.__name__} extends the generic class {base!r}: declare its attributes directly")
    return dict(zip(getattr(kind, "__parameters__", ()), arguments))


def _substitute(hint: Any, variables: dict[Any, Any]) -> Any:
    """Replace the type variables in an annotation."""
    if isinstance(hint, TypeVar):
        return variables.get(hint, hint)

    parameters = () if typing.get_origin(hint) is None else getattr(hint, "__parameters__", ())
    return hint[tuple(variables.get(parameter, parameter) for parameter in parameters)] if parameters else hint
