"""Runs the test suites and reports how many tests passed and failed.

    python3 tests/run.py             the steps that need only the tools listed in the README (`make test`)
    python3 tests/run.py --all       also the longer steps and those that need other tools (`make test-all`)
    python3 tests/run.py --rest      only the steps that --all adds
    python3 tests/run.py unit sim    only the given steps
    python3 tests/run.py --quick     quick checks for an engine change (`make check`)
    python3 tests/run.py --list      list all steps

Each step is a command whose output is saved in build/test/STEP.log. Steps are assigned to six queues. The queues run
concurrently, and each runs its steps in order:

- front: builds and timing-sensitive tests. Their output is also printed.
- side: steps that spend most of their time waiting.
- clusters: the Rust tests with real servers, which also spend most of their time waiting.
- docs: the code in the documentation, which would otherwise wait for the Python tests while the CPUs are idle.
- back: CPU-bound steps, which run at idle priority.
- long: also runs at idle priority, and keeps all CPUs busy while the back queue can use only one.

If other programs are already using all CPUs, steps at idle priority would take hours, so the back and long queues run
at a slightly reduced priority instead.

Test counts are parsed from each step's output. A step without tests, such as a build, does not affect the total unless
it fails. When a step fails, the steps that do not depend on it still run.

A step reports a skipped check by printing "not run: WHAT, because WHY". If it does not report any test results as well,
the whole step is shown as not run. The summary repeats these lines and lists the failed tests.
"""

import os
import re
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LOGS = ROOT / "build" / "test"
PROGRAMS = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "checked"
CARGO = os.environ.get("CARGO", "cargo")
CORES = str(os.cpu_count())
SEEDS = 100
QUICK_SEEDS = 300
ALL_SEEDS = 300
STATES = 100_000
ALL_STATES = 500_000
FRONT, SIDE, CLUSTERS, DOCS, BACK, LONG = "front", "side", "clusters", "docs", "back", "long"
# Every build uses the same arguments, because cargo would otherwise rebuild the engine.
CHECKED = ["--workspace", "--all-features", "--profile", "checked"]


@dataclass
class Step:
    name: str
    purpose: str
    command: list
    needs: tuple = ()
    queue: str = FRONT
    extra: bool = False  # Skipped by `make test`.


def cargo(*words):
    return [CARGO, *words]


def make(*words):
    return ["make", "--no-print-directory", *words]


def tests_in(directory):
    """Returns the cargo arguments that select the test binaries in a directory."""
    paths = [path for path in (ROOT / directory).iterdir() if path.suffix == ".rs" or (path / "main.rs").exists()]
    return [word for path in sorted(paths) for word in ("--test", path.stem)]


