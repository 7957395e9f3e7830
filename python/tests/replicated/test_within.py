"""Tests `within`, which gives a command or query a timeout. `typed.py` has the cases for type checkers."""

from __future__ import annotations

import asyncio

import pytest
from raft_engine import AbortedError, Dict, Replicated, command, query


class Stock(Replicated):
    counts: Dict[str, int]

    @command
    def add(self, sku: str, *, count: int = 1) -> int:
        self.counts[sku] = self.counts.get(sku, 0) + count
        return self.counts[sku]

    @query(waits=True)
    def once_stocked(self, sku: str) -> int:
        if sku not in self.counts:
            self.counts.wait_for_change(sku)
        return self.counts[sku]


def test_the_arguments_and_the_result_are_passed_on() -> None:
    stock = Stock()
    assert stock.add.within(5)("a", count=2) == 2
    assert asyncio.run(stock.add.within(None).aio(sku="a")) == 3
    assert stock.once_stocked.within(5)(sku="a") == 3
    assert asyncio.run(stock.once_stocked.within(5).aio("a")) == 3


def test_the_timeout_applies() -> None:
    stock = Stock()
    with pytest.raises(AbortedError):
        stock.once_stocked.within(0)("a")
    with pytest.raises(AbortedError):
        asyncio.run(stock.once_stocked.within(0).aio("a"))
    with pytest.raises(ValueError, match="timeout"):
        stock.add.within(-1)("a")


def test_a_timeout_next_to_keyword_arguments_works_at_run_time() -> None:
    assert Stock().add("a", count=2, timeout=5) == 2  # type: ignore[call-overload]
