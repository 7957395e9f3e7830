"""Tests the package's command-line tools and `Operator`. `raftctl` itself is tested in raftctl/tests."""

from __future__ import annotations

import json
import re
import signal
import socket
import subprocess
import sys

import pytest
import raft_engine
from cluster import SECONDS, Process
from raft_engine.operator import Operator
from support import open_node

RAFTCTL = [sys.executable, "-W", "error", "-m", "raft_engine"]


def serve(cluster) -> tuple[str, str]:
    """Start a single-server group. Return its address and the path of its secret file."""
    secret = str(cluster.directory / "secret")
    subprocess.run([*RAFTCTL, "secret", secret], check=True, timeout=SECONDS)
    address = cluster.address()
    open_node(cluster, members=[raft_engine.Member(1, address)], secret_file=secret).propose(b"a", SECONDS)
    return address, secret


def test_the_package_has_raftctl(cluster):
    address, secret = serve(cluster)
    words = ["watch", "--json", "--address", address, "--cluster", "test", "--secret-file", secret]
    watch = Process(cluster, "watch", *RAFTCTL, *words, "--timeout", 30, talks=True)
    assert json.loads(watch.line())["leader"] == 1
    watch.send_signal(signal.SIGINT)
    assert watch.wait(SECONDS) == -signal.SIGINT
    wrong = subprocess.run([*RAFTCTL, "nonsense"], capture_output=True, text=True, timeout=SECONDS, check=False)
    assert (wrong.returncode, "Usage: raftctl" in wrong.stderr) == (2, True)


class Shop(raft_engine.Replicated):
    stock: raft_engine.Dict[str, int]

    @raft_engine.command
    def deliver(self, sku: str, count: int) -> None:
        self.stock[sku] = count

    @raft_engine.command
    def clear(self) -> None:
        self.stock.clear()


def test_a_mistaken_clear_is_found_and_undone(cluster):
    directory = str(cluster.directory / "shop")
    config = raft_engine.Config(cluster="test", id=1, data_dir=directory, members={1: cluster.address()})
    with raft_engine.open(Shop, config) as shop:
        shop.deliver("apples", 3, timeout=SECONDS)
        shop.clear(timeout=SECONDS)
    with raft_engine.open(Shop, config) as shop:
        shop.deliver("pears", 1, timeout=SECONDS)

    log = subprocess.check_output([*RAFTCTL, "log", directory, "--decode", "python", "--json"], timeout=SECONDS)
    revisions = {record["decoded"]: record["revision"] for record in map(json.loads, log.splitlines())}
    assert 'deliver("apples", 3)' in revisions

    before = ["--before", str(revisions["clear()"]), "--i-accept-that-data-may-be-lost"]
    subprocess.run([*RAFTCTL, "recover", directory, *before], check=True, timeout=SECONDS)
    with raft_engine.open(Shop, config) as shop:
        shop.read_barrier(SECONDS)
        assert dict(shop.stock) == {"apples": 3}


def test_an_operator_inspects_and_changes_a_group(cluster):
    address, secret = serve(cluster)
    operator = Operator(address, cluster="test", settings={"secret_file": secret}, timeout=SECONDS)
    assert [group.id for group in operator.server_status().groups] == [1]
    assert operator.snapshot() == operator.group_status().applied_revision

    operator.change_members([raft_engine.SetPriority(1, 7)])
    assert [member.priority for member in operator.group_status().members] == [7]
    for given, shown in ((-1, -1), (0, 1)):
        operator.change_members([raft_engine.SetPriority(1, given)])
        assert [member.priority for member in operator.group_status().members] == [shown]

    with pytest.raises(raft_engine.InvalidRequestError):
        operator.transfer_leadership(2)
    with pytest.raises(raft_engine.InvalidRequestError):
        operator.group_status(77)
    with pytest.raises(raft_engine.UnreachableError):
        Operator(address, cluster="test", timeout=5)


def test_an_operator_checks_cancels_and_deletes(cluster):
    address, secret = serve(cluster)
    operator = Operator(address, cluster="test", settings={"secret_file": secret}, timeout=SECONDS)
    assert operator.check_consistency().result == raft_engine.CheckResult.UNDECIDED
    for cancel in (operator.cancel_change, operator.cancel_transfer):
        with pytest.raises(raft_engine.InvalidRequestError):
            cancel()

    operator.delete_group(1)
    with pytest.raises(raft_engine.NotAppliedError, match="deleted"):
        operator.snapshot()
    with pytest.raises(raft_engine.ConfigError, match="valid settings are"):
        Operator(address, cluster="test", settings={"secret_path": secret})


@pytest.mark.parametrize(
    ("words", "advice"),
    [
        ("no_such_module:Shop --id 1", "No module named"),
        ("shop:Shop --id one", "expected a number or auto"),
        ("shop:Shop --id 1 --set max_sessions", "expected NAME=VALUE"),
        ("shop:Shop --id 1 --set max_sessions=many", "max_sessions must be a number"),
        ("shop:Shop --id 1 --http-listen {used}", "cannot listen for HTTP requests"),
    ],
)
def test_serve_explains_invalid_arguments(cluster, words, advice):
    (cluster.directory / "shop.py").write_text("import raft_engine\nclass Shop(raft_engine.Replicated): ...\n")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        words = words.format(used=f"127.0.0.1:{listener.getsockname()[1]}").split()
        command = [
            *RAFTCTL,
            "serve",
            *words,
            "--cluster",
            "test",
            "--data-dir",
            "data",
            "--members",
            f"1={cluster.address()}",
        ]
        ended = subprocess.run(command, cwd=cluster.directory, capture_output=True, text=True, timeout=SECONDS)
    assert ended.returncode != 0 and advice in ended.stderr and "Traceback" not in ended.stderr, ended.stderr


def test_the_demo_survives_the_death_of_the_leader():
    lines = "set color blue\nget color\nkill\nget color\nset color red\nstart\nlist\nkill 1 2 3\nlist\nhm\nquit\n"
    done = subprocess.run(
        [sys.executable, "-W", "error", "-m", "raft_engine.demo"],
        input=lines,
        capture_output=True,
        text=True,
        timeout=SECONDS,
        check=False,
    )

    assert (done.returncode, done.stderr) == (0, "")
    answers = [line.removeprefix("> ") for line in done.stdout.splitlines() if line.startswith("> ")]
    assert re.search(
        r'^ok .*\n"blue" .*\nkilled \d\n"blue" .*\nok, replaced "blue" .*\nstarted \d\n'
        r'{"color": "red"}.*\nkilled 1 2 3\nall servers',
        "\n".join(answers),
    )
