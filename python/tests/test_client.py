"""Tests non-member clients of a byte-level state machine."""

from __future__ import annotations

import asyncio
import gc
import re
import runpy
import signal
import socket
import ssl
import threading
import time
from pathlib import Path

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import Client, Rejected, Wait
from support import Journal, Replicas, find_leader, in_child, open_leader, started

SECRET = raft_engine.generate_secret()
PLAIN_CLIENT = Path(__file__).parents[2] / "examples" / "plain_client.py"
PORT = {"client_listen": "127.0.0.1:0"}
SECRETS = {"secret": raft_engine.generate_secret(), "client_secret": SECRET}


class Guarded(Journal):
    """Keeps commands that would make `apply` fail out of the log. A query waits until its bytes have been applied."""

    def __init__(self):
        super().__init__()
        self.clients, self.asked = [], []

    def validate(self, client, data):
        if data == b"fail":
            raise Rejected(f"not for {client}", 7)
        if data == b"defect":
            raise KeyError("in the check")

    def apply(self, commands):
        for command in commands:
            self.clients.append(command.client)
            self.wake(command.data)
        return super().apply(commands)

    def query(self, request):
        assert request.revision > request.waited_through or request not in self.applied
        self.asked.append(bytes(request))
        return (request.client or "member").encode() if request in self.applied else Wait(request)


def connect(cluster, *nodes, **settings) -> Client:
    return cluster.enter_context(Client("test", [node.server.status().client_listen for node in nodes], settings))


def credentials(cluster, name, **arguments):
    file = cluster.directory / f"{name}.pem"
    file.touch(0o600)
    file.write_text(raft_engine.issue_credentials("test", SECRET, name, **arguments))
    return str(file)


def test_commands_are_applied_once_and_in_order_while_leaders_die(cluster):
    replicas = Replicas(cluster, **PORT)
    replicas.leader()
    client, commands = connect(cluster, *replicas.nodes.values()), [b"%d" % number for number in range(3000)]
    futures = []
    for part in range(3):
        futures += [client.propose_submit(data, SECONDS) for data in commands[part * 1000 :][:1000]]
        futures[-990].result(SECONDS)
        leader = find_leader(replicas.nodes)
        replicas.nodes[leader].close()
        replicas.start(leader)
    assert [future.result(SECONDS).result for future in futures] == [b"%d" % count for count in range(1, 3001)]
    until(lambda: all(machine.applied == commands for machine in replicas.machines.values()), "all replicas to agree")


def test_a_client_written_from_the_protocol_documentation_works(cluster):
    plain, replicas = runpy.run_path(str(PLAIN_CLIENT)), Replicas(cluster, Guarded, **PORT)
    client = plain["Client"]("test", [replicas.leader().server.status().client_listen], "plain")
    cluster.callback(client.close)
    with pytest.raises(plain["Rejected"], match="not for plain"):
        client.propose(b"fail", SECONDS)
    proposing = started(lambda: [client.propose(b"%d" % number, SECONDS) for number in range(1, 301)])
    until(lambda: len(replicas.machines[1].applied) > 20, "the client to propose")
    replicas.nodes[find_leader(replicas.nodes)].close()
    assert proposing.result(SECONDS) == [b"%d" % number for number in range(1, 301)]
    assert client.query(b"300", SECONDS, wait=True) == b"plain"


def test_the_plain_client_closes_its_session(cluster):
    plain, node = runpy.run_path(str(PLAIN_CLIENT)), open_leader(cluster, Guarded(), **PORT)
    client = plain["Client"]("test", [node.server.status().client_listen], "plain")
    client.propose(b"1", SECONDS)

    before = node.propose(b"2", timeout=SECONDS).revision
    client.close()
    assert node.propose(b"3", timeout=SECONDS).revision == before + 2, "closing a session takes a revision"


def test_the_plain_client_reports_a_deleted_group(cluster):
    plain, node = runpy.run_path(str(PLAIN_CLIENT)), open_leader(cluster, Guarded(), **PORT)
    client = plain["Client"]("test", [node.server.status().client_listen], "plain")
    cluster.callback(client.close)
    node.delete(timeout=SECONDS)

    def error_message():
        with pytest.raises(plain["NotApplied"]) as caught:
            client.query(b"", timeout=0.2)
        return str(caught.value)

    until(lambda: "the group was deleted" in error_message(), "the client to report the deletion")


