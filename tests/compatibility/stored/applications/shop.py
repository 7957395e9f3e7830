"""The first version of a replicated object, which uses only what 1.0.0-rc.1 supports. See shop_2.py for the second."""

from __future__ import annotations

import dataclasses
import enum
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any, Literal, NamedTuple, Optional, Union
from uuid import UUID

import msgspec
import raft_engine
from cluster import SECONDS, until
from raft_engine import Counter, Dict, Election, List, Lock, PriorityQueue, Queue, Rejected, Set, command

from ..text import describe

YEAR = 365 * 86_400


class Status(enum.Enum):
    OPEN = "open"
    SHIPPED = "shipped"


class Size(enum.IntEnum):
    SMALL = 1
    LARGE = 7


class Point(NamedTuple):
    x: float
    y: float


class Card(msgspec.Struct, frozen=True, tag=True):
    number: str


class Voucher(msgspec.Struct, frozen=True, tag=True):
    cents: int


class Shelf(msgspec.Struct, frozen=True, array_like=True):
    aisle: int
    label: str


@dataclasses.dataclass(frozen=True)
class Sample:
    """One value of each type that can be stored. A default would hide a value that was lost."""

    number: int
    nothing: None
    flag: bool
    limits: tuple[int, int]
    floats: tuple[float, ...]
    text: str
    data: bytes
    price: Decimal
    uuid: UUID
    day: date
    opening: time
    naive: datetime
    aware: datetime
    duration: timedelta
    unit: Literal["kg", "lb"]
    status: Status
    size: Size
    tags: frozenset[str]
    point: Point
    payments: tuple[Union[Card, Voucher], ...]
    shelf: Optional[Shelf]


def sample(number: int) -> Sample:
    return Sample(
        number=number,
        nothing=None,
        flag=True,
        limits=(-(2**63), 2**64 - 1),
        floats=(0.1, -0.0, float("inf"), float("nan")),
        text="größe 日本 \U0001f34e",
        data=b"\x00\xff",
        price=Decimal("1.50"),
        uuid=UUID("12345678-1234-5678-1234-567812345678"),
        day=date(2024, 2, 29),
        opening=time(9, 30, 1, 250),
        naive=datetime(2025, 1, 2, 3, 4, 5, 678),
        aware=datetime(2025, 1, 2, 3, 4, 5, 678, timezone.utc),
        duration=timedelta(days=-3, microseconds=5),
        unit="lb",
        status=Status.SHIPPED,
        size=Size.LARGE,
        tags=frozenset({"red", "green", "blue"}),
        point=Point(1.5, -2.5),
        payments=(Card("4242"), Voucher(500)),
        shelf=Shelf(3, "top"),
    )


@dataclasses.dataclass(frozen=True)
class Order:
    sku: str
    count: int


class Base(raft_engine.Replicated):
    """What both versions have in common."""

    stock: Dict[str, int]
    bins: Dict[tuple[int, str], Status]
    prices: Dict[str, float]
    samples: List[Sample]
    numbers: List[int]
    tags: Set[str]
    jobs: Queue[str]
    repairs: PriorityQueue[str]
    visits: Counter
    emptied: List[str]
    nightly: Lock
    boss: Election
    unused: Lock
    alarms: Dict[str, int]
    contexts: List[tuple[int, float, float, float, Optional[str]]]
    motto: str = "none yet"
    untouched: int = 7
    token: int = 0

    @command
    def fill(self, label: str, sample: Sample) -> None:
        """Change every collection in a way that makes its order differ from the sorted one."""
        for position, fruit in enumerate(("pear", "apple", "quince", "fig")):
            name = f"{label} {fruit}"
            self.stock[name] = position
            self.bins[-position, label] = Status.OPEN
            self.tags.add(name)
            self.jobs.put(name)
            self.repairs.put(name, (3, 1, 3, -0.5)[position])
        del self.stock[f"{label} apple"]
        self.tags.discard(f"{label} quince")

        self.samples.insert(0, sample)
        self.numbers.extend(range(len(self.numbers), len(self.numbers) + 120))  # More than one part of a snapshot.
        self.visits.add(5)
        self.emptied.append(label)
        self.emptied.pop()
        self.motto = label

        self.cancel_timer(self.after(YEAR, self.deliver, "canceled", 1))
        self.after(10 * YEAR, self.deliver, label, 2)
        self.at(datetime(2200, 1, 1, tzinfo=timezone.utc), self.deliver, label, 3)

    @command
    def deliver(self, sku: str, count: int) -> int:
        self.contexts.append((self.revision, self.now, self.wall_time, self.random.random(), self.client_name))
        if count <= 0:
            raise Rejected("nothing to deliver", 42)
        self.stock[sku] = self.stock.get(sku, 0) + count
        return self.stock[sku]

    @command
    def bill(self, token: int) -> None:
        self.nightly.check(token)
        self.token = token

    @command
    def set_alarms(self, label: str, seconds: float) -> None:
        self.alarms[f"{label}, log time"] = self.alarms[f"{label}, wall time"] = 0
        self.after(seconds, self.ring, f"{label}, log time")
        self.at(self.wall_time + seconds, self.ring, f"{label}, wall time")

    @command
    def ring(self, alarm: str) -> None:
        self.alarms[alarm] += 1

    @command
    def probe(self) -> str:
        """Reveal what reads do not show: the lock's token, the stored priorities and the next timer's number."""
        self.nightly.check(self.token)
        for priority in (-1, 0, 1, 2, 3):
            self.repairs.put(f"priority {priority}", priority)
        return f"timer {self.after(YEAR, self.deliver, 'probe', 1)}; {'; '.join(self.repairs)}"


