"""Text from a caller cannot stop a group, forge log lines or reach a terminal as an escape sequence."""

from __future__ import annotations

import contextlib
import http.client
import io
import logging
import signal
import sys
from unittest import mock

import pytest
import raft_engine
from cluster import SECONDS, Process, until
from raft_engine._monitor import Monitor
from support import Journal, open_leader

HOSTILE = "\x1b[2J\x9b\u202e\r\nforged\u2028forged"


def assert_escaped(output: str) -> None:
    assert r"\x1b[2J\x9b\u202e\r" in output and "forged" in output
    for line in output.split("\n"):
        assert line.isprintable() and not line.lstrip(" |").startswith("forged"), output


class Shop(raft_engine.Replicated):
    @raft_engine.command
    def buy(self, sku: str) -> None:
        raise ValueError(sku)

    @raft_engine.command
    def buy_later(self, sku: str) -> None:
        self.after(0, self.buy, sku)

    @raft_engine.command
    def wrap(self, sku: str) -> None:
        cause = SyntaxError(sku, (sku, 1, 1, sku))
        cause.add_note(sku)
        raise RuntimeError("wrapped") from ExceptionGroup(sku, [cause, OSError(sku)])

    @raft_engine.command
    def exhaust(self, sku: str) -> None:
        logging.getLogger("shop").warning("out of %s", sku)
        raise MemoryError(sku)

    @raft_engine.query
    def price(self, sku: str) -> int:
        raise ValueError(sku)


@pytest.mark.parametrize("method", ["buy", "buy_later", "wrap", "price"])
def test_the_traceback_of_a_replicated_object_is_escaped(cluster, caplog, method):
    config = raft_engine.Config("shop", 1, cluster.directory / "1", cluster.addresses(1))
    with raft_engine.open(Shop, config) as shop:
        with contextlib.suppress(raft_engine.ApplicationError):
            getattr(shop, method)(HOSTILE, timeout=SECONDS)
        until(lambda: "Traceback" in caplog.text, "the traceback")
    assert_escaped(caplog.text)


def test_the_failure_of_a_state_machine_is_escaped(cluster, caplog):
    class Failing(raft_engine.StateMachine):
        def apply_command(self, command):
            raise ValueError(command.data.decode() + "\ud83d")

    with open_leader(cluster, Failing()) as node:
        with pytest.raises(raft_engine.StoppedWhilePendingError):
            node.propose(HOSTILE.encode(), timeout=SECONDS)
        assert_escaped(until(lambda: node.status().stopped, "the group to stop"))
        until(lambda: "Traceback" in caplog.text, "the failure to be logged")
    assert_escaped(caplog.text)


def test_an_ignored_exception_is_escaped(cluster):
    class Failing(Journal):
        def event(self, event):
            raise ValueError(HOSTILE)

    with mock.patch("sys.unraisablehook", sys.__unraisablehook__), contextlib.redirect_stderr(io.StringIO()) as output:
        open_leader(cluster, Failing()).close()
    assert_escaped(output.getvalue())


def test_the_failure_of_an_http_request_is_escaped():
    with (
        mock.patch.object(Monitor, "respond", side_effect=ValueError(HOSTILE)),
        mock.patch("sys.unraisablehook", sys.__unraisablehook__),
        contextlib.redirect_stderr(io.StringIO()) as output,
        Monitor("127.0.0.1:0").running() as monitor,
        contextlib.closing(http.client.HTTPConnection(*monitor.server_address, timeout=SECONDS)) as connection,
    ):
        connection.request("GET", "/metrics")
        with pytest.raises(ConnectionError):
            connection.getresponse()
    assert_escaped(output.getvalue())


def test_the_output_of_serve_is_escaped(cluster):
    (cluster.directory / "app.py").write_text(f"import sys\nsys.path[:0] = {sys.path!r}\nfrom {__name__} import Shop\n")
    port = cluster.address()
    arguments = ["app:Shop", "--data-dir", "data", "--members", cluster.address(), "--client-listen", port]
    member = Process(cluster, "member", sys.executable, "-m", "raft_engine", "serve", *arguments)
    with raft_engine.connect(Shop, [port]) as shop:
        with pytest.raises(MemoryError):
            shop.exhaust(HOSTILE, timeout=SECONDS)
    assert member.end(signal.SIGTERM) == 0
    assert "out of" in member.log() and "MemoryError" in member.log()
    assert_escaped(member.log())


@pytest.mark.parametrize("method", ["apply_command", "validate", "query"])
def test_a_rejection_with_a_lone_surrogate_reaches_the_caller(cluster, method):
    def reject(self, *arguments):
        raise raft_engine.Rejected("no user \ud83d")

    machine = type("Rejecting", (raft_engine.StateMachine,), {"apply_command": lambda *_: None, method: reject})()
    node = open_leader(cluster, machine, client_listen="127.0.0.1:0")
    with raft_engine.Client("test", [node.server.status().client_listen]) as client:
        call, error = (
            (client.query, raft_engine.RequestError) if method == "query" else (client.propose, raft_engine.Rejected)
        )
        with pytest.raises(error, match=r"no user \\ud83d$"):
            call(b"", timeout=SECONDS)
    assert node.status().stopped is None
