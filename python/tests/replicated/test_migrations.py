"""Timers and migrations across an upgrade, and the checks that keep a rollback possible."""

from __future__ import annotations

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import Dict, List, Replicated, command, migration, testing

from .roundtrip import leap, snapshot_of, upgraded
from .test_replicated import open_shop, open_shops
from .test_timers import HOUR


class Old(Replicated):
    prices: Dict[str, float]
    runs: List[str]

    @command
    def price(self, sku: str, price: float) -> None:
        self.prices[sku] = price

    @command
    def subscribe(self, name: str) -> None:
        self.after(HOUR, self.expire, name)

    @command
    def expire(self, name: str) -> None:
        self.runs.append(name)

    @command
    def sweep(self) -> None:
        self.runs.append("sweep 1")
        self.after(HOUR, self.sweep)


class New(Old):
    @command(version=2)
    def expire(self, name: str, reason: str) -> None: ...

    @expire.earlier(version=1)
    def _expire_1(self, name: str) -> None:
        self.runs.append(name)

    @command(version=2)
    def sweep(self, limit: int = 10) -> None:
        self.runs.append("sweep 2")
        self.after(HOUR, self.sweep, limit)

    @sweep.earlier(version=1)
    def _sweep_1(self) -> None:
        self.runs.append("sweep 1")
        self.after(HOUR, self.sweep)


class WithoutExpire(Replicated):
    @command
    def subscribe(self, name: str) -> None: ...


class WithOtherParameters(Old):
    @command
    def expire(self, number: int) -> None: ...


class Migrated(New):
    cents: Dict[str, int]

    @migration(version=2)
    def _convert_to_cents(self) -> None:
        self.cents.update((sku, round(price * 100)) for sku, price in self.prices.items())
        self.runs.append(f"migration 2 drew {self.random.random()}")

    @migration(version=3)
    def _replace_the_sweep(self) -> None:
        self.runs.append("migration 3")
        for pending in self.pending_timers():
            if (pending.command, pending.version) == ("sweep", 1):
                self.cancel_timer(pending.timer)
                self.after(HOUR, self.sweep, 5)


class Broken(Migrated):
    @migration(version=2)
    def _convert_to_cents(self) -> None:
        self.prices.clear()
        raise ZeroDivisionError("a mistake")


def calls(instance: Replicated) -> list[tuple]:
    return [(pending.command, pending.version, pending.arguments) for pending in instance.pending_timers()]


# ---- Timers ----


def test_an_earlier_version_sets_the_timers_that_it_always_did():
    old = Old()
    old.sweep()
    with upgraded(old, New) as new:
        leap(new, 2 * HOUR)
        new.sweep()
        assert list(new.runs) == ["sweep 1", "sweep 1", "sweep 2"]
        assert calls(new) == [("sweep", 1, ()), ("sweep", 2, (10,))]


def test_an_unchanged_command_can_still_set_a_timer_for_one_that_has_changed():
    with upgraded(Old(), New) as new:
        new.subscribe("ann")
        assert calls(new) == [("expire", 1, ("ann",))]


def test_pending_timers_can_be_listed():
    with Old() as old:
        old.subscribe("ann")
        [pending] = old.pending_timers()
        assert pending == (1, "expire", 1, ("ann",), pytest.approx(old.now + HOUR), False)


@pytest.mark.parametrize("kind", [WithoutExpire, WithOtherParameters])
def test_a_timer_waits_for_a_release_that_can_run_it(kind):
    old = Old()
    old.subscribe("ann")
    with upgraded(old, kind) as unable:
        leap(unable, 2 * HOUR)
        assert (calls(unable), unable.timer_failures) == ([("expire", 1, ("ann",))], 0)

    with upgraded(unable, Old) as able:
        leap(able, 2)
        assert (list(able.runs), calls(able)) == (["ann"], [])


def test_a_configured_version_limit_is_kept(cluster):
    addresses = cluster.addresses(1)
    with open_shop(cluster, Old, 1, addresses) as old:
        old.price("a", 1, timeout=SECONDS)
    limited = open_shop(cluster, Migrated, 1, addresses, version_limit=2)
    until(lambda: limited.cents, "the first migration")
    limited.price("a", 2, timeout=SECONDS)
    assert limited.node.status().version == 2


# ---- Migrations ----


def test_migrations_run_once(cluster):
    addresses = cluster.addresses(3)
    shops = open_shops(cluster, Old, addresses)
    shops[1].price("a", 1.5, timeout=SECONDS)
    shops[1].sweep()
    for id in addresses:
        shops[id].close()
        shops[id] = open_shop(cluster, Migrated, id, addresses)

    until(
        lambda: all(len(shop.runs) == 3 for shop in shops.values()), "both migrations", despite=raft_engine.SchemaError
    )
    shops[1].close()
    shops[1] = open_shop(cluster, Migrated, 1, addresses)
    for shop in shops.values():
        assert (dict(shop.cents), calls(shop)) == ({"a": 150}, [("sweep", 2, (5,))])
        assert list(shop.runs) == list(shops[2].runs)
    until(lambda: len({snapshot_of(shop) for shop in shops.values()}) == 1, "identical states")


