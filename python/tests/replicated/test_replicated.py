"""Replicated objects: fields, commands, snapshots and locks."""

from __future__ import annotations

import asyncio
import math
import random
import threading
from collections import deque
from dataclasses import dataclass
from typing import Optional, Union

import pytest
import raft_engine
from cluster import SECONDS, until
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
from support import SETTINGS, started

from .roundtrip import call_bytes, restored, snapshot_of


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
    """Applies arbitrary random changes to its fields in a single command."""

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
"""Functions that each write a value to one field of a `Loose`."""


class Loose(Bag):
    """Adds a command that writes values without checking their types."""

    count: Counter

    @command
    def write(self, place: str, value: Union[int, str]) -> None:
        WRITES[place](self, value)


class Plain:
    """A reference model of `Bag` built from plain Python collections."""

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


# ---- Fields ----


def test_fields_behave_like_plain_python_even_after_rejections():
    bag, plain = Bag(), Plain()
    for seed in range(3000):
        fails = seed % 3 == 0
        if fails:
            with pytest.raises(Rejected):
                bag.run(seed, True)
        else:
            bag.run(seed, False)
            mutate(plain, random.Random(seed))
        if seed % 500 == 1:
            bag = restored(bag)

        assert set(bag.table.items()) == set(plain.table.items()), seed
        assert set(bag.members) == set(plain.members), seed
        assert (list(bag.items), list(bag.line)) == (plain.items, list(plain.line)), seed
        assert list(bag.heap) == sorted(plain.heap), seed
        assert (bag.total, len(bag.table)) == (plain.total, len(plain.table)), seed


def test_a_rejected_command_changes_nothing():
    shop = Shop()
    shop.deliver("a", 2)
    before = repr(shop), snapshot_of(shop)
    with pytest.raises(Rejected) as caught:
        shop.reserve("a", 3)
    assert (caught.value.reason, caught.value.rejection_code) == ("too few", 7)
    assert (repr(shop), snapshot_of(shop)) == before
    assert shop.reserve("a", 2) == 0
    assert (shop.sold, shop.latest, shop.visits.value) == (2, Order("a", 2), 1)


def test_a_value_of_the_wrong_type_changes_nothing():
    bag = Loose()
    for value in (5, 7):
        for place in WRITES:
            bag.write(place, value)
    before = repr(bag)
    for place in WRITES:
        with pytest.raises(TypeError):
            bag.write(place, "text")
        assert repr(bag) == before


def test_an_undone_removal_keeps_the_order_of_keys():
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
    with pytest.raises(Rejected):
        keys.shuffle()
    assert list(keys.table.items()) == [(key, key) for key in range(5)]


def test_a_missing_key_rejects_the_command():
    shop = Shop()
    with pytest.raises(Rejected, match="orders is empty"):
        shop.next_order()
    with pytest.raises(KeyError):
        shop.stock["a"]
    with pytest.raises(IndexError):
        shop.journal[0]


def test_state_changes_only_in_commands():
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
        with pytest.raises(raft_engine.NotInCommandError):
            change()
    with pytest.raises(AttributeError):
        shop.other = 1


def test_arguments_are_checked_before_the_command_is_proposed():
    shop = Shop()
    for arguments in ((1, 1), ("a", "1"), ("a", 1 << 70), ("a",), ("a", 1, 1)):
        with pytest.raises(TypeError):
            shop.deliver(*arguments)
    assert len(shop.stock) == 0


def test_commands_do_not_call_commands():
    class Nested(Replicated):
        total: int = 0

        @command
        def inner(self) -> None:
            self.total += 1

        @command
        def outer(self) -> None:
            self.inner()

    nested = Nested()
    with pytest.raises(raft_engine.InCallbackError, match="method without @command"):
        nested.outer()
    nested.inner()


def test_an_invalid_result_fails_the_command():
    class Wrong(Replicated):
        total: int = 0

        @command
        def add(self) -> str:
            self.total += 1
            return self.total

    wrong = Wrong()
    with pytest.raises(TypeError, match=r"the result of add\(\): Expected `str`"):
        wrong.add()
    assert wrong.total == 0
    with pytest.raises(TypeError, match="must not be async"):

        @command
        async def wait(self) -> None: ...


def test_rejections_are_the_same_in_memory_and_on_servers():
    with pytest.raises(Rejected) as caught:
        Shop().next_order()
    assert type(caught.value) is Rejected


