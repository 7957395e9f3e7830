# pyright: strict
"""Typical application code, which mypy and pyright check in strict mode. It is never executed."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Optional, assert_type

import raft_engine
from raft_engine import Changed, Dict, Lock, Queue, Rejected, Replicated, command, query


@dataclass(frozen=True)
class Order:
    sku: str
    count: int


class Shop(Replicated):
    stock: Dict[str, int]
    orders: Queue[Order]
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
        shop.left(1)  # type: ignore[call-overload]  # pyright: ignore


def in_a_thread() -> None:
    with raft_engine.open(Shop, config) as shop:
        assert_type(shop.reserve("a"), int)
        assert_type(shop.reserve("a", 2, timeout=5), int)
        assert_type(shop.stock["a"], int)
        assert_type(shop.sold, int)
        shop.reserve(1)  # type: ignore[call-overload]  # pyright: ignore
    with raft_engine.Node(Counter(), config) as node:
        assert_type(node.session().propose(b"5", timeout=5), raft_engine.Applied)