def test_a_delay_in_a_migration_counts_from_the_upgrade():
    old = Old()
    old.sweep()
    with upgraded(old, Migrated) as new:
        leap(new, HOUR - 1)
        assert new.runs[-1] == "migration 3"
        leap(new, HOUR + 1)
        assert new.runs[-1] == "sweep 2"


def test_a_new_group_does_not_run_migrations(cluster):
    shop = open_shop(cluster, Migrated, 1, cluster.addresses(1))
    shop.price("a", 1, timeout=SECONDS)
    assert (shop.node.status().version, list(shop.runs)) == (3, [])


def test_replay_runs_pending_migrations_and_a_failed_one_can_be_corrected(cluster):
    addresses, directory = cluster.addresses(1), cluster.directory / "1"
    with open_shop(cluster, Old, 1, addresses) as old:
        old.price("a", 1.5, timeout=SECONDS)

    assert dict(testing.replay(directory, Migrated).cents) == {"a": 150}
    with pytest.raises(raft_engine.SchemaError, match="ZeroDivisionError: a mistake"):
        testing.replay(directory, Broken)

    for kind in (Broken, Old):
        with open_shop(cluster, kind, 1, addresses) as shop:
            assert (shop.prices, shop.group_version, shop.node.status().version) == ({"a": 1.5}, 1, 1)
    assert dict(open_shop(cluster, Migrated, 1, addresses).cents) == {"a": 150}


def test_invalid_migrations_are_rejected():
    with pytest.raises(TypeError, match="would never run"):
        migration(version=1)(lambda self: None)
    with pytest.raises(TypeError, match="must be a plain method"):
        migration(version=2)(lambda self, old, extra: None)
    with pytest.raises(TypeError, match="two migrations to version 2"):
        type("Twice", (Migrated,), {"_again": migration(version=2)(lambda self: None)})()


# ---- Retired fields ----


class Retiring(Old):
    cents: Dict[str, int]

    @command(version=2)
    def price(self, sku: str, price: float) -> None:
        self.cents[sku] = round(price * 100)

    @price.earlier(version=1)
    def _price_1(self, sku: str, price: float) -> None:
        self.runs.append(f"price 1 in version {self.group_version}")
        self.prices[sku] = price

    @migration(version=2, retires=["prices"])
    def _convert_to_cents(self) -> None:
        self.cents.update((sku, round(price * 100)) for sku, price in self.prices.items())
        self.prices.clear()


def test_a_field_can_be_written_until_its_migration_retires_it(cluster):
    addresses = cluster.addresses(1)
    open_shop(cluster, Old, 1, addresses).close()
    settings = {"version_limit": 1, "client_listen": "127.0.0.1:0"}
    member = cluster.enter_context(
        raft_engine.open(Retiring, raft_engine.Config("shop", 1, cluster.directory / "1", addresses, settings=settings))
    )
    server = member.node.server
    old_client = cluster.enter_context(raft_engine.connect(Old, [server.status().client_listen], cluster="shop"))
    old_client.price("a", 1.5, timeout=SECONDS)

    server.set({"version_limit": "off"})
    until(lambda: member.group_version == 2, "the upgrade")
    with pytest.raises(RuntimeError, match="version 1 of command price changed `prices`, which migration _convert"):
        old_client.price("a", 2.5, timeout=SECONDS)
    member.price("b", 3, timeout=SECONDS)

    assert (dict(member.prices), dict(member.cents)) == ({}, {"a": 150, "b": 300})
    assert list(member.runs) == ["price 1 in version 1"]


@pytest.mark.parametrize(("limit", "version"), [(1, 1), ("off", 2)])
def test_a_new_group_reports_its_version_before_the_first_command(cluster, limit, version):
    class Reporting(Retiring):
        @raft_engine.query
        def version(self) -> int:
            return self.group_version

    config = raft_engine.Config(
        "shop", 1, cluster.directory / "1", cluster.addresses(1), settings={"version_limit": limit}
    )
    with raft_engine.open(Reporting, config) as member:
        assert member.group_version <= version
        assert member.version(timeout=SECONDS) == version


def test_a_timer_that_writes_to_a_retired_field_is_counted_as_failed():
    class Sweeping(Old):
        @migration(version=2, retires=["runs"])
        def _drop_the_runs(self) -> None: ...

    old = Old()
    old.subscribe("ann")
    with upgraded(old, Sweeping) as new:
        leap(new, 2 * HOUR)
        assert (list(new.runs), new.timer_failures) == ([], 1)


def test_a_field_is_retired_even_if_the_migration_never_ran():
    class Counting(Replicated):
        total: int = 0

        @command
        def add(self) -> None:
            self.total += 1

        @migration(version=2, retires=["total"])
        def _drop_the_total(self) -> None: ...

    with pytest.raises(RuntimeError, match="changed `total`"):
        Counting().add()


@pytest.mark.parametrize(
    ("retires", "message"),
    [
        (["price"], "`price` is not a field"),
        ("prices", "a list of field names"),
        (["nightly"], "a lock or an election"),
    ],
)
def test_only_a_data_field_can_be_retired(retires, message):
    with pytest.raises(TypeError, match=message):

        class Mistaken(Old):
            nightly: raft_engine.Lock

            @migration(version=2, retires=retires)
            def _convert(self) -> None: ...

        Mistaken()
