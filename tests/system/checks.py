"""The checks that need the history. Each function raises `Failure` if its property does not hold."""

from __future__ import annotations

import collections
import itertools
import json
import re
import statistics
import subprocess

from deployment import PROGRAMS, Deployment, Failure
from history import Condition, History
from workload import MAX_LATENESS, Epoch

Logs = dict[tuple[int, str], list[str]]

# What a server may need beyond the interpreter and its own code, which is generous for the configured limits.
MAX_MEMORY_BYTES = {True: 120 << 20, False: 400 << 20}
WARNING = re.compile(r"^(?:[\d.]+ (?:WARNING|ERROR|CRITICAL)|system: (?:warning|error)): .*", re.M)
# The workload causes these on purpose: a command raises an exception, and abandoned sessions fill a small table.
EXPECTED_WARNING = re.compile(r"command refuse failed|evicted a session")


def check_exactly_once(history: History, logs: Logs) -> None:
    counts = {place: collections.Counter(log) for place, log in logs.items()}
    for each in list(history.operations):
        if each.kind in ("append", "timer") and (each.group, each.key) in counts:
            count = counts[each.group, each.key].pop(each.value, 0)
            if count not in {"ok": [1], "not-applied": [0], "unknown": [0, 1]}[each.outcome]:
                raise Failure("exactly once", f"{each} was applied {count} times")

    if invented := {place: list(tokens) for place, tokens in counts.items() if tokens}:
        raise Failure("exactly once", f"nobody appended {invented}")


def check_order(history: History, logs: Logs) -> None:
    """No token precedes one that had been acknowledged before it was sent, even if no read happened to notice."""
    appends = {(each.group, each.key, each.value): each for each in list(history.operations) if each.kind == "append"}
    for place, log in logs.items():
        latest = None
        for each in filter(None, (appends.get((*place, token)) for token in log)):
            if latest and each.outcome == "ok" and each.end < latest.start:
                raise Failure("linearizability", f"{each} follows {latest} in the log")
            if latest is None or each.start > latest.start:
                latest = each


def check_linearizability(deployment: Deployment, history: History, logs: Logs) -> None:
    """A write with an unknown outcome can take effect at any later time. It is left out if it never did."""
    clients = collections.defaultdict(itertools.count().__next__)
    operations = []
    for each in list(history.operations):
        log = logs.get((each.group, each.key))
        is_write = each.kind == "append"
        if (
            log is None
            or each.kind not in ("append", "last")
            or not (each.outcome == "ok" or is_write and each.value in log)
        ):
            continue

        end = each.end if each.outcome == "ok" else history.now()
        client = clients[each.client if each.outcome == "ok" else each.value]
        step = {"Client": client, "Key": f"{each.group}/{each.key}", "Value": each.value, "IsWrite": is_write}
        operations.append(step | {"Start": int(each.start * 1e9), "End": int(end * 1e9)})

    file = deployment.directory / "history.json"
    file.write_text(json.dumps(operations))
    ended = subprocess.run(
        [PROGRAMS / "porcupine", file, file.with_name("porcupine.html")], capture_output=True, text=True
    )
    if ended.returncode != 0:
        raise Failure("linearizability" if "Illegal" in ended.stdout else "Porcupine", f"{ended.stdout}{ended.stderr}")


def check_watches(epoch: Epoch, logs: Logs) -> None:
    for key, seen in epoch.watched.items():
        if seen != logs[1, key]:
            raise Failure("watch", f"the watch of {key} reported {seen}, but the log is {logs[1, key]}")


def check_timers(history: History, epoch: Epoch) -> None:
    """Log time may jump at an election, so an early timer is a failure only in a healthy group."""
    for timer in list(history.operations):
        if timer.kind != "timer" or timer.outcome != "ok" or timer.value not in epoch.seen_at:
            continue

        delay, fired = epoch.workload.delays[timer.value], epoch.seen_at[timer.value]
        condition = history.worst_condition(timer.start, fired)
        is_early = condition == Condition.HEALTHY and fired < timer.start + delay - 0.01
        if is_early or fired - (timer.end + delay) > MAX_LATENESS.get(condition, float("inf")):
            raise Failure("timer", f"{timer} had a delay of {delay:.1f} s, and fired at {fired:.1f} s")


