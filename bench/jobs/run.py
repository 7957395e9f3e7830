"""Compares the jobs per second of examples/scheduler.py with the same logic on PostgreSQL. See bench/README.md."""

import argparse
import multiprocessing
import os
import statistics
import time
from collections.abc import Collection
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple

import on_libraft
import on_postgresql
from cluster import Cluster
from workload import Side, generate_load

DATA = Path(__file__).resolve().parents[1] / "out" / "data"
WARM_UP_SECONDS = 1.0


class Round(NamedTuple):
    jobs_per_second: float
    server_cpu_us: float  # Per job.
    worker_cpu_us: float


def cpu_seconds(pids: Collection[int]) -> float:
    """Return the CPU time of these processes and their children, including children that have exited."""
    ticks = 0
    for file in Path("/proc").glob("[0-9]*/stat"):
        with suppress(FileNotFoundError, ProcessLookupError):
            fields = file.read_text().rpartition(")")[2].split()
            if int(file.parent.name) in pids or int(fields[1]) in pids:
                ticks += sum(map(int, fields[11:15]))  # utime, stime, cutime and cstime
    return ticks / os.sysconf("SC_CLK_TCK")


def measure(side: Side, workers: int, processes: int, seconds: float) -> Round:
    context = multiprocessing.get_context("spawn")
    pipes, pids = [], []
    with ExitStack() as stack:
        for _ in range(processes):
            ours, theirs = context.Pipe()
            process = context.Process(target=generate_load, args=(side.connect, workers // processes, theirs))
            with theirs:
                process.start()
            stack.callback(process.join)
            stack.push(lambda error, *_, process=process: process.kill() if error else None)
            pipes.append(stack.enter_context(ours))
            pids.append(process.pid or 0)

        for pipe in pipes:
            pipe.recv()
        start = time.monotonic() + WARM_UP_SECONDS
        for pipe in pipes:
            pipe.send((start, start + seconds))

        def cpu_at(moment: float) -> tuple[float, float]:
            time.sleep(max(moment - time.monotonic(), 0))
            return cpu_seconds(side.pids), cpu_seconds(pids)

        before, after = cpu_at(start), cpu_at(start + seconds)
        jobs = sum(pipe.recv() for pipe in pipes)
        for pipe in pipes:
            pipe.send("exit")

    side.tidy()
    return Round(jobs / seconds, (after[0] - before[0]) / jobs * 1e6, (after[1] - before[1]) / jobs * 1e6)


def compare(sides: list[Side], workers: int, options: argparse.Namespace) -> None:
    rounds: dict[str, list[Round]] = {side.name: [] for side in sides}
    for number in range(options.rounds):
        for side in reversed(sides) if number % 2 else sides:
            rounds[side.name].append(measure(side, workers, options.processes, options.seconds))

    print(f"\n{f'{workers} workers':20}{'jobs/s':>8}{'range':>18}{'server CPU/job':>17}{'worker CPU/job':>17}")
    for name, results in rounds.items():
        rate, server_cpu, worker_cpu = map(statistics.median, zip(*results))
        spread = f"{min(results).jobs_per_second:,.0f} to {max(results).jobs_per_second:,.0f}"
        print(f"{name:20}{rate:8,.0f}{spread:>18}{server_cpu:14,.0f} µs{worker_cpu:14,.0f} µs")
    ratios = [ours.jobs_per_second / theirs.jobs_per_second for ours, theirs in zip(*rounds.values())]
    print(f"{'ratio':20}{statistics.median(ratios):8.2f}{f'{min(ratios):.2f} to {max(ratios):.2f}':>18}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--workers", type=int, nargs="+", default=[8, 64], help="tasks, in all processes together")
    parser.add_argument("--processes", type=int, default=2)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=float, default=5.0, help="the measured time of each round")
    options = parser.parse_args()
    if min(options.processes, options.rounds, options.seconds, *options.workers) <= 0:
        parser.error("all values must be positive")
    if any(workers % options.processes for workers in options.workers):
        parser.error("--workers must be multiples of --processes")

    DATA.mkdir(parents=True, exist_ok=True)
    with Cluster(DATA) as ours, Cluster(DATA) as theirs:
        sides = [on_libraft.start(ours), on_postgresql.start(theirs)]
        for workers in options.workers:
            compare(sides, workers, options)


if __name__ == "__main__":
    main()
