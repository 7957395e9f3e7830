"""Reads everything that a deployment contains, as JSON values.

Each function in `READERS` needs a fresh copy of the deployment, because it may modify the files. The results contain
nothing that depends on when, where or how fast they are read. In particular, the history is read before any server
starts, because a server would remove files that are older than its retention period.
"""

from __future__ import annotations

import dataclasses
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

from cluster import until

from .deployment import WITNESS, CallError, Deployment
from .text import abbreviated
from .wire import Denied, describe_result

CLIENTS = {"web": [], "batch": [], "reader": ["--read-only"], "tenant": ["--groups", "7", "--valid-for", "36500d"]}
"""The clients that have credentials, with the options of `raftctl credentials`."""

ACCEPT = "--i-accept-that-data-may-be-lost"


def pick(fields: dict[str, Any], *names: str) -> dict[str, Any]:
    """Select fields from raftctl's output, to which later releases may add others."""
    return {name: fields[name] for name in names}


# ---- Stopped servers ----


def inspect(deployment: Deployment, directory: Path) -> dict[str, Any]:
    [report] = deployment.raftctl("inspect", directory)[0]["directories"]
    groups = {}
    for group in report["groups"]:
        if deployment.is_rc1:
            group.update(commit_index=group["commit"], snapshot_index=group["snapshot"], superseded=False)
        names = "last", "term", "commit_index", "snapshot_index", "voters", "lineage", "recovered", "superseded"
        groups[str(group["group"])] = pick(group, *names)
    return {**pick(report, "cluster", "server", "witness", "identity"), "groups": groups}


def directories(deployment: Deployment) -> dict[str, Any]:
    """Verify each data directory, and return its owner and the extent of its logs."""
    deployment.raftctl("verify", *(deployment.folder / name for name in deployment.plan.servers))
    return {name: inspect(deployment, deployment.folder / name) for name in deployment.plan.servers}


def log(deployment: Deployment, directory: Path, group: int) -> list[str]:
    lines = []
    for record in deployment.raftctl("log", directory, group=group):
        data = record["data"].encode() if isinstance(record["data"], str) else bytes(record["data"])
        line = "{revision} {kind} at {term}:{index} time={time} committed={committed} client={client}".format(**record)
        lines.append(f"{line}: {abbreviated(data)}")
    return lines


def history(deployment: Deployment) -> dict[str, Any]:
    """Return the output of `raftctl log` for each group on each full server, and in the copy that a rewind saved."""
    logs = {}
    for name in sorted(set(deployment.plan.servers) - {WITNESS}):
        directory = deployment.folder / name
        for group, extent in inspect(deployment, directory)["groups"].items():
            if extent["voters"]:
                logs[f"group {group} on {name}"] = log(deployment, directory, int(group))
        for copy in directory.glob("original-1-*"):
            logs[f"{copy.name} on {name}"] = log(deployment, copy, 1)
    return logs


# ---- Running servers ----


def start_groups(deployment: Deployment) -> tuple[list[int], dict[str, str]]:
    """Try to start every group on every full server. Return the running groups, and the errors of the others."""
    running, refused = set(), {}
    for group, options in deployment.plan.groups.items():
        for name, member in deployment.members.items():
            try:
                member.call("start", int(group), options)
                running.add(int(group))
            except CallError as error:
                if "is_gone" not in options:
                    raise
                refused[f"group {group} on {name}"] = error.kind
    return sorted(running), refused


def agreed(values: dict[str, Any]) -> Any:
    """Return the value that all servers have."""
    first = next(iter(values.values()))
    assert all(value == first for value in values.values()), f"the servers differ: {values}"
    return first


def state(deployment: Deployment, group: int) -> Any:
    return agreed({name: member.insist("read", group) for name, member in deployment.members.items()})


def configuration(deployment: Deployment, group: int) -> dict[str, Any]:
    """Return the configuration of a group whose full servers have caught up."""
    found = agreed({name: deployment.administer(name, "configuration", group) for name in deployment.members})
    names = {member["id"]: member["name"] for member in deployment.ask("a", "members", group=group)["members"]}
    return {**found, "members": [{"name": names[member["id"]], **member} for member in found["members"]]}


