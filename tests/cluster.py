"""Helpers for running servers from Python tests and scripts: directories, ports, processes and bounded waits.

    with Cluster() as cluster:
        server = Process(cluster, "server-1", PROGRAM, cluster.address(), talks=True)
        until(lambda: server.ask("role") == "leader", "a leader")

Tests use the `cluster` fixture from conftest.py. This module requires only the Python standard library.
"""

from __future__ import annotations

import contextlib
import queue
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

SECONDS = 60
"""The default timeout, which is generous even for a slow machine."""
LAST_LINES = 40


class NotInTime(AssertionError):
    """A wait timed out. This is not a `TimeoutError`, which could be mistaken for an error from the code under test."""


def until(
    condition: Callable[[], Any], what: str, seconds: float = SECONDS, interval: float = 0.01, despite: Any = ()
) -> Any:
    """Wait until `condition` returns a true value, and return it. The exception types in `despite` count as false."""
    deadline = time.monotonic() + seconds
    while True:
        with contextlib.suppress(despite):
            if value := condition():
                return value
        if time.monotonic() > deadline:
            raise NotInTime(f"waited {seconds} s for {what}")
        time.sleep(interval)


class Cluster(contextlib.ExitStack):
    """Owns a temporary directory, reserved ports, processes, and anything passed to `callback` or `enter_context`.

    Leaving the `with` block releases them in reverse order. After a failure, the last lines of each log are printed.

    Args:
        parent: Where to create the directory. Defaults to the system's temporary directory.
        keep_after_failure: Whether to keep the directory for inspection after a failure.
    """

    def __init__(self, parent: Path | None = None, keep_after_failure: bool = False) -> None:
        super().__init__()
        self.directory = Path(tempfile.mkdtemp(prefix="raft-test-", dir=parent))
        self.keep_after_failure = keep_after_failure
        self.has_failed = False  # Marks a failure that does not raise an exception in the `with` block.
        self.logs: set[Path] = set()
        self.push(self._end)

    def _end(self, error: object, *_: object) -> None:
        if error or self.has_failed:
            for log in sorted(self.logs):
                lines = log.read_text(errors="replace").splitlines()
                print(f"--- {log}", *lines[-LAST_LINES:], sep="\n", file=sys.stderr)
            if self.keep_after_failure:
                print(f"the logs and data directories are in {self.directory}", file=sys.stderr)
                return
        shutil.rmtree(self.directory, ignore_errors=True)

    def port(self) -> int:
        """Reserve a port. The reservation holds even while no server is listening on it.

        The port is below the ephemeral range. Other tests avoid it because this cluster binds the UDP port with the
        same number. The Rust tests follow the same convention.
        """
        while True:
            port = random.SystemRandom().randrange(10_000, 32_000)
            with (
                socket.socket() as probe,
                socket.socket(type=socket.SOCK_DGRAM) as reservation,
                contextlib.suppress(OSError),
            ):
                reservation.bind(("127.0.0.1", port))
                probe.bind(("127.0.0.1", port))
                self.enter_context(reservation.dup())
                return port

    def address(self) -> str:
        """Reserve a loopback address and port."""
        return f"127.0.0.1:{self.port()}"

    def addresses(self, count: int) -> dict[int, str]:
        """Reserve an address for each ID from 1 to `count`."""
        return {id: self.address() for id in range(1, count + 1)}


class Process(subprocess.Popen):
    """A process that runs in a cluster's directory and is killed when the cluster is closed.

    Args:
        name: Output is appended to NAME.log in that directory, so a restarted process continues the same log.
        command: The executable and its arguments, which are converted to strings.
        talks: Whether the process uses a line-based protocol on stdin and stdout. If so, only stderr is logged.
        options: Passed to `subprocess.Popen`.
    """

    def __init__(self, cluster: Cluster, name: str, *command: object, talks: bool = False, **options: Any) -> None:
        self.name, self.log_file = name, cluster.directory / f"{name}.log"
        self._lines: queue.Queue[str | None] = queue.Queue()
        options.setdefault("cwd", cluster.directory)
        with self.log_file.open("ab") as log:
            stdin, stdout = (subprocess.PIPE, subprocess.PIPE) if talks else (subprocess.DEVNULL, log)
            words = [str(word) for word in command]
            super().__init__(words, stdin=stdin, stdout=stdout, stderr=log, text=True, errors="replace", **options)
        cluster.logs.add(self.log_file)
        cluster.callback(self.kill)
        self._reader = threading.Thread(target=self._read, daemon=True)
        if talks:
            self._reader.start()

    def _read(self) -> None:
        with self.stdout:
            for line in self.stdout:
                self.heard(line.rstrip("\n"))
        self.heard(None)

    def heard(self, line: str | None) -> None:
        """Queue an output line, or None at end of output. Called on the reader thread; subclasses may override it."""
        self._lines.put(line)

    def line(self, seconds: float = SECONDS) -> str | None:
        """Wait for the next output line. Return None if the process has exited."""
        try:
            line = self._lines.get(timeout=seconds)
        except queue.Empty:
            raise NotInTime(f"waited {seconds} s for a line from {self.name}") from None
        if line is None:
            self._lines.put(None)
        return line

    def say(self, line: str) -> bool:
        """Send a line. Return False if the process has exited."""
        try:
            self.stdin.write(f"{line}\n")
            self.stdin.flush()
        except BrokenPipeError, ValueError:
            return False
        return True

    def ask(self, line: str) -> str | None:
        """Send a line and return the next output line, or None if the process has exited."""
        self.say(line)
        return self.line()

    def log(self) -> str:
        """Return the log of all processes with this name."""
        return self.log_file.read_text(errors="replace")

    def end(self, how: signal.Signals | None = None, seconds: float = SECONDS) -> int:
        """Send the signal, if any, close standard input, and wait for the exit status."""
        if how is not None:
            self.send_signal(how)
        if self.stdin is not None:
            with contextlib.suppress(BrokenPipeError):
                self.stdin.close()
        status = self.wait(seconds)
        if self._reader.is_alive():
            self._reader.join(seconds)
        return status

    def kill(self) -> None:
        """Kill the process if it is still running, and wait for it to exit."""
        self.end(signal.SIGKILL)
