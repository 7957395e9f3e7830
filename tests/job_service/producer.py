"""A process that submits jobs and overloads the group. Arguments: its name and the addresses.

It reads these requests from standard input, and answers each with a line:

    submit COUNT   Start to submit that many jobs.
    flood          Start to offer more work than the group can do.
    overloads      Print how many calls have raised OverloadedError since then.
    settle         End the flood, and wait until the jobs are acknowledged.
    report         Print the acknowledged and the refused submissions as JSON.
"""

import asyncio
import itertools
import json
import random
import sys
from collections.abc import Iterator

import raft_engine
from audited import TTL, Audited
from raft_engine import NotAppliedError, OverloadedError, UnknownOutcomeError

TASKS = 128
SUBMIT_TIMEOUT_SECONDS = 3.0
FLOOD_TIMEOUT_SECONDS = 1.0
OCCUPY_SECONDS = 0.01


class Producer:
    def __init__(self, name: str, scheduler: Audited) -> None:
        self.scheduler = scheduler
        self.tags = (f"{name}/{number}" for number in itertools.count())
        self.acknowledged: dict[str, int] = {}  # The ID of each tag.
        self.refused: list[str] = []  # The tags that must not exist.
        self.overloads = 0

    async def submit(self, jobs: Iterator[int]) -> None:
        for _ in jobs:
            while not await self.try_to_submit(next(self.tags)):
                await asyncio.sleep(0.1)

    async def try_to_submit(self, tag: str) -> bool:
        # A few jobs outlast the TTL, so their claims depend on renewals. No job is given up, however unlucky it is.
        payload = {"tag": tag, "seconds": 1.5 * TTL if random.random() < 0.02 else 0}
        submit = self.scheduler.submit.within(SUBMIT_TIMEOUT_SECONDS)
        try:
            self.acknowledged[tag] = await submit.aio(payload, random.randrange(3), max_deliveries=1_000)
        except NotAppliedError as error:
            self.overloads += isinstance(error, OverloadedError)
            self.refused.append(tag)
        except UnknownOutcomeError:
            pass
        return tag in self.acknowledged

    async def flood(self) -> None:
        """Offer twice the leader's capacity, whether or not it keeps up."""
        async with asyncio.TaskGroup() as group:
            while True:
                for _ in range(10):
                    group.create_task(self.occupy())
                await asyncio.sleep(5 * OCCUPY_SECONDS)

    async def occupy(self) -> None:
        try:
            await self.scheduler.occupy.aio(OCCUPY_SECONDS, timeout=FLOOD_TIMEOUT_SECONDS)
        except (NotAppliedError, UnknownOutcomeError) as error:
            self.overloads += isinstance(error, OverloadedError)


async def main(name: str, *addresses: str) -> None:
    async with raft_engine.connect(Audited, addresses) as scheduler, asyncio.TaskGroup() as group:
        producer = Producer(name, scheduler)
        submitters: list[asyncio.Task[None]] = []
        floods: list[asyncio.Task[None]] = []

        while request := await asyncio.to_thread(sys.stdin.readline):
            answer: object = "ok"
            match request.split():
                case ["submit", count]:
                    jobs = iter(range(int(count)))
                    submitters = [group.create_task(producer.submit(jobs)) for _ in range(TASKS)]
                case ["flood"]:
                    producer.overloads = 0
                    floods.append(group.create_task(producer.flood()))
                case ["overloads"]:
                    answer = producer.overloads
                case ["settle"]:
                    while floods:
                        floods.pop().cancel()
                    await asyncio.gather(*submitters)
                case ["report"]:
                    answer = {"acknowledged": producer.acknowledged, "refused": producer.refused}
                case _:
                    raise ValueError(f"unknown request: {request!r}")
            print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
