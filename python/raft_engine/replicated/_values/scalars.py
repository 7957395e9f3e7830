"""Shapes for values without parts: numbers, strings, enums and literals.

Classes must match exactly, because an instance of a subclass, such as a bool for an int, would come back changed.
"""

from __future__ import annotations

import decimal
import enum
from collections.abc import Iterable, Sequence
from typing import Any

import msgspec

from .old_members import OldMember
from .shape import MismatchError, Packing, Shape, Type, name_of
from .stand_ins import as_stand_in

MIN_INT, MAX_INT = -(1 << 63), (1 << 64) - 1


class Scalar(Shape):
    """A class whose values are already plain data."""

    is_native = is_exact = True

    def __init__(self, kind: type) -> None:
        self._kind = kind
        self.name = name_of(kind)
        self.classes = self.forms = frozenset({kind})

    def pack(self, value: Any, packing: Packing) -> Any:
        return self.unpack(value)

    def unpack(self, plain: Any) -> Any:
        if type(plain) is not self._kind:
            raise self.mismatch(plain)
        return plain


class Int(Scalar):
    """An integer that fits in 64 bits."""

    def pack(self, value: Any, packing: Packing) -> Any:
        if type(value) is not int:
            raise self.mismatch(value)
        if not MIN_INT <= value <= MAX_INT:
            raise OverflowError("an integer is out of range: it must fit in 64 bits")
        return value


class Str(Scalar):
    """A string that can be encoded as UTF-8."""

    def pack(self, value: Any, packing: Packing) -> Any:
        if type(value) is not str:
            raise self.mismatch(value)
        if not value.isascii():
            try:
                value.encode()
            except UnicodeError as error:
                raise MismatchError(str(error)) from None
        return value


class Bytes(Scalar):
    """Bytes, for which a bytearray is also accepted."""

    def pack(self, value: Any, packing: Packing) -> Any:
        if type(value) is bytes:
            return value
        if type(value) is bytearray:
            return bytes(value)
        raise self.mismatch(value)


class Float(Scalar):
    """A float, for which an int is also accepted if the conversion is exact."""

    is_exact = False

    def unpack(self, plain: Any) -> Any:
        if type(plain) is float:
            # The sign and payload of a computed NaN depend on the CPU.
            return plain if plain == plain else float("nan")

        if type(plain) is not int:
            raise self.mismatch(plain)
        if float(plain) != plain:
            raise MismatchError(f"Expected `float`, got the `int` {plain}, which would be rounded")
        return float(plain)


class Text(Shape):
    """A class that msgspec converts to and from a string without loss, such as `UUID`."""

    forms = frozenset({str})
    is_native = is_exact = True

    def __init__(self, kind: type) -> None:
        self._kind = kind
        self.name = name_of(kind)
        self.classes = frozenset({kind})

    def pack(self, value: Any, packing: Packing) -> Any:
        if type(value) is not self._kind:
            raise self.mismatch(value)
        return msgspec.to_builtins(value)

    def unpack(self, plain: Any) -> Any:
        if type(plain) is not str:
            raise self.mismatch(plain)
        try:
            return msgspec.convert(plain, self._kind)
        except msgspec.ValidationError as error:
            raise MismatchError(str(error)) from None


class Decimal(Text):
    """A decimal number, whose text must not depend on the thread's decimal context."""

    is_native = is_exact = False
    _context = decimal.Context(capitals=1, traps=[decimal.InvalidOperation])

    def pack(self, value: Any, packing: Packing) -> Any:
        if type(value) is not decimal.Decimal:
            raise self.mismatch(value)
        return self._context.to_sci_string(value)

    def unpack(self, plain: Any) -> Any:
        if type(plain) is not str:
            raise self.mismatch(plain)
        try:
            return decimal.Decimal(plain, self._context)
        except decimal.InvalidOperation:
            raise MismatchError("Invalid decimal string") from None


