"""Measures many groups (`--groups`), and large states and commands (`--large`). The servers run node/scale.c."""

from __future__ import annotations

import contextlib
import functools
import os
import queue
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from servers import DATA, Node, NodeError, Servers
from servers import until as until_true

IDLE_GROUPS = 10_000
CROWDED_GROUPS = 2_000
BUSY_GROUPS = 1_000
RUN_MS = 2000
# Commands per second of the background load during a snapshot or a large command.
RATE = 5000
ROUND_TRIP_S = 0.05
PIECE_BYTES = 1 << 20
TIMEOUT_S = 600

until = functools.partial(until_true, seconds=TIMEOUT_S, interval=0.1)


class Scale:
    """Each public method runs one round of related measurements, and reports each as `record(name, value, floor)`."""

    def __init__(self, program: Path, config: dict[str, object], state_bytes: int, record: Callable[..., None]) -> None:
        self.program, self.config, self.state_bytes, self.record = program, config, state_bytes, record

    @contextlib.contextmanager
    def _led(self, groups: int) -> Iterator[Servers]:
        with Servers(self.program, self.config, ["--groups", str(groups)]) as servers:
            until(lambda: all(led == groups for led in each(servers, "led")), "a leader in every group")
            yield servers

    def idle_groups(self) -> None:
        began = time.monotonic()
        with self._led(IDLE_GROUPS) as servers:
            self.record("groups_idle_start", time.monotonic() - began)
            until_steady(servers)
            nodes = list(servers.nodes.values())
            before = [node.cpu_ns() for node in nodes]
            time.sleep(2)
            self.record("groups_idle_cpu", max(node.cpu_ns() - ns for node, ns in zip(nodes, before)) / 2e9)
            self.record("groups_idle_rss", max(node.resident_mb() for node in nodes))

            killed = servers.nodes.pop(1)
            status = killed.ask("status")
            began = time.monotonic()
            killed.kill()
            until(lambda: sum(each(servers, "leads")) >= IDLE_GROUPS, "new leaders")
            self.record("groups_idle_failover", time.monotonic() - began)
            self.record("groups_idle_elections", (max(each(servers, "terms")) - status["terms"]) / status["leads"])

            began = time.monotonic()
            servers.start([1])
            until(lambda: max(each(servers, "leads")) <= 1.11 * IDLE_GROUPS / 3, "balanced leaders", interval=1)
            self.record("groups_idle_balance", time.monotonic() - began)

    def crowded_start(self) -> None:
        with busy_processes(10):
            began = time.monotonic()
            with Servers(self.program, self.config, ["--groups", str(CROWDED_GROUPS)]) as servers:
                # A slower start is recorded as 60 seconds, which misses the target.
                until(lambda: min(each(servers, "led")) == CROWDED_GROUPS or time.monotonic() > began + 60, "leaders")
                self.record("groups_crowded_start", time.monotonic() - began)
                self.record("groups_crowded_terms", max(each(servers, "terms")) / CROWDED_GROUPS)

    def busy_groups(self) -> None:
        with balanced(self.program, self.config) as many, self._led(1) as one:
            self.record("groups_busy", run(many, 4096, 128), run(one, 4096, 128))

    def snapshot(self) -> None:
        with self._led(1) as servers:
            leader = make_first_server_leader(servers)

            def take() -> None:
                leader.ask(f"snapshot {self.state_bytes}", TIMEOUT_S)

            with plain_file() as file:
                floor = seconds(lambda: write(file, self.state_bytes))
            self.record("large_snapshot_time", seconds(take), floor)

            with plain_file() as file:
                plain = latencies(leader, lambda: write(file, self.state_bytes))["p999_us"] / 1000
            ours = latencies(leader, take)["p999_us"] / 1000
            self.record("large_snapshot_p999", ours, plain)
            self.record("large_snapshot_p999_above", ours - plain)

    def near_transfer(self) -> None:
        with self._led(1) as servers:
            leader = self._leave_behind(servers)
            snapshot = max((servers.directory / "1").iterdir(), key=lambda file: file.stat().st_size)
            with plain_file() as file, steady(leader):
                floor = self.state_bytes / 1e6 / seconds(lambda: copy_over_loopback(snapshot, file))
            self.record("large_near_transfer", self._catch_up(servers), floor)

    def far_transfer(self) -> None:
        with self._led(1) as servers, delayed(servers.ports[3]) as port:
            servers.end()
            servers.config = {**self.config, "peer.3": f"127.0.0.1:{port}"}
            servers.start([1, 2])
            until(lambda: all(each(servers, "led")), "a leader")
            self._leave_behind(servers)
            self.record("large_far_transfer", self._catch_up(servers))

    def commands(self) -> None:
        with self._led(2) as servers:
            found = latencies(make_first_server_leader(servers), lambda: time.sleep(10), long_bytes=8 << 20)
            self.record("large_commands_p99", found["p99_us"] / 1000)

    def _leave_behind(self, servers: Servers) -> Node:
        """Makes server 3 miss more entries than the leader keeps in memory, and then takes a snapshot on the leader."""
        leader = make_first_server_leader(servers)
        if 3 in servers.nodes:
            servers.nodes.pop(3).kill()
        missed_bytes = 0
        while missed_bytes < 64 << 20:
            missed_bytes += 4096 * run(servers, 256, 4096, milliseconds=250) // 4
        leader.ask(f"snapshot {self.state_bytes}", TIMEOUT_S)
        return leader

    def _catch_up(self, servers: Servers) -> float:
        """Starts server 3 under load. Returns the transfer rate in MB/s, measured until the restore begins."""
        with steady(servers.nodes[1]):
            began_ns = time.monotonic_ns()
            servers.start([3])
            until(lambda: any(each(servers, "restored_ns")), "a restore")
        return self.state_bytes * 1e3 / (max(each(servers, "restored_ns")) - began_ns)


