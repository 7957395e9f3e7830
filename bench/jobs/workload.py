"""The load that both sides get, and what a side has to provide for it."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from multiprocessing.connection import Connection

PAYLOAD = {"task": "send_email", "to": "ada@example.com", "template": "welcome", "user": 12345}
RESULT = {"status": "sent"}
TTL = 10.0
BACKLOG = 1_000
"""The number of jobs that are queued at the start, so that a claim never has to wait or poll."""

type RunJob = Callable[[], Awaitable[None]]
"""Submits one job, and claims and completes the next."""

type Connect = Callable[[int], AbstractAsyncContextManager[list[RunJob]]]
"""Connects that many workers. It is sent to the load processes, so it must be picklable."""


@dataclass(frozen=True)
class Side:
    """A running job service.

    Attributes:
        pids: The server processes, without their children.
        tidy: Runs after each round, outside the measured time.
    """

    name: str
    pids: list[int]
    connect: Connect
    tidy: Callable[[], None] = lambda: None


def generate_load(connect: Connect, workers: int, parent: Connection) -> None:
    """Report readiness, receive a period on the monotonic clock, and send the number of jobs completed in it."""

    async def count(run_job: RunJob, start: float, end: float) -> int:
        completed = 0
        while time.monotonic() < end:
            await run_job()
            completed += start <= time.monotonic() < end
        return completed

    async def run() -> None:
        async with connect(workers) as runners:
            await asyncio.gather(*(run_job() for run_job in runners))
            parent.send("ready")
            start, end = parent.recv()
            parent.send(sum(await asyncio.gather(*(count(run_job, start, end) for run_job in runners))))
            parent.recv()  # Stay connected until the parent has read the CPU times.

    asyncio.run(run())
