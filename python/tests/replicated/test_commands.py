"""Tests commands that fail or are interrupted."""

from __future__ import annotations

import contextlib
import functools
import itertools
import os
import sys
import traceback
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from typing import Optional

import pytest
from cluster import SECONDS, until
from raft_engine import List, Rejected, Replicated, Set, command
from support import started

from .roundtrip import restore, restored, snapshot_of
from .test_replicated import Bag


@dataclass(frozen=True, order=True)
class Place:
    """A sortable value type."""

    row: int
    name: str


class Race(Replicated):
    """An object whose commands depend on items that may have been removed by the time they are applied."""

    free: Set[str]
    line: List[str]
    journal: List[bytes]
    balance: Decimal = Decimal("0")

    @command
    def fill(self, free: frozenset[str], line: tuple[str, ...]) -> None:
        self.free |= free
        self.line.extend(line)

    @command
    def take(self) -> str:
        return self.free.pop()

    @command
    def leave(self, name: str) -> None:
        self.line.remove(name)

    @command
    def write(self, data: bytes) -> None:
        self.journal.append(data)

    @command
    def export(self) -> tuple[bytes, ...]:
        return tuple(self.journal)

    @command
    def pay(self, amount: Decimal) -> None:
        self.balance += amount


def is_interrupted_at(line: int, call: Callable[[], object]) -> bool:
    """Run `call`, raising KeyboardInterrupt before the given executed line of package code, counting from 1.

    Return False if the call executes fewer lines than that.
    """

    def trace(frame, event, argument):
        nonlocal line
        if os.path.join("raft_engine", "replicated") not in frame.f_code.co_filename:
            return None
        if event == "line":
            line -= 1
        if line == 0:
            raise KeyboardInterrupt
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        call()
    except KeyboardInterrupt:
        return True
    except Rejected:
        pass
    finally:
        sys.settrace(before)
    return False


def test_an_interrupted_command_takes_effect_completely_or_not_at_all():
    original, bag = Bag(), Bag()
    for seed in range(20):
        original.run(seed, False)

    for seed in range(12):
        fails = seed % 3 == 0
        complete = restored(original)
        with contextlib.suppress(Rejected):
            complete.run(seed, fails)
        allowed = [repr(original), repr(complete)]

        for line in itertools.count(1):
            restore(bag, snapshot_of(original))
            if not is_interrupted_at(line, functools.partial(bag.run, seed, fails)):
                break
            assert repr(bag) in allowed, (seed, line)
        assert line > 20


def test_a_missing_item_rejects_the_command():
    race = Race()
    race.fill(frozenset({"a"}), ("b",))
    assert race.take() == "a"
    race.leave("b")
    for late in (race.take, lambda: race.leave("b")):
        with pytest.raises(Rejected):
            late()


def test_an_oversized_result_rejects_the_command():
    race = Race()
    for _ in range(9):
        race.write(bytes(1_000_000))
    with pytest.raises(Rejected, match="export.*bytes"):
        race.export()


def test_a_snapshot_keeps_a_value_that_equals_its_default():
    race = Race()
    race.pay(Decimal("5.00"))
    race.pay(Decimal("-5.00"))
    assert str(restored(race).balance) == "0.00"


def test_a_plain_set_is_added_in_the_same_order_everywhere():
    race = Race()
    race.fill(frozenset(map(str, range(1000, 1100))), ())
    assert list(race.free) == [str(number) for number in range(1000, 1100)]


def test_a_watch_waits_through_any_number_of_commands_that_change_nothing():
    race = Race()
    race.fill(frozenset({"a"}), ())
    watch = race.free.watch()
    waiting = started(lambda: next(watch))

    for _ in range(100):
        until(lambda: watch._wakes, "the thread to wait again")
        race.fill(frozenset({"a"}), ())

    depths = [len(traceback.extract_stack(frame)) for frame in sys._current_frames().values()]
    assert max(depths) < 100, "the stack must not grow with each command"
    race.fill(frozenset({"b"}), ())
    assert waiting.result(SECONDS).key == "b"


def test_a_frozenset_may_contain_any_immutable_type():
    for element in (int, tuple[int, str], tuple[int, Optional[str]], Place):
        type("Right", (Replicated,), {"__annotations__": {"a": List[frozenset[element]]}, "__module__": __name__})()
