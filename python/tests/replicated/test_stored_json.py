"""`Json` in the state: it reads like plain data, and no change to it is lost silently."""

import copy
import dataclasses
import heapq
import json
import operator
import pickle
from collections.abc import Callable
from typing import ClassVar

import msgspec
import pydantic
import pytest
from raft_engine import (
    Dict,
    Json,
    List,
    PriorityQueue,
    Queue,
    Rejected,
    Replicated,
    SchemaError,
    Set,
    SortedDict,
    command,
    migration,
    query,
)

from .roundtrip import leap, restored, store_class, upgraded
from .test_releases import holding, with_fields

RECORD = {"name": "a", "heap": [1, 5], "nested": {"rows": [{"n": 1.0}, None, True]}}


@dataclasses.dataclass(frozen=True)
class Job:
    payload: Json = dataclasses.field(default_factory=dict)


class Model(pydantic.BaseModel, frozen=True):
    payload: Json


class Records(Replicated):
    table: Dict[str, Json]
    ordered: SortedDict[str, Json]
    items: List[Json]
    line: Queue[Json]
    heap: PriorityQueue[Json]
    jobs: Dict[str, Job]
    models: Dict[str, Model]
    pairs: Dict[str, tuple[int, Json]]
    config: Json = {"initial": []}

    action: ClassVar[Callable]

    @command
    def run(self):
        return Records.action(self)

    @command
    def run_later(self) -> None:
        self.after(60, self.run)

    @command
    def echo(self, value: Json) -> Json:
        return value

    @query
    def typed(self, numbers: list[int]) -> dict[str, Json]:
        return self.table["a"]


def run(records, action):
    Records.action = action
    return records.run()


# For each place, how to store a value and how to read it.
PLACES = {
    "Dict": (lambda r, value: r.table.update(a=value), lambda r: r.table["a"]),
    "loop": (lambda r, value: r.table.update(a=value), lambda r: next(iter(r.table.values()))),
    "SortedDict": (lambda r, value: r.ordered.update(a=value), lambda r: next(r.ordered.range())[1]),
    "List": (lambda r, value: r.items.append(value), lambda r: r.items[0]),
    "Queue": (lambda r, value: r.line.put(value), lambda r: r.line.peek()),
    "PriorityQueue": (lambda r, value: r.heap.put(value), lambda r: r.heap.peek()),
    "dataclass": (lambda r, value: r.jobs.update(a=Job(value)), lambda r: r.jobs["a"].payload),
    "model": (lambda r, value: r.models.update(a=Model(payload=value)), lambda r: r.models["a"].payload),
    "tuple": (lambda r, value: r.pairs.update(a=(1, value)), lambda r: r.pairs["a"][1]),
    "attribute": (lambda r, value: setattr(r, "config", value), lambda r: r.config),
}
everywhere = pytest.mark.parametrize(("store", "read"), PLACES.values(), ids=PLACES)


@pytest.fixture
def records():
    with Records() as records:
        for store, _ in PLACES.values():
            run(records, lambda r, store=store: store(r, RECORD))
        yield records


# ---- Reading ----


@everywhere
def test_a_value_is_preserved_and_read_only_at_every_depth(records, store, read):
    assert repr(read(restored(records))) == repr(RECORD)
    with pytest.raises(TypeError, match=r"read-only.*copy\.deepcopy"):
        read(records)["nested"]["rows"][0]["n"] = 2
    assert run(records, lambda r: store(r, read(r)) or read(r)) == RECORD


def test_a_value_works_like_plain_data(records):
    value = records.table["a"]
    assert value == RECORD == value and isinstance(value, dict) and isinstance(value["heap"], list)
    assert json.dumps(value) == json.dumps(RECORD)
    assert msgspec.json.encode(value) == msgspec.json.encode(RECORD)
    assert msgspec.convert(value["heap"], list[int]) == [1, 5]
    assert pydantic.TypeAdapter(dict[str, pydantic.JsonValue]).validate_python(value, strict=True) == RECORD
    assert json.loads(records.models["a"].model_dump_json()) == {"payload": RECORD}
    assert records.echo(value) == records.typed(value["heap"]) == records.line.get(timeout=5) == RECORD


@pytest.mark.parametrize(
    ("method", "arguments"),
    [("__setitem__", ("a", 1)), ("__delitem__", ("name",)), ("__ior__", ({},)), ("__init__", ()), ("clear", ())]
    + [("pop", ("name",)), ("popitem", ()), ("setdefault", ("a",)), ("update", ())],
)
def test_a_dict_refuses_every_change(records, method, arguments):
    with pytest.raises(TypeError, match="read-only"):
        getattr(records.config, method)(*arguments)


@pytest.mark.parametrize(
    ("method", "arguments"),
    [("__setitem__", (0, 1)), ("__delitem__", (0,)), ("__iadd__", ([],)), ("__imul__", (2,)), ("__init__", ())]
    + [("append", (1,)), ("clear", ()), ("extend", ([],)), ("insert", (0, 1)), ("pop", ()), ("remove", (1,))]
    + [("reverse", ()), ("sort", ())],
)
def test_a_list_refuses_every_change(records, method, arguments):
    with pytest.raises(TypeError, match="read-only"):
        getattr(records.config["heap"], method)(*arguments)