def test_credentials_work_with_openssl(cluster):
    host, port = open_leader(cluster, Guarded(), **SECRETS, **PORT).server.status().client_listen.split(":")
    file, context = credentials(cluster, "web"), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    context.load_verify_locations(file)
    context.load_cert_chain(file)
    context.set_alpn_protocols(["libraft"])
    client = runpy.run_path(str(PLAIN_CLIENT))["Client"]("test", [f"{host}:{port}"], "web")
    with context.wrap_socket(socket.create_connection((host, int(port)), SECONDS)) as connection:
        assert connection.getpeercert()["subjectAltName"] == (("URI", "raft://test/1"),)
        connection.sendall(b"RAFT" + len(client._hello).to_bytes(4, "little") + client._hello)
        assert connection.makefile("rb").read(8)[4:] == bytes(4), "the greeting must report success"


def test_validate_keeps_commands_out_of_the_log(cluster):
    machine = Guarded()
    client = connect(cluster, open_leader(cluster, machine, **PORT), name="web")
    first, rejected, failed, last = client.propose_many([b"a", b"fail", b"defect", b"b"], SECONDS)
    assert (rejected.reason, rejected.rejection_code, rejected.is_applied) == ("not for web", 7, False)
    assert isinstance(failed, raft_engine.StateMachineError) and "in the check" in str(failed)
    assert (first.result, last.result, machine.clients) == (b"1", b"2", ["web", "web"])


def test_restricted_credentials_are_enforced_and_their_expiry_is_reported(cluster, caplog):
    leader = open_leader(cluster, Guarded(), **SECRETS, **PORT)
    web = connect(cluster, leader, credentials_file=credentials(cluster, "web", groups=[1], valid_for=3600))
    web.propose(b"a", SECONDS)
    assert web.credentials_expiry is not None
    assert "credentials expire" not in caplog.text

    other = connect(cluster, leader, credentials_file=credentials(cluster, "other", groups=[2]))
    assert other.credentials_expiry is None
    with pytest.raises(raft_engine.AuthError, match="do not cover group 1"):
        other.propose(b"b", SECONDS)

    brief = connect(cluster, leader, credentials_file=credentials(cluster, "brief", valid_for=1))
    until(lambda: brief.propose_submit(b"a", SECONDS).exception(), "the credentials to expire")
    until(lambda: "this client's credentials" in caplog.text, "the warning")

    for wrong in [{"groups": []}, {"valid_for": 0}, {"valid_for": -1}]:
        with pytest.raises(raft_engine.ConfigError):
            credentials(cluster, "web", **wrong)


def test_credentials_determine_name_and_permissions(cluster):
    node = open_leader(cluster, Guarded(), **SECRETS, **PORT)
    writer = connect(cluster, node, credentials_file=credentials(cluster, "web"))
    reader = connect(cluster, node, credentials_file=credentials(cluster, "report", read_only=True))
    writer.propose(b"a", SECONDS)
    assert [each.query(b"a", timeout=SECONDS) for each in (writer, reader, node)] == [b"web", b"report", b"member"]
    assert reader.lineage == writer.lineage is not None

    for rejected in (
        reader,
        connect(cluster, node),
        connect(cluster, node, credentials_file=credentials(cluster, "web"), name="boss"),
    ):
        with pytest.raises(raft_engine.AuthError):
            rejected.propose(b"b", SECONDS)


def test_a_change_wakes_only_the_affected_queries(cluster):
    machine = Guarded()
    node = open_leader(cluster, machine, **PORT)
    client = connect(cluster, node, name="web")
    waits = [client.wait_submit(b"a", timeout=SECONDS), node.wait_submit(b"a", timeout=SECONDS)]
    other = client.wait_submit(b"b")
    until(lambda: len(machine.asked) == 3, "all queries to wait")

    client.propose(b"a", SECONDS)
    assert [wait.result(SECONDS) for wait in waits] == [b"web", b"member"]
    assert machine.asked.count(b"b") == 1

    for call in (lambda: client.query(b"c", timeout=SECONDS), lambda: client.wait(b"c", timeout=0.05)):
        with pytest.raises(raft_engine.AbortedError):
            call()

    client.close()
    assert isinstance(other.exception(SECONDS), raft_engine.ClosedError)


async def test_a_canceled_wait_is_removed_from_the_member(cluster):
    machine = Guarded()
    node = open_leader(cluster, machine, **PORT)
    client = connect(cluster, node).aio
    wait = asyncio.ensure_future(client.wait(b"a"))
    await asyncio.to_thread(until, lambda: machine.asked, "the query to wait")
    wait.cancel()
    await asyncio.to_thread(until, lambda: 'raft_client_bytes{server="1"} 0\n' in node.server.metrics(), "the cleanup")
    assert (await client.propose(b"a", SECONDS)).result == b"1" and machine.asked == [b"a"]


