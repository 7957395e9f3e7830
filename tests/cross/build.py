"""Builds the libraries and two executables for each target in release/targets.py, and compile-checks other platforms.

build.py [TARGET...]
"""

from __future__ import annotations

import sys

import toolchain
from targets import CARGO_DIRECTORY, CHECKED, ROOT, TARGETS, Target
from toolchain import compiler, run

KV_C = ["-std=c23", "-D_POSIX_C_SOURCE=200809L", "-O2", "-Wall", "-Wextra", "-Werror", "-Iinclude"]


def link(target: Target) -> None:
    """Link one executable against the static library, and another against the shared library."""
    cc, built = compiler(target.zig), target.built
    run(
        cc,
        *KV_C,
        *sorted(ROOT.glob("examples/kv-c/*.c")),
        built / "libraft.a",
        "-lunwind",
        "-dynamic",
        "-o",
        built / "kv-c",
    )
    run(cc, "-Iinclude", "tests/runtimes/host.c", built / "libraft.so", "-o", built / "host")


def check(rust: str, zig: str) -> None:
    toolchain.cargo("check", {rust: zig}, "--workspace", "--all-targets")
    for source in [
        *ROOT.glob("examples/kv-c/*.c"),
        "examples/counter.c",
        "examples/jobs.c",
        "tests/bindings/c/driver.c",
    ]:
        flags = KV_C if "kv-c" in str(source) else ["-Iinclude"]
        run(compiler(zig), *flags, "-c", source, "-o", CARGO_DIRECTORY / "checked.o")


def main(*chosen: str) -> None:
    known = [*(target.rust for target in TARGETS), *CHECKED]
    if unknown := set(chosen) - set(known):
        sys.exit(f"unknown target {unknown.pop()}. Choose from: {' '.join(known)}")
    if targets := [target for target in TARGETS if target.rust in (chosen or known)]:
        print("---", *(target.rust for target in targets), flush=True)
        toolchain.build(targets)
    for target in targets:
        link(target)
    for name in (name for name in CHECKED if name in (chosen or known)):
        print("---", name, flush=True)
        check(name, CHECKED[name])


if __name__ == "__main__":
    main(*sys.argv[1:])
