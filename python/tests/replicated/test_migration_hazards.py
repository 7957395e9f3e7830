"""Migrations, and the code on either side of them, that would lose data without anyone noticing."""

import enum

import msgspec
import pytest
from raft_engine import Dict, Election, List, Queue, Replicated, SchemaError, command, migration

from .roundtrip import call_bytes, encoded_call, leap, propose, restore, restored, snapshot_of, store_class, upgraded
from .test_releases import Prices, Renumbered, Status, holding, record


def migrating(kind, convert):
    return type("Store", (kind,), {"_convert": migration(version=2)(convert)})


def priced():
    prices = Prices()
    prices.price("a", 1)
    return prices


def test_old_callers_and_timers_do_not_get_the_default_of_a_renamed_attribute():
    def shop(order):
        class Shop(Replicated):
            orders: List[order]

            @command
            def place(self, placed: order) -> None:
                self.orders.append(placed)

            @command
            def place_later(self, placed: order) -> None:
                self.after(3600, self.place, placed)

        return Shop

    before, after = record(("quantity", int, 1)), record(("count", int, 1))
    old = shop(before)()
    old.place(before(5)), old.place_later(before(7))

    def convert(self, old):
        self.orders.extend(after(order.quantity) for order in old.orders)

    def convert_all(self, old):
        self.orders.extend(after(order.quantity) for order in old.orders)
        for pending in self.pending_timers():
            self.cancel_timer(pending.timer)
            self.after(pending.due - self.now, self.place, after(pending.arguments[0]["quantity"]))

    with pytest.raises(SchemaError, match="pending timer for place could never run.*'quantity' instead of 'count'"):
        upgraded(old, migrating(shop(after), convert))

    with upgraded(old, migrating(shop(after), convert_all)) as new:
        with pytest.raises(SchemaError, match="has 'quantity' instead of 'count'"):
            propose(new, encoded_call(old, "place", before(9)))
        leap(new, 7200)
        assert (new.orders, new.pending_timers()) == ([after(5), after(7)], [])


def test_skipping_a_release_does_not_empty_a_field():
    class Third(Replicated):
        prices: Dict[str, int]
        skus: List[str]

        @migration(version=2)
        def _index(self, old):
            self.skus.extend(old.prices)

        @migration(version=3)
        def _to_cents(self, old):
            self.prices.update({sku: round(price * 100) for sku, price in old.prices.items()})

    with pytest.raises(SchemaError, match="one at a time"):
        upgraded(priced(), Third)


@pytest.mark.parametrize(
    ("convert", "message"),
    [
        (lambda self, old: self.visits, "converts `old.prices`, or discards it"),
        (lambda self, old: old.prices.update(a=2), "has no attribute 'update'"),
        (lambda self, old: setattr(old, "visits", 2), "`old` is read-only"),
    ],
)
def test_a_migration_cannot_overlook_a_rename_or_write_to_the_old_state(convert, message):
    class Renamed(Replicated):
        costs: Dict[str, float]
        visits: int = 0

    with pytest.raises(SchemaError, match=message):
        upgraded(priced(), migrating(Renamed, convert))


def to_cents(shop):
    shop.prices.update({sku: price * 100 for sku, price in shop.prices.items()})


class WithAFunction(Prices):
    @migration(version=2)
    def _convert(self):
        to_cents(self)


class WithAMethod(Prices):
    _to_cents = to_cents

    @migration(version=2)
    def _convert(self):
        (lambda: self._to_cents())()


class WithAnUnrelatedVersion(WithAMethod):
    @command(version=2)
    def unrelated(self) -> None: ...


@pytest.mark.parametrize("kind", [WithAFunction, WithAMethod, WithAnUnrelatedVersion])
def test_a_release_cannot_write_what_its_migration_would_convert_again(kind):
    new = restored(priced(), kind)
    with pytest.raises(SchemaError, match="until migration _convert has run"):
        propose(new, call_bytes("price", "b", 200.0))
    if kind is not WithAFunction:
        propose(new, call_bytes("visit"))
    assert upgraded(new, kind).prices == {"a": 100}


@pytest.mark.parametrize("is_converted", [False, True])
def test_an_earlier_implementation_keeps_a_field_that_the_migration_only_reads(is_converted):
    class Versioned(Prices):
        @command(version=2)
        def price(self, sku: str, price: float, note: str) -> None:
            self.prices[sku] = price

        @price.earlier(version=1)
        def _price_1(self, sku: str, price: float) -> None:
            self.prices[sku] = price

        @migration(version=2)
        def _convert(self):
            self.visits += len(self.prices)
            if is_converted:
                self.prices["a"] *= 100

    old = priced()
    old.price_later("b", 2)
    with upgraded(old, Versioned) as new:
        leap(new, 7200)
        assert ("b" in new.prices, len(new.pending_timers())) == (not is_converted, is_converted)


def test_an_attribute_that_was_never_written_is_data():
    class Dollars(Prices):
        fee: float = 2.5

    class Cents(Prices):
        fee: int = 250

    (old := Dollars()).visit()
    with pytest.raises(SchemaError, match="changes the type of `fee`"):
        upgraded(old, Cents)
    assert upgraded(old, migrating(Cents, lambda self, old: setattr(self, "fee", round(old.fee * 100)))).fee == 250


def test_a_migration_distinguishes_tagged_structs():
    user, team = (msgspec.defstruct(name, [("id", int)], frozen=True, tag=True) for name in ("User", "Team"))

    def convert(self, old):
        self.values.update(dict.fromkeys([0], len(set(old.values.values()))))

    assert upgraded(holding(user | team, user(1), team(1)), migrating(store_class(int), convert)).values == {0: 2}


def test_a_combination_of_flags_does_not_gain_a_new_flag():
    before = enum.Flag("Access", {"READ": 1, "WRITE": 2, "ALL": 3})
    after = enum.Flag("Access", {"READ": 1, "WRITE": 2, "ADMIN": 4, "ALL": 7})
    kind = migrating(store_class(after), lambda self, old: self.values.update(old.values))
    for release in (store_class(after), kind):
        assert upgraded(holding(before, before.ALL), release).values == {0: after.READ | after.WRITE}


def test_a_migration_knows_the_new_name_of_a_member():
    before, after = enum.Enum("State", {"CANCELED": "c"}), enum.Enum("State", {"CANCELLED": "c"})

    def convert(self, old):
        self.values[0] = old.values[0] == after.CANCELLED and old.values[0].name == "CANCELLED"

    renamed = upgraded(holding(before, before.CANCELED), store_class(after))
    assert upgraded(renamed, migrating(store_class(bool), convert)).values == {0: True}


def test_a_migration_cannot_renumber_what_old_consumers_receive():
    class Jobs(Prices):
        jobs: Queue[Status]

    class Later(Prices):
        jobs: Queue[Renumbered]

    (old := Jobs()).visit()
    with pytest.raises(SchemaError, match="give that method or queue a new name"):
        upgraded(old, migrating(Later, lambda self, old: delattr(old, "jobs")))


def test_a_watch_survives_a_migration_that_turns_its_field_into_an_election():
    class Named(Replicated):
        boss: str = ""

        @command
        def elect(self) -> None:
            self.boss = "ann"

    class Elected(Replicated):
        boss: Election

    (old := Named()).elect()
    kind = migrating(Elected, lambda self, old: delattr(old, "boss"))
    with restored(old, kind) as new:
        watch = new.boss.watch()
        restore(new, snapshot_of(upgraded(old, kind)))
        with new.boss.lead("bob"):
            assert next(watch) == "bob"
