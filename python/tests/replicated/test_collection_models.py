"""Compares each collection with its built-in counterpart through commands, failures, snapshots and restarts."""

from __future__ import annotations

import copy
import heapq
import operator
from collections import deque
from collections.abc import MutableMapping, MutableSet
from typing import ClassVar, Union

import msgspec
import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule, run_state_machine_as_test
from raft_engine import Command, Dict, List, PriorityQueue, Queue, Rejected, Replicated, Set, SortedDict, command

from .roundtrip import encoded_call, restore, snapshot_of

Key = Union[bool, int, float]
Step = tuple[str, Key, int, int]
"""The name of an operation, and the key and two small integers that it may use."""


class PlainSet(MutableSet):
    """A set that keeps insertion order."""

    def __init__(self, elements=()):
        self.elements = dict.fromkeys(elements)

    def __contains__(self, element):
        return element in self.elements

    def __iter__(self):
        return iter(self.elements)

    def __len__(self):
        return len(self.elements)

    def add(self, element):
        self.elements.setdefault(element)

    def discard(self, element):
        self.elements.pop(element, None)


class PlainSortedDict(MutableMapping):
    """A dict that is sorted on every use."""

    def __init__(self):
        self.entries = {}

    def __getitem__(self, key):
        return self.entries[key]

    def __setitem__(self, key, value):
        self.entries[self.as_stored(key)] = value

    def __delitem__(self, key):
        del self.entries[key]

    def __iter__(self):
        return iter(self.copy())

    def __len__(self):
        return len(self.entries)

    def as_stored(self, key):
        return key if isinstance(key, tuple) else float(key)

    def copy(self):
        return dict(sorted(self.entries.items()))

    def keys(self):
        return self.copy().keys()

    def values(self):
        return self.copy().values()

    def items(self):
        return self.copy().items()

    def popitem(self):
        key, _ = self.copy().popitem()
        return key, self.pop(key)

    def range(self, start=None, stop=None, *, prefix=None, after=None, reverse=False, limit=None):
        return [
            (key, value)
            for key, value in sorted(self.entries.items(), reverse=reverse)
            if (start is None or key >= start)
            and (stop is None or key < stop)
            and (prefix is None or key[: len(prefix)] == prefix)
            and (after is None or (key < after if reverse else key > after))
        ][:limit]


class PlainQueue(deque):
    put, get = deque.append, deque.popleft

    def peek(self):
        return self[0]


class PlainPriorityQueue:
    def __init__(self):
        self.heap, self.arrivals = [], 0

    def __iter__(self):
        return (item for _, _, item in sorted(self.heap))

    def __len__(self):
        return len(self.heap)

    def put(self, item, priority):
        self.arrivals += 1
        heapq.heappush(self.heap, (priority, self.arrivals, item))

    def get(self):
        return heapq.heappop(self.heap)[2]

    def peek(self):
        return self.heap[0][2]


def loop(collection, iterable):
    """Iterate while the collection is being modified, which requires a copy for a built-in collection."""
    return iterable if type(collection).__module__.startswith("raft_engine") else list(iterable)


def in_place(function, collection, operand):
    assert function(collection, operand) is collection


# Each operation receives the collection, followed by the values in a `Step`.
COMMON = {
    "len": lambda c, key, a, b: len(c),
    "contains": lambda c, key, a, b: key in c,
    "first": lambda c, key, a, b: next(iter(c), None),
    "iterate": lambda c, key, a, b: list(c),
}

DICT = {
    "set": lambda c, key, a, b: operator.setitem(c, key, a),
    "get": lambda c, key, a, b: (c.get(key), c[key]),
    "delete": lambda c, key, a, b: operator.delitem(c, key),
    "move to the end": lambda c, key, a, b: operator.setitem(c, key, c.pop(key)),
    "pop": lambda c, key, a, b: c.pop(key, None),
    "popitem": lambda c, key, a, b: c.popitem(),
    "setdefault": lambda c, key, a, b: c.setdefault(key, a),
    "update": lambda c, key, a, b: c.update(dict.fromkeys(range(a, a + 12), b)),
    "clear": lambda c, key, a, b: c.clear(),
    "views": lambda c, key, a, b: [[*view, *reversed(view), len(view)] for view in (c.keys(), c.values(), c.items())],
    "in views": lambda c, key, a, b: (a in c.values(), (key, a) in c.items(), a in c.items(), len(c.keys() & {a, b})),
    "equals": lambda c, key, a, b: (c == {key: a}, c == c.copy()),
    "delete in a loop": lambda c, key, a, b: [(k, v, c.pop(k)) for k, v in loop(c, c.items()) if k % 4 != a % 4],
    "set in a loop": lambda c, key, a, b: [(v, c.update({a + v: b})) for v in loop(c, c.values())],
}

