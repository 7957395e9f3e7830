"""Runs python/large_object.py, with this package and with that of 1.0.0-rc.2."""

import json
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from subprocess import check_output

from servers import DATA

HERE = Path(__file__).resolve().parent

type Figures = dict[str, float]
type Environment = dict[str, str] | None


def rc_2_package() -> Path:
    """Builds the package of rc.2 if necessary, and returns its directory, which is inside that release's sources."""
    sys.path.append(str(HERE.parent / "tests" / "compatibility"))
    from builds import optimized_package

    return optimized_package("1.0.0-rc.2")


def large_objects(rounds: int, rc_2: Environment) -> Iterator[tuple[Figures, Figures]]:
    """Yields the figures of this package and of rc.2, first for storing the values and then for each restart."""
    with tempfile.TemporaryDirectory(dir=DATA) as directory:
        sides = [(Path(directory, "ours"), None), (Path(directory, "rc.2"), rc_2)]
        for number, step in enumerate(["fill", *["restart"] * rounds]):
            order = -1 if number % 2 else 1
            ours, floor = [_run(step, data, env) for data, env in sides[::order]][::order]
            yield ours, floor


def migration_seconds() -> float:
    """Returns how long a server takes to start and to convert a million values."""
    with tempfile.TemporaryDirectory(dir=DATA) as directory:
        _run("fill", Path(directory, "1"), None)
        return _run("migrate", Path(directory, "1"), None)["migration"]


def sorted_pages(rounds: int) -> Iterator[tuple[float, float]]:
    """Yields the microseconds for a page of a `SortedDict` with a million keys, and of one with a thousand."""
    with tempfile.TemporaryDirectory(dir=DATA) as directory:
        _run("fill_sorted", Path(directory, "1"), None)
        for _ in range(rounds):
            figures = _run("page", Path(directory, "1"), None)
            yield figures["many"], figures["few"]


def _run(step: str, data: Path, env: Environment) -> Figures:
    figures: Figures = json.loads(check_output([HERE / "python" / "large_object.py", step, data], env=env, timeout=600))
    return figures
