"""Replicated objects: fields, commands, snapshots, locks and versions."""

from __future__ import annotations

import asyncio
import io
import random
import threading
import unittest
from collections import deque
from dataclasses import dataclass
from typing import Optional, Union

import raft_engine
from raft_engine import (
    Config,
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
    command,
)
from raft_engine.replicated._command import command_bytes
from support import SECONDS, SETTINGS, NodeTest, free_ports, started, until


@dataclass(frozen=True)
class Order:
    sku: str
    count: int


class Shop(Replicated):
    """Has a field of every kind."""

    stock: Dict[str, int]
    orders: Queue[Order]
    urgent: PriorityQueue[Order]
    journal: List[str]
    seen: Set[str]
    visits: Counter
    nightly: Lock
    boss: Election
    sold: int = 0
    latest: Optional[Order] = None

    @command
    def deliver(self, sku: str, count: int) -> int:
        self.stock[sku] = self.stock.get(sku, 0) + count
        return self.stock[sku]

    @command
    def reserve(self, sku: str, count: int = 1) -> int:
        self.visits.add()
        order = Order(sku, count)
        self.orders.put(order)
        self.urgent.put(order, -count)
        self.journal.append(sku)
        self.seen.add(sku)
        self.sold += count
        self.latest = order
        if self.stock.get(sku, 0) < count:
            raise Rejected("too few", rejection_code=7)
        self.stock[sku] -= count
        return self.stock[sku]

    @command
    def next_order(self) -> Order:
        return self.orders.get()

    @command
    def draw(self) -> tuple[int, float, float]:
        return self.revision, self.now, self.random.random()

    @command
    def fail(self, when_stocked: str) -> None:
        if when_stocked in self.stock:
            raise ZeroDivisionError("a mistake in the program")

    @command
    def guarded(self, token: int) -> None:
        self.nightly.check(token)


class Bag(Replicated):
    """Lets a test do anything to its fields in one command."""

    table: Dict[int, int]
    members: Set[int]
    items: List[int]
    line: Queue[int]
    heap: PriorityQueue[int]
    total: int = 0

    @command
    def run(self, seed: int, fails: bool) -> None:
        mutate(self, random.Random(seed))
        if fails:
            raise Rejected("on request")


WRITES = {
    "table": lambda bag, value: bag.table.update({value: 1}),
    "values of table": lambda bag, value: bag.table.update({1: value}),
    "members": lambda bag, value: bag.members.add(value),
    "items": lambda bag, value: bag.items.append(value),
    "place in items": lambda bag, value: bag.items.__setitem__(0, value),
    "line": lambda bag, value: bag.line.put(value),
    "heap": lambda bag, value: bag.heap.put(value),
    "count": lambda bag, value: bag.count.set(value),
    "total": lambda bag, value: setattr(bag, "total", value),
}
"""Each writes one value to one field of a `Loose`."""


class Loose(Bag):
    """Has a command that does not check the types of what it writes."""

    count: Counter

    @command
    def write(self, place: str, value: Union[int, str]) -> None:
        WRITES[place](self, value)


class Plain:
    """What `Bag` replicates, as plain Python."""

    def __init__(self) -> None:
        self.table: dict = {}
        self.members: dict = {}
        self.items: list = []
        self.line: deque = deque()
        self.heap: list = []
        self.total = 0


