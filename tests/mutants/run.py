"""Breaks one rule of the engine at a time, and checks that a test notices.

    python3 tests/mutants/run.py                  every mutant
    python3 tests/mutants/run.py --only vote      those with `vote` in their name
    python3 tests/mutants/run.py --shard 1/4      every fourth of them, from the first on (`make mutants SHARD=1/4`)
    python3 tests/mutants/run.py --five           five of them, always the same: `make test` runs these
    python3 tests/mutants/run.py --list           their names, and the rule that each breaks
    python3 tests/mutants/run.py --check          only checks that every patch still fits the sources

Each `.patch` in this folder breaks one rule; the text above its diff says which. `caught_by.txt` names the test that caught each
mutant last. That one runs first. If it passes, all unit tests run, then those with real servers, then those of the simulator with
their 200 seeds; the first failure is noted in `caught_by.txt`. A test that does not end in time counts as a failure.

Everything happens in a copy of the sources under build/mutants/. It is built without optimisation, so that one mutant takes a few
seconds to build.
"""

import argparse
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
PATCHES = Path(__file__).resolve().parent
CAUGHT_BY = PATCHES / "caught_by.txt"
WORK = ROOT / "build" / "mutants"
TREE = WORK / "tree"
CARGO = os.environ.get("CARGO", "cargo")
# The unit tests take a minute, and one of them a few seconds.
SECONDS_FOR_ONE = 60
SECONDS_FOR_ALL = 600
# In caught_by.txt, in front of the tests in raft-engine/tests/server.
REAL_SERVERS = "real servers: "
# One rule each of elections, commitment, the disk, reads, and restarts.
FIVE = [
    "vote-skips-log-check",
    "commit-counts-old-terms",
    "acknowledges-before-sync",
    "read-before-first-commit",
    "vote-forgotten-at-restart",
]


def copy_sources():
    """Brings the copy up to date. Files that are the same keep their times, so that cargo does not build them again."""
    listed = subprocess.run(["git", "ls-files", "-z", "-co", "--exclude-standard"], cwd=ROOT, check=True, capture_output=True)
    names = {name for name in listed.stdout.decode().split("\0") if name and (ROOT / name).is_file()}
    TREE.mkdir(parents=True, exist_ok=True)
    for path in TREE.rglob("*"):
        if path.is_file() and str(path.relative_to(TREE)) not in names:
            path.unlink()
    for name in names:
        target = TREE / name
        if not target.exists() or target.read_bytes() != (ROOT / name).read_bytes():
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(ROOT / name, target)


def build(*what, package="raft-engine"):
    """Builds a program of the engine from the copy, and returns its path. For some tests, cargo builds `raft-sim`, too."""
    environment = dict(os.environ, CARGO_TARGET_DIR=str(WORK / "target"), CARGO_INCREMENTAL="1")
    environment.update(CARGO_PROFILE_DEV_DEBUG="0", CARGO_PROFILE_TEST_DEBUG="0", CARGO_PROFILE_TEST_OPT_LEVEL="0")
    command = [CARGO, *what, "--quiet", "-p", package, "--message-format=json-render-diagnostics"]
    done = subprocess.run(command, cwd=TREE, env=environment, stdout=subprocess.PIPE, text=True)
    if done.returncode != 0:
        sys.exit("a mutant does not build")
    messages = [json.loads(line) for line in done.stdout.splitlines()]
    programs = (message for message in messages if message.get("executable"))
    return next(program["executable"] for program in programs if program["profile"]["test"] == (what[0] == "test"))


def first_failure(command, seconds):
    """Runs tests, and returns the name of the first one that fails; None if all pass."""
    environment = dict(os.environ, RUST_BACKTRACE="0")
    process = subprocess.Popen(
        command, cwd=TREE / "raft-engine", env=environment, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, process_group=0
    )
    limit = threading.Timer(seconds, os.killpg, (process.pid, signal.SIGKILL))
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