def test_class_definition_errors_are_explained():
    def declare(**annotations):
        return type("Wrong", (Replicated,), {"__annotations__": annotations, "__module__": __name__})

    for fields, message in (
        ({"a": Dict[str, list]}, r"Wrong.a: values of replicated state must be immutable: use tuple"),
        ({"a": Dict}, r"Wrong.a needs type arguments"),
        ({"a": dict[str, int]}, r"Wrong.a: import Dict from raft_engine"),
        ({"a": int}, r"Wrong.a needs an initial value"),
        ({"node": Counter}, r"this name is reserved by Replicated"),
    ):
        with pytest.raises(TypeError, match=message):
            declare(**fields)

    kind = declare(a="Unknown")
    with pytest.raises(TypeError, match="Unknown"):
        kind()


def test_acquiring_a_held_lock_times_out():
    shop = Shop()

    async def hold():
        async with shop.nightly.hold(timeout=0):
            pass

    with shop.nightly.hold():
        for attempt in (lambda: shop.nightly.hold(timeout=0).__enter__(), lambda: asyncio.run(hold())):
            with pytest.raises(raft_engine.LockTimeoutError):
                attempt()


async def test_two_blocks_cannot_share_a_lock_context():
    hold = Shop().nightly.hold()
    with hold:
        with pytest.raises(RuntimeError, match="for each block"):
            hold.__enter__()
        with pytest.raises(RuntimeError, match="for each block"):
            await hold.__aenter__()


@pytest.mark.parametrize("step", ["acquire", "release"])
@pytest.mark.parametrize("has_run", [False, True])
def test_ctrl_c_at_either_end_of_a_block_releases_the_lock(monkeypatch, step, has_run):
    shop = Shop()
    propose = shop._core._propose

    def interrupted(data, timeout):
        if step.encode() not in data:
            return propose(data, timeout)
        monkeypatch.undo()
        if has_run:
            propose(data, timeout)
        raise KeyboardInterrupt

    monkeypatch.setattr(shop._core, "_propose", interrupted)
    hold = shop.nightly.hold()
    with pytest.raises(KeyboardInterrupt), hold:
        pass
    assert shop.nightly.holder is None and not hold.is_held()


@pytest.mark.parametrize("iterations", range(6))
async def test_a_waiter_can_be_cancelled_as_the_lock_is_freed(iterations):
    shop = Shop()

    async def hold():
        async with shop.nightly.hold():
            await asyncio.Event().wait()

    with shop.nightly.hold():
        waiter = asyncio.create_task(hold())
        while not any(reference()._wakes for reference in shop._core.watches._by_table.get("nightly", ())):
            await asyncio.sleep(0)

    for _ in range(iterations):
        await asyncio.sleep(0)
    waiter.cancel()
    await asyncio.wait([waiter], timeout=SECONDS)

    assert waiter.cancelled()
    assert shop.nightly.holder is None


def test_a_watch_sees_the_latest_state():
    shop = Shop()
    stock, sold = shop.stock.watch(), shop.visits.watch()
    shop.deliver("a", 1)
    shop.deliver("a", 1)
    assert next(stock) == raft_engine.Changed("a", None, 2)
    shop.reserve("a")
    assert (next(stock), next(sold)) == (raft_engine.Changed("a", 2, 1), 1)
    assert not stock.wait(0)
    shop.close()
    assert list(stock) == []


async def test_two_loops_share_the_changes_of_a_watch():
    shop = Shop()
    watch = shop.stock.watch()

    async def keys():
        return [change.key async for change in watch]

    loops = asyncio.gather(keys(), keys())
    await asyncio.sleep(0)  # Let both loops start waiting.
    shop.deliver("a", 1)
    shop.close()
    assert sorted(await asyncio.wait_for(loops, SECONDS)) == [[], ["a"]]


def test_snapshots_hold_the_whole_state():
    shop = Shop()
    shop.deliver("a", 10)
    for _ in range(3):
        shop.reserve("a", 2)
    with shop.nightly.hold(name="me"):
        copy = restored(shop)
        assert repr(copy) == repr(shop)
        assert snapshot_of(copy) == snapshot_of(shop)


# ---- Clusters ----


