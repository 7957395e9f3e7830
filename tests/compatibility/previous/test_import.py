"""Upgrades replicated objects, whose commands the previous release ran on every member."""

import signal
import subprocess
import sys

import pytest
from cluster import until
from mixed_group import NEW, OLD, PROGRAMS, Layout, MixedGroup
from test_rolling_upgrade import SETTINGS, Writer


@pytest.mark.parametrize("seed", range(12))
def test_the_import_reproduces_every_digest_and_state(tmp_path, seed):
    def run(build, mode):
        command = [sys.executable, PROGRAMS / "random_object.py", str(seed), mode, tmp_path / "snapshot"]
        return subprocess.check_output(command, env=build.environment, text=True).splitlines()

    expected = run(OLD, "save")
    assert run(NEW, "run") == expected
    assert run(NEW, "restore") == expected[len(expected) // 2 :]


@pytest.mark.parametrize("stop", [signal.SIGTERM, signal.SIGKILL])
@pytest.mark.parametrize("is_rolling", [False, True], ids=["all at once", "rolling"])
def test_an_upgrade_keeps_every_write(cluster, is_rolling, stop):
    group = MixedGroup(cluster, Layout("object"), NEW)
    group.start_all([OLD] * 3, **SETTINGS)
    writers = [Writer(group, OLD)]

    def restart(build, *numbers):
        writers[0].wait_for_progress()
        for number in numbers:
            group.servers[number].end(stop)
        for number in numbers:
            group.start(number, build, **SETTINGS)
        group.wait_until_healthy()

    if is_rolling:
        for build, number in ((NEW, 1), (NEW, 2), (OLD, 1), (OLD, 2), (NEW, 1), (NEW, 2), (NEW, 3)):
            restart(build, number)
            group.make_leader(number)
            group.check_consistency()
    else:
        restart(NEW, 1, 2, 3)

    until(lambda: group.wait_until_healthy()["versions"]["evaluates"], "the switch to evaluation")
    writers.append(Writer(group, NEW))
    restart(NEW, 1, 2, 3)
    for writer in writers:
        writer.wait_for_progress()
        assert writer.end() == 0, writer.log()
    group.check_consistency()
