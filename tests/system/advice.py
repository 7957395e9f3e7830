"""An operator who does what `raftctl status` says, and nothing else, until every group is healthy."""

from __future__ import annotations

import re
import shlex
from typing import Any

from deployment import Deployment, Failure, Server
from history import History

PATIENCE_SECONDS = 60
NEW_SERVER = re.compile(r"[Ss]tart a (?:new )?(server|witness) with ID (\d+) and an empty directory")
CONTACT = re.compile(r"join through ([\d.]+:\d+)")
ADD_COMMAND = re.compile(r"`raftctl (add .*?)`")


def follow_advice(deployment: Deployment, history: History) -> None:
    deadline = history.now() + PATIENCE_SECONDS
    unchecked = list(deployment.groups)
    while unchecked:
        # A server that is still starting its groups must not be mistaken for one that needs a restart.
        started = [server for server in deployment.servers if server.has_started]
        status = deployment.status(unchecked[0])
        if status["health"] == "healthy":
            unchecked.pop(0)
            continue
        if history.now() > deadline:
            raise Failure("advice", f"group {status['group']} is still {status['health']}: {status['problems']}")

        if any(act_on(deployment, history, status, problem, started) for problem in status["problems"]):
            unchecked = list(deployment.groups)
        elif any(problem["code"] == "other-groups" for problem in status["problems"]):
            unchecked.append(unchecked.pop(0))
        history.pause(0.2)


def act_on(
    deployment: Deployment, history: History, status: dict[str, Any], problem: dict[str, Any], started: list[Server]
) -> bool:
    """Perform the first applicable step of a remedy. Returns false if the only thing to do is to wait."""
    addresses = [each["address"] for each in status["servers"] if problem["server"] in (None, each["id"])]
    concerned = [server for server in deployment.servers if server.address in addresses or problem["server"] is None]
    stopped = [server for server in concerned if not server.is_running]
    empty = [server for server in stopped if not server.directory.exists()]

    for step in problem["remedy"]:
        if problem["code"] == "no-answer" or re.match(r"Start .* with its usual arguments(\.| and its own)", step):
            servers, action = [server for server in stopped if server not in empty], Server.start
        elif re.search(r"with the same arguments and an empty directory|usual arguments, unless you", step):
            servers, action = [server for server in empty if server.name in step], Server.start
        elif re.search(r"[Rr]estart .* with (the same|its usual) arguments", step):
            servers, action = [server for server in concerned if server in started], Server.restart
        elif (new := NEW_SERVER.search(step)) and status["leader"]:
            servers = [server for server in empty if server.is_witness == (new[1] == "witness")][:1]
            action = lambda server, step=step: add_new_server(deployment, history, server, step)  # noqa: E731
        else:
            continue

        for server in servers:
            history.note(f"{server.name}: {step}")
            action(server)
        if servers:
            return True
    return False


def add_new_server(deployment: Deployment, history: History, server: Server, step: str) -> None:
    """Start a server under the suggested ID, and add it to every group with the suggested command."""
    server.id = int(NEW_SERVER.search(step)[2])
    server.contacts = CONTACT.findall(step)
    server.start()

    words = shlex.split(ADD_COMMAND.search(step)[1].replace("HOST:PORT", server.address))
    for group in deployment.groups:
        retry_raftctl(
            deployment, history, *words[: words.index("--group") if "--group" in words else None], "--group", group
        )


def retry_raftctl(deployment: Deployment, history: History, *words: Any) -> None:
    """Run a command that may have to be retried because the group is busy, or a new server is not listening yet."""
    deadline = history.now() + 20
    while history.now() < deadline:
        if deployment.try_raftctl(*words).returncode == 0:
            return
        history.pause(0.3)
    deployment.raftctl(*words)
