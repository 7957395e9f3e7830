"""What each kind of change to a class does to a group's data and callers."""

import asyncio
import enum
import functools
import secrets
import time
import uuid
from dataclasses import dataclass, make_dataclass
from decimal import Decimal
from typing import Annotated, Literal, NamedTuple

import msgspec
import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import (
    Config,
    Dict,
    List,
    PriorityQueue,
    Queue,
    Replicated,
    SchemaError,
    Set,
    command,
    migration,
    query,
)
from support import SETTINGS, started

from .roundtrip import call_bytes, leap, propose, restored, store_class, upgraded
from .test_replicated import lead, open_shop, open_shops


def record(*attributes):
    return make_dataclass("Order", attributes, frozen=True)


def with_fields(**fields):
    return type("Shop", (Replicated,), {"__annotations__": fields})


def holding(kind, *values):
    store = store_class(kind)()
    for value in values:
        store.put(value)
    return store


Status = enum.Enum("Status", "PAID SHIPPED")
Longer = enum.Enum("Status", "PAID SHIPPED REFUNDED")
Renumbered = enum.Enum("Status", "PAID REFUNDED SHIPPED")
Order = record(("sku", str), ("status", Status))
Point = NamedTuple("Point", [("x", int), ("y", int)])


# ---- Types ----


@pytest.mark.parametrize(
    ("old", "value", "new", "unrepresentable"),
    [
        (Status, Status.SHIPPED, Longer, Longer.REFUNDED),
        (int, 1, int | None, None),
        (Literal["a"], "a", str, "b"),
        (Annotated[int, msgspec.Meta(le=5)], 1, int, 6),
    ],
)
def test_a_wider_type_can_be_deployed_and_rolled_back(old, value, new, unrepresentable):
    wider = upgraded(holding(old, value), store_class(new))
    wider.put(unrepresentable)

    narrower = upgraded(wider, store_class(old))
    narrower.put(value)
    assert (narrower.values[0], narrower.values[2], list(narrower.values)) == (value, value, [0, 1, 2])
    with pytest.raises(SchemaError, match="cannot represent"):
        narrower.values[1]
    assert upgraded(narrower, store_class(new)).values[1] == unrepresentable


@pytest.mark.parametrize(
    ("old", "value", "new", "change"),
    [
        (
            Status,
            Status.SHIPPED,
            Renumbered,
            r"gives 2, the value of `Status.SHIPPED` in `values`, to `Status.REFUNDED`",
        ),
        (str, "1", Decimal, "from `str` to `Decimal`"),
        (float, 1.5, int, "from `float` to `int`"),
        (tuple[int, int], (1, 2), tuple[int, int, int], "length of a tuple"),
        (Point, Point(1, 2), NamedTuple("Point", [("y", int), ("x", int)]), "encoded by position"),
        (Order, Order("a", Status.PAID), record(("status", Status), ("item", str, "")), "replaces the attribute `sku`"),
        (Order, Order("a", Status.PAID), record(("status", Status)), "removes the attribute `sku`"),
        (Order, Order("a", Status.PAID), record(("sku", int), ("status", Status)), "the type of `values.sku`"),
        (Order, Order("a", Status.PAID), record(("sku", str), ("status", Status), ("n", int)), "without a default"),
    ],
)
def test_a_release_that_would_reinterpret_data_is_refused(old, value, new, change):
    other = restored(holding(old, value), with_fields(values=Dict[int, new]))
    with pytest.raises(SchemaError, match=change):
        len(other.values)


def test_an_enum_that_callers_send_cannot_be_renumbered_even_without_data():
    emptied = holding(Status, Status.PAID)
    with pytest.raises(SchemaError, match=r"in `put\(value\)`.*misread"):
        upgraded(emptied, store_class(Renumbered))


# ---- Fields ----


class Parking(Replicated):
    permits: Dict[str, int]
    unused: List[int]
    limit: int = 5

    @command
    def issue(self, plate: str) -> None:
        self.permits[plate] = 1