LINT = Step("lint", "formatting and linters for every language", make("lint"), queue=BACK, extra=True)
STEPS = [
    Step("tools", "the tools required by the tests are installed", make("tools"), extra=True),
    Step("deny", "dependency sources, licenses and known vulnerabilities", make("deny"), extra=True),
    Step("workflows", "the GitHub Actions workflows are valid", make("workflows"), ("tools",), extra=True),
    Step("stamp", "all package versions match Cargo.toml", [sys.executable, "release/stamp.py", "--check"]),
    Step("monitoring", "the alerts fire when they should", make("monitoring"), ("tools",), extra=True),
    Step("mutants", "every mutant still applies", [sys.executable, "tests/mutants/run.py", "--check"], queue=BACK),
    Step("wasm", "the engine builds for WebAssembly", make("wasm"), ("tools",), queue=BACK, extra=True),
    Step("build", "everything builds", make("build")),
    Step("examples", "the C examples build", make("examples", "PROFILE=checked"), ("build",)),
    Step(
        "unit",
        "unit tests, recovery and the decoders",
        cargo(
            "test",
            *CHECKED,
            "--no-fail-fast",
            "--lib",
            "--bins",
            *tests_in("raft-engine/tests"),
            *tests_in("tests/tests"),
        ),
        ("build",),
    ),
    Step(
        "servers",
        "real servers in one process",
        cargo("test", *CHECKED, "--no-fail-fast", "--test", "servers", "--test", "groups"),
        ("build",),
        queue=CLUSTERS,
    ),
    Step(
        "raftctl",
        "raftctl operates real clusters, and its advice repairs them",
        cargo("test", *CHECKED, "--no-fail-fast", *tests_in("raftctl/tests")),
        ("build",),
        queue=CLUSTERS,
    ),
    # The `sim`, `more-seeds` and `features` steps cover the tests whose names start with `seeds_`.
    Step(
        "simulator",
        "the simulator detects the problems that it should",
        cargo("test", *CHECKED, *tests_in("raft-sim/tests"), "--", "--skip", "seeds_"),
        ("build",),
        queue=BACK,
    ),
    Step(
        "exhaustive",
        f"model checking, first {STATES} states per model",
        make("campaign-exhaustive", f"STATES={STATES}"),
        ("build",),
        queue=BACK,
    ),
    Step(
        "more-states",
        f"model checking, first {ALL_STATES} states per model",
        make("campaign-exhaustive", f"STATES={ALL_STATES}"),
        ("build",),
        queue=BACK,
        extra=True,
    ),
    Step(
        "five-mutants",
        "the tests catch five sample mutants",
        [sys.executable, "tests/mutants/run.py", "--five"],
        ("mutants",),
        queue=BACK,
        extra=True,
    ),
    Step(
        "header",
        "the generated headers and binding types match the C ABI",
        [PROGRAMS / "raft-header", "--check"],
        ("build",),
    ),
    Step(
        "standards",
        "each header compiles standalone: C headers as C99 to C++23, C++ headers as C++17 to C++26",
        ["sh", "tests/header.sh"],
        ("tools",),
        queue=BACK,
    ),
    Step(
        "abi",
        "no function or struct of the C ABI has changed",
        ["raft-ffi/install/abi.sh", "compare"],
        ("tools",),
        extra=True,
    ),
    Step(
        "library",
        "the C ABI, the installation, and the examples with the installed library",
        cargo("test", *CHECKED, "--no-fail-fast", *tests_in("raft-ffi/tests")),
        ("tools", "build"),
    ),
    Step(
        "bench",
        "the benchmarks build",
        make("-C", "bench", "PROFILE=checked"),
        ("examples",),
        extra=True,
    ),
    Step(
        "valkey",
        "Valkey with the module loses nothing when leaders are killed",
        make("-C", "examples/valkey", "test", f"LIBRARY={PROGRAMS}/libraft.a"),
        ("tools", "examples"),
        extra=True,
    ),
    Step(
        "kubernetes",
        "servers recover automatically from lost pods and volumes",
        make("kubernetes", "PROFILE=checked"),
        ("tools", "examples"),
        extra=True,
    ),
    Step("wheel", "the Python package installs from a wheel", make("wheel"), ("build", "venv"), queue=BACK, extra=True),
    # These steps are last in the back queue, because they can use all CPUs once the others have finished.
    LINT,
    Step(
        "sim",
        f"{SEEDS} simulator seeds",
        [PROGRAMS / "raft-sim", "--seeds", SEEDS, "--threads", CORES],
        ("build",),
        queue=BACK,
    ),
    # The long queue starts after `wasm` to avoid slowing it down, because the front queue waits for that step.
    Step(
        "features",
        "simulator seeds with witnesses, upgrades, many groups or other features forced on",
        cargo("test", *CHECKED, *tests_in("raft-sim/tests"), "--", "seeds_", "--skip", "seeds_pass"),
        ("build", "wasm"),
        queue=LONG,
        extra=True,
    ),
    Step(
        "more-seeds",
        f"simulator seeds up to {ALL_SEEDS}",
        [PROGRAMS / "raft-sim", "--from", SEEDS, "--seeds", ALL_SEEDS - SEEDS, "--threads", CORES],
        ("build", "wasm"),
        queue=LONG,
        extra=True,
    ),
    Step("venv", "the Python test dependencies are installed", make("venv"), ("deny",), queue=SIDE),
    Step(
        "resuming",
        "the release checks resume where they stopped",
        [ROOT / ".venv/bin/python", "-m", "pytest", "release/test_check.py"],
        ("venv",),
        queue=SIDE,
        extra=True,
    ),
    Step("python", "the Python package builds", make("python", "PROFILE=checked"), ("build",), queue=SIDE),
    Step(
        "pytests",
        "the Python package and its example pass their tests",
        make("pytests", "PROFILE=checked"),
        ("build",),
        queue=SIDE,
    ),
    Step(
        "small-examples",
        "the smaller C examples lose no data when they are killed",
        make("-C", "examples", "test", f"LIBRARY={PROGRAMS}/libraft.a"),
        ("examples", "venv"),
        queue=SIDE,
    ),
    Step(
        "kv-c",
        "the parts of the key-value server that do not depend on the library",
        make("-C", "examples/kv-c", "test"),
        ("examples",),
        queue=SIDE,
    ),
    # Other steps are using the library and the Python package, so this step must not reinstall them.
    Step(
        "fragments",
        "the code in the documentation compiles",
        make("fragments", "PROFILE=checked", "--assume-old=library", "--assume-old=python"),
        ("examples", "python"),
        queue=DOCS,
    ),
    Step(
        "stored-data",
        "the data of every release opens with the same contents",
        make("stored-data", "PROFILE=checked", "--assume-old=library", "--assume-old=python"),
        ("examples", "python"),
        queue=CLUSTERS,
    ),
    Step("doc", "the examples in the Rust documentation run", cargo("test", *CHECKED, "--doc"), ("build",), queue=DOCS),
    Step("mypy", "the Python sources pass type checking", make("mypy"), ("venv",), queue=SIDE, extra=True),
    Step(
        "scheduler",
        "a job service completes each job once through overload, kills and suspensions",
        make("scheduler", "PROFILE=checked", "JOBS=2000"),
        ("pytests",),
        extra=True,
    ),
    Step(
        "shards",
        "groups move between servers under load without losing a write",
        make("shards", "PROFILE=checked"),
        ("pytests",),
        extra=True,
    ),
    Step(
        "event-loops",
        "the Asio example serves requests",
        make("event-loops", "PROFILE=checked"),
        ("examples", "pytests"),
        extra=True,
    ),
    Step(
        "databases",
        "the RocksDB and SQLite examples survive kills, a wiped member and a restore",
        make("databases", "PROFILE=checked"),
        ("tools", "examples", "pytests"),
        queue=SIDE,
        extra=True,
    ),
    Step(
        "embedding",
        "an application's sanitizers report its own races, and nothing else",
        make("embedding", "PROFILE=checked"),
        ("examples", "venv"),
        queue=SIDE,
        extra=True,
    ),
    Step(
        "gunicorn",
        "a web application loses no order when it is killed",
        make("gunicorn", "PROFILE=checked", "KILLS=15"),
        ("pytests",),
        extra=True,
    ),
    Step(
        "patroni",
        "Patroni and PostgreSQL run on the library",
        make("patroni", "PROFILE=checked"),
        ("pytests",),
        extra=True,
    ),
    Step(
        "bindings",
        "the bindings for Go, Java and Node.js, and the same program in seven languages",
        make("bindings", "PROFILE=checked"),
        ("tools", "examples", "pytests"),
        extra=True,
    ),
    Step(
        "browser",
        "the web pages work in headless Chromium",
        make("browser", "PROFILE=checked"),
        ("tools", "build", "wasm"),
        extra=True,
    ),
    Step("site", "the site builds without broken links", make("site"), ("tools", "pytests", "wasm"), extra=True),
    Step(
        "processes",
        "real servers: kills, clients, operator errors, attacks, system calls",
        cargo("test", *CHECKED, "--no-fail-fast", "--test", "processes", "--", "--test-threads=1"),
        ("tools", "examples", "pytests"),
        extra=True,
    ),
    Step(
        "system",
        "the whole product under random faults and procedures",
        make("system-test", "PROFILE=checked"),
        ("tools", "examples", "pytests"),
        extra=True,
    ),
    # Late in the queue, because it reuses the build of `wheel`, which runs in the background.
    Step(
        "readme",
        "the commands in the README work as written",
        make("readme"),
        ("tools", "examples", "pytests", "wheel"),
        extra=True,
    ),
]
QUICK = [
    Step(
        "clippy",
        "Rust lints",
        cargo("clippy", "--workspace", "--all-targets", "--all-features", "--", "-D", "warnings"),
        queue=BACK,
    ),
    Step(
        "unit",
        "the engine's unit tests",
        cargo("test", "-p", "libraft-proto", "-p", "libraft-sim", "-p", "libraft-engine", "--lib"),
    ),
    Step(
        "sim",
        f"{QUICK_SEEDS} simulator seeds",
        cargo(
            "run", "--quiet", "--profile", "test", "-p", "libraft-sim", "--", "--seeds", QUICK_SEEDS, "--threads", CORES
        ),
    ),
]

