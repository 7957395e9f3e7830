"""Applies a random log to a replicated object with every kind of field: random_object.py SEED MODE FILE

Prints the result, the digest and the contents after each entry. The mode `save` writes a snapshot to FILE halfway
through, `restore` starts from that snapshot, and `run` does neither.
"""

from __future__ import annotations

import contextlib
import dataclasses
import io
import random
import sys
from decimal import Decimal
from pathlib import Path
from typing import Any

import msgspec
import raft_engine
from raft_engine import Counter, Dict, List, Lock, PriorityQueue, Queue, Rejected, Set, Timer, command

ENTRIES = 300


@dataclasses.dataclass(frozen=True)
class Parcel:
    weight: float
    tags: frozenset[str]
    label: str = ""


class Everything(raft_engine.Replicated):
    parcels: Dict[int, Parcel]
    prices: Dict[Decimal, int]
    numbers: Set[int]
    lines: List[int]
    jobs: Queue[Parcel]
    urgent: PriorityQueue[int]
    timers: List[Timer]
    count: Counter
    nightly: Lock
    latest: Parcel | None = None

    @command
    def act(self, seed: int) -> dict[str, int]:
        numbers = random.Random(seed)
        for _ in range(numbers.choice([0, 1, 1, 2, 5, 20])):
            with contextlib.suppress(LookupError, ValueError):
                self._change(numbers, numbers.randrange(6))
        if numbers.random() < 0.1:
            raise numbers.choice([Rejected("no", seed % 3), ZeroDivisionError()])
        return {"lines": len(self.lines), "chance": self.random.randrange(100)}

    def _change(self, numbers: random.Random, key: int) -> None:
        parcel = Parcel(numbers.randrange(2), frozenset(numbers.sample("abc", key % 3)))
        price = Decimal(f"{key}.{'0' * numbers.randint(1, 2)}")
        any_field: Any = numbers.choice([self.parcels, self.prices, self.numbers, self.lines, self.jobs])
        changes: list[Any] = [
            *[(self.parcels.__setitem__, key, parcel), (self.prices.__setitem__, price, key)] * 3,
            *[(self.numbers.add, key), (self.lines.append, key), (self.jobs.put, parcel)] * 3,
            *[(self.urgent.put, numbers.randrange(99), key % 2)] * 2,
            (self.parcels.pop, key),
            (self.parcels.popitem,),
            (self.parcels.setdefault, key, parcel),
            (self.prices.__delitem__, price),
            (self.numbers.discard, key),
            (self.numbers.pop,),
            (self.numbers.__ixor__, {key, key + 1}),
            (self.lines.insert, key - 3, key),
            (self.lines.extend, range(key)),
            (self.lines.pop, key - 3),
            (self.lines.remove, key),
            (self.lines.__setitem__, key - 3, key),
            (self.lines.__setitem__, slice(key, 3), [7, 8]),
            (self.lines.__delitem__, slice(key - 3, None, numbers.choice([1, 2, -1]))),
            (self.lines.replace, range(key)),
            (self.lines.sort,),
            (self.lines.reverse,),
            (self.jobs.get,),
            (self.urgent.get,),
            (any_field.clear,),
            (self.count.add, key - 1),
            (setattr, self, "latest", parcel if key else None),
            (lambda: self.timers.append(self.after(key, self.act, numbers.randrange(1 << 30))),),
            (lambda: self.timers.append(self.at(self.wall_time + key, self.act, seed=numbers.randrange(1 << 30))),),
            (lambda: self.cancel_timer(self.timers.pop()),),
        ]
        change, *arguments = numbers.choice(changes)
        change(*arguments)

    def contents(self) -> object:
        parcels = [(parcel.weight, sorted(parcel.tags)) for parcel in (*self.parcels.values(), *self.jobs)]
        others = [list(field) for field in (self.parcels, self.prices.items(), self.numbers, self.lines, self.urgent)]
        timers = [(timer.timer, timer.command) for timer in self.pending_timers()]
        return parcels, others, timers, self.count.value, self.latest is None, self.nightly.holder, self.timer_failures


def entry(seed: int, revision: int) -> raft_engine.Command:
    numbers = random.Random(seed * ENTRIES + revision)
    owner = numbers.randrange(2)
    calls: list[Any] = [
        *[("act", 1, [numbers.randrange(1 << 30)])] * 12,
        *[None] * 3,
        ("nightly.take", 1, [owner, 3.0, "ann"]),
        ("nightly.release", 1, [owner]),
        ("jobs.take", 1, []),
        ("urgent.take", 1, []),
    ]
    call, time = numbers.choice(calls), revision * 10**9
    data = msgspec.msgpack.encode(call) if call else b""
    return raft_engine.Command(revision, 1, time, data, time, is_tick=not call, version=1)


class Reader(io.BytesIO):
    revision, version = ENTRIES // 2, 1


def main(seed: int, mode: str, file: Path) -> None:
    instance = Everything()
    instance.close()  # This stops its own timers.
    machine: Any = instance._core.machine
    machine.failures.is_enabled = False
    if mode == "restore":
        machine.restore(Reader(file.read_bytes()))

    for revision in range(Reader.revision + 1 if mode == "restore" else 1, ENTRIES + 1):
        [result] = machine.apply([entry(seed, revision)])
        print(revision, isinstance(result, Rejected), machine.digest().hex(), instance.contents())
        if mode == "save" and revision == Reader.revision:
            file.write_bytes(b"".join(machine.snapshot()))


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2], Path(sys.argv[3]))
