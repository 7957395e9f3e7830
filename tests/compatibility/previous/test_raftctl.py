"""Runs each build's raftctl against servers of the other build, and against a mixed group."""

from __future__ import annotations

import http.client
import itertools
import json
import re
import signal
import sys
from contextlib import closing
from typing import Any

import pytest
from builds import Build
from cluster import SECONDS, Cluster, NotInTime, Process, until
from mixed_group import NEW, OLD, PAIRINGS, Layout, MixedGroup

HOLD_LOCK = """
import sys
from raft_engine.coordination import Kv
with Kv.connect("test", sys.argv[1].split(","), {"credentials_file": "new.credentials"}) as client:
    print(client.acquire("primary", "me", ttl=120).token, flush=True)
    input()
"""


@pytest.fixture(params=PAIRINGS)
def pairing(request: pytest.FixtureRequest) -> str:
    return str(request.param)


def start(cluster: Cluster, pairing: str, **layout: bool) -> MixedGroup:
    """Start a coordination group with one key. In a mixed group, the leader has the other build than raftctl."""
    build, servers = PAIRINGS[pairing]
    group = MixedGroup(cluster, Layout("coordination", **layout), build)
    group.start_all(servers)
    group.make_leader(2 if build is OLD else 1)
    group.raftctl("kv", "put", "color", "blue")
    return group


def follow(group: MixedGroup, *words: object) -> Process:
    """Start a command that runs until it is interrupted."""
    command = [group.operator.raftctl, "--json", *words]
    return Process(group.cluster, "raftctl", *command, talks=True, env=group.raftctl_environment())


def next_value(process: Process) -> Any:
    assert (line := process.line()) is not None, process.log()
    return json.loads(line)


def differences(old: Any, new: Any, path: str = "") -> list[str]:
    """Return where the current raftctl's output differs from the previous one's, other than by additional fields."""
    if isinstance(old, dict) and isinstance(new, dict):
        return [found for key in old for found in differences(old[key], new.get(key, "missing"), f"{path}.{key}")]
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return [found for pair in zip(old, new) for found in differences(pair[0], pair[1], f"{path}[]")]
    is_equal = type(old) is type(new) and (old == new or path.endswith(".leader_silence_ms"))
    return [] if is_equal else [f"{path}: {old!r} became {new!r}"]


@pytest.mark.parametrize("servers", [[OLD] * 3, [NEW] * 3, [OLD, NEW, NEW]], ids=["previous", "current", "mixed"])
def test_both_builds_report_the_same_about_an_idle_group(cluster: Cluster, servers: list[Build]) -> None:
    group = MixedGroup(cluster, Layout("coordination", is_named=True, has_witness=True, has_secrets=True), OLD)
    group.start_all(servers)
    group.raftctl("kv", "put", "color", "blue")
    group.raftctl("snapshot", "--address", group.peers[1])
    group.check_consistency()

    def compare(*words: str) -> list[str]:
        return differences(group.raftctl(*words, build=OLD, status=None), group.raftctl(*words, build=NEW, status=None))

    for command in ("status", "health", "members", "settings", "events", "kv get color"):
        try:
            until(lambda: not compare(*command.split()), "equal output", seconds=20, interval=0.05)
        except NotInTime:
            assert compare(*command.split()) == [], command


