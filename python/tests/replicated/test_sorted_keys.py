"""Which types can be the keys of a `SortedDict`, and that their stored encoding sorts as Python does."""

import dataclasses
import enum
import math
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal, localcontext
from typing import Annotated, Literal, NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from raft_engine import Replicated, SortedDict, command
from raft_engine.replicated._values import Codec, Sortable, order_of

from .roundtrip import described, restored

Level = enum.IntEnum("Level", {"HIGH": 300, "LOW": -1, "NORMAL": 0})
Color = enum.StrEnum("Color", {"RED": "red", "BLUE": "blue", "REDDISH": "reddish"})


class Slot(NamedTuple):
    tenant: str
    number: float


@dataclass(frozen=True, order=True)
class Ticket:
    level: Level
    note: str = dataclasses.field(compare=False)
    slot: Slot


def index_class(kind):
    class Index(Replicated):
        entries: SortedDict[kind, int]

        @command
        def put(self, key: kind, value: int = 0) -> None:
            self.entries[key] = value

    return Index


def encoder(kind):
    write = order_of(Codec(kind, "field").shape).write

    def encode(value):
        write(out := Sortable(), value)
        return bytes(out)

    return encode


def assert_sorts_alike(kind, keys, bounds):
    encode = encoder(kind)
    for key in keys:
        for bound in bounds:
            assert (encode(key) < encode(bound), encode(key) == encode(bound)) == (key < bound, key == bound)


# Small alphabets make equal values and common prefixes likely.
INTS = st.integers(-2, 2) | st.integers(-(2**63), 2**64 - 1)
FLOATS = st.sampled_from([0.0, -0.0, 1.0, 2.0**53]) | st.floats(allow_nan=False)
DECIMALS = st.decimals(allow_nan=False) | st.sampled_from(
    [Decimal(text) for text in "0 -0.00 1 1.0 10 1E1 1.01 -1 -1.0 -1.01 1E-999999 -9E999999 1.5".split()]
)
TEXTS = st.text("\0\1a\xff\uffff\U00010000", max_size=3) | st.text()
OFFSETS = st.sampled_from([timezone(timedelta(seconds=seconds)) for seconds in (0, 3600, -86399, 86399)])
ONE_INSTANT = st.sampled_from([UTC, ZoneInfo("Asia/Tokyo")]).map(datetime(2030, 1, 1, tzinfo=UTC).astimezone)
SLOTS = st.builds(Slot, TEXTS, FLOATS)

KEYS = {
    "int": (int, INTS),
    "float": (float, FLOATS),
    "bool": (bool, st.booleans()),
    "str": (str, TEXTS),
    "bytes": (bytes, st.lists(st.sampled_from(b"\0\1\xff"), max_size=3).map(bytes) | st.binary()),
    "Decimal": (Decimal, DECIMALS),
    "UUID": (UUID, st.uuids()),
    "date": (date, st.dates()),
    "naive datetime": (datetime, st.datetimes()),
    "aware datetime": (datetime, st.datetimes(timezones=OFFSETS) | ONE_INSTANT),
    "naive time": (time, st.times()),
    "aware time": (time, st.times(timezones=OFFSETS)),
    "timedelta": (timedelta, st.timedeltas()),
    "IntEnum": (Level, st.sampled_from(Level)),
    "StrEnum": (Color, st.sampled_from(Color)),
    "Literal": (Literal["b", "a"] | Literal["ab"], st.sampled_from(["a", "b", "ab"])),
    "Literal of members": (Literal[Level.LOW, Level.HIGH], st.sampled_from([Level.LOW, Level.HIGH])),
    "constrained": (Annotated[int, msgspec.Meta(ge=0)], st.integers(0, 9)),
    "fixed tuple": (tuple[str, Decimal, int], st.tuples(TEXTS, DECIMALS, INTS)),
    "variable tuple": (tuple[str, ...], st.lists(TEXTS, max_size=3).map(tuple)),
    "nested tuple": (tuple[tuple[int, ...], str], st.tuples(st.lists(INTS, max_size=2).map(tuple), TEXTS)),
    "NamedTuple": (Slot, SLOTS),
    "dataclass": (Ticket, st.builds(Ticket, st.sampled_from(Level), TEXTS, SLOTS)),
}

examples = settings(max_examples=50, derandomize=True, deadline=None, suppress_health_check=list(HealthCheck))


@pytest.mark.parametrize("name", KEYS)
@examples
@given(st.data())
def test_keys_sort_as_in_python_and_come_back_unchanged(name, data):
    kind, values = KEYS[name]
    keys = data.draw(st.lists(values, min_size=2, max_size=8))
    assert_sorts_alike(kind, keys, keys)

    index, plain = index_class(kind)(), {}
    for number, key in enumerate(keys):
        index.put(key, number)
        plain[key] = number
    assert described(list(restored(index).entries.items())) == described(sorted(plain.items()))