class Choice(Shape):
    """One of a fixed set of values: an enum or a `Literal`. An enum member is encoded as its value."""

    is_native = True

    def __init__(self, name: str, choices: Iterable[Any]) -> None:
        self.name = name
        self._choices: dict[tuple[type, Any], Any] = {}  # The keys include the class, because True equals 1.

        for choice in choices:
            plain = _plain_of(choice)
            if type(plain) not in _CHOICE_FORMS or (type(plain) is int and not MIN_INT <= plain <= MAX_INT):
                raise TypeError(f"{choice!r} cannot be encoded: use strings or 64-bit integers as the values of {name}")
            if type(self._choices.setdefault((type(plain), plain), choice)) is not type(choice):
                raise TypeError(f"{name} has two values that are encoded as {plain!r}: remove one")

        self.classes = frozenset(map(type, self._choices.values()))
        self.forms = frozenset(form for form, _ in self._choices)
        self.is_exact = len(self.forms) == 1

    def alternatives(self) -> Sequence[Shape]:
        # A literal is a constraint on the classes of its values.
        classes = dict.fromkeys(map(type, self._choices.values()))
        return [_Members(kind) if issubclass(kind, enum.Enum) else Scalar(kind) for kind in classes]

    def pack(self, value: Any, packing: Packing) -> Any:
        if type(value) not in self.classes and type(old := as_stand_in(value)) is OldMember:
            value = _converted(old, self)
        plain = _plain_of(value)
        if type(value) not in self.classes or type(self.unpack(plain)) is not type(value):
            raise self.mismatch(value)
        return plain

    def unpack(self, plain: Any) -> Any:
        if type(plain) not in self.forms:
            raise self.mismatch(plain)
        try:
            return self._choices[type(plain), plain]
        except KeyError:
            raise MismatchError(f"Expected `{self.name}`, got {plain!r:.100}") from None


class _Members(Shape):
    """Describes an enum."""

    def __init__(self, kind: type[enum.Enum]) -> None:
        self._kind = kind

    def describe(self) -> Type:
        # The last name of a value is its current one, so aliases come first.
        named = sorted(self._kind.__members__.items(), key=lambda pair: pair[0] == pair[1].name)
        members = [(name, member.value) for name, member in named]
        if issubclass(self._kind, enum.Flag):  # A combination such as ALL changes whenever a flag is added.
            single_bits = sum({bits for _, bits in members if bits.bit_count() == 1})
            members = [(name, bits) for name, bits in members if bits.bit_count() == 1 or bits & ~single_bits]
        members = [(name, value) for name, value in members if type(value) in _CHOICE_FORMS]
        described = Type("flags" if issubclass(self._kind, enum.Flag) else "enum", self._kind.__name__, members=members)
        if issubclass(self._kind, (int, str, bytes)):
            described.mixin = "repr" if issubclass(self._kind, enum.ReprEnum) else "value"
        return described


_CHOICE_FORMS = (type(None), bool, int, str, bytes)


def _converted(old: OldMember, shape: Shape) -> enum.Enum:
    """Return the member that corresponds to one of the previous release."""
    for kind in shape.classes:
        if issubclass(kind, enum.Enum) and (member := old.member_of(kind)) is not None:
            return member
    raise MismatchError(f"`{shape.name}` has no member {old.name}: choose the new value explicitly")


def _plain_of(choice: Any) -> Any:
    return choice.value if isinstance(choice, enum.Enum) else choice


class Flags(Shape):
    """Any combination of the members of an `enum.Flag`."""

    forms = frozenset({int})
    is_exact = True

    def __init__(self, kind: type[enum.Flag]) -> None:
        self._kind = kind
        self.name = name_of(kind)
        self.classes = frozenset({kind})

        self._mask = 0
        for member in kind.__members__.values():
            self._mask |= member.value
        if not 0 < self._mask <= MAX_INT:
            raise TypeError(f"{self.name} cannot be encoded: it needs members that are positive and fit in 64 bits")

    def alternatives(self) -> Sequence[Shape]:
        return [_Members(self._kind)]

    def pack(self, value: Any, packing: Packing) -> Any:
        if type(value) not in self.classes and type(old := as_stand_in(value)) is OldMember:
            value = _converted(old, self)
        if type(value) is not self._kind:
            raise self.mismatch(value)
        return self.unpack(value.value).value

    def unpack(self, plain: Any) -> Any:
        if type(plain) is not int:
            raise self.mismatch(plain)

        # Python versions disagree about the meaning of undeclared bits.
        if not plain & ~self._mask:
            try:
                return self._kind(plain)
            except ValueError:
                pass
        raise MismatchError(f"{plain} is not a combination of the members of `{self.name}`")
