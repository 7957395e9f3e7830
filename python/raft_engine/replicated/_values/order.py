"""Finds how the values of an annotation sort, and rejects every annotation that has no total order."""

from __future__ import annotations

import dataclasses
import enum
from typing import Any, NamedTuple

from .containers import FixedTuple, Items
from .records import Record
from .shape import Shape
from .sortable import SCALAR_WRITERS, TupleWriter, Writer, dataclass_writer

_COMPARISONS = ("__eq__", "__lt__", "__le__", "__gt__", "__ge__")


class Order(NamedTuple):
    """The order of an annotation's values.

    Attributes:
        write: Encodes a value.
        layout: Describes the encoding. It differs between any two annotations that encode the same value differently.
    """

    write: Writer
    layout: str


def order_of(shape: Shape, parents: tuple[Shape, ...] = ()) -> Order:
    """Return the order of a shape, or raise TypeError with the reason why it has none."""
    if type(None) in shape.classes:
        raise TypeError("None cannot be compared: use a value that sorts first or last in its place")
    if len(shape.classes) != 1:
        raise TypeError(f"`{shape.name}` is a union: use a single type")

    [kind], [alternative] = shape.classes, shape.alternatives()
    if kind in SCALAR_WRITERS:
        return Order(SCALAR_WRITERS[kind], kind.__name__)
    if issubclass(kind, enum.Enum):
        return _of_enum(kind)
    if kind is frozenset:
        raise TypeError("`<` on a frozenset tests for a subset: use a sorted tuple")
    if alternative in parents:
        raise TypeError(f"`{shape.name}` contains itself: use a flat tuple, such as a path")

    parents += (alternative,)
    if isinstance(alternative, Items):
        item = order_of(alternative.item, parents)
        return Order(TupleWriter(item.write), f"({item.layout}, ...)")
    if isinstance(alternative, FixedTuple):
        items = [order_of(part, parents) for part in alternative.parts().values()]
        return Order(TupleWriter([item.write for item in items]), f"({', '.join(item.layout for item in items)})")

    assert isinstance(alternative, Record), "no other shape can be stored as a key"
    return _of_record(alternative, parents)


def _of_enum(kind: type[enum.Enum]) -> Order:
    if issubclass(kind, enum.Flag):
        raise TypeError(f"`{kind.__name__}` is a Flag, whose combinations are sets: use an IntEnum or an int")
    base = next((base for base in (int, str) if issubclass(kind, base)), None)
    if base is None:
        raise TypeError(f"`{kind.__name__}` is a plain Enum, whose members cannot be compared: use IntEnum or StrEnum")

    _refuse_own_comparisons(kind, base)
    if any(member != member.value for member in kind):  # The catalog records only the values.
        raise TypeError(f"the members of `{kind.__name__}` do not compare like their values: remove its `__new__`")
    return Order(SCALAR_WRITERS[base], base.__name__)


def _of_record(record: Record, parents: tuple[Shape, ...]) -> Order:
    kind, parts = record.kind, record.parts()
    if issubclass(kind, tuple):
        names = list(parts)
        _refuse_own_comparisons(kind, tuple)
    elif not dataclasses.is_dataclass(kind):
        raise TypeError(f"`{record.name}` is not a NamedTuple or a dataclass with order=True: use one of these")
    elif not record.kind.__dataclass_params__.order:
        raise TypeError(f"`{record.name}` is not declared with order=True: use @dataclass(frozen=True, order=True)")
    else:
        names = [field.name for field in dataclasses.fields(kind) if field.compare]
        _refuse_own_comparisons(record.kind, dataclasses.make_dataclass("Reference", names, order=True))

    orders = {}
    for name in names:
        try:
            orders[name] = order_of(parts[name], parents)
        except TypeError as error:
            raise TypeError(f"{record.name}.{name}: {error}") from None

    writers = {name: order.write for name, order in orders.items()}
    write = TupleWriter(list(writers.values())) if issubclass(kind, tuple) else dataclass_writer(kind, writers)
    return Order(write, f"({', '.join(f'{name}: {order.layout}' for name, order in orders.items())})")


def _refuse_own_comparisons(kind: type, reference: type) -> None:
    """Raise TypeError unless a class compares with the same code as `reference`."""
    for name in _COMPARISONS:
        if _code_of(getattr(kind, name)) != _code_of(getattr(reference, name)):
            raise TypeError(
                f"`{kind.__name__}` has its own `{name}`, which the stored order cannot follow: remove it, or use a "
                "tuple of the values that it compares"
            )


def _code_of(method: Any) -> object:
    code = getattr(method, "__code__", None)
    return method if code is None else (code.co_code, code.co_names)
