"""Measures features beside the commit path (`--features`), either against simple floors or against another build."""

import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import NamedTuple

import scale
from servers import Servers

RUN_MS = 2000
LEASE_MS = 250
LOGGED_COMMANDS = 1_000_000


class Programs(NamedTuple):
    """The programs of one checkout."""

    servers: Path
    raftctl: Path

    @classmethod
    def of(cls, root: Path) -> Programs:
        return cls(root / "build" / "bench", root / "target" / "release" / "raftctl")

    def time_raftctl(self, *words: object) -> float:
        began = time.monotonic()
        command = [str(word) for word in (self.raftctl, *words)]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        return time.monotonic() - began


class Features:
    """Each public method runs all rounds of one measurement. With `other`, that build is the floor."""

    def __init__(self, ours: Programs, other: Programs | None, config: dict[str, object], rounds: int) -> None:
        self._builds = [ours] if other is None else [ours, other]
        self._config, self._rounds = config, rounds

    def _in_turns(self, *measures: Callable[[], float]) -> Iterator[list[float]]:
        """Yields the results of each round. The order is reversed in every other one."""
        for number in range(self._rounds):
            step = -1 if number % 2 else 1
            yield [measure() for measure in measures[::step]][::step]

    def _for_builds(self, measure: Callable[[Programs], float]) -> Iterator[list[float]]:
        return self._in_turns(*(partial(measure, build) for build in self._builds))

    def barrier(self) -> Iterator[list[float]]:
        with Servers(self._builds[0].servers / "bench-callers", self._config, ["--lease", str(LEASE_MS)]) as servers:
            yield from self._in_turns(lambda: servers.settled()[0].ask(f"barrier 1 0 {RUN_MS}")["p50_us"])

    def client(self) -> Iterator[list[float]]:
        programs, config = self._builds[0].servers, {**self._config, "client_listen": "127.0.0.1:0"}
        with Servers(programs / "bench-callers", config) as served, Servers(programs / "bench-node", config) as members:
            yield from self._in_turns(
                lambda: served.settled()[0].ask(f"client 4096 128 {RUN_MS}")["commands_per_s"],
                lambda: members.settled()[0].ask(f"run 4096 128 {RUN_MS}")["commands_per_s"],
            )

    def new_server(self) -> Iterator[list[float]]:
        def p99_ms(build: Programs) -> float:
            with Servers(build.servers / "bench-node", self._config) as servers:
                result = servers.settled()[0].ask(f"run 256 4096 {RUN_MS}")
            return float(result["p99_us"] / 1000)

        return self._for_builds(p99_ms)

    def log(self) -> Iterator[list[float]]:
        with ExitStack() as stack:
            directories = {}
            for build in self._builds:
                servers = stack.enter_context(Servers(build.servers / "bench-node", self._config))
                servers.settled()[0].ask(f"load {LOGGED_COMMANDS} 128 256")
                servers.end()
                directories[build] = servers.directory / "1"

            def seconds(build: Programs, *options: object) -> float:
                return build.time_raftctl("log", directories[build], *options)

            if len(self._builds) > 1:
                yield from self._for_builds(seconds)
            else:
                ours = self._builds[0]
                yield from self._in_turns(lambda: seconds(ours), lambda: seconds(ours, "--last", 1))

    def backup(self) -> Iterator[list[float]]:
        def seconds(build: Programs) -> float:
            servers = clusters[build]
            # Otherwise, the snapshots of the previous round would do.
            scale.run(servers, scale.BUSY_GROUPS, 128, milliseconds=100)
            time.sleep(1)
            file = servers.directory / f"backup-{time.monotonic_ns()}"
            return build.time_raftctl(
                "backup", file, "--address", f"127.0.0.1:{servers.ports[1]}", "--cluster", "bench"
            )

        with ExitStack() as stack:
            clusters = self._many_groups(stack)
            yield from self._for_builds(seconds)

    def busy_groups(self) -> Iterator[list[float]]:
        with ExitStack() as stack:
            clusters = self._many_groups(stack)
            yield from self._for_builds(lambda build: scale.run(clusters[build], 4096, 128))

    def _many_groups(self, stack: ExitStack) -> dict[Programs, Servers]:
        return {
            build: stack.enter_context(scale.balanced(build.servers / "bench-scale", self._config))
            for build in self._builds
        }