def check_fencing(history: History) -> None:
    holds = sorted((each for each in history.operations if each.kind == "lock"), key=lambda each: each.start)
    for earlier, later in zip(holds, holds[1:]):
        if later.start < earlier.end or int(later.value) <= int(earlier.value):
            raise Failure("fencing", f"{later} follows {earlier}")


def check_survivors(history: History, before: Logs, after: Logs, complete_until: float, discarded_from: float) -> None:
    """After a restore or recovery, each log is a prefix of what it was, and ends between the two times."""
    for place, log in after.items():
        if log != before[place][: len(log)]:
            raise Failure("restore", f"{place} was {before[place]}, and is now {log}")

    surviving = {place: set(log) for place, log in after.items()}
    for each in list(history.operations):
        if each.kind == "append" and each.outcome == "ok" and each.value in before.get((each.group, each.key), ()):
            has_survived = each.value in surviving.get((each.group, each.key), ())
            if each.end < complete_until and not has_survived or each.start > discarded_from and has_survived:
                raise Failure("restore", f"{each} has {'survived' if has_survived else 'been lost'}")


def check_reported_health(history: History) -> None:
    """Reports must agree with the injected faults, and with what clients experience."""
    reports = [each for each in history.operations if each.kind == "health"]
    for report in reports:
        if report.value != "healthy" and history.worst_condition(report.start, report.end) == Condition.HEALTHY:
            raise Failure("reported health", f"nothing was wrong, but raftctl reported {report}")

    writes = [each for each in history.operations if each.kind == "append" and each.group == 1]
    for health, run in itertools.groupby(reports, lambda report: report.value):
        first, *rest = run
        start, end = first.end, rest[-1].start if rest else 0
        if health == "healthy":
            wrong = [each for each in writes if min(end, each.end) - max(start, each.start) > 6]
        else:
            served = [each for each in writes if each.outcome == "ok" and start < each.start and each.end < end]
            wrong = served if health == "unavailable" and len(served) > 20 and end - start > 3 else []
        if wrong:
            raise Failure("reported health", f"{health} from {start:.1f} to {end:.1f} s, despite {wrong[0]}")


def check_latency(history: History, start: float, limit: float) -> None:
    """Remote clients have been fast since `start`."""
    writes = [each for each in list(history.operations) if each.client in ("first", "second") and each.end > start]
    latencies = [each.end - each.start for each in writes if each.kind == "append"]
    if not latencies or statistics.median(latencies) > limit:
        raise Failure("latency", f"one faulty server still slows down the clients, whose writes took {latencies}")


def check_metrics(deployment: Deployment) -> None:
    """A running group reports the metric that the alerts rely on, and a stopped group does not claim to lead."""

    def states() -> dict[str, str]:
        return {each["address"]: each["state"] for each in deployment.status()["servers"] if each["server"]}

    before = states()
    # A witness does not report any metrics for its groups.
    servers = [server for server in deployment.full_servers if server.address in before]
    metrics = {server.address: deployment.raftctl("metrics", servers=[server]) for server in servers}
    for address, state in states().items() & before.items():
        if state in ("leader", "follower") and "raft_leader{" not in metrics.get(address, "raft_leader{"):
            raise Failure("metrics", f"{address} does not report raft_leader")
        if re.search(r'^raft_leader\{.*group="1".*\} 1$', metrics.get(address, ""), re.M) and state in (
            "stopped",
            "not-started",
        ):
            raise Failure("metrics", f"the group is {state} at {address}, but its metrics say that it leads")


def check_memory(deployment: Deployment) -> None:
    for server in deployment.servers:
        server.check_process()
        if server.peak_memory_bytes > MAX_MEMORY_BYTES[deployment.topology.has_small_limits]:
            raise Failure("memory", f"{server.name} has used {server.peak_memory_bytes >> 20} MiB")


def log_sizes(deployment: Deployment) -> dict[str, int]:
    return {server.name: server.log_file.stat().st_size for server in deployment.servers}


def check_warnings(deployment: Deployment, sizes: dict[str, int]) -> None:
    """No server has logged a warning since its log had this size."""
    for server in deployment.servers:
        for warning in WARNING.findall(server.log_file.read_bytes()[sizes[server.name] :].decode(errors="replace")):
            if not EXPECTED_WARNING.search(warning):
                raise Failure("warning", f"{server.name} of a healthy group logged: {warning}")