CARGO_COUNT = re.compile(r"^test result: \w+\. (\d+) passed; (\d+) failed;", re.M)
PYTEST_COUNT = re.compile(r"^(?:=+ )?((?:\d+ \w+, )*\d+ \w+) in [\d.]+s", re.M)
NOT_RUN = re.compile(r"^not run: .+", re.M)
NODE_COUNT = re.compile(r"^ℹ pass (\d+)\nℹ fail (\d+)$", re.M)
FAILED_TEST = re.compile(r"^(?:test (\S+) \.\.\. FAILED|(?:FAILED|ERROR) (\S+\.py\S*).*|✖ (.+) \([\d.]+ms\))$", re.M)
PANIC = re.compile(r"^thread '.+' .*panicked at .+\n.*", re.M)
OWN_COUNT = re.compile(r"\b(\d+) passed, (\d+) failed$", re.M)


def count(text, succeeded):
    """Returns a step's (passed, failed) counts, parsed from its output and reconciled with its exit status."""
    passed = failed = 0
    for match in [*CARGO_COUNT.finditer(text), *NODE_COUNT.finditer(text), *OWN_COUNT.finditer(text)]:
        passed, failed = passed + int(match[1]), failed + int(match[2])
    for summary in PYTEST_COUNT.findall(text):
        passed += sum(map(int, re.findall(r"(\d+) passed", summary)))
        failed += sum(map(int, re.findall(r"(\d+) (?:failed|error)", summary)))
    if not succeeded:
        return passed, max(failed, 1)
    return passed, 0


