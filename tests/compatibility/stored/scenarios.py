"""Produces the deployments of a fixture, by using a build as applications, clients and operators would."""

from __future__ import annotations

import copy
import shutil
import struct
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import msgspec
from builds import Build
from cluster import Cluster, until

from . import contents
from .deployment import WITNESS, Deployment, Plan
from .wire import counted, describe_result

HOST = "127.0.0.109"
"""The host in all stored addresses. No test listens on it, so a tool that dials such an address reaches nothing."""

NAMES = ["a", "b", WITNESS]
COUNTDOWN_SECONDS = 3.0
DAY = 86_400


class Recording(Deployment):
    """A deployment that is being written.

    Attributes:
        written: The states and replies that the running servers reported, which reading the files must reproduce.
    """

    def __init__(self, cluster: Cluster, build: Build, folder: Path, plan: Plan) -> None:
        super().__init__(cluster, build, folder, plan, HOST)
        self.written: dict[str, dict[str, Any]] = {"states": {}, "retries": {}}
        folder.mkdir()

    def bootstrap(self, **settings: object) -> None:
        """Create the credentials, and start group 1."""
        for file in (self.secret, self.folder.parent / "clients.secret"):
            if not file.exists():
                self.raftctl("secret", file)
        for client, options in contents.CLIENTS.items():
            if not (self.is_rc1 and "--groups" in options):
                self.raftctl("credentials", client, self.credentials(client), "--client-secret-file", file, *options)

        self.open(self.plan.servers, **settings)
        self.start(1)
        self.plan.ids = until(self.voters, "the bootstrap", despite=AssertionError)

    def voters(self) -> dict[str, int]:
        members = self.ask("a", "members")["members"]
        return {member["name"] or "a": member["id"] for member in members if member["role"] != "learner"}

    def replace_b(self) -> None:
        """Lose the directory of server b, so that the log has a learner, joint consensus and a removed server."""
        old = self.plan.ids["b"]
        self.kill("b")
        shutil.rmtree(self.folder / "b")
        self.plan.ids["b"] = 0
        self.open(["b"])
        self.members["b"].call("start", 1, self.plan.groups["1"])

        until(lambda: old not in [member["id"] for member in self.ask("a", "members")["members"]], "the replacement")
        self.plan.ids = self.voters()

    def call(self, method: str, *arguments: object) -> Any:
        return self.members["a"].call(method, *arguments)

    def snapshot(self, group: int = 1) -> None:
        """Take a snapshot on every full server, after a consistency check so that the snapshot contains digests."""
        self.check_consistency(group)
        contents.state(self, group)
        for name in self.members:
            self.administer(name, "snapshot", group)

    def reconfigure(self, group: int, name: str, number: int) -> None:
        self.administer(self.leader(group), "reconfigure", group, self.plan.ids[name], number)

    def backup(self, name: str, *options: object) -> Path:
        file = self.folder / f"{name}.backup"
        self.ask("a", "backup", file, *options)
        return file

    def session(self, title: str, client: str, script: Callable[[Callable[..., bytes]], bytes]) -> None:
        """Run a client session. `script` receives a function that sends a command, and returns the unsent next one."""
        commands: list[str] = []
        replies = self.written["retries"][title] = []

        def send(command: bytes, *, forgets: bool = False, is_skipped: bool = False) -> bytes:
            commands.append(command.hex())
            if is_skipped:
                return b""
            if forgets:
                replies.clear()
            outcome, result = connection.propose(len(commands), len(commands) if forgets else 1, command)
            replies.append(f"{outcome}: {describe_result(self.plan.application, result)}")
            return result

        with self.connect(client) as connection:
            id = connection.session()
            assert id is not None
            following = script(send)
            if not following:
                connection.close_session(id)
                replies[:] = ["session ended"]
        self.plan.sessions.append(
            {"title": title, "client": client, "id": id, "commands": commands, "next": following.hex()}
        )

    def finish(self) -> Recording:
        """Note the final states, and kill the servers."""
        for group, options in self.plan.groups.items():
            if "is_gone" not in options:
                self.written["states"][group] = contents.state(self, int(group))
        if self.plan.has_countdowns:
            assert not any(self.call("countdowns").values()), "the machine was too slow: record again"
        self.kill()
        self.plan.save(self.folder)
        return self

    def successor(self, name: str, groups: Sequence[int]) -> Recording:
        """Prepare a deployment in which only server a continues, with these groups."""
        plan = copy.deepcopy(self.plan)
        plan.servers, plan.groups = ["a"], {str(group): plan.groups[str(group)] for group in groups}
        plan.sessions, plan.rewinds, plan.vacancies = plan.sessions[:1], [], ["b", WITNESS]
        successor = Recording(self.cluster, self.build, self.folder.with_name(name), plan)
        successor.addresses = self.addresses
        return successor