def countdowns(deployment: Deployment) -> dict[str, int]:
    """Wait for the timers and leases that were about to end, and return how often each has ended."""
    for member in deployment.members.values():
        until(lambda: all(member.insist("countdowns").values()), "the stored timers and leases to end", interval=0.1)
    return dict(agreed({name: member.insist("countdowns") for name, member in deployment.members.items()}))


def retry(deployment: Deployment, session: dict[str, Any]) -> list[str]:
    """Send all commands of a session again, to each full server, and return the replies."""
    replies = {}
    for name in deployment.members:
        with deployment.connect("batch" if session["client"] == "web" else "web", name=name) as stranger:
            assert stranger.session(session["id"]) is None, "a client resumed the session of another"

        with deployment.connect(session["client"], name=name) as connection:
            if connection.session(session["id"]) is None:
                replies[name] = ["session ended"]
                continue
            replies[name] = []
            for sequence, command in enumerate(session["commands"], 1):
                outcome, result = connection.propose(sequence, 1, bytes.fromhex(command))
                replies[name].append(f"{outcome}: {describe_result(deployment.plan.application, result)}")
    return list(agreed(replies))


def proceed(deployment: Deployment, session: dict[str, Any]) -> str:
    """Send a new command in a session, and return its reply without the revision and term."""
    with deployment.connect(session["client"]) as connection:
        if connection.session(session["id"]) is None:
            return "session ended"
        sequence = len(session["commands"]) + 1
        outcome, result = connection.propose(sequence, sequence, bytes.fromhex(session["next"]))
        return f"{outcome.split(' at ')[0]}: {describe_result(deployment.plan.application, result)}"


def access(deployment: Deployment, client: str) -> str:
    """Return what a client's stored credentials allow in group 1."""
    try:
        with deployment.connect(client) as connection:
            return "read" if connection.session() is None else "write"
    except Denied:
        return "none"


def holder(deployment: Deployment, lock: str) -> dict[str, Any]:
    port = "--client-address", deployment.client_addresses["a"]
    found = deployment.ask("a", "holder", lock, *port, "--client-credentials-file", deployment.credentials("reader"))
    return pick(found, "value", "token", "client", "ttl_ms", "revoked", "waiter_count")


def servers(deployment: Deployment) -> dict[str, Any]:
    """Start all servers, and return what they and their clients see."""
    plan = deployment.plan
    deployment.open(plan.servers)
    running, refused = start_groups(deployment)
    for group in running:
        state(deployment, group)

    # The retries come before the states, which would show a command that was applied twice.
    found: dict[str, Any] = {"refused": refused}
    found["countdowns"] = countdowns(deployment) if plan.has_countdowns else {}
    found["retries"] = {session["title"]: retry(deployment, session) for session in plan.sessions}
    found["states"] = {str(group): state(deployment, group) for group in running}
    found["configurations"] = {str(group): configuration(deployment, group) for group in running}
    found["splits"] = {
        group: agreed({name: deployment.administer(name, "last_check", int(group)) for name in deployment.members})
        for group, options in plan.groups.items()
        if "is_split" in options
    }
    found["locks"] = {lock: holder(deployment, lock) for lock in plan.locks}
    found["access"] = {
        client: access(deployment, client) for client in CLIENTS if deployment.credentials(client).exists()
    }
    found["next_commands"] = {session["title"]: proceed(deployment, session) for session in plan.sessions}
    found["checks"] = {str(group): deployment.check_consistency(group) for group in running}

    if WITNESS in plan.servers:
        found["states_without_b"] = without_b(deployment, running)
    if plan.vacancies:
        found["rejoined"] = rejoin(deployment)
    return found


def without_b(deployment: Deployment, groups: list[int]) -> str:
    """Check that the witness still serves every group, by depending on its vote."""
    before = [state(deployment, group) for group in groups]
    deployment.kill("b")
    after = [state(deployment, group) for group in groups]
    return "unchanged" if after == before else "changed"


