"""Simulated machines on loopback. Each has its own ports and runs Patroni, PostgreSQL and a libraft or etcd member."""

from __future__ import annotations

import atexit
import contextlib
import functools
import importlib.util
import json
import os
import pwd
import shutil
import signal
import subprocess
import sys
import sysconfig
import tempfile
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any, Optional

import psutil
import psycopg2
from cluster import Cluster, Process
from cluster import until as until_true

SECONDS = 180
"""Timeout for every wait, far longer than even a slow machine needs."""

NOBODY = pwd.getpwnam("nobody")
USER: dict[str, Any] = {"user": NOBODY.pw_uid, "group": NOBODY.pw_gid, "extra_groups": []} if os.geteuid() == 0 else {}
"""Subprocess arguments that drop root privileges, because PostgreSQL does not run as root."""

until = functools.partial(until_true, seconds=SECONDS, interval=0.2)


def postgresql_programs() -> Optional[Path]:
    """Return the directory containing `initdb` and `postgres`, which Debian does not put on PATH."""
    found = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    return None if found is None else Path(found).resolve().parent


def chown_to_test_user(path: Path) -> Path:
    """Transfer ownership of a file or directory to the user that runs the test processes."""
    if USER:
        os.chown(path, USER["user"], USER["group"])
    return path


@functools.cache
def python() -> Path:
    """Copy this environment and raft_engine to a temporary directory, and return the copy's interpreter.

    The copy is needed because the test user may not have permission to read the source tree.
    """
    copy = Path(tempfile.mkdtemp(prefix="patroni-python-"))
    atexit.register(shutil.rmtree, copy)
    shutil.copytree(sys.prefix, copy, symlinks=True, dirs_exist_ok=True)

    packages = copy / Path(sysconfig.get_path("purelib")).relative_to(sys.prefix)
    engine = importlib.util.find_spec("raft_engine")
    assert engine is not None and engine.origin is not None, "raft_engine is missing: run `make python`"
    shutil.copytree(Path(engine.origin).parent, packages / "raft_engine", dirs_exist_ok=True)
    return copy / "bin" / "python"


class Machine:
    """The processes of one machine, which keep their files in a shared directory."""

    def __init__(self, cluster: Cluster, id: int) -> None:
        self.cluster, self.id = cluster, id
        self.name = f"db{id}"
        self.directory = cluster.directory / self.name
        self.directory.mkdir()
        chown_to_test_user(self.directory)
        self.address = {purpose: cluster.address() for purpose in ("postgresql", "api", "peers", "clients")}
        self.config_file = self.directory / "patroni.yml"
        self.programs: dict[str, Process] = {}
        cluster.callback(self.free_shared_memory)
        cluster.callback(self.kill)

    def __repr__(self) -> str:
        return self.name

    # ---- Processes ----

    def start(self, program: str, *command: Any, user: dict[str, Any] = USER) -> None:
        """Start a program. Its output is available from `log`."""
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory), "LANG": "C.UTF-8"}
        name = f"{self.name}/{program}"
        self.programs[program] = Process(self.cluster, name, *command, cwd=self.directory, env=environment, **user)

    def log(self, program: str = "patroni") -> str:
        """Return a program's output so far."""
        return (self.directory / f"{program}.log").read_text(errors="replace")

    def end(self, program: str, how: signal.Signals) -> int:
        """Terminate a program with a signal and return its exit code."""
        return self.programs.pop(program).end(how, SECONDS)

    def _postgresql(self) -> list[psutil.Process]:
        """Return the postmaster and its children. They outlive Patroni."""
        try:
            postmaster = psutil.Process(int((self.directory / "data" / "postmaster.pid").read_text().split()[0]))
            return [postmaster, *postmaster.children()] if postmaster.cwd() == str(self.directory / "data") else []
        except OSError, IndexError, ValueError, psutil.Error:
            return []

    def kill(self) -> None:
        """Kill all processes on this machine simultaneously."""
        servers = self._postgresql()
        for process in self.programs.values():
            process.send_signal(signal.SIGKILL)
        for server in servers:
            with contextlib.suppress(psutil.NoSuchProcess):
                server.kill()
        for program in list(self.programs):
            self.end(program, signal.SIGKILL)
        psutil.wait_procs(servers, SECONDS)

    def free_shared_memory(self) -> None:
        """Remove the segment left by a killed PostgreSQL. Its ID is on the seventh line of the lock file."""
        with contextlib.suppress(OSError, IndexError):
            id = (self.directory / "data" / "postmaster.pid").read_text().splitlines()[6].split()[1]
            subprocess.run(["ipcrm", "-m", id], capture_output=True, **USER)

    # ---- Queries ----

    def leader_cycles(self) -> int:
        """Return how many times Patroni has renewed the leader key."""
        return self.log().count("the leader with the lock")

    def wait_for_renewal(self) -> None:
        """Wait until Patroni has renewed the leader key once more."""
        before = self.leader_cycles()
        until(lambda: self.leader_cycles() > before, "the leader's next cycle", interval=0.05)

    def connect(self) -> Any:
        """Connect to PostgreSQL."""
        host, port = self.address["postgresql"].split(":")
        return psycopg2.connect(host=host, port=port, user="postgres", connect_timeout=10, sslmode="disable")

    def sql(self, statement: str) -> list[tuple[Any, ...]]:
        """Run a statement, and return its rows."""
        with contextlib.closing(self.connect()) as connection:
            connection.autocommit = True
            cursor = connection.cursor()
            cursor.execute(statement)
            return cursor.fetchall() if cursor.description else []

    def try_sql(self, statement: str) -> Optional[list[tuple[Any, ...]]]:
        """Like `sql`, but return None on error."""
        try:
            return self.sql(statement)
        except psycopg2.Error:
            return None

    def is_primary(self) -> bool:
        """Return whether PostgreSQL is running and accepts writes."""
        return self.try_sql("SELECT pg_is_in_recovery()") == [(False,)]

    def api(self, path: str) -> dict[str, Any]:
        """Query Patroni's REST API. Return an empty dict unless it responds with status 200."""
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with direct.open(f"http://{self.address['api']}{path}", timeout=10) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            error.close()
        except OSError:
            pass
        return {}