class Run:
    """Runs steps in their queues and records the results."""

    def __init__(self, steps, chosen):
        self.steps = steps
        self.names = {step.name for step in steps}
        self.chosen = chosen
        self.changed = threading.Condition()
        self.ended = {}
        self.not_run = []
        self.failures = []
        self.lower_priority = run_at_idle_priority if has_idle_cpu() else run_at_reduced_priority
        self.began = time.monotonic()

    def say(self, text):
        print(f"[{time.monotonic() - self.began:5.0f} s] {text}", flush=True)

    def wait_for(self, needs):
        """Waits for the steps in `needs` to finish, and returns those that failed. Unselected steps are ignored."""
        with self.changed:
            needs = [need for need in needs if need in self.names and (not self.chosen or need in self.chosen)]
            self.changed.wait_for(lambda: all(need in self.ended for need in needs))
            return [need for need in needs if self.ended[need][0] == "FAILED"]

    def run_queue(self, queue):
        for step in self.steps:
            if step.queue == queue and (not self.chosen or step.name in self.chosen):
                missing = self.wait_for(step.needs)
                began = time.monotonic()
                if missing:
                    self.say(f"==> {step.name}: not run, because {', '.join(missing)} failed")
                    result = "FAILED", 0, 1, 0
                else:
                    result = self.run_step(step)
                with self.changed:
                    self.ended[step.name] = *result, time.monotonic() - began
                    self.changed.notify_all()

    def run_step(self, step):
        command = [str(word) for word in step.command]
        self.say(f"==> {step.name}: {step.purpose}{'' if step.queue == FRONT else ' (in the background)'}")

        log = LOGS / f"{step.name}.log"
        with log.open("w") as log_file:
            process = subprocess.Popen(
                command,
                cwd=ROOT,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                errors="replace",
                preexec_fn=self.lower_priority if step.queue in (BACK, LONG) else None,
            )
            for line in process.stdout:
                log_file.write(line)
                if step.queue == FRONT:
                    print(line, end="", flush=True)

        # Unlike `wait`, `wait4` also reports the CPU time of the step and its descendants.
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        succeeded = process.returncode == 0

        text = log.read_text(errors="replace")
        self.not_run += NOT_RUN.findall(text)
        if not succeeded:
            self.failures += [f"{step.name}: failed: {''.join(names)}" for names in FAILED_TEST.findall(text)]
            self.failures += [f"{step.name}: {' '.join(panic.split())[:400]}" for panic in PANIC.findall(text)[:3]]

        if step.queue != FRONT:
            self.say(f"    {step.name} {'is done' if succeeded else 'FAILED:'}")
            if not succeeded:
                print("\n".join(text.splitlines()[-60:]), flush=True)

        passed, failed = count(text, succeeded)
        was_skipped = not passed and NOT_RUN.search(text)
        return (
            "FAILED" if failed else "not run" if was_skipped else "ok",
            passed,
            failed,
            usage.ru_utime + usage.ru_stime,
        )


