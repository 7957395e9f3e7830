"""Annotations behave as declared: nothing is dropped or converted silently."""

import collections
import dataclasses
import enum
import functools
import subprocess
import sys
import typing
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from typing import Annotated, Any, Generic, Literal, NamedTuple, Optional, TypedDict, TypeVar, Union
from uuid import UUID
from zoneinfo import ZoneInfo

import annotated_types
import msgspec
import pydantic
import pytest
from msgspec import Meta
from raft_engine import Dict, Rejected, Replicated, command, query
from raft_engine.replicated._values import Codec, encode

from .roundtrip import call_bytes, described, echo_class, propose, restored, store_class

T = TypeVar("T")
Positive = Annotated[int, Meta(gt=0)]


@dataclass(frozen=True)
class Point:
    x: int
    y: int = 0


@dataclass(frozen=True)
class Point3(Point):
    z: int = 0


@dataclass(frozen=True)
class Box(Generic[T]):
    content: tuple[T, ...]


@dataclass(frozen=True)
class Price:
    cents: int
    label: str = dataclasses.field(init=False)

    def __post_init__(self):
        object.__setattr__(self, "label", f"${self.cents}")
        object.__setattr__(self, "cents", self.cents * 100)

    @functools.cached_property
    def dollars(self):
        return self.cents // 100


@dataclass(frozen=True)
class Undeclared:
    def __post_init__(self):
        object.__setattr__(self, "secret", 1)


@dataclass(frozen=True, eq=False)
class Identity:
    x: int


class Pair(NamedTuple):
    left: int
    right: int


class Cat(msgspec.Struct, frozen=True, tag=True, omit_defaults=True):
    weight: float = 0.0


class Dog(msgspec.Struct, frozen=True, tag=True):
    weight: float = 0.0


class Checked(msgspec.Struct):
    def __post_init__(self): ...


class Options(TypedDict, total=False):
    width: int
    color: str


class Level(enum.IntEnum):
    LOW = 1


class Planet(enum.Enum):
    EARTH = (5.9, 6.3)


class Account(pydantic.BaseModel, frozen=True):
    name: str = pydantic.Field(alias="userName", pattern="^[a-z]")
    balance: int = pydantic.Field(default=0, ge=0)
    limits: tuple[Annotated[int, pydantic.Field(gt=0)], ...] = ()

    @pydantic.field_validator("name")
    @classmethod
    def _exclaim(cls, name):
        return name + "!"


class Tags(pydantic.RootModel[tuple[str, ...]], frozen=True): ...


class Draft(pydantic.BaseModel):
    lines: list[str]


class Extensible(pydantic.BaseModel, extra="allow"): ...


class Seasonal(tzinfo):
    def utcoffset(self, when):
        return None if when is None else timedelta(hours=when.month % 2)


def returning(kind, value):
    """Return an object whose command and query return `value`."""

    class Source(Replicated):
        calls: int = 0

        @command
        def call(self) -> kind:
            self.calls += 1
            return value

        @query
        def ask(self) -> kind:
            return value

    return Source()


def storing(kind, value):
    """Return an object whose command stores `value` without receiving it as an argument."""

    class Store(Replicated):
        values: Dict[int, kind]

        @command
        def call(self) -> None:
            self.values[0] = value

    return Store()


# ---- Values that are preserved ----

