#!/usr/bin/env python3
"""Measures `connect` against three members that run `serve`, optionally next to the package of another checkout.

Workers are processes that wait for each call, like those of a web server. Tasks share one event loop. Every call has a
timeout, and values have 128 bytes.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import inspect
import multiprocessing
import os
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Optional

import raft_engine
from raft_engine import Dict, Replicated, command, query

HERE = Path(__file__).resolve().parent
# The method, whether the callers are workers or tasks, and their number.
LOADS = ("put tasks 64", "get tasks 64", "put workers 8", "get workers 1", "get_by_lease workers 1")
VALUE = bytes(128)
WARM_UP_SECONDS = 0.2
MEASURED_SECONDS = 1.0
TIMEOUT_SECONDS = 20

# An older package can only make linearizable queries.
lease_query = query(consistency=raft_engine.LEASE) if "consistency" in inspect.signature(query).parameters else query


class Store(Replicated):
    items: Dict[str, bytes]

    @command
    def put(self, key: str, value: bytes) -> None:
        self.items[key] = value

    @query
    def get(self, key: str) -> Optional[bytes]:
        return self.items.get(key)

    @lease_query
    def get_by_lease(self, key: str) -> Optional[bytes]:
        return self.items.get(key)


def count_calls(addresses: list[str], method: str, tasks: int, begin: float) -> int:
    """Calls a method in a loop, in this many tasks or else blocking. Returns the number of measured calls."""
    end, arguments = begin + MEASURED_SECONDS, ("key", VALUE) if method == "put" else ("key",)
    calls = 0

    async def run_task(call: Any) -> None:
        nonlocal calls
        while (now := time.monotonic()) < end:
            await call.aio(*arguments, timeout=TIMEOUT_SECONDS)
            calls += now >= begin

    async def run_tasks(call: Any) -> None:
        await asyncio.gather(*(run_task(call) for _ in range(tasks)))

    with raft_engine.connect(Store, addresses) as store:
        # A write also moves the connection to the leader.
        store.put("key", VALUE, timeout=TIMEOUT_SECONDS)
        call = getattr(store, method)
        asyncio.run(run_tasks(call))
        while (now := time.monotonic()) < end:
            call(*arguments, timeout=TIMEOUT_SECONDS)
            calls += now >= begin
    return calls


def run_load(load: str, addresses: list[str]) -> float:
    """Returns the calls per second."""
    with raft_engine.connect(Store, addresses) as store:
        store.get("key", timeout=TIMEOUT_SECONDS)  # Waits for a leader.

    method, callers, count = load.split()
    processes, tasks = (int(count), 0) if callers == "workers" else (1, int(count))
    with multiprocessing.get_context("fork").Pool(processes) as pool:
        job = (addresses, method, tasks, time.monotonic() + WARM_UP_SECONDS)
        return sum(pool.starmap(count_calls, [job] * processes, chunksize=1)) / MEASURED_SECONDS


def free_addresses() -> list[str]:
    with contextlib.ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(6)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]


@contextlib.contextmanager
def members(root: Path) -> Iterator[tuple[list[str], dict[str, str]]]:
    """Starts three members with the package in `root`. Yields their client addresses and their environment."""
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join([str(root / "python"), str(HERE)])}
    addresses = free_addresses()
    peer_addresses, client_addresses = addresses[:3], addresses[3:]
    with tempfile.TemporaryDirectory(dir=".") as directory, contextlib.ExitStack() as stack:
        for id, address in enumerate(client_addresses, 1):
            arguments = ["--id", str(id), "--members", ",".join(peer_addresses), "--data-dir", f"{directory}/{id}"]
            arguments += ["--client-listen", address, "--set", "lease=0.25"]
            serve = [sys.executable, "-m", "raft_engine", "serve", "clients:Store", *arguments]
            process = subprocess.Popen(serve, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            stack.callback(stack.enter_context(process).kill)
        yield client_addresses, environment


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--against", type=Path, help="another checkout, whose Python package has been built")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--run", nargs="+", help=argparse.SUPPRESS)  # A load and the addresses, in a subprocess.
    options = parser.parse_args()
    if options.run:
        print(run_load(options.run[0], options.run[1:]))
        return

    with contextlib.ExitStack() as stack:
        roots = [HERE.parents[1], *([options.against.resolve()] if options.against else [])]
        clusters = [stack.enter_context(members(root)) for root in roots]

        def measure(load: str, addresses: list[str], environment: dict[str, str]) -> float:
            return float(
                subprocess.check_output([sys.executable, __file__, "--run", load, *addresses], env=environment)
            )

        for load in LOADS:
            # The order is reversed in every other round.
            steps = [-1 if number % 2 else 1 for number in range(options.rounds)]
            rounds = [[measure(load, *cluster) for cluster in clusters[::step]][::step] for step in steps]
            line = f"{load:24}" + "".join(f"{statistics.median(rates):10,.0f}/s" for rates in zip(*rounds))
            if options.against:
                line += f"   ratio {statistics.median(ours / other for ours, other in rounds):.2f}"
            print(line, flush=True)


if __name__ == "__main__":
    main()