def judge(known):
    """Builds the copy, and returns what catches it: the name of a test; None if nothing does."""
    programs = {"": ["--lib"], REAL_SERVERS: ["--test", "server"], "simulator: ": ["--test", "simulator"]}
    kind = REAL_SERVERS if known and known.startswith(REAL_SERVERS) else ""
    if known and "::" in known:
        program = build("test", *programs[kind], "--no-run")
        if first_failure([program, "--exact", known.removeprefix(kind)], SECONDS_FOR_ONE):
            return known
    for kind, program in programs.items():
        failed = first_failure([build("test", *program, "--no-run")], SECONDS_FOR_ALL)
        if failed:
            return kind + failed
    return None


def judge_coordination():
    """As `judge`, for a mutant of raft-coordination. Its unit tests have its workload for the simulator."""
    return first_failure([build("test", "--lib", "--no-run", package="raft-coordination"), "--test-threads=1"], SECONDS_FOR_ALL)


def apply(patch):
    """Applies a patch to the copy."""
    command = ["git", "apply", "-C1", f"--directory={TREE.relative_to(ROOT)}", str(patch)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True)
    if done.returncode != 0:
        sys.exit(f"{patch.name} does not fit the sources any more:\n{done.stderr.decode()}")


def check(patches):
    """Checks that every patch fits the sources as they are."""
    unfit = 0
    for patch in patches:
        done = subprocess.run(["git", "apply", "-C1", "--check", str(patch)], cwd=ROOT, capture_output=True)
        if done.returncode != 0:
            unfit += 1
            print(f"{patch.name} does not fit the sources any more:\n{done.stderr.decode()}")
    print(f"{len(patches) - unfit} passed, {unfit} failed")
    return 1 if unfit else 0


def shard(patches, part):
    """Every n-th patch, of `i/n`."""
    match = re.fullmatch(r"(\d+)/(\d+)", part)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        sys.exit(f"tests/mutants/run.py: a shard is i/n, for example 1/4, and not {part}")
    return patches[int(match[1]) - 1 :: int(match[2])]


def read_caught_by():
    """What caught each mutant last."""
    lines = CAUGHT_BY.read_text().splitlines() if CAUGHT_BY.exists() else []
    return dict(line.split(None, 1) for line in lines)


def main():
    arguments = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    arguments.add_argument("--only", default="", help="a part of the names to run")
    arguments.add_argument("--shard", default="1/1", help="i/n: every n-th mutant")
    arguments.add_argument("--five", action="store_true", help="five of them, always the same")
    arguments.add_argument("--list", action="store_true", help="their names, and the rule that each breaks")
    arguments.add_argument("--check", action="store_true", help="only checks that every patch still fits the sources")
    options = arguments.parse_args()
    patches = [patch for patch in sorted(PATCHES.glob("*.patch")) if options.only in patch.stem]
    patches = shard(patches, options.shard)
    if options.five:
        patches = [PATCHES / f"{name}.patch" for name in FIVE]
    if options.list:
        for patch in patches:
            print(f"{patch.stem:40} {patch.read_text().splitlines()[0]}")
        return 0
    if options.check:
        return check(patches)
    caught_by = read_caught_by()
    survivors = 0
    for patch in patches:
        began = time.monotonic()
        copy_sources()
        apply(patch)
        failed = judge_coordination() if " a/raft-coordination/" in patch.read_text() else judge(caught_by.get(patch.stem))
        survivors += failed is None
        seconds = time.monotonic() - began
        print(f"{patch.stem:40} {'caught by ' + failed if failed else 'NOT CAUGHT'} ({seconds:.0f} s)", flush=True)
        if failed and failed != caught_by.get(patch.stem):
            caught_by = {**read_caught_by(), patch.stem: failed}
            CAUGHT_BY.write_text("".join(f"{name:40} {by}\n" for name, by in sorted(caught_by.items())))
    copy_sources()
    print(f"{len(patches) - survivors} passed, {survivors} failed")
    return 1 if survivors else 0


if __name__ == "__main__":
    sys.exit(main())
