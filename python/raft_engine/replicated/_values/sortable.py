"""Encodes values as bytes that sort like the values, and that are the same for equal values.

No encoding is a prefix of another, so they can be concatenated. The encoders also accept values that no key can have,
such as 2.5 for an integer, because these are useful as bounds. The bytes are stored, so they must never change.
"""

from __future__ import annotations

import datetime
import math
import numbers
import struct
import uuid
from collections.abc import Callable, Sequence
from decimal import Decimal
from itertools import repeat
from typing import Any

from .carriers import is_carrier
from .scalars import MAX_INT, MIN_INT
from .shape import name_of

# In a tuple, `_ITEM` precedes each item and `_END` follows the last. `_BEYOND` follows the nearest lower number in
# place of one that no key can have, which puts it after all keys with that number.
_END, _ITEM, _BEYOND = b"\0", b"\1", b"\xff"
_END_OF_TEXT = b"\0\0"
_MICROSECOND = datetime.timedelta(microseconds=1)


class Sortable(bytearray):
    """An encoding in progress."""

    _times: tuple[int, ...] = ()

    def mark_time(self, is_aware: bool) -> None:
        """Begin a time or a datetime."""
        self._times += (len(self),)
        self.append(is_aware)

    def incomparable_prefixes(self) -> list[bytes]:
        """Return how the keys begin that Python cannot compare with this one, because only one has a time zone."""
        return [bytes((*self[:at], not self[at])) for at in self._times]


Writer = Callable[[Sortable, Any], None]
"""Appends a value. Raises TypeError if it cannot be compared with the keys, and ValueError for NaN."""


def _incomparable(value: object, expected: str) -> TypeError:
    return TypeError(f"`{name_of(type(value))}` cannot be compared with `{expected}`")


# ---- Numbers ----


def _number(value: Any, expected: str) -> int | float | Decimal:
    if isinstance(value, (float, Decimal)):
        if value.is_nan() if isinstance(value, Decimal) else math.isnan(value):
            raise ValueError("NaN has no place in the order of the keys")
        return value
    if isinstance(value, (int, numbers.Integral)):
        return int(value)
    raise _incomparable(value, expected)


def _integer(number: int) -> bytes:
    return (number + (1 << 71)).to_bytes(9)


def _write_int(out: Sortable, value: Any) -> None:
    number = value if type(value) is int else _number(value, "int")
    lower = math.floor(min(max(number, MIN_INT - 1), MAX_INT + 1))
    out += _integer(lower)
    if lower != number:
        out += _BEYOND


def _write_float(out: Sortable, value: Any) -> None:
    number = _number(value, "float")
    if isinstance(number, float):
        out += _float(number)
        return

    exact = Decimal(number)
    lower = float(exact)
    if Decimal.from_float(lower) > exact:
        lower = math.nextafter(lower, -math.inf)
    out += _float(lower)
    if Decimal.from_float(lower) != exact:
        out += _BEYOND


def _float(number: float) -> bytes:
    """Return eight bytes that sort like the number."""
    bits = int.from_bytes(struct.pack(">d", number + 0.0))  # The addition turns -0.0 into 0.0.
    return (bits ^ ((1 << 64) - 1 if bits >> 63 else 1 << 63)).to_bytes(8)


def _write_decimal(out: Sortable, value: Any) -> None:
    number = _number(value, "Decimal")
    exact = number if isinstance(number, Decimal) else Decimal.from_float(number)
    if exact.is_zero():
        out.append(2)
    elif exact.is_infinite():
        out.append(0 if exact.is_signed() else 4)
    else:
        # `normalize` would round to the precision of the thread's context.
        digits = bytes(digit + 1 for digit in exact.as_tuple().digits).rstrip(b"\1")
        magnitude = _integer(exact.adjusted()) + digits + b"\0"
        out += b"\1" + bytes(255 - byte for byte in magnitude) if exact.is_signed() else b"\3" + magnitude


# ---- Strings ----


