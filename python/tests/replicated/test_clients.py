"""Tests `connect`, `@query` and `serve`, which expose replicated objects to non-member processes."""

from __future__ import annotations

import asyncio
import shutil
import signal
import sys

import msgspec
import pytest
import raft_engine
from cluster import SECONDS, Process, until
from raft_engine import Dict, Lock, Queue, Rejected, Replicated, command, query
from raft_engine.operator import Operator
from support import SETTINGS, in_child, started


class Shop(Replicated):
    stock: Dict[str, int]
    jobs: Queue[tuple[str, int]]
    nightly: Lock

    @command
    def deliver(self, sku: str, count: int) -> int:
        self.stock[sku] = self.left(sku) + count
        return self.stock[sku]

    @command
    def share(self, sku: str, people: int) -> int:
        return self.stock[sku] // people

    @command
    def order(self, sku: str) -> str:
        self.jobs.put((sku, 1))
        return self.client_name or "member"

    @query
    def left(self, sku: str) -> int:
        return self.stock.get(sku, 0)

    @query
    def only(self, name: str) -> dict[str, int]:
        if self.client_name != name:
            raise Rejected("not for you", 403)
        return dict(self.stock)

    @query
    def steal(self) -> None:
        self.stock.clear()

    @query(waits=True)
    def arrived(self, sku: str) -> int:
        ASKED.append(sku)
        return self.stock[sku] if sku in self.stock else self.stock.wait_for_change(sku)


class NewShop(Shop):
    @command(version=2)
    def deliver(self, sku: str, count: int, note: str = "") -> int:
        return -1

    @deliver.earlier(version=1)
    def _deliver_1(self, sku: str, count: int) -> int:
        return 0


ASKED: list[str] = []


def open_member(cluster, kind=Shop, port="127.0.0.1:0"):
    settings = {**SETTINGS, "client_listen": port}
    config = raft_engine.Config(
        "shop", 1, cluster.directory / "1", {1: "127.0.0.1:1"}, "127.0.0.1:0", settings=settings
    )
    return cluster.enter_context(raft_engine.open(kind, config))


def connect(cluster, member, kind=Shop):
    address = member.node.server.status().client_listen
    return cluster.enter_context(raft_engine.connect(kind, [address], cluster="shop", settings={"name": "web"}))


@pytest.fixture(params=["client", "member", "memory"])
def shop(request, cluster):
    ASKED.clear()
    if request.param == "memory":
        return Shop()
    member = open_member(cluster)
    return member if request.param == "member" else connect(cluster, member)


def test_commands_and_queries_are_the_same_everywhere(shop):
    assert [shop.deliver("a", 2, timeout=SECONDS), shop.deliver("a", count=3), shop.left("a"), shop.left("b")] == [
        2,
        5,
        5,
        0,
    ]

    with pytest.raises(Rejected) as rejected:
        shop.only("boss")
    assert (rejected.value.reason, rejected.value.rejection_code) == ("not for you", 403)
    for call in (lambda: shop.left(7), lambda: shop.deliver("a", "many")):
        with pytest.raises(TypeError):
            call()
    with pytest.raises(raft_engine.RaftError, match="only in a command"):
        shop.steal()


def test_a_query_waits_for_its_key(shop):
    shop.deliver("c", 1, timeout=SECONDS)  # A new group answers no query until it has recorded the release.
    wait = started(lambda: shop.arrived("a", timeout=SECONDS))
    until(lambda: ASKED, "the query to wait")
    with pytest.raises(raft_engine.AbortedError):
        shop.arrived("b", timeout=0.05)
    shop.deliver("a", 4)
    assert wait.result(SECONDS) == 4


def test_each_queue_item_goes_to_one_waiting_caller(shop):
    takers = [started(lambda: shop.jobs.get(timeout=SECONDS)) for _ in range(4)]
    for sku in "abcd":
        shop.order(sku)
    assert sorted(taker.result(SECONDS) for taker in takers) == [(sku, 1) for sku in "abcd"]
    with pytest.raises(raft_engine.AbortedError):
        shop.jobs.get(timeout=0.05)


async def test_tasks_keep_their_order(shop):
    job = asyncio.ensure_future(shop.jobs.get_async(timeout=SECONDS))
    assert await asyncio.gather(*(shop.deliver.aio("a", 1, timeout=SECONDS) for _ in range(100))) == list(range(1, 101))
    await shop.order.aio("a")
    assert [await shop.left.aio("a"), await shop.arrived.aio("a"), await job] == [100, 100, ("a", 1)]