def mutate(bag, numbers: random.Random) -> None:
    """Make a few random changes to a `Bag` or to a `Plain`."""
    is_plain = isinstance(bag, Plain)
    for _ in range(numbers.randrange(1, 6)):
        value = numbers.randrange(8)
        step = numbers.randrange(12)
        if step == 0:
            bag.table[value] = numbers.randrange(100)
        elif step == 1 and value in bag.table:
            del bag.table[value]
        elif step == 2:
            bag.members.setdefault(value) if is_plain else bag.members.add(value)
        elif step == 3 and value in bag.members:
            bag.members.pop(value) if is_plain else bag.members.remove(value)
        elif step == 4:
            bag.items.insert(value, value)
        elif step == 5 and bag.items:
            bag.items[value % len(bag.items)] = numbers.randrange(100)
        elif step == 6 and bag.items:
            del bag.items[value % len(bag.items)]
        elif step == 7:
            bag.line.append(value) if is_plain else bag.line.put(value)
        elif step == 8 and len(bag.line):
            bag.line.popleft() if is_plain else bag.line.get()
        elif step == 9:
            bag.heap.append(value) if is_plain else bag.heap.put(value, value)
        elif step == 10 and len(bag.heap):
            bag.heap.remove(min(bag.heap)) if is_plain else bag.heap.get()
        elif step == 11:
            bag.total += value


