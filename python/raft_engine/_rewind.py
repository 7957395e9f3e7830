"""Rewinds the private copy of a data directory that `testing.replay` reads."""

from __future__ import annotations

import json
import os
import pathlib
import shutil
import subprocess
import sys

from .errors import RecoveryError


def rewind(copy: pathlib.Path, group: int, before: int, name: str) -> None:
    """Discard a revision and all later ones, and pause the timers. Errors call the directory `name`."""
    # The tool prints its results, so it needs a process of its own. That must not inherit an operator's options.
    environment = {key: value for key, value in os.environ.items() if not key.startswith("RAFT_")}
    environment["PYTHONPATH"] = os.pathsep.join(part or os.getcwd() for part in sys.path)
    options = [f"--group={group}", f"--before={before}", "--pause-timers", "--json", "--i-accept-that-data-may-be-lost"]
    done = subprocess.run(
        [sys.executable, "-m", "raft_engine", "recover", copy, *options],
        env=environment,
        capture_output=True,
        check=False,
        text=True,
    )
    if done.returncode:
        output = (done.stdout + done.stderr).strip()
        try:
            reason = json.loads(output)["error"]
        except ValueError, LookupError:
            reason = output
        raise RecoveryError(reason.replace(str(copy), name))

    # The server would warn about the data that the tool has saved.
    shutil.rmtree(copy / f"original-{group}-{before}", ignore_errors=True)