def test_reports(cluster: Cluster, pairing: str) -> None:
    group = start(cluster, pairing, has_witness=True)
    revision = group.raftctl("kv", "get", "color")["revision"]
    until(lambda: all(group.status_of(n)["group"]["applied_revision"] >= revision for n in (1, 2)), "the key")

    status = group.wait_until_healthy()
    leader = status["leader"]
    assert (status["cluster"], status["group"], status["problems"], status["spare_voters"]) == ("test", 1, [], 1)
    assert [(server["id"], server["address"]) for server in status["servers"]] == list(group.peers.items())
    assert [server["member"] for server in status["servers"]] == ["voter", "voter", "witness"]
    for server, build in zip(status["servers"], PAIRINGS[pairing][1]):
        report, others = server["group"], {1, 2, 3} - {server["id"]}
        assert (report["leader"], report["term"], report["ready"]) == (leader, status["term"], True)
        assert report["role"] == ("leader" if server["id"] == leader else "follower")
        assert report["applied_index"] <= report["commit_index"] <= report["last_index"]
        assert {follower["id"] for follower in report["followers"]} == (others if server["id"] == leader else set())
        assert [summary["id"] for summary in server["server"]["groups"]] == [1]
        assert f'version = "{server["server"]["release"]}"' in (build.source / "Cargo.toml").read_text()

    assert group.raftctl("health")["leader"] == leader
    assert next_value(follow(group, "watch"))["leader"] == leader
    members = group.raftctl("members")["members"]
    assert [(member["id"], member["address"]) for member in members] == list(group.peers.items())

    for number in (1, 2):
        one_server = ("--address", group.peers[number])
        assert group.raftctl("health", "--local", *one_server)["health"] == "healthy"
        metrics = group.raftctl("metrics", *one_server)["metrics"]
        assert metrics[f'raft_applied_total{{server="{number}",group="1"}}'] > 0
        assert metrics[f'raft_ready{{server="{number}",group="1"}}'] == 1

    assert group.raftctl("set", "heartbeat_ms=70")["servers"] == [1, 2, 3]
    settings = [server["settings"] for server in group.raftctl("settings")["servers"]]
    assert [(each["listen"], each["heartbeat_ms"]) for each in settings] == [(at, "70") for at in group.peers.values()]

    events = group.raftctl("events")["events"]
    assert {event["server"] for event in events if event["kind"] == "role"} == {1, 2, 3}
    warnings = group.raftctl("events", "--warnings")["events"]
    assert {event["server"] for event in warnings if "heartbeat_ms=70" in event["text"]} == {1, 2, 3}

    for server in group.raftctl("bundle")["servers"]:
        assert server["events"] and server["metrics"] and server["settings"]["heartbeat_ms"] == "70"

    port, path = re.findall(r"127\.0\.0\.1:(\d+)(/\w+/)", follow(group, "view").line() or "")[0]
    with closing(http.client.HTTPConnection("127.0.0.1", int(port), timeout=SECONDS)) as connection:
        connection.request("GET", f"{path}state.json")
        page = connection.getresponse().read().decode()
    assert all(address in page for address in group.peers.values())

    group.servers[3].kill()
    until(lambda: problems(group) == [("server-down", 3)], "the witness to be reported")
    assert group.raftctl("status", status=1)["spare_voters"] == 0


def problems(group: MixedGroup) -> list[tuple[str, int | None]]:
    return [(problem["code"], problem["server"]) for problem in group.raftctl("health", status=None)["problems"]]


def test_membership_changes(cluster: Cluster, pairing: str) -> None:
    group = start(cluster, pairing, has_secrets=True)

    def members(field: str) -> dict[int, Any]:
        return {member["id"]: member[field] for member in group.raftctl("members")["members"]}

    def wait_for(field: str, id: int, value: object) -> None:
        until(lambda: members(field).get(id) == value, f"member {id} to have the {field} {value}")

    group.peers[4] = cluster.address()
    group.start(4, PAIRINGS[pairing][1][0])  # The previous build if any server has it.
    group.raftctl("add", 4, group.peers[4], "--learner", "--metadata", "spare")
    wait_for("role", 4, "learner")
    assert members("metadata")[4] == "spare"

    assert group.servers[4].end(signal.SIGTERM) == 0
    group.peers[4] = cluster.address()
    group.start(4, NEW)
    group.raftctl("move", 4, group.peers[4])
    wait_for("address", 4, group.peers[4])

    group.raftctl("add", 4, group.peers[4])
    wait_for("role", 4, "voter")
    group.raftctl("priority", 3, -1)
    wait_for("priority", 3, -1)

    group.raftctl("remove", 3)
    wait_for("role", 3, None)
    group.servers.pop(3).kill()
    group.wait_until_healthy()
    assert group.raftctl("transfer", 4)["leader"] == 4
    assert group.status_of(4)["state"] == "leader"
    group.check_consistency()


