"""Benchmarks libraft against other engines, writes bench/out/peers.json, and draws the README chart from that file.

run.py [ROUNDS]     the default is 5; 0 only redraws the chart
"""

from __future__ import annotations

import contextlib
import datetime
import json
import os
import re
import statistics
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "bench"), str(ROOT / "release")]
import scale  # noqa: E402
from run import RUN_MS, USED_LOG_BYTES  # noqa: E402
from servers import DATA, NodeError, Servers  # noqa: E402
from stamp import VERSION  # noqa: E402

RECORD, CHART = ROOT / "bench/out/peers.json", ROOT / "docs/pictures/speed.svg"
PROGRAMS = {
    "libraft": "bench-node",
    "raft-rs": "raft-rs-node",
    "etcd's raft": "etcd-raft",
    "etcd": "etcd",
    "Dragonboat": "dragonboat",
}
# The programs that can run many groups.
WITH_GROUPS = {"libraft": "bench-scale", "Dragonboat": "dragonboat"}
MANY_GROUPS = "1,000 groups, 4,096 outstanding: commands/s"
# For each chart panel, by its key in peers.json: the number of outstanding commands, their size, and the metric.
LOADS = {
    "128 B, 256 outstanding: commands a second": (256, 128, "commands_per_s"),
    "128 B, 4,096 outstanding: commands a second": (4096, 128, "commands_per_s"),
    "4 KiB, 256 outstanding: commands a second": (256, 4096, "commands_per_s"),
    "One at a time: median µs, less is better": (1, 128, "p50_us"),
}


def warm_up(servers: Servers) -> None:
    """Fills the log. Creating that many files can stall a virtual disk for long enough to cause an election."""
    for attempts_left in reversed(range(5)):
        leader, status = servers.settled()
        try:
            leader.ask(f"load {max(1, USED_LOG_BYTES // 4096 - status['commands'])} 4096 256", 120)
            return
        except NodeError:
            if not attempts_left:
                raise


def measure(rounds: int) -> dict:
    figures, cpu_us = ({title: {name: [] for name in PROGRAMS} for title in LOADS} for _ in range(2))
    DATA.mkdir(parents=True, exist_ok=True)
    with contextlib.ExitStack() as stack:
        engines = {
            name: stack.enter_context(Servers(ROOT / "build/bench" / program, {})) for name, program in PROGRAMS.items()
        }
        # raft-rs and etcd's raft write to prefilled files. After this warm-up, libraft does too.
        warm_up(engines["libraft"])

        for number in range(rounds):
            for title, (outstanding, size, key) in LOADS.items():
                for name in list(engines)[:: -1 if number % 2 else 1]:
                    servers = engines[name]
                    leader, before = servers.settled()
                    began_ns = servers.cpu_ns()
                    figures[title][name].append(leader.ask(f"run {outstanding} {size} {RUN_MS}")[key])
                    servers.check_replicas()  # This also waits until the followers are idle.
                    commands = leader.ask("status")["commands"] - before["commands"]
                    cpu_us[title][name].append(round((servers.cpu_ns() - began_ns) / commands / 1000, 2))
                print(title, {name: round(values[-1]) for name, values in figures[title].items()}, flush=True)

    figures[MANY_GROUPS] = measure_many_groups(rounds)
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    about = {
        "date": str(datetime.date.today()),
        "release": VERSION,
        "processors": os.cpu_count(),
        "model": model and model[1],
    }
    return {"about": about, "figures": figures, "cpu_us_per_command": cpu_us}


def measure_many_groups(rounds: int) -> dict[str, list[int]]:
    figures: dict[str, list[int]] = {name: [] for name in WITH_GROUPS}
    for number in range(rounds):
        # Only one cluster runs at a time, because Dragonboat's idle groups keep sending heartbeats.
        for name in list(WITH_GROUPS)[:: -1 if number % 2 else 1]:
            with scale.balanced(ROOT / "build/bench" / WITH_GROUPS[name], {}) as servers:
                figures[name].append(scale.run(servers, 4096, 128))
        print(MANY_GROUPS, {name: values[-1] for name, values in figures.items()}, flush=True)
    return figures


def panel_title(outstanding: int, size: int, metric: str) -> str:
    if metric == "p50_us":
        return "One at a time: median µs, lower is better"
    size_label = f"{size // 1024} KiB" if size >= 1024 else f"{size} B"
    return f"{size_label}, {outstanding:,} outstanding: commands/s"


def draw(figures: dict) -> str:
    parts = []
    for panel, (load, rounds) in enumerate(figures.items()):
        left, top = 16 + panel % 2 * 380, 26 + panel // 2 * 153
        medians = {name: statistics.median(values) for name, values in rounds.items()}
        title = panel_title(*LOADS[load]) if load in LOADS else load
        parts.append(f'<text x="{left}" y="{top}" font-weight="bold">{title}</text>')
        for row, (name, median) in enumerate(medians.items()):
            y, width = top + 12 + row * 23, max(1, round(200 * median / max(medians.values())))
            parts.append(f'<text x="{left + 76}" y="{y + 13}" text-anchor="end">{name}</text>')
            parts.append(
                f'<rect x="{left + 84}" y="{y}" width="{width}" height="17" fill="{"#9aa5b1" if row else "#1565c0"}"/>'
            )
            parts.append(f'<text x="{left + 90 + width}" y="{y + 13}">{float(f"{median:.3g}"):,.0f}</text>')

    head = (
        '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 770 402" width="770" '
        'font-family="sans-serif" font-size="13" fill="#1f2933">'
    )
    return "\n".join([head, '<rect width="770" height="402" rx="6" fill="white"/>', *parts, "</svg>\n"])


if __name__ == "__main__":
    if count := int(sys.argv[1] if sys.argv[1:] else 5):
        RECORD.write_text(json.dumps(measure(count), indent=1, ensure_ascii=False) + "\n")
    CHART.write_text(draw(json.loads(RECORD.read_text())["figures"]))
