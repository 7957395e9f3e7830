"""A worker process that runs jobs in many tasks, and contends for the lock. Arguments: its name and the addresses."""

import asyncio
import contextlib
import random
import sys
import time

import raft_engine
from audited import TTL, Audited
from beliefs import Journal
from raft_engine import Json, LockLostError
from scheduler import run_next

TASKS = 32


async def run(payload: Json) -> Json:
    await asyncio.sleep(payload["seconds"])
    return payload["tag"]


async def run_jobs(scheduler: Audited) -> None:
    while True:
        await run_next(scheduler, run, TTL)


async def contend(scheduler: Audited, name: str) -> None:
    journal = Journal(name)
    while True:
        hold = scheduler.reporter.lead(name, TTL)
        with contextlib.suppress(LockLostError):
            async with hold as token:
                with journal.block(token, hold.remaining) as note_belief:
                    await scheduler.mark_reported.aio(token, [])
                    release_at = time.monotonic() + random.uniform(0, 2 * TTL)
                    while time.monotonic() < release_at:
                        note_belief()
                        await asyncio.sleep(0.02)


async def main(name: str, *addresses: str) -> None:
    with raft_engine.connect(Audited, addresses) as scheduler:
        await asyncio.gather(contend(scheduler, name), *(run_jobs(scheduler) for _ in range(TASKS)))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