@pytest.fixture
def parking():
    parking = Parking()
    parking.issue("a")
    return parking


def test_an_omitted_field_keeps_its_data(parking):
    assert upgraded(upgraded(parking, with_fields()), Parking).permits == {"a": 1}


def test_a_collection_without_data_can_be_renamed_and_rolled_back(parking):
    class Changed(Replicated):
        permits: Dict[str, int]
        renamed: Set[str]
        limit: int = 7

        @command
        def add(self) -> None:
            self.renamed.add("b")

    changed = upgraded(parking, Changed)
    changed.add()
    assert upgraded(upgraded(changed, Parking), Changed).renamed == {"b"}


def test_open_refuses_a_renamed_field_and_changes_nothing(cluster):
    addresses = cluster.addresses(1)
    with open_shop(cluster, Parking, 1, addresses) as parking:
        parking.issue("a", timeout=SECONDS)

    with pytest.raises(SchemaError, match="adds `passes` and omits `permits`, which has data"):
        open_shop(cluster, with_fields(passes=Dict[str, int]), 1, addresses)
    assert open_shop(cluster, Parking, 1, addresses).permits == {"a": 1}


def test_members_agree_on_a_computed_initial_value_even_if_the_leader_lacks_the_field(cluster):
    def salted():
        return type("Salted", (Parking,), {"__annotations__": {"salt": str}, "salt": secrets.token_hex()})

    addresses = cluster.addresses(3)
    old = open_shop(cluster, Parking, 1, addresses)
    new = [open_shop(cluster, salted(), id, addresses) for id in (2, 3)]
    lead(old, *new)
    assert new[0].salt == new[1].salt in (type(each).salt for each in new)


def test_a_new_member_with_a_conflict_replicates_but_neither_reads_nor_leads(cluster):
    addresses = cluster.addresses(2)
    first = open_shop(cluster, Parking, 1, {1: addresses[1]})
    first.issue("a", timeout=SECONDS)
    first.node.snapshot(SECONDS)

    config = Config("shop", 2, cluster.directory / "2", listen=addresses[2], join=[addresses[1]], settings=SETTINGS)
    second = cluster.enter_context(raft_engine.open(with_fields(permits=Dict[str, str]), config))
    first.node.change_members([raft_engine.AddMember(2, addresses[2])])
    with pytest.raises(SchemaError, match="changes the type of `permits`"):
        second.permits["a"]

    term = first.node.status().term
    first.node.transfer_leadership(2)
    first.issue("b", timeout=SECONDS)  # This needs the second member's vote and disk.
    assert (first.node.status().term, first.node.status().leader) >= (term + 2, 1)
    assert second.node.status().stopped is None


# ---- Commands ----


class Tickets(Replicated):
    owners: Dict[uuid.UUID, str]

    @command
    def issue(self, *, owner: str, kind: str) -> uuid.UUID:
        self.owners[ticket := uuid.uuid4()] = f"{owner} {kind}"
        return ticket

    @query
    def count(self) -> int:
        return len(self.owners)


class Edited(Replicated):
    owners: Dict[uuid.UUID, str]

    @command
    def issue(self, *, kind: str, owner: str, seat: str = "") -> uuid.UUID:
        self.owners[ticket := uuid.uuid4()] = f"{owner} {kind}{seat}"
        return ticket

    @command
    def refund(self) -> None:
        self.owners.clear()

    @query
    def count(self, only_paid: bool = False) -> int:
        return len(self.owners)


