"""Locks have one holder, who learns of a loss, whatever happens to its interpreter, its group or its data."""

import asyncio
import ctypes
import sys
import time

import pytest
import raft_engine
from cluster import SECONDS, Process, until
from raft_engine import Election, Lock, LockLostError, LockTimeoutError, Queue, Rejected, Replicated, command
from raft_engine.replicated import _leases
from raft_engine.testing import advance
from support import started

from .test_replicated import lead, open_shop, open_shops


class Works(Replicated):
    lock: Lock
    boss: Election
    jobs: Queue[int]

    @command
    def guarded(self, token: int) -> None:
        self.lock.check(token)

    @command
    def submit(self, job: int) -> None:
        self.jobs.put(job)

    @command
    def dawdle(self) -> None:
        time.sleep(0.01)


def serving(cluster, id, addresses, **settings):
    return open_shop(cluster, Works, id, addresses, client_listen="127.0.0.1:0", **settings)


def client_of(cluster, member):
    address = member.node.server.status().client_listen
    return cluster.enter_context(raft_engine.connect(Works, [address], cluster="shop"))


@pytest.fixture
def pair(cluster):
    works = open_shops(cluster, Works, cluster.addresses(2))
    works[1].submit(1, timeout=SECONDS)
    return works


async def test_an_async_block_is_canceled_when_its_lock_is_lost(pair):
    hold = pair[1].boss.lead("a", ttl=1)
    with pytest.raises(LockLostError):
        async with asyncio.timeout(SECONDS), hold:
            pair[2].close()
            await asyncio.Event().wait()
    assert not hold.is_held() and asyncio.current_task().cancelling() == 0


async def test_another_cancellation_is_not_mistaken_for_a_loss():
    async def hold(works, entered):
        async with works.lock.hold():
            entered.set()
            await asyncio.Event().wait()

    works, entered = Works(), asyncio.Event()
    task = asyncio.create_task(hold(works, entered))
    await entered.wait()
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled() and works.lock.holder is None


def test_a_holder_can_wait_for_the_loss_which_precedes_the_expiry(pair):
    hold = pair[1].lock.hold(ttl=1)
    assert not hold.is_held()
    with pytest.raises(LockLostError), hold as token:
        assert type(token) is int and 0 < hold.remaining() <= 0.9 and not hold.wait_lost(0)
        pair[2].close()
        assert hold.wait_lost(SECONDS) and asyncio.run(hold.wait_lost_async(0)) and hold.remaining() == 0


def test_a_stale_token_is_both_a_rejection_and_a_lost_lock(pair):
    with pair[1].lock.hold() as token:
        pair[2].guarded(token)
    for kind in (Rejected, LockLostError):
        with pytest.raises(kind, match="no longer held"):
            pair[2].guarded(token)


@pytest.mark.parametrize("holder", ["leader", "follower", "client"])
async def test_renewals_need_neither_the_event_loop_nor_the_gil(cluster, holder):
    addresses = cluster.addresses(2)
    members = [serving(cluster, id, addresses) for id in addresses]
    lead(*members)
    works = client_of(cluster, members[1]) if holder == "client" else members[holder == "follower"]

    hold = works.lock.hold(ttl=2)
    async with hold as token:
        # The callbacks for the acquisition need the GIL. A renewal shows that they have returned.
        ends_at = time.monotonic() + hold.remaining()
        until(lambda: time.monotonic() + hold.remaining() > ends_at + 0.1, "a renewal")
        ctypes.PyDLL(None).sleep(3)  # This is the fault. Unlike `time.sleep`, it keeps the GIL.
        assert hold.is_held()
        await works.guarded.aio(token)


@pytest.mark.parametrize("holder", ["leader", "follower", "client"])
def test_renewals_overtake_a_backlog_that_is_longer_than_the_ttl(cluster, holder):
    addresses = cluster.addresses(2)
    members = [serving(cluster, id, addresses) for id in addresses]
    lead(*members)
    works = client_of(cluster, members[1]) if holder == "client" else members[holder == "follower"]
    dawdle = members[0]._core.release.commands["dawdle"][0].encode((), {})

    hold = works.lock.hold(ttl=4)
    with hold as token:
        for number in range(60):  # Six seconds of work. Different timeouts keep it in separate entries.
            members[0].node.propose_many_submit([dawdle] * 10, timeout=3600 + number)
        works.guarded(token)
        assert hold.is_held()


async def test_renewals_overtake_commands_that_were_proposed_together(cluster):
    works = open_shop(cluster, Works, 1, cluster.addresses(1))
    async with works.lock.hold(ttl=4):
        await asyncio.gather(*(works.dawdle.aio(timeout=SECONDS) for _ in range(500)))


def test_a_block_that_ends_because_of_a_loss_raises_it_even_if_the_group_has_not_noticed():
    works = Works()
    works.submit(1)
    for held in (works.lock.hold(), works.jobs.claim()):
        with pytest.raises(LockLostError), held:
            works._core.holdings().holder.forget(held.token)
    assert (works.lock.holder, works.jobs) == (None, [1])