def test_waiters_do_not_write_or_wake_for_other_keys(cluster):
    member = open_member(cluster)
    client = connect(cluster, member)
    ASKED.clear()

    with member.nightly.hold(ttl=5 * SECONDS) as first:
        waits = [
            started(lambda: client.jobs.get(timeout=SECONDS)),
            started(lambda: client.arrived("a", timeout=SECONDS)),
        ]
        lock = started(lambda: cluster.enter_context(client.nightly.hold(timeout=SECONDS)))
        until(lambda: ASKED and client._core._habits["nightly.acquire"].streak == 0, "all callers to wait")

        before = member.node.read_barrier()
        member.deliver("b", 1)
        assert client.left("b") == 1 and ASKED == ["a"] and member.node.read_barrier() == before + 1
    assert lock.result(SECONDS) > first and not any(wait.done() for wait in waits)


def test_a_client_has_a_name_and_no_state(cluster):
    member = open_member(cluster)
    client = connect(cluster, member)
    assert [client.order("a"), member.order("a"), client.only("web")] == ["web", "member", {}]
    for read in (lambda: client.stock["a"], lambda: len(client.jobs), client.stock.watch, lambda: client.now):
        with pytest.raises(raft_engine.RaftError, match="@query"):
            read()
    in_child(lambda: client.deliver("a", 1, timeout=SECONDS))
    assert client.left("a") == 1


def test_a_forked_child_does_not_release_the_lock_of_its_parent(cluster):
    client = connect(cluster, open_member(cluster))
    hold = client.nightly.hold(SECONDS)
    with hold:
        in_child(lambda: hold.__exit__(None, None, None))
        with pytest.raises(raft_engine.LockTimeoutError), client.nightly.hold(timeout=0):
            pass


def test_a_command_times_out_without_members(cluster, monkeypatch):
    monkeypatch.setattr(raft_engine.Client, "wait", lambda *_, **__: pytest.fail("wait() would add a second"))
    with raft_engine.connect(Shop, [cluster.address()]) as shop, pytest.raises(raft_engine.RequestError):
        shop.deliver("a", 1, timeout=0.1)


def test_malformed_client_commands_do_not_stop_the_group(cluster):
    member = open_member(cluster)
    client = connect(cluster, member)
    client.deliver("a", 6)
    with pytest.raises(ZeroDivisionError):
        client.share("a", 0)

    raw = cluster.enter_context(raft_engine.Client("shop", [member.node.server.status().client_listen]))
    hostile = [
        ("sell", 1, []),
        ("deliver", 2, ["a", 1]),
        ("deliver", 1, [1]),
        ("deliver", 1, 7),
        (".use", 1, [{"deliver": 9}]),
        ("left", 0, ["a"]),
    ]

    for data in (b"", b"\xc1", b"\x91" * 10_000, b"\x93\xa1\xff\x01\x90", *map(msgspec.msgpack.encode, hostile)):
        with pytest.raises(Rejected):
            raw.propose(data, SECONDS)
    for ttl in (float("inf"), float("nan"), -1.0):
        with pytest.raises(Rejected, match="ttl must be positive"):
            raw.propose(msgspec.msgpack.encode(("nightly.take", 1, [1, ttl, ""])), SECONDS)
    assert client.share("a", 2) == 3


async def test_a_64_bit_overflow_does_not_stop_a_member(cluster):
    client = connect(cluster, open_member(cluster))
    results = await asyncio.gather(
        *(client.deliver.aio("a", 2**63, timeout=SECONDS) for _ in range(4)), return_exceptions=True
    )
    assert results[0] == 2**63 and all(isinstance(result, Rejected) for result in results[1:])


def recover(directory):
    [group] = raft_engine.recover.inspect(directory).groups
    last = group.last_term, group.last_index
    raft_engine.recover.recover(directory, cluster="shop", server=1, group=1, last=last, accept_replayed_state=True)