def three_servers(cluster: Cluster, build: Build, root: Path, name: str) -> Recording:
    return Recording(cluster, build, root / name, Plan(name, name, dict.fromkeys(NAMES, 0), NAMES, {"1": {}}))


# ---- The engine ----

MAIN, WITHOUT_SNAPSHOT, DELETED, ADOPTED, FROM_BACKUP, SPLIT = range(1, 7)


def journal_sessions(run: Recording, when: str) -> None:
    def keeps_all(send: Callable[..., bytes]) -> bytes:
        for command in (b"first", b"reject this", b"\x00\xff"):
            send(command)
        return b"next"

    def abandons(send: Callable[..., bytes]) -> bytes:
        send(b"forgotten")
        send(b"abandoned", is_skipped=True)
        send(b"remembered", forgets=True)
        return b"next"

    def closes(send: Callable[..., bytes]) -> bytes:
        send(b"last")
        return b""

    run.session(f"outstanding commands {when}", "web", keeps_all)
    run.session(f"an abandoned command {when}", "batch", abandons)
    run.session(f"closed {when}", "web", closes)


def fill_segments(run: Recording, count: int) -> None:
    for _ in range(4 * count):
        run.call("write", MAIN, "padding ", 32_000)


def upgrade(run: Recording, group: int, version: int) -> None:
    run.plan.groups[str(group)]["version"] = version
    for member in run.members.values():
        member.call("stop", group)
    run.start(group)
    until(lambda: f"upgrade to version {version}" in run.members["a"].insist("read", group)[-1], "the upgrade")


def journal(cluster: Cluster, build: Build, root: Path) -> list[Recording]:
    """Several groups on two named servers and a witness, and what recoveries and a restore make of them."""
    run = three_servers(cluster, build, root, "journal")
    groups = run.plan.groups
    # The small log makes the servers move the entries of the group without snapshots out of old segments.
    run.bootstrap(**{"log_bytes" if run.is_rc1 else "log_target_bytes": 4 << 20})

    groups.update({str(WITHOUT_SNAPSHOT): {"has_snapshots": False}, str(DELETED): {}})
    for group in (WITHOUT_SNAPSHOT, DELETED):
        run.start(group)
        run.call("write", group, "early")
    run.snapshot(DELETED)
    run.ask("a", "delete-group", DELETED, "--i-accept-that-its-data-is-lost")
    groups[str(DELETED)]["is_gone"] = True

    run.call("write", MAIN, "early")
    points = [run.call("write", MAIN, "before any snapshot")]
    run.snapshot()
    points.append(run.call("write", MAIN, "after the first snapshot"))
    upgrade(run, MAIN, 2)
    run.reconfigure(MAIN, "b", 2)
    for _ in range(3):
        fill_segments(run, 2)
        run.snapshot()

    run.close()
    run.open(["a", "b"])
    run.start(MAIN)
    run.start(WITHOUT_SNAPSHOT)
    points.append(run.call("write", MAIN, "after a restart"))

    journal_sessions(run, "in the snapshot")
    run.check_consistency(MAIN)
    one_group = run.backup("one-group", *([] if run.is_rc1 else ["--groups", MAIN]))

    groups[str(ADOPTED)] = {}
    run.call("start", ADOPTED, {}, None if run.is_rc1 else ["existing data"])
    run.members["b"].call("start", ADOPTED, {})
    run.call("write", ADOPTED, "after the start")
    if not run.is_rc1:
        groups[str(FROM_BACKUP)] = {"version": 2}
        run.call("start", FROM_BACKUP, {"version": 2}, None, str(one_group))
        run.members["b"].call("start", FROM_BACKUP, {"version": 2})
        run.call("write", FROM_BACKUP, "after the start")

    # A group without snapshots cannot be backed up, and 1.0.0-rc.1 can only leave out one that is stopped.
    run.call("stop", WITHOUT_SNAPSHOT)
    run.call("write", MAIN, "last in the snapshot")
    run.snapshot()
    several = run.backup("several-groups", *(["--all-groups"] if run.is_rc1 else ["--except", WITHOUT_SNAPSHOT]))
    run.call("start", WITHOUT_SNAPSHOT, groups[str(WITHOUT_SNAPSHOT)])

    # The replicas of this group report different digests. 1.0.0-rc.1 logs the result of a check only in that case.
    groups[str(SPLIT)] = {"is_split": True}
    run.start(SPLIT)
    run.call("write", SPLIT, "in the snapshot")
    run.snapshot(SPLIT)
    run.call("write", SPLIT, "in the log")
    if run.is_rc1:  # It does not keep a split in a snapshot.
        run.check_consistency(SPLIT)

    # These entries follow the last snapshot, and the checkpoints of later segments repeat the configurations.
    for group, version in ((MAIN, 3), (WITHOUT_SNAPSHOT, 2)):
        upgrade(run, group, version)
        run.reconfigure(group, "a", 5)
        run.check_consistency(group)
        run.call("write", group, "after the upgrade")
    fill_segments(run, 1)
    run.reconfigure(MAIN, "b", 3)
    journal_sessions(run, "in the log")
    points.append(run.call("write", MAIN, "a mistake"))
    run.check_consistency(MAIN)

    # Server b lags behind, and the witness has to store commands.
    run.kill("b")
    for group in (MAIN, WITHOUT_SNAPSHOT):
        run.call("write", group, "while b was down")
    run.plan.rewinds = [] if run.is_rc1 else points
    run.finish()

    successors = [recovered(run), restored(run, several)]
    return [run, *successors] if run.is_rc1 else [run, *successors, rewound(run, points[-1])]