class Fields(unittest.TestCase):
    def test_fields_behave_as_plain_python_also_after_rejections(self):
        bag, plain = Bag(), Plain()
        for seed in range(3000):
            fails = seed % 3 == 0
            if fails:
                with self.assertRaises(Rejected):
                    bag.run(seed, True)
            else:
                bag.run(seed, False)
                mutate(plain, random.Random(seed))
            if seed % 500 == 1:
                bag = copy_of(bag)
            self.assertEqual(set(bag.table.items()), set(plain.table.items()), seed)
            self.assertEqual(set(bag.members), set(plain.members), seed)
            self.assertEqual((list(bag.items), list(bag.line)), (plain.items, list(plain.line)), seed)
            self.assertEqual(list(bag.heap), sorted(plain.heap), seed)
            self.assertEqual((bag.total, len(bag.table)), (plain.total, len(plain.table)), seed)

    def test_a_rejected_command_changes_nothing(self):
        shop = Shop()
        shop.deliver("a", 2)
        before, digest = repr(shop), shop._core.machine.digest()
        with self.assertRaises(Rejected) as caught:
            shop.reserve("a", 3)
        self.assertEqual((caught.exception.reason, caught.exception.rejection_code), ("too few", 7))
        self.assertEqual((repr(shop), shop._core.machine.digest()), (before, digest))
        self.assertEqual(shop.reserve("a", 2), 0)
        self.assertEqual((shop.sold, shop.latest, shop.visits.value), (2, Order("a", 2), 1))

    def test_a_value_of_the_wrong_type_changes_nothing(self):
        bag = Loose()
        for value in (5, 7):
            for place in WRITES:
                bag.write(place, value)
        before = repr(bag)
        for place in WRITES:
            with self.subTest(place=place):
                with self.assertRaises(TypeError):
                    bag.write(place, "text")
                self.assertEqual(repr(bag), before)

    def test_an_undone_removal_keeps_the_order_of_keys(self):
        class Keys(Replicated):
            table: Dict[int, int]

            @command
            def fill(self) -> None:
                self.table.update({key: key for key in range(5)})

            @command
            def shuffle(self) -> None:
                del self.table[1]
                self.table[1] = 7
                self.table.pop(0)
                self.table[9] = 9
                raise Rejected("on request")

        keys = Keys()
        keys.fill()
        with self.assertRaises(Rejected):
            keys.shuffle()
        self.assertEqual(list(keys.table.items()), [(key, key) for key in range(5)])

    def test_a_missing_key_rejects_the_command(self):
        shop = Shop()
        with self.assertRaisesRegex(Rejected, "orders is empty"):
            shop.next_order()
        with self.assertRaises(KeyError):
            shop.stock["a"]
        with self.assertRaises(IndexError):
            shop.journal[0]

    def test_state_changes_only_in_commands(self):
        shop = Shop()

        def write() -> None:
            shop.sold = 3

        changes = (
            write,
            lambda: shop.stock.update(a=1),
            lambda: shop.orders.put(Order("a", 1)),
            lambda: shop.journal.append("a"),
            lambda: shop.visits.add(),
        )
        for change in changes:
            with self.assertRaises(raft_engine.NotInCommandError):
                change()
        with self.assertRaises(AttributeError):
            shop.other = 1

    def test_arguments_are_checked_before_the_command_is_proposed(self):
        shop = Shop()
        for arguments in ((1, 1), ("a", "1"), ("a", 1 << 70), ("a",), ("a", 1, 1)):
            with self.assertRaises(TypeError):
                shop.deliver(*arguments)
        self.assertEqual(len(shop.stock), 0)

    def test_commands_do_not_call_commands(self):
        class Nested(Replicated):
            total: int = 0

            @command
            def inner(self) -> None:
                self.total += 1

            @command
            def outer(self) -> None:
                self.inner()

        nested = Nested()
        with self.assertRaisesRegex(raft_engine.InCallbackError, "method without @command"):
            nested.outer()
        nested.inner()

    def test_a_frozen_object_refuses_calls_that_wait(self):
        shop = Shop()
        for call in (lambda: shop.deliver("a", 1), shop.read_barrier, shop.close):
            with shop.frozen(), self.assertRaises(raft_engine.InCallbackError):
                call()
        shop.deliver("a", 1)

    def test_a_wrong_result_is_found_before_the_command_is_proposed(self):
        class Wrong(Replicated):
            total: int = 0

            @command
            def add(self) -> str:
                self.total += 1
                return self.total

        wrong = Wrong()
        with self.assertRaisesRegex(TypeError, r"the result of add\(\): Expected `str`"):
            wrong.add()
        self.assertEqual(wrong.total, 0)
        with self.assertRaisesRegex(TypeError, "must not be async"):

            @command
            async def wait(self) -> None: ...

    def test_rejections_are_the_same_in_memory_and_on_servers(self):
        with self.assertRaises(Rejected) as caught:
            Shop().next_order()
        self.assertIs(type(caught.exception), Rejected)

    def test_mistakes_in_a_class_are_explained(self):
        def declare(**annotations):
            return type("Wrong", (Replicated,), {"__annotations__": annotations, "__module__": __name__})

        for kind, message in (
            (declare(a=Dict[str, list]), r"Wrong.a: values of replicated state must be immutable: use tuple"),
            (declare(a=Dict), r"Wrong.a needs types"),
            (declare(a=List[frozenset[Order]]), r"Wrong.a: a frozenset must have elements of one type with an order"),
            (declare(a=dict[str, int]), r"Wrong.a: import Dict from raft_engine"),
            (declare(a=int), r"Wrong.a needs a value to begin with"),
            (declare(node=Counter), r"every replicated object has this attribute"),
            (declare(a="Unknown"), r"Unknown"),
        ):
            with self.assertRaisesRegex(TypeError, message):
                kind()

    def test_a_lock_that_another_holds_is_refused_in_time(self):
        shop = Shop()

        async def hold():
            async with shop.nightly.hold(timeout=0):
                pass

        with shop.nightly.hold():
            for attempt in (lambda: shop.nightly.hold(timeout=0).__enter__(), lambda: asyncio.run(hold())):
                with self.assertRaises(raft_engine.LockTimeoutError):
                    attempt()

    def test_a_watch_sees_the_latest_state(self):
        shop = Shop()
        stock, sold = shop.stock.watch(), shop.visits.watch()
        shop.deliver("a", 1)
        shop.deliver("a", 1)
        self.assertEqual(next(stock), raft_engine.Changed("a", None, 2))
        shop.reserve("a")
        self.assertEqual((next(stock), next(sold)), (raft_engine.Changed("a", 2, 1), 1))
        self.assertFalse(stock.wait(0))
        shop.close()
        self.assertEqual(list(stock), [])

    def test_snapshots_hold_the_whole_state(self):
        shop = Shop()
        shop.deliver("a", 10)
        for _ in range(3):
            shop.reserve("a", 2)
        with shop.nightly.hold(name="me"):
            copy = copy_of(shop)
            self.assertEqual(repr(copy), repr(shop))
            self.assertEqual(copy._core.machine.digest(), shop._core.machine.digest())


