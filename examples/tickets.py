"""Sells the seats of a theatre, on three servers that are one. No seat is sold twice, and no sold seat is lost.

Start it three times, with the number of the server, its port for customers, and the addresses of all three:

    python tickets.py 1 8001 127.0.0.1:7201 127.0.0.1:7202 127.0.0.1:7203

Any server takes any request. So a customer who gets no answer repeats it at another one:

    curl -X PUT -d Ada localhost:8001/seats/A1       A1 is sold to Ada, also if she asks again
    curl -X PUT -d Bob localhost:8002/seats/A1       409: A1 is taken
    curl -X DELETE -d Ada localhost:8003/seats/A1    Ada gives A1 back
    curl localhost:8001/seats                        who has which seat
"""

import json
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import raft_engine
from raft_engine import Dict, Rejected, Replicated, command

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


class Requests(BaseHTTPRequestHandler):
    """Each request has a thread, which waits for its command."""

    theatre: Theatre

    def do_GET(self):
        def read():
            self.theatre.read_barrier(SECONDS)  # to see what other servers have sold
            return dict(self.theatre.seats)

        self.answer(read)

    def do_PUT(self):
        self.answer(lambda: self.theatre.buy(*self.seat_and_name(), timeout=SECONDS))

    def do_DELETE(self):
        self.answer(lambda: self.theatre.give_back(*self.seat_and_name(), timeout=SECONDS))

    def seat_and_name(self):
        name = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        return self.path.rpartition("/")[2], name

    def answer(self, work):
        try:
            status, answer = 200, work()
        except Rejected as rejected:
            status, answer = 409, rejected.reason
        except raft_engine.RequestError as error:  # There may be no majority. The customer can ask again.
            status, answer = 503, str(error)
        body = json.dumps(answer).encode() + b"\n"
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def main():
    id, port, *addresses = sys.argv[1:]
    # On several machines, add settings={"secret_file": "cluster.secret"}.
    config = raft_engine.Config("tickets", int(id), f"tickets-{id}", dict(enumerate(addresses, 1)))
    with raft_engine.open(Theatre, config) as Requests.theatre:
        with ThreadingHTTPServer(("127.0.0.1", int(port)), Requests) as server:
            print(f"server {id} sells at http://localhost:{server.server_port}/seats", flush=True)
            server.serve_forever()


if __name__ == "__main__":
    main()
