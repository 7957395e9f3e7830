"""A randomized test of the whole product, with real processes. See README.md.

run.py --seeds 7 8                  run these seeds
run.py --minutes 60 --jobs 2        run new seeds for an hour in total
run.py --schedule FILE              run a saved schedule again
run.py --schedule FILE --reduce     remove the events that the failure does not need
"""

from __future__ import annotations

import argparse
import dataclasses
import itertools
import random
import shutil
import signal
import sys
import traceback
from concurrent.futures import FIRST_COMPLETED, ProcessPoolExecutor, wait
from pathlib import Path
from typing import NamedTuple

sys.path.append(str(Path(__file__).resolve().parents[1]))

import checks
from cluster import Cluster
from deployment import PROGRAMS, Deployment, Failure
from events import Events
from history import History
from schedule import Schedule, generate
from timeline import write_timeline
from workload import Workload

# A busy disk would add faults that are not in the schedule. No event loses the page cache, so a disk is not needed.
DATA_PARENT = Path("/dev/shm") if Path("/dev/shm").is_dir() and shutil.disk_usage("/dev/shm").free > 2 << 30 else None


class Result(NamedTuple):
    seconds: float
    # The check that failed, or None.
    check: str | None
    report: str


def perform(schedule: Schedule, deployment: Deployment, history: History, workload: Workload) -> None:
    events = Events(deployment, history, workload)
    for server in deployment.servers:
        server.start()
    events.repair()
    workload.begin_epoch()

    for event in schedule.events:
        events.perform(event)

    events.finish_epoch()
    checks.check_warnings(deployment, events.log_sizes)
    events.disturb()
    if workload.read_logs(events.finished_logs) != {
        place: log for place, log in events.finished_logs.items() if place[0] in deployment.groups
    }:
        raise Failure("exactly once", "a log from an earlier epoch has changed")
    for group in deployment.groups[:3]:
        events.check_consistency(group)
    history.pause(0)


def run(schedule: Schedule) -> Result:
    history = History()
    with Cluster(DATA_PARENT) as cluster:
        deployment = Deployment(cluster, schedule.topology, history.note)
        workload = Workload(deployment, history)
        try:
            perform(schedule, deployment, history, workload)
        except Exception as error:
            if not history.failures:
                history.fail(error if isinstance(error, Failure) else Failure("exception", traceback.format_exc()))
        workload.close()

        summary = f"seed {schedule.seed}: {history.now():.0f} s, {len(history.operations)} operations"
        if not history.failures:
            return Result(history.now(), None, f"{summary}: ok")
        kept = keep_evidence(schedule, deployment, history)
        return Result(
            history.now(), history.failures[0].check, f"{summary}: FAILED, see {kept}\n    {history.failures[0]}"
        )


def keep_evidence(schedule: Schedule, deployment: Deployment, history: History) -> Path:
    """Each failure gets a new directory, because a rare one may never happen again."""
    candidates = (PROGRAMS / "failures" / f"{schedule.seed}-{number}" for number in itertools.count(1))
    kept = next(path for path in candidates if not path.exists())
    kept.mkdir(parents=True)
    schedule.save(kept / "schedule.json")
    write_timeline(history, f"Seed {schedule.seed}: {schedule.topology}", kept / "timeline.html")
    for file in [*deployment.directory.glob("*.log"), *deployment.directory.glob("*.html")]:
        shutil.copy(file, kept)
    return kept


def reduce(schedule: Schedule) -> Result:
    """Remove one event at a time, for as long as the same check fails. Timing varies, so this is best effort."""
    failed = run(schedule)
    for position in reversed(range(len(schedule.events)) if failed.check else []):
        shorter = dataclasses.replace(schedule, events=schedule.events[:position] + schedule.events[position + 1 :])
        if (result := run(shorter)).check == failed.check:
            schedule, failed = shorter, result
        print(f"{len(schedule.events)} events are left", flush=True)
    return failed


def run_all(schedules: list[Schedule] | map[Schedule], jobs: int, max_seconds: float) -> list[Result]:
    results, running, schedules = [], set(), iter(schedules)
    with ProcessPoolExecutor(jobs) as pool:
        while True:
            if sum(result.seconds for result in results) < max_seconds:
                running |= {pool.submit(run, schedule) for schedule in itertools.islice(schedules, jobs - len(running))}
            if not running:
                return results

            done, running = wait(running, return_when=FIRST_COMPLETED)
            for future in done:
                results.append(future.result())
                print(results[-1].report, flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seeds", type=int, nargs="+", help="the seeds to run")
    parser.add_argument("--first-seed", type=int, default=random.randrange(1 << 30), help="otherwise, where to start")
    parser.add_argument("--minutes", type=float, default=10, help="the total duration of the runs, without --seeds")
    parser.add_argument("--events", type=int, default=8, help="the number of events for each seed")
    parser.add_argument("--evaluate", action="store_true", help="only run state machines that evaluate")
    parser.add_argument("--jobs", type=int, default=1, help="the number of concurrent runs")
    parser.add_argument("--schedule", type=Path, help="run this file instead of a seed")
    parser.add_argument("--reduce", action="store_true", help="shorten the schedule while it keeps failing")
    options = parser.parse_args()
    # Clean up as after Ctrl-C.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    if options.schedule:
        results = [(reduce if options.reduce else run)(Schedule.load(options.schedule))]
        print(results[0].report)
    else:
        seeds = options.seeds or itertools.count(options.first_seed)
        schedules = map(lambda seed: generate(seed, options.events, options.evaluate), seeds)
        results = run_all(schedules, options.jobs, float("inf") if options.seeds else 60 * options.minutes)

    failed = sum(result.check is not None for result in results)
    print(
        f"{sum(result.seconds for result in results) / 60:.1f} minutes: {len(results) - failed} passed, {failed} failed"
    )
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
