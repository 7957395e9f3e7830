"""Upgrades, downgrades and upgrades a group under load, one server at a time, as in docs/operating/upgrades.md."""

from __future__ import annotations

import signal
import sys

import pytest
from builds import Build
from cluster import Cluster, Process, until
from mixed_group import NEW, OLD, PROGRAMS, Layout, MixedGroup, client_name

SETTINGS = {"snapshot_interval_ms": 500, "consistency_check_interval_ms": 500}
LINES_PER_STEP = 40


class Writer(Process):
    """A writer.py, which keeps one session through all steps."""

    def __init__(self, group: MixedGroup, build: Build) -> None:
        self.acknowledged = 0
        command = [sys.executable, PROGRAMS / "writer.py", *group.client_arguments(build)]
        super().__init__(group.cluster, f"writer-{client_name(build)}", *command, talks=True, env=build.environment)

    def heard(self, line: str | None) -> None:
        if line is not None:
            self.acknowledged = int(line)

    def wait_for_progress(self) -> None:
        goal = self.acknowledged + LINES_PER_STEP
        until(lambda: self.acknowledged >= goal or self.poll() is not None, f"{self.name} to make progress")
        assert self.poll() is None, self.log()


class LoadedGroup(MixedGroup):
    """A group that starts with the previous build, and has a writer from each build."""

    def __init__(self, cluster: Cluster, layout: Layout) -> None:
        super().__init__(cluster, layout, OLD)
        self.start_all([OLD] * 3, **SETTINGS)
        self.writers = [Writer(self, OLD), Writer(self, NEW)]
        self.first_format = self.format()

    def format(self) -> int:
        return int(self.wait_until_healthy()["versions"]["format"])

    def wait_for_progress(self) -> None:
        for writer in self.writers:
            writer.wait_for_progress()

    def wait_for_snapshot(self, number: int) -> None:
        applied = self.status_of(number)["group"]["applied_index"]
        until(lambda: self.status_of(number)["group"]["snapshot_index"] > applied, "an automatic snapshot")

    def roll(self, build: Build, stop: signal.Signals) -> None:
        """Restart each server with a build. It restores a snapshot that it took before, and then leads the others."""
        for number in (1, 2, 3):
            self.wait_for_progress()
            if number in self.full_servers:
                self.wait_for_snapshot(number)

            assert self.servers[number].end(stop) == (0 if stop == signal.SIGTERM else -stop)
            self.wait_for_progress()
            self.start(number, build, **SETTINGS)
            self.wait_until_healthy()

            if number in self.full_servers:
                self.make_leader(number)
            self.wait_for_progress()
            self.check_consistency()

    def upgrade_downgrade_and_upgrade(self) -> None:
        self.roll(NEW, signal.SIGTERM)
        assert self.format() == self.first_format, "the format was raised without a request"
        self.roll(OLD, signal.SIGKILL)
        self.operator = NEW
        self.roll(NEW, signal.SIGKILL)

    def raise_format(self) -> None:
        newest = self.status_of(1)["group"]["newest_format"]
        assert self.raftctl("upgrade")["format"] == newest
        until(lambda: self.format() == newest, "the newest format")
        self.wait_for_progress()

    def check_writes(self) -> None:
        """Have each writer compare the journal with its acknowledged writes, and check that all replicas have it."""
        for writer in self.writers:
            assert writer.end() == 0, writer.log()
        self.check_consistency()


LAYOUTS = {
    "c": Layout("machine", is_c=True, is_named=True, has_secrets=True),
    "python": Layout("machine", has_witness=True),
    "coordination": Layout("coordination", is_named=True, has_witness=True, has_secrets=True),
}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_state_machine_keeps_every_write(cluster: Cluster, layout: str) -> None:
    group = LoadedGroup(cluster, LAYOUTS[layout])
    group.upgrade_downgrade_and_upgrade()
    group.raise_format()
    group.check_writes()


def test_previous_release_refuses_a_raised_format(cluster: Cluster) -> None:
    """The trial format gives the current build a format to raise to, even if it has no new one of its own."""
    group = LoadedGroup(cluster, LAYOUTS["c"])
    group.variables["RAFT_TRIAL_FORMAT"] = "1"  # Only the current build has the feature `trial-format`.
    group.upgrade_downgrade_and_upgrade()
    group.raise_format()
    assert group.format() > group.first_format, "the current build must have all features (PROFILE=checked)"

    group.wait_for_snapshot(1)
    group.servers[1].kill()
    # The lock file contains the ID of the last process that tried to open the directory.
    files = [path for path in (cluster.directory / "data-1").rglob("*") if path.is_file() and path.name != "LOCK"]
    contents = [path.read_bytes() for path in files]
    group.start(1, OLD, **SETTINGS)
    assert group.servers[1].end() == 1
    (directory,) = group.raftctl("verify", "data-1", build=OLD, status=1)["directories"]
    assert directory["problem"]["code"] == "directory-newer"
    assert [path.read_bytes() for path in files] == contents

    group.start(1, NEW, **SETTINGS)
    group.make_leader(1)
    group.wait_for_progress()
    group.check_writes()
