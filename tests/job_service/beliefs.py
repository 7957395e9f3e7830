"""Records when each process believes that it holds the lock, on a clock that all processes share."""

import contextlib
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path


def _now() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Journal:
    """The file of one process. Each line is one unbuffered write, so a kill loses nothing."""

    def __init__(self, name: str) -> None:
        self._file = Path(f"{name}.beliefs").open("ab", buffering=0)

    @contextlib.contextmanager
    def block(self, token: int, remaining: Callable[[], float]) -> Iterator[Callable[[], None]]:
        """Record a block that holds the lock. Yield a function that records the current belief."""

        def note(event: str = "holds") -> None:
            now = _now()  # Read first, so that a suspension between the two calls cannot extend the belief.
            self._file.write(f"{event} {token} {now!r} {remaining()!r}\n".encode())

        note()
        try:
            yield note
        finally:
            note("ends")


@dataclass
class Belief:
    """The time during which a process relied on a token: until its block ended, or else until the TTL ran out."""

    holder: str
    token: int
    start: float
    end: float
    was_lost: bool = False


def read_beliefs(directory: Path) -> list[Belief]:
    """Return the beliefs of all processes, in the order of their start."""
    beliefs: dict[tuple[str, int], Belief] = {}
    for file in directory.glob("*.beliefs"):
        for line in file.read_text().split("\n")[:-1]:
            event, *numbers = line.split()
            token, now, remaining = int(numbers[0]), float(numbers[1]), float(numbers[2])
            if remaining > 0:
                belief = beliefs.setdefault((file.stem, token), Belief(file.stem, token, now, now))
                belief.end = max(belief.end, now + remaining)
            if event == "ends" and (ended := beliefs.get((file.stem, token))):
                ended.end, ended.was_lost = min(ended.end, now), remaining == 0
    return sorted(beliefs.values(), key=lambda belief: belief.start)
