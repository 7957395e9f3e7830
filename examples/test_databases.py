"""Test rocksdb.cpp and orders.py through leader kills, a wiped member and a restore. Run with `make databases`."""

import contextlib
import os
import shutil
import signal
import sqlite3
import subprocess
import sys
from pathlib import Path

import orders
import pytest
import raft_engine
from cluster import SECONDS, Process, until
from msgspec import json
from raft_engine.operator import Operator

EXAMPLES = Path(__file__).resolve().parent
BUILT = Path(os.environ["BUILT"])


class Service:
    """Three named servers of either example, and a client. Each server keeps everything in the directory NAME."""

    def __init__(self, cluster, name, *command):
        self.cluster, self.name, self.command = cluster, name, command
        self.peers = {server: cluster.address() for server in "abc"}
        self.client_addresses = {server: cluster.address() for server in "abc"}
        self.processes = {}
        self.raftctl("secret", "secret")
        self.raftctl("secret", "clients.secret")
        self.raftctl("credentials", "shop", "credentials", "--client-secret-file=clients.secret")
        settings = {"credentials_file": str(cluster.directory / "credentials")}
        self.client = cluster.enter_context(raft_engine.Client(name, list(self.client_addresses.values()), settings))

    def raftctl(self, *words, check=True):
        environment = {"RAFT_CLUSTER": self.name, "RAFT_ADDRESS": ",".join(self.peers.values())}
        if words[0] not in ("secret", "credentials"):
            environment["RAFT_SECRET_FILE"] = "secret"
        command = [BUILT / "raftctl", *words]
        ended = subprocess.run(command, cwd=self.cluster.directory, env=environment, capture_output=True, text=True)
        assert ended.returncode == 0 or not check, ended.stdout + ended.stderr
        return ended

    def start(self, server, *arguments):
        settings = {
            "name": server,
            "initial_members": ",".join(f"{name}={address}" for name, address in self.peers.items()),
            "secret_file": "secret",
            "client_secret_file": "clients.secret",
            "client_listen": self.client_addresses[server],
            "snapshot_log_bytes": 20_000,
        }
        words = [server, self.peers[server], *arguments, *(f"{key}={value}" for key, value in settings.items())]
        self.processes[server] = Process(self.cluster, server, *self.command, *words, talks=True)

    def wait_until_healthy(self):
        until(lambda: self.raftctl("health", check=False).returncode == 0, "a healthy group", interval=0.1)

    def leader(self):
        def is_leader(server):
            secret = {"secret_file": str(self.cluster.directory / "secret")}
            operator = Operator(self.peers[server], cluster=self.name, settings=secret)
            return operator.group_status().role == raft_engine.Role.LEADER

        return until(lambda: next(filter(is_leader, self.peers), None), "a leader", despite=raft_engine.RaftError)

    def propose(self, commands):
        return self.client.propose_many(commands, timeout=SECONDS)

    def kill_leader_during(self, commands):
        leader = self.leader()
        pending = [self.client.propose_submit(command, timeout=SECONDS) for command in commands]
        pending[0].result()
        self.processes[leader].kill()
        results = [future.result() for future in pending]
        self.start(leader)
        self.wait_until_healthy()
        return results

    def wipe(self, server):
        self.processes[server].kill()
        shutil.rmtree(self.cluster.directory / server)

    def restore(self, backup):
        for server in self.peers:
            self.wipe(server)
        (self.cluster.directory / "b").mkdir()
        self.raftctl("restore", backup, "b/raft", "--name", "b", "--only-this-server")
        for server in self.peers:
            self.start(server)
        self.wait_until_healthy()

    def check_digests(self):
        def agreed():
            ended = self.raftctl("check-consistency", check=False)
            return ended.returncode == 0

        until(agreed, "equal digests", interval=0.1)


def compile_with_rocksdb(cluster, source):
    program = cluster.directory / source.stem
    options = ["-std=c++23", "-Wall", "-Wextra", "-Werror", "-pthread", f"-I{EXAMPLES.parent}/include"]
    libraries = [f"-L{BUILT}", f"-Wl,-rpath,{BUILT}", "-lraft", "-lrocksdb"]
    subprocess.run(["c++", *options, source, *libraries, "-o", program], check=True)
    return program


def create_rocksdb(cluster, path):
    """Create a database that libraft has never seen."""
    source = cluster.directory / "create.cpp"
    source.write_text("""
        #include <rocksdb/db.h>
        int main(int, char **argv) {
            rocksdb::Options options;
            options.create_if_missing = true;
            rocksdb::DB *db;
            return !(rocksdb::DB::Open(options, argv[1], &db).ok() && db->Put({}, "old", "1").ok() && db->Close().ok());
        }
    """)
    path.parent.mkdir()
    subprocess.run([compile_with_rocksdb(cluster, source), path], check=True)