def rejoin(deployment: Deployment) -> list[str]:
    """Start empty servers with the missing names, wait until they fill the vacancies, and return the voters."""
    vacancies = deployment.plan.vacancies
    deployment.plan.ids.update(dict.fromkeys(vacancies, 0))
    deployment.open(vacancies)
    deployment.members["b"].call("start", 1, deployment.plan.groups["1"])

    def voters() -> list[dict[str, Any]]:
        members = deployment.administer("a", "configuration", 1)["members"]
        return [member for member in members if member["role"] == "voter"]

    until(lambda: len(voters()) > len(vacancies), "the vacancies to be filled", interval=0.05)
    state(deployment, 1)
    names = {member["id"]: member["name"] for member in deployment.ask("a", "members")["members"]}
    return sorted(
        f"{names[voter['id']]} witness={voter['is_witness']} priority={voter['priority']}" for voter in voters()
    )


# ---- Going back ----


def lone_server(deployment: Deployment, groups: list[str]) -> dict[str, Any]:
    """Run server a after a restore or a rewind, and return what is left of these groups."""
    id = inspect(deployment, deployment.folder / "a")["server"]
    options = {group: {**deployment.plan.groups[group], "is_recovered": True} for group in groups}
    plan = dataclasses.replace(deployment.plan, ids={**deployment.plan.ids, "a": id}, groups=options)
    lone = Deployment(deployment.cluster, deployment.build, deployment.folder, plan)
    lone.administrator = deployment.administrator

    lone.open(["a"], version_limit=1)  # An upgrade would change the state.
    running, refused = start_groups(lone)
    found = {"refused": refused, "states": {str(group): state(lone, group) for group in running}}
    found["settings"] = {str(group): lone.administer("a", "configuration", group)["settings"] for group in running}
    lone.kill()
    deployment.administrator = lone.administrator
    return found


def backups(deployment: Deployment) -> dict[str, Any]:
    """Verify and restore each backup, and return its manifest and contents."""
    found = {}
    for file in sorted(deployment.folder.glob("*.backup")):
        [report] = deployment.raftctl("verify", file)[0]["backups"]
        groups = {str(group["group"]): pick(group, "revision", "version", "lineage") for group in report["groups"]}
        absent = {kind: report.get(kind, []) for kind in ("omitted", "deleted")}

        shutil.rmtree(deployment.folder / "a")
        identity = ["--name", "a"] if len(deployment.plan.ids) > 1 else ["--id", "1"]
        deployment.raftctl("restore", file, deployment.folder / "a", *identity, "--holders-gone")

        for group in map(str, absent["omitted"] + absent["deleted"]):
            deployment.plan.groups[group]["is_gone"] = True
        restored = lone_server(deployment, [*groups, *map(str, absent["omitted"] + absent["deleted"])])
        found[file.name] = {**pick(report, "cluster", "began"), "groups": groups, **absent, **restored}
    return found


def rewind(deployment: Deployment, revision: int) -> dict[str, Any]:
    """Recover group 1 on server a to just before a revision, and return its state and the snapshot that it used."""
    directory = deployment.folder / "a"
    original = directory.rename(deployment.folder / "original")
    shutil.copytree(original, directory)

    deployment.raftctl("recover", directory, "--before", revision, "--holders-gone", ACCEPT)
    snapshot_index = inspect(deployment, directory)["groups"]["1"]["snapshot_index"]
    found = {"snapshot_index": snapshot_index, **lone_server(deployment, ["1"])}

    shutil.rmtree(directory)
    original.rename(directory)
    return found


def rewinds(deployment: Deployment) -> dict[str, Any]:
    return {f"before {revision}": rewind(deployment, revision) for revision in deployment.plan.rewinds}


READERS: dict[str, Callable[[Deployment], dict[str, Any]]] = {
    reader.__name__: reader for reader in (directories, history, servers, backups, rewinds)
}
