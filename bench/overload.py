#!/usr/bin/env python3
"""Offers a group more commands than its state machine can apply, and reports how many complete within their timeout.

Three servers run in this process. Their state machines sleep for each command, like one that waits for a database, so
the results hardly depend on the machine. Commands arrive at a fixed rate, whether or not earlier ones have completed.
`disturbances.py` adds failovers, pauses, long timeouts and competing callers.
"""

from __future__ import annotations

import argparse
import concurrent.futures
import contextlib
import functools
import socket
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

import disturbances
import raft_engine

SECONDS_PER_COMMAND = 0.001
TIMEOUT_SECONDS = 1.0
# Until the backlog has built up, more commands are admitted than the state machine can apply.
WARM_UP_SECONDS = 1.5
MEASURED_SECONDS = 4.0
COMMAND = bytes(128)
ROUTES = ("leader", "follower", "session", "client")

Submit = Callable[..., concurrent.futures.Future]


class Sleeper(raft_engine.StateMachine):
    def apply(self, commands: Sequence[raft_engine.Command]) -> list[None]:
        time.sleep(len(commands) * SECONDS_PER_COMMAND)
        return [None] * len(commands)


class Result(NamedTuple):
    """The commands that completed in time and those that did not, as shares of the capacity, and the recovery time."""

    in_time: float
    late: float
    recovery_seconds: float


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


@contextlib.contextmanager
def cluster(route: str) -> Iterator[Submit]:
    """Starts three servers, and yields the function that submits a command through `route`."""
    members = {id: free_address() for id in (1, 2, 3)}
    client_addresses = {id: free_address() for id in members}
    with tempfile.TemporaryDirectory(dir=".") as directory, contextlib.ExitStack() as stack:
        nodes = {}
        for id in members:
            settings = {"client_listen": client_addresses[id]}
            config = raft_engine.Config(
                cluster="bench", id=id, data_dir=f"{directory}/{id}", members=members, settings=settings
            )
            nodes[id] = stack.enter_context(raft_engine.Node(Sleeper(), config))

        leader = nodes.pop(nodes[1].wait_for_leader(timeout=10))
        if route == "client":
            yield stack.enter_context(raft_engine.Client("bench", list(client_addresses.values()))).propose_submit
        elif route == "session":
            yield leader.session().propose_submit
        else:
            yield (leader if route == "leader" else nodes.popitem()[1]).propose_submit


def measure(submit: Submit, factor: float) -> Result:
    submit(COMMAND, timeout=10).result()
    in_time = late = 0

    def completed(due: float, future: concurrent.futures.Future) -> None:
        nonlocal in_time, late
        if due < begin + WARM_UP_SECONDS:
            return
        if future.exception() is None and time.monotonic() - due < TIMEOUT_SECONDS:
            in_time += 1
        elif not isinstance(future.exception(), raft_engine.OverloadedError):
            late += 1

    capacity, futures = MEASURED_SECONDS / SECONDS_PER_COMMAND, []
    begin = time.monotonic()
    for number in range(int(factor * (WARM_UP_SECONDS + MEASURED_SECONDS) / SECONDS_PER_COMMAND)):
        due = begin + number * SECONDS_PER_COMMAND / factor
        time.sleep(max(0.0, due - time.monotonic()))
        futures.append(submit(COMMAND, timeout=TIMEOUT_SECONDS))
        futures[-1].add_done_callback(functools.partial(completed, due))

    end = time.monotonic()
    submit(COMMAND, timeout=None).result()
    concurrent.futures.wait(futures)
    return Result(in_time / capacity, late / capacity, time.monotonic() - end)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--routes", nargs="*", choices=ROUTES, default=ROUTES)
    parser.add_argument("--scenarios", nargs="*", choices=disturbances.SCENARIOS, default=list(disturbances.SCENARIOS))
    parser.add_argument("--factors", nargs="+", type=float, default=[1.5, 3], help="multiples of the capacity")
    options = parser.parse_args()

    print(f"{'route':10} {'load':>6} {'in time':>8} {'late':>6} {'recovery':>9}")
    for route in options.routes:
        for factor in options.factors:
            results = []
            for _ in range(options.rounds):
                with cluster(route) as submit:
                    results.append(measure(submit, factor))
            in_time, late, recovery = map(statistics.median, zip(*results))
            print(f"{route:10} {factor:5g}x {in_time:8.2f} {late:6.2f} {recovery:7.2f} s", flush=True)

    print(f"\n{'scenario':12} {'load':>6} {'in time':>8} {'clients':>8} {'late':>6}")
    for name in options.scenarios:
        for factor in options.factors:
            rounds = [disturbances.measure(name, factor) for _ in range(options.rounds)]
            in_time, of_clients, late = map(statistics.median, zip(*rounds))
            print(f"{name:12} {factor:5g}x {in_time:8.2f} {of_clients:8.2f} {late:6.2f}", flush=True)


if __name__ == "__main__":
    main()
