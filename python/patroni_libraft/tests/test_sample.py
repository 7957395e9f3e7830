"""The short story that `make test` runs with real Patronis and PostgreSQLs. behaviours.py has the long ones."""

from __future__ import annotations

import json
import signal
import unittest

from cluster import Cluster
from machines import postgresql_programs, until


class Sample(unittest.TestCase):
    def test_two_databases_bootstrap_and_switch_over(self):
        if postgresql_programs() is None:
            print("not run: Patroni with PostgreSQL, because initdb is missing")
            return
        with Cluster(databases=2, loop_wait=1) as cluster:
            cluster.start()
            old = cluster.settled()
            [new] = set(cluster.databases) - {old}
            old.sql("CREATE TABLE rows AS SELECT 1")
            self.assertEqual(cluster.machines[2].end("member", signal.SIGTERM), 0)
            cluster.patronictl("switchover", "--candidate", new.name, "--force")
            until(new.is_primary, "the new primary")
            self.assertEqual(new.sql("TABLE rows"), [(1,)])
            listed = json.loads(cluster.patronictl("list", "--format", "json", on=old))
            self.assertEqual([row["Member"] for row in listed if row["Role"] == "Leader"], [new.name])


if __name__ == "__main__":
    unittest.main()
