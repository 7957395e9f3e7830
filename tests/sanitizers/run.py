"""Builds the engine with ThreadSanitizer and AddressSanitizer, and runs the tests that use real threads.

    make campaign-sanitizers MINUTES=10
    python3 tests/sanitizers/run.py --sanitizers thread --parts stress --minutes 1

The parts are:

- servers: the Rust tests in tests/servers.
- programs: the C and C++ tests in raft-ffi/tests.
- stress: raft-ffi/tests/cpp/stress.cpp, with a new seed every minute.
- bugs: plants a bug in a copy of the Rust code, and checks that the stress test reports it.

The Rust standard library is instrumented too, which requires its sources and unstable compiler options. The programs
are linked with Rust's sanitizer runtime, because the runtime of an older C compiler lacks functions that rustc calls.
"""

import argparse
import os
import random
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "sanitizers"
PROGRAMS = ROOT / "raft-ffi" / "tests"
STRESS = PROGRAMS / "cpp" / "stress.cpp"
PARTS = ("servers", "programs", "stress", "bugs")
SECONDS_PER_SEED = 60
# A program that runs this much longer than it should has hung.
GRACE_SECONDS = 300
# These programs run the unoptimized simulator, which takes minutes with ThreadSanitizer.
EXPECTED_SECONDS = {"simulate.c": 600, "tools.cpp": 600}


class Bug(NamedTuple):
    """A change to the sources, and the report that it must cause."""

    path: str
    correct: str
    faulty: str
    report: str


class Sanitizer(NamedTuple):
    name: str
    runtime: str
    bug: Bug


SANITIZERS = [
    Sanitizer(
        "thread",
        "tsan",
        Bug(
            "raft-ffi/src/edge/live.rs",
            "    let mut registry = REGISTRY.write().unwrap_or_else(PoisonError::into_inner);\n    let (server, group)",
            "    let guard = REGISTRY.read().unwrap();\n"
            "    // Let another thread read the registry first, even if only one CPU is available.\n"
            "    std::thread::sleep(std::time::Duration::from_millis(20));\n"
            "    let address = std::hint::black_box(std::ptr::from_ref::<Registry>(&guard).cast_mut());\n"
            "    let registry = unsafe { &mut *address };\n"
            "    let mut registry = registry;\n    let (server, group)",
            "ThreadSanitizer: data race",
        ),
    ),
    Sanitizer(
        "address",
        "asan",
        Bug(
            "raft-ffi/src/edge/completion.rs",
            "    messages.push(error.message);",
            "    messages.push(error.message.clone());",
            "AddressSanitizer: heap-use-after-free",
        ),
    ),
]

# Stop at the first report. Some tests check that an impossible allocation fails gracefully.
OPTIONS = "halt_on_error=1 allocator_may_return_null=1"