SORTED_DICT = {
    # A bool cannot be stored as a float.
    **{name: lambda c, key, a, b, run=run: run(c, +key, a, b) for name, run in DICT.items()},
    "set negative": lambda c, key, a, b: operator.setitem(c, -key, a),
    "look up any number": lambda c, key, a, b: c.get(key),
    "range": lambda c, key, a, b: [list(c.range(*bounds)) for bounds in ((a, b), (key,), (None, key))],
    "page": lambda c, key, a, b: list(c.range(after=key, reverse=a < 4, limit=abs(b))),
    "delete in a range": lambda c, key, a, b: [(k, c.pop(k + 1, None)) for k, _ in c.range(a, b)],
}

SORTED_TUPLES = {
    "set": lambda c, key, a, b: operator.setitem(c, (a % 3, b, a)[: int(key)], a),
    "update": lambda c, key, a, b: c.update({(number % 3, number): b for number in range(a, a + 12)}),
    "pop": lambda c, key, a, b: c.pop((key, b), None),
    "popitem": lambda c, key, a, b: c.popitem(),
    "range": lambda c, key, a, b: list(c.range((key,), (a % 4, b), reverse=a < b)),
    "prefix": lambda c, key, a, b: [list(c.range(prefix=(key, b)[:length])) for length in range(3)],
    "page": lambda c, key, a, b: list(c.range(prefix=(a % 3,), after=(key, b), reverse=a < 4, limit=3)),
    "every bound": lambda c, key, a, b: list(c.range((0, a), (2, b), after=(key,), reverse=a < b)),
}

SET = {
    "add": lambda c, key, a, b: c.add(key),
    "discard": lambda c, key, a, b: c.discard(key),
    "remove": lambda c, key, a, b: c.remove(key),
    "pop": lambda c, key, a, b: c.pop(),
    "clear": lambda c, key, a, b: c.clear(),
    "|=": lambda c, key, a, b: in_place(operator.ior, c, range(a, a + 12)),
    "&=": lambda c, key, a, b: in_place(operator.iand, c, set(range(a, b))),
    "-=": lambda c, key, a, b: in_place(operator.isub, c, set(range(a, b))),
    "^=": lambda c, key, a, b: in_place(operator.ixor, c, [key, a, b]),
    "compare": lambda c, key, a, b: (len(c & set(range(a, b))), c.isdisjoint({a, b}), c <= {key, a}, c == set(c)),
    "remove in a loop": lambda c, key, a, b: [(k, c.discard(k + 1)) for k in loop(c, c)],
}

LIST = {
    "append": lambda c, key, a, b: c.append(key),
    "extend": lambda c, key, a, b: c.extend(range(a, a + 12)),
    "extend with itself": lambda c, key, a, b: c.extend(c) if len(c) < 20 else None,
    "insert": lambda c, key, a, b: c.insert(a, key),
    "get": lambda c, key, a, b: c[a],
    "set": lambda c, key, a, b: operator.setitem(c, a, key),
    "delete": lambda c, key, a, b: operator.delitem(c, a),
    "pop": lambda c, key, a, b: (c.pop(), c.pop(a)),
    "remove": lambda c, key, a, b: c.remove(key),
    "search": lambda c, key, a, b: (c.count(key), c.index(key, a, b)),
    "get slice": lambda c, key, a, b: c[a : b : int(key)],
    "set slice": lambda c, key, a, b: operator.setitem(c, slice(a, b), [key] * int(key)),
    "set extended slice": lambda c, key, a, b: operator.setitem(c, slice(a, b, int(key) - 2), [a, b]),
    "delete slice": lambda c, key, a, b: operator.delitem(c, slice(a, b, int(key) - 2)),
    "reverse": lambda c, key, a, b: (list(reversed(c)), c.reverse()),
    "sort": lambda c, key, a, b: c.sort(key=abs, reverse=a < b),
    "clear": lambda c, key, a, b: c.clear(),
    "equals": lambda c, key, a, b: (c == [], c == c.copy(), c == tuple(c)),
    "pop in a loop": lambda c, key, a, b: [(item, c.pop(a)) for item in loop(c, c)],
    "set in a loop": lambda c, key, a, b: [(item, operator.setitem(c, a, item)) for item in loop(c, reversed(c))],
}

ANY_QUEUE = {
    "get": lambda c, key, a, b: c.get(),
    "peek": lambda c, key, a, b: c.peek(),
    "get in a loop": lambda c, key, a, b: [(item, c.get()) for item in loop(c, c) if item != key],
}

QUEUE = {
    **ANY_QUEUE,
    "put": lambda c, key, a, b: c.put(key),
    "put many": lambda c, key, a, b: [c.put(item) for item in range(a, a + 12)],
    "clear": lambda c, key, a, b: c.clear(),
}

PRIORITY_QUEUE = {
    **ANY_QUEUE,
    "put": lambda c, key, a, b: c.put(key, a),
    "put many": lambda c, key, a, b: [c.put(item, item * b % 5) for item in range(a, a + 12)],
}

COLLECTIONS = {
    "Dict": (Dict[Key, int], dict, DICT),
    "SortedDict": (SortedDict[float, int], PlainSortedDict, SORTED_DICT),
    "SortedDict of tuples": (SortedDict[tuple[int, ...], int], PlainSortedDict, SORTED_TUPLES),
    "Set": (Set[Key], PlainSet, SET),
    "List": (List[Key], list, LIST),
    "Queue": (Queue[Key], PlainQueue, QUEUE),
    "PriorityQueue": (PriorityQueue[Key], PlainPriorityQueue, PRIORITY_QUEUE),
}


