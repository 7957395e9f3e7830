"""Sells the seats of a theatre, on three servers that are one. No seat is sold twice, and no sold seat is lost.

Start three members. Each gets its id, its address for clients, and the addresses of all three:

    python -m raft_engine serve tickets:Theatre --id 1 --client-listen 127.0.0.1:7201 \\
        --members 127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103

The web application is a client of them. So it can have any number of processes, under any server for WSGI:

    gunicorn --workers 4 'tickets:application("127.0.0.1:7201", "127.0.0.1:7202")'
    python tickets.py 8000 127.0.0.1:7201 127.0.0.1:7202

A customer who gets no answer repeats the request:

    curl -X PUT -d Ada localhost:8000/seats/A1       A1 is sold to Ada, also if she asks again
    curl -X PUT -d Bob localhost:8000/seats/A1       409: A1 is taken
    curl -X DELETE -d Ada localhost:8000/seats/A1    Ada gives A1 back
    curl localhost:8000/seats                        who has which seat
"""

import json
import sys
from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIServer, make_server

import raft_engine
from raft_engine import Dict, Rejected, Replicated, command, query

SECONDS = 5


class Theatre(Replicated):
    """What the servers have in common. Every command runs on all of them, in the same order."""

    seats: Dict[str, str]

    @command
    def buy(self, seat: str, name: str) -> None:
        if self.seats.get(seat, name) != name:
            raise Rejected(f"{seat} is taken")
        self.seats[seat] = name

    @command
    def give_back(self, seat: str, name: str) -> None:
        if self.seats.get(seat) != name:
            raise Rejected(f"{name} does not have {seat}")
        del self.seats[seat]

    @query
    def sold(self) -> dict[str, str]:
        return dict(self.seats)


def application(*addresses):
    """Return the web application. On several machines, add settings={"credentials_file": "web.pem"}."""
    theatre = raft_engine.connect(Theatre, addresses)

    def carry_out(request):
        change = {"PUT": theatre.buy, "DELETE": theatre.give_back}.get(request["REQUEST_METHOD"])
        if change is None:
            return theatre.sold(timeout=SECONDS)
        name = request["wsgi.input"].read(int(request.get("CONTENT_LENGTH") or 0)).decode(errors="replace")
        return change(request["PATH_INFO"].rpartition("/")[2], name, timeout=SECONDS)

    def respond(request, start_response):
        try:
            status, answer = "200 OK", carry_out(request)
        except Rejected as rejected:
            status, answer = "409 Conflict", rejected.reason
        except raft_engine.RequestError as error:  # There may be no majority. The customer can ask again.
            status, answer = "503 Service Unavailable", str(error)
        start_response(status, [("Content-Type", "application/json")])
        return [json.dumps(answer).encode() + b"\n"]

    return respond


class Server(ThreadingMixIn, WSGIServer):
    """Each request has a thread, which waits for its command."""

    daemon_threads = True


if __name__ == "__main__":
    with make_server("127.0.0.1", int(sys.argv[1]), application(*sys.argv[2:]), Server) as server:
        print(f"sells at http://localhost:{server.server_port}/seats", flush=True)
        server.serve_forever()
