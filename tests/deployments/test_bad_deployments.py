"""Deploys faulty releases to three members under load (`make campaign-deployments`).

Each mistake must be harmless, or be reported within five seconds of taking effect. The test then does what the report
says. Afterward, the group must be healthy, its replicas must be equal, and they must contain every acknowledged order.
"""

from __future__ import annotations

import contextlib
import signal
import textwrap
import time
from collections.abc import Callable
from typing import Any

import pytest
import shop_releases as releases
from cluster import SECONDS, Cluster, until
from fleet import DIVERGED_EVENT, IDS, POLL_SECONDS, Fleet, Load
from raft_engine import ApplicationError, RaftError, Replicated, UnknownOutcomeError
from shop_releases import Shop

REPORT_SECONDS = 5
CANARY = 3
PRODUCTS = frozenset(f"product {number}" for number in range(20))
ROLL_BACK = "Restart this server with the code that originally ran these commands"


class Production(Fleet):
    """A healthy group that runs `Shop` and receives a steady stream of orders."""

    def __init__(self, cluster: Cluster, scenario: str) -> None:
        super().__init__(cluster)
        self.scenario = scenario
        self.acknowledged: dict[str, int] = {}
        for id in IDS:
            self.start(id, Shop)
        for id in IDS:
            self.wait_until_ready(id)

        self.client = cluster.enter_context(self.connect(Shop))
        self.load = Load(self, Shop, self.order)
        self.wait_for_orders()

    def order(self, client: Any, key: str, count: int = 1) -> None:
        with contextlib.suppress(UnknownOutcomeError):
            client.order(key, count, timeout=SECONDS)
            self.acknowledged[key] = count

    def wait_for_orders(self) -> None:
        goal = len(self.acknowledged) + 10
        until(lambda: self.load.assert_running() or len(self.acknowledged) >= goal, "more orders")

    def make_leader(self, id: int) -> None:
        def leads() -> bool:
            operator = self.operator(id)
            return operator.group_status().leader == id or operator.transfer_leadership(id) == id

        until(leads, f"member {id} to lead", interval=POLL_SECONDS, despite=RaftError)

    def report(self, find: Callable[[], str | None], since: float | None = None) -> str:
        """Wait for `find` to return a report, and assert that it arrived in time.

        The delay is measured from `since`, or else from the first time that faulty code ran.
        """
        report = until(find, "the mistake to be reported", interval=0.05)
        now = time.time()
        delay = now - (since or (self.cluster.directory / releases.EFFECT_FILE).stat().st_mtime)
        print(f"\n{self.scenario}: reported after {delay:.2f} s\n    {textwrap.shorten(report, 500)}")
        assert delay <= REPORT_SECONDS
        return report

    def any_error(self) -> str | None:
        return next(filter(None, (member.error() for member in self.members.values())), None)

    def split_report(self) -> str | None:
        if not self.has_logged(DIVERGED_EVENT):
            return None
        status = self.raftctl("status")
        return status.stdout.partition("PROBLEM: ")[2] if status.returncode == 1 else None

    def verify(self, release: type[Replicated] = Shop) -> Any:
        """Assert that the group has recovered without losing an acknowledged order, and return its state."""
        self.wait_until_healthy()
        self.wait_for_orders()
        self.load.stop()

        shop = self.final_state(release)
        counts = {key: order.count for key, order in shop.orders.items()}
        assert self.acknowledged.items() <= counts.items()
        assert shop.sold.value == sum(counts.values()), "an order was applied twice"
        return shop


@pytest.fixture
def production(cluster, request):
    return Production(cluster, request.node.name)


# ---- Edits without a new version ----


def test_an_unversioned_edit_does_not_change_history_after_clean_restarts(production):
    production.order(production.client, "wholesale", 500)
    # A member that had not applied the order before its restart would run it with the edit, and stop.
    production.wait_for_automatic_check()
    production.roll_out(releases.LimitsOrders)

    assert production.verify(releases.LimitsOrders).orders["wholesale"].count == 500
    assert not production.has_logged(DIVERGED_EVENT)
    print(f"\n{production.scenario}: harmless")


def test_an_unversioned_edit_stops_the_canary(production):
    production.roll_out(releases.LimitsOrders, (CANARY,))
    production.make_leader(1)
    production.order(production.client, "wholesale", 500)
    assert ROLL_BACK in production.report(production.members[CANARY].error)

    production.wait_for_orders()
    production.restart(CANARY, Shop)
    assert production.verify().orders["wholesale"].count == 500


def test_an_unversioned_edit_stops_the_replay_after_sigkill(production):
    production.order(production.client, "wholesale", 500)
    production.wait_for_automatic_check()
    for member in production.members.values():
        member.end(signal.SIGKILL)

    for id in IDS:
        production.start(id, releases.LimitsOrders)
    assert ROLL_BACK in production.report(production.any_error)

    # Once two members have stopped, the third may be unable to learn that the check result is committed.
    until(lambda: sum(member.poll() == 1 for member in production.members.values()) >= 2, "a majority to stop")
    for id in IDS:
        production.members[id].end(signal.SIGTERM)
    for id in IDS:
        production.start(id, Shop)
    assert production.verify().orders["wholesale"].count == 500


