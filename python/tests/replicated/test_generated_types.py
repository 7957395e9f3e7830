"""Every annotation is either rejected when the class is defined, or preserves all of its values exactly."""

import collections
import dataclasses
import datetime
import decimal
import enum
import fractions
import uuid
import zoneinfo
from typing import Annotated, Any, Literal, NamedTuple, NewType, Optional, TypedDict, Union

import annotated_types
import msgspec
import pydantic
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from raft_engine import Json, Since

from .roundtrip import described, echo_class, restored, snapshot_of, store_class


class Case(NamedTuple):
    """An annotation and its values. The flags say where it must be accepted, so that rejecting everything fails."""

    kind: Any
    values: st.SearchStrategy
    is_supported: bool = True
    is_storable: bool = True
    is_hashable: bool = True


class Color(enum.Enum):
    RED = "red"
    GREEN = 2


class Access(enum.IntFlag):
    READ = 1
    WRITE = 4


INTEGERS = st.integers(-(1 << 63), (1 << 64) - 1)
OFFSETS = st.integers(-86_399, 86_399).map(lambda seconds: datetime.timedelta(seconds=seconds))
ZONES = st.one_of(
    st.none(),
    st.builds(datetime.timezone, OFFSETS),
    st.builds(datetime.timezone, OFFSETS, st.text(max_size=3)),
    st.sampled_from(["UTC", "Europe/Paris", "America/Argentina/Salta"]).map(zoneinfo.ZoneInfo),
)
JSON = st.recursive(
    st.none() | st.booleans() | INTEGERS | st.floats() | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
    max_leaves=5,
)

LEAVES = [
    Case(int, INTEGERS),
    Case(str, st.text()),
    Case(float, st.floats()),
    Case(bool, st.booleans()),
    Case(bytes, st.binary()),
    Case(type(None), st.none()),
    Case(decimal.Decimal, st.decimals().filter(lambda value: not value.is_snan())),
    Case(uuid.UUID, st.uuids()),
    Case(datetime.date, st.dates()),
    Case(datetime.timedelta, st.timedeltas()),
    Case(datetime.time, st.times(timezones=ZONES)),
    Case(datetime.datetime, st.datetimes(timezones=ZONES)),
    Case(Color, st.sampled_from(list(Color))),
    Case(Access, st.sampled_from([0, 1, 4, 5]).map(Access)),
    Case(Literal[0, False, "a", None], st.sampled_from([0, False, "a", None])),
    Case(NewType("Name", str), st.text()),
    Case(Annotated[int, msgspec.Meta(gt=0, le=9)], st.integers(1, 9)),
    Case(Annotated[str, annotated_types.Len(1, 3)], st.text(min_size=1, max_size=3)),
    Case(Json, JSON, is_hashable=False),
]
DOUBTFUL_LEAVES = [
    Case(Any, st.sampled_from([(1, 2), Color.RED, {1}]), False, False),
    Case(tuple, st.just((Color.RED,)), False, False),
    Case(fractions.Fraction, st.fractions(), False, False),
    Case(bytearray, st.binary().map(bytearray), False, False),
    Case(collections.deque[int], st.just(collections.deque([1], maxlen=2)), False, False),
]


def combined(kind, values, parts, is_immutable=True):
    is_storable = is_immutable and all(part.is_storable for part in parts)
    is_supported, is_hashable = all(part.is_supported for part in parts), all(part.is_hashable for part in parts)
    return Case(kind, values, is_supported, is_storable, is_hashable)


def sequence(item, container):
    kind = tuple[item.kind, ...] if container is tuple else list[item.kind]
    return combined(kind, st.lists(item.values, max_size=3).map(container), [item], container is tuple)


def fixed_tuple(items):
    return combined(tuple[tuple(item.kind for item in items)], st.tuples(*(item.values for item in items)), items)


def hashed(item):
    is_allowed = item.is_storable and item.is_hashable
    return item._replace(is_supported=is_allowed, is_storable=is_allowed)


