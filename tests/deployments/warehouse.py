"""A correct application that uses every kind of field, and values whose encoding could vary between processes."""

import dataclasses
import datetime
import enum
from typing import Optional

from raft_engine import (
    Counter,
    Dict,
    Election,
    List,
    Lock,
    PriorityQueue,
    Queue,
    Rejected,
    Replicated,
    Set,
    Timer,
    command,
    query,
)

CAPACITY = 50


class Damaged(Exception):
    pass


class Size(enum.Enum):
    SMALL = "small"
    LARGE = "large"


@dataclasses.dataclass(frozen=True)
class Parcel:
    tags: frozenset[str]
    routes: frozenset[frozenset[str]]
    size: Size
    weight: float
    due: datetime.date
    label: Optional[bytes] = None


class Warehouse(Replicated):
    receipts: Dict[str, int]
    received: Counter
    parcels: Dict[str, Parcel]
    by_tags: Dict[frozenset[str], int]
    tags: Set[str]
    seen: Set[Parcel]
    history: List[tuple[str, float]]
    outbox: Queue[Parcel]
    urgent: PriorityQueue[str]
    reminders: Dict[str, Timer]
    sweeps: Counter
    inventory: Lock
    manager: Election
    latest: Optional[Parcel] = None
    is_open: bool = True

    @command
    def receive(self, key: str, slot: str, parcel: Parcel) -> frozenset[str]:
        self.receipts[key] = self.revision
        self.received.add()
        self.parcels[slot] = self.latest = parcel
        self.by_tags[parcel.tags] = self.by_tags.get(parcel.tags, 0) + 1
        self.tags |= parcel.tags
        self.seen.add(parcel)
        self.history.append((slot, self.random.random()))
        self.outbox.put(parcel)
        self.urgent.put(slot, parcel.weight)
        return frozenset(self.tags)

    @command
    def ship(self, slot: str) -> dict[str, Parcel]:
        """Rejects the call if the slot or a queue is empty, possibly after some writes."""
        shipped = {self.urgent.get(): self.outbox.get()}
        shipped[slot] = self.parcels.pop(slot)
        for tag in sorted(shipped[slot].tags):
            self.tags.discard(tag)
        return shipped

    @command
    def inspect(self, slot: str, parcel: Parcel) -> set[str]:
        self.parcels.pop(slot, None)
        self.history.insert(0, (slot, self.now))
        self.history.reverse()
        if parcel.size is Size.LARGE:
            raise Damaged(f"the text of an exception may vary: {parcel.tags} {object()}")
        if parcel.label is None:
            raise Rejected(f"so may the reason of a rejection: {parcel.routes}", 7)
        return set(parcel.tags)

    @command
    def remind(self, slot: str, seconds: float, parcel: Parcel) -> None:
        if slot in self.reminders:
            self.cancel_timer(self.reminders[slot])
        self.reminders[slot] = self.after(seconds, self.inspect, slot, parcel)
        self.at(self.wall_time + seconds, self.ship, slot)

    @command
    def count_inventory(self, token: int) -> int:
        self.inventory.check(token)
        self.history.sort()
        return len(self.parcels)

    @command
    def sweep(self) -> None:
        """Keep the collections small, and repeat until the warehouse closes."""
        self.sweeps.add()
        del self.history[:-CAPACITY]
        while len(self.seen) > CAPACITY:
            self.seen.pop()
        while len(self.outbox) > CAPACITY:
            self.outbox.get()
        while len(self.urgent) > CAPACITY:
            self.urgent.get()
        for tags, count in self.by_tags.items():
            if count > 2:
                del self.by_tags[tags]

        if self.is_open:
            self.after(0.7, self.sweep)

    @command
    def shut(self) -> None:
        self.is_open = False

    @query
    def is_idle(self) -> bool:
        return not self.pending_timers() and self.inventory.holder is None and self.manager.leader is None

    def contents(self) -> object:
        dicts = [list(field.items()) for field in (self.receipts, self.parcels, self.by_tags, self.reminders)]
        collections = [list(field) for field in (self.tags, self.seen, self.history, self.outbox, self.urgent)]
        return dicts, collections, self.received.value, self.sweeps.value, self.latest, self.timer_failures
