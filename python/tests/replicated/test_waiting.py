"""Commands that wait until they can proceed, without filling the log."""

import asyncio

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import AbortedError, List, Queue, Rejected, Replicated, Set, command
from raft_engine.testing import advance, simulate
from support import started

from .test_replicated import lead, open_shop

TRIED = set()


class Office(Replicated):
    jobs: Queue[int]
    done: List[int]
    seated: Set[str]

    @command
    def submit(self, job: int) -> None:
        self.jobs.put(job)

    @command(waits=True)
    def next_job(self, worker: int) -> int:
        TRIED.add(worker)
        self.done.append(-1)  # This is undone while the command waits.
        if not self.jobs:
            self.jobs.wait_for_change()
        self.done[-1] = job = self.jobs.get()
        return job

    @command
    def complete(self, token: int) -> None:
        self.done.append(self.jobs.finish(token))

    @command(waits=True)
    def sit(self, guest: str) -> None:
        if not guest:
            raise ValueError("a guest needs a name")
        if self.seated:
            self.seated.wait_for_change()
        self.seated.add(guest)

    @command
    def sit_later(self, guest: str) -> None:
        self.after(1, self.sit, guest)

    @command
    def leave(self) -> None:
        self.seated.clear()

    @command
    def wait_without_saying_so(self) -> None:
        self.jobs.wait_for_change()


@pytest.fixture(params=["in memory", "on a server"])
def office(request, cluster):
    if request.param == "in memory":
        return cluster.enter_context(Office())
    return open_shop(cluster, Office, 1, cluster.addresses(1))


def test_a_command_waits_without_effect_and_then_runs_once(office):
    TRIED.clear()
    worker = started(lambda: office.next_job(1))
    until(lambda: TRIED, "the worker to wait")
    assert list(office.done) == []
    office.submit(5)
    assert worker.result(SECONDS) == 5 and list(office.done) == [5]


def test_a_waiting_command_times_out_or_fails_like_any_other(office):
    office.sit("ann", timeout=SECONDS)
    for timeout in (0, 0.05):
        with pytest.raises(AbortedError, match="sit was waiting"):
            office.sit("bob", timeout=timeout)
    with pytest.raises(ValueError, match="needs a name"):
        office.sit("", timeout=SECONDS)
    with pytest.raises(raft_engine.ApplicationError, match="waits=True"):
        office.wait_without_saying_so()
    assert list(office.seated) == ["ann"]


def test_a_caller_that_cannot_wait_is_rejected(office):
    office.sit("ann", timeout=SECONDS)
    with pytest.raises(Rejected, match="cannot proceed yet"):
        office._core._propose(office._core.release.commands["sit"][0].encode(("bob",), {}), SECONDS)


def test_closing_ends_the_wait(office):
    office.leave()  # A member of a new group cannot try calls yet, so the worker would propose its call.
    TRIED.clear()
    worker = started(lambda: office.next_job(1))
    until(lambda: TRIED, "the worker to wait")
    office.close()
    assert isinstance(worker.exception(SECONDS), raft_engine.ClosedError)


def test_a_timer_stays_pending_while_its_command_has_to_wait():
    with Office() as office:
        office.sit("ann"), office.sit_later("bob")
        advance(office, 600)
        office.leave()
        advance(office, 60)
        assert (list(office.seated), office.timer_failures, office.pending_timers()) == (["bob"], 0, [])


def test_the_simulator_runs_waiting_commands():
    def commands(office, random):
        office.submit(random.randrange(9)) if random.random() < 0.5 else office.next_job(0)

    def invariant(office):
        assert -1 not in office.done

    assert simulate(Office, commands, invariant=invariant, seeds=range(3)).difference is None


