"""Runs the previous release's own tests of its documentation and examples against the current build.

Those tests find everything relative to their own location. They therefore run in a copy of the previous source tree in
which the library's parts are links to the current ones.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

from breaks import Edit
from builds import PREVIOUS, current, released

# Some tests retry forever if their servers do not start. `timeout` also stops the processes that they leave behind.
TIME_LIMIT = ["timeout", "--verbose", "--signal=INT", "--kill-after=10", "180"]

HARNESS_EDITS = [
    Edit("tests/fragments/test_fragments.py", "go 1.21", "go 1.27"),
    Edit(
        "tests/fragments/test_fragments.py",
        '"-L", BUILT / "deps"',
        '*(f"-L{out}" for out in BUILT.glob("build/*/*/out"))',
    ),
]
"""Adapts the old test code, but not the programs that it tests, to the current compilers."""


class OldTree:
    """The previous release's documentation, examples and tests, with the current headers, libraries and packages."""

    def __init__(self, directory: Path, edits: Iterable[Edit]) -> None:
        self.root = directory / "tree"
        self.libraries = current().programs
        self.environment = {
            **current().environment,
            "JOBS": "200",
            "PKG_CONFIG_PATH": str(current().source / "build/bindings/installed/lib/pkgconfig"),
        }

        ignored = shutil.ignore_patterns("target", "*.so", "__pycache__")
        shutil.copytree(released(PREVIOUS).source, self.root, ignore=ignored)
        shutil.copy(Path(__file__).with_name("extra_tests.py"), self.root)
        for edit in [*HARNESS_EDITS, *edits]:
            text = (self.root / edit.file).read_text()
            assert edit.old in text, f"{edit.file} does not contain {edit.old!r}"
            (self.root / edit.file).write_text(text.replace(edit.old, edit.new))

        self._use_current("python/raft_engine")
        for binding in ("bindings/go", "bindings/java", "bindings/node"):
            names = {*os.listdir(self.root / binding), *os.listdir(current().source / binding)}
            for name in names - {"example", "README.md"}:
                self._use_current(f"{binding}/{name}")
        self._use_current_headers()

    def _use_current(self, path: str) -> None:
        if (self.root / path).is_dir():
            shutil.rmtree(self.root / path)
        (self.root / path).unlink(missing_ok=True)
        if (current().source / path).exists():
            (self.root / path).symlink_to(current().source / path)

    def _use_current_headers(self) -> None:
        self._use_current("include")

    def run(self, test: str) -> subprocess.CompletedProcess[str]:
        """Run a test, given its pytest ID. The result's `stdout` contains all output."""
        if test.startswith("examples/tests/"):
            built = self._execute("make", "-C", "examples")
            if built.returncode != 0:
                return built
        return self._execute(sys.executable, "-m", "pytest", test)

    def _execute(self, *command: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*TIME_LIMIT, *command],
            cwd=self.root,
            env={**self.environment, "BUILT": str(self.libraries), "LIBRARY": str(self.libraries / "libraft.a")},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )


class OldBinaries(OldTree):
    """Builds C and C++ programs with the previous headers and libraft.so, and runs them with the current library."""

    def __init__(self, directory: Path, edits: Iterable[Edit]) -> None:
        super().__init__(directory, edits)

        # The linker recognizes a shared library by its contents, so a test that names libraft.a gets one too. The
        # loader looks only for the soname.
        self.libraries = directory / "libraries"
        self.libraries.mkdir()
        for name in ("libraft.a", "libraft.so"):
            (self.libraries / name).symlink_to(released(PREVIOUS).programs / "libraft.so")
        for path in [current().raftctl, *current().programs.glob("*.so.*")]:
            (self.libraries / path.name).symlink_to(path)

        self._loader_logs = directory / "loader"
        self._loader_logs.mkdir()
        self.environment.update(LD_DEBUG="libs", LD_DEBUG_OUTPUT=str(self._loader_logs / "process"))

    def _use_current_headers(self) -> None:
        """Keep the previous headers."""

    def loaded_libraries(self) -> set[Path]:
        """Return every copy of libraft.so that the dynamic loader has initialized in any process."""
        lines = [line for log in self._loader_logs.iterdir() for line in log.read_text().splitlines()]
        paths = [Path(line.partition("calling init: ")[2]) for line in lines]
        return {path.resolve() for path in paths if path.name.startswith("libraft")}