def open_shop(cluster, kind, id: int, addresses: dict, **settings):
    config = Config("shop", id, cluster.directory / str(id), addresses, settings=SETTINGS | settings)
    return cluster.enter_context(raft_engine.open(kind, config))


def open_shops(cluster, kind, addresses: dict) -> dict:
    return {id: open_shop(cluster, kind, id, addresses) for id in addresses}


def lead(target, *others) -> None:
    """Make a member the leader."""
    id = target.node.server.status().id

    def has_taken_over():
        for other in others:
            if other.node.status().role is raft_engine.Role.LEADER:
                other.node.transfer_leadership(id)
        return target.node.status().role is raft_engine.Role.LEADER

    until(has_taken_over, f"member {id} to lead", despite=raft_engine.RequestError)


@pytest.fixture
def shop(cluster):
    """The only member of its group."""
    return open_shop(cluster, Shop, 1, cluster.addresses(1))


def test_commands_run_on_all_servers_and_survive_the_leader(cluster):
    shops = open_shops(cluster, Shop, cluster.addresses(3))
    assert shops[1].deliver("a", 3000, timeout=SECONDS) == 3000
    leader = shops[1].node.wait_for_leader(SECONDS)
    follower, other = (shop for id, shop in shops.items() if id != leader)

    async def buy():
        tasks = [asyncio.create_task(follower.reserve.aio("a", 1)) for _ in range(200)]
        await tasks[0]
        closing = asyncio.create_task(shops[leader].aio.close())
        left = await asyncio.gather(*tasks, *(follower.reserve.aio("a", 1) for _ in range(200)))
        await closing
        return left

    assert sorted(asyncio.run(buy())) == list(range(2600, 3000))
    other.read_barrier(SECONDS)
    assert (other.stock["a"], other.sold, other.visits.value) == (2600, 400, 400)
    assert snapshot_of(other) == snapshot_of(follower)


def test_a_failing_command_does_not_stop_the_group(shop):
    shop.deliver("a", 1, timeout=SECONDS)
    with pytest.raises(ZeroDivisionError):
        shop.fail("a", timeout=SECONDS)

    async def fail():
        with pytest.raises(ZeroDivisionError):
            await shop.fail.aio("a")

    asyncio.run(fail())
    assert shop.node.status().stopped is None
    assert shop.reserve("a", timeout=SECONDS) == 0


def test_a_restart_restores_snapshot_and_log(cluster):
    addresses = cluster.addresses(1)
    shop = open_shop(cluster, Shop, 1, addresses)
    shop.deliver("a", 5, timeout=SECONDS)
    shop.node.snapshot(SECONDS)
    first = shop.draw(timeout=SECONDS)
    assert shop.reserve("a", 2, timeout=SECONDS) == 3
    before = repr(shop)
    shop.close()

    shop = open_shop(cluster, Shop, 1, addresses)
    assert repr(shop) == before
    second = shop.draw(timeout=SECONDS)
    assert all(later > earlier for later, earlier in zip(second[:2], first[:2])), (first, second)


def test_a_lock_has_one_holder_and_survives_its_death(cluster):
    shops = open_shops(cluster, Shop, cluster.addresses(2))
    shops[1].deliver("a", 1, timeout=SECONDS)

    with shops[1].nightly.hold(ttl=1, name="one") as first:
        until(lambda: shops[2].nightly.holder == "one", "the other server to see the holder")
        with pytest.raises(raft_engine.LockTimeoutError), shops[2].nightly.hold(timeout=0):
            pytest.fail("two holders")
        shops[2].guarded(first, timeout=SECONDS)

    # Simulate a crashed holder by acquiring the lock without renewing it.
    attempt = shops[1].nightly.take(99, 0.3, "dead", timeout=SECONDS)

    async def take():
        async with shops[2].nightly.hold(ttl=5, name="two") as token:
            return token

    second = asyncio.run(take())
    assert first < attempt.token
    assert attempt.token < second
    with pytest.raises(Rejected):
        shops[2].guarded(first, timeout=SECONDS)

    with shops[2].boss.lead("b", ttl=5):
        until(lambda: shops[1].boss.leader == "b", "the other server to see the election result")


def test_a_lost_lock_is_reported_at_the_end_of_the_block(shop):
    hold = shop.nightly.hold(ttl=SECONDS)
    with pytest.raises(raft_engine.LockLostError), hold:
        shop.nightly.release(hold._owner, timeout=SECONDS)