@pytest.mark.parametrize("where", ["client", "leader", "follower", "all members"])
@pytest.mark.parametrize("how", ["claim", "own command"])
async def test_a_job_costs_idle_workers_at_most_two_commands(cluster, monkeypatch, where, how):
    # On a busy machine, a commit can outlast these times, which costs a further command.
    monkeypatch.setattr(raft_engine.replicated._turns, "_PROMISE_SECONDS", SECONDS)
    monkeypatch.setattr(raft_engine.replicated._waiting, "_HESITATION_SECONDS", 0.5 if where == "all members" else 0)
    addresses, ports = cluster.addresses(3), cluster.addresses(3)
    members = [open_shop(cluster, Office, id, addresses, client_listen=ports[id]) for id in addresses]
    lead(*members)
    client = cluster.enter_context(raft_engine.connect(Office, [ports[1]], cluster="shop"))
    offices = {"client": [client], "leader": members[:1], "follower": members[1:2], "all members": members}[where]
    for office in (*members, client):
        await office.leave.aio()  # Opens its session.

    logged, asking, finished = [], set(), asyncio.Queue()
    for member in members:
        machine = member._core.machine
        monkeypatch.setattr(
            machine, "run", lambda calls, *rest, run=machine.run: logged.extend(calls) or run(calls, *rest)
        )
        ask = machine.turns.ask
        monkeypatch.setattr(
            machine.turns, "ask", lambda call, *rest, ask=ask: asking.add(call.ticket) or ask(call, *rest)
        )

    async def work(office):
        while True:
            if how == "claim":
                async with office.jobs.claim(ttl=SECONDS) as claim:
                    await office.complete.aio(claim.token)
                finished.put_nowait(claim.item)
            else:
                finished.put_nowait(await office.next_job.aio(0))

    workers = [asyncio.create_task(work(offices[number % len(offices)])) for number in range(100)]
    await asyncio.to_thread(until, lambda: len(asking) == 100, "all workers to wait")
    for jobs in ([0], [1], [2, 3, 4]):
        await asyncio.gather(*(members[0].submit.aio(job) for job in jobs))
        assert sorted([await asyncio.wait_for(finished.get(), SECONDS) for _ in jobs]) == jobs

    before_cancelling = len(logged)
    for worker in workers:
        worker.cancel()
    await asyncio.wait(workers)
    for office in offices:
        await office.leave.aio()
    # A follower that lags behind may have promised a turn to a worker that is then canceled.
    late = [call for call in logged[before_cancelling:] if b".withdraw" not in call.data]
    assert before_cancelling + len(late) - len(offices) == 5 + 5 * (2 if how == "claim" else 1)


@pytest.mark.parametrize("where", ["client", "member"])
@pytest.mark.parametrize("arrives", ["before", "afterward"])
async def test_the_turn_of_a_cancelled_caller_passes_to_the_next(cluster, monkeypatch, where, arrives):
    monkeypatch.setattr(raft_engine.replicated._turns, "_PROMISE_SECONDS", 100 * SECONDS)
    monkeypatch.setattr(raft_engine.replicated._waiting, "ROUND_SECONDS", 100 * SECONDS)
    office = member = open_shop(cluster, Office, 1, cluster.addresses(1), client_listen=(port := cluster.address()))
    if where == "client":
        office = cluster.enter_context(raft_engine.connect(Office, [port], cluster="shop"))
    await office.submit.aio(5)

    has_turn, propose = asyncio.Event(), raft_engine.replicated._waiting._propose

    async def hang_once(*arguments):
        if not has_turn.is_set():
            has_turn.set()
            await asyncio.Event().wait()
        return await propose(*arguments)

    monkeypatch.setattr(raft_engine.replicated._waiting, "_propose", hang_once)
    TRIED.clear()
    first = asyncio.create_task(office.next_job.aio(1))
    await has_turn.wait()
    if arrives == "afterward":
        first.cancel()
    second = asyncio.create_task(office.next_job.aio(2))
    await asyncio.to_thread(until, lambda: 2 in TRIED, "the second worker to ask")
    first.cancel()
    assert await asyncio.wait_for(second, SECONDS) == 5
    assert list(member.done) == [5]


def test_a_call_that_fails_is_promised_nothing(cluster):
    office = open_shop(cluster, Office, 1, cluster.addresses(1))
    office.leave()
    with pytest.raises(ValueError, match="needs a name"):
        office.sit("", timeout=SECONDS)
    assert not office._core.machine.turns._promised
