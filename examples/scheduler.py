"""A job service with priorities, schedules and retries, which survives the loss of a server or a worker.

A job may run again if its worker dies, but its result is recorded exactly once. A job that succeeds costs three
commands: submit, claim and complete. Start a member, then any number of workers, and submit jobs:

    python -m raft_engine serve scheduler:Scheduler --data-dir scheduler-data
    python scheduler.py work
    python scheduler.py submit '{"seconds": 2}' --delay 5
    python scheduler.py list done

`serve --help` shows how to run three members. Pass their client addresses to this program with `--servers`.
"""

import argparse
import asyncio
import json
import os
import socket
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import StrEnum

import raft_engine
from raft_engine import (
    Dict,
    Election,
    Json,
    LockLostError,
    PriorityQueue,
    Replicated,
    SortedDict,
    Timer,
    command,
    query,
)

RETRY_SECONDS = 10  # Multiplied by the number of deliveries so far.
KEEP_SECONDS = 86_400
CLEAN_UP_SECONDS = 60
PAGE_SIZE = 100


class State(StrEnum):
    DELAYED = "delayed"  # Waiting for its start time or for a retry.
    QUEUED = "queued"  # In the queue, or claimed by a worker.
    DONE = "done"
    FAILED = "failed"
    REPORTED = "reported"  # Failed, and included in a report.


type Key = tuple[State, float, int]


@dataclass(frozen=True)
class Job:
    id: int
    payload: Json
    priority: int = 0  # The lowest number runs first.
    max_deliveries: int = 5
    schedule: str | None = None  # The schedule that created the job, if any.
    state: State = State.QUEUED
    since: float = 0.0  # When the job entered its state, as a Unix time.
    deliveries: int = 0  # As of the last recorded outcome. The queue counts those since then.
    result: Json = None  # The worker's result, or the last error.

    @property
    def key(self) -> Key:
        return self.state, self.since, self.id


class Scheduler(Replicated):
    jobs: Dict[int, Job]
    by_state: SortedDict[Key, int]
    queue: PriorityQueue[Job]  # Has whole jobs, so that a claim brings the payload with it.
    schedules: Dict[str, Timer]
    reporter: Election
    last_id: int = 0

    @command
    def submit(self, payload: Json, priority: int = 0, at: float | None = None, max_deliveries: int = 5) -> int:
        """Add a job that runs now, or at the Unix time `at`, and return its ID."""
        self.last_id += 1
        self._enqueue(Job(self.last_id, payload, priority, max_deliveries), at)
        return self.last_id

    @command
    def schedule(self, name: str, seconds: float, payload: Json, priority: int = 0, first: float | None = None) -> None:
        """Add a job every `seconds`, starting at the Unix time `first`. This replaces a schedule of the same name."""
        if name in self.schedules:
            self.cancel_timer(self.schedules[name])
        self.schedules[name] = self.every(seconds, self.submit_scheduled, name, payload, priority, first=first)

    @command
    def unschedule(self, name: str) -> None:
        self.cancel_timer(self.schedules.pop(name))

    @query
    def job(self, id: int) -> Job | None:
        return self.jobs.get(id)

    @query
    def page(self, state: State, after: Key | None = None) -> list[Job]:
        """Return the jobs in a state, oldest first. To get the next page, pass the key of the last job."""
        return [self.jobs[id] for _, id in self.by_state.range(prefix=(state,), after=after, limit=PAGE_SIZE)]

    # Commands for workers. `finish` and `check` reject a worker that has lost its claim or its role.

    @command
    def complete(self, token: int, deliveries: int, result: Json) -> None:
        job = self.queue.finish(token)
        self._save(replace(job, deliveries=deliveries, result=result), State.DONE)

    @command
    def fail(self, token: int, deliveries: int, error: str) -> None:
        """Retry a job later, or give up on it."""
        job = replace(self.queue.finish(token), deliveries=deliveries, result=error)
        if deliveries < job.max_deliveries:
            self._enqueue(job, at=self.wall_time + RETRY_SECONDS * deliveries)
        else:
            self._save(job, State.FAILED)

    @command
    def mark_reported(self, token: int, ids: list[int]) -> None:
        self.reporter.check(token)
        for id in ids:
            self._save(self.jobs[id], State.REPORTED)

    @command
    def start_clean_up(self) -> None:
        """Every worker calls this when it starts. Setting the same recurring timer again has no effect."""
        self.every(CLEAN_UP_SECONDS, self.clean_up)

    # Commands for timers.

    @command(allow_clients=False)
    def submit_scheduled(self, name: str, payload: Json, priority: int) -> None:
        self.last_id += 1
        self._enqueue(Job(self.last_id, payload, priority, schedule=name))

    @command(allow_clients=False)
    def release(self, id: int) -> None:
        self._enqueue(self.jobs[id])

    @command(allow_clients=False)
    def clean_up(self) -> None:
        """Delete old jobs, a page at a time, because other commands wait while this one runs."""
        cutoff = self.wall_time - KEEP_SECONDS
        old = [
            entry
            for state in (State.DONE, State.REPORTED)
            for entry in self.by_state.range((state,), (state, cutoff), limit=PAGE_SIZE)
        ]
        for key, id in old:
            del self.by_state[key], self.jobs[id]
        if len(old) >= PAGE_SIZE:
            self.after(0.01, self.clean_up)

    def _enqueue(self, job: Job, at: float | None = None) -> None:
        if at is None:
            self.queue.put(self._save(job, State.QUEUED), job.priority)
        else:
            self._save(job, State.DELAYED)
            self.at(at, self.release, job.id)

    def _save(self, job: Job, state: State) -> Job:
        """Store a job in a new state, and move its entry in the index."""
        self.by_state.pop(job.key, None)
        job = replace(job, state=state, since=self.wall_time)
        self.jobs[job.id] = job
        self.by_state[job.key] = job.id
        return job


