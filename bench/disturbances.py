"""The part of `overload.py` in which clients overload a group that also loses its leader, pauses or has other callers.

Each member is a process that runs this file, so that the leader can be killed.
"""

from __future__ import annotations

import concurrent.futures
import contextlib
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import raft_engine

SECONDS_PER_COMMAND = 0.01
COMMAND = b"%f" % SECONDS_PER_COMMAND
IDS = (1, 2, 3)


class Scenario(NamedTuple):
    """A leader is killed after a third of the time, and `apply` pauses after two thirds."""

    timeout_seconds: float = 1
    seconds: float = 12
    kills: bool = False
    pause_seconds: float = 0
    clients: int = 1
    # Whether each member's own application takes as large a share of the load as a client.
    members_compete: bool = False


SCENARIOS = {
    "failover": Scenario(kills=True),
    "pause": Scenario(pause_seconds=1.5),
    "both": Scenario(kills=True, pause_seconds=1.5),
    "long-timeout": Scenario(timeout_seconds=10, seconds=45, kills=True, pause_seconds=1.5),
    "clients": Scenario(kills=True, pause_seconds=1.5, clients=8),
    "members": Scenario(timeout_seconds=4, seconds=24, members_compete=True),
}


class Result(NamedTuple):
    """Commands as shares of the capacity outside the pause. Those of the members' applications count in `in_time`."""

    in_time: float
    of_clients: float
    late: float


class Sleeper(raft_engine.StateMachine):
    def apply(self, commands: Sequence[raft_engine.Command]) -> list[None]:
        time.sleep(sum(float(command.data) for command in commands))
        return [None] * len(commands)


def offer(
    targets: Sequence[raft_engine.Client | raft_engine.Node], per_second: float, scenario: Scenario
) -> tuple[int, int]:
    """Proposes to the targets in turn. Returns how many commands succeeded during the run, and how many were late."""
    begin, in_time = time.monotonic(), []

    def completed(future: concurrent.futures.Future[raft_engine.Applied]) -> None:
        if future.exception() is None and time.monotonic() < begin + scenario.seconds:
            in_time.append(future)

    futures = []
    for number in range(int(per_second * scenario.seconds)):
        time.sleep(max(0.0, begin + number / per_second - time.monotonic()))
        futures.append(targets[number % len(targets)].propose_submit(COMMAND, timeout=scenario.timeout_seconds))
        futures[-1].add_done_callback(completed)

    errors = [future.exception() for future in futures]
    return len(in_time), sum(not isinstance(it, (type(None), raft_engine.OverloadedError)) for it in errors)


def serve(id: int, directory: str, addresses: Sequence[str]) -> None:
    """Runs a member, which answers each line of its input with one line."""
    members, settings = dict(zip(IDS, addresses)), {"client_listen": addresses[len(IDS) + id - 1]}
    config = raft_engine.Config(cluster="bench", id=id, data_dir=directory, members=members, settings=settings)
    with raft_engine.Node(Sleeper(), config) as node:
        for line in sys.stdin:
            request, *arguments = line.split()
            if request == "leader":
                print(node.wait_for_leader(timeout=30), flush=True)
            elif request == "pause":
                node.propose_submit(arguments[0].encode(), timeout=None)
                print(flush=True)
            else:
                print(*offer([node], float(arguments[1]), SCENARIOS[arguments[0]]), flush=True)


def ask(member: subprocess.Popen[str], request: str) -> list[int]:
    assert member.stdin and member.stdout
    print(request, file=member.stdin, flush=True)
    return [int(word) for word in member.stdout.readline().split()]


@contextlib.contextmanager
def cluster() -> Iterator[tuple[dict[int, subprocess.Popen[str]], list[str]]]:
    """Starts three members, and yields their processes and client addresses."""
    with contextlib.ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in 2 * IDS]
        addresses = [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]

    with tempfile.TemporaryDirectory(dir=".") as directory, contextlib.ExitStack() as stack:
        members = {}
        for id in IDS:
            command = [sys.executable, __file__, str(id), f"{directory}/{id}", *addresses]
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            members[id] = stack.enter_context(process)
            stack.callback(process.kill)
        yield members, addresses[len(IDS) :]


def measure(name: str, factor: float) -> Result:
    scenario = SCENARIOS[name]
    with cluster() as (members, addresses), contextlib.ExitStack() as stack:
        [leader] = ask(members[1], "leader")
        clients = [stack.enter_context(raft_engine.Client("bench", addresses)) for _ in range(scenario.clients)]
        for client in clients:
            client.propose(COMMAND, timeout=30)

        if scenario.kills:
            threading.Timer(scenario.seconds / 3, members[leader].kill).start()
        if scenario.pause_seconds:
            survivor = members[leader % len(IDS) + 1]
            threading.Timer(scenario.seconds * 2 / 3, ask, [survivor, f"pause {scenario.pause_seconds}"]).start()

        rivals = list(members.values()) if scenario.members_compete else []
        per_caller = factor / SECONDS_PER_COMMAND / (len(clients) + len(rivals))
        pool = stack.enter_context(concurrent.futures.ThreadPoolExecutor(len(IDS)))
        of_rivals = [pool.submit(ask, rival, f"offer {name} {per_caller}") for rival in rivals]
        of_clients, late = offer(clients, per_caller * len(clients), scenario)
        in_time = of_clients + sum(future.result()[0] for future in of_rivals)
        late += sum(future.result()[1] for future in of_rivals)

    capacity = (scenario.seconds - scenario.pause_seconds) / SECONDS_PER_COMMAND
    return Result(in_time / capacity, of_clients / capacity, late / capacity)


if __name__ == "__main__":
    serve(int(sys.argv[1]), sys.argv[2], sys.argv[3:])
