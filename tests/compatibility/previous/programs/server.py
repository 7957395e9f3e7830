"""Runs a member until SIGTERM: server.py machine|coordination|object KEY=VALUE...

The keys are those of a witness's configuration file, plus `members` or `join` for a server with a fixed ID.
"""

from __future__ import annotations

import signal
import sys
from contextlib import AbstractContextManager

import raft_engine
from journals import Journal, JournalObject
from raft_engine.coordination import Kv


def configure(settings: dict[str, str]) -> raft_engine.Config:
    id, members, join = settings.pop("id"), settings.pop("members", None), settings.pop("join", None)
    return raft_engine.Config(
        cluster=settings.pop("cluster"),
        id=0 if id == "auto" else int(id),
        data_dir=settings.pop("data_dir"),
        listen=settings.pop("listen"),
        members=dict(enumerate(members.split(","), 1)) if members else None,
        join=join.split(",") if join else None,
        settings=settings,
    )


def open_member(kind: str, config: raft_engine.Config) -> AbstractContextManager[object]:
    if kind == "machine":
        return raft_engine.Node(Journal(), config)
    if kind == "coordination":
        return Kv.open(config)
    return raft_engine.open(JournalObject, config)


def main(kind: str, *pairs: str) -> None:
    config = configure(dict(pair.split("=", 1) for pair in pairs))
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    with open_member(kind, config):
        signal.sigwait([signal.SIGTERM])


if __name__ == "__main__":
    main(*sys.argv[1:])
