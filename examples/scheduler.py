"""A job scheduler replicated across three servers.

A job is assigned to a worker when it is due, never earlier, and is reassigned if that worker dies.

Start three members, each with its own ID, directory and client address. Then start workers and add jobs:

    python -m raft_engine serve scheduler:Scheduler --id 1 --client-listen 127.0.0.1:7201 \\
        --data-dir scheduler-1 --members 127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103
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
    due: Queue[str]  # Jobs that are waiting for a worker.
    idle: Queue[str]  # Workers that are waiting for a job.
    assigned: Dict[str, tuple[str, Timer]]  # Each busy worker's job, and the timer that requeues it.

    @command
    def add(self, when: float, job: str) -> None:
        """Schedule a job for the Unix time `when`."""
        self.at(when, self.release, job)

    @command
    def release(self, job: str) -> None:
        """Queue a job that has become due or whose worker did not finish in time."""
        self.due.put(job)
        self.assign()

    @command
    def ready(self, worker: str) -> None:
        """Mark the worker's previous job, if any, as finished, and request another."""
        if worker in self.assigned:
            _job, timer = self.assigned.pop(worker)
            self.cancel_timer(timer)
        self.idle.put(worker)
        self.assign()

    def assign(self) -> None:
        if self.due and self.idle:
            job = self.due.get()
            timer = self.after(SECONDS_TO_FINISH, self.release, job)
            worker = self.idle.get()
            self.assigned[worker] = (job, timer)

    @query(waits=True)
    def job_of(self, worker: str) -> str:
        """Return the worker's job, waiting until one is assigned."""
        if worker not in self.assigned:
            return self.assigned.wait_for_change(worker)
        job, _timer = self.assigned[worker]
        return job


def work(scheduler, run=print):
    worker = uuid.uuid4().hex
    while True:
        scheduler.ready(worker, timeout=None)
        job = scheduler.job_of(worker, timeout=None)
        run(job)


if __name__ == "__main__":
    with raft_engine.connect(Scheduler, sys.argv[1].split(",")) as client:
        if len(sys.argv) == 2:
            work(client)
        else:
            delay_seconds = float(sys.argv[2])
            client.add(time.time() + delay_seconds, sys.argv[3], timeout=5)
