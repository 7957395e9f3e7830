"""Runs servers written in seven languages, for tests that compare the bindings.

Each language has a driver that implements the same small state machine and the line-based protocol described in
README.md. Languages whose driver has not been built are skipped.
"""

from __future__ import annotations

import itertools
import os
import sys
import threading
from concurrent.futures import Future
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from cluster import Cluster, Process  # noqa: E402

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
BUILD = ROOT / "build" / "bindings"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
PROFILE = os.environ.get("PROFILE", "checked")
# The JVM prints its findings among the responses, which fails the test.
JNI_CHECKS = [] if PROFILE == "release" else ["-Xcheck:jni"]
CLASSES = f"{ROOT}/bindings/java/target/classes:{BUILD}/driver-java"

# For each language: the command that starts its driver, and a file that exists if the driver is available.
DRIVERS = {
    "C": ([BUILD / "driver-c"], BUILD / "driver-c"),
    "C++": ([BUILD / "driver-cpp"], BUILD / "driver-cpp"),
    "Rust": ([TARGET / PROFILE / "bindings-driver"], TARGET / PROFILE / "bindings-driver"),
    "Python": ([sys.executable, HERE / "python" / "driver.py"], HERE / "python" / "driver.py"),
    "Go": ([BUILD / "driver-go"], BUILD / "driver-go"),
    "Java": (["java", *JNI_CHECKS, "-cp", CLASSES, "Driver"], BUILD / "driver-java" / "Driver.class"),
    "JavaScript": (["node", HERE / "node" / "driver.js"], ROOT / "bindings" / "node" / "prebuilds"),
}
LANGUAGES = [language for language, (_, needed) in DRIVERS.items() if needed.exists()]
ENVIRONMENT = os.environ | {"LD_LIBRARY_PATH": f"{BUILD}/installed/lib"}

SETTINGS = {"segment_bytes": 16 << 20, "log_target_bytes": 256 << 20}

WAIT = 120
ENDED = "the process has exited"


class Driver(Process):
    """A driver process for one language."""

    def __init__(
        self, cluster: Cluster, language: str, id: int, directory: str, mode: str, members: dict[int, str], **settings
    ) -> None:
        """Start a server. `mode` selects whether it bootstraps a group of `members`, joins that group, or restarts.

        In "named" mode, `members` are the initial members and `id` only determines the server's name. The actual ID is
        generated with the data directory.
        """
        self.language, self.id = language, id
        self.tags = itertools.count()
        self.pending: dict[str, Future[str]] = {"ready": Future()}
        self.lock = threading.Lock()

        listen, listed = members[id], ",".join(f"{id}={address}" for id, address in members.items())
        if mode == "named":
            settings |= {"name": f"s{id}", "initial_members": "s" + listed.replace(",", ",s")}
            id, mode, listed = 0, "bootstrap", ""
        words = [*DRIVERS[language][0], id, cluster.directory / directory, listen, mode, listed]
        words += itertools.chain(*(SETTINGS | settings).items())
        super().__init__(cluster, f"{directory}.{language}", *words, talks=True, env=ENVIRONMENT)

    def heard(self, line: str | None) -> None:
        if line is not None:
            tag, _, answer = line.partition(" ")
            with self.lock:
                self.pending.pop(tag).set_result(answer.rstrip())
            return
        with self.lock:
            pending, self.pending = self.pending, {}
        for future in pending.values():
            future.set_result(ENDED)

    def wait_ready(self) -> Driver:
        """Wait until the server has started its group."""
        with self.lock:
            ready = self.pending.get("ready")
        if ready and ready.result(WAIT) == ENDED:
            raise AssertionError(f"the {self.language} server exited")
        return self

    def submit(self, request: str) -> Future[str]:
        """Send a request. The result is `ENDED` if the process exits before responding."""
        tag, answer = str(next(self.tags)), Future()
        with self.lock:
            self.pending[tag] = answer
        if not self.say(f"{tag} {request}"):
            with self.lock:
                if self.pending.pop(tag, None):
                    answer.set_result(ENDED)
        return answer

    def ask(self, request: str) -> str:
        """Send a request and return the response."""
        return self.submit(request).result(WAIT)

    def stop(self) -> None:
        """Close the server and check that the process exits successfully."""
        code = self.end(seconds=WAIT)
        assert code == 0, f"the {self.language} server exited with status {code}"


def start_group(cluster: Cluster, language: str) -> list[Driver]:
    """Start three servers in one language and wait until they are ready."""
    members = cluster.addresses(3)
    drivers = [Driver(cluster, language, id, f"{language}-{id}", "bootstrap", members) for id in members]
    return [driver.wait_ready() for driver in drivers]


def leader_of(drivers: list[Driver]) -> Driver:
    """Wait until a group created by `start_group` has a leader, and return the leader."""
    drivers[0].ask("read")
    return drivers[int(drivers[0].ask("status").split()[2]) - 1]