@pytest.mark.parametrize("is_async", [False, True])
def test_a_lock_that_expires_without_a_majority_is_reported_as_lost(cluster, is_async):
    shops = open_shops(cluster, Shop, cluster.addresses(2))
    shops[1].deliver("a", 1, timeout=SECONDS)
    hold = shops[1].nightly.hold(ttl=0.2)

    def block():
        shops[2].close()
        with pytest.raises(raft_engine.RequestError):
            shops[1].deliver("a", 1, timeout=0.3)  # This timeout is longer than the lock's TTL.

    async def in_a_task():
        async with hold:
            await asyncio.to_thread(block)

    with pytest.raises(raft_engine.LockLostError):
        if is_async:
            asyncio.run(in_a_task())
        else:
            with hold:
                block()


async def test_a_canceled_candidate_does_not_keep_the_lock(shop):
    await shop.deliver.aio("a", 1)
    entering = asyncio.create_task(shop.nightly.hold(ttl=5 * SECONDS, name="cancelled").__aenter__())
    await asyncio.sleep(0)  # Let the task propose acquiring the lock.
    entering.cancel()
    await asyncio.wait([entering])
    await shop.deliver.aio("a", 1)
    assert entering.cancelled()
    assert shop.nightly.holder is None


def test_an_invalid_duration_is_rejected_before_the_command_is_proposed(shop):
    for wrong in (-1, math.nan):
        with pytest.raises(ValueError, match="timeout"):
            shop.deliver("a", 1, timeout=wrong)
    with pytest.raises(ValueError, match="ttl"):
        shop.nightly.hold(ttl=math.inf)
    assert shop.deliver("a", 1, timeout=math.inf) == 1


def test_a_watch_wakes_a_coroutine_and_a_thread(shop):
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

    assert asyncio.run(run()) == raft_engine.Changed("a", None, 4)
    shop.reserve("a", timeout=SECONDS)
    until(lambda: seen, "the change in the thread")
    shop.close()
    thread.join(SECONDS)
    assert seen == [1]


def test_a_watch_ends_when_the_server_closes(shop):
    shop.deliver("a", 4, timeout=SECONDS)
    before = started(lambda: list(shop.stock.watch()))
    until(lambda: shop._core.watches._by_table.get("stock"), "the watch")
    shop.node.close()
    after = started(lambda: list(shop.stock.watch()))
    assert (before.result(SECONDS), after.result(SECONDS)) == ([], [])


def test_malformed_commands_are_rejected(shop):
    for data in (b"", b"no command", b"\x05", call_bytes("gone"), call_bytes("deliver", 1), call_bytes(".other")):
        with pytest.raises(raft_engine.Rejected):
            shop.node.propose(data, timeout=SECONDS)
    shop.deliver("a", 4, timeout=SECONDS)


def test_a_watch_ends_when_the_group_stops(shop):
    shop.deliver("a", 4, timeout=SECONDS)
    shop.node.stop(SECONDS)
    assert started(lambda: list(shop.stock.watch())).result(SECONDS) == []


def test_acquiring_a_lock_does_not_block_forever_without_a_majority(cluster):
    # The second server is never started.
    shop = open_shop(cluster, Shop, 1, cluster.addresses(2))

    async def hold():
        async with shop.nightly.hold(ttl=0.1, timeout=0):
            pass

    def both_calls_fail():
        with pytest.raises(raft_engine.BootstrappingError), shop.nightly.hold(ttl=0.1, timeout=0):
            pass
        with pytest.raises(raft_engine.BootstrappingError):
            asyncio.run(hold())
        return True

    # On a busy machine, a call can be aborted before the group has rejected its session for the first time.
    until(both_calls_fail, "the calls to report the cause", despite=raft_engine.AbortedError)


def test_close_fails_calls_waiting_for_the_first_leader(cluster):
    # The second server is never started.
    shop = open_shop(cluster, Shop, 1, cluster.addresses(2))
    calls = [lambda: shop.deliver("a", 1), lambda: asyncio.run(shop.deliver.aio("a", 1))]
    before = [started(call) for call in calls]
    until(lambda: len(shop.node._requester.bridge.requests) == 2, "both calls")
    shop.close()
    for future in (*before, *map(started, calls)):
        assert isinstance(future.exception(SECONDS), raft_engine.ClosedError)