def test_copies_are_ordinary(records):
    value, numbers = records.config, records.config["heap"]
    assert {type(each) for each in (value | {}, {} | value, value.copy(), copy.copy(value))} == {dict}
    assert {type(each) for each in (numbers + [], [] + numbers, numbers.copy(), copy.copy(numbers))} == {list}

    as_dict = dataclasses.asdict(records.jobs["a"])["payload"]
    for deep in (copy.deepcopy(value), pickle.loads(pickle.dumps(value)), as_dict):
        assert deep == RECORD
        assert (type(deep["nested"]["rows"]), type(deep["nested"]["rows"][0])) == (list, dict)


# ---- Changes that would be lost ----


@pytest.mark.parametrize("name", ["table", "ordered"])
def test_setdefault_returns_the_stored_value(records, name):
    with pytest.raises(TypeError, match="read-only"):
        run(records, lambda r: operator.setitem(getattr(r, name).setdefault("new", {}), "x", 1))
    assert "new" not in getattr(records, name)


@everywhere
def test_a_change_after_storing_fails_the_command(records, store, read):
    def action(r):
        store(r, record := {"rows": ({"n": 1},)})
        record["rows"][0]["n"] = True

    before = repr(records)
    with pytest.raises(TypeError, match="changed after it was stored in `"):
        run(records, action)
    assert repr(records) == before


@everywhere
def test_heapq_fails_the_command(records, store, read):
    with pytest.raises(TypeError, match="heapq"):
        run(records, lambda r: (r.table.update(other=1), heapq.heappush(read(r)["heap"], 0)))
    assert read(records) == RECORD and "other" not in records.table


def test_heapq_outside_a_command_does_not_affect_later_reads(records):
    heapq.heappop(records.config["heap"])
    assert records.config == RECORD


def test_a_change_that_is_stored_again_is_accepted(records):
    def action(r):
        r.table["b"] = record = {"n": 1}
        record["n"] = 2
        r.table["b"] = record

        r.table["c"] = {"tags": (tags := [])}
        tags.append("x")
        r.table["c"] = {"tags": tags}

        heapq.heappush(heap := r.table["a"]["heap"].copy(), 0)
        r.table["a"] = r.table["a"] | {"heap": heap}

    run(records, action)
    assert records.table == {"a": RECORD | {"heap": [0, 5, 1]}, "b": {"n": 2}, "c": {"tags": ["x"]}}


def change_after_storing(r):
    r.table["b"] = record = {}
    record["x"] = 1


def test_a_lost_change_fails_a_timer(records):
    Records.action = change_after_storing
    records.run_later()
    leap(records, 120)
    assert (records.timer_failures, "b" in records.table) == (1, False)


@pytest.mark.parametrize(
    ("action", "message"),
    [
        (lambda r, old: change_after_storing(r), "changed after it was stored"),
        (lambda r, old: heapq.heappop(r.table["a"]["heap"]), "heapq"),
        (lambda r, old: heapq.heappop(old.table["a"]["heap"]), "heapq"),
        (lambda r, old: old.jobs["a"].payload["heap"].pop(), "read-only"),
    ],
)
def test_a_lost_change_fails_a_migration(records, action, message):
    class Migrated(Records):
        @migration(version=2)
        def _migrate(self, old) -> None:
            action(self, old)

    with pytest.raises(SchemaError, match=message):
        upgraded(records, Migrated)


# ---- Types and releases ----


@pytest.mark.parametrize(
    "annotation", [Dict[Json, int], SortedDict[Json, int], Set[Json], Set[Job], List[frozenset[tuple[Json]]]]
)
def test_json_is_never_a_key_or_a_set_element(annotation):
    with pytest.raises(TypeError, match="Json cannot be part of a key or a set element"):
        with_fields(values=annotation)


def test_a_value_is_validated(records):
    with pytest.raises(TypeError, match=r"table: .*got `set` \(at `\['a'\]\[0\]`\)"):
        run(records, lambda r: r.table.update(b={"a": [set()]}))

    (cycle := []).append(cycle)
    with pytest.raises(Rejected, match="nested"):
        run(records, lambda r: r.table.update(b=cycle))


def test_an_added_attribute_has_its_recorded_default():
    before = dataclasses.make_dataclass("Job", [], frozen=True)
    store = upgraded(holding(before, before()), store_class(Job))
    assert store.values[0] == Job({})
    with pytest.raises(TypeError, match="read-only"):
        store.values[0].payload["x"] = 1


def test_a_migration_converts_text_to_json_and_back():
    class Parsed(Replicated):
        values: Dict[int, Json]

        @migration(version=2)
        def _parse(self, old) -> None:
            self.values.update({key: json.loads(text) for key, text in old.values.items()})

    class Dumped(Replicated):
        values: Dict[int, str]

        @migration(version=3)
        def _dump(self, old) -> None:
            self.values.update({key: json.dumps(value) for key, value in old.values.items()})

    with pytest.raises(SchemaError, match="from `str` to `Json`"):
        upgraded(holding(str, "{}"), with_fields(values=Dict[int, Json]))

    parsed = upgraded(holding(str, json.dumps(RECORD)), Parsed)
    assert parsed.values == {0: RECORD}
    assert upgraded(parsed, Dumped).values == {0: json.dumps(RECORD)}


def test_a_large_value_that_heapq_has_changed_is_not_reused(records):
    def action(r):
        heapq.heappop(r.table["a"])
        return r.table["a"][0]

    run(records, lambda r: r.table.update(a=list(range(1000))))
    for _ in range(2):
        with pytest.raises(TypeError, match="heapq"):
            run(records, action)
    with records.frozen():
        heapq.heappop(records.table["a"])
        assert len(records.table["a"]) == 1000
    assert run(records, lambda r: r.table["a"][0]) == records.table["a"][0] == 0
