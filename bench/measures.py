"""Definitions of the measurements, with their units and targets."""

from __future__ import annotations

import dataclasses
import math
import statistics
from collections.abc import Iterator

# Maps the read kind in a measurement name to the corresponding node request.
READS = {"linearizable": "read", "lease": "lease"}


@dataclasses.dataclass
class Measure:
    """A measurement: its target and the per-round results for the engine and the floor (the baseline)."""

    name: str
    title: str
    unit: str
    # The target for `result`, or None if the measurement is informational.
    target: float | None
    higher_is_better: bool
    ours: list[float] = dataclasses.field(default_factory=list)
    floor: list[float] = dataclasses.field(default_factory=list)

    @property
    def result(self) -> float:
        """The median value or, if there is a floor, the median of the per-round ratios to the floor.

        The ratio of the medians would be less accurate, because the machine's speed can vary between rounds. Within a
        round, the engine and the floor run back to back.
        """
        if not self.floor:
            return statistics.median(self.ours)
        return statistics.median(self.ratios)

    @property
    def ratios(self) -> list[float]:
        return sorted(ours / floor for ours, floor in zip(self.ours, self.floor, strict=True)) if self.floor else []

    @property
    def interval(self) -> tuple[float, float] | None:
        """The 95% confidence interval of the ratio (sign test), or None if there are too few rounds."""
        ratios, count = self.ratios, len(self.floor)
        outside = [
            k for k in range(count) if sum(math.comb(count, below) for below in range(k + 1)) / 2**count <= 0.025
        ]
        return (ratios[outside[-1]], ratios[-1 - outside[-1]]) if outside else None

    @property
    def met(self) -> bool | None:
        if self.target is None:
            return None
        return self.result >= self.target if self.higher_is_better else self.result <= self.target

    def as_json(self) -> dict:
        floor = statistics.median(self.floor) if self.floor else None
        return {
            "ours": statistics.median(self.ours),
            "floor": floor,
            "ratio": self.result if floor is not None else None,
            "interval": self.interval,
            "unit": self.unit,
            "rounds": len(self.ours),
            "target": self.target,
            "target_is": ("at least, " if self.higher_is_better else "at most, ") + ("ratio" if self.floor else "ours"),
            "met": self.met,
            "ours_rounds": self.ours,
            "floor_rounds": self.floor,
        }


def read_measures() -> Iterator[Measure]:
    for kind in READS:
        for where in ("leader", "follower"):
            yield Measure(f"read_{kind}_{where}_1", f"1 {kind} read at a time, {where}, p50", "us", None, False)
            yield Measure(f"read_{kind}_{where}_256", f"256 {kind} reads, {where}", "reads/s", None, True)


