"""Test scheduler.py in memory and in the simulator, without sleeping. tests/job_service uses real processes."""

import asyncio
import time

import pytest
from raft_engine import Rejected, StaleTokenError
from raft_engine.testing import advance
from scheduler import (
    CLEAN_UP_SECONDS,
    KEEP_SECONDS,
    PAGE_SIZE,
    RETRY_SECONDS,
    Scheduler,
    State,
    report_failures,
    run_next,
)

DAY = 86_400


@pytest.fixture
def scheduler():
    return Scheduler()


async def echo(payload):
    return payload


async def crash(payload):
    raise ValueError("no good")


def drain(scheduler, run=echo):
    async def run_all():
        while scheduler.queue:
            await run_next(scheduler, run)

    asyncio.run(run_all())


def abandon_claim(scheduler):
    """Return the next job to the queue, as the death of its worker would, and return the claim's token."""
    with pytest.raises(InterruptedError), scheduler.queue.claim() as claim:
        raise InterruptedError
    return claim.token


def ids(scheduler, state):
    return [job.id for job in scheduler.page(state)]


def test_a_job_gets_the_result_of_its_worker(scheduler):
    id = scheduler.submit({"to": ["ada", "bob"]})
    assert scheduler.job(id).state is State.QUEUED

    drain(scheduler)
    job = scheduler.job(id)
    assert (job.state, job.deliveries, job.result) == (State.DONE, 1, {"to": ["ada", "bob"]})


def test_jobs_run_by_priority_and_then_in_order(scheduler):
    for payload, priority in [("c", 1), ("a", -1), ("d", 1), ("b", 0)]:
        scheduler.submit(payload, priority)
    order = []

    async def note(payload):
        order.append(payload)

    drain(scheduler, note)
    assert order == ["a", "b", "c", "d"]


def test_a_job_for_tomorrow_is_not_queued_today(scheduler):
    id = scheduler.submit("water the plants", at=time.time() + DAY)
    advance(scheduler, DAY - 60)
    assert ids(scheduler, State.DELAYED) == [id]
    assert not scheduler.queue

    advance(scheduler, 60)
    assert [job.id for job in scheduler.queue] == ids(scheduler, State.QUEUED) == [id]


def test_a_schedule_adds_jobs_until_it_is_replaced_or_removed(scheduler):
    scheduler.schedule("backup", DAY, "full", first=time.time() + 3600)
    advance(scheduler, 2 * DAY)
    scheduler.schedule("backup", DAY, "incremental")
    advance(scheduler, DAY)
    scheduler.unschedule("backup")
    advance(scheduler, 7 * DAY)

    assert [job.payload for job in scheduler.queue] == ["full", "full", "incremental"]
    with pytest.raises(Rejected):
        scheduler.unschedule("backup")


def test_equal_schedules_with_different_names_are_independent(scheduler):
    scheduler.schedule("a", DAY, None)
    scheduler.schedule("b", DAY, None)
    scheduler.unschedule("a")
    advance(scheduler, DAY)
    assert [job.schedule for job in scheduler.queue] == ["b"]


def test_a_failing_job_is_retried_after_growing_delays_and_then_given_up(scheduler):
    id = scheduler.submit(None, max_deliveries=3)
    for deliveries in (1, 2):
        drain(scheduler, crash)
        advance(scheduler, RETRY_SECONDS * deliveries - 5)
        assert scheduler.job(id).state is State.DELAYED
        advance(scheduler, 5)

    drain(scheduler, crash)
    job = scheduler.job(id)
    assert (job.state, job.deliveries, job.result) == (State.FAILED, 3, "ValueError('no good')")
    assert not scheduler.pending_timers()


def test_a_job_that_keeps_killing_its_workers_is_not_run_again(scheduler):
    id = scheduler.submit(None, max_deliveries=2)
    abandon_claim(scheduler)
    abandon_claim(scheduler)
    drain(scheduler)
    assert ids(scheduler, State.FAILED) == [id]


