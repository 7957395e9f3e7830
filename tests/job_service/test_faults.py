"""Run examples/scheduler.py under overload while its processes are killed and suspended. See `make scheduler`."""

import itertools
import math
import os
import random
import time

from beliefs import read_beliefs
from cluster import SECONDS, until
from scheduler import State
from service import MEMBERS, PRODUCERS, WORKERS, Service

JOBS = int(os.environ.get("JOBS", 2_000))
MAX_JOBS_PER_FAULT = 3_000
MAX_EXTRA_FAULTS = 10

FAULTS = {
    "kill the leader": lambda service: service.kill(service.leader()),
    "suspend the leader": lambda service: service.suspend(service.leader()),
    "kill any member": lambda service: service.kill(random.choice(MEMBERS)),
    "suspend any process": lambda service: service.suspend(random.choice(MEMBERS + WORKERS)),
    "kill the lock's holder": lambda service: service.kill(service.lock_holder()),
    "suspend the lock's holder": lambda service: service.suspend(service.lock_holder()),
}


def run_round(service, fault, jobs):
    """Inject a fault while jobs are running and the group is overloaded. Return the number of OverloadedErrors."""
    client, start = service.client, time.monotonic()

    def is_nearly_drained():
        service.check_running()
        return client.unfinished(timeout=SECONDS) <= jobs

    service.ask_producers(f"submit {math.ceil(jobs / len(PRODUCERS))}")
    service.ask_producers("flood")
    until(lambda: any(service.ask_producers("overloads")), "an OverloadedError")
    FAULTS[fault](service)

    service.ask_producers("settle")
    until(is_nearly_drained, "the workers to catch up", interval=0.1)
    print(f"{time.monotonic() - start:4.1f} s: {fault}", flush=True)
    return sum(service.ask_producers("overloads"))


def has_lost_lock_and_claim(service):
    beliefs = read_beliefs(service.cluster.directory)
    return (
        len({belief.holder for belief in beliefs}) > 1
        and any(belief.was_lost for belief in beliefs)
        and service.client.redeliveries(timeout=SECONDS) > 0
    )


def drain(service):
    def is_drained():
        service.check_running()
        return service.client.unfinished(timeout=SECONDS) == 0

    until(is_drained, "all jobs to be completed", interval=0.1)


def done_jobs(client):
    after = None
    while page := client.page(State.DONE, after, timeout=SECONDS):
        yield from page
        after = page[-1].key


def check_jobs(service):
    assert service.client.completed_repeatedly(timeout=SECONDS) == []
    done = list(done_jobs(service.client))
    id_of_tag = {job.payload["tag"]: job.id for job in done}
    assert len(id_of_tag) == len(done), "a submission created two jobs"
    assert [job for job in done if job.result != job.payload["tag"]] == []

    reports = service.ask_producers("report")
    acknowledged = {tag: id for report in reports for tag, id in report["acknowledged"].items()}
    refused = {tag for report in reports for tag in report["refused"]}
    assert len(acknowledged) >= JOBS
    assert acknowledged.items() - id_of_tag.items() == set(), "acknowledged jobs were not completed"
    assert refused & id_of_tag.keys() == set(), "refused submissions took effect"

    redelivered = sum(job.deliveries > 1 for job in done)
    print(f"{len(acknowledged)} jobs acknowledged, {len(refused)} refused, {len(done)} done, {redelivered} redelivered")


def check_lock(service):
    beliefs = read_beliefs(service.cluster.directory)
    for earlier, later in itertools.pairwise(beliefs):
        assert earlier.end <= later.start, "two holders relied on the lock at the same time"
        assert earlier.token < later.token
    print(f"the lock was held {len(beliefs)} times, and lost {sum(belief.was_lost for belief in beliefs)} times")


def test_jobs_complete_once_and_the_lock_has_one_holder(cluster):
    service = Service(cluster)
    service.lock_holder()
    repeats = math.ceil(JOBS / MAX_JOBS_PER_FAULT / len(FAULTS))
    faults = random.sample(list(FAULTS) * repeats, len(FAULTS) * repeats)
    jobs_per_fault = math.ceil(JOBS / len(faults))

    overloads = [run_round(service, fault, jobs_per_fault) for fault in faults]
    drain(service)

    # A fault can miss, as when the holder releases the lock just before it is suspended.
    for _ in range(MAX_EXTRA_FAULTS):
        if has_lost_lock_and_claim(service):
            break
        overloads.append(run_round(service, "suspend the lock's holder", jobs_per_fault))
        drain(service)

    print(f"{len(overloads)} faults, {sum(overloads)} calls raised OverloadedError")
    check_jobs(service)
    check_lock(service)
    assert all(overloads)
    assert has_lost_lock_and_claim(service), "the faults were too mild to test anything"
