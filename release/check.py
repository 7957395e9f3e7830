"""Runs the checks that a release must pass, and records the commit on which each one passed.

    check.py            run every check that is not up to date (`make release-checks`)
    check.py NAME...    run only the checks whose names start with one of these words
    check.py --status   print the state of each check, and fail unless all are up to date

The checks take many hours, so long campaigns are split into parts, and each result is written immediately to
`build/release-checks/passed.json`, which Git ignores. A result stays up to date until the check's command or one of its
input files changes, so a late fix reruns only the checks that it could affect.
"""

from __future__ import annotations

import argparse
import datetime
import fcntl
import json
import os
import re
import subprocess
import sys
import time
import zlib
from pathlib import Path
from typing import NamedTuple

from stamp import ROOT

# Through these variables, the arguments of `make release-checks` would reach the make that runs a campaign.
MAKE_VARIABLES = ("ARGS", "MAKEFLAGS", "MAKEOVERRIDES")

# The inputs of the checks, as git pathspecs. If in doubt, a check depends on more.
BUILD = ["Cargo.toml", "Cargo.lock", "Makefile", "tests/*.mk", "tests/tools.sh"]
PROTOCOL = [*BUILD, "raft-proto", "raft-sim"]
# These modules are `#[cfg(test)]`, so they are not part of the simulator's executable.
WITHOUT_UNIT_TESTS = [":!raft-proto/src/*/tests/*", ":!raft-proto/src/*/tests.rs"]
SIMULATOR = [*PROTOCOL, *WITHOUT_UNIT_TESTS]
ENGINE = [*PROTOCOL, "raft-engine", "raft-coordination"]
MUTANTS = [*ENGINE, "tests/Cargo.toml", "tests/mutants", "tests/servers", "tests/src"]
# The corruption campaign is one of the endpoint's unit tests, which do not use those of the storage module.
TORTURE = [*PROTOCOL, ":!raft-proto/src/storage/tests"]
EVERYTHING = ["."]
# None of the campaigns that depend on CODE uses these files.
OTHER_TESTS = [":!tests/run.py", ":!tests/deployments", ":!tests/mutants", *WITHOUT_UNIT_TESTS]
CODE = [*EVERYTHING, ":!*.md", ":!docs", ":!bench", ":!findings", ":!release", ":!site", ":!.ci", *OTHER_TESTS]
SANITIZERS = [*CODE, ":!tests/system", ":!raft-engine/tests/simulate.rs", ":!python", ":!raftctl"]
# Servers never run the simulator, or the state machine checks that are built on it.
SYSTEM = [*CODE, ":!tests/sanitizers", ":!raft-sim", ":!raft-engine/src/check", ":!raft-engine/tests/simulate.rs"]
PROCESSES = [*SYSTEM, ":!tests/system"]


def git(root: Path, *words: str) -> str:
    return subprocess.run(["git", *words], cwd=root, check=True, capture_output=True, text=True).stdout


# Every change to the protocol selects new seeds, far from those that are used during development, so a fix to the
# protocol is never judged by the seeds that led to it. After a fix to the simulator, the same seeds run again. Any
# other 32-bit salt also selects new seeds.
SEED_SALT = 0xF52D640A
PROTOCOL_FILES = git(ROOT, "ls-files", "--stage", "raft-proto", *WITHOUT_UNIT_TESTS)
FIRST_SEED = (zlib.crc32(PROTOCOL_FILES.encode()) ^ SEED_SALT) * 1_000_000


class Check(NamedTuple):
    name: str
    command: str
    inputs: list[str]


def simulator(name: str, first_seed: int, seeds: int, flags: str = "") -> Check:
    return Check(name, f"make campaign-sim SEEDS={seeds} FLAGS='--from {first_seed}{flags}'", SIMULATOR)


# The checks that are most likely to find a bug come first, because fixing it invalidates earlier results.
CHECKS = [
    *(Check(f"system-{part}", "make campaign-system MINUTES=30", SYSTEM) for part in range(1, 5)),
    *(simulator(f"seeds-{part + 1:02}", FIRST_SEED + 2000 * part, 2000) for part in range(10)),
    simulator("many-groups", FIRST_SEED + 20_000, 500, " --many-groups"),
    *(Check(f"mutants-{part}", f"make campaign-mutants SHARD={part}/8", MUTANTS) for part in range(1, 9)),
    *(
        Check(f"sanitizer-{name}", f"make campaign-sanitizers ARGS='--sanitizers {name}'", SANITIZERS)
        for name in ("thread", "address")
    ),
    Check("hostile", "make campaign-hostile", PROCESSES),
    Check("losses", "make campaign-losses", PROCESSES),
    Check("soak", "make campaign-soak", PROCESSES),
    Check("torture", "make campaign-torture", TORTURE),
    Check("fuzz", "make campaign-fuzz MINUTES=1", [*ENGINE, *WITHOUT_UNIT_TESTS, "fuzz"]),
    Check("proof", "make proof", [*BUILD, "tests/proof"]),
    Check("lab-budgets", "make lab-budgets", [*SIMULATOR, "lab", "tests/mutants"]),
    Check("cmake", "make cmake", CODE),
    Check("test-all", "make test-all", EVERYTHING),
    Check("packages", "make release && make test-release", EVERYTHING),
]


