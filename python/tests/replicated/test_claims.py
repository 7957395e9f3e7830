"""Queues do not lose work: claims, cancellation, and items of any size."""

import asyncio
import contextlib
import dataclasses
import random
import sys
import threading

import pytest
import raft_engine
from cluster import SECONDS, Process, until
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule, run_state_machine_as_test
from raft_engine import (
    AbortedError,
    List,
    LockLostError,
    PriorityQueue,
    Queue,
    Rejected,
    Replicated,
    SchemaError,
    StaleTokenError,
    command,
    migration,
    query,
)
from raft_engine.replicated import _leases, _waiting
from raft_engine.testing import advance, simulate
from support import started

from .roundtrip import restore, restored, snapshot_of, upgraded
from .test_replicated import open_shop, open_shops


class Jobs(Replicated):
    plain: Queue[int]
    ranked: PriorityQueue[int]
    blobs: Queue[bytes]
    done: List[int]

    @command
    def submit(self, job: int, queue: str = "plain", priority: int = 0) -> None:
        self.plain.put(job) if queue == "plain" else self.ranked.put(job, priority)

    @command
    def complete(self, token: int, queue: str = "plain", then_reject: bool = False) -> int:
        self.done.append(job := getattr(self, queue).finish(token))
        if then_reject:
            raise Rejected("not after all")
        return job

    @command
    def pop(self, queue: str) -> int:
        return getattr(self, queue).get()

    @command
    def clear(self) -> None:
        self.plain.clear()

    @command
    def generate(self, size: int) -> None:
        self.blobs.put(random.Random(size).randbytes(size))

    @command
    def pop_blob(self) -> bytes:
        return self.blobs.get()

    @query
    def left(self) -> tuple[list[int], list[int]]:
        return list(self.plain), list(self.plain.claimed().values())


def client_of(cluster, **settings):
    member = open_shop(cluster, Jobs, 1, cluster.addresses(1), client_listen=(address := cluster.address()), **settings)
    member.clear(timeout=SECONDS)
    return cluster.enter_context(raft_engine.connect(Jobs, [address], cluster="shop")), address


@pytest.fixture(params=["in memory", "on a member", "on a client"])
def jobs(request, cluster):
    if request.param == "on a client":
        return client_of(cluster)[0]
    if request.param == "on a member":
        return open_shop(cluster, Jobs, 1, cluster.addresses(1))
    return cluster.enter_context(Jobs())


def test_an_item_returns_to_the_front_unless_its_block_ends_normally(jobs):
    jobs.submit(1), jobs.submit(2)
    for deliveries in (1, 2):
        with pytest.raises(KeyError), jobs.plain.claim() as claim:
            assert (claim.item, claim.deliveries, jobs.left()) == (1, deliveries, ([2], [1]))
            raise KeyError
    with jobs.plain.claim() as claim:
        assert (claim.item, claim.deliveries) == (1, 3)
    assert jobs.left() == ([2], []) and not claim.is_held()


async def test_a_command_finishes_a_claim_only_if_it_succeeds(jobs):
    await jobs.submit.aio(1)
    async with jobs.plain.claim(ttl=1) as claim:
        with pytest.raises(Rejected, match="not after all"):
            await jobs.complete.aio(claim.token, then_reject=True)
        assert claim.is_held() and await jobs.complete.aio(claim.token) == 1

        await asyncio.wait([asyncio.Future()], timeout=0.3)  # A finished claim does not cancel its block.
        for token in (claim.token, 0, -1):
            with pytest.raises(StaleTokenError):
                await jobs.complete.aio(token)
    assert await jobs.left.aio() == ([], [])


def test_an_item_that_keeps_failing_is_retried_ever_more_slowly(monkeypatch):
    jobs, pauses = Jobs(), []
    jobs.submit(1)
    monkeypatch.setattr("time.sleep", pauses.append)
    for _ in range(15):
        with pytest.raises(KeyError), jobs.plain.claim():
            raise KeyError
    assert 0.5 < max(pauses) <= 1.024