@pytest.mark.parametrize("name", ["int", "float", "bool", "Decimal", "IntEnum"])
@examples
@given(st.data())
def test_a_bound_can_be_any_number_in_a_tuple_of_any_length(name, data):
    kind, values = KEYS[name]
    numbers = values | INTS | FLOATS | DECIMALS | st.sampled_from([2**53 + 1, 10**400, -(10**400), math.inf])
    keys = data.draw(st.lists(st.tuples(values, values), min_size=1, max_size=5))
    bounds = data.draw(st.lists(st.lists(numbers, max_size=3).map(tuple), max_size=5))
    assert_sorts_alike(tuple[kind, kind], keys, [*bounds, *((*key, 0) for key in keys), *(key[:1] for key in keys)])


@pytest.mark.parametrize(
    ("kind", "key", "expected"),
    [
        (int, -2, "7f fffffffffffffffe"),
        (float, -1.0, "400fffffffffffff"),
        (Decimal, Decimal("10.50"), "03 800000000000000001 020106 00"),
        (Decimal, Decimal("-1"), "01 7fffffffffffffffff fd ff"),
        (tuple[str, bytes], ("a\0", b""), "01 6100010000 01 0000 00"),
        (UUID, UUID(int=1), "00000000000000000000000000000001"),
        (date, date(1, 1, 2), "800000000000000002"),
        (timedelta, timedelta(microseconds=3), "800000000000000003"),
        (time, time(microsecond=3), "00 800000000000000003"),
        (datetime, datetime(1, 1, 1, tzinfo=UTC), "01 80000000141dd76000"),
        (Ticket, Ticket(Level.NORMAL, "x", Slot("", 0.0)), "01 800000000000000000 01 010000 018000000000000000 00 00"),
    ],
)
def test_the_stored_encoding_never_changes(kind, key, expected):
    assert encoder(kind)(key) == bytes.fromhex(expected)


def test_the_decimal_context_has_no_effect():
    with localcontext(prec=2):
        assert_sorts_alike(Decimal, keys := [Decimal("1.001"), Decimal("1.002")], keys)


# ---- Values without an order ----


@pytest.mark.parametrize(("kind", "nan"), [(float, math.nan), (Decimal, Decimal("NaN")), (Slot, Slot("a", math.nan))])
def test_nan_is_never_a_key_or_a_bound(kind, nan):
    index = index_class(kind)()
    with pytest.raises(ValueError, match="entries: NaN"):
        index.put(nan)
    with pytest.raises(ValueError, match="entries: NaN"):
        index.entries.range(nan)
    assert nan not in index.entries


@pytest.mark.parametrize("naive", [datetime(2030, 1, 1), time(12)])
@pytest.mark.parametrize("step", [1, -1])
def test_naive_and_aware_times_are_refused_only_where_python_would_compare_them(naive, step):
    first, second = [naive, naive.replace(tzinfo=UTC)][::step]
    index = index_class(tuple[str, type(naive)])()
    index.put(("a", first))
    index.put(("b", second))

    with pytest.raises(TypeError, match="offset-naive and offset-aware"):
        index.put(("a", second))
    with pytest.raises(TypeError, match="offset-naive and offset-aware"):
        index.entries.range(stop=("a", second))
    assert ("a", second) not in index.entries


def test_a_repeated_local_time_is_two_keys():
    summer = datetime(2030, 10, 27, 2, 30, tzinfo=ZoneInfo("Europe/Paris"))
    index = index_class(datetime)()
    index.put(summer.replace(fold=1))
    index.put(summer)

    assert [key.fold for key in index.entries] == [0, 1]
    with pytest.raises(ValueError, match="the same local time"):
        index.entries.copy()


# ---- Types without an order ----


@dataclass(frozen=True)
class Unordered:
    number: int


@dataclass(frozen=True, order=True)
class Caseless:
    name: str

    def __eq__(self, other):
        return self.name.lower() == other.name.lower()


@dataclass(frozen=True, order=True)
class Tree:
    children: tuple[Tree, ...]


class Descending(Slot):
    def __lt__(self, other):
        return tuple(self) > tuple(other)


class DescendingTicket(Ticket):
    def __lt__(self, other):
        return self.level > other.level


class Reversed(enum.IntEnum):
    FIRST = 1

    def __lt__(self, other):
        return self.value > other.value


@pytest.mark.parametrize(
    ("kind", "reason"),
    [
        (None, "None cannot be compared"),
        (tuple[str, int | None], "None cannot be compared"),
        (int | str, "is a union"),
        (Literal[1, "a"], "is a union"),
        (frozenset[int], "tests for a subset"),
        (enum.Enum("Plain", "A B"), "plain Enum"),
        (enum.IntFlag("Access", "READ WRITE"), "is a Flag"),
        (Unordered, "order=True"),
        (msgspec.defstruct("Struct", [("a", int)], frozen=True), "not a NamedTuple or a dataclass"),
        (NamedTuple("Row", [("tags", frozenset[str])]), r"Row\.tags: "),
        (Caseless, "its own `__eq__`"),
        (Descending, "its own `__lt__`"),
        (DescendingTicket, "its own `__lt__`"),
        (Reversed, "its own `__lt__`"),
        (Tree, "contains itself"),
    ],
)
def test_a_type_without_a_total_order_is_rejected_with_the_class(kind, reason):
    with pytest.raises(TypeError, match=f"Index.entries: the keys of a SortedDict need a total order, but .*{reason}"):
        index_class(kind)