def run_at_idle_priority():
    """Lets this process and its children use only CPU time that would otherwise be idle."""
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))


def run_at_reduced_priority():
    """Gives this process and its children about a quarter of a CPU that they share with another process."""
    os.nice(5)


def has_idle_cpu():
    """Returns whether a thread at idle priority currently gets at least half of a CPU."""

    def measure_share():
        run_at_idle_priority()
        began = time.monotonic()
        while time.monotonic() - began < 0.25:
            pass
        return time.thread_time() / (time.monotonic() - began)

    with ThreadPoolExecutor(1) as pool:
        return pool.submit(measure_share).result() >= 0.5


def main():
    chosen = sys.argv[1:]
    steps = STEPS
    if chosen == ["--list"]:
        for step in STEPS:
            print(f"{step.name:14} {step.purpose}{' (test-all)' if step.extra else ''}")
        return 0

    if chosen == ["--quick"]:
        steps, chosen = QUICK, []
    elif chosen in ([], ["--all"], ["--rest"]):
        chosen = [step.name for step in STEPS if chosen == ["--all"] or step.extra == bool(chosen)]
    names = [step.name for step in steps]
    unknown = [name for name in chosen if name not in names]
    if unknown:
        sys.exit(f"tests/run.py: unknown step {', '.join(unknown)}. Available steps: {', '.join(names)}")

    LOGS.mkdir(parents=True, exist_ok=True)
    run = Run(steps, chosen)
    others = [threading.Thread(target=run.run_queue, args=(queue,)) for queue in (SIDE, CLUSTERS, DOCS, BACK, LONG)]
    for thread in others:
        thread.start()
    run.run_queue(FRONT)
    for thread in others:
        thread.join()

    print("\n==> summary (logs in build/test/)")
    for step in steps:
        if step.name in run.ended:
            status, passed, failed, busy, seconds = run.ended[step.name]
            print(
                f"    {step.name:14} {status:7} {passed:5} passed {failed:4} failed "
                f"{seconds:7.0f} s {busy:7.0f} s of CPU time"
            )
    for line in dict.fromkeys(run.not_run + run.failures):
        print(f"    {line}")
    if bad := [name for name, ended in run.ended.items() if ended[0] == "FAILED"]:
        print(f"    steps that failed: {', '.join(bad)}")

    total_passed = sum(ended[1] for ended in run.ended.values())
    total_failed = sum(ended[2] for ended in run.ended.values())
    print(f"    {(time.monotonic() - run.began) / 60:.1f} minutes in total\n")
    print(f"{total_passed} passed, {total_failed} failed")
    return 0 if total_failed == 0 else 1


if __name__ == "__main__":
    sys.exit(main())
