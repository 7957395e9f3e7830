"""Checks that the simulator's command generator sees the state that its command will run on."""

from __future__ import annotations

import itertools
import random
import re
import uuid
from collections.abc import Iterable, Sequence

import pytest
import raft_engine
from raft_engine import Dict, Replicated, command, query
from raft_engine.testing import _sample_log, simulate

SEEDS = range(4)


class Jobs(Replicated):
    """Jobs pass through three stages, under IDs that the group issues."""

    waiting: Dict[str, int]
    running: Dict[str, int]
    done: int = 0
    missed: int = 0

    def new_id(self) -> str:
        return str(self.revision)

    @command
    def enqueue(self) -> None:
        self.waiting[self.new_id()] = 0

    @command
    def start(self, job: str) -> None:
        if job in self.waiting:
            self.running[job] = self.waiting.pop(job)
        else:
            self.missed += 1

    @command
    def complete(self, job: str) -> None:
        if self.running.pop(job, None) is None:
            self.missed += 1
        else:
            self.done += 1

    @query
    def first_waiting(self) -> str | None:
        return next(iter(self.waiting), None)

    @query(waits=True)
    def until_done(self) -> None:
        self.running.wait_for_change()


class UuidJobs(Jobs):
    def new_id(self) -> str:
        return str(uuid.uuid4())


class TimedJobs(Jobs):
    """Timers issue the IDs. Several are due at once, so a tick consumes several revisions."""

    @command
    def enqueue(self) -> None:
        for _ in range(3):
            self.after(60, self.arrive)

    @command
    def arrive(self) -> None:
        self.waiting[self.new_id()] = 0


def step(jobs: Jobs, numbers: random.Random) -> None:
    choice = numbers.random()
    if jobs.running and choice < 0.3:
        jobs.complete(numbers.choice(list(jobs.running)))
    elif jobs.waiting and choice < 0.6:
        jobs.start(numbers.choice(list(jobs.waiting)))
    else:
        jobs.enqueue()


def nothing_is_done(jobs: Jobs) -> None:
    assert not jobs.done, "a job is done"


def listed(text: str) -> list[str]:
    return re.findall(r"^  command \d+ is (.*)$", text, re.MULTILINE)


@pytest.mark.parametrize("kind", [Jobs, UuidJobs, TimedJobs])
def test_every_follow_up_command_finds_its_job(kind: type[Jobs]) -> None:
    done = set[int]()

    def invariant(jobs: Jobs) -> None:
        assert not jobs.missed
        done.add(jobs.done)

    report = simulate(kind, step, invariant=invariant, seeds=SEEDS)
    assert report.difference is None, report.text
    assert max(done) > 10


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", [Jobs, UuidJobs])
def test_a_failure_shrinks_to_the_calls_of_one_job(kind: type[Jobs], seed: int) -> None:
    report = simulate(kind, step, invariant=nothing_is_done, seeds=[seed])
    assert report.difference == "failure"

    enqueue, start, complete = listed(report.text)
    assert enqueue == "enqueue()"
    assert start.startswith("start(job='")
    assert complete == start.replace("start", "complete")


def test_a_seed_reproduces_its_report() -> None:
    report = simulate(Jobs, step, invariant=nothing_is_done, seeds=range(3, 9))
    assert report.difference == "failure"
    assert simulate(Jobs, step, invariant=nothing_is_done, seeds=[report.seed]) == report


def test_the_generator_can_call_queries() -> None:
    def ask(jobs: Jobs, numbers: random.Random) -> None:
        job = jobs.first_waiting()
        jobs.enqueue() if job is None else jobs.start(job)

    def invariant(jobs: Jobs) -> None:
        assert not jobs.running

    assert len(listed(simulate(UuidJobs, ask, invariant=invariant, seeds=SEEDS).text)) == 2
    with pytest.raises(RuntimeError, match="cannot wait"):
        simulate(Jobs, lambda jobs, numbers: jobs.until_done(), seeds=SEEDS)


def test_a_model_receives_the_same_calls() -> None:
    class Strict(Jobs):
        @command
        def complete(self, job: str) -> None:
            raise raft_engine.Rejected("never")

    assert simulate(Jobs, step, model=Jobs, seeds=SEEDS).difference is None
    report = simulate(Jobs, step, model=Strict, seeds=SEEDS)
    assert report.difference == "model"
    assert [call.partition("(")[0] for call in listed(report.text)] == ["enqueue", "start", "complete"]


def test_a_generator_must_be_repeatable_and_call_one_command() -> None:
    counter = itertools.count()
    with pytest.raises(ValueError, match="same command"):
        simulate(Jobs, lambda jobs, numbers: jobs.start(str(next(counter))), seeds=SEEDS)
    with pytest.raises(TypeError, match="one command"):
        simulate(Jobs, lambda jobs, numbers: (jobs.enqueue(), jobs.enqueue()), seeds=SEEDS)


def test_an_invalid_state_is_reported_even_if_it_breaks_the_generator() -> None:
    def fragile(jobs: Jobs, numbers: random.Random) -> None:
        if jobs.done:
            raise LookupError("the generator is confused")
        step(jobs, numbers)

    assert "a job is done" in simulate(Jobs, fragile, invariant=nothing_is_done, seeds=SEEDS).text
    with pytest.raises(LookupError, match="confused"):
        simulate(Jobs, fragile, seeds=SEEDS)


class Tickets(raft_engine.StateMachine):
    """Issues tickets, and takes them back."""

    def __init__(self) -> None:
        self.open: list[bytes] = []
        self.returned = 0

    def apply_command(self, command: raft_engine.Command) -> None:
        self.change(command.data if command.data != b"issue" else b"+%d" % command.revision)

    def change(self, change: bytes) -> None:
        if change.startswith(b"+"):
            self.open.append(change[1:])
        elif change[1:] in self.open:
            self.open.remove(change[1:])
            self.returned += 1


class UuidTickets(Tickets, raft_engine.EvaluatingStateMachine):
    def evaluate(self, commands: Sequence[raft_engine.Command]) -> Iterable[raft_engine.Evaluated]:
        for each in commands:
            yield raft_engine.Evaluated(each.data if each.data != b"issue" else f"+{uuid.uuid4()}".encode())

    def apply_command(self, command: raft_engine.Command) -> None:
        self.change(command.data)


def ticket(tickets: Tickets, numbers: random.Random) -> bytes:
    return b"-" + numbers.choice(tickets.open) if tickets.open and numbers.random() < 0.5 else b"issue"


@pytest.mark.parametrize("kind", [Tickets, UuidTickets])
def test_the_generator_of_a_state_machine_sees_its_state(kind: type[Tickets]) -> None:
    def invariant(tickets: Tickets) -> None:
        assert not tickets.returned

    report = simulate(kind, ticket, invariant=invariant, seeds=[1])
    assert report.difference == "failure"
    issue, give_back = listed(report.text)
    assert issue == '"issue"'
    assert re.fullmatch(r'"-[-0-9a-f]+"', give_back)


def test_the_log_for_other_processes_has_follow_up_commands() -> None:
    log = _sample_log(Tickets, ticket, 50)
    assert any(data.startswith(b"-") for data in log)
    assert _sample_log(UuidTickets, ticket, 50) == []