def test_commands_change_without_a_version_whichever_release_leads(cluster):
    addresses = cluster.addresses(2)
    old, new = open_shop(cluster, Tickets, 1, addresses), open_shop(cluster, Edited, 2, addresses)
    for leader, follower in ((new, old), (old, new)):
        lead(leader, follower)
        for caller in (old, new):
            ticket = caller.issue(owner="ann", kind="adult", timeout=SECONDS)
            assert old.owners[ticket] == new.owners[ticket] == "ann adult"

    for call in (new.refund, lambda: new.issue(owner="bob", kind="adult", seat="1A")):
        with pytest.raises(raft_engine.NotAppliedError):
            call()
    assert old.count() == new.count() == 4
    assert old.node.check_consistency().result is raft_engine.CheckResult.AGREED


def test_a_client_that_has_renumbered_an_enum_is_refused(cluster):
    def shop(status):
        class Shop(Replicated):
            @command
            def mark(self, value: status) -> None: ...

            @query
            def latest(self) -> status:
                return status.SHIPPED

        return Shop

    member = open_shop(cluster, shop(Status), 1, cluster.addresses(1), client_listen="127.0.0.1:0")
    ports = [member.node.server.status().client_listen]
    with raft_engine.connect(shop(Longer), ports) as client:
        assert client.latest(timeout=SECONDS) is Longer.SHIPPED
    with raft_engine.connect(shop(Renumbered), ports) as client:
        for call in (client.latest, functools.partial(client.mark, Renumbered.REFUNDED)) * 2:
            with pytest.raises(SchemaError, match="the caller's release gives 2"):
                call(timeout=SECONDS)


@pytest.mark.parametrize("later", [lambda self, fee=50: self.fees.append(fee), lambda self: self.fees.append(5)])
def test_a_timer_keeps_its_defaults_unless_the_parameter_is_gone(later):
    class Bank(Replicated):
        fees: List[int]

        @command
        def charge(self, fee: int = 5) -> None: ...

        @command
        def charge_later(self) -> None:
            self.after(3600, self.charge)

    (old := Bank()).charge_later()
    later.__annotations__ = {"fee": int, "return": None}
    with upgraded(old, type("Bank", (Bank,), {"charge": command(later)})) as new:
        leap(new, 7200)
        assert new.fees == [5]


def test_old_code_does_not_merge_keys_that_differ_in_a_new_attribute():
    def shop(key):
        class Shop(Replicated):
            stock: Dict[key, int]
            cart: frozenset[key] = frozenset()

            @command
            def fill(self) -> None:
                self.stock.update({key("a", "M"): 100, key("a", "L"): 5})
                self.cart = frozenset(self.stock)

            @command
            def restock(self) -> None:
                for each, count in self.stock.items():
                    self.stock[each] = count + 1

        return Shop

    plain, sized = record(("sku", str)), record(("sku", str), ("size", str, "M"))
    (new := shop(sized)()).fill()
    (old := upgraded(new, shop(plain))).restock()
    for read in (lambda: old.stock[plain("a")], old.stock.copy, lambda: old.cart):
        with pytest.raises(SchemaError, match="cannot tell apart"):
            read()
    assert upgraded(old, shop(sized)).stock == {sized("a", "M"): 101, sized("a", "L"): 6}


def test_a_positional_call_uses_the_recorded_order():
    old = Tickets()
    old.issue(owner="ann", kind="adult")
    new = upgraded(old, Edited)
    propose(new, call_bytes("issue", "bob", "child"))
    propose(new, call_bytes("issue", "eve", "child", " 1A"))
    assert list(new.owners.values()) == ["ann adult", "bob child", "eve child 1A"]


