"""Test that no order is lost or duplicated while processes are killed. Run with `make gunicorn`.

Each of three simulated machines runs one member and four gunicorn workers.
"""

import collections
import contextlib
import http.client
import itertools
import os
import random
import signal
import sys
import threading
from pathlib import Path

import raft_engine
from cluster import SECONDS, Process, until

KILLS = int(os.environ.get("KILLS", 50))
MACHINES = (1, 2, 3)

SHOP = """
import raft_engine

class Shop(raft_engine.Replicated):
    orders: raft_engine.List[str]

    @raft_engine.command
    def order(self, id: str) -> None:
        self.orders.append(id)  # No deduplication, so that a command applied twice is detected.

    @raft_engine.query
    def all(self) -> list[str]:
        return list(self.orders)

def application(*addresses):
    shop = raft_engine.connect(Shop, addresses)

    def respond(request, start_response):
        shop.order(request["PATH_INFO"][1:], timeout=25)
        start_response("200 OK", [])
        return []

    return respond
"""


class Machine:
    """A member and a web server, with two customers who place orders continuously and never retry."""

    def __init__(self, cluster, id, members, for_clients):
        self.cluster = cluster
        self.id = id
        self.members = members
        self.for_clients = for_clients
        self.address = cluster.address()
        self.numbers = itertools.count()
        self.acknowledged = []
        self.failed = []
        self.is_over = threading.Event()
        self.start_member()
        self.start_web()

        self.customers = [threading.Thread(target=self.order) for _ in range(2)]
        cluster.callback(self.stop_customers)
        for customer in self.customers:
            customer.start()

    def start_member(self):
        command = [
            "serve",
            "shop:Shop",
            "--id",
            self.id,
            "--data-dir",
            f"shop-{self.id}",
            "--members",
            self.members,
            "--client-listen",
            self.for_clients[self.id],
        ]
        self.member = Process(
            self.cluster, f"member-{self.id}", sys.executable, "-m", "raft_engine", *command, talks=True
        )
        self.member.line()

    def start_web(self):
        command = [
            "--workers",
            4,
            "--preload",
            "--bind",
            self.address,
            f"shop:application{tuple(self.for_clients.values())}",
        ]
        self.web = Process(
            self.cluster, f"web-{self.id}", sys.executable, "-m", "gunicorn", *command, start_new_session=True
        )
        self.cluster.callback(kill_all, self.web)

    def workers(self):
        return [int(pid) for pid in Path(f"/proc/{self.web.pid}/task/{self.web.pid}/children").read_text().split()]

    def order(self):
        while not self.is_over.is_set():
            order = f"{self.id}-{next(self.numbers)}"
            with contextlib.closing(http.client.HTTPConnection(self.address, timeout=SECONDS)) as connection:
                try:
                    connection.request("POST", f"/{order}")
                    if connection.getresponse().status == 200:
                        self.acknowledged.append(order)
                    else:
                        self.failed.append(order)
                except OSError, http.client.HTTPException:
                    self.failed.append(order)
                    self.is_over.wait(0.02)  # Back off before the next order.

    def stop_customers(self):
        self.is_over.set()
        for customer in self.customers:
            customer.join()


def kill_all(web):
    if web.poll() is None:
        os.killpg(web.pid, signal.SIGKILL)
        web.wait()


def serve(machines):
    """Wait until every machine has acknowledged more orders."""
    counts = [len(machine.acknowledged) + 10 for machine in machines]
    until(lambda: all(len(machine.acknowledged) >= count for machine, count in zip(machines, counts)), "more orders")


def test_every_acknowledged_order_is_applied_once(cluster):
    (cluster.directory / "shop.py").write_text(SHOP)
    members = ",".join(cluster.addresses(3).values())
    for_clients = cluster.addresses(3)
    machines = [Machine(cluster, id, members, for_clients) for id in MACHINES]
    serve(machines)

    for what in itertools.islice(itertools.cycle(["worker", "member", "machine"]), KILLS):
        victim, *others = random.sample(machines, 3)
        failed = [len(machine.failed) for machine in others]
        if what == "worker":
            os.kill(random.choice(victim.workers()), signal.SIGKILL)
        else:
            if what == "machine":
                kill_all(victim.web)
            victim.member.kill()
            victim.member.wait()
        serve(others)

        if what != "worker":
            victim.start_member()
        if what == "machine":
            victim.start_web()
        serve(machines)
        assert [len(machine.failed) for machine in others] == failed, (
            f"killing a {what} caused an order to fail on another machine"
        )

    for machine in machines:
        machine.stop_customers()
    exec(SHOP, shop := {"__name__": "shop"})
    with raft_engine.connect(shop["Shop"], list(for_clients.values())) as client:
        counts = collections.Counter(client.all(timeout=SECONDS))
    assert set(counts.values()) == {1}
    assert {order for machine in machines for order in machine.acknowledged} <= counts.keys()
