"""What raftctl shows about a replicated object."""

import subprocess
import sys

from cluster import SECONDS, until
from raft_engine import Replicated, command

from .test_migrations import Broken, Migrated, Old
from .test_replicated import open_shop


def raftctl(*words):
    command = [sys.executable, "-m", "raft_engine", *map(str, words)]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout


def test_status_shows_a_failed_migration_until_it_is_corrected(cluster):
    addresses = cluster.addresses(1)
    with open_shop(cluster, Old, 1, addresses) as old:
        old.price("a", 1.5, timeout=SECONDS)

    def status():
        return raftctl("--cluster", "shop", "--address", addresses[1], "status")

    with open_shop(cluster, Broken, 1, addresses):
        until(lambda: "ZeroDivisionError: a mistake" in status(), "the status to show the failure")
    with open_shop(cluster, Migrated, 1, addresses):
        until(lambda: "healthy" in status(), "the group to be healthy")


def test_the_log_decodes_results(cluster):
    class Echo(Replicated):
        calls: int = 0

        @command
        def echo(self, text: str) -> list[str]:
            self.calls += 1
            return [text]

    with open_shop(cluster, Echo, 1, cluster.addresses(1)) as echo:
        echo.echo("hello", timeout=SECONDS)
    assert 'echo("hello") => ["hello"]' in raftctl("log", cluster.directory / "1", "--decode", "python")