def continue_alone(run: Recording, *, takes_snapshot: bool) -> Recording:
    run.open(["a"])
    contents.start_groups(run)
    run.call("write", MAIN, "in the new lineage")
    if takes_snapshot:
        run.snapshot()
    run.reconfigure(MAIN, "a", 9)
    fill_segments(run, 1)
    run.check_consistency(MAIN)
    return run.finish()


def recovered(original: Recording) -> Recording:
    run = original.successor("recovered", [MAIN, DELETED])
    directory = shutil.copytree(original.folder / "a", run.folder / "a", ignore=shutil.ignore_patterns("history-*"))
    last = contents.inspect(run, directory)["groups"][str(MAIN)]["last"]
    run.raftctl("recover", directory, "--id", run.plan.ids["a"], "--last", last, contents.ACCEPT)
    if run.is_rc1:
        run.plan.vacancies = []  # In that release, only a restore leaves vacancies.
    return continue_alone(run, takes_snapshot=False)


def restored(original: Recording, backup: Path) -> Recording:
    groups = [MAIN, ADOPTED] if original.is_rc1 else [MAIN, WITHOUT_SNAPSHOT, DELETED, ADOPTED, FROM_BACKUP]
    run = original.successor("restored", groups)
    run.plan.groups[str(MAIN)]["version"] = 2
    if run.is_rc1:
        run.plan.vacancies = ["b"]  # In that release, a witness cannot fill its vacancy.
    else:
        run.plan.groups[str(WITHOUT_SNAPSHOT)]["is_gone"] = True
    run.plan.ids["a"] = run.raftctl("restore", backup, run.folder / "a", "--name", "a")[0]["server"]
    return continue_alone(run, takes_snapshot=True)


def rewound(original: Recording, revision: int) -> Recording:
    run = original.successor("rewound", [MAIN])
    directory = shutil.copytree(original.folder / "a", run.folder / "a", ignore=shutil.ignore_patterns("history-*"))
    run.raftctl("recover", directory, "--before", revision, contents.ACCEPT)
    run.plan.vacancies = []  # The other deployments cover them.
    return continue_alone(run, takes_snapshot=False)


# ---- A replicated object ----


def shop_session(run: Recording, when: str) -> None:
    def call(name: str, *arguments: object, version: int = 1) -> bytes:
        return msgspec.msgpack.encode([name, version, arguments])

    def script(send: Callable[..., bytes]) -> bytes:
        send(call("deliver", when, 10))
        send(call("deliver", when, 0))
        send(call("deliver", when, 5))
        if not run.is_rc1:
            send(call("fail", version=2))
        return call("probe")

    run.session(when, "web", script)