def _write_bytes(out: Sortable, value: Any) -> None:
    if not isinstance(value, (bytes, bytearray)):
        raise _incomparable(value, "bytes")
    out += value.replace(b"\0", b"\0\1") + _END_OF_TEXT


def _write_str(out: Sortable, value: Any) -> None:
    if not isinstance(value, str):
        raise _incomparable(value, "str")
    _write_bytes(out, value.encode(errors="surrogatepass"))  # UTF-8 sorts by code point, like Python.


def _write_uuid(out: Sortable, value: Any) -> None:
    if not isinstance(value, uuid.UUID):
        raise _incomparable(value, "UUID")
    out += value.bytes


# ---- Times ----


def _write_timedelta(out: Sortable, value: Any) -> None:
    if not isinstance(value, datetime.timedelta):
        raise _incomparable(value, "timedelta")
    out += _integer(value // _MICROSECOND)


def _write_date(out: Sortable, value: Any) -> None:
    if not isinstance(value, datetime.date) or isinstance(value, datetime.datetime):
        raise _incomparable(value, "date")
    out += _integer(value.toordinal())


def _write_time(out: Sortable, value: Any) -> None:
    if not isinstance(value, datetime.time):
        raise _incomparable(value, "time")
    _write_instant(out, 0, value)


def _write_datetime(out: Sortable, value: Any) -> None:
    if not isinstance(value, datetime.datetime):
        raise _incomparable(value, "datetime")
    _write_instant(out, value.toordinal(), value)


def _write_instant(out: Sortable, day: int, value: datetime.time | datetime.datetime) -> None:
    # Python compares two times in the same zone by their wall clock, and others by their instant. Around a change of
    # daylight saving time, that is not a total order, so the instant always decides here.
    offset = value.utcoffset()
    elapsed = datetime.timedelta(day, value.hour * 3600 + value.minute * 60 + value.second, value.microsecond)
    out.mark_time(offset is not None)
    _write_timedelta(out, elapsed if offset is None else elapsed - offset)


SCALAR_WRITERS: dict[type, Writer] = {
    bool: _write_int,
    int: _write_int,
    float: _write_float,
    Decimal: _write_decimal,
    str: _write_str,
    bytes: _write_bytes,
    uuid.UUID: _write_uuid,
    datetime.timedelta: _write_timedelta,
    datetime.date: _write_date,
    datetime.time: _write_time,
    datetime.datetime: _write_datetime,
}


# ---- Tuples and classes ----


class TupleWriter:
    """Writes a tuple of any length, given a writer for each position, or one for all positions."""

    def __init__(self, items: Sequence[Writer] | Writer) -> None:
        self._items = items if isinstance(items, Sequence) else repeat(items)
        self._length = len(items) if isinstance(items, Sequence) else math.inf

    def __call__(self, out: Sortable, value: Any) -> None:
        if not isinstance(value, (tuple, list)):
            raise _incomparable(value, "tuple")
        for write, item in zip(self._items, value):
            out += _ITEM
            write(out, item)
        out += _BEYOND if len(value) > self._length else _END


def dataclass_writer(kind: type, attributes: dict[str, Writer]) -> Writer:
    """Return a writer for the attributes by which a dataclass compares."""
    write_tuple = TupleWriter(list(attributes.values()))

    def write(out: Sortable, value: Any) -> None:
        if type(value) is not kind and not is_carrier(value, kind):
            raise _incomparable(value, kind.__name__)
        write_tuple(out, [getattr(value, name) for name in attributes])

    return write


def write_prefix(out: Sortable, write: Writer, prefix: Any) -> None:
    """Append the bytes that begin every tuple or string that starts with `prefix`."""
    if not isinstance(write, TupleWriter) and write not in (_write_str, _write_bytes):
        raise TypeError("`prefix` needs keys that are tuples, strings or bytes: use `start` and `stop` instead")
    write(out, prefix)
    ending = _END if isinstance(write, TupleWriter) else _END_OF_TEXT
    if out.endswith(ending):
        del out[-len(ending) :]
