"""What pytest adds to all tests in Python. Its settings are in pytest.ini."""

import pytest
from cluster import Cluster


@pytest.fixture
def cluster(request):
    """The folder, the ports and the processes of one test: see tests/cluster.py."""
    failed_before = request.session.testsfailed
    with Cluster(keep_after_failure=True) as cluster:
        yield cluster
        cluster.has_failed = request.session.testsfailed > failed_before


def pytest_terminal_summary(terminalreporter):
    """Name the skipped tests for tests/run.py. The reason of a skip has the form "WHAT, because WHY"."""
    for report in terminalreporter.stats.get("skipped", ()):
        _, _, reason = report.longrepr
        terminalreporter.write_line(f"not run: {reason.removeprefix('Skipped: ')}")