def perform(operations: dict, collection, steps) -> str:
    """Run the steps and describe their outcomes. Unlike `==`, the description distinguishes 1 from 1.0 and True."""
    outcomes = []
    for name, *values in steps:
        try:
            outcomes.append(operations[name](collection, *values))
        except (KeyError, IndexError, ValueError) as error:
            outcomes.append([kind for kind in (KeyError, IndexError, ValueError) if isinstance(error, kind)])
    return repr(outcomes)


def iterate(collection):
    return iter(collection.items() if hasattr(collection, "items") else collection)


class Subject(Replicated):
    """Each subclass declares a field named `collection`."""

    operations: ClassVar[dict]

    @command
    def run(self, steps: tuple[Step, ...], ending: str) -> str:
        outcomes = perform(self.operations, self.collection, steps)
        if ending == "reject":
            raise Rejected("on request")
        if ending == "raise":
            raise ZeroDivisionError
        return outcomes


def apply(replica: Replicated, revision: int, effect: bytes) -> None:
    """Apply an effect as a follower would."""
    list(replica._core.machine.apply([Command(revision, 1, revision, effect, revision, is_effect=True)]))


def comparison(name: str) -> type:
    """Return the state machine that tests one collection."""
    annotation, plain_kind, operations = COLLECTIONS[name]
    operations = {**operations, **COMMON}
    kind = type(name, (Subject,), {"__annotations__": {"collection": annotation}, "operations": operations})

    keys = st.sampled_from([0, 1, 2, 3, 4, 5, 9, False, True, 0.0, 1.0, 2.5])
    numbers = st.integers(-6, 14)
    steps = st.lists(st.tuples(st.sampled_from(list(operations)), keys, numbers, numbers), min_size=1, max_size=6)

    endings = st.sampled_from(["return", "return", "return", "reject", "raise"])

    class Comparison(RuleBasedStateMachine):
        def __init__(self):
            super().__init__()
            self.plain = plain_kind()
            self.steady, self.restarted = kind(), kind()  # Only the second one ever restores a snapshot.
            self.log = []
            self.snapshots = deque()  # Snapshots in progress, as (revision, copy of the state).
            self.loops = []  # Iterators in progress, each with an iterator over the expected items.

        @rule(batch=st.lists(st.tuples(steps, endings), min_size=1, max_size=3), is_steady=st.booleans())
        def run_commands(self, batch, is_steady):
            leader = self.steady if is_steady else self.restarted
            calls = [encoded_call(leader, "run", tuple(steps), ending) for steps, ending in batch]
            commands = [
                Command(revision, 1, revision, data, revision) for revision, data in enumerate(calls, len(self.log) + 1)
            ]

            for (steps, ending), outcome in zip(batch, leader._core.machine.evaluate(commands), strict=True):
                if ending == "return":
                    assert msgspec.msgpack.decode(outcome.result) == perform(operations, self.plain, steps)
                    self.log.append(outcome.effect)
                    for replica in (self.steady, self.restarted):
                        apply(replica, len(self.log), outcome.effect)
                elif ending == "reject":
                    assert outcome.reason == "on request"
                else:
                    assert b"ZeroDivisionError" in outcome.result and not outcome.effect

        @rule()
        def begin_snapshot(self):
            self.snapshots.append((len(self.log), self.restarted._core.machine.store.view()))

        @precondition(lambda self: self.snapshots)
        @rule()
        def restart(self):
            revision, view = self.snapshots.popleft()
            self.restarted = kind()
            restore(self.restarted, view.snapshot())
            for position in range(revision, len(self.log)):
                apply(self.restarted, position + 1, self.log[position])

        @rule()
        def begin_loop(self):
            self.loops.append((iterate(self.steady.collection), iterate(copy.deepcopy(self.plain))))

        @invariant()
        def loops_see_the_contents_at_their_start(self):
            for actual, expected in self.loops:
                assert repr(next(actual, None)) == repr(next(expected, None))

        @invariant()
        def replicas_match_the_builtin(self):
            for replica in (self.steady, self.restarted):
                assert repr(list(iterate(replica.collection))) == repr(list(iterate(self.plain)))
                assert len(replica.collection) == len(self.plain)

        @invariant()
        def replicas_have_the_same_digest_and_snapshot(self):
            first, second = self.steady._core.machine, self.restarted._core.machine
            assert first.digest() == second.digest()
            assert snapshot_of(self.steady) == snapshot_of(self.restarted)

    return Comparison


@pytest.mark.parametrize("name", COLLECTIONS)
def test_a_collection_behaves_like_its_builtin_counterpart(name, monkeypatch):
    monkeypatch.setattr("raft_engine.replicated._field._PAGE_ITEMS", 4)
    options = settings(
        max_examples=50,
        stateful_step_count=40,
        derandomize=True,
        deadline=None,
        database=None,
        suppress_health_check=list(HealthCheck),
    )
    run_state_machine_as_test(comparison(name), settings=options)
