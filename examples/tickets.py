"""Sell theater seats from three replicated servers. A seat is never sold twice, and a sale is never lost.

Start three members, each with its own ID, directory and client address, and with the peer addresses of all three:

    python -m raft_engine serve tickets:Theater --id 1 --client-listen 127.0.0.1:7201 \\
        --data-dir theater-1 --members 127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103

The web application is a client of the group, so it can run in any number of processes under any WSGI server:

    gunicorn --workers 4 'tickets:application("127.0.0.1:7201", "127.0.0.1:7202")'
    python tickets.py 8000 127.0.0.1:7201 127.0.0.1:7202

A customer who does not receive a response can safely retry:

    curl -X PUT -d Ada localhost:8000/seats/A1       sells A1 to Ada, and succeeds again if she retries
    curl -X PUT -d Bob localhost:8000/seats/A1       409: A1 is taken
    curl -X DELETE -d Ada localhost:8000/seats/A1    returns Ada's seat
    curl localhost:8000/seats                        lists the sold seats and their owners
"""

import json
import sys
from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIServer, make_server

import raft_engine
from raft_engine import Dict, Rejected, Replicated, command, query

TIMEOUT_SECONDS = 5


class Theater(Replicated):
    """The replicated state. The leader runs each command, and every server stores its writes."""

    seats: Dict[str, str]  # Maps each sold seat to its owner.

    @command
    def buy(self, seat: str, name: str) -> None:
        if seat in self.seats and self.seats[seat] != name:
            raise Rejected(f"{seat} is taken")
        self.seats[seat] = name

    @command
    def release(self, seat: str, name: str) -> None:
        if self.seats.get(seat) != name:
            raise Rejected(f"{name} does not have {seat}")
        del self.seats[seat]

    @query
    def sold(self) -> dict[str, str]:
        return dict(self.seats)


def application(*addresses):
    """Return the WSGI application. To connect across machines, add settings={"credentials_file": "web.pem"}."""
    theater = raft_engine.connect(Theater, addresses)

    def handle(request):
        method = request["REQUEST_METHOD"]
        if method not in ("PUT", "DELETE"):
            return theater.sold(timeout=TIMEOUT_SECONDS)

        length = int(request.get("CONTENT_LENGTH") or 0)
        name = request["wsgi.input"].read(length).decode(errors="replace")
        seat = request["PATH_INFO"].rpartition("/")[2]
        if method == "PUT":
            return theater.buy(seat, name, timeout=TIMEOUT_SECONDS)
        return theater.release(seat, name, timeout=TIMEOUT_SECONDS)

    def respond(request, start_response):
        try:
            body = handle(request)
            status = "200 OK"
        except Rejected as rejected:
            body = rejected.reason
            status = "409 Conflict"
        except raft_engine.RequestError as error:  # The group may have lost its quorum. The customer can retry.
            body = str(error)
            status = "503 Service Unavailable"

        start_response(status, [("Content-Type", "application/json")])
        return [json.dumps(body).encode() + b"\n"]

    return respond


class Server(ThreadingMixIn, WSGIServer):
    """Handles each request on a separate thread, because commands block until they complete."""

    daemon_threads = True


if __name__ == "__main__":
    with make_server("127.0.0.1", int(sys.argv[1]), application(*sys.argv[2:]), Server) as server:
        print(f"selling tickets at http://localhost:{server.server_port}/seats", flush=True)
        server.serve_forever()
