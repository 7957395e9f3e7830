"""Breaks one rule of the engine at a time, and checks that a test notices.

    python3 tests/mutants/run.py                  every mutant
    python3 tests/mutants/run.py --only vote      those with `vote` in their name
    python3 tests/mutants/run.py --shard 1/4      every fourth of them, from the first on (`make mutants SHARD=1/4`)
    python3 tests/mutants/run.py --five           five of them, always the same
    python3 tests/mutants/run.py --list           their names, and the rule that each breaks
    python3 tests/mutants/run.py --check          only checks that the table fits the sources and docs/protocol.md
    python3 tests/mutants/run.py --patch NAME     prints one mutant for `git apply`

The mutants are in `mutants.toml`. The test that the table names runs first. If it passes, all other tests of the crates run, and
the table needs a correction. A test that does not end in time counts as a failure.

Everything happens in a copy of the sources under build/mutants/. It is built without optimisation, so that one mutant takes a few
seconds to build.
"""

import argparse
import json
import os
import re
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

import table
from table import ROOT

WORK = ROOT / "build" / "mutants"
TREE = WORK / "tree"
CARGO = os.environ.get("CARGO", "cargo")
# The unit tests take a minute, and one of them a few seconds.
SECONDS_FOR_ONE = 60
SECONDS_FOR_ALL = 600
# Files of the test programs that run if the named test passes, in this order.
ALL_TESTS = ["raft-proto/src", "raft-engine/src", "tests/servers", "raft-sim/tests/simulator.rs", "raft-coordination/src"]
# One rule each of elections, commitment, the disk, reads, and restarts.
FIVE = [
    "vote-skips-log-check",
    "commit-counts-old-terms",
    "acknowledges-before-sync",
    "read-before-first-commit",
    "vote-forgotten-at-restart",
]


def copy_sources(changed):
    """Brings the copy up to date, with the texts of `changed`. Equal files keep their times, so that cargo does not build them again."""
    listed = subprocess.run(["git", "ls-files", "-z", "-co", "--exclude-standard"], cwd=ROOT, check=True, capture_output=True)
    names = {Path(name) for name in listed.stdout.decode().split("\0") if name and (ROOT / name).is_file()}
    for path in TREE.rglob("*"):
        if path.is_file() and path.relative_to(TREE) not in names:
            path.unlink()
    for name in names:
        target, content = TREE / name, changed[name].encode() if name in changed else (ROOT / name).read_bytes()
        if not target.exists() or target.read_bytes() != content:
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(content)


def build(file):
    """Builds the test program that has the tests of a file, from the copy. Returns its path."""
    crate, folder, *rest = file.parts
    environment = dict(os.environ, CARGO_TARGET_DIR=str(WORK / "target"), CARGO_INCREMENTAL="1")
    environment.update(CARGO_PROFILE_DEV_DEBUG="0", CARGO_PROFILE_TEST_DEBUG="0", CARGO_PROFILE_TEST_OPT_LEVEL="0")
    program = ["--lib"] if folder == "src" else ["--test", Path(rest[0]).stem if folder == "tests" else folder]
    command = [CARGO, "test", *program, "--no-run", "--quiet", "--message-format=json-render-diagnostics"]
    done = subprocess.run(command, cwd=TREE / crate, env=environment, stdout=subprocess.PIPE, text=True)
    if done.returncode != 0:
        sys.exit("a mutant does not build")
    messages = map(json.loads, done.stdout.splitlines())
    return next(message["executable"] for message in messages if message.get("executable") and message["profile"]["test"])


def first_failure(file, test=None):
    """Runs the tests of the program of a file, or those with a name. Returns the first that fails; None if all pass."""
    command = [build(file), *([test] if test else [])]
    environment = dict(os.environ, RUST_BACKTRACE="0")
    process = subprocess.Popen(
        command, cwd=TREE / file.parts[0], env=environment, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, process_group=0
    )
    limit = threading.Timer(SECONDS_FOR_ONE if test else SECONDS_FOR_ALL, os.killpg, (process.pid, signal.SIGKILL))
    limit.start()
    try:
        for line in process.stdout:
            # The exhaustive tests may take longer.
            failed = re.match(r"test (\S+) \.\.\. FAILED|test (?!\S*exhaustive)(\S+) has been running for over 60", line)
            if failed:
                return failed[1] or failed[2]
        return None if process.wait() == 0 else "a seed or a test that does not end"
    finally:
        limit.cancel()
        if process.poll() is None:
            os.killpg(process.pid, 9)
            process.wait()


def catcher(mutant):
    """Builds a mutant, and returns what catches it; None if nothing does."""
    copy_sources(mutant.sources())
    for file in mutant.test_files():
        if failed := first_failure(file, mutant.test):
            return failed
    for file in ALL_TESTS:
        if failed := first_failure(Path(file)):
            return f"{failed}, and not by the test that the table names" if mutant.test else failed
    return None


def check(mutants):
    """Checks that each mutant fits the sources as they are, and that its rule has a row in docs/protocol.md."""
    page = (ROOT / "docs" / "protocol.md").read_text()
    unfit = 0
    for mutant in mutants:
        try:
            mutant.sources()
            mutant.test_files()
            if f"`{mutant.name}`" not in page:
                raise table.Unfit(f"{mutant.name}: docs/protocol.md has no row for it")
        except table.Unfit as error:
            unfit += 1
            print(error)
    return unfit


def run(mutants):
    """Runs the mutants, and returns how many survive."""
    survivors = 0
    for mutant in mutants:
        began = time.monotonic()
        failed = catcher(mutant)
        survivors += failed is None
        print(f"{mutant.name:40} {'caught by ' + failed if failed else 'NOT CAUGHT'} ({time.monotonic() - began:.0f} s)", flush=True)
    return survivors


def shard(mutants, part):
    """Every n-th mutant, of `i/n`."""
    match = re.fullmatch(r"(\d+)/(\d+)", part)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        sys.exit(f"tests/mutants/run.py: a shard is i/n, for example 1/4, and not {part}")
    return mutants[int(match[1]) - 1 :: int(match[2])]


def main():
    arguments = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    arguments.add_argument("--only", default="", help="a part of the names to run")
    arguments.add_argument("--shard", default="1/1", help="i/n: every n-th mutant")
    arguments.add_argument("--five", action="store_true", help="five of them, always the same")
    arguments.add_argument("--list", action="store_true", help="their names, and the rule that each breaks")
    arguments.add_argument("--check", action="store_true", help="only checks that the table fits the sources and docs/protocol.md")
    arguments.add_argument("--patch", metavar="NAME", help="prints one mutant for `git apply`")
    options = arguments.parse_args()
    names = FIVE if options.five else [options.patch] if options.patch else None
    mutants = [mutant for mutant in table.read() if (mutant.name in names if names else options.only in mutant.name)]
    mutants = shard(mutants, options.shard)
    if not mutants:
        sys.exit("tests/mutants/run.py: there is no such mutant. `--list` has the names")
    if options.list or options.patch:
        for mutant in mutants:
            print(mutant.patch() if options.patch else f"{mutant.name:40} {mutant.rule}\n", end="")
        return 0
    failed = check(mutants) or (0 if options.check else run(mutants))
    print(f"{len(mutants) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
