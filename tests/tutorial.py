"""Parses the tutorials for testing. Each tutorial runs a counter on three servers."""

from __future__ import annotations

import os
import re
import time
from pathlib import Path

from cluster import Cluster, Process

ROOT = Path(__file__).resolve().parents[1]


def own_host(cluster: Cluster) -> str:
    """Reserve a loopback IP address on which all ports are free."""
    return "127.97.{}.{}".format(*divmod(cluster.port(), 256))


class Tutorial:
    """A tutorial's installation commands, program source and file name, and build and run commands."""

    def __init__(self, language: str) -> None:
        is_binding = language in ("go", "java", "node")
        page = f"bindings/{language}/README.md" if is_binding else f"docs/getting-started/{language}.md"
        text = (ROOT / page).read_text()
        self.install, commands, *_ = re.findall(r"^```sh\n(.*?)^```", text, re.M | re.S)
        self.file, self.program = re.search(r"^Save this as `(.*?)`:\n\n```\w+\n(.*?)^```", text, re.M | re.S).groups()
        self.build, _, first_server = commands.rstrip().rpartition("\n")
        self.run = first_server.removesuffix(" 1")

    def save(self, cluster: Cluster, more: str = "", directory: Path | None = None) -> None:
        """Write the program."""
        file = (directory or cluster.directory) / self.file
        file.parent.mkdir(exist_ok=True)
        file.write_text(self.program.replace("127.0.0.1", own_host(cluster)) + more)

    @staticmethod
    def count(cluster: Cluster, *command: object) -> float:
        """Run three servers, then kill and restart one. Return the monotonic time by which all had produced a
        result.
        """
        seen: list[int] = []

        def start(id: int) -> Process:
            return Process(
                cluster,
                f"counter-{id}",
                "stdbuf",
                "-oL",
                *command,
                id,
                talks=True,
                env=os.environ | {"PYTHONUNBUFFERED": "1"},
            )

        def next_of(server: Process) -> int:
            assert (line := server.line()) is not None, f"{server.name} has exited"
            assert int(line) not in seen, "two commands had the same result"
            seen.append(int(line))
            return seen[-1]

        first, *others = servers = [start(id) for id in (1, 2, 3)]
        highest = max(map(next_of, servers))
        began = time.monotonic()
        first.kill()
        assert min(next_of(server) for server in others * 2) > 1
        assert next_of(start(1)) > highest, "the counter was lost"
        return began
