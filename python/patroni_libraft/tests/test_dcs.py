"""The store as Patroni calls it, with real members in this process, and without PostgreSQL."""

from __future__ import annotations

import logging
import re
import shutil
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

import yaml
from machines import SECONDS, free_addresses, until
from patroni.dcs import get_dcs
from patroni.exceptions import DCSError, PatroniFatalException

import raft_engine

SECRET = raft_engine.generate_secret()
README = Path(__file__).resolve().parent.parent / "README.md"


class Store(unittest.TestCase):
    def setUp(self):
        self.folder = Path(tempfile.mkdtemp(prefix="patroni-"))
        self.addCleanup(shutil.rmtree, self.folder)
        self.addresses = {id: free_addresses("peers", "clients") for id in (1, 2, 3)}
        logging.disable()
        self.addCleanup(logging.disable, logging.NOTSET)

    def open(self, section, name="x", **config):
        store = get_dcs({"scope": "shop", "name": name, "ttl": 300, "retry_timeout": SECONDS, **config, "libraft": section})
        self.addCleanup(store.close)
        return store

    def member(self, id, count=3, **config):
        section = {
            "id": id,
            "members": {each: self.addresses[each]["peers"] for each in range(1, count + 1)},
            "data_dir": str(self.folder / str(id)),
            "client_listen": self.addresses[id]["clients"],
            "client_secret": SECRET,
        }
        return self.open(section, f"db{id}", **config)

    def client(self, name, **config):
        return self.open({"hosts": self.addresses[1]["clients"], "client_secret": SECRET}, name, **config)

    def three(self, **config):
        stores = [self.member(id, **config) for id in (1, 2, 3)]
        for store in stores:
            store.get_cluster()
        return stores

    def test_every_key_comes_back_as_it_was_written(self):
        store = self.member(1, count=1)
        self.assertTrue(store.get_cluster().is_empty())
        self.assertFalse(store.initialize(create_new=False))
        self.assertEqual([store.initialize(), store.initialize(), store.initialize(False, "42")], [True, False, True])
        store.touch_member({"state": "running", "version": "4.1.5"})
        store.take_leader()
        store.set_config_value('{"ttl": 30}')
        store.manual_failover("db1", "db2")
        store.set_history_value('[[1, 2, "why"]]')
        sync = store.write_sync_state("db1", ["db2"], 0)
        self.assertTrue(store.update_leader(store.get_cluster(), 7, {"slot": 5}, {"db1": "url"}))
        cluster = self.client("other").get_cluster()
        self.assertEqual((cluster.initialize, cluster.config.data, cluster.sync), ("42", {"ttl": 30}, sync))
        self.assertEqual((cluster.leader.name, cluster.leader.member.state), ("db1", "running"))
        self.assertEqual((cluster.status.last_lsn, cluster.status.slots), (7, {"slot": 5}))
        self.assertEqual((cluster.failover.candidate, cluster.failsafe), ("db2", {"db1": "url"}))
        self.assertEqual(cluster.history.lines, [[1, 2, "why"]])
        neighbour = self.client("other", scope="shop2")
        neighbour.initialize()
        store.delete_cluster()
        self.assertTrue(store.get_cluster().is_empty())
        self.assertFalse(neighbour.get_cluster().is_empty())

    def test_a_write_with_an_old_version_is_refused(self):
        store = self.member(1, count=1)
        old = store.write_sync_state("db1", None, 0).version
        new = store.write_sync_state("db1", ["db2"], 0, old).version
        self.assertIsNone(store.write_sync_state("db1", ["db3"], 0, old))
        self.assertEqual([store.delete_sync_state(old), store.delete_sync_state(new)], [False, True])
        self.assertEqual([store.set_config_value("{}", old), store.set_failover_value("{}", old)], [False, False])

    def test_a_write_whose_answer_is_lost_is_cleared_up(self):
        store, other = self.member(1, count=1), self.client("db2")
        txn = store._client.txn

        def lose_next_answer(is_applied):
            def once(*ops, timeout):
                store._client.txn = txn
                if is_applied:
                    txn(*ops, timeout=timeout)
                raise raft_engine.UnknownOutcomeError("on request")

            store._client.txn = once

        for is_applied in (False, True):
            lose_next_answer(is_applied)
            self.assertEqual(store.write_sync_state("db1", ["db2"], 0, version=0), store.get_cluster().sync)
            version = store.get_cluster().sync.version
            lose_next_answer(is_applied)
            self.assertTrue(store.delete_sync_state(version))
        lose_next_answer(True)
        self.assertTrue(store.attempt_to_acquire_leader())
        other.take_leader()
        other.initialize()
        lose_next_answer(False)
        self.assertFalse(store.attempt_to_acquire_leader())
        lose_next_answer(False)
        self.assertRaises(DCSError, store.initialize)

    def test_a_citus_coordinator_sees_its_workers(self):
        coordinator = self.member(1, count=1, citus={"group": 0, "database": "citus"})
        worker = self.client("worker", citus={"group": 1, "database": "citus"})
        self.assertTrue(coordinator.attempt_to_acquire_leader() and worker.attempt_to_acquire_leader())
        self.assertEqual(coordinator.get_cluster().workers[1].leader.name, "worker")
        self.assertEqual(worker.get_mpp_coordinator().leader.name, "db1")

    def test_only_the_leader_renews_or_deletes_its_key(self):
        first, second = self.member(1, count=1), self.client("db2")
        self.assertEqual([first.attempt_to_acquire_leader(), second.attempt_to_acquire_leader()], [True, False])
        cluster = first.get_cluster()
        self.assertFalse(second.update_leader(cluster, None) or second.delete_leader(cluster.leader))
        self.assertTrue(first.delete_leader(cluster.leader) and second.attempt_to_acquire_leader())
        self.assertFalse(first.update_leader(cluster, None) or first.delete_leader(cluster.leader))

    def test_the_key_outlasts_its_member_for_the_whole_ttl(self):
        first, second, _ = self.three()
        first.take_leader()
        cluster = first.get_cluster()
        first.set_ttl(2)
        first.touch_member({})
        first.update_leader(cluster, None)
        second.watch(None, 0)
        second.watch(None, 0.5)  # A part of the first lease passes.
        renewed = time.monotonic()
        self.assertTrue(first.update_leader(cluster, None))
        first.close()
        until(lambda: second.get_cluster().leader is None, "the end of the key", interval=0.02)
        self.assertGreaterEqual(time.monotonic() - renewed, 2)
        self.assertEqual(second.get_cluster().members, [])

    def test_only_the_leaders_cycle_renews_its_key(self):
        store = self.member(1, count=1)
        store.take_leader()
        cluster = store.get_cluster()
        store.set_ttl(1)
        store.update_leader(cluster, None)
        until(lambda: store.touch_member({}) and store.get_cluster().leader is None, "the end of the key")
        self.assertTrue(store.update_leader(cluster, None), "no other has taken the key")

    def test_a_restarted_leader_takes_its_key_over(self):
        before = self.member(1, count=1)
        before.take_leader()
        before.close()
        after = self.member(1, count=1)
        old = after.get_cluster()
        self.assertTrue(after.update_leader(old, None))
        self.assertNotEqual(after.get_cluster().leader.session, old.leader.session)

    def test_a_replica_wakes_when_the_key_is_released(self):
        leader, replica = self.member(1, count=1), self.client("db2")
        self.assertTrue(replica.watch(None, SECONDS), "the watch begins")
        leader.take_leader()
        self.assertTrue(replica.watch(None, SECONDS))
        cluster = leader.get_cluster()
        leader.update_leader(cluster, None)
        leader.touch_member({})
        self.assertFalse(replica.watch(None, 0.1))
        leader.delete_leader(cluster.leader)
        self.assertTrue(replica.watch(None, SECONDS))

    def test_without_a_majority_calls_end_in_time(self):
        store, *others = self.three()
        store.take_leader()
        cluster = store.get_cluster()
        for other in others:
            other.close()
        store.set_retry_timeout(0.2)
        began = time.monotonic()
        for call in (
            lambda: store.update_leader(cluster, 7),
            store.attempt_to_acquire_leader,
            store.get_cluster,
            store.initialize,
            lambda: store.set_config_value("{}"),
            lambda: store.write_sync_state("db1", None, 0),
        ):
            self.assertRaises(DCSError, call)
        self.assertFalse(store.touch_member({}) or store.delete_leader(cluster.leader, 7))
        self.assertLess(time.monotonic() - began, 9, "no call waits for the library's default of 10 s")

    def test_the_sections_of_the_readme_work(self):
        text = README.read_text().replace("/etc/patroni", str(self.folder)).replace("/var/lib/postgresql", str(self.folder))
        for id, addresses in self.addresses.items():
            text = text.replace(f"10.0.0.{id}:7101", addresses["peers"]).replace(f"10.0.0.{id}:7102", addresses["clients"])
        for name in ("members.secret", "clients.secret"):
            (self.folder / name).touch(0o600)
            (self.folder / name).write_text(raft_engine.generate_secret())
        member, elsewhere = (yaml.safe_load(block)["libraft"] for block in re.findall(r"```yaml\n(.*?)```", text, re.S))
        for id, addresses in self.addresses.items():
            own = {"id": id, "client_listen": addresses["clients"], "data_dir": f"{member['data_dir']}{id}"}
            store = self.open(member | own)
        store.take_leader()
        for section in (member, elsewhere):
            self.assertEqual(self.open(section, patronictl=True).get_cluster().leader.name, "x")

    def test_a_new_machine_replaces_a_lost_one(self):
        first, second, third = self.three()
        first.take_leader()
        third.close()
        contact, listen = self.addresses[1]["peers"], free_addresses("peers")["peers"]
        new = self.open({"id": 4, "listen": listen, "join": [contact], "data_dir": str(self.folder / "4")})
        raftctl = [sys.executable, "-m", "raft_engine", "--cluster", "patroni", "--address", contact]
        second.get_cluster()
        subprocess.run([*raftctl, "add", "4", listen, "--replace", "3"], check=True, capture_output=True, timeout=SECONDS)
        first.close()
        self.assertEqual(new.get_cluster().leader.name, "db1")

    def test_a_mistake_in_the_section_is_explained(self):
        good = {"id": 1, "members": {1: self.addresses[1]["peers"]}, "data_dir": str(self.folder / "1")}
        for section, message in (
            ({}, "give `hosts`"),
            ({"id": 1}, "give `data_dir`"),
            (good | {"id": "one"}, "number"),
            (good | {"id": 2}, "address for server 2"),
            (good | {"members": ["10.0.0.1:7101"]}, "for each id"),
            (good | {"secret_fiel": "a"}, "secret_file"),
        ):
            with self.assertRaisesRegex(PatroniFatalException, message):
                self.open(section)
        ended = subprocess.run([sys.executable, "-m", "patroni_libraft", "/dev/null"], capture_output=True, text=True)
        self.assertEqual(ended.returncode, 1)
        self.assertIn("give the section `libraft`", ended.stderr)


if __name__ == "__main__":
    unittest.main()