def test_a_client_uses_the_version_that_the_members_accept(cluster):
    port = cluster.address()
    member = open_member(cluster, port=port)
    old, new = connect(cluster, member), connect(cluster, member, NewShop)
    assert [old.deliver("a", 1), new.deliver("a", 1)] == [1, 2]
    with pytest.raises(raft_engine.AbortedError, match="version 2 of deliver is not enabled"):
        new.deliver("a", 1, "urgent", timeout=0.1)

    member.close()
    shutil.copytree(cluster.directory / "1", cluster.directory / "copy")
    member = open_member(cluster, NewShop, port)
    assert [new.deliver("a", 1, "waits for version 2", timeout=SECONDS), old.deliver("a", 1)] == [-1, 0]

    # Replace the group with one that has a lower version.
    member.close()
    shutil.rmtree(cluster.directory / "1")
    recover((cluster.directory / "copy").rename(cluster.directory / "1"))
    open_member(cluster, port=port)
    assert until(lambda: new.left("a") == 2 and new.deliver("a", 5, timeout=SECONDS), "the recovered group") == 7


class ClosingShop(Shop):
    @command(version=2)
    def deliver(self, sku: str, count: int, note: str = "") -> int:
        return -1

    @deliver.earlier(version=1, allow_clients=False)
    def _deliver_1(self, sku: str, count: int) -> int:
        return 0

    @command(allow_clients=False)
    def order(self, sku: str) -> str:
        return "member"


def test_a_command_that_is_closed_to_clients_stays_out_of_the_log(cluster):
    member = open_member(cluster, ClosingShop)
    old, new = connect(cluster, member), connect(cluster, member, ClosingShop)
    assert [new.deliver("a", 1, timeout=SECONDS), member.order("a", timeout=SECONDS)] == [-1, "member"]

    with pytest.raises(Rejected, match="do not accept version 1 of command deliver from clients"):
        old.deliver("a", 1, timeout=SECONDS)
    with pytest.raises(Rejected, match="do not accept version 1 of command order from clients"):
        new.order("a", timeout=SECONDS)

    class Removed(Shop):
        @command(version=2)
        def deliver(self, sku: str, count: int, note: str = "") -> int:
            return -1

        @command
        def order(self, sku: str) -> str:
            return "member"

    member.close()
    assert open_member(cluster, Removed).deliver("a", 1, timeout=SECONDS) == -1


def test_closing_a_command_to_clients_includes_its_earlier_versions(cluster):
    class Closed(Shop):
        @command(version=2, allow_clients=False)
        def order(self, sku: str, count: int) -> None: ...

        @order.earlier(version=1)
        def _order_1(self, sku: str) -> None: ...

    with pytest.raises(Rejected, match="do not accept version 1 of command order from clients"):
        connect(cluster, open_member(cluster, Closed)).order("a", timeout=SECONDS)


def test_serve_runs_a_member_until_a_signal(cluster):
    (cluster.directory / "shop.py").write_text(
        f"import sys\nsys.path[:0] = {sys.path!r}\nfrom {__name__} import Shop\n"
    )
    members, port = cluster.address(), cluster.address()
    command = [sys.executable, "-m", "raft_engine", "serve", "shop:Shop", "--members", members, "--client-listen", port]
    command += ["--data-dir", "data", "--set", "max_sessions=9"]

    with raft_engine.connect(Shop, [port]) as shop:
        for total in (1, 2):
            member = Process(cluster, f"member-{total}", *command, "--set", "segment_bytes=1048576", talks=True)
            assert member.line() == f"member 1 of shop is listening for clients on {port}"
            assert shop.deliver("a", 1, timeout=SECONDS) == total
            assert Operator(members, cluster="shop").group_status().settings.max_sessions == 9
            member.send_signal(signal.SIGTERM)
            assert member.wait(SECONDS) == 0


def test_a_query_chooses_its_consistency(cluster):
    class Stock(Shop):
        @query(consistency=raft_engine.STALE)
        def recent(self, sku: str) -> int:
            return self.left(sku)

    members = {id: cluster.address() for id in (1, 2)}
    configs = [
        raft_engine.Config("shop", id, cluster.directory / str(id), members, settings=SETTINGS) for id in members
    ]
    first, second = (cluster.enter_context(raft_engine.open(Stock, config)) for config in configs)
    first.deliver("a", 1, timeout=SECONDS)
    second.close()

    # Without a majority, only a stale query can be answered.
    with pytest.raises(raft_engine.RequestError):
        first.left("a", timeout=0.1)
    assert first.recent("a", timeout=SECONDS) == asyncio.run(first.recent.aio("a", timeout=SECONDS)) == 1
    with pytest.raises(TypeError, match="LINEARIZABLE, LEASE or STALE"):
        query(consistency=raft_engine.at_least(1))