def test_the_simulator_fails_if_the_invariant_returns_false():
    report = simulate(Jobs, lambda jobs, _: jobs.submit(1), invariant=lambda jobs: len(jobs.plain) < 3, seeds=[0])
    assert "the invariant returned False" in report.text


def test_an_empty_queue_times_out(jobs):
    for timeout in (0, 0.05):
        with pytest.raises(AbortedError, match="no item"), jobs.plain.claim(timeout=timeout):
            pass


async def test_a_canceled_get_leaves_its_item_delivered_or_in_the_queue(jobs):
    received = []
    for job in range(150):
        await jobs.submit.aio(job)
        with contextlib.suppress(TimeoutError):
            received.append(await asyncio.wait_for(jobs.plain.get_async(), job % 30 / 10_000))
    while len(received) < 150:
        received.append(await jobs.plain.get_async(timeout=SECONDS))
    assert sorted(received) == list(range(150))
    until(lambda: jobs.left() == ([], []), "the last claim to end")


async def test_closing_right_after_a_get_or_its_cancellation_changes_nothing(cluster):
    addresses = cluster.addresses(1)
    async with open_shop(cluster, Jobs, 1, addresses) as jobs:
        for job in range(9):
            await jobs.submit.aio(job)
        assert [await jobs.plain.get_async() for _ in range(6)] == list(range(6))
        task = asyncio.create_task(jobs.plain.get_async())
        await asyncio.sleep(0)  # After so many items, the task proposes its claim without asking.
        task.cancel()
        await asyncio.wait([task])

    jobs = open_shop(cluster, Jobs, 1, addresses)
    assert jobs.left() == ([6, 7, 8], [])
    with jobs.plain.claim() as claim:
        assert claim.deliveries == 1


CONSUMER = """
import asyncio, sys, raft_engine
class Jobs(raft_engine.Replicated):
    plain: raft_engine.Queue[int]
jobs = raft_engine.connect(Jobs, sys.argv[1:2], cluster="shop")
if sys.argv[2] == "get":
    print(asyncio.run(jobs.plain.get_async()))
else:
    with jobs.plain.claim(ttl=1) as claim:
        print(claim.item, flush=True)
        input()
"""


def test_the_item_of_a_dead_consumer_returns_but_not_that_of_one_that_has_exited(cluster):
    jobs, address = client_of(cluster)
    jobs.submit(1), jobs.submit(2)
    exiting = Process(cluster, "exiting", sys.executable, "-c", CONSUMER, address, "get", talks=True)
    assert (exiting.line(), exiting.wait(SECONDS)) == ("1", 0)
    until(lambda: jobs.left() == ([2], []), "the claim to end", seconds=30)

    dying = Process(cluster, "dying", sys.executable, "-c", CONSUMER, address, "claim", talks=True)
    assert dying.line() == "2"
    dying.kill()
    with jobs.plain.claim(timeout=SECONDS) as claim:
        assert (claim.item, claim.deliveries) == (2, 2)


@pytest.mark.parametrize("error", [raft_engine.UnavailableError, raft_engine.OverloadedError])
def test_a_waiter_outlasts_a_failure_of_each_of_its_queries(monkeypatch, error):
    jobs, ask, failed = Jobs(), _waiting._ask, set()
    jobs.submit(1)
    jobs._core._habits["plain.claim_next"].hesitation = 0.001

    async def fail_once(steps, call, wait_seconds, patience):
        if wait_seconds not in failed:
            failed.add(wait_seconds)
            raise error("for the test")
        return await ask(steps, call, wait_seconds, patience)

    monkeypatch.setattr(_waiting, "_ask", fail_once)
    assert (jobs.plain.get(timeout=None), len(failed)) == (1, 2)


