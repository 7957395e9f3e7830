"""Reads of fields outside commands."""

import asyncio
import threading

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import STALE, Config
from support import SETTINGS, started

from .test_replicated import Shop, open_shop, open_shops


@pytest.fixture
def shop(cluster):
    shop = open_shop(cluster, Shop, 1, cluster.addresses(1))
    shop.deliver("a", 1, timeout=SECONDS)
    return shop


@pytest.fixture
def barriers(shop, monkeypatch):
    """The read barriers of `shop`."""
    calls, read_barrier = [], shop.node.read_barrier
    monkeypatch.setattr(shop.node, "read_barrier", lambda *arguments: calls.append(read_barrier(*arguments)))
    return calls


def test_a_follower_reads_every_acknowledged_write(cluster):
    shops = open_shops(cluster, Shop, cluster.addresses(3))
    leader = shops.pop(shops[1].node.wait_for_leader(SECONDS))
    for count in range(1, 101):
        leader.deliver("a", 1, timeout=SECONDS)
        assert [shop.stock["a"] for shop in shops.values()] == [count, count]


def test_a_read_outlasts_a_failover_and_fails_without_a_quorum(cluster):
    shops = open_shops(cluster, Shop, cluster.addresses(3))
    shops[1].deliver("a", 1, timeout=SECONDS)
    shops.pop(shops[1].node.wait_for_leader(SECONDS)).close()
    first, second = shops.values()
    assert first.stock["a"] == 1

    second.close()
    with pytest.raises(raft_engine.RequestError, match="no connection"):
        first.stock["a"]
    with first.frozen(STALE):
        assert first.stock["a"] == 1


def test_a_loop_or_a_block_needs_one_barrier(shop, barriers):
    for number in range(100):
        shop.deliver(str(number), 1)
    assert sum(count for count in shop.stock.values()) == 101
    assert shop.stock.keys() >= {"1", "2", "3"}
    with shop.frozen():
        assert sum(shop.stock[sku] for sku in shop.stock) + shop.sold == 101
    assert len(barriers) == 3


def test_a_frozen_block_does_not_hold_up_commands_or_affect_other_threads(shop):
    with shop.frozen():
        assert shop.deliver("a", 1, timeout=SECONDS) == 2
        assert shop.stock["a"] == 1
        assert started(lambda: shop.stock["a"]).result(SECONDS) == 2
    assert shop.stock["a"] == 2


async def test_each_task_has_its_own_frozen_block(shop, barriers):
    has_ended = asyncio.Event()

    async def read_later():
        await has_ended.wait()
        async with shop.aio.frozen():
            return shop.stock["a"]

    async with shop.aio.frozen():
        outliving = asyncio.create_task(read_later())
        await shop.deliver.aio("a", 1)
        assert shop.stock["a"] == 1
    has_ended.set()
    assert await outliving == 2
    assert not barriers, "the event loop was blocked"
    assert shop.stock["a"] == 2


def test_a_read_does_not_wait_for_a_running_command_if_it_may_be_stale(cluster):
    is_running, may_end = threading.Event(), threading.Event()

    class Slow(Shop):
        @raft_engine.command
        def linger(self) -> None:
            self.sold = 1
            is_running.set()
            may_end.wait(SECONDS)

    config = Config("shop", 1, cluster.directory / "1", cluster.addresses(1), settings=SETTINGS)
    with raft_engine.open(Slow, config, consistency=STALE) as shop:
        call = started(shop.linger)
        assert is_running.wait(SECONDS) and shop.sold == 0
        may_end.set()
        call.result(SECONDS)
    assert shop.sold == 1


def test_a_nested_block_gets_the_level_that_it_asks_for(shop):
    with shop.frozen(STALE):
        before = shop.stock.get("nested")
        shop.deliver("nested", 1, timeout=SECONDS)
        with shop.frozen():
            assert shop.stock.get("nested") == before
        with shop.frozen(raft_engine.LINEARIZABLE):
            assert shop.stock.get("nested") == 1


def test_only_stale_reads_work_after_close(shop):
    shop.close()
    with pytest.raises(raft_engine.ClosedError):
        shop.stock["a"]
    with shop.frozen(STALE):
        assert shop.stock["a"] == 1
    assert "{'a': 1}" in repr(shop)


def test_a_member_with_a_new_disk_does_not_read_an_empty_state(cluster):
    addresses = cluster.addresses(2)
    first = open_shop(cluster, Shop, 1, {1: addresses[1]})
    first.deliver("a", 1, timeout=SECONDS)
    config = Config("shop", 2, cluster.directory / "2", listen=addresses[2], join=[addresses[1]], settings=SETTINGS)
    second = cluster.enter_context(raft_engine.open(Shop, config))

    with pytest.raises(raft_engine.RequestError), second.frozen(timeout=0.1):
        pass
    first.node.change_members([raft_engine.AddMember(2, addresses[2])])
    assert until(lambda: [second.stock.get("a")], "the member to serve", despite=raft_engine.RequestError) == [1]
