"""Starts, controls and stops the benchmark's three server processes on loopback."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))
from cluster import Cluster, NotInTime, Process, until  # noqa: E402

DATA = Path(__file__).resolve().parent / "out" / "data"
ANSWER_SECONDS = 30.0


class NodeError(Exception):
    """A node exited, timed out or responded with an error."""


class Node(Process):
    """A server process that reads requests from standard input and responds to each with a line of JSON."""

    def __init__(self, number: int, servers: Servers) -> None:
        self.number = number
        command = [servers.binary, "--cluster", "bench", "--id", number, "--data", servers.directory / str(number)]
        for member, port in servers.ports.items():
            command += ["--member", f"{member}=127.0.0.1:{port}"]
        for key, value in servers.config.items():
            command += ["--config", f"{key}={value}"]
        # Keep the working directory, because paths on the benchmark's command line may be relative.
        super().__init__(servers, f"node-{number}", *command, *servers.options, talks=True, cwd=None, env=servers.env)

    def answer(self, reply: str, timeout_s: float = ANSWER_SECONDS) -> dict:
        """Returns the next response of type `reply`, skipping responses to earlier requests that timed out."""
        deadline = time.monotonic() + timeout_s
        while True:
            try:
                line = self.line(max(0.0, deadline - time.monotonic()))
            except NotInTime:
                raise NodeError(f"server {self.number}: no response to {reply} within {timeout_s} s") from None
            if line is None:
                raise NodeError(f"server {self.number} exited with status {self.wait()}")

            answer = json.loads(line)
            if answer["reply"] != reply:
                continue
            if "error" in answer:
                raise NodeError(f"server {self.number}: {reply}: {answer['error']}")
            return answer

    def ask(self, command: str, timeout_s: float = ANSWER_SECONDS) -> dict:
        self.say(command)
        return self.answer(command.split()[0], timeout_s)

    def resident_mb(self) -> float:
        for line in Path(f"/proc/{self.pid}/status").read_text().splitlines():
            if line.startswith("VmRSS:"):
                return int(line.split()[1]) * 1024 / 1e6
        raise NodeError(f"cannot find VmRSS for server {self.number}")

    def cpu_ns(self) -> int:
        """Returns the CPU time of all threads. Clock ticks would be too coarse for an idle server."""
        tasks = Path(f"/proc/{self.pid}/task").iterdir()
        return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks)


class Servers(Cluster):
    """A context manager that runs three servers on loopback, with their data under one directory."""

    def __init__(
        self, binary: Path, config: dict[str, object], options: Sequence[str] = (), env: dict[str, str] | None = None
    ) -> None:
        super().__init__(DATA)
        self.binary = binary
        self.options = options
        self.config = config
        self.env = env
        self.ports = {number: self.port() for number in (1, 2, 3)}
        self.nodes: dict[int, Node] = {}
        self.start()

    def __exit__(self, *error: object) -> bool:
        self.end()
        return super().__exit__(*error)

    def start(self, numbers: list[int] | None = None) -> None:
        for number in numbers or list(self.ports):
            self.nodes[number] = Node(number, self)

    def end(self, how: signal.Signals = signal.SIGTERM) -> None:
        # Signal all servers before waiting. If they exited one by one, the remaining servers would elect a leader.
        for node in self.nodes.values():
            node.send_signal(how)
        for node in self.nodes.values():
            try:
                node.end(seconds=10)
            except subprocess.TimeoutExpired:
                node.kill()
                print(f"server {node.number} did not exit within 10 s of {how.name}", file=sys.stderr)
        self.nodes.clear()

    def settled(self) -> tuple[Node, dict]:
        """Waits until all servers follow the same leader and have caught up. Returns the leader and its status."""
        answers: dict[int, dict] = {}

        def agreed_leader() -> int | None:
            answers.update((number, node.ask("status")) for number, node in self.nodes.items())
            leaders = [number for number, answer in answers.items() if answer["role"] == "leader"]
            if len(leaders) != 1:
                return None
            leader = answers[leaders[0]]
            same = all(
                answer["leader"] == leaders[0]
                and answer["term"] == leader["term"]
                and answer["applied"] == leader["commit"]
                for answer in answers.values()
            )
            return leaders[0] if same and leader["commit"] > 0 else None

        try:
            number = until(agreed_leader, "a settled leader", ANSWER_SECONDS, interval=0.02)
        except NotInTime as error:
            raise NodeError(f"{error}: {answers}") from None
        return self.nodes[number], answers[number]

    def cpu_ns(self) -> int:
        """Returns the CPU time of the threads that are running in all servers."""
        return sum(node.cpu_ns() for node in self.nodes.values())

    def check_replicas(self) -> None:
        """Checks that all replicas have the same state, because measurements of an incorrect run are meaningless."""
        self.settled()
        sums = {(answer["commands"], answer["checksum"]) for answer in (n.ask("status") for n in self.nodes.values())}
        if len(sums) != 1:
            raise NodeError(f"the replicas differ: {sums}")