STORABLE = [
    (datetime, datetime(2030, 1, 2, 3, tzinfo=timezone(timedelta(hours=-5)))),
    (datetime, datetime(2030, 1, 2, 3, tzinfo=timezone(timedelta(hours=1), "CET"))),
    (datetime, datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Paris"))),
    (time, time(9, tzinfo=ZoneInfo("Asia/Tokyo"))),
    (Union[int, float], 1.0),
    (Union[bool, int], True),
    (Union[str, bytes], b"a"),
    (Union[Literal["a"], Literal["b"], int], "b"),
    (Union[Cat, Dog], Dog()),
    (Cat, Cat(-0.0)),
    (Price, Price(3)),
    (Box[Decimal], Box((Decimal("1.50"),))),
    (tuple[()], ()),
    (frozenset[Optional[Point]], frozenset({None, Point(1), Point(2)})),
    (Account, Account(userName="ada", limits=(1,))),
    (Tags, Tags(("a",))),
]
TRANSFERABLE = [
    (dict[str, int], {"zoe": 9, "ada": 1}),
    (dict[int, str], {2: "b", 1: "a"}),
    (dict[Point, bool], {Point(2): True, Point(1): False}),
    (collections.OrderedDict[str, int], collections.OrderedDict(b=1, a=2)),
    (Options, {"width": 1, "color": "red"}),
    (Draft, Draft(lines=["a"])),
]


@pytest.mark.parametrize(("kind", "value"), STORABLE + TRANSFERABLE)
def test_arguments_and_results_are_preserved(kind, value):
    echo = echo_class(kind)()
    assert described(echo.call(value)) == described(echo.ask(value)) == described(value)


@pytest.mark.parametrize(("kind", "value"), STORABLE)
def test_stored_values_are_preserved(kind, value):
    store = storing(kind, value)
    store.call()
    assert described(store.values[0]) == described(restored(store).values[0]) == described(value)


def test_a_reordered_ordered_dict_keeps_its_order():
    value = collections.OrderedDict(a=1, b=2)
    value.move_to_end("a")
    for kind in (collections.OrderedDict[str, int], dict[str, int]):
        assert list(echo_class(kind)().call(value)) == ["b", "a"]


def test_a_cached_property_is_not_an_attribute():
    price = Price(3)
    assert price.dollars == echo_class(Price)().call(price).dollars == 3


@pytest.mark.parametrize(
    ("kind", "value", "expected"),
    [
        (float, 3, 3.0),
        (Optional[float], 3, 3.0),
        (bytes, bytearray(b"a"), b"a"),
        (tuple[int, ...], [1], (1,)),
        (list[int], (1,), [1]),
        (frozenset[int], {1}, frozenset({1})),
        (dict[str, int], collections.Counter("bab"), {"b": 2, "a": 1}),
        (Sequence[int], range(2), [0, 1]),
        (Mapping[str, int], collections.ChainMap({"a": 1}), {"a": 1}),
        (
            datetime,
            pydantic.TypeAdapter(datetime).validate_python("2030-01-02T03:00+02:00"),
            datetime(2030, 1, 2, 3, tzinfo=timezone(timedelta(hours=2))),
        ),
    ],
)
def test_the_documented_conversions(kind, value, expected):
    assert described(echo_class(kind)().call(value)) == described(expected)


# ---- Values that do not fit ----


@pytest.mark.parametrize(
    ("kind", "value", "message"),
    [
        (Positive, -100, "gt=0"),
        (Optional[Positive], 0, "gt=0"),
        (tuple[Positive, ...], (1, 0), r"gt=0 \(at `\[1\]`\)"),
        (Annotated[tuple[int, ...], Meta(max_length=1)], (1, 2), "max_length=1"),
        (Annotated[str, Meta(pattern="^a")], "b", "pattern"),
        (Annotated[datetime, Meta(tz=True)], datetime(2030, 1, 1), "tz=True"),
        (Annotated[float, Meta(ge=0)], float("nan"), "ge=0"),
        (Annotated[Decimal, annotated_types.Interval(ge=0, lt=1)], Decimal(1), "lt=1"),
        (pydantic.PositiveInt, 0, "gt=0"),
        (Account, Account.model_construct(name="ada", balance=-1), r"ge=0 \(at `balance`\)"),
        (Account, Account.model_construct(name="ada", limits=(0,)), "gt=0"),
        (Account, Account.model_construct(name="Ada"), "pattern"),
        (int, None, "Expected `int`, got `None`"),
        (int, True, "got `bool`"),
        (int, Level.LOW, "got `Level`"),
        (Level, 1, "got `int`"),
        (Literal[1], True, "got `bool`"),
        (float, (1 << 53) + 1, "would be rounded"),
        (str, "\ud800", "surrogates"),
        (str, UUID(int=1), "got `UUID`"),
        (UUID, str(UUID(int=1)), "got `str`"),
        (Decimal, "1.5", "got `str`"),
        (Decimal, 0.1, "got `float`"),
        (date, "2030-01-02", "got `str`"),
        (date, datetime(2030, 1, 2), "got `datetime`"),
        (datetime, datetime(2030, 1, 2, tzinfo=Seasonal()), "use `ZoneInfo`"),
        (Point, Point3(1, 2, 3), "got `Point3`"),
        (Point, {"x": 1}, "got `dict`"),
        (Point, Point("1"), r"got `str` \(at `x`\)"),
        (Undeclared, Undeclared(), "`Undeclared.secret` would be lost"),
        (tuple[int, int], Pair(1, 2), "got `Pair`"),
        (tuple[int, ...], {1, 2}, "got `set`"),
        (frozenset[int], [1, 1], "got `list`"),
    ],
)
def test_a_value_that_does_not_fit_is_refused_everywhere(kind, value, message):
    echo, source, store = echo_class(kind)(), returning(kind, value), storing(kind, value)
    for call in (lambda: echo.call(value), lambda: echo.ask(value), source.call, source.ask, store.call):
        with pytest.raises(TypeError, match=message):
            call()
    assert source.calls == len(store.values) == 0


def test_constraints_apply_to_plain_attributes():
    class Bank(Replicated):
        balance: Annotated[int, Meta(ge=0)] = 0

        @command
        def withdraw(self, amount: int) -> None:
            self.balance -= amount

    with pytest.raises(TypeError, match="balance: Expected `int` with ge=0"):
        Bank().withdraw(1)


def test_an_integer_out_of_range_is_rejected_unless_it_is_an_argument():
    for kind, value in ((int, 1 << 64), (Point, Point(-(1 << 63) - 1))):
        with pytest.raises(TypeError, match="out of range"):
            echo_class(kind)().call(value)
        for instance in (returning(kind, value), storing(kind, value)):
            with pytest.raises(Rejected, match="out of range"):
                instance.call()


@pytest.mark.parametrize(
    ("kind", "plain", "message"),
    [
        (Positive, 0, "gt=0"),
        (Point, {"y": 1}, "lacks the attribute 'x'"),
        (Options, {"height": 1}, "does not declare the key 'height'"),
        (Union[Cat, Dog], {"type": "os.system"}, "without the tag"),
        (datetime, "2030-01-02T03:00:00[../../etc/passwd]", "not a valid"),
        (datetime, "20300102", "not a valid"),
        (list[int], msgspec.Raw(b"\x91" * 20_000 + b"\x00"), "Expected|malformed"),
    ],
)
def test_members_validate_the_arguments_that_they_receive(kind, plain, message):
    with pytest.raises(TypeError, match=message):
        propose(echo_class(kind)(), call_bytes("call", plain))


def test_data_in_the_msgspec_encoding_is_still_read():
    when = datetime(2030, 1, 2, 3, 4, 5, 6, timezone.utc)
    for kind, value in ((datetime, when), (time, when.timetz()), (Cat, Cat()), (Price, Price(1)), (Pair, Pair(1, 2))):
        assert described(list(Codec(kind, "field").decode_many(encode([value])))) == described([value])


@pytest.mark.parametrize(
    ("args", "kwargs", "message"),
    [((), {}, "is missing"), ((1, 2), {}, "at most 1"), ((1,), {"value": 1}, "twice"), ((1,), {"other": 1}, "unknown")],
)
def test_arguments_must_match_the_signature(args, kwargs, message):
    with pytest.raises(TypeError, match=message):
        echo_class(int)().call(*args, **kwargs)


def test_omitted_arguments_receive_a_new_copy_of_their_default():
    class Log(Replicated):
        @command
        def add(self, first: int, rest: list[int] = [1], *, last: int = 2) -> list[int]:  # noqa: B006
            rest += (first, last)
            return rest

    log = Log()
    assert [log.add(0), log.add(last=3, first=0)] == [[1, 0, 2], [1, 0, 3]]

    assert [propose(log, call_bytes("add", 0)) for _ in range(2)] == [encode([1, 0, 2])] * 2


# ---- Annotations that are rejected ----


@pytest.mark.parametrize(
    ("kind", "message"),
    [
        (Any, "specify the type"),
        (dict[str, Any], "raft_engine.Json"),
        (list, "needs type arguments"),
        (typing.Tuple, "needs type arguments"),  # noqa: UP006
        (Box, "T is not supported"),
        (Callable[[], int], "not supported"),
        (collections.defaultdict[str, int], "not supported"),
        (Planet, "cannot be encoded"),
        (Union[str, UUID], "same union"),
        (Union[int, Level], "same union"),
        (Literal[1, Level.LOW], "two values that are encoded as 1"),
        (Union[Point, Price], "same union"),
        (Union[list[int], tuple[int, ...]], "same union"),
        (set[Draft], "set elements and dict keys must be immutable"),
        (set[Identity], "compares by identity"),
        (Annotated[int, pydantic.Field(gt=0)], "cannot be enforced"),
        (Annotated[int, pydantic.AfterValidator(abs)], "cannot be enforced"),
        (Annotated[str, annotated_types.Predicate(str.islower)], "cannot be enforced"),
        (Annotated[str, Meta(gt=0)], "cannot be enforced on `str`"),
        (Annotated[float, Meta(multiple_of=0.1)], "cannot be enforced on `float`"),
        (Checked, "__post_init__"),
        (Extensible, "extra or private attributes"),
    ],
)
def test_an_unsupported_annotation_is_rejected_when_the_class_is_defined(kind, message):
    def takes(self, value: kind) -> None: ...

    def returns(self) -> kind: ...

    for method in (command(takes), command(returns), query(takes), query(returns)):
        with pytest.raises(TypeError, match=message):
            type("Wrong", (Replicated,), {"method": method})


@pytest.mark.parametrize("kind", [Draft, Options, tuple[list[int], ...], Box[set[int]], Identity])
def test_stored_values_must_be_immutable(kind):
    with pytest.raises(TypeError, match="must be immutable"):
        store_class(kind)


def test_a_result_without_an_annotation_must_be_json():
    class Loose(Replicated):
        @command
        def call(self, is_plain: bool):
            return {"a": [1, None]} if is_plain else b"bytes"

    assert Loose().call(True) == {"a": [1, None]}
    with pytest.raises(TypeError, match="has no return annotation"):
        Loose().call(False)


def test_defaults_are_checked_when_the_class_is_defined():
    with pytest.raises(TypeError, match=r"Attribute.limit: Expected `int` with gt=0"):

        class Attribute(Replicated):
            limit: Positive = 0

    with pytest.raises(TypeError, match="`count`: Expected `int`, got `str`"):

        class Parameter(Replicated):
            @command
            def call(self, count: int = "1") -> None: ...


def test_a_forward_reference_is_checked_when_an_object_is_created(monkeypatch):
    class Early(Replicated):
        values: Dict[int, "Later"]  # noqa: F821

    with pytest.raises(TypeError, match="'Later' is not defined"):
        Early()

    monkeypatch.setitem(globals(), "Later", Point)
    assert len(Early().values) == 0


def test_a_subclass_can_read_an_initial_value():
    class Base(Replicated):
        limit: int = 1

    class Derived(Base):
        limit: int = Base.limit + 1

    assert (Base().limit, Derived().limit) == (1, 2)


def test_pydantic_is_not_imported():
    script = "import sys, raft_engine; assert not {'pydantic', 'annotated_types'} & set(sys.modules)"
    subprocess.run([sys.executable, "-c", script], check=True)