def last_command(run: Recording) -> int:
    contents.state(run, 1)
    records = run.raftctl("log", run.folder / "a")
    return int([record for record in records if record["kind"] == "command"][-1]["revision"])


def shop(cluster: Cluster, build: Build, root: Path) -> list[Recording]:
    """A replicated object that was upgraded to its second version, if the release can run that."""
    run = three_servers(cluster, build, root, "shop")
    run.bootstrap()
    run.call("write", "version 1")
    run.call("hold_lock")

    if not run.is_rc1:
        run.backup("version-1")
        run.close()
        run.plan.application = "shop_2"
        run.open(["a", "b"])
        run.start(1)
        run.call("write", "version 2")
        run.plan.rewinds = [last_command(run)]  # This replays the migration.

    shop_session(run, "in the snapshot")
    run.call("write", "before the snapshot")
    run.backup("latest")
    run.call("set_alarms", "in the snapshot", COUNTDOWN_SECONDS)
    run.snapshot()

    run.call("write", "after the snapshot")
    run.call("lead")
    shop_session(run, "in the log")
    run.call("set_alarms", "in the log", COUNTDOWN_SECONDS)
    run.check_consistency(1)
    run.plan.has_countdowns = True
    return [run.finish()]


# ---- Coordination ----


def coordination_session(run: Recording, when: str, owner: int) -> None:
    """Obtain every kind of reply. raft-coordination/src/command.rs defines the commands."""
    key, lock = counted(f"{when}/key".encode()), f"{when}/lock"

    def transaction(*operations: bytes) -> bytes:
        return struct.pack("<IQ", 0, len(operations)) + b"".join(operations)

    def put(value: bytes, lease: int) -> bytes:
        return struct.pack("<I", 2) + key + counted(value) + struct.pack("<Q", lease)

    def grant(call: int, *, locks: bool) -> bytes:
        option = b"\1" + counted(lock.encode()) + counted(b"remote holder") if locks else b"\0"
        return struct.pack("<IQQQI", 1, owner, call, DAY, 0) + option + struct.pack("<???", locks, False, False)

    def renew(*leases: int) -> bytes:
        return struct.pack(f"<IQQ{len(leases)}Q", 2, owner, len(leases), *leases)

    def script(send: Callable[..., bytes]) -> bytes:
        lease, token = (int.from_bytes(send(grant(call, locks=call == 2))[8:], "little") for call in (1, 2))
        send(grant(3, locks=True))  # This call is queued,
        send(struct.pack("<IQQQ", 4, owner, 1, 3))  # and then withdrawn.
        send(transaction(put(b"first", lease)))
        send(transaction(struct.pack("<I", 0) + key, put(b"second", lease)))  # This also gets the key.
        send(transaction(struct.pack("<I", 5) + key + struct.pack("<Q", 0), put(b"third", 0)))  # Its condition fails.
        send(transaction(put(b"fourth", 12345)))  # Its lease does not exist.
        send(renew(lease, 12345))
        return renew(lease, token, 12345)

    run.session(when, "web", script)
    run.plan.locks.append(lock)


def coordination(cluster: Cluster, build: Build, root: Path) -> list[Recording]:
    run = three_servers(cluster, build, root, "coordination")
    run.bootstrap(replace_after_ms=500)
    run.call("write", "early")
    coordination_session(run, "in the snapshot", 1)
    run.snapshot()
    run.backup("latest")

    run.replace_b()
    run.call("write", "late")
    coordination_session(run, "in the log", 2)
    run.call("start_countdowns", COUNTDOWN_SECONDS)
    run.check_consistency(1)
    run.plan.locks += ["early/held", "late/held"]
    run.plan.has_countdowns = True
    return [run.finish()]


# ---- Files ----


def files(cluster: Cluster, build: Build, root: Path) -> list[Recording]:
    """A server with a fixed ID and file snapshots, which is the only one that was shut down cleanly."""
    run = Recording(cluster, build, root / "files", Plan("files", "files", {"a": 1}, ["a"], {"1": {}}))
    run.bootstrap()
    run.call("write", "tables/large", " ".join(map(str, range(5000))))
    run.call("write", "tables/größe", "in the snapshot")
    run.call("write", "empty", "")
    run.snapshot()
    run.backup("latest")

    run.call("write", "tables/größe", ", and in the log")
    run.written["states"]["1"] = contents.state(run, 1)
    run.close()
    run.plan.save(run.folder)
    return [run]


SCENARIOS = [journal, shop, coordination, files]
