"""Checks that the current build finds everything in the data that each release has stored.

The fixtures in tests/releases come from record.py. If a test fails, fix the product and never the fixture.
"""

import json
import re
import shutil
from concurrent.futures import ThreadPoolExecutor

import builds
import pytest
from cluster import Cluster
from stored import contents, fixture
from stored.deployment import Deployment, Plan

NEEDS_CONVERSION = "1.0.0-rc.1"

EXPECTED = {
    file.parent.name: json.loads(file.read_text("utf-8"))
    for file in sorted(fixture.RELEASES.glob(f"*/{fixture.EXPECTED}"))
}
PARTS = [(release, name, part) for release, names in EXPECTED.items() for name in names for part in names[name]]


@pytest.fixture(scope="module")
def unpacked(tmp_path_factory):
    folder = tmp_path_factory.mktemp("releases")
    for release in EXPECTED:
        fixture.unpack(fixture.RELEASES / release / fixture.ARCHIVE, folder / release)
    yield folder
    shutil.rmtree(folder)


def prepare(cluster, unpacked, release, name):
    """Return a private copy of a deployment, after any upgrade step that its release needs."""
    folder = fixture.copy_deployment(unpacked / release, name, cluster.directory / "fixture")
    deployment = Deployment(cluster, builds.current(), folder, Plan.load(folder))
    if release == NEEDS_CONVERSION:
        for path in [*(folder / server for server in deployment.plan.servers), *folder.glob("*.backup")]:
            deployment.raftctl("convert", path)
    return deployment


@pytest.fixture(scope="module")
def readings(request, unpacked):
    """Read the parts of all selected tests concurrently, because reading mostly waits for elections and timers."""

    def read(release, name, part):
        with Cluster(keep_after_failure=True) as cluster:
            try:
                return contents.READERS[part](prepare(cluster, unpacked, release, name))
            except Exception as error:
                raise AssertionError(f"reading failed; the logs are in {cluster.directory}") from error

    selected = [item.callspec.params for item in request.session.items if "readings" in item.fixturenames]
    pool = ThreadPoolExecutor(4)
    yield {(params["release"], params["name"], params["part"]): pool.submit(read, **params) for params in selected}
    pool.shutdown(cancel_futures=True)


def test_every_release_has_a_fixture():
    assert {*builds.COMMITS, fixture.current_version()} <= set(EXPECTED), "run tests/compatibility/record.py"


@pytest.mark.parametrize(("release", "name", "part"), PARTS)
def test_the_contents_equal_what_the_release_read(readings, release, name, part):
    assert readings[release, name, part].result() == EXPECTED[release][name][part]


def test_a_converted_log_can_be_printed_and_rewound(cluster, unpacked):
    """1.0.0-rc.1 had neither command, so the expected values come from the journal, which lists every command."""
    deployment = prepare(cluster, unpacked, NEEDS_CONVERSION, "journal")
    entries = EXPECTED[NEEDS_CONVERSION]["journal"]["servers"]["states"]["1"]

    def commands(lines):
        matches = (re.fullmatch(r"(\d+) (?:command|term=).* (client=.*)", line) for line in lines)
        return [match.groups() for match in matches if match]

    logged = commands(contents.log(deployment, deployment.folder / "a", 1))
    assert logged == commands(entries)[-len(logged) :]
    assert "after the upgrade" in str(logged)

    [position] = [position for position, entry in enumerate(entries) if "a mistake" in entry]
    revision = int(entries[position].split()[0])
    assert contents.rewind(deployment, revision)["states"]["1"] == entries[:position]
