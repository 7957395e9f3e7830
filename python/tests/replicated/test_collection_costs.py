"""Checks that the cost of a collection's operations does not depend on its size.

Timing would be unreliable, so these tests count executed lines, which reveals a loop in Python, and allocated bytes,
which reveals a copy made by a built-in function.
"""

from __future__ import annotations

import contextlib
import statistics
import sys
import tracemalloc
from collections.abc import Callable
from operator import delitem, setitem
from typing import ClassVar

import pytest
from raft_engine import Dict, Json, List, PriorityQueue, Queue, Rejected, Replicated, Set, SortedDict, command, query
from raft_engine.replicated._values import Codec

SMALL, LARGE = 1_000, 16_000


class Store(Replicated):
    table: Dict[int, int]
    members: Set[int]
    items: List[int]
    line: Queue[int]
    heap: PriorityQueue[int]
    ordered: SortedDict[int, int]

    action: ClassVar[Callable]

    @command
    def run(self, is_rejected: bool) -> None:
        Store.action(self)
        if is_rejected:
            raise Rejected("on request")


def in_command(store: Store, action: Callable[[Store], object], is_rejected: bool = False) -> None:
    Store.action = action
    with pytest.raises(Rejected, match="on request") if is_rejected else contextlib.nullcontext():
        store.run(is_rejected)


def fill(store: Store, size: int) -> None:
    for number in range(size):
        store.table[number] = number
        store.members.add(number)
        store.items.append(number)
        store.line.put(number)
        store.heap.put(number, number * 7919 % 1000)
        store.ordered[number] = number


def filled(size: int) -> Store:
    store = Store()
    in_command(store, lambda store: fill(store, size))
    return store


@pytest.fixture(scope="module")
def stores():
    return filled(SMALL), filled(LARGE)


def lines_executed(call: Callable[[], object]) -> int:
    count = 0

    def trace(frame, event, argument):
        nonlocal count
        count += event == "line"
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        call()
    finally:
        sys.settrace(before)
    return count


def peak_bytes(call: Callable[[], object]) -> int:
    tracemalloc.start()
    try:
        call()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def cost(call: Callable[[], object]) -> tuple[float, float]:
    """Return the lines and bytes for a typical call. The median excludes amortized work, such as growing a list."""
    lines, size = (statistics.median(measure(call) for _ in range(3)) for measure in (lines_executed, peak_bytes))
    return lines, size


def assert_similar(small: tuple[float, float], large: tuple[float, float]) -> None:
    assert large[0] <= small[0] + 50, "the number of executed lines depends on the size"
    assert large[1] <= small[1] + LARGE, "the memory usage depends on the size"


def evict_in_a_loop(store: Store) -> None:
    for key, _ in store.table.items():
        del store.table[key]
        break


READS = {
    "len": lambda s: [len(field) for field in (s.table, s.members, s.items, s.line, s.heap)],
    "first": lambda s: [next(iter(field)) for field in (s.table, s.members, s.items, s.line)],
    "last": lambda s: [next(reversed(field)) for field in (s.table, s.table.items(), s.items)],
    "views": lambda s: [(len(view), next(iter(view))) for view in (s.table.keys(), s.table.values(), s.table.items())],
    "lookup": lambda s: (s.table[100], 100 in s.members, (100, 100) in s.table.items(), s.items[100], s.items[5:9]),
    "search": lambda s: (50 in s.items, s.items.index(50), 50 in s.line, 50 in s.table.values(), 0 in s.heap),
    "range": lambda s: (list(s.ordered.range(after=300, limit=50)), next(s.ordered.range(stop=400, reverse=True))),
    "peek": lambda s: (s.line.peek(), s.heap.peek()),
    "compare": lambda s: (s.table == {}, s.members == set(), s.items == [], s.members >= {1}),
    "intersect": lambda s: (s.members & {100}, s.table.keys() & {100}, s.members.isdisjoint({-1})),
}

