"""The entry points: `Format` for arguments and results, and `Codec` for stored values."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from typing import Any, Generic, TypeVar

import msgspec

from ...errors import Rejected
from .nesting import is_shallow, too_deep
from .parser import Parser, Scope
from .scalars import MAX_INT, MIN_INT, Scalar
from .shape import MismatchError, Packing, encode

_Value = TypeVar("_Value")

Encoded = bytes | memoryview | msgspec.Raw

_ANY_VERSION = Packing()
_decode = msgspec.msgpack.Decoder().decode

# For the most common annotations, a quick test for values that need no further validation.
_IS_PLAIN: dict[type, Callable[[Any], bool]] = {
    str: str.isascii,
    bytes: bool,
    int: range(MIN_INT, MAX_INT + 1).__contains__,
}


class Format:
    """Validates and converts the values of one annotation.

    The methods raise TypeError for a value that does not fit. They raise `Rejected` if it is nested too deeply or has
    an out-of-range integer, because a correct command can reach these limits, as when a sum overflows.

    Attributes:
        versions: The versions that added attributes to the classes in the annotation.
        version: The highest of these, or 1.
        has_dicts: Whether `Packing.sorts_dicts` can make a difference.
        is_recursive: Whether values can exceed the nesting limit.
    """

    def __init__(self, kind: Any, place: str, scope: Scope | None = None) -> None:
        """Raise TypeError if the annotation is not supported. All errors start with `place`."""
        try:
            parser = Parser(kind, scope or Scope())
        except TypeError as error:
            raise type(error)(f"{place}: {error}") from None

        self._place = place
        self._shape = parser.shape
        self._has_defaults = parser.has_defaults
        self.versions = parser.versions
        self.version = max(parser.versions, default=1)
        self.has_dicts = parser.has_dicts
        self.is_recursive = parser.is_recursive

    def pack(self, value: Any, packing: Packing = _ANY_VERSION) -> Any:
        """Return the plain data for a value."""
        try:
            plain = self._shape.pack(value, packing)
            if self.is_recursive and not is_shallow(memoryview(encode(plain))):
                raise too_deep(self._place)
        except MismatchError as error:
            raise TypeError(f"{self._place}: {error}") from None
        except OverflowError as error:
            raise Rejected(f"{self._place}: {error}") from error
        except RecursionError:
            raise too_deep(self._place) from None
        return plain

    def unpack(self, plain: Any) -> Any:
        """Return the value for plain data whose nesting is within the limit."""
        try:
            return self._shape.unpack(plain)
        except MismatchError as error:
            raise TypeError(f"{self._place}: {error}") from None

    def decode(self, encoded: Encoded) -> Any:
        """Decode and unpack a value."""
        return self.unpack(decode_plain(encoded, self._place, self.is_recursive))


def decode_plain(encoded: Encoded, place: str, is_recursive: bool) -> Any:
    """Decode untrusted MessagePack. Data for other than recursive types is not scanned, because it cannot fit."""
    try:
        if is_recursive and not is_shallow(memoryview(encoded)):
            raise too_deep(place)
        return _decode(encoded)
    except Rejected:
        raise
    except (msgspec.DecodeError, RecursionError, ValueError, TypeError, IndexError, OverflowError) as error:
        raise TypeError(f"{place}: the data is malformed: {error}") from None


class Codec(Format, Generic[_Value]):
    """Validates and encodes the stored values of one annotation, which must be immutable."""

    def __init__(self, kind: Any, place: str, version: Callable[[], int] | None = None) -> None:
        """`version` returns the group's version, which determines the attributes that `keep` accepts."""
        super().__init__(kind, place, Scope(immutable="values of replicated state"))
        self._group_version = version if self.versions else None
        self._is_scalar = isinstance(self._shape, Scalar)
        self._plain_kind = kind if isinstance(kind, type) and kind in _IS_PLAIN else None

        # msgspec's decoder is several times faster than `unpack`, but ignores unknown attributes. `decode_many` detects
        # that by encoding the result again, which would not reveal a missing attribute that has a default.
        self._native: msgspec.msgpack.Decoder[Any] | None = None
        if self._shape.is_native and not self._has_defaults:
            with contextlib.suppress(TypeError):  # msgspec supports fewer unions and literals.
                self._native = msgspec.msgpack.Decoder(list[kind])

    def keep(self, value: _Value) -> _Value:
        """Validate a value, and return a copy that is indistinguishable from what a restore would produce."""
        if type(value) is self._plain_kind and _IS_PLAIN[type(value)](value):
            return value

        plain = self.pack(value, _ANY_VERSION if self._group_version is None else Packing(self._group_version()))
        kept: _Value = plain if self._is_scalar else self.unpack(plain)
        return kept

    def wire(self, kept: _Value) -> object:
        """Return the canonical plain data for a kept value, which is the same in every process and release."""
        return kept if self._is_scalar else self._shape.pack(kept, _ANY_VERSION)

    def encode(self, kept: _Value) -> bytes:
        """Return the canonical encoding of a kept value."""
        return encode(self.wire(kept))

    def decode(self, encoded: Encoded) -> _Value:
        """Decode the output of `encode`."""
        value: _Value = super().decode(encoded)
        return value

    def encode_many(self, kept: Sequence[_Value]) -> bytes:
        """Encode kept values as one array for a snapshot. For speed, attributes may be left in declaration order."""
        return encode(kept if self._shape.is_native else [self.wire(value) for value in kept])

    def decode_many(self, encoded: Encoded) -> list[_Value]:
        """Decode the output of `encode_many`."""
        if self._native is not None:
            with contextlib.suppress(msgspec.DecodeError):
                values: list[_Value] = self._native.decode(encoded)
                if encode(values) == bytes(encoded):
                    return values

        plain = decode_plain(encoded, self._place, is_recursive=False)
        if type(plain) is not list:
            raise TypeError(f"{self._place}: the data is malformed: expected an array")
        return [self.unpack(item) for item in plain]
