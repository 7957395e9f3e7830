"""Test scheduler.py with three member processes and three worker processes. Run with `make scheduler`."""

import os
import random
import shutil
import sys
import time
from pathlib import Path

import raft_engine
from cluster import SECONDS, Process, until
from raft_engine.operator import Operator
from scheduler import Scheduler

JOBS = int(os.environ.get("JOBS", 10_000))
KILLS = 20
WORKER = """
import sys, time, raft_engine, scheduler
client = raft_engine.connect(scheduler.Scheduler, sys.argv[1:])
scheduler.work(client, lambda job: print(job, time.time(), flush=True))
"""


class Service:
    """The scheduler and its workers.

    Each job consists of its number and due time, which a worker prints along with the time of receipt. Any failed
    command terminates its caller.
    """

    def __init__(self, cluster):
        shutil.copy(Path(__file__).with_name("scheduler.py"), cluster.directory)
        self.cluster = cluster
        self.addresses = cluster.addresses(3)
        self.for_clients = cluster.addresses(3)
        self.members = {id: self.start(id) for id in self.addresses}
        self.workers = [
            Process(cluster, f"worker-{n}", sys.executable, "-c", WORKER, *self.for_clients.values()) for n in range(3)
        ]
        self.client = cluster.enter_context(raft_engine.connect(Scheduler, list(self.for_clients.values())))
        self.added = 0
        until(self.greet_workers, "every worker to receive a job", interval=0.1)

    def greet_workers(self):
        self.client.add(0, "hello", timeout=SECONDS)
        return all(worker.log() for worker in self.workers)

    def start(self, id):
        words = ["--id", id, "--members", ",".join(self.addresses.values()), "--client-listen", self.for_clients[id]]
        words += ["--data-dir", f"scheduler-{id}"]
        member = Process(
            self.cluster,
            f"member-{id}",
            sys.executable,
            "-m",
            "raft_engine",
            "serve",
            "scheduler:Scheduler",
            *words,
            talks=True,
        )
        member.line()
        return member

    def leader(self):
        return Operator(self.addresses[1], cluster="scheduler").group_status(1).leader

    def add(self, count):
        for number in range(self.added, self.added + count):
            when = time.time() + random.uniform(0, 10)
            self.client.add(when, f"{number} {when!r}", timeout=SECONDS)
        self.added += count

    def delays(self):
        """Wait for all jobs, and return how late each was, in seconds."""

        def rows():
            assert [worker.poll() for worker in self.workers] == [None] * 3
            return [
                line.split() for worker in self.workers for line in worker.log().split("\n")[:-1] if "hello" not in line
            ]

        until(lambda: len(rows()) >= self.added, "all jobs", interval=1)
        assert sorted(int(number) for number, _, _ in rows()) == list(range(self.added)), "each job must run once"
        delays = sorted(float(got) - float(due) for _, due, got in rows())
        assert delays[0] >= 0, "a job was early"
        return delays


def test_each_job_is_handed_out_once_while_leaders_are_killed(cluster):
    service = Service(cluster)
    for _ in range(KILLS):
        service.add(JOBS // KILLS)
        leader = until(service.leader, "a leader", despite=raft_engine.RaftError)
        service.members[leader].kill()
        service.members[leader] = service.start(leader)
    service.delays()


def test_jobs_are_on_time_without_faults(cluster):
    service = Service(cluster)
    service.add(1_000)
    delays = service.delays()
    median = delays[len(delays) // 2]
    p99 = delays[len(delays) * 99 // 100]
    print(f"\njob delay: median {median * 1000:.1f} ms, p99 {p99 * 1000:.1f} ms")
    assert median < 0.1, "the median delay is too high to be explained by a busy machine"