@contextlib.contextmanager
def balanced(program: Path, config: dict[str, object]) -> Iterator[Servers]:
    """Starts servers with `BUSY_GROUPS` groups, and waits until the leaders stay where they are."""
    with Servers(program, config, ["--groups", str(BUSY_GROUPS)]) as servers:
        until(lambda: all(led == BUSY_GROUPS for led in each(servers, "led")), "a leader in every group")
        until_steady(servers)
        yield servers


def each(servers: Servers, key: str) -> list[int]:
    return [node.ask("status", TIMEOUT_S)[key] for node in servers.nodes.values()]


def until_steady(servers: Servers) -> None:
    """Waits until leadership is balanced, which means that no term has changed for longer than the balancing delay."""
    terms: list[list[int]] = []

    def is_steady() -> bool:
        terms.append(each(servers, "terms"))
        return len(terms) > 4 and terms[-5] == terms[-1]

    until(is_steady, "steady terms", interval=1)


@contextlib.contextmanager
def busy_processes(count: int) -> Iterator[None]:
    """Runs `count` CPU-bound processes, each in a separate session so that Linux does not schedule them as a group."""
    with contextlib.ExitStack() as stack:
        for _ in range(count):
            stack.callback(
                stack.enter_context(
                    subprocess.Popen([sys.executable, "-c", "while True: pass"], start_new_session=True)
                ).kill
            )
        yield


def seconds(act: Callable[[], None]) -> float:
    began = time.monotonic()
    act()
    return time.monotonic() - began


def make_first_server_leader(servers: Servers) -> Node:
    for node in list(servers.nodes.values())[1:]:
        node.ask("transfer 1")
    return servers.nodes[1]


def without_failures(answer: dict) -> dict:
    if answer["failures"]:
        raise NodeError(f"{answer['failures']} commands were not applied")
    return answer


def run(servers: Servers, outstanding: int, size: int, milliseconds: int = RUN_MS) -> int:
    for node in servers.nodes.values():
        node.say(f"run {outstanding} {size} {milliseconds}")
    return sum(without_failures(node.answer("run"))["commands_per_s"] for node in servers.nodes.values())


@contextlib.contextmanager
def steady(leader: Node, long_bytes: int = 0) -> Iterator[dict]:
    """Maintains a steady load. On exit, the yielded dictionary contains the latencies."""
    found: dict = {}
    leader.ask(f"steady {RATE} {long_bytes}")
    yield found
    found.update(leader.ask("stop"))
    if found["failures"]:
        print(f"  {found['failures']} commands were not applied during the run", flush=True)


def latencies(leader: Node, act: Callable[[], None], long_bytes: int = 0) -> dict:
    with steady(leader, long_bytes) as found:
        act()
    return found


# ---- Floors and a high-latency link ----


@contextlib.contextmanager
def plain_file() -> Iterator[int]:
    with (DATA / "plain").open("wb") as file:
        (DATA / "plain").unlink()
        yield file.fileno()
    os.sync()


def write(file: int, length: int) -> None:
    piece = b"Z" * PIECE_BYTES
    while length > 0:
        length -= os.write(file, piece)
    os.fsync(file)


def copy_over_loopback(source: Path, file: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def send() -> None:
            with socket.create_connection(listener.getsockname()) as sender, source.open("rb") as opened:
                sender.sendfile(opened)

        threading.Thread(target=send).start()
        buffer = memoryview(bytearray(PIECE_BYTES))
        with listener.accept()[0] as receiver:
            while length := receiver.recv_into(buffer):
                os.write(file, buffer[:length])
    os.fsync(file)


@contextlib.contextmanager
def delayed(port: int) -> Iterator[int]:
    """Yields the port of a proxy for `port`. The entire round-trip delay is added in the forward direction."""

    def forward(source: socket.socket, target: socket.socket, delay_s: float) -> None:
        pieces: queue.Queue[tuple[float, bytes]] = queue.Queue()

        def receive() -> None:
            with contextlib.suppress(OSError):
                while piece := source.recv(PIECE_BYTES):
                    pieces.put((time.monotonic() + delay_s, piece))
            pieces.put((0, b""))

        threading.Thread(target=receive, daemon=True).start()
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for due, piece in iter(pieces.get, (0, b"")):
                time.sleep(max(0, due - time.monotonic()))
                target.sendall(piece)
            target.shutdown(socket.SHUT_WR)

    def accept() -> None:
        while listener.fileno() >= 0:
            with contextlib.suppress(OSError):
                near, far = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
                threading.Thread(target=forward, args=(near, far, ROUND_TRIP_S), daemon=True).start()
                threading.Thread(target=forward, args=(far, near, 0), daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, daemon=True).start()
        yield listener.getsockname()[1]
