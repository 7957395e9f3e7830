"""Tests the store through Patroni's interface, with real in-process members but without PostgreSQL."""

from __future__ import annotations

import logging
import re
import subprocess
import sys
import time
from pathlib import Path
from unittest import mock

import pytest
import raft_engine
import yaml
from machines import SECONDS, until
from patroni.dcs import get_dcs
from patroni.exceptions import DCSError, PatroniFatalException

SECRET = raft_engine.generate_secret()
README = Path(__file__).resolve().parent.parent / "README.md"


class Stores:
    """Opens stores as Patroni does. The cluster closes them."""

    def __init__(self, cluster):
        self.cluster, self.directory = cluster, cluster.directory
        self.addresses = {id: {"peers": cluster.address(), "clients": cluster.address()} for id in (1, 2, 3)}

    def open(self, section, name="x", **config):
        store = get_dcs(
            {"scope": "shop", "name": name, "ttl": 300, "retry_timeout": SECONDS, **config, "libraft": section}
        )
        self.cluster.callback(store.close)
        return store

    def member(self, id, count=3, **config):
        section = {
            "id": id,
            "members": {each: self.addresses[each]["peers"] for each in range(1, count + 1)},
            "data_dir": str(self.directory / str(id)),
            "client_listen": self.addresses[id]["clients"],
            "plaintext": "anywhere",
            "client_secret": SECRET,
        }
        return self.open(section, f"db{id}", **config)

    def client(self, name, **config):
        return self.open(
            {"hosts": self.addresses[1]["clients"], "credentials_file": self.issue(SECRET)}, name, **config
        )

    def issue(self, secret):
        file = self.directory / "patroni.pem"
        file.touch(0o600)
        file.write_text(raft_engine.issue_credentials("patroni", secret, "patroni"))
        return str(file)

    def three(self, **config):
        stores = [self.member(id, **config) for id in (1, 2, 3)]
        for store in stores:
            store.get_cluster()
        return stores


@pytest.fixture
def stores(cluster):
    return Stores(cluster)


def test_every_key_round_trips(stores):
    store = stores.member(1, count=1)
    assert store.get_cluster().is_empty()
    assert not store.initialize(create_new=False)
    assert [store.initialize(), store.initialize(), store.initialize(False, "42")] == [True, False, True]

    store.touch_member({"state": "running", "version": "4.1.5"})
    store.take_leader()
    store.set_config_value('{"ttl": 30}')
    store.manual_failover("db1", "db2")
    store.set_history_value('[[1, 2, "why"]]')
    sync = store.write_sync_state("db1", ["db2"], 0)
    assert store.update_leader(store.get_cluster(), 7, {"slot": 5}, {"db1": "url"})

    cluster = stores.client("other").get_cluster()
    assert (cluster.initialize, cluster.config.data, cluster.sync) == ("42", {"ttl": 30}, sync)
    assert (cluster.leader.name, cluster.leader.member.state) == ("db1", "running")
    assert (cluster.status.last_lsn, cluster.status.slots) == (7, {"slot": 5})
    assert (cluster.failover.candidate, cluster.failsafe) == ("db2", {"db1": "url"})
    assert cluster.history.lines == [[1, 2, "why"]]

    neighbor = stores.client("other", scope="shop2")
    neighbor.initialize()
    store.delete_cluster()
    assert store.get_cluster().is_empty()
    assert not neighbor.get_cluster().is_empty()


def test_a_write_with_an_old_version_is_rejected(stores):
    store = stores.member(1, count=1)
    old = store.write_sync_state("db1", None, 0).version
    new = store.write_sync_state("db1", ["db2"], 0, old).version
    assert store.write_sync_state("db1", ["db3"], 0, old) is None
    assert [store.delete_sync_state(old), store.delete_sync_state(new)] == [False, True]
    assert [store.set_config_value("{}", old), store.set_failover_value("{}", old)] == [False, False]


