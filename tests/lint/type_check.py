"""Type-checks every Python source file outside the package, except for tests and the files in untyped.txt.

Run it with `make mypy`, which also checks the package. Do not add files to untyped.txt.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = Path("python/raft_engine")
SEARCH_PATH = ["python", "tests", "tests/compatibility", "release", "examples"]


def sources() -> list[Path]:
    """Return the files to check, including those that are not committed yet."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "*.py"]
    listed = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout.split("\0")
    untyped = set((ROOT / "tests/lint/untyped.txt").read_text().splitlines())

    paths = [Path(name) for name in listed if name not in untyped and (ROOT / name).is_file()]
    return [path for path in paths if PACKAGE not in path.parents and not is_test(path)]


def is_test(path: Path) -> bool:
    return path.name.startswith("test_") or path.name == "conftest.py"


def main() -> int:
    # Scripts in different directories may have the same module name, so each directory gets its own run.
    by_directory: dict[Path, list[Path]] = defaultdict(list)
    for path in sources():
        by_directory[path.parent].append(path)

    # A checked file may use one that is not checked.
    mypy = [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", "--allow-untyped-calls"]
    environment = {**os.environ, "MYPYPATH": os.pathsep.join(SEARCH_PATH), "MYPY_CACHE_DIR": "build/mypy"}
    runs = [subprocess.run([*mypy, *paths], cwd=ROOT, env=environment) for paths in by_directory.values()]
    return int(any(run.returncode for run in runs))


if __name__ == "__main__":
    sys.exit(main())
