"""Deploys and rolls back risky releases on three members under load (`make campaign-deployments`).

No member may stop. Afterward, the group must be healthy, its replicas must be equal, and they must contain every
acknowledged order.
"""

from __future__ import annotations

import contextlib
import signal
from typing import Any

import pytest
import shop_releases as releases
from cluster import SECONDS, Cluster, until
from fleet import DIVERGED_EVENT, IDS, POLL_SECONDS, Fleet, Load
from raft_engine import NotAppliedError, RaftError, Rejected, Replicated, UnknownOutcomeError
from shop_releases import Shop

CANARY = 3
PRODUCTS = frozenset(f"product {number}" for number in range(20))


class Production(Fleet):
    """A healthy group that runs `Shop` and receives a steady stream of orders."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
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

    def lead_with(self, release: type[Replicated]) -> None:
        self.roll_out(release, (CANARY,))
        self.make_leader(CANARY)
        self.wait_for_orders()

    def verify(self, release: type[Replicated] = Shop) -> Any:
        """Assert that the group has recovered without losing an acknowledged order, and return its state."""
        self.wait_until_healthy()
        self.wait_for_orders()
        self.load.stop()

        shop = self.final_state(release)
        counts = {key: order.count for key, order in shop.orders.items()}
        assert self.acknowledged.items() <= counts.items()
        assert shop.sold.value == sum(counts.values()), "an order was applied twice"
        assert not self.has_logged(DIVERGED_EVENT)
        return shop


@pytest.fixture
def production(cluster):
    return Production(cluster)


def test_an_edit_does_not_change_history_after_sigkill(production):
    production.order(production.client, "wholesale", 500)
    for member in production.members.values():
        member.end(signal.SIGKILL)
    for id in IDS:
        production.start(id, releases.LimitsOrders)

    with pytest.raises(Rejected, match="at most 100"):
        production.client.order("another", 500, timeout=SECONDS)
    assert production.verify(releases.LimitsOrders).orders["wholesale"].count == 500


def test_a_command_runs_the_code_of_the_leader_and_survives_the_rollback(production):
    production.lead_with(releases.RestocksDozens)
    production.client.restock(1, timeout=SECONDS)
    production.roll_out(Shop, (CANARY,))
    production.client.restock(1, timeout=SECONDS)
    assert production.verify().stock == 13


@pytest.mark.parametrize(
    "release", [releases.ReadsTheClock, releases.UsesRandom, releases.IteratesOverASet, releases.AddsAnAttribute]
)
def test_a_release_is_harmless(production, release):
    production.roll_out(release)
    production.client.shelve(PRODUCTS, timeout=SECONDS)
    production.wait_for_automatic_check()
    production.roll_out(Shop)
    assert set(production.verify().shelves) == PRODUCTS


@pytest.mark.parametrize(
    ("release", "error"), [(releases.NeedsAMissingFile, FileNotFoundError), (releases.RemovesRestock, NotAppliedError)]
)
def test_a_call_that_fails_on_the_canary_has_no_effect(production, release, error):
    production.lead_with(release)
    with pytest.raises(error):
        production.client.restock(7, timeout=SECONDS)
    production.roll_out(Shop, (CANARY,))
    assert production.verify().stock == 0


def test_a_timer_outlasts_a_release_without_its_command(production):
    production.roll_out(releases.RemovesRestock, (CANARY,))
    production.make_leader(1)
    production.client.restock_later(3, 7, timeout=SECONDS)
    production.make_leader(CANARY)
    until(lambda: production.has_logged("a timer for restock, which stays pending"), "the report")

    production.roll_out(Shop, (CANARY,))
    until(lambda: production.client.in_stock(timeout=SECONDS) == 7, "the timer", interval=POLL_SECONDS)
    assert production.verify().stock == 7


def test_a_retyped_field_does_not_start(production):
    production.client.restock(7, timeout=SECONDS)
    production.wait_for_automatic_check()
    assert "changes the type of `stock`" in until(
        production.restart(CANARY, releases.RetypesTheStock).error, "an error"
    )

    production.restart(CANARY, Shop)
    assert production.verify().stock == 7


def test_a_failing_timer_is_logged_and_counted(production):
    production.roll_out(releases.HasAFailingTimer)
    client = production.cluster.enter_context(production.connect(releases.HasAFailingTimer))
    client.audit_later(timeout=SECONDS)
    until(lambda: 'raft_timer_failures_total{group="1"} 1\n' in production.http_get(1, "/metrics"), "the metric")
    assert production.has_logged("ERROR a timer for audit failed")

    production.roll_out(releases.FixesTheTimer)
    client.audit_later(timeout=SECONDS)
    production.wait_for_automatic_check()
    shop = production.verify(releases.FixesTheTimer)
    assert (list(shop.shelves), shop.timer_failures) == (["audited"], 1)


def test_a_failing_migration_can_be_rolled_back_and_corrected(production):
    production.roll_out(releases.HasAFailingMigration)
    until(lambda: production.has_logged("a migration has failed and changed nothing"), "the report")
    until(lambda: 'raft_release_unusable{group="1"} 1\n' in production.http_get(1, "/metrics"), "the metric")
    production.wait_for_orders()

    production.roll_out(Shop)
    production.roll_out(releases.FixesTheMigration)
    until(lambda: all(status.version == 2 for status in production.statuses()), "the upgrade", interval=POLL_SECONDS)
    assert list(production.verify(releases.FixesTheMigration).shelves) == ["migrated"]
