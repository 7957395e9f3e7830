"""The options and the HTTP endpoints of `python -m raft_engine serve`, and the lineage that clients see."""

from __future__ import annotations

import http.client
import shutil
import signal
import sys

import pytest
import raft_engine
from cluster import SECONDS, Process, until
from raft_engine import _serve

from .test_clients import connect, open_member, recover
from .test_exceptions import Faulty


def serve(cluster, name: str, *arguments: object) -> Process:
    (cluster.directory / "app.py").write_text(
        f"import sys\nsys.path[:0] = {sys.path!r}\nfrom {Faulty.__module__} import Faulty\n"
    )
    command = [sys.executable, "-m", "raft_engine", "serve", "app:Faulty", "--set", "segment_bytes=1048576"]
    return Process(cluster, name, *command, "--data-dir", f"faulty-{name}", *arguments, talks=True)


def get(address: str, path: str) -> tuple[int, str]:
    connection = http.client.HTTPConnection(address, timeout=SECONDS)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def test_a_named_server_can_be_configured_with_options_or_settings(cluster):
    address, port = cluster.address(), cluster.address()
    settings = ["--set", "name=a", "--set", f"initial_members=a={address}"]
    ways = [["--name", "a", "--initial-members", f"a={address}"], [*settings, "--id", "0"]]
    ways += [[*settings, "--set", "id=auto", "--listen", address]]

    with raft_engine.connect(Faulty, [port]) as shop:
        for arguments in ways:
            member = serve(cluster, "a", "--client-listen", port, *arguments)
            assert member.line() == f"member a of faulty is listening for clients on {port}"
            shop.deliver(timeout=SECONDS)
            assert member.end(signal.SIGTERM) == 0

    assert raft_engine.testing.replay(cluster.directory / "faulty-a", Faulty).left == len(ways)


def test_the_http_endpoints_report_readiness_and_metrics(cluster):
    members, port, monitor = ",".join(cluster.addresses(2).values()), cluster.address(), cluster.address()
    first = serve(cluster, "1", "--members", members, "--client-listen", port, "--http-listen", monitor)
    first.line()
    assert [get(monitor, path)[0] for path in ("/live", "/ready", "/metrics", "/")] == [200, 503, 200, 404]

    serve(cluster, "2", "--members", members, "--id", 2, "--client-listen", cluster.address())
    until(lambda: get(monitor, "/ready") == (200, "ready\n"), "readiness")
    with raft_engine.connect(Faulty, [port]) as shop:
        shop.schedule(timeout=SECONDS)
    until(lambda: 'raft_timer_failures_total{group="1"} 2\n' in get(monitor, "/metrics")[1], "the failed timers")
    assert get(monitor, "/metrics")[1].count("# TYPE raft_") > 10
    assert first.end(signal.SIGTERM) == 0


def test_a_member_that_cannot_use_its_data_prints_the_reason_and_fails(cluster):
    common = ["--members", cluster.address(), "--client-listen", port := cluster.address()]
    member = serve(cluster, "1", *common)
    with raft_engine.connect(Faulty, [port]) as shop:
        shop.deliver(timeout=SECONDS)
    assert member.end(signal.SIGTERM) == 0

    (cluster.directory / "other.py").write_text("import raft_engine\nclass Faulty(raft_engine.Replicated): n: int = 0")
    command = [sys.executable, "-m", "raft_engine", "serve", "other:Faulty", "--data-dir", "faulty-1"]
    member = Process(cluster, "2", *command, *common)
    assert member.wait(SECONDS) == 1
    assert member.log().splitlines()[-1].startswith("error: this release of Faulty adds `n` and omits")


def test_an_unusable_http_address_is_explained(cluster):
    member = serve(cluster, "1", "--http-listen", "9100")
    assert member.wait(SECONDS) == 1
    assert "must be HOST:PORT" in member.log()


def test_the_data_directory_is_required_and_a_renamed_class_leads_back_to_it(cluster):
    def start(name: str, kind: str, *arguments: str) -> Process:
        return Process(
            cluster, name, sys.executable, "-m", "raft_engine", "serve", f"app:{kind}", *common, *arguments, talks=True
        )

    common = ["--members", cluster.address(), "--client-listen", port := cluster.address()]
    member = serve(cluster, "1", *common)
    with raft_engine.connect(Faulty, [port]) as shop:
        shop.deliver(timeout=SECONDS)
    assert member.end(signal.SIGTERM) == 0
    with (cluster.directory / "app.py").open("a") as file:
        file.write("class Renamed(Faulty): ...\n")

    directory = cluster.directory.resolve() / "faulty-1"
    for name, arguments, advice in (
        ("same", ["Faulty"], f"pass --data-dir {directory}"),
        ("renamed", ["Renamed"], f"may be {directory}"),
        ("other-cluster", ["Renamed", "--data-dir", "faulty-1"], "pass --cluster faulty"),
    ):
        member = start(name, *arguments)
        assert member.wait(SECONDS) == 1 and advice in member.log(), member.log()
    assert not (cluster.directory / "renamed-1").exists()

    member = start("advised", "Renamed", "--data-dir", "faulty-1", "--cluster", "faulty")
    member.line()
    assert member.end(signal.SIGTERM) == 0
    assert raft_engine.testing.replay(directory, Faulty).left == 1


@pytest.mark.parametrize(
    ("words", "port"),
    [
        ("", "127.0.0.1:7201"),
        ("--secret-file s", None),
        ("--set secret=s", None),
        ("--set tls_key=k", None),
        ("--secret-file s --client-secret-file c", "127.0.0.1:7201"),
        ("--secret-file s --set client_tls_key=k", "127.0.0.1:7201"),
        ("--secret-file s --client-secret-file c --client-listen 127.0.0.1:9", "127.0.0.1:9"),
    ],
)
def test_the_default_client_port_is_never_less_protected_than_the_peer_port(words, port):
    options = _serve._parser().parse_args(["app:Faulty", "--data-dir", "data", *words.split()])
    assert _serve._config(options, Faulty).settings.get("client_listen") == port


def test_a_member_with_only_a_secret_runs_without_a_client_port(cluster):
    (secret := cluster.directory / "secret").touch(0o600)
    secret.write_text(raft_engine.generate_secret())
    member = serve(cluster, "1", "--members", cluster.address(), "--secret-file", secret)
    assert "without a client port" in member.line()
    assert member.end(signal.SIGTERM) == 0


def test_members_and_clients_see_the_lineage_change(cluster):
    port = cluster.address()
    member = open_member(cluster, Faulty, port)
    client = connect(cluster, member, Faulty)
    client.deliver(timeout=SECONDS)
    before = client.lineage
    assert before is not None and member.lineage == before and Faulty().lineage is None

    member.close()
    recover(cluster.directory / "1")
    member = open_member(cluster, Faulty, port)
    client.changes(timeout=SECONDS)
    assert client.lineage == member.lineage != before

    member.close()
    shutil.rmtree(cluster.directory / "1")
    open_member(cluster, Faulty, port)
    with pytest.raises(raft_engine.AuthError, match="created separately"):
        client.changes(timeout=SECONDS)