def test_a_client_without_a_timeout_waits_for_members_that_are_down(cluster):
    address = cluster.address()
    jobs = cluster.enter_context(raft_engine.connect(Jobs, [address], cluster="shop"))
    consumer = started(lambda: jobs.plain.get(timeout=None))
    with pytest.raises(raft_engine.UnavailableError):
        jobs.plain.get(timeout=2.5)  # This takes more than one round.

    open_shop(cluster, Jobs, 1, cluster.addresses(1), client_listen=address).submit(5, timeout=SECONDS)
    assert consumer.result(SECONDS) == 5


async def test_a_block_is_canceled_when_its_claim_is_lost(cluster):
    members = open_shops(cluster, Jobs, cluster.addresses(2))
    await members[1].submit.aio(1)
    with pytest.raises(LockLostError, match="was lost"):
        async with asyncio.timeout(SECONDS), members[1].plain.claim(ttl=1):
            members[2].close()
            await asyncio.Event().wait()


def test_any_item_can_be_taken_whatever_the_limit_on_results(cluster):
    jobs, _ = client_of(cluster, max_entry_bytes=100_000)
    for size in (1 << 20, 3 << 20):
        jobs.generate(size)
        with pytest.raises(Rejected, match="the maximum is"):
            jobs.pop_blob()
        assert jobs.blobs.get(timeout=SECONDS) == random.Random(size).randbytes(size)


def test_a_command_can_return_an_item_as_large_as_a_command(jobs):
    jobs.generate(2 << 20)
    assert len(jobs.pop_blob()) == 2 << 20


def test_expired_items_return_in_effects_of_limited_size():
    jobs = Jobs()
    for owner in range(8):
        jobs.generate(6 << 20)
        jobs.blobs.claim_next(owner, 60)
    view = jobs._core.machine.store.view()
    _leases.end_expired(view, view.stamp[1] + 61 * 10**9, has_own_clock=False)
    assert view.count("blobs") == 3

    advance(jobs, 61)
    assert (len(jobs.blobs), jobs.blobs.claimed()) == (8, {})


def test_a_release_does_not_overlook_claimed_items():
    class Retyped(Replicated):
        plain: Queue[str]

    class Converted(Retyped):
        @migration(version=2)
        def _convert(self, old):
            for job in old.plain:
                self.plain.put(f"job {job}")

    old = Jobs()
    old.submit(1), old.submit(2)
    with contextlib.suppress(LockLostError), old.plain.claim(), old.plain.claim():
        with pytest.raises(SchemaError, match="changes the type"):
            len(restored(old, Retyped).plain)
        new = upgraded(old, Converted)
    assert (list(new.plain), new.plain.claimed()) == (["job 1", "job 2"], {})


def test_the_simulator_claims_and_finishes_items_and_lets_claims_expire():
    def step(jobs, random):
        if (claimed := jobs.plain.claimed()) and random.random() < 0.3:
            jobs.complete(random.choice(list(claimed)))
        elif random.random() < 0.5:
            jobs.submit(jobs.revision)
        else:
            with jobs.plain.claim(ttl=0.001 if random.random() < 0.5 else 3600):
                pytest.fail("the simulated consumer does not run its block")

    seen = set()

    def invariant(jobs):
        everywhere = [*jobs.plain, *jobs.plain.claimed().values(), *jobs.done]
        assert len(everywhere) == len(set(everywhere))
        seen.update(["done"] * bool(jobs.done) + ["returned"] * jobs._core.context().view.count(".returned.plain"))

    assert simulate(Jobs, step, invariant=invariant, seeds=range(5)).difference is None
    assert seen == {"done", "returned"}


@dataclasses.dataclass
class Item:
    job: int
    priority: int
    deliveries: int = 0