def set_of(item, container):
    values = st.lists(item.values, max_size=3).map(container)
    return combined(container[item.kind], values, [hashed(item)], container is frozenset)


def mapping(key, value, container):
    values = st.lists(st.tuples(key.values, value.values), max_size=3).map(container)
    return combined(container[key.kind, value.kind], values, [hashed(key), value], False)


def union(first, second):
    return Case(Union[first.kind, second.kind], first.values | second.values, False, False)


def optional(item):
    case = combined(Optional[item.kind], st.none() | item.values, [item])
    return case if item.kind in (int, str, float, datetime.datetime) else Case(case.kind, case.values, False, False)


def record(parts, style, is_frozen, has_added):
    # The names are not in alphabetical order, which is the order of the encoding.
    fields = [(name, part.kind) for name, part in zip("zam", parts)]
    values = {name: part.values for name, part in zip("zam", parts)}
    added = [("note", Annotated[str, Since(2)], "")] if has_added and style not in ("named", "typed") else []
    optional_values = {"note": st.text(min_size=1)} if added else {}

    if style == "dataclass":
        kind = dataclasses.make_dataclass("Data", fields + added, frozen=is_frozen)
    elif style == "named":
        kind, is_frozen = NamedTuple("Named", fields), True
    elif style == "typed":
        kind, is_frozen = TypedDict("Typed", dict(fields)), False
    elif style == "model":
        attributes = {name: (hint, *(default or [...])) for name, hint, *default in fields + added}
        config = pydantic.ConfigDict(frozen=is_frozen, arbitrary_types_allowed=True)
        kind = pydantic.create_model("Model", __config__=config, **attributes)
    else:
        kind = msgspec.defstruct("Struct", fields + added, frozen=is_frozen, **style)

    build = kind.model_construct if style == "model" else kind
    instances = st.fixed_dictionaries(values, optional=optional_values).map(lambda attributes: build(**attributes))
    return combined(kind, instances, parts, is_frozen)


STRUCT_OPTIONS = st.fixed_dictionaries(
    {},
    optional={
        "array_like": st.just(True),
        "omit_defaults": st.just(True),
        "tag": st.text(),
        "rename": st.just("upper"),
    },
)
STYLES = st.sampled_from(["dataclass", "named", "typed", "model"]) | STRUCT_OPTIONS


def composites(inner):
    several = st.lists(inner, min_size=1, max_size=3)
    return st.one_of(
        st.builds(record, several, STYLES, st.sampled_from([True, True, False]), st.booleans()),
        st.builds(sequence, inner, st.sampled_from([tuple, list])),
        st.builds(fixed_tuple, several),
        st.builds(set_of, inner, st.sampled_from([frozenset, set])),
        st.builds(mapping, inner, inner, st.sampled_from([dict, collections.OrderedDict])),
        st.builds(union, inner, inner),
        st.builds(optional, inner),
    )


CASES = st.recursive(st.sampled_from(LEAVES * 3 + DOUBTFUL_LEAVES), composites, max_leaves=6)


def defined(make_class, kind, is_required):
    try:
        return make_class(kind)
    except TypeError:
        if is_required:
            raise
        return None


@settings(max_examples=400, derandomize=True, deadline=None, database=None, suppress_health_check=list(HealthCheck))
@given(CASES, st.data())
def test_an_annotation_is_rejected_or_preserves_every_value(case, data):
    echo = defined(echo_class, case.kind, case.is_supported)
    if echo is None:
        return

    values = data.draw(st.lists(case.values, min_size=1, max_size=3))
    with echo() as instance:
        assert described([instance.call(value) for value in values]) == described(values)
        assert described([instance.ask(value) for value in values]) == described(values)

    store = defined(store_class, case.kind, case.is_storable)
    if store is None:
        return

    with store() as original:
        for value in values:
            original.put(value)

        with restored(original) as copy:
            assert described(list(original.values.values())) == described(values)
            assert described(list(copy.values.values())) == described(values)
            assert snapshot_of(copy) == snapshot_of(original)
