"""Runs the members, workers and producers of the job service, and injects faults."""

import json
import os
import random
import signal
import sys
import time
from pathlib import Path
from typing import Any

import raft_engine
from audited import TTL, Audited
from cluster import SECONDS, Cluster, Process, until
from raft_engine.operator import Operator

HERE = Path(__file__).resolve().parent
EXAMPLES = HERE.parents[1] / "examples"
MEMBERS = ("member-1", "member-2", "member-3")
WORKERS = ("worker-1", "worker-2", "worker-3")
PRODUCERS = ("producer-1", "producer-2")


class Service:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.peer_addresses = [cluster.address() for _ in MEMBERS]
        self.client_addresses = [cluster.address() for _ in MEMBERS]
        self.processes = {name: self._start(name) for name in (*MEMBERS, *WORKERS, *PRODUCERS)}
        self.client = cluster.enter_context(raft_engine.connect(Audited, self.client_addresses))

    def _start(self, name: str) -> Process:
        role, number = name.split("-")
        if role == "member":
            words = ["-m", "raft_engine", "serve", "audited:Audited", "--id", number, "--data-dir", name]
            words += ["--members", ",".join(self.peer_addresses)]
            words += ["--client-listen", self.client_addresses[int(number) - 1]]
        else:
            words = [str(HERE / f"{role}.py"), name, *self.client_addresses]

        path = os.pathsep.join(filter(None, [str(HERE), str(EXAMPLES), os.environ.get("PYTHONPATH")]))
        environment = {**os.environ, "PYTHONPATH": path}
        process = Process(self.cluster, name, sys.executable, *words, talks=True, env=environment)
        if role == "member":
            assert process.line(), f"{name} did not start"
        return process

    def check_running(self) -> None:
        exited = [name for name, process in self.processes.items() if process.poll() is not None]
        assert not exited, f"exited by themselves: {exited}"

    def ask_producers(self, request: str) -> list[Any]:
        answers = [self.processes[name].ask(request) for name in PRODUCERS]
        assert None not in answers, "a producer has exited"
        return [json.loads(answer) for answer in answers if answer]

    def leader(self) -> str:
        def ask() -> int | None:
            return Operator(random.choice(self.peer_addresses), cluster="audited").group_status(1).leader

        return f"member-{until(ask, 'a leader', despite=raft_engine.RaftError)}"

    def lock_holder(self) -> str:
        return str(until(lambda: self.client.lock_holder(timeout=SECONDS), "a holder of the lock"))

    def kill(self, name: str) -> None:
        """Kill a process, and restart it after a moment."""
        self.check_running()
        self.processes[name].kill()
        time.sleep(random.uniform(0, TTL))
        self.processes[name] = self._start(name)

    def suspend(self, name: str) -> None:
        """Suspend a process for longer than the TTL."""
        self.processes[name].send_signal(signal.SIGSTOP)
        time.sleep(random.uniform(1.2, 2) * TTL)
        self.processes[name].send_signal(signal.SIGCONT)
