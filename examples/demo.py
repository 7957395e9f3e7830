"""Show that a multi-language group loses no data when its leader is killed, then run the ticket sales example.

    make demo

The servers are the drivers in tests/bindings, which behave identically in every language. Clients write unique words
through all of them. The group starts with C, Rust and Python, and the other languages join once they are built.
"""

import concurrent.futures
import http.client
import itertools
import json
import random
import shutil
import subprocess
import sys
import threading
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
sys.path += [str(ROOT / "tests"), str(ROOT / "tests" / "bindings")]
from cluster import SECONDS, Cluster, Process, until  # noqa: E402
from languages import DRIVERS, ENDED, PROFILE, TARGET, Driver  # noqa: E402

KEYS = 50
SEATS = [f"{row}{number}" for row in "ABCDEF" for number in range(1, 21)]
BOLD, GREEN, PLAIN = ("\033[1m", "\033[32m", "\033[0m") if sys.stdout.isatty() else [""] * 3


def say(text=""):
    print(text, flush=True)


def step(text):
    say(f"\n{BOLD}{text}{PLAIN}")


class Group:
    """The servers, indexed by ID, each with a client thread that writes words continuously."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.members = cluster.addresses(3)
        self.servers = {}
        self.words = itertools.count(1)
        self.is_writing = threading.Event()
        self.is_writing.set()
        self.written = []  # (time, word) for each acknowledged write

    def start(self, id, language, mode):
        self.servers[id] = server = Driver(self.cluster, language, id, str(id), mode, self.members).wait_ready()
        threading.Thread(target=self.write, args=(server,), daemon=True).start()

    def write(self, server):
        answer = ""
        while answer != ENDED:
            self.is_writing.wait()
            word = next(self.words)
            answer = server.ask(f"session append k{word % KEYS} {word}")
            if answer.startswith("ok"):
                self.written.append((time.monotonic(), word))

    def wait_words(self, count):
        goal = len(self.written) + count
        until(lambda: len(self.written) >= goal, "more words")

    def leader(self):
        def find():
            return next(
                (server for server in self.servers.values() if server.ask("status") == f"ok leader {server.id}"), None
            )

        return until(find, "a leader")

    def kill_leader(self):
        leader = self.leader()
        step(f"Kill the leader ({leader.language}) while the clients are writing")
        killed = time.monotonic()
        self.servers.pop(leader.id).kill()
        self.wait_words(500)

        times = [killed, *sorted(moment for moment, _ in self.written if moment > killed)]
        pause_ms = 1000 * max(after - before for before, after in zip(times, times[1:]))
        language = self.leader().language
        say(f"    {GREEN}the {language} server is the new leader; writes paused for {pause_ms:.0f} ms{PLAIN}")

        self.start(leader.id, leader.language, "restart")
        self.servers[leader.id].ask("read")
        say(f"    the {leader.language} server has restarted and caught up")

    def check(self):
        """Check that no acknowledged word is missing, no word is duplicated, and all servers have the same state."""
        servers = list(self.servers.values())
        written = {word for _, word in self.written}
        result = self.leader().ask("digest")
        texts = [servers[0].ask(f"query get k{key}").removeprefix("ok").strip() for key in range(KEYS)]
        words = [int(word) for text in texts for word in text.split(",") if word]

        lost = written - set(words)
        if lost or len(words) != len(set(words)) or result != "ok agreed":
            raise SystemExit(f"{len(lost)} words lost, {len(words) - len(set(words))} duplicated; digests: {result}")
        say(f"    {GREEN}all {len(words)} words appear exactly once, and all {len(servers)} servers agree{PLAIN}")


def run_multi_language_group(cluster):
    build = ["make", "-k", "-C", ROOT / "bindings", "drivers", f"BUILT={TARGET / PROFILE}"]
    log = ROOT / "build" / "demo.log"
    with log.open("w") as output:
        builder = subprocess.Popen(build, stdout=output, stderr=output)

    try:
        group = Group(cluster)
        step("Start one group of three servers, in C, Rust and Python")
        for id, language in enumerate(("C", "Rust", "Python"), 1):
            group.start(id, language, "bootstrap")
        began = time.monotonic()
        group.wait_words(2000)
        rate = 2000 / (time.monotonic() - began)
        say(f"    {rate:.0f} words per second in this unoptimized build, each stored durably by two servers")
        group.kill_leader()

        step("Add servers in other languages")
        if builder.poll() is None:
            say("    (the clients pause while those servers finish building)")
        group.is_writing.clear()
        builder.wait()
        group.is_writing.set()
    finally:
        builder.kill()

    missing = [language for language, (_, program) in DRIVERS.items() if not program.exists()]
    if missing:
        say(f"    not run: servers in {', '.join(missing)}, because they could not be built ({log.relative_to(ROOT)})")
    for language in DRIVERS:
        if language not in ("C", "Rust", "Python", *missing):
            id = len(group.members) + 1
            group.members[id] = cluster.address()
            group.start(id, language, "join")
            until(lambda: group.leader().ask(f"add {id} {group.members[id]}").startswith("ok"), "a new member")
            say(f"    {language}")
    group.kill_leader()

    step("Verify every word")
    group.check()
    for server in group.servers.values():
        server.kill()


def ask(port, method, path, name=None):
    """Send an HTTP request to tickets.py and return the response's status code and JSON body."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=SECONDS)
    connection.request(method, path, name)
    response = connection.getresponse()
    answer = json.loads(response.read())
    connection.close()
    return response.status, answer