@pytest.mark.parametrize("queue", [Queue, PriorityQueue])
def test_an_old_consumer_leaves_an_item_that_it_cannot_represent(cluster, queue):
    class Jobs(Replicated):
        jobs: queue[Longer]

        @command
        def put(self, job: Longer) -> Longer:
            self.jobs.put(job)
            return job

    class OldJobs(Replicated):
        jobs: queue[Status]

        @command
        def put(self, job: int) -> Status: ...

    member = open_shop(cluster, Jobs, 1, cluster.addresses(1), client_listen="127.0.0.1:0")
    port = member.node.server.status().client_listen
    worker = cluster.enter_context(raft_engine.connect(OldJobs, [port], cluster="shop"))
    member.put(Longer.PAID, timeout=SECONDS)
    with pytest.raises(raft_engine.UnreadableResultError, match="was applied"):
        worker.put(Longer.REFUNDED.value, timeout=SECONDS)

    assert worker.jobs.get(timeout=SECONDS) is Status.PAID
    with pytest.raises(SchemaError, match="cannot represent"):
        worker.jobs.get(timeout=SECONDS)
    assert member.jobs.get(timeout=SECONDS) is Longer.REFUNDED


# ---- Migrations ----


class Prices(Replicated):
    prices: Dict[str, float]
    visits: int = 0

    @command
    def price(self, sku: str, price: float) -> None:
        self.prices[sku] = price

    @command
    def price_later(self, sku: str, price: float) -> None:
        self.after(3600, self.price, sku, price)

    @query
    def price_of(self, sku: str) -> float:
        return self.prices[sku]

    @command
    def visit(self) -> None:
        self.visits += 1


class Cents(Prices):
    """Keeps the name and the type of the field, so only the migration shows that its meaning has changed."""

    @command
    def price(self, sku: str, price: float) -> None:
        self.prices[sku] = price * 100

    @migration(version=2)
    def _to_cents(self) -> None:
        self._multiply()

    def _multiply(self) -> None:
        for sku, price in self.prices.items():
            self.prices[sku] = price * 100


def test_a_migration_runs_once_all_members_have_it_and_not_on_the_new_releases_own_writes(cluster):
    addresses = cluster.addresses(3)
    shops = open_shops(cluster, Prices, addresses)
    shops[1].price("a", 1, timeout=SECONDS)
    for id in (1, 2):
        shops[id].close()
        shops[id] = open_shop(cluster, Cents, id, addresses)
        shops[id].price(f"from {id}", 2, timeout=SECONDS)
    with pytest.raises(SchemaError, match="until migration _to_cents has run"):
        dict(shops[1].prices)
    assert shops[1].price_of("a", timeout=SECONDS) == 1  # The leader has the old release.

    shops[3].close()
    waiting = started(lambda: shops[1].price("last", 3, timeout=SECONDS))
    shops[2].visit(timeout=SECONDS)
    shops[3] = open_shop(cluster, Cents, 3, addresses)
    waiting.result(SECONDS)
    assert shops[3].prices == {"a": 100, "from 1": 200, "from 2": 200, "last": 300}

    until(lambda: shops[1].node.status().version == 2, "the version of the group")
    shops[1].close()
    with pytest.raises(raft_engine.RaftError, match="version 2"):
        open_shop(cluster, Prices, 1, addresses)


def test_a_call_waits_for_a_migration_until_its_timeout(cluster):
    addresses = cluster.addresses(3)
    shops = open_shops(cluster, Prices, addresses)
    shops[1].price("a", 1, timeout=SECONDS)
    for id in (1, 2):
        shops[id].close()
        shops[id] = open_shop(cluster, Cents, id, addresses)
    shops[3].close()
    shops[1].visit(timeout=SECONDS)

    def seconds_until_refused(call):
        began = time.monotonic()
        with pytest.raises(SchemaError, match="until migration _to_cents has run"):
            call()
        return time.monotonic() - began

    calls = [
        lambda: shops[1].price("b", 2, timeout=2),
        lambda: shops[1].price_of("a", timeout=2),
        lambda: asyncio.run(shops[1].price.aio("b", 2, timeout=2)),
        lambda: asyncio.run(shops[1].price_of.aio("a", timeout=2)),
    ]
    waits = [started(functools.partial(seconds_until_refused, call)) for call in calls]
    assert min(wait.result(SECONDS) for wait in waits) >= 1.99


