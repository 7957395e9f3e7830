"""The canonical encoding, from which 1.0.0-rc.2 computed its digests. Importing its log has to reproduce them.

Add cases to this file, but never edit the expected bytes.
"""

import decimal
import enum
import os
import struct
import subprocess
import sys
from collections import OrderedDict
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, timezone
from typing import Annotated, Literal, NamedTuple, Optional, TypedDict, Union
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pydantic
import pytest
from raft_engine import Json, Since
from raft_engine.replicated._command import Version
from raft_engine.replicated._import import _CANONICAL
from raft_engine.replicated._values import Codec, encode


@dataclass(frozen=True)
class Order:
    sku: str
    count: int
    note: Annotated[str, Since(2)] = ""


class Pair(NamedTuple):
    right: int
    left: int


class Sparse(msgspec.Struct, frozen=True, omit_defaults=True, tag="s", rename="upper"):
    name: str = "none given"


class Row(msgspec.Struct, frozen=True, array_like=True, tag=7):
    value: int


class Model(pydantic.BaseModel, frozen=True):
    b: int
    a: int = 0


class Options(TypedDict):
    b: int
    a: int


class Color(enum.Enum):
    RED = "red"


class Access(enum.Flag):
    READ = 1
    WRITE = 4


NEGATIVE_NAN = struct.unpack(">d", bytes.fromhex("fff8000000000001"))[0]

STORED = [
    (Optional[int], None, b"\xc0"),
    (bool, True, b"\xc3"),
    (tuple[int, ...], (1, -1, 200, -200, (1 << 64) - 1), b"\x95\x01\xff\xcc\xc8\xd1\xff\x38\xcf" + b"\xff" * 8),
    (float, 1, b"\xcb\x3f\xf0\0\0\0\0\0\0"),
    (float, -0.0, b"\xcb\x80\0\0\0\0\0\0\0"),
    (float, NEGATIVE_NAN, b"\xcb\x7f\xf8\0\0\0\0\0\0"),
    (str, "\u00e9", b"\xa2\xc3\xa9"),
    (bytes, b"a", b"\xc4\x01a"),
    (decimal.Decimal, decimal.Decimal("1.50e9"), b"\xa71.50E+9"),
    (UUID, UUID(int=10), b"\xd9\x2400000000-0000-0000-0000-00000000000a"),
    (date, date(1, 2, 3), b"\xaa0001-02-03"),
    (timedelta, timedelta(days=-1, seconds=-2, microseconds=-30), b"\xad-P1DT2.00003S"),
    (time, time(3, 4, 5, 6), b"\xaf03:04:05.000006"),
    (datetime, datetime(2030, 1, 2, tzinfo=timezone.utc), b"\xb92030-01-02T00:00:00+00:00"),
    (datetime, datetime(2030, 1, 2, tzinfo=timezone(timedelta(hours=1), "A")), b"\xbc2030-01-02T00:00:00+01:00[A]"),
    (datetime, datetime(2030, 1, 2, fold=1, tzinfo=ZoneInfo("UTC")), b"\xb92030-01-02T00:00:00~[UTC]"),
    (Color, Color.RED, b"\xa3red"),
    (Access, Access.READ | Access.WRITE, b"\x05"),
    (Literal["a", 1], 1, b"\x01"),
    (frozenset[Union[int, str, None]], {"b", None, "aa", 9, 1}, b"\x95\x01\x09\xa1b\xa2aa\xc0"),
    (frozenset[frozenset[str]], set(map(frozenset, ["dc", "ba", "e"])), b"\x93\x91\xa1e\x92\xa1a\xa1b\x92\xa1c\xa1d"),
    (Order, Order("a", 1), b"\x82\xa5count\x01\xa3sku\xa1a"),
    (Order, Order("a", 1, "n"), b"\x83\xa5count\x01\xa4note\xa1n\xa3sku\xa1a"),
    (Pair, Pair(1, 2), b"\x92\x01\x02"),
    (Sparse, Sparse(), b"\x82\xa4type\xa1s\xa4NAME\xaanone given"),
    (Sparse, Sparse(" ".join(["none", "given"])), b"\x82\xa4type\xa1s\xa4NAME\xaanone given"),
    (Row, Row(1), b"\x92\x07\x01"),
    (Model, Model(b=1), b"\x83\xa1a\x00\xa1b\x01\xa6.unset\x91\xa1a"),
]

RESULTS = [
    (None, None, b""),
    (Optional[dict[str, int]], None, b""),
    (list[set[str]], [{"b", "a", "c"}], b"\x91\x93\xa1a\xa1b\xa1c"),
    (dict[str, int], {"b": 1, "a": 2}, b"\x82\xa1a\x02\xa1b\x01"),
    (dict[int, int], {2: 1, 1: 2}, b"\x82\x01\x02\x02\x01"),
    (dict[Pair, int], {Pair(2, 0): 1, Pair(1, 0): 2}, b"\x92\x92\x92\x01\x00\x02\x92\x92\x02\x00\x01"),
    (OrderedDict[str, int], OrderedDict(b=1, a=2), b"\x82\xa1b\x01\xa1a\x02"),
    (Options, {"b": 1, "a": 2}, b"\x82\xa1a\x02\xa1b\x01"),
    (Json, [{"b": 1, "a": 2}], b"\x91\x82\xa1a\x02\xa1b\x01"),
]


@pytest.mark.parametrize(("kind", "value", "expected"), STORED)
def test_stored_values_before_and_after_a_restore(kind, value, expected):
    codec = Codec(kind, "field")
    for each in (value, codec.decode(codec.encode(value)), codec.decode(expected)):
        assert encode(codec.pack(each, _CANONICAL)) == expected


@pytest.mark.parametrize(("kind", "value", "expected"), RESULTS)
def test_results(kind, value, expected):
    version = Version("call", 1, lambda self: value, {"return": kind}, None)
    assert version.encode_result(value, packing=_CANONICAL._replace(sorts_dicts=True)) == expected


def test_the_hash_seed_has_no_effect():
    for seed in ("1", "2"):
        subprocess.run([sys.executable, __file__], env={**os.environ, "PYTHONHASHSEED": seed}, check=True)


def check_all():
    for case in STORED:
        test_stored_values_before_and_after_a_restore(*case)
    for case in RESULTS:
        test_results(*case)


def test_the_decimal_context_has_no_effect():
    with decimal.localcontext(decimal.Context(prec=1, capitals=0)):
        check_all()


def test_attributes_are_restored_in_declaration_order():
    restored = Codec(Order, "field").decode(encode({"note": "", "count": 1, "sku": "a"}))
    assert list(vars(restored)) == ["sku", "count", "note"]


if __name__ == "__main__":
    check_all()
