# pyright: strict, reportUnnecessaryTypeIgnoreComment=true
"""Typical application code, which mypy and pyright check in strict mode. It is never executed.

A line with an `ignore` comment is a mistake. Both checkers report the comment if they do not find an error there.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Optional, assert_type

import raft_engine
from raft_engine import Changed, Dict, Lock, Queue, Rejected, Replicated, SortedDict, command, query


@dataclass(frozen=True)
class Order:
    sku: str
    count: int


class Shop(Replicated):
    stock: Dict[str, int]
    orders: Queue[Order]
    by_customer: SortedDict[tuple[str, int], Order]
    nightly: Lock
    sold: int = 0

    @command
    def reserve(self, sku: str, count: int = 1) -> int:
        if self.stock.get(sku, 0) < count:
            raise Rejected("too few")
        self.stock[sku] -= count
        self.orders.put(Order(sku, count))
        self.sold += count
        return self.stock[sku]

    @query
    def left(self, sku: str) -> int:
        return self.stock.get(sku, 0)

    @command(version=2)
    def next_order(self) -> Optional[Order]:
        return self.orders.get() if self.orders else None

    @command
    def ship(self, order: Order, weight: float, note: str | None = None, *, express: bool = False) -> None: ...

    @command
    def rename(self, sku: str, *, to: str) -> None: ...

    @query
    def wide(self, a: int, b: str, c: int, d: str, e: int, f: str, g: int, h: str = "") -> bytes:
        return b""


class Counter(raft_engine.StateMachine):
    value = 0

    def apply_command(self, command: raft_engine.Command) -> bytes:
        self.value += int(command.data)
        return b"%d" % self.value


config = raft_engine.Config("demo", 1, "data", {1: "127.0.0.1:7110"}, settings={"election_timeout_ms": 500})


async def in_asyncio() -> None:
    async with raft_engine.open(Shop, config) as shop:
        assert_type(shop, Shop)
        assert_type(await shop.reserve.aio("a", count=2), int)
        assert_type(await shop.next_order.aio(timeout=5), Optional[Order])
        async for change in shop.stock.watch():
            assert_type(change, Changed[str, int])
        async with shop.nightly.hold(ttl=10) as token:
            assert_type(token, int)
    async with raft_engine.Node.open(Counter(), config) as node:
        assert_type((await node.aio.propose(b"5")).result, bytes)


async def as_a_client() -> None:
    with raft_engine.connect(Shop, ["127.0.0.1:7201"]) as shop:
        assert_type(shop.reserve("a"), int)
        assert_type(shop.left("a", timeout=5), int)
        assert_type(await shop.left.aio("a"), int)
        shop.left(1)  # type: ignore[call-overload]


def in_a_thread() -> None:
    with raft_engine.open(Shop, config) as shop:
        assert_type(shop.reserve("a"), int)
        assert_type(shop.reserve("a", 2, timeout=5), int)
        assert_type(shop.stock["a"], int)
        assert_type(shop.sold, int)
        assert_type(next(shop.by_customer.range(prefix=("ada",), limit=50)), tuple[tuple[str, int], Order])
        shop.reserve(1)  # type: ignore[call-overload]
    with raft_engine.Node(Counter(), config) as node:
        assert_type(node.session().propose(b"5", timeout=5), raft_engine.Applied)


async def with_a_timeout(shop: Shop, order: Order) -> None:
    assert_type(shop.next_order(timeout=None), Optional[Order])
    assert_type(shop.reserve("a", timeout=0.5), int)
    assert_type(shop.ship(order, 1, timeout=5), None)
    assert_type(shop.ship(order, 1.5, None, timeout=5), None)
    assert_type(shop.wide(1, "b", 3, "d", 5, "f", 7, "h", timeout=5), bytes)
    assert_type(await shop.reserve.aio("a", timeout=5), int)
    assert_type(await shop.reserve.aio("a", 2, timeout=5), int)
    assert_type(await shop.left.aio("a", timeout=5), int)

    assert_type(shop.reserve.within(5)("a", count=2), int)
    assert_type(shop.rename.within(None)("a", to="b"), None)
    assert_type(shop.left.within(5)(sku="a"), int)
    assert_type(shop.wide.within(5)(1, "b", 3, "d", 5, "f", 7), bytes)
    assert_type(await shop.reserve.within(5).aio("a", count=2), int)
    assert_type(await shop.left.within(5).aio(sku="a"), int)


async def mistakes_with_a_timeout(shop: Shop, order: Order, untyped: Any) -> None:
    shop.reserve(1, timeout=untyped)  # type: ignore[call-overload]
    shop.reserve(1, timeout=5)  # type: ignore[call-overload]
    shop.reserve("a", "2", timeout=5)  # type: ignore[call-overload]
    shop.reserve("a", 2.5, timeout=5)  # type: ignore[call-overload]
    shop.reserve(timeout=5)  # type: ignore[call-overload]
    shop.reserve("a", 2, 3, timeout=5)  # type: ignore[call-overload]
    shop.reserve("a", timeout="5")  # type: ignore[call-overload]
    shop.reserve("a", count="2", timeout=5)  # type: ignore[call-overload]
    shop.reserve("a", amount=2, timeout=5)  # type: ignore[call-overload]
    shop.next_order(1, timeout=5)  # type: ignore[call-overload]
    shop.rename("a", timeout=5)  # type: ignore[call-overload]
    shop.rename("a", "b", timeout=5)  # type: ignore[call-overload]
    shop.ship(order, 1, None, True, timeout=5)  # type: ignore[call-overload]
    shop.left(1, timeout=5)  # type: ignore[call-overload]
    shop.wide(1, "b", 3, "d", 5, "f", 7, 8, timeout=5)  # type: ignore[call-overload]
    await shop.reserve.aio(1, timeout=5)  # type: ignore[call-overload]
    await shop.reserve.aio(timeout=5)  # type: ignore[call-overload]
    await shop.left.aio("a", 2, timeout=5)  # type: ignore[call-overload]

    # This call works, but cannot be checked, so the error points to `within`.
    shop.reserve("a", count=2, timeout=5)  # type: ignore[call-overload]

    shop.reserve.within("5")  # type: ignore[arg-type]
    shop.reserve.within(5)("a", count="2")  # type: ignore[arg-type]
    await shop.left.within(5).aio(sku=1)  # type: ignore[arg-type]
    shop.reserve.within(5)(count=2)  # type: ignore[call-arg]
    shop.reserve.within(5)("a", amount=2)  # type: ignore[call-arg]
    await shop.rename.within(5).aio("a")  # type: ignore[call-arg]