def test_a_failed_migration_changes_nothing_and_can_be_rolled_back(cluster, caplog):
    class Broken(Cents):
        @migration(version=2)
        def _to_cents(self) -> None:
            self.prices.clear()
            raise ZeroDivisionError("a mistake")

    addresses = cluster.addresses(2)
    shops = open_shops(cluster, Prices, addresses)
    shops[1].price("a", 1, timeout=SECONDS)

    def deploy(kind):
        for id in addresses:
            shops[id].close()
            shops[id] = open_shop(cluster, kind, id, addresses)

    deploy(Broken)
    with pytest.raises(SchemaError, match="has failed: ZeroDivisionError: a mistake"):
        shops[1].price("b", 2, timeout=SECONDS)
    shops[2].visit(timeout=SECONDS)
    assert "migration _to_cents failed" in caplog.text

    deploy(Prices)
    assert (shops[1].prices, shops[1].visits) == ({"a": 1}, 1)
    deploy(Cents)
    assert shops[2].prices == {"a": 100}


def test_an_earlier_implementation_cannot_write_to_a_migrated_field():
    class Moved(Prices):
        cents: Dict[str, int]

        @command(version=2)
        def price(self, sku: str, price: float) -> None:
            self.cents[sku] = round(price * 100)

        @price.earlier(version=1)
        def _price_1(self, sku: str, price: float) -> None:
            self.prices[sku] = price

        @migration(version=2)
        def _convert(self) -> None:
            self.cents.update((sku, round(price * 100)) for sku, price in self.prices.items())

    old = Prices()
    old.price_later("a", 1)
    with upgraded(old, Moved) as new:
        with pytest.raises(SchemaError, match="predates migration _convert"):
            propose(new, call_bytes("price", "b", 2.0))
        leap(new, 7200)
        assert (new.prices, len(new.pending_timers())) == ({}, 1)


@dataclass(frozen=True)
class Line:
    item: str
    status: Renumbered


class Orders(Replicated):
    orders: Dict[str, Order]
    secrets: List[str]

    @command
    def place(self) -> None:
        self.orders["first"] = Order("a", Status.SHIPPED)
        self.secrets.append("private")


@pytest.fixture
def orders():
    orders = Orders()
    orders.place()
    return orders


def test_a_migration_converts_a_field_without_its_old_class(orders):
    class Lines(Replicated):
        orders: Dict[str, Line]

        @migration(version=2)
        def _convert(self, old) -> None:
            for key, order in old.orders.items():
                assert order.status == Renumbered.SHIPPED
                self.orders[key] = Line(order.sku, order.status)
            del old.secrets

    class Later(Lines):
        secrets: List[str]

    new = upgraded(orders, Lines)
    assert new.orders == {"first": Line("a", Renumbered.SHIPPED)}
    assert upgraded(new, Later).secrets == []


def test_a_migration_keeps_a_field_unless_it_deletes_it(orders):
    class Renamed(Replicated):
        placed: Dict[str, Order]

        @migration(version=2)
        def _rename(self, old) -> None:
            self.placed.update(old.orders)
            assert old.secrets == ("private",)

    class Later(Renamed):
        added: int = 0
        secrets: List[str]

    later = upgraded(upgraded(orders, Renamed), Later)
    assert (later.placed, later.secrets) == ({"first": Order("a", Status.SHIPPED)}, ["private"])


@pytest.mark.parametrize(
    ("convert", "message"),
    [
        (lambda self: None, r"add a method `\(self, old\)`"),
        (lambda self, old: self.orders.clear(), "neither filled it nor deleted it"),
        (lambda self, old: self.orders.update(old.orders), "`Line` has no attribute 'sku'"),
    ],
)
def test_a_migration_that_would_drop_data_unnoticed_fails(orders, convert, message):
    kind = type("Lines", (with_fields(orders=Dict[str, Line]),), {"_convert": migration(version=2)(convert)})
    with pytest.raises(SchemaError, match=message):
        upgraded(orders, kind)