def copy_of(original: Replicated) -> Replicated:
    """Return an object that was restored from a snapshot of the original."""

    class Reader(io.BytesIO):
        revision = original.revision

    copy = type(original)()
    copy._core.machine.restore(Reader(b"".join(original._core.machine.snapshot())))
    return copy


class Clusters(NodeTest):
    def config(self, id: int, addresses: dict, **settings) -> Config:
        return Config("shop", id, self.folder / str(id), addresses, settings=SETTINGS | settings)

    def open(self, kind, config: Config):
        opened = raft_engine.open(kind, config).__enter__()
        self.addCleanup(opened.close)
        return opened

    def shops(self, kinds) -> dict:
        addresses = {id: f"127.0.0.1:{port}" for id, port in enumerate(free_ports(len(kinds)), 1)}
        self.configs = {id: self.config(id, addresses) for id in addresses}
        return {id: self.open(kind, self.configs[id]) for id, kind in enumerate(kinds, 1)}

    def test_commands_run_on_all_servers_and_survive_the_leader(self):
        shops = self.shops([Shop] * 3)
        self.assertEqual(shops[1].deliver("a", 3000, timeout=SECONDS), 3000)
        leader = shops[1].node.wait_for_leader(SECONDS)
        follower, other = (shop for id, shop in shops.items() if id != leader)

        async def buy():
            tasks = [asyncio.create_task(follower.reserve.aio("a", 1)) for _ in range(200)]
            await tasks[0]
            closing = asyncio.create_task(shops[leader].aio.close())
            left = await asyncio.gather(*tasks, *(follower.reserve.aio("a", 1) for _ in range(200)))
            await closing
            return left

        self.assertEqual(sorted(asyncio.run(buy())), list(range(2600, 3000)))
        other.read_barrier(SECONDS)
        self.assertEqual((other.stock["a"], other.sold, other.visits.value), (2600, 400, 400))
        self.assertEqual(other._core.machine.digest(), follower._core.machine.digest())

    def test_tasks_keep_their_order_while_one_refreshes(self):
        [shop] = self.shops([Shop]).values()
        shop.deliver("a", 1, timeout=SECONDS)
        # As if the first command raised an exception, because the state here is old.
        shop._core.fails = lambda version, data: data == version.encode(("a", 10), {})

        async def deliver():
            return await asyncio.gather(*(asyncio.create_task(shop.deliver.aio("a", count)) for count in (10, 100)))

        self.assertEqual(asyncio.run(deliver()), [11, 111])

    def test_a_mistake_in_a_command_does_not_reach_the_log(self):
        [shop] = self.shops([Shop]).values()
        shop.deliver("a", 1, timeout=SECONDS)
        with self.assertRaises(ZeroDivisionError):
            shop.fail("a", timeout=SECONDS)

        async def fail():
            with self.assertRaises(ZeroDivisionError):
                await shop.fail.aio("a")

        asyncio.run(fail())
        self.assertIsNone(shop.node.status().stopped)
        self.assertEqual(shop.reserve("a", timeout=SECONDS), 0)

    def test_a_restart_restores_snapshot_and_log(self):
        [shop] = self.shops([Shop]).values()
        shop.deliver("a", 5, timeout=SECONDS)
        shop.node.snapshot(SECONDS)
        first = shop.draw(timeout=SECONDS)
        self.assertEqual(shop.reserve("a", 2, timeout=SECONDS), 3)
        before = repr(shop)
        shop.close()
        shop = self.open(Shop, self.configs[1])
        shop.read_barrier(SECONDS)
        self.assertEqual(repr(shop), before)
        second = shop.draw(timeout=SECONDS)
        self.assertTrue(all(later > earlier for later, earlier in zip(second[:2], first[:2])), (first, second))

    def test_a_lock_has_one_holder_and_survives_its_death(self):
        shops = self.shops([Shop] * 2)
        shops[1].deliver("a", 1, timeout=SECONDS)
        with shops[1].nightly.hold(ttl=1, name="one") as first:
            until(lambda: shops[2].nightly.holder == "one", "the news at the other server")
            with self.assertRaises(raft_engine.LockTimeoutError), shops[2].nightly.hold(timeout=0):
                self.fail("two holders")
            shops[2].guarded(first, timeout=SECONDS)
        # A holder that dies: nobody renews its lock.
        attempt = shops[1].nightly.take(99, 0.3, "dead", timeout=SECONDS)

        async def take():
            async with shops[2].nightly.hold(ttl=5, name="two") as token:
                return token

        second = asyncio.run(take())
        self.assertLess(first, attempt.token)
        self.assertLess(attempt.token, second)
        with self.assertRaises(Rejected):
            shops[2].guarded(first, timeout=SECONDS)
        with shops[2].boss.lead("b", ttl=5):
            until(lambda: shops[1].boss.leader == "b", "the news of the election")

    def test_a_lost_lock_is_reported_at_the_end_of_the_block(self):
        [shop] = self.shops([Shop]).values()
        hold = shop.nightly.hold(ttl=SECONDS)
        with self.assertRaises(raft_engine.LockLostError), hold:
            shop.nightly.release(hold._owner, timeout=SECONDS)

    def test_a_watch_wakes_a_coroutine_and_a_thread(self):
        [shop] = self.shops([Shop]).values()
        seen = []
        watch = shop.visits.watch()
        thread = threading.Thread(target=lambda: seen.extend(watch))
        thread.start()

        async def run():
            changes = shop.stock.watch()
            task = asyncio.create_task(shop.deliver.aio("a", 4))
            async for change in changes:
                await task
                return change

        self.assertEqual(asyncio.run(run()), raft_engine.Changed("a", None, 4))
        shop.reserve("a", timeout=SECONDS)
        until(lambda: seen, "the change in the thread")
        shop.close()
        thread.join(SECONDS)
        self.assertEqual(seen, [1])

    def test_a_watch_ends_when_the_server_closes(self):
        [shop] = self.shops([Shop]).values()
        shop.deliver("a", 4, timeout=SECONDS)
        before = started(lambda: list(shop.stock.watch()))
        until(lambda: shop.stock._watches, "the watch")
        shop.node.close()
        after = started(lambda: list(shop.stock.watch()))
        self.assertEqual((before.result(SECONDS), after.result(SECONDS)), ([], []))

    def test_bytes_that_are_no_command_are_rejected(self):
        [shop] = self.shops([Shop]).values()
        for data in (b"", b"no command", b"\x05"):
            with self.assertRaises(raft_engine.Rejected):
                shop.node.propose(data, timeout=SECONDS)
        shop.deliver("a", 4, timeout=SECONDS)

    def test_a_watch_ends_when_the_group_stops(self):
        [shop] = self.shops([Shop]).values()
        shop.deliver("a", 4, timeout=SECONDS)
        # The program does not know this command.
        with self.assertRaises(raft_engine.RequestError):
            shop.node.propose(command_bytes("gone", 1, b"\x90"), timeout=SECONDS)
        self.assertEqual(started(lambda: list(shop.stock.watch())).result(SECONDS), [])

    def test_a_lock_is_not_awaited_for_ever_without_a_majority(self):
        # The second server is never started.
        shop = self.open(Shop, self.config(1, {1: "127.99.7.1:7101", 2: "127.99.7.1:7102"}))

        async def hold():
            async with shop.nightly.hold(ttl=0.1, timeout=0):
                pass

        with self.assertRaises(raft_engine.RaftError), shop.nightly.hold(ttl=0.1, timeout=0):
            pass
        with self.assertRaises(raft_engine.RequestTimeoutError):
            asyncio.run(hold())

    def test_close_ends_calls_that_wait_for_the_first_leader(self):
        # The second server is never started.
        shop = self.open(Shop, self.config(1, {1: "127.99.7.1:7101", 2: "127.99.7.1:7102"}))
        calls = [lambda: shop.deliver("a", 1), lambda: asyncio.run(shop.deliver.aio("a", 1))]
        before = [started(call) for call in calls]
        until(lambda: len(shop._core.versions._watches) == 2, "both calls")
        shop.close()
        for ended in (*before, *map(started, calls)):
            self.assertIsInstance(ended.exception(SECONDS), raft_engine.ClosedError)


