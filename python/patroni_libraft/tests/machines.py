"""Machines on loopback: each has ports of its own, a Patroni, a PostgreSQL, and a member of libraft or of etcd."""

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
"""The limit of every wait. Much more than a slow machine needs."""

NOBODY = pwd.getpwnam("nobody")
USER: dict[str, Any] = {"user": NOBODY.pw_uid, "group": NOBODY.pw_gid, "extra_groups": []} if os.geteuid() == 0 else {}
"""How programs are started. PostgreSQL refuses root."""

until = functools.partial(until_true, seconds=SECONDS, interval=0.2)


def postgresql_programs() -> Optional[Path]:
    """Return the folder with `initdb` and `postgres`. Debian keeps it out of PATH."""
    found = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    return None if found is None else Path(found).resolve().parent


def give_away(path: Path) -> Path:
    """Give a file or a folder to the user who runs the programs."""
    if USER:
        os.chown(path, USER["user"], USER["group"])
    return path


@functools.cache
def python() -> Path:
    """Return the interpreter of a copy of this environment, with raft_engine. Another user may not read this tree."""
    copy = Path(tempfile.mkdtemp(prefix="patroni-python-"))
    atexit.register(shutil.rmtree, copy)
    shutil.copytree(sys.prefix, copy, symlinks=True, dirs_exist_ok=True)
    packages = copy / Path(sysconfig.get_path("purelib")).relative_to(sys.prefix)
    engine = importlib.util.find_spec("raft_engine")
    assert engine is not None and engine.origin is not None, "raft_engine is missing: run `make python`"
    shutil.copytree(Path(engine.origin).parent, packages / "raft_engine", dirs_exist_ok=True)
    return copy / "bin" / "python"


class Machine:
    """The programs of one machine, with their files in one folder."""

    def __init__(self, cluster: Cluster, id: int) -> None:
        self.cluster, self.id = cluster, id
        self.name = f"db{id}"
        self.folder = cluster.folder / self.name
        self.folder.mkdir()
        give_away(self.folder)
        self.address = {purpose: cluster.address() for purpose in ("postgresql", "api", "peers", "clients")}
        self.config_file = self.folder / "patroni.yml"
        self.programs: dict[str, Process] = {}
        cluster.callback(self.free_shared_memory)
        cluster.callback(self.kill)

    def __repr__(self) -> str:
        return self.name

    # ---- Processes ----

    def start(self, program: str, *command: Any, user: dict[str, Any] = USER) -> None:
        """Start a program. What it prints is in `log`."""
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.folder), "LANG": "C.UTF-8"}
        name = f"{self.name}/{program}"
        self.programs[program] = Process(self.cluster, name, *command, cwd=self.folder, env=environment, **user)

    def log(self, program: str = "patroni") -> str:
        """Return all that a program has printed."""
        return (self.folder / f"{program}.log").read_text(errors="replace")

    def end(self, program: str, how: signal.Signals) -> int:
        """End one program by a signal, and return its exit code."""
        return self.programs.pop(program).end(how, SECONDS)

    def _postgresql(self) -> list[psutil.Process]:
        """Return the postmaster and its children. They outlive Patroni."""
        try:
            postmaster = psutil.Process(int((self.folder / "data" / "postmaster.pid").read_text().split()[0]))
            return [postmaster, *postmaster.children()] if postmaster.cwd() == str(self.folder / "data") else []
        except (OSError, IndexError, ValueError, psutil.Error):
            return []

    def kill(self) -> None:
        """Kill everything on this machine at once."""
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
        """Remove the segment that a killed PostgreSQL leaves. Its id is on the seventh line of its lock file."""
        with contextlib.suppress(OSError, IndexError):
            id = (self.folder / "data" / "postmaster.pid").read_text().splitlines()[6].split()[1]
            subprocess.run(["ipcrm", "-m", id], capture_output=True, **USER)

    # ---- Questions ----

    def leader_cycles(self) -> int:
        """Return how often Patroni has renewed the leader key."""
        return self.log().count("the leader with the lock")

    def wait_for_renewal(self) -> None:
        """Wait until Patroni has renewed the leader key once more."""
        before = self.leader_cycles()
        until(lambda: self.leader_cycles() > before, "a cycle of the leader", interval=0.05)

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
        """As `sql`, but return None after an error."""
        try:
            return self.sql(statement)
        except psycopg2.Error:
            return None

    def is_primary(self) -> bool:
        """Return whether PostgreSQL runs, and takes writes."""
        return self.try_sql("SELECT pg_is_in_recovery()") == [(False,)]

    def api(self, path: str) -> dict[str, Any]:
        """Ask Patroni over HTTP. Return nothing if it does not answer with 200."""
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with direct.open(f"http://{self.address['api']}{path}", timeout=10) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as refusal:
            refusal.close()
        except OSError:
            pass
        return {}
