"""The HTTP endpoints of `python -m raft_engine serve`, for Prometheus and for an orchestrator's probes."""

from __future__ import annotations

import contextlib
import http.server
import socket
import socketserver
import sys
import threading
from collections.abc import Callable, Iterator
from http import HTTPStatus
from typing import Any

from . import _native
from ._log import report_unraisable
from .errors import ConfigError, OpenError, RaftError
from .server import Node

_READY_SECONDS = 1.0
_MAX_CONNECTIONS = 32


class Monitor(socketserver.ThreadingTCPServer):
    """Serves `/live`, `/ready` and `/metrics`.

    Attributes:
        node: The member to report on, or None while it is starting.
        application_metrics: Returns metrics to add to those of the engine.
    """

    allow_reuse_address = True
    daemon_threads = True

    def __init__(self, address: str) -> None:
        self.node: Node | None = None
        self.application_metrics: Callable[[], str] = lambda: ""
        self._connections: set[Any] = set()

        try:
            host, port = _native.parse_listen_address(address)
        except ValueError as form:
            raise ConfigError(f"the HTTP address must be {form}, but got {address!r}") from None
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            super().__init__((host, port), _Handler)
        except OSError as error:
            raise OpenError(f"cannot listen for HTTP requests on {address}: {error}") from None

    @contextlib.contextmanager
    def running(self) -> Iterator[Monitor]:
        """Serve requests for the duration of the block."""
        with self:
            threading.Thread(target=self.serve_forever, args=(0.1,), name="raft-http", daemon=True).start()
            try:
                yield self
            finally:
                self.shutdown()

    def respond(self, path: str) -> tuple[HTTPStatus, str]:
        """Return the status and body of the response to a request."""
        if path == "/live":
            return HTTPStatus.OK, "live\n"
        if path not in ("/ready", "/metrics"):
            return HTTPStatus.NOT_FOUND, "not found: use /live, /ready or /metrics\n"
        if self.node is None:
            return HTTPStatus.SERVICE_UNAVAILABLE, "the server is starting\n"

        try:
            if path == "/metrics":
                return HTTPStatus.OK, self.node.server.metrics() + self.application_metrics()
            # A linearizable read succeeds only once this server can vote and has caught up.
            self.node.read_barrier(timeout=_READY_SECONDS)
            return HTTPStatus.OK, "ready\n"
        except RaftError as error:
            return HTTPStatus.SERVICE_UNAVAILABLE, f"{error}\n"

    def verify_request(self, request: Any, client_address: Any) -> bool:
        """Limit the number of connections, because each one occupies a thread."""
        self._connections.add(request)
        return len(self._connections) <= _MAX_CONNECTIONS

    def close_request(self, request: Any) -> None:
        self._connections.discard(request)
        super().close_request(request)

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Report an error, unless the client has merely disconnected."""
        error = sys.exc_info()[1]
        if error is not None and not isinstance(error, OSError):
            report_unraisable(error, self)


class _Handler(http.server.BaseHTTPRequestHandler):
    server: Monitor
    timeout = 5

    def do_GET(self) -> None:
        status, text = self.server.respond(self.path.partition("?")[0])
        body = text.encode()

        self.send_response(status)
        self.send_header("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        """Do not log requests, because probes arrive every few seconds."""