def test_only_the_current_claim_records_a_result_and_only_once(scheduler):
    id = scheduler.submit(None)
    lost_token = abandon_claim(scheduler)

    with scheduler.queue.claim() as claim:
        with pytest.raises(StaleTokenError):
            scheduler.complete(lost_token, 1, "late")
        scheduler.complete(claim.token, 2, "first")
        with pytest.raises(StaleTokenError):
            scheduler.complete(claim.token, 2, "second")
    assert scheduler.job(id).result == "first"


def test_paging_continues_after_a_job_that_has_changed_its_state(scheduler):
    submitted = [scheduler.submit(number) for number in range(PAGE_SIZE + 5)]
    first = scheduler.page(State.QUEUED)
    for _ in first:
        asyncio.run(run_next(scheduler, echo))

    second = scheduler.page(State.QUEUED, first[-1].key)
    assert [job.id for job in first + second] == submitted
    assert scheduler.page(State.QUEUED, second[-1].key) == []


def test_the_clean_up_deletes_only_old_jobs_that_need_no_attention(scheduler):
    failed = scheduler.submit(None, max_deliveries=1)
    drain(scheduler, crash)
    for number in range(2 * PAGE_SIZE + 1):
        scheduler.submit(number)
    drain(scheduler)
    advance(scheduler, KEEP_SECONDS)
    recent = scheduler.submit(None)
    drain(scheduler)

    scheduler.start_clean_up()
    scheduler.start_clean_up()
    advance(scheduler, CLEAN_UP_SECONDS + 1)
    assert set(scheduler.jobs) == set(scheduler.by_state.values()) == {failed, recent}
    assert len(scheduler.pending_timers()) == 1


def test_one_of_two_workers_reports_a_failure(scheduler):
    id = scheduler.submit(None, max_deliveries=1)
    drain(scheduler, crash)
    reports = []

    async def run_reporters():
        changes = scheduler.jobs.watch()
        async with asyncio.timeout(60), asyncio.TaskGroup() as group:
            tasks = [group.create_task(report_failures(scheduler, name, reports.append)) for name in "ab"]
            await anext(aiter(changes))
            for task in tasks:
                task.cancel()

    asyncio.run(run_reporters())
    assert [[job.id for job in report] for report in reports] == [[id]]
    assert ids(scheduler, State.REPORTED) == [id]


def test_a_former_reporter_is_rejected(scheduler):
    id = scheduler.submit(None, max_deliveries=1)
    drain(scheduler, crash)
    with scheduler.reporter.lead("a") as former_token:
        pass

    with scheduler.reporter.lead("b"), pytest.raises(StaleTokenError):
        scheduler.mark_reported(former_token, [id])
    assert ids(scheduler, State.FAILED) == [id]


def next_command(scheduler, random):
    claimed, choice = scheduler.queue.claimed(), random.random()
    if claimed and choice < 0.6:
        token = random.choice(list(claimed))
        record = random.choice([scheduler.complete, scheduler.fail])
        record(token, claimed[token].deliveries + 1, "outcome")
    elif scheduler.queue and choice < 0.7:
        with scheduler.queue.claim():
            pass
    elif choice < 0.95 and len(scheduler.queue) < 5:
        at = random.choice([None, scheduler.wall_time + 1])
        scheduler.submit({"number": random.randrange(9)}, random.randrange(3), at, max_deliveries=2)
    else:
        scheduler.start_clean_up()


def check_every_job_is_in_one_place(scheduler):
    assert len(scheduler.by_state) == len(scheduler.jobs)
    queued = [id for _, id in scheduler.by_state.range(prefix=(State.QUEUED,))]
    claimed = [job.id for job in scheduler.queue.claimed().values()]
    assert len(queued) == len(scheduler.queue) + len(claimed)
    assert set(claimed) <= set(queued)


def test_the_index_and_the_queue_match_the_jobs_through_crashes(raft_sim):
    raft_sim(Scheduler, next_command, invariant=check_every_job_is_in_one_place)
