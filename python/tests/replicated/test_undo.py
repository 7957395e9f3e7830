"""Reading the data as it was before a mistake."""

import json
import subprocess
import sys

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import command, testing

from .test_releases import Cents, Prices
from .test_replicated import open_shop, open_shops


def revision_of(directory, call):
    arguments = [sys.executable, "-m", "raft_engine", "log", directory, "--decode", "python", "--json"]
    lines = subprocess.run(arguments, capture_output=True, check=True).stdout.splitlines()
    [revision] = [each["revision"] for each in map(json.loads, lines) if (each.get("decoded") or "").startswith(call)]
    return int(revision)


def test_replay_stops_before_a_revision_without_changing_the_directory(cluster, caplog):
    shops, directory = open_shops(cluster, Prices, cluster.addresses(3)), cluster.directory / "1"
    shops[1].price("a", 1, timeout=SECONDS)
    shops[1].price("mistake", 2, timeout=SECONDS)
    shops[1].node.snapshot(SECONDS)
    shops[1].close()

    caplog.clear()
    assert testing.replay(directory, Prices, before=revision_of(directory, 'price("mistake"')).prices == {"a": 1}
    assert "saved copies" not in caplog.text
    assert testing.replay(directory, Prices).prices == {"a": 1, "mistake": 2}
    with pytest.raises(raft_engine.RecoveryError, match="revision"):
        testing.replay(directory, Prices, before=1)


def test_a_timer_that_fired_after_the_revision_stays_pending(cluster):
    class Soon(Prices):
        @command
        def price_at_once(self) -> None:
            self.after(0, self.price, "a", 1)

    with open_shop(cluster, Soon, 1, cluster.addresses(1)) as shop:
        shop.price_at_once(timeout=SECONDS)
        until(lambda: shop.prices, "the timer")
        fired = shop.revision

    rewound = testing.replay(cluster.directory / "1", Soon, before=fired)
    assert (rewound.prices, len(rewound.pending_timers())) == ({}, 1)


def test_replay_returns_the_data_from_before_a_migration(cluster):
    addresses, directory = cluster.addresses(1), cluster.directory / "1"
    with open_shop(cluster, Prices, 1, addresses) as shop:
        shop.price("a", 1, timeout=SECONDS)
    with open_shop(cluster, Cents, 1, addresses) as shop:
        until(lambda: shop.node.status().version == 2, "the upgrade")
    assert testing.replay(directory, Prices, before=revision_of(directory, ".upgrade(")).prices == {"a": 1}
