"""The job service of examples/scheduler.py: three members that run `serve`, and workers that are their clients."""

import asyncio
import contextlib
import functools
import sys
from collections.abc import AsyncIterator

import raft_engine
from cluster import SECONDS, Cluster, Process
from raft_engine import Json
from scheduler import Scheduler, run_next
from workload import BACKLOG, PAYLOAD, RESULT, TTL, RunJob, Side


def start(cluster: Cluster) -> Side:
    peers, addresses = ",".join(cluster.addresses(3).values()), cluster.addresses(3)
    pids = []
    for id, address in addresses.items():
        serve = ["-m", "raft_engine", "serve", "scheduler:Scheduler", "--id", id, "--members", peers]
        serve += ["--client-listen", address, "--data-dir", f"member-{id}"]
        pids.append(Process(cluster, f"member-{id}", sys.executable, *serve).pid)

    asyncio.run(_fill(list(addresses.values())))
    return Side("libraft", pids, functools.partial(_connect, list(addresses.values())))


async def _fill(addresses: list[str]) -> None:
    async with raft_engine.connect(Scheduler, addresses) as scheduler:
        await asyncio.gather(*(scheduler.submit.aio(PAYLOAD, timeout=SECONDS) for _ in range(BACKLOG)))


async def _run(payload: Json) -> Json:
    return RESULT


@contextlib.asynccontextmanager
async def _connect(addresses: list[str], workers: int) -> AsyncIterator[list[RunJob]]:
    async def run_job() -> None:
        await scheduler.submit.aio(PAYLOAD)
        await run_next(scheduler, _run, TTL)

    async with raft_engine.connect(Scheduler, addresses) as scheduler:
        yield [run_job] * workers