async def run_next(scheduler: Scheduler, run: Callable[[Json], Awaitable[Json]], ttl: float = 10) -> None:
    """Wait for a job, run it and record the outcome. If the claim is lost, `run` is canceled."""
    with suppress(LockLostError):  # The job returns to the queue.
        async with scheduler.queue.claim(ttl) as claim:
            job = claim.item
            deliveries = job.deliveries + claim.deliveries
            if deliveries > job.max_deliveries:
                await scheduler.fail.aio(claim.token, deliveries, "its last worker disappeared")
                return

            try:
                result = await run(job.payload)
            except Exception as error:
                await scheduler.fail.aio(claim.token, deliveries, repr(error))
            else:
                await scheduler.complete.aio(claim.token, deliveries, result)


async def report_failures(scheduler: Scheduler, name: str, send: Callable[[list[Job]], None]) -> None:
    """Send a report of the newly failed jobs once a minute, from only one of the workers."""
    while True:
        with suppress(LockLostError):
            async with scheduler.reporter.lead(name) as token:
                while True:
                    while failed := await scheduler.page.aio(State.FAILED):
                        send(failed)
                        await scheduler.mark_reported.aio(token, [job.id for job in failed])
                    await asyncio.sleep(60)


async def work(scheduler: Scheduler, run: Callable[[Json], Awaitable[Json]], tasks: int) -> None:
    async def run_jobs() -> None:
        while True:
            await run_next(scheduler, run)

    await scheduler.start_clean_up.aio()
    async with asyncio.TaskGroup() as group:
        group.create_task(report_failures(scheduler, f"{socket.gethostname()}:{os.getpid()}", print))
        for _ in range(tasks):
            group.create_task(run_jobs())


async def nap(payload: Json) -> Json:
    """Stands in for real work."""
    await asyncio.sleep(payload["seconds"])
    return {"woke_at": time.ctime()}


def main() -> None:
    parser = argparse.ArgumentParser(description="Run a worker, submit a job, or list jobs.")
    parser.add_argument("--servers", default="127.0.0.1:7201", metavar="HOST:PORT,...")
    actions = parser.add_subparsers(dest="action", required=True)
    actions.add_parser("work").add_argument("--tasks", type=int, default=8)
    actions.add_parser("list").add_argument("state", type=State, choices=State)
    submit = actions.add_parser("submit")
    submit.add_argument("payload", type=json.loads)
    submit.add_argument("--priority", type=int, default=0)
    submit.add_argument("--delay", type=float, metavar="SECONDS")
    options = parser.parse_args()

    with raft_engine.connect(Scheduler, options.servers.split(",")) as scheduler, suppress(KeyboardInterrupt):
        if options.action == "work":
            asyncio.run(work(scheduler, nap, options.tasks))
        elif options.action == "submit":
            at = None if options.delay is None else time.time() + options.delay
            print(scheduler.submit(options.payload, options.priority, at, timeout=10))
        else:
            after = None
            while jobs := scheduler.page(options.state, after, timeout=10):
                print(*jobs, sep="\n")
                after = jobs[-1].key


if __name__ == "__main__":
    main()