class Model(RuleBasedStateMachine):
    """Compares one queue with a list. Its consumers use the built-in commands, so that they can die."""

    queue: str

    def __init__(self):
        super().__init__()
        self.jobs, self.waiting, self.claimed, self.stale, self.count = Jobs(), [], {}, [], 0
        self.field = getattr(self.jobs, self.queue)

    def teardown(self):
        self.jobs.close()

    def give_back(self, token):
        item = self.claimed.pop(token)[1]
        self.waiting.insert(sum(other.priority < item.priority for other in self.waiting), item)
        self.stale.append(token)

    def choose(self, data):
        return data.draw(st.sampled_from(list(self.claimed)))

    @rule(priority=st.integers(-1, 1))
    def put(self, priority):
        self.count, priority = self.count + 1, priority * (self.queue == "ranked")
        self.jobs.submit(self.count, self.queue, priority)
        self.waiting.insert(sum(other.priority <= priority for other in self.waiting), Item(self.count, priority))

    @precondition(lambda self: self.waiting)
    @rule()
    def claim(self):
        self.count += 1
        token, deliveries, _, stored = self.field.claim_next(self.count, 3600.0, timeout=0)
        item = self.waiting.pop(0)
        item.deliveries += 1
        assert (self.field._decode(stored), deliveries) == (item.job, item.deliveries)
        assert token > max([0, *self.claimed, *self.stale])
        self.claimed[token] = self.count, item

    @precondition(lambda self: self.waiting)
    @rule(is_in_command=st.booleans())
    def get(self, is_in_command):
        assert (self.jobs.pop(self.queue) if is_in_command else self.field.get(timeout=0)) == self.waiting.pop(0).job

    @precondition(lambda self: self.claimed)
    @rule(data=st.data(), succeeds=st.booleans())
    def finish(self, data, succeeds):
        token = self.choose(data)
        with contextlib.nullcontext() if succeeds else pytest.raises(Rejected):
            assert self.jobs.complete(token, self.queue, not succeeds) == self.claimed.pop(token)[1].job
            self.stale.append(token)

    @precondition(lambda self: self.claimed)
    @rule(data=st.data(), was_delivered=st.booleans())
    def release(self, data, was_delivered):
        owner, item = self.claimed[token := self.choose(data)]
        assert self.field.give_back(owner, was_delivered) and not self.field.give_back(owner, was_delivered)
        item.deliveries -= not was_delivered
        self.give_back(token)

    @rule()
    def expire(self):
        advance(self.jobs, 3601)
        for token in list(self.claimed):
            self.give_back(token)

    @precondition(lambda self: self.queue == "plain")
    @rule()
    def clear(self):
        self.jobs.clear()
        self.waiting.clear()

    @rule()
    def restart(self):
        restore(self.jobs, snapshot_of(self.jobs))

    @invariant()
    def agrees(self):
        assert list(self.field) == [item.job for item in self.waiting]
        assert self.field.claimed() == {token: item.job for token, (_, item) in self.claimed.items()}
        for token in self.stale[-1:]:
            with pytest.raises(StaleTokenError):
                self.jobs.complete(token, self.queue)


@pytest.mark.parametrize("queue", ["plain", "ranked"])
def test_claims_match_a_model(queue):
    options = settings(
        max_examples=40, deadline=None, database=None, derandomize=True, suppress_health_check=list(HealthCheck)
    )
    run_state_machine_as_test(type("Model", (Model,), {"queue": queue}), settings=options)


async def test_a_claim_ends_although_the_submission_queue_is_full(jobs, monkeypatch):
    has_room, submit = threading.Event(), jobs._core._submit

    def submit_if_there_is_room(data):
        if not has_room.is_set():
            raise raft_engine.OverloadedError("the queue is full")
        return submit(data)

    monkeypatch.setattr(jobs._core, "_submit", submit_if_there_is_room)
    for job in range(3):
        jobs.submit(job)
    assert [await jobs.plain.get_async() for _ in range(3)] == [0, 1, 2]
    has_room.set()
    until(lambda: jobs.left() == ([], []), "the claims to end", seconds=SECONDS / 2)