class Shop(Base):
    orders: Dict[int, Order]

    @command
    def place(self, order: Order, price: float) -> None:
        self.orders[len(self.orders)] = order
        self.prices[order.sku] = price


class Application:
    kind: type[Base] = Shop
    shop: Any

    def __init__(self, config: dict[str, Any]) -> None:
        self.config = raft_engine.Config(**config)

    def start(self, group: int, options: dict[str, Any]) -> None:
        self.shop = raft_engine.open(self.kind, self.config).__enter__()
        if "is_recovered" in options:
            self.wait_for_old_locks_to_end()

    def wait_for_old_locks_to_end(self) -> None:
        """A group that evaluates ends the locks of its earlier lineage with a command of its own."""
        shop = self.shop
        shop.read_barrier(SECONDS)
        if getattr(shop.node.status(), "evaluates", False):
            until(lambda: {shop.nightly.holder, shop.unused.holder, shop.boss.leader} == {None}, "the locks to end")

    def write(self, label: str) -> None:
        self.shop.fill(label, sample(len(label)))
        self.place(label)
        self.shop.jobs.get(timeout=SECONDS)
        self.shop.repairs.get(timeout=SECONDS)
        with self.shop.unused.hold(ttl=YEAR):
            pass

    def place(self, label: str) -> None:
        self.shop.place(Order(label, 2), 19.99)

    def hold_lock(self) -> None:
        self.shop.bill(self.shop.nightly.hold(ttl=YEAR, name="billing").__enter__())

    def lead(self) -> None:
        self.shop.boss.lead("worker-1", ttl=YEAR).__enter__()

    def set_alarms(self, label: str, seconds: float) -> None:
        self.shop.set_alarms(label, seconds)

    def countdowns(self) -> dict[str, int]:
        self.shop.read_barrier(SECONDS)
        with self.shop.frozen():
            return dict(self.shop.alarms)

    def timers(self) -> list[tuple[Any, ...]]:
        if hasattr(self.shop, "pending_timers"):
            return [tuple(timer) for timer in self.shop.pending_timers()]

        timers = []  # 1.0.0-rc.1 has no interface for this.
        for timer, (clock, due, data) in sorted(self.shop._core.timers._calls.items()):
            name, version, arguments = msgspec.msgpack.decode(data)
            timers.append((timer, name, version, tuple(arguments), due / 1e9, clock == 1))
        return timers

    def read(self, group: int) -> dict[str, Any]:
        """Return every field and timer, except for the alarms."""
        self.shop.read_barrier(SECONDS)
        names = {name for kind in (Base, self.kind) for name in kind.__annotations__} - {"alarms"}
        with self.shop.frozen():
            return {
                **{name: contents(getattr(self.shop, name)) for name in sorted(names)},
                "timers": [describe(timer) for timer in self.timers() if timer[1] != "ring"],
                "timer_failures": getattr(self.shop, "timer_failures", 0),
                # An alarm advances the clocks by an amount that differs from run to run.
                "clocks": None if self.shop.alarms else [self.shop.now, self.shop.wall_time],
            }

    def close(self) -> None:
        self.shop.close()


def contents(field: Any) -> Any:
    if isinstance(field, Dict):
        return [f"{describe(key)}: {describe(value)}" for key, value in field.items()]
    if isinstance(field, (List, Set, Queue, PriorityQueue)):
        items = [describe(item) for item in field]
        return " ".join(items) if all(map(str.isdigit, items)) else items
    if isinstance(field, Counter):
        return field.value
    if isinstance(field, Lock):
        return field.holder
    if isinstance(field, Election):
        return field.leader
    return describe(field)
