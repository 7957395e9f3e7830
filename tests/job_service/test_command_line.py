"""Run the commands in the opening comment of examples/scheduler.py."""

import signal
import subprocess
import sys

from cluster import SECONDS, Process, until
from service import EXAMPLES


def test_a_submitted_job_is_run_and_listed(cluster):
    address = cluster.address()
    serve = ["serve", "scheduler:Scheduler", "--data-dir", cluster.directory / "data"]
    serve += ["--members", cluster.address(), "--client-listen", address]
    Process(cluster, "member", sys.executable, "-m", "raft_engine", *serve, cwd=EXAMPLES)
    program = [sys.executable, EXAMPLES / "scheduler.py", "--servers", address]
    worker = Process(cluster, "worker", *program, "work")

    def run(*words):
        return subprocess.check_output([*program, *words], text=True, timeout=SECONDS)

    assert run("submit", '{"seconds": 0}', "--delay", "0.1") == "1\n"
    assert "woke_at" in until(lambda: run("list", "done"), "the job to be done")
    assert worker.end(signal.SIGTERM) == -signal.SIGTERM
    assert worker.log() == ""
