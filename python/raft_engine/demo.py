"""An interactive demo that runs three servers in separate processes. Start it with `python -m raft_engine.demo`."""

from __future__ import annotations

import contextlib
import json
import logging
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

from .config import Config
from .errors import RaftError
from .replicated import Dict, Replicated, command, open
from .types import STALE

_CLUSTER = "demo"
_SECONDS = 10.0
_HELP = """\
  set KEY VALUE   write a key to all servers
  get KEY         read a key from one server
  list            read all keys from one server
  kill [ID]       kill a server with SIGKILL (default: the leader)
  start [ID]      restart a server (default: all dead servers)
  status          show each server's role
  quit
Any running server accepts commands, as long as two of the three are running."""


class Notes(Replicated):
    """The demo's replicated state."""

    notes: Dict[str, str]

    @command
    def set(self, key: str, value: str) -> str | None:
        """Set a note and return its previous value."""
        before = self.notes.get(key)
        self.notes[key] = value
        return before


def serve(id: int, directory: str, addresses: list[str]) -> None:
    """Run one server, reading JSON requests from stdin and writing JSON responses to stdout, one per line."""
    logging.getLogger("raft_engine").setLevel(logging.CRITICAL)
    members = dict(enumerate(addresses, 1))
    config = Config(_CLUSTER, id, Path(directory, str(id)), members, settings={"election_timeout_ms": 500})

    with open(Notes, config) as notes:
        print(json.dumps("ready"), flush=True)
        for line in sys.stdin:
            verb, *words = json.loads(line)
            answer: object
            try:
                if verb == "set":
                    answer = notes.set(*words, timeout=_SECONDS)
                elif verb == "get":
                    answer = notes.notes.get(words[0])
                elif verb == "list":
                    answer = notes.notes.copy()
                else:
                    status = notes.node.status()
                    with notes.frozen(STALE):
                        answer = f"{status.role.value}, term {status.term}, {len(notes.notes)} notes"
            except RaftError as error:
                answer = f"{type(error).__name__}: {error}"
            print(json.dumps(answer), flush=True)


class _Servers:
    """The processes of the three servers."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]
        self.addresses = [f"127.0.0.1:{each.getsockname()[1]}" for each in sockets]
        for each in sockets:
            each.close()
        self._processes: dict[int, subprocess.Popen[str]] = {}

    def start(self, ids: list[int]) -> None:
        for id in ids:
            program = f"from raft_engine import demo; demo.serve({id}, {self._directory!r}, {self.addresses!r})"
            self._processes[id] = subprocess.Popen(
                [sys.executable, "-c", program],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                start_new_session=True,  # Only the demo receives Ctrl-C, and it then kills the servers.
            )
        for id in ids:
            self._answer(id)

    def running(self) -> list[int]:
        return [id for id, process in sorted(self._processes.items()) if process.poll() is None]

    def kill(self, id: int) -> None:
        self._processes[id].kill()
        self._processes[id].communicate()

    def ask(self, id: int, *words: str) -> object:
        stdin = self._processes[id].stdin
        assert stdin is not None, "stdin was opened as a pipe"
        print(json.dumps(words), file=stdin, flush=True)
        return self._answer(id)

    def _answer(self, id: int) -> object:
        stdout = self._processes[id].stdout
        assert stdout is not None, "stdout was opened as a pipe"
        line = stdout.readline()
        return json.loads(line) if line else f"server {id} has died"

    def leader(self) -> int | None:
        return next((id for id in self.running() if str(self.ask(id, "status")).startswith("leader")), None)


def _run(servers: _Servers, verb: str, words: list[str]) -> str:
    """Execute one line of user input and return the text to display."""
    running = servers.running()
    if verb in ("kill", "start"):
        chosen = [int(word) for word in " ".join(words).split() if word in ("1", "2", "3")]
        if words and not chosen:
            return "the server ID must be 1, 2 or 3"

        if verb == "start":
            dead = [id for id in chosen or (1, 2, 3) if id not in running]
            servers.start(dead)
            return f"started {' '.join(map(str, dead)) or 'none'}"

        leader = servers.leader()
        victims = [id for id in chosen if id in running] or ([leader] if leader and not chosen else [])
        for id in victims:
            servers.kill(id)
        return f"killed {' '.join(map(str, victims)) or 'none'}"

    if verb == "status":
        return "\n".join(f"server {id}: {servers.ask(id, 'status') if id in running else 'dead'}" for id in (1, 2, 3))

    counts = {"set": 2, "get": 1, "list": 0}
    if counts.get(verb) != len(words):
        return f"unknown command; available commands:\n{_HELP}" if verb != "help" else _HELP
    if not running:
        return "all servers are dead: use `start` to restart them"

    answer = servers.ask(running[0], verb, *words)
    if verb == "set":
        return f"{'ok' if answer is None else 'ok, replaced ' + json.dumps(answer)}   (server {running[0]})"
    return f"{json.dumps(answer)}   (server {running[0]})"


def main() -> int:
    """Run the demo until the user quits."""
    with tempfile.TemporaryDirectory(prefix="raft-demo-") as directory:
        servers = _Servers(directory)
        print("starting three servers", flush=True)
        try:
            servers.start([1, 2, 3])
            servers.ask(1, "list")  # Returns when there is a leader.

            status_command = f"raftctl status --cluster {_CLUSTER} --address {servers.addresses[0]}"
            print(f"{_HELP}\nIn another terminal: {status_command}")
            with contextlib.suppress(EOFError):
                while words := input("> ").split(maxsplit=2) or ["help"]:
                    if words[0] in ("quit", "exit"):
                        break
                    print(_run(servers, words[0], words[1:]), flush=True)
        finally:
            for id in servers.running():
                servers.kill(id)
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
