"""The second version of the object in shop.py, with a migration, an added attribute and the types of 1.0.0-rc.2."""

from __future__ import annotations

import dataclasses
import enum
from collections import OrderedDict
from datetime import datetime, time, timedelta, timezone
from typing import Annotated, Generic, TypedDict, TypeVar
from zoneinfo import ZoneInfo

import msgspec
import pydantic
import raft_engine
from cluster import until
from raft_engine import Dict, List, Queue, command

from . import shop

Value = TypeVar("Value")


class Permission(enum.Flag):
    READ = 1
    WRITE = 4


class Customer(pydantic.BaseModel, frozen=True):
    name: str
    level: int = 1


class Details(TypedDict):
    weight: float


@dataclasses.dataclass(frozen=True)
class Box(Generic[Value]):
    value: Value


@dataclasses.dataclass(frozen=True)
class Sample:
    """One value of each type that can be stored and that `shop.Sample` lacks."""

    count: Annotated[int, msgspec.Meta(gt=0)]
    permissions: Permission
    customers: tuple[Customer, ...]
    box: Box[bytes]
    offset: datetime
    zoned: datetime
    closing: time
    mixed: frozenset[tuple[int, shop.Status]]


def sample(number: int) -> Sample:
    return Sample(
        count=number,
        permissions=Permission.READ | Permission.WRITE,
        customers=(Customer(name="Ada"), Customer(name="Bo", level=1)),
        box=Box(b"gift"),
        offset=datetime(2025, 1, 2, 3, 4, tzinfo=timezone(timedelta(hours=5, minutes=30))),
        zoned=datetime(2025, 10, 26, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Paris")),
        closing=time(18, tzinfo=timezone(timedelta(hours=-8))),
        mixed=frozenset({(2, shop.Status.OPEN), (-1, shop.Status.SHIPPED)}),
    )


@dataclasses.dataclass(frozen=True)
class Order:
    sku: str
    count: int
    note: Annotated[str, raft_engine.Since(2)] = ""


class Shop(shop.Base):
    orders: Dict[int, Order]
    cents: Dict[str, int]
    newer_samples: List[Sample]
    arguments: List[str]
    returns: Queue[Order] = raft_engine.field(version=2)

    @raft_engine.migration(version=2, retires=["prices"])
    def _convert_to_cents(self) -> None:
        for sku, price in self.prices.items():
            self.cents[sku] = round(price * 100)
        self.after(20 * shop.YEAR, self.deliver, "migrated", 4)

    @command(version=2)
    def place(self, order: Order, cents: int) -> None:
        self.orders[len(self.orders)] = order
        self.cents[order.sku] = cents
        self.returns.put(order)

    @place.earlier(version=1)
    def _place_1(self, order: Order, price: float) -> None:
        self.orders[len(self.orders)] = order
        self.prices[order.sku] = price

    @command(version=2)
    def register(
        self,
        sample: Sample,
        counts: list[int],
        labels: set[str],
        places: dict[shop.Point, str],
        steps: OrderedDict[str, int],
        details: Details,
        extra: raft_engine.Json,
    ) -> None:
        """Take the types that can be arguments but cannot be stored."""
        self.newer_samples.append(sample)
        self.arguments.append(repr((counts, sorted(labels), places, list(steps.items()), details, extra)))
        self.after(0, self.fail)

    @command(version=2)
    def fail(self) -> None:
        self.visits.add(1000)
        raise ArithmeticError("this command always fails")


class Application(shop.Application):
    kind = Shop

    def place(self, label: str) -> None:
        until(lambda: self.shop.group_version == 2, "the upgrade")
        failures = self.shop.timer_failures
        self.shop.place(Order(f"{label} plain", 3), 250)
        self.shop.place(Order(f"{label} noted", 4, "fragile"), 999)
        self.shop.register(
            sample(len(label)),
            [3, 1, 2],
            {"b", "a"},
            {shop.Point(2.0, 1.0): "far", shop.Point(0.0, 0.0): "here"},
            OrderedDict(second=2, first=1),
            {"weight": 0.5},
            {"z": [None, True, 1.5], "a": {"nested": "text"}},
        )
        until(lambda: self.shop.timer_failures > failures, "the timer to fail")
