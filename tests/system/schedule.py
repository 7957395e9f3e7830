"""Turns a seed into a schedule: a topology and a list of events. A schedule can be saved, edited and run again."""

from __future__ import annotations

import json
import random
from dataclasses import asdict, dataclass, replace
from pathlib import Path


@dataclass(frozen=True)
class Topology:
    # "machine" (the low-level API), "object" (a replicated Python object) or "coordination".
    service: str
    # The language of each server, or "witness".
    languages: list[str]
    is_named: bool
    has_tls: bool
    groups: int
    has_small_limits: bool
    # Whether the state machine of the low-level API runs its commands on the leader.
    evaluates: bool = False

    @property
    def full_servers(self) -> int:
        return sum(language != "witness" for language in self.languages)


@dataclass(frozen=True)
class Event:
    # The name of a method of `Faults` or `Procedures`.
    kind: str
    seconds: float
    # The servers that a fault affects: "leader", "follower", "minority", "majority" or "all".
    victims: str = "leader"
    # Whether the operator takes a backup before the fault is over.
    with_backup: bool = False
    # Whether the clients are idle during the fault, so that no request helps the servers to notice it.
    is_quiet: bool = False
    # Seeds the remaining choices, so that they do not change when another event is removed.
    seed: int = 0


@dataclass(frozen=True)
class Schedule:
    seed: int
    topology: Topology
    events: list[Event]

    def save(self, path: Path) -> None:
        path.write_text(json.dumps(asdict(self), indent=2) + "\n")

    @staticmethod
    def load(path: Path) -> Schedule:
        saved = json.loads(path.read_text())
        return Schedule(saved["seed"], Topology(**saved["topology"]), [Event(**event) for event in saved["events"]])


FAULTS = ("kill", "terminate", "pause", "partition", "mute", "slow_disk", "slow_apply", "hang", "fail", "stop_group")

# In seconds, for the events that mostly matter once they have outlasted the servers' timeouts.
DURATIONS = {"idle": (3, 12, 25), "slow_disk": (25, 2, 12), "slow_apply": (25, 2, 12), "hang": (25, 2, 12)}


def choose_topology(choices: random.Random) -> Topology:
    service = choices.choice(["machine", "machine", "object", "coordination"])
    size = choices.choice([1, 3, 3, 3, 3, 5])
    languages = [choices.choice(["python"] if service == "object" else ["python", "cpp"]) for _ in range(size)]
    if size > 1 and choices.random() < 0.35:
        languages[-1] = "witness"

    is_named = choices.random() < 0.5
    return Topology(
        service=service,
        languages=languages,
        is_named=is_named,
        has_tls=is_named or choices.random() < 0.3,
        groups=choices.choice([1, 3, 18]) if service == "machine" else 1,
        has_small_limits=choices.random() < 0.5,
    )


def possible_events(topology: Topology) -> list[str]:
    """Returns the kinds of events that apply to a topology. A kind that is listed twice is twice as likely."""
    kinds = ["kill", "terminate", "pause", "slow_disk", "stop_group", "idle", "idle", "short_jobs"]
    kinds += ["rolling_restart", "maintain", "backup", "restore", "restore", "undo"]
    if topology.service != "coordination":
        kinds += ["slow_apply", "hang"]
    if topology.service == "machine":
        kinds += ["fail", "flood", "upgrade"]
    if topology.groups > 3:
        kinds += ["delete_group"]
    if len(topology.languages) > 1:
        kinds += ["kill", "partition", "mute", "transfer", "prefer_leader", "lose_directory", "lose_quorum"]
        if not topology.is_named:
            kinds += ["add_and_remove", "move"]
    return kinds


def generate(seed: int, event_count: int, evaluates: bool = False) -> Schedule:
    """With `evaluates`, the application is an evaluating state machine. Otherwise, half of the state machines are."""
    choices = random.Random(seed)
    topology = choose_topology(choices)
    if evaluates or (topology.service == "machine" and seed % 2 == 1):
        topology = replace(topology, service="machine", evaluates=True)

    events = []
    for _ in range(event_count):
        kind = choices.choice(possible_events(topology))
        seconds = choices.choice(DURATIONS.get(kind, (0.2, 2, 12)))
        victims = choices.choice(["leader", "leader", "leader", "follower", "minority", "majority", "all"])
        # A fault is accompanied by a backup, by idle clients, or by neither.
        roll = choices.random() if kind in FAULTS else 0.5
        events.append(Event(kind, seconds, victims, roll < 0.3, roll > 0.6, choices.randrange(1 << 32)))
    return Schedule(seed, topology, events)