def output_of(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


class Build:
    """The engine, built from `root` with one sanitizer."""

    def __init__(self, sanitizer, root=ROOT):
        self.sanitizer, self.root = sanitizer, root
        self.triple = output_of("rustc", "--print", "host-tuple")
        self.directory = TARGET / sanitizer.name / self.triple / "sanitizer"
        self.environment = {
            **os.environ,
            "CARGO_TARGET_DIR": str(TARGET / sanitizer.name),
            "RUSTC_BOOTSTRAP": "1",
            "RUSTFLAGS": f"-Zsanitizer={sanitizer.name} --cfg instrumented",
            "TSAN_OPTIONS": OPTIONS,
            "ASAN_OPTIONS": OPTIONS,
        }

    def cargo(self, action, *arguments):
        """Runs cargo, always with the same packages, so that every command shares one build of the engine."""
        command = ["cargo", action, "--quiet", "-Zbuild-std", "--target", self.triple, "--profile", "sanitizer"]
        command += ["-p", "raft-ffi", "-p", "raft-tests", *arguments]
        return subprocess.run(command, cwd=self.root, env=self.environment).returncode == 0

    def build_library(self):
        if not self.cargo("build", "--lib", "--test", "servers"):
            sys.exit(f"cannot build the engine with the {self.sanitizer.name} sanitizer")

        # The programs provide the runtime, so the shared library must be allowed to have undefined symbols.
        environment = {**os.environ, "LDFLAGS": "-Wl,-z,undefs"}
        subprocess.run([ROOT / "raft-ffi/install/library.sh", self.directory], env=environment, check=True)

    def compile(self, source):
        """Compiles and links a test program, and returns its path."""
        is_cpp = source.suffix == ".cpp"
        compiler = os.environ.get("CXX", "c++") if is_cpp else os.environ.get("CC", "cc")
        options = ["-std=c++23"] if is_cpp else ["-std=c23", "-D_GNU_SOURCE"]
        if source.stem == "results":
            options.append("-fno-exceptions")

        program = self.directory / "programs" / f"{source.stem}-{source.suffix[1:]}"
        program.parent.mkdir(exist_ok=True)
        compiled = program.with_suffix(".o")
        options += [f"-fsanitize={self.sanitizer.name}", "-g", "-I", ROOT / "include"]
        subprocess.run([compiler, *options, "-c", source, "-o", compiled], check=True)

        [runtime] = Path(output_of("rustc", "--print", "target-libdir")).glob(f"*_rt.{self.sanitizer.runtime}.a")
        libraries = ["-Wl,--whole-archive", runtime, "-Wl,--no-whole-archive", "-rdynamic", "-pthread", "-lm", "-ldl"]
        libraries += ["-L", self.directory, "-lraft-simulator", f"-Wl,-rpath,{self.directory}"]
        subprocess.run([compiler, compiled, *libraries, "-o", program], check=True)
        return program

    def run(self, program, *arguments, seconds=0):
        """Runs a program in an empty directory, and returns whether it succeeded and what it printed."""
        command = ["timeout", "--signal=ABRT", str(seconds + GRACE_SECONDS), program, *map(str, arguments)]
        with tempfile.TemporaryDirectory() as directory:
            ended = subprocess.run(command, cwd=directory, env=self.environment, capture_output=True, text=True)
        return ended.returncode == 0, ended.stdout + ended.stderr


def run_servers(build):
    # This test requires a 64 MiB entry to be handled within an election timeout, which instrumented code cannot do.
    too_slow = "an_entry_of_64_mib_commits_without_an_election"
    yield "tests/servers", build.cargo("test", "--test", "servers", "--", "--skip", too_slow), ""


def run_programs(build):
    def check(source):
        seconds = EXPECTED_SECONDS.get(source.name, 0)
        return str(source.relative_to(ROOT)), *build.run(build.compile(source), seconds=seconds)

    sources = [*PROGRAMS.glob("c/*.c"), *PROGRAMS.glob("cpp/*.cpp"), PROGRAMS / "c/abi/misuse.c"]
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        yield from pool.map(check, sorted(set(sources) - {STRESS}))


def run_stress(build, minutes):
    program = build.compile(STRESS)
    for number in range(1, minutes * 60 // SECONDS_PER_SEED + 1):
        seed = 2 * random.randrange(1 << 31) + number % 2  # Odd seeds evaluate commands.
        passed, output = build.run(program, SECONDS_PER_SEED, seed, seconds=SECONDS_PER_SEED)
        yield f"stress {SECONDS_PER_SEED} {seed}{': ' + output.strip() if passed else ''}", passed, output


def run_with_bug(sanitizer):
    """Builds a copy of the sources that has the sanitizer's bug. Timestamps are kept, so only raft-ffi is rebuilt."""
    bug = sanitizer.bug
    with tempfile.TemporaryDirectory() as directory:
        copy = Path(directory)
        for name in output_of("git", "-C", ROOT, "ls-files", "--cached", "--others", "--exclude-standard").splitlines():
            if (ROOT / name).is_file():
                (copy / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(ROOT / name, copy / name)

        text = (copy / bug.path).read_text()
        assert text.count(bug.correct) == 1, f"the planted bug no longer applies to {bug.path}"
        (copy / bug.path).write_text(text.replace(bug.correct, bug.faulty))

        build = Build(sanitizer, copy)
        try:
            build.build_library()
            _, output = build.run(build.compile(STRESS), SECONDS_PER_SEED, 1, seconds=SECONDS_PER_SEED)
        finally:
            # Otherwise cargo would consider the faulty library up to date with the real sources.
            shutil.rmtree(build.directory / "build" / "raft-ffi")
    yield f"a planted bug is reported as '{bug.report}'", bug.report in output, output


def main():
    names = [sanitizer.name for sanitizer in SANITIZERS]
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--sanitizers", nargs="+", choices=names, default=names)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--minutes", type=int, default=10, help="how long the stress test runs with each sanitizer")
    options = parser.parse_args()

    results = []
    for sanitizer in (sanitizer for sanitizer in SANITIZERS if sanitizer.name in options.sanitizers):
        build = Build(sanitizer)
        build.build_library()
        parts = [run_servers(build), run_programs(build), run_stress(build, options.minutes), run_with_bug(sanitizer)]
        for part, checks in zip(PARTS, parts):
            for name, passed, output in checks if part in options.parts else ():
                print(f"{sanitizer.name}: {name}: ok" if passed else f"{output}\n{sanitizer.name}: {name}: FAILED")
                sys.stdout.flush()
                results.append(passed)

    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