def sell_tickets(cluster):
    """Have four customers compete for every seat while each member is killed in turn.

    Return the seats that each customer bought, and the seat map that each web server reports.
    """
    members = ",".join(cluster.addresses(3).values())
    for_clients = cluster.addresses(3)
    servers = {}
    ports = {}
    sold = threading.Semaphore(0)
    program = shutil.copy(ROOT / "examples" / "tickets.py", cluster.directory)

    def start(id):
        command = ["serve", "tickets:Theater", "--id", id, "--members", members, "--client-listen", for_clients[id]]
        command += ["--data-dir", f"theater-{id}"]
        servers[id] = Process(cluster, f"theater-{id}", sys.executable, "-m", "raft_engine", *command)

    def buy(name):
        mine = set()
        for seat in random.sample(SEATS, len(SEATS)):
            status = None
            while status not in (200, 409):  # No response or no quorum: retry on any server.
                try:
                    status, _ = ask(random.choice(list(ports.values())), "PUT", f"/seats/{seat}", name)
                except OSError, http.client.HTTPException:
                    continue
            if status == 200:
                mine.add(seat)
                sold.release()
        return mine

    for id in (1, 2, 3):
        start(id)
        web = Process(cluster, f"tickets-{id}", sys.executable, program, 0, *for_clients.values(), talks=True)
        ports[id] = int(web.line().split(":")[-1].split("/")[0])

    names = ["Ada", "Ben", "Cleo", "Dan"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        customers = {name: pool.submit(buy, name) for name in names}
        for id in (1, 2, 3):
            for _ in range(len(SEATS) // 4):
                sold.acquire(timeout=SECONDS)
            servers[id].kill()
            servers[id].wait()
            start(id)
        bought = {name: customer.result() for name, customer in customers.items()}
    return bought, [ask(port, "GET", "/seats")[1] for port in ports.values()]


def main(cluster):
    say(f"The data directories and logs are in {cluster.directory} until the demo succeeds.")
    run_multi_language_group(cluster)

    step("Run examples/tickets.py: customers compete for the same seats while each server is killed once")
    bought, seats = sell_tickets(cluster)
    say(f"    {', '.join(f'{name} has {len(mine)}' for name, mine in bought.items())} of {len(SEATS)} seats")
    if any(seats_here != {seat: name for name in bought for seat in bought[name]} for seats_here in seats):
        raise SystemExit("The servers' seat maps do not match what the customers bought.")
    say(f"    {GREEN}no seat was sold twice, and all servers agree{PLAIN}")


if __name__ == "__main__":
    with Cluster(keep_after_failure=True) as cluster:
        main(cluster)