def test_rocksdb_replicas_stay_equal(cluster):
    service = Service(cluster, "rocksdb", compile_with_rocksdb(cluster, EXAMPLES / "rocksdb.cpp"))
    expected = {"old": "1"}

    def appends(text):
        """Appending reveals a command that is lost or applied twice."""
        keys = [f"key-{number % 50}" for number in range(400)]
        for key in keys:
            expected[key] = expected.get(key, "") + text
        return [f"append {key} {text}".encode() for key in keys]

    def record(results):
        """Expect what the commands reported that they had stored."""
        expected.update(applied.result.decode().split("=") for applied in results)

    def check_replicas():
        for server in service.processes.values():
            assert dict(pair.split("=") for pair in server.ask("list").split()) == expected
        service.check_digests()

    create_rocksdb(cluster, cluster.directory / "a" / "db")
    service.start("a")
    assert service.processes["a"].end() == 1, "existing data must not be overwritten"
    service.start("a", "--adopt")
    service.start("b")
    service.start("c")
    service.wait_until_healthy()
    check_replicas()

    for text in "klm":
        service.kill_leader_during(appends(text))
    record(service.kill_leader_during([b"insert random- 1", b"touch time"] * 100))
    assert len(expected) == 1 + 50 + 100 + 1
    assert service.processes["a"].ask("delete old") == "ok"
    del expected["old"]
    check_replicas()

    service.raftctl("backup", "backup")
    backed_up = dict(expected)
    service.wipe("c")
    service.propose(appends("w"))
    service.start("c")
    service.wait_until_healthy()
    check_replicas()

    service.restore("backup")
    expected.update(backed_up)
    service.propose(appends("r"))
    check_replicas()

    # A release changes what a command does, without a version.
    release = cluster.directory / "release.cpp"
    release.write_text((EXAMPLES / "rocksdb.cpp").read_text().replace("old + change.value", 'old + "," + change.value'))
    service.command = [compile_with_rocksdb(cluster, release)]
    for server in service.peers:
        record(service.propose([b"append released " + server.encode()] * 3))
        service.processes[server].end(signal.SIGTERM)
        service.start(server)
        service.wait_until_healthy()
    record(service.propose([b"append released z"]))
    assert expected["released"].startswith("aaa")
    assert expected["released"].endswith(",z")
    assert expected["released"].replace(",", "") == "aaabbbcccz"
    check_replicas()
    until(lambda: not list(cluster.directory.glob("?/scratch/*")), "the checkpoints to be removed")


def read_orders(path):
    with contextlib.closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as db:
        return dict(db.execute("SELECT * FROM orders"))


def test_sqlite_replicas_and_the_consumer_stay_equal(cluster):
    program = [sys.executable, EXAMPLES / "orders.py"]
    service = Service(cluster, orders.CLUSTER, *program, "serve")
    addresses = ",".join(service.client_addresses.values())
    expected = {}

    def changes(prefix, count):
        """Place orders, and cancel every third one."""
        ids = [f"{prefix}-{number}" for number in range(count)]
        expected.update({id: "chair" for id in set(ids) - set(ids[::3])})
        return [json.encode(orders.Place(id, "chair")) for id in ids] + [
            json.encode(orders.Cancel(id)) for id in ids[::3]
        ]

    def follow():
        return Process(cluster, "consumer", *program, "follow", addresses, "index.db")

    def check_copies():
        for path in ("a/shop.db", "b/shop.db", "c/shop.db", "index.db"):
            has_caught_up = lambda path=path: read_orders(cluster.directory / path) == expected  # noqa: E731
            until(has_caught_up, f"{path} to catch up", despite=sqlite3.OperationalError)
        service.check_digests()

    for server in service.peers:
        service.start(server)
    service.wait_until_healthy()
    consumer = follow()
    assert Process(cluster, "place", *program, "place", addresses, "first", "table").end() == 0
    expected["first"] = "table"
    with pytest.raises(raft_engine.Rejected, match="malformed"):
        service.client.propose(b'{"type": "Place", "id": "other", "item": "table", "unknown": []}', SECONDS)
    check_copies()

    for prefix in "klm":
        service.kill_leader_during(changes(prefix, 200))
        check_copies()
    assert consumer.log().count("resynchronizing") == 1, "the feed itself should have delivered the changes"

    service.raftctl("backup", "backup")
    backed_up = dict(expected)
    service.wipe("c")
    consumer.end(signal.SIGKILL)
    service.propose(changes("w", orders.RETAINED_CHANGES))
    service.start("c")
    consumer = follow()
    service.wait_until_healthy()
    check_copies()
    assert "the outbox no longer has" in consumer.log()

    # The consumer keeps running, and must remove the lost orders although nothing is published.
    service.restore("backup")
    expected.clear()
    expected.update(backed_up)
    check_copies()
    service.propose(changes("r", 10))
    check_copies()