class Old(Replicated):
    total: int = 0

    @command
    def add(self, count: int) -> int:
        self.total += count
        return self.total


class New(Replicated):
    total: int = 0
    notes: Dict[str, int]

    @command(version=2)
    def add(self, count: int, note: str = "") -> int:
        self.total += count
        if note:
            self.notes[note] = count
        return self.total

    @add.earlier(version=1)
    def _add_1(self, count: int) -> int:
        self.total += count
        return self.total

    @command
    def double(self) -> int:
        self.total *= 2
        return self.total


class Versions(Clusters):
    def test_new_versions_are_used_once_all_servers_know_them(self):
        shops = self.shops([Old, Old])
        self.assertEqual(shops[1].add(1, timeout=SECONDS), 1)
        shops[1].close()
        shops[1] = self.open(New, self.configs[1])
        # What the old version can do works, and the rest waits for the other server.
        self.assertEqual(shops[1].add(1, timeout=SECONDS), 2)
        with self.assertRaisesRegex(raft_engine.DeadlineExceededError, "the program of server 2 does not know it"):
            shops[1].add(1, "note", timeout=0.1)
        with self.assertRaisesRegex(raft_engine.DeadlineExceededError, "version 1 of double"):
            shops[1].double(timeout=0.1)
        self.assertEqual(shops[2].add(1, timeout=SECONDS), 3)
        waiting = threading.Thread(target=lambda: shops[1].add(1, "note"))
        waiting.start()
        shops[2].close()
        shops[2] = self.open(New, self.configs[2])
        waiting.join(SECONDS)
        self.assertEqual(shops[2].double(timeout=SECONDS), 8)
        shops[1].read_barrier(SECONDS)
        self.assertEqual((shops[1].total, dict(shops[1].notes)), (8, {"note": 1}))

    def test_named_servers_agree_on_versions_under_their_drawn_ids(self):
        addresses = {name: f"127.0.0.1:{port}" for name, port in zip("abc", free_ports(3))}
        initial_members = ",".join(f"{name}={address}" for name, address in addresses.items())
        shared = {**SETTINGS, "initial_members": initial_members, "secret": raft_engine.generate_secret(), "replace_after_ms": 300}

        def start(kind, name, directory):
            settings = {**shared, "name": name}
            return self.open(kind, Config("shop", 0, self.folder / directory, listen=addresses[name], settings=settings))

        shops = {name: start(Old, name, name) for name in addresses}
        self.assertEqual(shops["a"].add(1, timeout=SECONDS), 1)
        for name, directory in (("a", "a"), ("b", "b"), ("c", "empty")):
            shops[name].close()
            shops[name] = start(New, name, directory)
        self.assertEqual(shops["c"].double(timeout=SECONDS), 2)

    def test_an_old_program_stops_at_a_command_that_it_does_not_know(self):
        shops = self.shops([New])
        self.assertEqual(shops[1].add(1, "a", timeout=SECONDS), 1)
        shops[1].close()
        old = self.open(Old, self.configs[1])
        with self.assertRaises(raft_engine.ClosedError) as caught:
            old.read_barrier(SECONDS)
        self.assertRegex(str(caught.exception.__cause__), "install it here")


if __name__ == "__main__":
    unittest.main()