class Record:
    """The checks that have passed in a checkout."""

    def __init__(self, root: Path):
        self.root = root
        self.directory = root / "build/release-checks"
        self.file = self.directory / "passed.json"

    @property
    def passed(self) -> dict[str, dict]:
        """The result of each check. The file is read every time, because another run may have updated it."""
        return json.loads(self.file.read_text()) if self.file.exists() else {}

    def git(self, *words: str) -> str:
        return git(self.root, *words)

    def changes(self, commit: str, inputs: list[str]) -> list[str]:
        """Return the inputs that differ from a commit, including uncommitted changes and new files."""
        modified = self.git("diff", "--name-only", "--no-renames", commit, "--", *inputs)
        untracked = self.git("ls-files", "--others", "--exclude-standard", "--", *inputs)
        return (modified + untracked).splitlines()

    def reason_to_run(self, check: Check) -> str | None:
        """Return why a check must run, or None if its result is up to date."""
        result = self.passed.get(check.name)
        if result is None:
            return "it has not passed yet"
        if result["command"] != check.command:
            return "its command has changed"

        try:
            changes = self.changes(result["commit"], check.inputs)
        except subprocess.CalledProcessError:
            # Git eventually prunes a commit that was amended or rebased.
            return f"it passed on {result['commit'][:8]}, which no longer exists"
        return f"{changes[0]} has changed since {result['commit'][:8]}" if changes else None

    def run(self, check: Check) -> str | None:
        """Run a check and record the result. Return why it did not pass, or None if it did."""
        commit = self.git("rev-parse", "HEAD").strip()
        if changes := self.changes(commit, check.inputs):
            return f"{changes[0]} has uncommitted changes: commit them first"

        self.directory.mkdir(parents=True, exist_ok=True)
        log = self.directory / f"{check.name}.log"
        began = time.monotonic()
        environment = {name: value for name, value in os.environ.items() if name not in MAKE_VARIABLES}
        with log.open("w") as output:
            streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": subprocess.STDOUT}
            status = subprocess.run(check.command, shell=True, cwd=self.root, env=environment, **streams).returncode

        if status != 0:
            self.save(check.name, None)
            return f"it exited with status {status}: see {log}"
        if skipped := re.search("^not run: (.*)", log.read_text(errors="replace"), re.M):
            return f"it skipped {skipped[1]}"
        if changes := self.changes(commit, check.inputs):
            return f"{changes[0]} changed while it was running"

        result = {
            "command": check.command,
            "commit": commit,
            "date": str(datetime.date.today()),
            "seconds": round(time.monotonic() - began),
        }
        self.save(check.name, result)
        return None

    def save(self, name: str, result: dict | None) -> None:
        """Store or remove one result. Neither a concurrent run nor an interruption can lose the other results."""
        with self.file.with_suffix(".lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            passed = self.passed
            if result is None:
                passed.pop(name, None)
            else:
                passed[name] = result

            temporary = self.file.with_suffix(".new")
            temporary.write_text(json.dumps(passed, indent=2, sort_keys=True) + "\n")
            temporary.replace(self.file)


def run_outdated(record: Record, checks: list[Check]) -> None:
    """Run the checks that are not up to date. A failure does not stop the others."""
    for check in checks:
        if reason := record.reason_to_run(check):
            print(f"{check.name}: running `{check.command}`, because {reason}", flush=True)
            failure = record.run(check)
            print(f"{check.name}: FAILED, because {failure}" if failure else f"{check.name}: passed", flush=True)


def print_status(record: Record, checks: list[Check]) -> bool:
    """Print the state of each check, and return whether all of them are up to date."""
    reasons = [record.reason_to_run(check) for check in checks]
    for check, reason in zip(checks, reasons):
        state = f"must run, because {reason}" if reason else f"passed on {record.passed[check.name]['commit'][:8]}"
        print(f"{check.name:18} {state}")
    print(f"{reasons.count(None)} of {len(checks)} checks are up to date")
    return not any(reasons)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("names", nargs="*", metavar="NAME", help="select the checks whose names start with this word")
    parser.add_argument("--status", action="store_true", help="do not run anything")
    options = parser.parse_args()

    for name in options.names:
        if not any(check.name.startswith(name) for check in CHECKS):
            parser.error(f"no check is named {name}. Choose from: {' '.join(check.name for check in CHECKS)}")
    checks = [check for check in CHECKS if check.name.startswith(tuple(options.names) or "")]

    record = Record(ROOT)
    if not options.status:
        run_outdated(record, checks)
    return 0 if print_status(record, checks) else 1


if __name__ == "__main__":
    sys.exit(main())