def test_an_unversioned_edit_on_the_majority_stops_the_other_member(production):
    production.roll_out(releases.RestocksDozens, (1, 2))
    production.client.restock(1, timeout=SECONDS)
    assert "on_divergence=resync" in production.report(production.members[3].error)

    # The release is withdrawn, so member 3 cannot reproduce the majority's state by replaying its log.
    production.restart(3, Shop, "on_divergence=resync")
    production.wait_until_healthy()
    production.roll_out(Shop)
    assert production.verify().stock == 12


# ---- Nondeterminism ----


def test_reading_the_clock_stops_the_canary(production):
    assert ROLL_BACK in production.report(production.restart(CANARY, releases.ReadsTheClock).error)

    production.wait_for_orders()
    production.restart(CANARY, Shop)
    production.verify()


def test_the_random_module_stops_the_canary(production):
    production.roll_out(releases.UsesRandom, (CANARY,))
    production.client.shelve(PRODUCTS, timeout=SECONDS)
    assert ROLL_BACK in production.report(production.members[CANARY].error)

    production.restart(CANARY, Shop)
    assert list(production.verify().shelves) == sorted(PRODUCTS)


@pytest.mark.parametrize("release", [releases.IteratesOverASet, releases.UsesRandom])
def test_nondeterminism_on_every_member_is_reported_as_a_split(production, release):
    production.roll_out(release)
    production.client.shelve(PRODUCTS, timeout=SECONDS)
    assert "check-consistency --keep ID" in production.report(production.split_report)

    production.wait_for_orders()
    production.members[2].end(signal.SIGTERM)
    chosen = list(production.read_directory(2, Shop).shelves)
    production.roll_out(Shop, (2, 1, 3))
    assert "no state has a majority" in production.split_report()

    kept = production.raftctl("check-consistency", "--keep", 2)
    assert kept.returncode == 0, kept.stdout
    assert list(production.verify().shelves) == chosen


def test_an_exception_on_the_canary_alone_stops_it_even_if_it_leads(production):
    production.roll_out(releases.NeedsAMissingFile, (CANARY,))
    production.make_leader(CANARY)
    with contextlib.suppress(ApplicationError):  # The outcome depends on which member responds.
        production.client.restock(7, timeout=SECONDS)
    assert ROLL_BACK in production.report(production.members[CANARY].error)
    assert "FileNotFoundError" in production.members[CANARY].log()

    production.wait_for_orders()
    production.restart(CANARY, Shop)
    assert production.verify().stock == 7


# ---- Code that cannot run the existing log or load the existing state ----


def test_a_removed_command_stops_the_canary(production):
    production.roll_out(releases.RemovesRestock, (CANARY,))
    production.make_leader(1)
    called = time.time()
    production.client.restock(7, timeout=SECONDS)
    error = production.report(production.members[CANARY].error, since=called)
    assert "command restock" in error and "restore it" in error

    production.restart(CANARY, Shop)
    assert production.verify().stock == 7


def test_a_renamed_command_with_a_pending_timer_does_not_start(production):
    production.client.restock_later(3600, 7, timeout=SECONDS)
    production.wait_for_automatic_check()
    canary = production.restart(CANARY, releases.RenamesRestock)
    error = production.report(canary.error, since=time.time())
    assert "command restock" in error and "Go back to the previous release" in error

    production.restart(CANARY, Shop)
    assert [timer.command for timer in production.verify().pending_timers()] == ["restock"]


def test_an_unmarked_new_attribute_does_not_start(production):
    production.wait_for_automatic_check()
    canary = production.restart(CANARY, releases.AddsAnUnmarkedAttribute)
    error = production.report(canary.error, since=time.time())
    assert "note" in error and "Since" in error

    production.restart(CANARY, Shop)
    production.verify()


# ---- Bugs that every member shares ----


def test_a_failing_timer_is_logged_and_counted(production):
    def logged_failure() -> str | None:
        lines = production.members[1].log().splitlines()
        return next((line for line in lines if "ERROR a timer for audit failed" in line), None)

    production.roll_out(releases.HasAFailingTimer)
    with production.connect(releases.HasAFailingTimer) as client:
        client.audit_later(timeout=SECONDS)
    production.report(logged_failure)
    assert 'raft_timer_failures_total{group="1"} 1\n' in production.http_get(1, "/metrics")
    production.wait_until_healthy()

    production.roll_out(releases.FixesTheTimer)
    until(lambda: all(status.version == 3 for status in production.statuses()), "the upgrade", interval=POLL_SECONDS)
    with production.connect(releases.FixesTheTimer) as client:
        client.audit_later(timeout=SECONDS)
    production.wait_for_automatic_check()

    shop = production.verify(releases.FixesTheTimer)
    assert (list(shop.shelves), shop.timer_failures) == (["audited"], 1)


def test_a_failing_migration_stops_the_group_until_it_is_corrected(production):
    production.roll_out(releases.HasAFailingMigration, (1, 2))
    production.restart(3, releases.HasAFailingMigration)
    assert "Correct the migration and try again" in production.report(production.any_error)

    for id in IDS:
        production.members[id].end(signal.SIGTERM)
    for id in IDS:
        production.start(id, releases.FixesTheMigration)
    assert list(production.verify(releases.FixesTheMigration).shelves) == ["migrated"]
