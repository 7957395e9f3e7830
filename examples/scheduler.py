"""A job scheduler on three servers. A job is handed out when it is due, never before, and again if its worker dies.

Start three members, each with its id and its address for clients. Then start workers, and add jobs:

    python -m raft_engine serve scheduler:Scheduler --id 1 --client-listen 127.0.0.1:7201 \\
        --members 127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103
    python scheduler.py 127.0.0.1:7201,127.0.0.1:7202
    python scheduler.py 127.0.0.1:7201,127.0.0.1:7202 2.5 "water the plants"
"""

import sys
import time
import uuid

import raft_engine
from raft_engine import Dict, Queue, Replicated, Timer, command, query

SECONDS_TO_FINISH = 60


class Scheduler(Replicated):
    due: Queue[str]
    idle: Queue[str]
    given: Dict[str, tuple[str, Timer]]  # The job of each busy worker, and the timer that releases it again.

    @command
    def add(self, when: float, job: str) -> None:
        self.at(when, self.release, job)

    @command
    def release(self, job: str) -> None:
        self.due.put(job)
        self.hand_out()

    @command
    def ready(self, worker: str) -> None:
        if worker in self.given:
            self.cancel_timer(self.given.pop(worker)[1])
        self.idle.put(worker)
        self.hand_out()

    def hand_out(self) -> None:
        if self.due and self.idle:
            job = self.due.get()
            self.given[self.idle.get()] = job, self.after(SECONDS_TO_FINISH, self.release, job)

    @query(waits=True)
    def job_of(self, worker: str) -> str:
        return self.given[worker][0] if worker in self.given else self.given.wait_for_change(worker)


def work(scheduler, run=print):
    worker = uuid.uuid4().hex
    while True:
        scheduler.ready(worker, timeout=None)
        run(scheduler.job_of(worker, timeout=None))


if __name__ == "__main__":
    with raft_engine.connect(Scheduler, sys.argv[1].split(",")) as client:
        if len(sys.argv) == 2:
            work(client)
        client.add(time.time() + float(sys.argv[2]), sys.argv[3], timeout=5)
