"""Builds released versions of libraft from Git history, and locates the current build.

    python3 tests/compatibility/builds.py [RELEASE]...

Each release is built once, without optimization, in build/releases/RELEASE. The default is the previous release.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

COMMITS = {
    "1.0.0-rc.1": "b51f1556",
    "1.0.0-rc.2": "f15f61b6",
}
"""The commit of each release, oldest first."""

PREVIOUS = list(COMMITS)[-1]


@dataclass(frozen=True)
class Build:
    """The sources and the programs of one version."""

    source: Path
    """The source tree, with the documentation and the headers."""
    programs: Path
    """The directory that contains raftctl, libraft.so and libraft.a."""
    packages: Path
    """The directory that contains the Python package, including its native module."""

    @property
    def raftctl(self) -> Path:
        return self.programs / "raftctl"

    @property
    def environment(self) -> dict[str, str]:
        """The environment in which a program uses this version's Python packages and shared library."""
        return {**os.environ, "PYTHONPATH": str(self.packages), "LD_LIBRARY_PATH": str(self.programs)}


def current() -> Build:
    """Return the build of the working tree, which `make library python` must have produced."""
    return Build(ROOT, Path(os.environ.get("BUILT", ROOT / "target/checked")), ROOT / "python")


def released(release: str) -> Build:
    """Return the build of a release, and produce it first if necessary."""
    source = ROOT / "build/releases" / release
    build = Build(source, source / "target/demo", source / "python")
    native = build.packages / "raft_engine/_native.abi3.so"
    if native.exists():
        return build

    print(f"--- building {release} in {source} (about three minutes)", flush=True)
    source.mkdir(parents=True, exist_ok=True)
    archive = subprocess.run(["git", "archive", COMMITS[release]], cwd=ROOT, stdout=subprocess.PIPE, check=True)
    subprocess.run(["tar", "-x"], cwd=source, input=archive.stdout, check=True)

    cargo = [os.environ.get("CARGO", "cargo"), "build", "--quiet", "--locked", "--profile", "demo"]
    targets = ["-p", "raft-ffi", "-p", "raft-python", "-p", "raftctl", "--lib", "--bin", "raftctl"]
    subprocess.run([*cargo, *targets, "--target-dir", "target"], cwd=source, check=True)
    subprocess.run(["raft-ffi/install/library.sh", build.programs], cwd=source, check=True)

    # The native module is installed last, because it marks the build as complete.
    shutil.move(build.programs / "lib_native.so", native)
    return build


def optimized_package(release: str) -> Path:
    """Return a directory with a release's Python package, built for benchmarks."""
    source = released(release).source
    native = source / "optimized/raft_engine/_native.abi3.so"
    if not native.exists():
        print(f"--- building the Python package of {release} with optimization (several minutes)", flush=True)
        cargo = [os.environ.get("CARGO", "cargo"), "build", "--quiet", "--locked", "--release", "-p", "raft-python"]
        subprocess.run([*cargo, "--target-dir", "target"], cwd=source, check=True)
        ignored = shutil.ignore_patterns("*.so")
        shutil.copytree(source / "python/raft_engine", native.parent, ignore=ignored, dirs_exist_ok=True)
        shutil.move(source / "target/release/lib_native.so", native)
    return native.parents[1]


if __name__ == "__main__":
    for name in sys.argv[1:] or [PREVIOUS]:
        released(name)
