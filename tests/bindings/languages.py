"""Servers whose host programs are written in seven languages, for tests that compare them.

Each language has a driver: a program with the same small state machine, which takes requests as lines. README.md lists
the requests. A language without a driver in build/bindings is left out.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import subprocess
import sys
import threading
from concurrent.futures import Future
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
BUILD = ROOT / "build" / "bindings"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
PROFILE = os.environ.get("PROFILE", "checked")
CLASSES = f"{ROOT}/bindings/java/target/classes:{BUILD}/driver-java"

# How to start the driver of each language, and the file without which there is none.
DRIVERS = {
    "C": ([BUILD / "driver-c"], BUILD / "driver-c"),
    "C++": ([BUILD / "driver-cpp"], BUILD / "driver-cpp"),
    "Rust": ([TARGET / PROFILE / "bindings-driver"], TARGET / PROFILE / "bindings-driver"),
    "Python": ([sys.executable, HERE / "python" / "driver.py"], HERE / "python" / "driver.py"),
    "Go": ([BUILD / "driver-go"], BUILD / "driver-go"),
    "Java": (["java", "-cp", CLASSES, "Driver"], BUILD / "driver-java" / "Driver.class"),
    "JavaScript": (["node", HERE / "node" / "driver.js"], ROOT / "bindings" / "node" / "prebuilds"),
}
LANGUAGES = [language for language, (_, needed) in DRIVERS.items() if needed.exists()]
ENVIRONMENT = os.environ | {"LD_LIBRARY_PATH": f"{BUILD}/installed/lib"}

SETTINGS = {"segment_bytes": 16 << 20, "log_bytes": 256 << 20}

WAIT = 120
ENDED = "the process has ended"

_addresses = itertools.count(1)


def address() -> str:
    """Return an address that no other test uses: loopback has sixteen million."""
    count, process = next(_addresses), os.getpid()
    return f"127.{100 + process // 250 % 100}.{1 + process % 250}.{count}:7110"


class Driver:
    """A server in some language."""

    def __init__(self, language: str, id: int, directory: Path, mode: str, members: dict[int, str], **settings) -> None:
        """Start a server. `mode` says whether it bootstraps a group of `members`, joins it, or was in it before.

        With "named", `members` are the initial_members, `id` makes only the name, and the directory draws the real id.
        """
        self.language, self.id = language, id
        self.tags = itertools.count()
        self.pending: dict[str, Future[str]] = {"ready": Future()}
        self.lock = threading.Lock()
        listen, listed = members[id], ",".join(f"{id}={address}" for id, address in members.items())
        if mode == "named":
            settings |= {"name": f"s{id}", "initial_members": "s" + listed.replace(",", ",s")}
            id, mode, listed = 0, "bootstrap", ""
        words = [*DRIVERS[language][0], str(id), directory, listen, mode, listed]
        words += [str(word) for setting in (SETTINGS | settings).items() for word in setting]
        self.log = open(f"{directory}.{language}.log", "a")
        self.process = subprocess.Popen(
            words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log, text=True, env=ENVIRONMENT
        )
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    def _read(self) -> None:
        for line in self.process.stdout:
            tag, _, answer = line.rstrip("\n").partition(" ")
            with self.lock:
                self.pending.pop(tag).set_result(answer.rstrip())
        with self.lock:
            pending, self.pending = self.pending, {}
        for future in pending.values():
            future.set_result(ENDED)

    def wait_ready(self) -> Driver:
        """Wait until the server serves its group."""
        with self.lock:
            ready = self.pending.get("ready")
        if ready and ready.result(WAIT) == ENDED:
            raise AssertionError(f"the server in {self.language} ended: see {self.log.name}")
        return self

    def submit(self, request: str) -> Future[str]:
        """Send a request. The result is `ENDED` if the process ends before the answer."""
        tag, answer = str(next(self.tags)), Future()
        with self.lock:
            self.pending[tag] = answer
        try:
            self.process.stdin.write(f"{tag} {request}\n")
            self.process.stdin.flush()
        except (BrokenPipeError, ValueError):
            with self.lock:
                if self.pending.pop(tag, None):
                    answer.set_result(ENDED)
        return answer

    def ask(self, request: str) -> str:
        """Send a request, and return the answer."""
        return self.submit(request).result(WAIT)

    def kill(self) -> None:
        """Kill the process as a power failure would."""
        self.process.kill()
        self._ended()

    def stop(self) -> None:
        """Close the server, and check that its program ends well."""
        self.process.stdin.close()
        code = self.process.wait(WAIT)
        self._ended()
        assert code == 0, f"the server in {self.language} ended with {code}: see {self.log.name}"

    def _ended(self) -> None:
        self.process.wait(WAIT)
        self.reader.join(WAIT)
        for file in (self.process.stdin, self.process.stdout, self.log):
            with contextlib.suppress(BrokenPipeError):
                file.close()