def test_cancel(cluster: Cluster, pairing: str) -> None:
    group = start(cluster, pairing)
    ids = itertools.count(4)

    def cancels_a_change() -> bool:
        """Add a server that is not running. The leader soon gives up by itself, so this may take several attempts."""
        adding = follow(group, "add", next(ids), cluster.address())
        while adding.poll() is None:
            if "error" not in group.raftctl("cancel", status=None):
                assert "error" in next_value(adding) and adding.end() == 1
                return True
        return False

    until(cancels_a_change, "a change to cancel")
    assert [member["id"] for member in group.raftctl("members")["members"]] == [1, 2, 3]


def test_keys_and_locks(cluster: Cluster, pairing: str) -> None:
    group = start(cluster, pairing, has_secrets=True)
    blue = group.raftctl("kv", "get", "color")
    assert (blue["key"], blue["value"], blue["created"]) == ("color", "blue", blue["revision"])

    watch = follow(group, "kv", "watch", "col", "--after", blue["revision"])
    assert "error" in group.raftctl("kv", "put", "color", "red", "--if-revision", 0, status=1)
    revision = group.raftctl("kv", "put", "color", "green", "--if-revision", blue["revision"])["revision"]
    green = {**blue, "value": "green", "revision": revision}
    assert group.raftctl("kv", "get", "col", "--prefix")["items"] == [green]
    assert next_value(watch) == green

    revision = group.raftctl("kv", "delete", "color")["revision"]
    change = next_value(watch)
    assert (change["deleted"], change["revision"]) == (True, revision)
    assert "error" in group.raftctl("kv", "get", "color", status=1)

    addresses = ",".join(group.client_addresses.values())
    token = next_value(Process(cluster, "holder", sys.executable, "-c", HOLD_LOCK, addresses, talks=True))
    holder = group.raftctl("holder", "primary")
    assert (holder["token"], holder["value"], holder["client"], holder["ttl_ms"]) == (token, "me", "new", 120_000)
    assert group.raftctl("unlock", "primary", "--token", token, "--now")["token"] == token
    assert group.raftctl("kv", "get", "primary", "--prefix")["items"] == []


def test_maintenance(cluster: Cluster, pairing: str) -> None:
    group = start(cluster, pairing)
    revision = group.raftctl("kv", "get", "color")["revision"]
    group.check_consistency()
    for number, address in group.peers.items():
        snapshot = group.raftctl("snapshot", "--address", address)
        assert snapshot["server"] == number and snapshot["revision"] >= revision
        assert group.status_of(number)["group"]["snapshot_index"] > 0

    committed = group.status_of(1)["group"]["commit_index"]
    assert group.raftctl("reset-time")["index"] > committed
    assert "error" in group.raftctl("abandon-group", 1, status=1), "the group has finished its bootstrap"

    # While a server has the previous build, the format stays as it is.
    newest = [group.status_of(number)["group"]["newest_format"] for number in group.peers]
    upgrade = group.raftctl("upgrade", status=None)
    assert upgrade.get("format") == newest[0] or len(set(newest)) > 1
    until(lambda: group.wait_until_healthy()["versions"]["format"] == min(newest), "the newest common format")

    stopped = group.raftctl("stop-group", "--address", group.peers[3])
    assert (stopped["group"], stopped["server"]) == (1, 3)
    until(lambda: problems(group) == [("group-not-started", 3)], "the stopped group to be reported")

    assert group.raftctl("delete-group", 1, "--i-accept-that-its-data-is-lost")["group"] == 1
    until(lambda: problems(group) == [("group-deleted", None)], "the deleted group to be reported")


def test_backup_is_restored_by_the_current_build(cluster: Cluster, pairing: str) -> None:
    # A backup needs a raftctl that supports the group's format, so these servers have only just been upgraded.
    is_upgraded = pairing == "previous-with-current-servers"
    group = start(cluster, "previous-with-mixed-servers" if is_upgraded else pairing, is_named=True, has_secrets=True)
    if is_upgraded:
        group.servers[1].kill()
        group.start(1, NEW)
        group.wait_until_healthy()

    key = group.raftctl("kv", "get", "color")
    backup = group.raftctl("backup", "backup")
    assert [(saved["group"], saved["revision"] >= key["revision"]) for saved in backup["groups"]] == [(1, True)]
    assert group.raftctl("verify", "backup")["backups"][0]["bytes"] == (cluster.directory / "backup").stat().st_size

    group.restore("backup", NEW)
    group.start_all([NEW] * 3)
    assert group.raftctl("kv", "get", "color") == key
