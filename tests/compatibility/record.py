"""Records the data that a release stores, for test_stored_data.py.

    .venv/bin/python tests/compatibility/record.py              # The current build, when you release it.
    .venv/bin/python tests/compatibility/record.py 1.0.0-rc.2   # A release in builds.py.

This adds deployment.tar.xz and expected.json to tests/releases/RELEASE. The expected values are what the same release
reads from the archive. A fixture stands for data that users have, so it is never recorded again.
"""

from __future__ import annotations

import argparse
import json
import shutil
import sys
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1]))

import builds
from cluster import Cluster
from stored import fixture
from stored.contents import READERS
from stored.deployment import Deployment, Plan
from stored.scenarios import SCENARIOS


def read(build: builds.Build, unpacked: Path, name: str) -> dict[str, Any]:
    """Return the contents of a deployment, without the parts that it does not have."""
    found = {}
    for part, reader in READERS.items():
        with Cluster(keep_after_failure=True) as cluster:
            folder = fixture.copy_deployment(unpacked, name, cluster.directory / "fixture")
            deployment = Deployment(cluster, build, folder, Plan.load(folder))
            if not (deployment.is_rc1 and part == "history") and (contents := reader(deployment)):
                found[part] = contents
    return found


def check(written: dict[str, dict[str, Any]], found: dict[str, Any]) -> None:
    """Fail unless the release itself has read back what it was given."""
    assert found["states"] == written["states"], f"wrote {written['states']}, but read {found['states']}"
    for title, replies in written["retries"].items():
        retried = found["retries"][title]
        assert retried[-len(replies) :] == replies, f"received {replies}, but the retries returned {retried}"


def record(build: builds.Build, target: Path) -> None:
    with Cluster(keep_after_failure=True) as cluster:
        recorded, unpacked = cluster.directory / "recorded", cluster.directory / "unpacked"
        recorded.mkdir()
        recordings = [recording for scenario in SCENARIOS for recording in scenario(cluster, build, recorded)]
        fixture.pack(recorded, cluster.directory / fixture.ARCHIVE)
        fixture.unpack(cluster.directory / fixture.ARCHIVE, unpacked)

        expected = {}
        for recording in recordings:
            name = recording.folder.name
            expected[name] = read(build, unpacked, name)
            check(recording.written, expected[name]["servers"])

        target.mkdir(exist_ok=True)
        (target / fixture.EXPECTED).write_text(json.dumps(expected, indent=1, ensure_ascii=False) + "\n", "utf-8")
        shutil.copy(cluster.directory / fixture.ARCHIVE, target)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("release", nargs="?", choices=builds.COMMITS)
    release = parser.parse_args().release

    target = fixture.RELEASES / (release or fixture.current_version())
    if (target / fixture.ARCHIVE).exists() or (target / fixture.EXPECTED).exists():
        sys.exit(f"{target} already has a fixture, which must not change. Raise the version to record another.")

    record(builds.released(release) if release else builds.current(), target)
    print(f"recorded {target}")


if __name__ == "__main__":
    main()