def test_a_signal_cancels_a_blocking_call_and_its_handler_can_use_the_client(cluster):
    machine = Guarded()
    node = open_leader(cluster, machine, **PORT)
    client = connect(cluster, node)

    def handle(*_):
        client.propose(b"from the handler", SECONDS)
        raise KeyboardInterrupt

    def interrupt():
        until(lambda: machine.asked, "the query to wait")
        signal.raise_signal(signal.SIGUSR1)

    cluster.callback(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, handle))
    started(interrupt)
    with pytest.raises(KeyboardInterrupt):
        client.wait(b"a")

    until(lambda: 'raft_client_bytes{server="1"} 0\n' in node.server.metrics(), "the cleanup")
    client.propose(b"a", SECONDS)
    assert (machine.applied, machine.asked) == ([b"from the handler", b"a"], [b"a"])


async def test_batched_calls_keep_their_order_and_their_own_errors(cluster):
    machine = Guarded()
    client = connect(cluster, open_leader(cluster, machine, **PORT))
    commands = [b"%d" % number for number in range(300)]
    calls = [asyncio.ensure_future(client.aio.propose(data, SECONDS)) for data in [*commands, b"fail", "not bytes"]]
    calls.append(asyncio.ensure_future(client.aio.propose(b"deferred", SECONDS)))
    await asyncio.sleep(0)  # Each task has made its call.
    client.propose(b"blocking", SECONDS)

    *_, rejected, invalid, _ = await asyncio.gather(*calls, return_exceptions=True)
    assert isinstance(rejected, Rejected) and isinstance(invalid, TypeError)
    assert machine.applied == [*commands, b"deferred", b"blocking"]
    assert len(set(await asyncio.gather(*(client.aio.query(data, timeout=SECONDS) for data in commands)))) == 1


def test_a_member_rejects_a_command_that_cannot_finish_in_time(cluster):
    class Slow(raft_engine.StateMachine):
        is_slow = True

        def apply_command(self, command):
            time.sleep(0.005 if self.is_slow else 0)

    machine = Slow()
    node = open_leader(cluster, machine, **PORT)
    client, backlog = connect(cluster, node), []
    client.propose(b"first", SECONDS)

    def is_overloaded():
        backlog.extend(node.propose_many_submit([b"patient"] * 50))
        node.propose_submit(b"hasty", timeout=0.1)
        return re.search(r"^raft_proposals_overloaded_total\S* [1-9]", node.server.metrics(), re.MULTILINE)

    until(is_overloaded, "a rejection")
    backlog.extend(node.propose_many_submit([b"patient"] * 10_000))
    with pytest.raises(raft_engine.OverloadedError, match="within the timeout"):
        client.propose(b"hasty", timeout=0.1)

    machine.is_slow = False
    assert all(future.exception(SECONDS) is None for future in backlog)
    client.propose(b"last", SECONDS)


def test_a_forked_child_reconnects(cluster):
    machine = Guarded()
    client = connect(cluster, open_leader(cluster, machine, **PORT))
    client.propose(b"before", SECONDS)
    wait = started(lambda: client.wait(b"grandchild", timeout=SECONDS))

    def child():
        client.propose(b"child", SECONDS)
        in_child(lambda: client.propose(b"grandchild", SECONDS))
        client.close()

    in_child(child)
    client.propose(b"after", SECONDS)
    assert wait.result(SECONDS) and machine.applied == [b"before", b"child", b"grandchild", b"after"]


def test_without_members_nothing_is_applied(cluster):
    with Client("test", [cluster.address()]) as client, pytest.raises(raft_engine.UnavailableError, match="127.0.0.1"):
        client.propose(b"a", timeout=0.2)
    for arguments, error in [
        (["127.0.0.1:1"], TypeError),
        ([[]], raft_engine.ConfigError),
        ([["a:1"], {"secret": SECRET}], raft_engine.ConfigError),
    ]:
        with pytest.raises(error):
            Client("test", *arguments)


def test_a_dropped_client_stops_its_thread(cluster):
    Client("test", [cluster.address()])
    gc.collect()
    until(lambda: all(thread.name != "raft-client" for thread in threading.enumerate()), "the thread to exit")


async def test_a_client_is_an_async_context_manager(cluster):
    node = open_leader(cluster, client_listen="127.0.0.1:0")
    async with raft_engine.Client("test", [node.server.status().client_listen]) as client:
        assert (await client.aio.propose(b"a", SECONDS)).result == b"1"
    with pytest.raises(raft_engine.ClosedError):
        client.propose(b"b", SECONDS)
