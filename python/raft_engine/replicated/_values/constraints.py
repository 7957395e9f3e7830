"""Constraints in `Annotated`, from `msgspec.Meta` and the annotated-types package.

Metadata that this module does not understand may be a constraint too, so it is rejected rather than ignored.
"""

from __future__ import annotations

import datetime
import decimal
import operator
import re
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

import msgspec

from .shape import MismatchError, Packing, Shape

_NUMBERS = {int, float, decimal.Decimal}
_TIMES = {datetime.datetime, datetime.time}
_ORDERED = {*_NUMBERS, *_TIMES, datetime.date, datetime.timedelta}
_SIZED = {str, bytes, tuple, list, set, frozenset, dict, OrderedDict}

# For each constraint, the classes that it applies to and its test. The libraries all use these attribute names.
_RULES: dict[str, tuple[set[Any], Callable[[Any, Any], object]]] = {
    "gt": (_ORDERED, operator.gt),
    "ge": (_ORDERED, operator.ge),
    "lt": (_ORDERED, operator.lt),
    "le": (_ORDERED, operator.le),
    "multiple_of": (_NUMBERS, lambda value, factor: value % factor == 0),
    "min_length": (_SIZED, lambda value, length: len(value) >= length),
    "max_length": (_SIZED, lambda value, length: len(value) <= length),
    "pattern": ({str}, lambda value, pattern: re.search(pattern, value)),
    "tz": (_TIMES, lambda value, is_aware: (value.tzinfo is not None) == is_aware),
}

_ANNOTATED_TYPES = {"Gt", "Ge", "Lt", "Le", "MultipleOf", "MinLen", "MaxLen"}


def constrain(shape: Shape, metadata: Iterable[Any], is_in_model: bool) -> Shape:
    """Return a shape that also enforces the constraints in `metadata`. Raises TypeError if it cannot."""
    limits = list(_limits_in(metadata, is_in_model))
    return _Constrained(shape, limits) if limits else shape


def _limits_in(metadata: Iterable[Any], is_in_model: bool) -> Iterator[tuple[str, Any]]:
    for item in metadata:
        package, name = type(item).__module__.partition(".")[0], type(item).__name__
        is_known = isinstance(item, msgspec.Meta) or (package == "annotated_types" and name in _ANNOTATED_TYPES)

        if is_known:
            yield from ((rule, limit) for rule in _RULES if (limit := getattr(item, rule, None)) is not None)
        elif getattr(item, "__is_annotated_types_grouped_metadata__", False):
            yield from _limits_in(item, is_in_model)
        elif is_in_model:
            # pydantic applied its own metadata, such as validators, when the model was created.
            yield from _limits_in(getattr(item, "metadata", ()), is_in_model)
            if (pattern := getattr(item, "pattern", None)) is not None:
                yield "pattern", pattern
        elif not isinstance(item, str) and (package, name) != ("typing_extensions", "Doc"):
            raise TypeError(f"{item!r} cannot be enforced: use `msgspec.Meta`, or check the value in the command")


class _Constrained(Shape):
    """Applies limits to the values of another shape, except for None."""

    def __init__(self, inner: Shape, limits: list[tuple[str, Any]]) -> None:
        self._inner = inner
        self._limits = limits
        self.name, self.classes, self.forms = inner.name, inner.classes, inner.forms
        self.is_exact = inner.is_exact

        for rule, limit in limits:
            for kind in inner.classes - {type(None)}:
                if not _applies(rule, limit, kind):
                    raise TypeError(f"the constraint {rule}={limit!r} cannot be enforced on `{inner.name}`: remove it")

    def alternatives(self) -> Sequence[Shape]:
        return self._inner.alternatives()

    def pack(self, value: Any, packing: Packing) -> Any:
        plain = self._inner.pack(value, packing)
        self._check(value)
        return plain

    def unpack(self, plain: Any) -> Any:
        value = self._inner.unpack(plain)
        self._check(value)
        return value

    def _check(self, value: Any) -> None:
        if value is None:
            return

        for rule, limit in self._limits:
            try:
                is_valid = _RULES[rule][1](value, limit)
            except TypeError, ArithmeticError:  # For example, a naive datetime with an aware limit.
                is_valid = False
            if not is_valid:
                raise MismatchError(f"Expected `{self.name}` with {rule}={limit!r}")


def _applies(rule: str, limit: Any, kind: type) -> bool:
    """Return whether a rule can be tested exactly on values of a class."""
    if kind not in _RULES[rule][0]:
        return False

    if rule == "pattern":
        try:
            re.compile(limit)
        except re.error:
            return False
    elif rule == "multiple_of":  # In binary floating point, 0.3 is not a multiple of 0.1.
        return type(limit) is int or type(limit) is kind is decimal.Decimal
    elif _RULES[rule][0] is _ORDERED:
        return type(limit) is kind or {type(limit), kind} <= _NUMBERS
    return True