def test_a_write_with_a_lost_response_is_resolved(stores):
    store, other = stores.member(1, count=1), stores.client("db2")
    txn = store._client.txn

    def lose_next_response(is_applied):
        def once(*ops, timeout):
            store._client.txn = txn
            if is_applied:
                txn(*ops, timeout=timeout)
            raise raft_engine.UnknownOutcomeError("on request")

        store._client.txn = once

    for is_applied in (False, True):
        lose_next_response(is_applied)
        assert store.write_sync_state("db1", ["db2"], 0, version=0) == store.get_cluster().sync
        version = store.get_cluster().sync.version
        lose_next_response(is_applied)
        assert store.delete_sync_state(version)

    lose_next_response(True)
    assert store.attempt_to_acquire_leader()

    other.take_leader()
    other.initialize()
    lose_next_response(False)
    assert not store.attempt_to_acquire_leader()

    lose_next_response(False)
    with pytest.raises(DCSError):
        store.initialize()


def test_a_citus_coordinator_sees_its_workers(stores):
    coordinator = stores.member(1, count=1, citus={"group": 0, "database": "citus"})
    worker = stores.client("worker", citus={"group": 1, "database": "citus"})
    assert coordinator.attempt_to_acquire_leader() and worker.attempt_to_acquire_leader()
    assert coordinator.get_cluster().workers[1].leader.name == "worker"
    assert worker.get_mpp_coordinator().leader.name == "db1"


def test_only_the_leader_renews_or_deletes_its_key(stores):
    first, second = stores.member(1, count=1), stores.client("db2")
    assert [first.attempt_to_acquire_leader(), second.attempt_to_acquire_leader()] == [True, False]
    cluster = first.get_cluster()
    assert not (second.update_leader(cluster, None) or second.delete_leader(cluster.leader))
    assert first.delete_leader(cluster.leader) and second.attempt_to_acquire_leader()
    assert not (first.update_leader(cluster, None) or first.delete_leader(cluster.leader))


def test_the_key_outlasts_its_member_for_the_whole_ttl(stores):
    first, second, _ = stores.three()
    first.take_leader()
    cluster = first.get_cluster()

    first.set_ttl(2)
    first.touch_member({})
    first.update_leader(cluster, None)
    second.watch(None, 0)
    second.watch(None, 0.5)  # Let part of the first lease elapse.

    renewed = time.monotonic()
    assert first.update_leader(cluster, None)
    first.close()

    until(lambda: second.get_cluster().leader is None, "the key to expire", interval=0.02)
    assert time.monotonic() - renewed >= 2
    assert second.get_cluster().members == []


def test_only_the_leaders_cycle_renews_its_key(stores):
    store = stores.member(1, count=1)
    store.take_leader()
    cluster = store.get_cluster()
    store.set_ttl(1)
    store.update_leader(cluster, None)
    until(lambda: store.touch_member({}) and store.get_cluster().leader is None, "the key to expire")
    assert store.update_leader(cluster, None), "no other instance has acquired the key"


def test_a_restarted_leader_reclaims_its_key(stores):
    before = stores.member(1, count=1)
    before.take_leader()
    before.close()
    after = stores.member(1, count=1)
    old = after.get_cluster()
    assert after.update_leader(old, None)
    assert after.get_cluster().leader.session != old.leader.session


def test_a_replica_wakes_when_the_key_is_released(stores):
    leader, replica = stores.member(1, count=1), stores.client("db2")
    assert replica.watch(None, SECONDS), "the watch begins"
    leader.take_leader()
    assert replica.watch(None, SECONDS)
    cluster = leader.get_cluster()
    leader.update_leader(cluster, None)
    leader.touch_member({})
    assert not replica.watch(None, 0.1)
    leader.delete_leader(cluster.leader)
    assert replica.watch(None, SECONDS)


def test_calls_fail_in_time_without_a_majority(stores):
    store, *others = stores.three()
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
        with pytest.raises(DCSError):
            call()
    assert not (store.touch_member({}) or store.delete_leader(cluster.leader, 7))
    assert time.monotonic() - began < 9, "no call waits for the library's default of 10 s"