FORKER = """
import multiprocessing, sys, raft_engine
class Works(raft_engine.Replicated):
    lock: raft_engine.Lock
    jobs: raft_engine.Queue[int]
works = raft_engine.connect(Works, sys.argv[1:], cluster="shop")
hold = works.lock.hold(timeout=0)

def contend():
    try:
        with hold:
            print("acquired")
    except raft_engine.LockTimeoutError:
        print("refused")
    print(works.jobs.get(timeout=60))

context = multiprocessing.get_context("fork")
start = context.Event()
child = context.Process(target=lambda: (start.wait(), contend()))
child.start()
with hold:
    start.set()
    child.join()
"""


def test_a_forked_child_is_another_holder_and_ends_its_claims_at_exit(cluster):
    works = serving(cluster, 1, cluster.addresses(1))
    works.submit(7, timeout=SECONDS)
    address = works.node.server.status().client_listen
    forker = Process(cluster, "forker", sys.executable, "-c", FORKER, address, talks=True)
    assert (forker.line(), forker.line(), forker.wait(SECONDS)) == ("refused", "7", 0)
    assert not works.jobs.claimed()


def test_a_holder_in_a_loop_lets_another_process_in(cluster):
    addresses = cluster.addresses(2)
    leader, follower = (serving(cluster, id, addresses) for id in addresses)
    lead(leader, follower)

    def contend():
        with follower.lock.hold(timeout=SECONDS) as token:
            return token

    waiter = None
    while waiter is None or not waiter.done():
        with leader.lock.hold() as token:
            waiter = waiter or started(contend)
            leader.dawdle(), leader.dawdle(), leader.dawdle()
    assert 0 < waiter.result() != token


def raftctl(cluster, *words):
    assert Process(cluster, "raftctl", sys.executable, "-m", "raft_engine", *words).wait(SECONDS) == 0


@pytest.mark.parametrize("are_gone", [False, True])
def test_a_recovered_group_waits_for_holders_that_it_does_not_know(cluster, are_gone):
    addresses = cluster.addresses(1)
    with open_shop(cluster, Works, 1, addresses) as works:
        works.submit(7, timeout=SECONDS)
        works.jobs.claim(ttl=3600).__enter__()
        token = works.lock.hold(ttl=3600).__enter__()

    [group] = raft_engine.recover.inspect(cluster.directory / "1").groups
    words = [
        "--cluster",
        "shop",
        "--id",
        1,
        "--last",
        f"{group.last_term}:{group.last_index}",
        *["--holders-gone"] * are_gone,
    ]
    words += ["--accept-replayed-state"] * (not are_gone)  # A single voter needs a reason to recover.
    raftctl(cluster, "recover", cluster.directory / "1", *words, "--i-accept-that-data-may-be-lost")
    for _ in range(2):
        with open_shop(cluster, Works, 1, addresses) as works:
            with pytest.raises(raft_engine.StaleTokenError):
                works.guarded(token, timeout=SECONDS)
            with pytest.raises(KeyError), works.jobs.claim(timeout=SECONDS) as claim:
                raise KeyError(claim.item)

            if are_gone:
                with works.boss.lead("a", timeout=0) as new:
                    assert new > token
            else:
                with pytest.raises(LockTimeoutError, match="--holders-gone"), works.boss.lead("a", timeout=0):
                    pass


def test_the_wait_after_a_recovery_ends(cluster):
    works = Works()
    works.submit(1)
    view = works._core.machine.store.view()
    _leases.begin_lineage(view, (10, *view.stamp[1:]), 9, awaits_holders=True)
    works._core.machine.store.replace(view, False)

    advance(works, 299)
    waiter = started(lambda: cluster.enter_context(works.lock.hold(timeout=SECONDS)))
    with pytest.raises(LockTimeoutError), works.boss.lead("a", timeout=0):
        pass
    advance(works, 2)
    assert waiter.result(SECONDS) > 0


def test_a_holder_relies_on_at_most_five_minutes(cluster):
    works = open_shop(cluster, Works, 1, cluster.addresses(1))
    hold = works.lock.hold(ttl=86400)
    with hold:
        assert 0 < hold.remaining() <= 270


def test_contending_holders_never_overlap(cluster):
    addresses = cluster.addresses(3)
    members = [serving(cluster, id, addresses) for id in addresses]
    inside, tokens = [], []

    def contend(works):
        for _ in range(15):
            with works.lock.hold(timeout=SECONDS) as token:
                inside.append(token)
                works.guarded(token)
                tokens.append(token)
                assert inside == [token]
                inside.clear()

    everyone = [*members, client_of(cluster, members[0])] * 2
    for future in [started(lambda works=works: contend(works)) for works in everyone]:
        future.result(SECONDS)
    assert tokens == sorted(set(tokens)) and len(tokens) == 15 * len(everyone)
