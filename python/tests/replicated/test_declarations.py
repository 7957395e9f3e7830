"""What a class declares is either honored or rejected."""

import collections
import dataclasses
import datetime
import decimal
import functools
import itertools
import logging
import re
import types
from typing import ClassVar, Optional

import pytest
from raft_engine import Counter, Dict, List, Lock, PriorityQueue, Queue, Replicated, Set, command


@dataclasses.dataclass(frozen=True)
class Frozen:
    value: object


@pytest.mark.parametrize("is_inherited", [False, True])
@pytest.mark.parametrize("name", ["orders", "_orders"])
@pytest.mark.parametrize(
    "make",
    [
        *(dict, list, set, bytearray, collections.deque, collections.Counter, itertools.count, types.SimpleNamespace),
        lambda: (1, []),
        lambda: Frozen({}),
        lambda: types.MappingProxyType({"key": []}),
        lambda: functools.cached_property(lambda self: {}),
    ],
)
def test_a_mutable_attribute_without_an_annotation_is_rejected(make, name, is_inherited):
    attributes = {name: make()}
    bases = (Replicated, type("Mixin", (), attributes)) if is_inherited else (Replicated,)
    with pytest.raises(TypeError, match=rf"\.{name} is a .* without an annotation"):
        type("Shop", bases, {} if is_inherited else attributes)


def test_constants_are_accepted():
    class Mixin:
        TABLE = {"hidden by": "the subclass"}  # noqa: RUF012

    class Shop(Mixin, Replicated):
        LIMITS = (1, 2.5, "a", b"b", None, frozenset({1}), decimal.Decimal(1), datetime.timedelta(1), Frozen(1))
        TABLE = types.MappingProxyType({"apple": 3})
        PRICES: ClassVar[dict] = {"pear": 4}
        SKU, log, Name, Row = re.compile("a"), logging.getLogger("shop"), Optional[str], tuple[int, int]

        @property
        def total(self) -> int:
            return self.TABLE["apple"] + self.PRICES["pear"]

    assert Shop().total == 7


def test_none_cannot_be_assigned_to_an_attribute_that_is_not_a_field():
    class Shop(Replicated):
        owner = "ada"

        @command
        def abandon(self) -> None:
            self.owner = None

    with pytest.raises(AttributeError, match="not replicated state"):
        Shop().abandon()


@pytest.mark.parametrize(
    ("hint", "value"),
    [(Dict[str, int], {"a": 1}), (List[int], [1]), (Set[int], {1}), (Queue[int], (1,)), (Counter, 100), (Lock, None)],
)
def test_an_initial_value_that_would_be_dropped_is_rejected(hint, value):
    with pytest.raises(TypeError, match="cannot have an initial value"):
        type("Shop", (Replicated,), {"__annotations__": {"stock": hint}, "stock": value})

    base = type("Base", (Replicated,), {"__annotations__": {"stock": hint}})
    with pytest.raises(TypeError, match="cannot have an initial value"):
        type("Shop", (base,), {"stock": value})


class Theater(Replicated):
    seats: Counter
    sold: Counter
    waiting: Queue[str]
    ranked: PriorityQueue[str]

    @command
    def fill(self) -> None:
        self.seats.add(2)
        for priority, name in ((2, "ada"), (1, "bob")):
            self.waiting.put(name)
            self.ranked.put(name, priority)


def test_a_counter_compares_like_its_value():
    theater = Theater()
    assert theater.seats == 0 and not theater.seats and theater.seats == theater.sold and theater.seats in (0, 1)
    theater.fill()
    assert theater.seats and theater.seats == 2 and theater.seats != 0 and theater.seats != theater.sold
    assert 1 < theater.seats <= 2 and theater.sold < theater.seats and theater.seats >= 1.5
    with pytest.raises(TypeError, match="unhashable"):
        assert theater.seats in {2}


def test_a_queue_compares_by_its_items():
    theater = Theater()
    assert theater.waiting == [] and theater.waiting == theater.ranked
    theater.fill()
    assert theater.waiting == collections.deque(["ada", "bob"]) and theater.ranked == ["bob", "ada"]
    assert theater.waiting != theater.ranked
