"""The entry points: `Format` for arguments and results, and `Codec` for stored values."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterable
from typing import Any

import msgspec

from ...errors import Rejected, SchemaError
from .description import adopt, describe, header_of_flat_record, without_defaults
from .nesting import is_shallow, too_deep
from .originals import Originals
from .parser import Parser, Scope
from .recent import LARGE_BYTES, Recent
from .shape import Description, MismatchError, Packing, encode

Encoded = bytes | memoryview | msgspec.Raw

_IN_CALLS = Packing()
_decode = msgspec.msgpack.Decoder().decode
split = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode
"""Split an encoded array into its encoded items."""


class Format:
    """Validates and converts the values of one annotation.

    The methods raise TypeError for a value that does not fit. They raise `Rejected` if it is nested too deeply or has
    an out-of-range integer, because a correct command can reach these limits, as when a sum overflows.

    Attributes:
        shape: The parsed annotation.
        versions: The versions that added attributes to the classes in the annotation.
        version: The highest of these, or 1.
        is_recursive: Whether values can exceed the nesting limit.
    """

    def __init__(self, kind: Any, place: str, scope: Scope | None = None) -> None:
        """Raise TypeError if the annotation is not supported. All errors start with `place`."""
        try:
            parser = Parser(kind, scope or Scope())
        except TypeError as error:
            raise type(error)(f"{place}: {error}") from None

        self._place = place
        self.shape = parser.shape
        self.versions = parser.versions
        self.version = max(parser.versions, default=1)
        self._constraints = parser.constraints
        self.is_recursive = parser.is_recursive
        self._stored_json = parser.stored_json

    def describe(self) -> Description:
        """Describe the annotation. This calls the default factories of its classes."""
        return describe(self.shape)

    def outline(self) -> bytes:
        """Return bytes that are equal for two annotations only if they allow the same data."""
        return encode((without_defaults(self.describe()), self._constraints))

    def pack(self, value: Any, packing: Packing = _IN_CALLS) -> Any:
        """Return the plain data for a value."""
        try:
            plain = self.shape.pack(value, packing)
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
            return self.shape.unpack(plain)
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


class Codec[Value](Format):
    """Validates, encodes and decodes the stored values of one annotation, which must be immutable.

    Attributes:
        packing: How to encode values. Every attribute is stored, so that changing a default cannot affect them.
        is_exact: See `Shape`.
        plain_class: The annotation if it is `str`, `bytes` or `int`, and otherwise None.
        has_json: Whether values can contain `Json`.
    """

    def __init__(
        self,
        kind: Any,
        place: str,
        is_key: bool = False,
        originals: Callable[[], Originals | None] = lambda: None,
        recent: Callable[[bool], Recent | None] = lambda has_json: None,
    ) -> None:
        """`recent` returns the values that the caller's scope has decoded. For `originals`, see `StoredJson`."""
        super().__init__(kind, place, Scope(immutable="values of replicated state", is_key=is_key))
        self._recent = recent
        self.has_json = bool(self._stored_json)
        for shape in self._stored_json:
            shape.place, shape.originals = place, originals

        self.packing = Packing(omits_added=False)
        self.is_exact = self.shape.is_exact
        self.plain_class: type | None = kind if kind in (str, bytes, int) else None

        # msgspec's decoder is several times faster than `unpack`, but drops unknown attributes and fills in the class's
        # defaults. Encoding its result again reveals both.
        self._native: msgspec.msgpack.Decoder[Any] | None = None
        self._native_many: msgspec.msgpack.Decoder[Any] | None = None
        self._header: int | None = None  # A first byte that makes that check unnecessary.
        if self.shape.is_native:
            with contextlib.suppress(TypeError):  # msgspec supports fewer unions and literals.
                self._native, self._native_many = msgspec.msgpack.Decoder(kind), msgspec.msgpack.Decoder(list[kind])

    def adopt(self, recorded: Description) -> None:
        """Give values that lack an attribute its recorded default."""
        if adopt(self.shape, recorded):
            self._native = self._native_many = None
        is_unchanged = without_defaults(recorded) == without_defaults(self.describe())
        self._header = header_of_flat_record(recorded) if is_unchanged else None

    def encode(self, value: Value) -> bytes:
        """Validate and encode a value."""
        if type(value) is self.plain_class:
            try:
                return encode(value)
            except OverflowError, UnicodeError:
                pass  # `pack` explains the problem.
        return encode(self.pack(value, self.packing))

    def decode(self, encoded: Encoded, may_reuse: bool = True) -> Value:
        """Decode a stored value. Raises `SchemaError` if this release cannot represent it."""
        is_large = len(encoded) >= LARGE_BYTES and self.plain_class is None
        if is_large and may_reuse and (recent := self._recent(self.has_json)):
            return recent.get(self, bytes(encoded), functools.partial(self.decode, encoded, may_reuse=False))

        value: Value
        if (native := self._native) is not None:
            try:
                value = native.decode(encoded)
                if encoded[0] == self._header or self.plain_class is not None or encode(value) == encoded:
                    return value
            except Exception:
                pass  # This includes the errors of a default factory or of an enum's `_missing_`.

        try:
            value = self.shape.unpack(_decode(encoded))
        except MismatchError as error:
            raise SchemaError(
                f"{self._place} has a value that this release cannot represent: {error}. The value is intact, so use "
                "a release whose types allow it"
            ) from None
        return value

    def complete(self, encoded: bytes) -> bytes:
        """Return a stored value with all of its attributes, including those that were added later."""
        return encoded if self.plain_class or encoded[0] == self._header else self.encode(self.decode(encoded))

    def decode_many(self, array: bytes, reverse: bool = False) -> Iterable[Value]:
        """Decode an array of stored values. A `SchemaError` is raised only when the iteration reaches that value."""
        if self._native_many is not None:
            with contextlib.suppress(Exception):
                values: list[Value] = self._native_many.decode(array)
                if self.plain_class is not None or encode(values) == array:
                    return reversed(values) if reverse else values
        return (self.decode(bytes(item)) for item in split(array)[:: -1 if reverse else 1])
