"""Checks that no language needs more and more memory: 10 million proposals to a group of three servers in it.

    make bindings PROFILE=release
    PROFILE=release .venv/bin/python tests/bindings/memory.py [LANGUAGE…]

It prints the memory of the three servers after each million. The largest of the last five figures may be a tenth above the
largest of the five before.
"""

from __future__ import annotations

import shutil
import sys
import tempfile
from pathlib import Path

from languages import LANGUAGES, Driver, address

PROPOSALS, STEP, MILLISECONDS = 10_000_000, 1_000_000, 1000


def resident_mib(driver: Driver) -> int:
    status = Path(f"/proc/{driver.process.pid}/status").read_text()
    return int(status.split("VmRSS:")[1].split()[0]) >> 10


def measure(language: str) -> bool:
    """Propose, and return whether the memory was flat."""
    folder = Path(tempfile.mkdtemp(prefix="raft-memory-"))
    members = {id: address() for id in (1, 2, 3)}
    drivers = [Driver(language, id, folder / str(id), "bootstrap", members) for id in members]
    found: list[int] = []
    try:
        for driver in drivers:
            driver.wait_ready()
        done = 0
        while done < PROPOSALS:
            drivers[0].ask("read")
            leader = drivers[int(drivers[0].ask("status").split()[2]) - 1]
            done += int(leader.ask(f"load 256 128 {MILLISECONDS}").removeprefix("ok ")) * MILLISECONDS // 1000
            if done >= (len(found) + 1) * STEP:
                found.append(sum(map(resident_mib, drivers)))
                print(f"{language}: {done / 1e6:.1f} million, {found[-1]} MiB", flush=True)
    finally:
        for driver in drivers:
            driver.kill()
        shutil.rmtree(folder)
    return max(found[-5:]) <= 1.1 * max(found[:-5])


if __name__ == "__main__":
    loaded = [language for language in LANGUAGES if language not in ("C++", "Rust")]
    growing = [language for language in sys.argv[1:] or loaded if not measure(language)]
    sys.exit(f"the memory grows in {', '.join(growing)}" if growing else 0)