def measures() -> dict[str, Measure]:
    writes = [
        Measure("throughput_256x128", "256 outstanding, 128 B", "commands/s", 0.45, True),
        Measure("throughput_256x4096", "256 outstanding, 4 KiB", "commands/s", 0.85, True),
        Measure("throughput_4096x128", "4,096 outstanding, 128 B", "commands/s", 0.25, True),
        Measure("single_256x128", "256 outstanding, one per call, 128 B", "commands/s", 0.45, True),
        Measure("single_4096x128", "4,096 outstanding, one per call, 128 B", "commands/s", 0.25, True),
        Measure("latency_p50_1x128", "1 outstanding, 128 B, p50", "us", 1.5, False),
        Measure("latency_p99_1x128", "1 outstanding, 128 B, p99", "us", None, False),
    ]
    steady = [
        Measure("callers_steady_p50", "5,000 per second at random times, p50", "us", None, False),
        Measure("callers_steady_cpu", "CPU usage of three servers under that load", "cores", None, False),
        Measure("callers_reads_p50", "linearizable read under that load, p50", "us", None, False),
    ]

    rows = [
        *writes,
        # The floor is another build.
        *(
            Measure(f"against_{row.name}", row.title, row.unit, row.target and target, row.higher_is_better)
            for row in writes + steady
            for target in [0.98 if row.higher_is_better else 1.02]
        ),
        Measure("against_callers_threads_64", "64 blocking threads", "commands/s", 0.98, True),
        Measure("against_callers_session_256", "256 outstanding in a session", "commands/s", 0.98, True),
        # The floor is the same engine with the same number of commands submitted as arrays.
        Measure("callers_threads_64", "64 blocking threads vs. arrays", "commands/s", 0.55, True),
        Measure("callers_session_256", "256 outstanding in a session vs. arrays", "commands/s", 0.67, True),
        *steady,
        # The floor is a state machine that does not evaluate.
        Measure("evaluating_throughput_256x128", "256 outstanding, evaluating vs. plain", "commands/s", 0.75, True),
        Measure("evaluating_latency_p50_1x128", "1 outstanding, p50, evaluating vs. plain", "us", 1.1, False),
        # The floor is the leader.
        Measure("evaluating_follower_cpu", "100 us per command, follower vs. leader", "cores", 0.2, False),
        Measure("empty_server", "disk usage of an empty server", "MB", 4.0, False),
        Measure("first_seconds_p99", "256 outstanding in a new cluster, p99", "us", None, False),
        *read_measures(),
        Measure("failover", "leader SIGKILL to next commit", "s", 0.05, False),
        Measure("failover_p99", "failover time, p99", "s", None, False),
        Measure("failover_worst", "failover time, worst case", "s", None, False),
        Measure("restart_1m", "restart with 1 M commands to first commit", "s", 1.0, False),
        Measure("restart_1m_cached", "the same, with the log in the page cache", "s", 0.35, False),
        Measure("leader_rss_1m", "leader RSS after 1 M commands", "MB", 128.0, False),
        Measure("rss_after_restart", "RSS after a restart, one command per entry", "MB", 48.0, False),
        Measure("idle_cpu", "idle server, busiest of three", "% of a core", 0.3, False),
        Measure("features_barrier", "lease barrier that is already satisfied", "us", 0.6, False),
        Measure("features_client", "4,096 outstanding, C client vs. member", "commands/s", 0.5, True),
        Measure("features_new_server", "256 outstanding, 4 KiB, new cluster, p99", "ms", None, False),
        Measure("features_log", "log of 1 M commands, printing vs. reading", "s", 12, False),
        Measure("features_backup", "backup of 1,000 small groups", "s", None, False),
        # The floor is another build. The targets apply to 1.0.0-rc.2.
        Measure("against_features_new_server", "256 outstanding, 4 KiB, new cluster, p99", "ms", 0.2, False),
        Measure("against_features_log", "log of 1 M commands", "s", 0.2, False),
        Measure("against_features_backup", "backup of 1,000 small groups", "s", 0.2, False),
        Measure("against_features_busy_groups", "4,096 outstanding in 1,000 groups", "commands/s", 1.4, True),
        Measure("groups_idle_start", "10,000 new groups, time to elect leaders", "s", 5.0, False),
        Measure("groups_idle_cpu", "10,000 idle groups, busiest server", "cores", 0.1, False),
        Measure("groups_idle_rss", "10,000 idle groups, largest server", "MB", 200.0, False),
        Measure("groups_idle_failover", "server killed, time to elect leaders", "s", 2.0, False),
        Measure("groups_idle_elections", "new terms per group that it led", "terms", 1.2, False),
        Measure("groups_idle_balance", "server restarted, time to rebalance", "s", None, False),
        Measure("groups_crowded_start", "2,000 new groups with 10 busy processes", "s", 15.0, False),
        Measure("groups_crowded_terms", "terms per group", "terms", 3.0, False),
        Measure("groups_busy", "4,096 outstanding, 1,000 groups vs. one", "commands/s", 0.25, True),
        Measure("large_snapshot_time", "snapshot vs. plain file", "s", 1.5, False),
        Measure("large_snapshot_p999", "p99.9 during snapshot vs. plain file", "ms", None, False),
        Measure("large_snapshot_p999_above", "p99.9 difference", "ms", 2.0, False),
        Measure("large_near_transfer", "snapshot transfer vs. plain copy", "MB/s", 0.7, True),
        Measure("large_far_transfer", "snapshot transfer, 50 ms round trip", "MB/s", 90.0, True),
        Measure("large_commands_p99", "p99 with 8 MiB/s in another group", "ms", 6.0, False),
        # The floor is the same engine without encryption.
        Measure("tls_throughput_256x128", "256 outstanding, 128 B, TLS vs. plain", "commands/s", 0.9, True),
        Measure("tls_throughput_256x4096", "256 outstanding, 4 KiB, TLS vs. plain", "commands/s", 0.85, True),
        Measure("tls_latency_p50_1x128", "1 outstanding, 128 B, p50, TLS vs. plain", "us", 1.1, False),
        # The floor is a Rust application.
        Measure("abi_throughput_256x128", "256 outstanding, 128 B, C vs. Rust", "commands/s", 0.97, True),
        Measure("abi_throughput_4096x128", "4,096 outstanding, 128 B, C vs. Rust", "commands/s", 0.97, True),
        # The floor is the C application.
        Measure("python_throughput_256x128", "256 awaited, 128 B, Python vs. C", "commands/s", 0.3, True),
        Measure("python_timeouts_256x128", "the same with timeouts", "commands/s", 0.3, True),
        Measure("python_dict_256x128", "the same in a replicated Dict", "commands/s", 0.08, True),
        Measure("python_beside_p50_1x128", "1 awaited with a busy thread, p50", "us", None, False),
        Measure("python_latency_p50_1x128", "1 awaited, 128 B, p50, Python vs. C", "us", 1.25, False),
        Measure("python_pysyncobj_256x128", "256 awaited, 128 B, PySyncObj vs. C", "commands/s", None, True),
        Measure("python_pysyncobj_p50_1x128", "1 awaited, 128 B, p50, PySyncObj vs. C", "us", None, False),
        Measure("python_snapshot_pause", "snapshot of 1 M values, slowest command", "ms", None, False),
        # The floor is a `SortedDict` with a thousand keys.
        Measure("python_sorted_page", "page of 50, 1 M vs. 1,000 sorted keys", "us", 2, False),
        # The floor is the Python package of another checkout.
        Measure("python_rc2_throughput_256x128", "256 awaited, state machine vs. rc.2", "commands/s", 1.6, True),
        Measure("python_rc2_latency_p50_1x128", "1 awaited, p50, state machine vs. rc.2", "us", 1.0, False),
        Measure("python_rc2_dict_256x128", "256 awaited, replicated Dict vs. rc.2", "commands/s", 1.4, True),
        Measure("python_rc2_dict_p50_1x128", "1 awaited, p50, replicated Dict vs. rc.2", "us", 1.1, False),
        Measure("python_rc2_fill", "1 M values vs. rc.2: storing", "s", None, False),
        Measure("python_rc2_restart", "1 M values vs. rc.2: restart", "s", 0.3, False),
        Measure("python_rc2_memory", "1 M values vs. rc.2: memory", "MiB", 0.3, False),
        Measure("python_rc2_read", "1 M values vs. rc.2: reading one", "us", 1.5, False),
        Measure("python_rc2_scan", "1 M values vs. rc.2: scan", "s", 3, False),
        Measure("python_rc2_copy", "1 M values vs. rc.2: copy", "s", 3, False),
        Measure("python_migration", "restart with a migration of 1 M values", "s", None, False),
        Measure("against_python_dict_256x128", "256 awaited, 128 B, replicated Dict", "commands/s", 0.98, True),
        Measure("against_python_dict_p50_1x128", "1 awaited, 128 B, p50, replicated Dict", "us", None, False),
        Measure("against_python_snapshot_pause", "snapshot of 1 M values, slowest command", "ms", None, False),
    ]
    return {row.name: row for row in rows}


def figure(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 1000 else f"{value:.3g}"


def table(rows: list[Measure]) -> str:
    lines = [f"{'measure':<42} {'ours':>12} {'floor':>12} {'ratio':>6} {'95 %':>10} {'target':>9}  unit"]
    for row in rows:
        floor = figure(statistics.median(row.floor)) if row.floor else ""
        ratio = f"{row.result:.2f}" if row.floor else ""
        interval = "{:.2f}-{:.2f}".format(*row.interval) if row.interval else ""
        sign = ">=" if row.higher_is_better else "<="
        target = "" if row.target is None else f"{sign} {row.target:g}"
        missed = "   MISSED" if row.met is False else ""
        ours = figure(statistics.median(row.ours))
        lines.append(
            f"{row.title:<42} {ours:>12} {floor:>12} {ratio:>6} {interval:>10} {target:>9}  {row.unit}{missed}"
        )
    return "\n".join(lines)