WRITES = {
    "Dict set": lambda s: setitem(s.table, 100, 100),
    "Dict move to the end": lambda s: setitem(s.table, 200, s.table.pop(200)),
    "Dict popitem": lambda s: s.table.popitem(),
    "Dict evict": lambda s: delitem(s.table, next(iter(s.table))),
    "Dict evict in a loop": evict_in_a_loop,
    "SortedDict remove and set": lambda s: setitem(s.ordered, 200, s.ordered.pop(200)),
    "SortedDict popitem": lambda s: s.ordered.popitem(),
    "Set add": lambda s: s.members.add(-len(s.members) - 2),
    "Set pop": lambda s: s.members.pop(),
    "Set operators": lambda s: s.members.__ior__({-2}).__ixor__({-3}).__isub__({-2}),
    "List append": lambda s: s.items.append(1),
    "List pop": lambda s: s.items.pop(),
    "List set": lambda s: setitem(s.items, 100, 100),
    "List set slice": lambda s: setitem(s.items, slice(100, 102), [100, 101]),
    "List set extended slice": lambda s: setitem(s.items, slice(100, 104, 2), [100, 102]),
    "List delete slice": lambda s: delitem(s.items, slice(-2, None)),
    "List set in a loop": lambda s: next(setitem(s.items, 0, item) for item in s.items),
    "Queue put": lambda s: s.line.put(1),
    "Queue get": lambda s: s.line.get(),
    "PriorityQueue put": lambda s: s.heap.put(1, -1),
    "PriorityQueue get and put": lambda s: s.heap.put(s.heap.get(), 2000),
}


@pytest.mark.parametrize("name", READS)
def test_the_cost_of_a_read_does_not_depend_on_the_size(name, stores):
    assert_similar(*(cost(lambda store=store: READS[name](store)) for store in stores))


@pytest.mark.parametrize("is_rejected", [False, True], ids=["commit", "rollback"])
@pytest.mark.parametrize("name", WRITES)
def test_the_cost_of_a_command_does_not_depend_on_the_size(name, is_rejected, stores):
    assert_similar(*(cost(lambda store=store: in_command(store, WRITES[name], is_rejected)) for store in stores))


def test_the_cost_of_an_operation_does_not_depend_on_the_size_of_its_command():
    def costs(size: int) -> list:
        found = []

        def large_command(store: Store) -> None:
            fill(store, size)
            for action in (*READS.values(), *WRITES.values()):
                found.append(cost(lambda action=action: action(store)))

        in_command(Store(), large_command)
        return found

    for small, large in zip(costs(SMALL), costs(LARGE)):
        assert_similar(small, large)


def test_removed_keys_do_not_slow_down_either_end():
    def cost_after_removals(size: int) -> tuple[float, float]:
        # Each end has one key, followed by a long run of removed ones.
        store = Store()
        removed = [*range(1, size // 5), *range(size - size // 5, size - 1)]
        in_command(store, lambda s: s.table.update(zip(range(size), range(size))))
        in_command(store, lambda s: [s.table.pop(key) for key in removed])

        def use_both_ends(s: Store) -> None:
            for _ in range(2):
                s.table.popitem()
                evict_in_a_loop(s)

        return cost(lambda: in_command(store, use_both_ends, is_rejected=True))

    assert_similar(cost_after_removals(SMALL), cost_after_removals(LARGE))


def test_a_command_that_keeps_replacing_keys_takes_linear_time():
    def churn(store: Store, rounds: int) -> None:
        store.table[-1] = 0
        for number in range(rounds):
            store.table[number] = sum(store.table.values())
            store.table.pop(number - 1, None) if number else None

    few, many = (lines_executed(lambda n=n: in_command(Store(), lambda s: churn(s, n))) for n in (200, 800))
    assert many < 5 * few


class Documents(Replicated):
    by_name: Dict[str, Json]
    rows: List[tuple[tuple[int, int], ...]]
    config: Json = None

    @command
    def fill(self, size: int) -> None:
        self.by_name["a"] = self.config = {str(number): [number] for number in range(size)}
        self.by_name["b"] = {str(number): [-number] for number in range(size)}
        self.rows.append(tuple((number, 0) for number in range(size)))

    @command
    def in_command(self, count: int) -> int:
        keys = map(str, range(count))
        return sum(self.by_name["a"][key][0] + self.by_name["b"][key][0] + self.config[key][0] for key in keys)

    @query
    def in_query(self, count: int) -> int:
        return sum(self.rows[0][at][0] for at in range(count))

    def in_frozen(self, count: int) -> int:
        with self.frozen():
            return sum(self.rows[0][at][0] for at in range(count))


@pytest.mark.parametrize("how", ["in_frozen", "in_command", "in_query"])
def test_a_loop_decodes_a_large_value_only_once(how, monkeypatch):
    decoded, decode = [], Codec.decode

    def counted(codec, encoded, may_reuse=True):
        decoded.append(may_reuse)
        return decode(codec, encoded, may_reuse)

    monkeypatch.setattr(Codec, "decode", counted)
    with Documents() as documents:
        documents.fill(SMALL)
        assert getattr(documents, how)(10) == 45
    assert decoded.count(False) == (3 if how == "in_command" else 1)