def test_the_readme_configurations_work(stores):
    text = (
        README.read_text()
        .replace("/etc/patroni", str(stores.directory))
        .replace("/var/lib/postgresql", str(stores.directory))
    )
    for id, addresses in stores.addresses.items():
        text = text.replace(f"10.0.0.{id}:7101", addresses["peers"]).replace(f"10.0.0.{id}:7102", addresses["clients"])

    for name in ("members.secret", "clients.secret"):
        (stores.directory / name).touch(0o600)
        (stores.directory / name).write_text(raft_engine.generate_secret())
    stores.issue((stores.directory / "clients.secret").read_text())

    member, elsewhere = (yaml.safe_load(block)["libraft"] for block in re.findall(r"```yaml\n(.*?)```", text, re.S))
    for id, addresses in stores.addresses.items():
        own = {"id": id, "client_listen": addresses["clients"], "data_dir": f"{member['data_dir']}{id}"}
        store = stores.open(member | own)

    store.take_leader()
    for section in (member, elsewhere):
        assert stores.open(section, patronictl=True).get_cluster().leader.name == "x"


def test_a_new_machine_replaces_a_lost_one(stores):
    first, second, third = stores.three()
    first.take_leader()
    third.close()
    contact, listen = stores.addresses[1]["peers"], stores.cluster.address()
    new = stores.open({"id": 4, "listen": listen, "join": [contact], "data_dir": str(stores.directory / "4")})
    raftctl = [sys.executable, "-m", "raft_engine", "--cluster", "patroni", "--address", contact]
    second.get_cluster()
    subprocess.run([*raftctl, "add", "4", listen, "--replace", "3"], check=True, capture_output=True, timeout=SECONDS)
    first.close()
    assert new.get_cluster().leader.name == "db1"


def test_configuration_errors_are_explained(stores):
    good = {"id": 1, "members": {1: stores.addresses[1]["peers"]}, "data_dir": str(stores.directory / "1")}
    for section, message in (
        ({}, "`hosts` is missing"),
        ({"id": 1}, "`data_dir` is missing"),
        (good | {"id": "one"}, "positive integer"),
        (good | {"id": 2}, "add server 2 to `members`"),
        (good | {"members": ["10.0.0.1:7101"]}, "map each ID"),
        (good | {"secret_fiel": "a"}, "secret_file"),
    ):
        with pytest.raises(PatroniFatalException, match=message):
            stores.open(section)


HOSTILE, ESCAPED = "\x1b[2J\u202e\nforged", r"\x1b[2J\u202e\nforged"


def test_a_failed_call_is_logged_and_raised_with_its_text_escaped(stores, caplog):
    store = stores.member(1, count=1, scope=HOSTILE)
    store.close()
    with pytest.raises(DCSError) as caught:
        store.get_cluster()
    [logged] = [record.getMessage() for record in caplog.records if "could not" in record.getMessage()]
    for text in (logged, str(caught.value)):
        assert ESCAPED in text and text.isprintable()


def test_a_failed_watch_is_logged_with_its_text_escaped(stores, caplog):
    caplog.set_level(logging.DEBUG, "patroni_libraft")
    errors = [raft_engine.UnavailableError(HOSTILE), raft_engine.ClosedError("closed")]
    with mock.patch("raft_engine.coordination.Kv.watch", side_effect=errors):
        stores.member(1, count=1)
        until(lambda: "restarting its watch" in caplog.text, "the log line")
    assert f"restarting its watch: {ESCAPED}" in caplog.text


def test_a_fatal_error_has_its_text_escaped(stores):
    with pytest.raises(PatroniFatalException, match=re.escape(ESCAPED)):
        stores.open(
            {"id": 1, "members": {1: stores.addresses[1]["peers"]}, "data_dir": f"{stores.directory}/no/{HOSTILE}"}
        )
