"""What `open` waits for, and what survives a restart."""

from __future__ import annotations

import asyncio
import shutil
import signal
import sys
import threading

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import STALE, Config, Dict, List, Replicated, command, testing
from raft_engine.replicated._machine import Machine
from support import SETTINGS, started, undo

from .test_replicated import open_shop, open_shops


class Site(Replicated):
    banned: List[str]

    @command
    def ban(self, name: str) -> None:
        self.banned.append(name)


class Edited(Site):
    @command
    def ban(self, name: str) -> None: ...


def config_of(cluster, addresses: dict) -> Config:
    return Config("shop", 1, cluster.directory / "1", addresses, settings=SETTINGS)


def leave_a_log(cluster, addresses: dict, count: int) -> None:
    site = open_shop(cluster, Site, 1, addresses)
    for _ in range(count):
        site.ban("mallory", timeout=SECONDS)
    site.close()


def test_the_state_is_complete_after_a_clean_restart_without_a_quorum(cluster):
    addresses = cluster.addresses(3)
    sites = open_shops(cluster, Site, addresses)
    for id, site in sites.items():
        site.ban(str(id), timeout=SECONDS)
    for site in sites.values():
        site.read_barrier(SECONDS)
    for site in sites.values():
        site.close()

    for id in addresses:
        with open_shop(cluster, Site, id, addresses) as site:
            with site.frozen(STALE):
                assert list(site.banned) == ["1", "2", "3"]


def test_the_only_member_recovers_every_command_after_a_crash(cluster):
    addresses = cluster.addresses(1)
    leave_a_log(cluster, addresses, 20)
    assert len(open_shop(cluster, Site, 1, addresses).banned) == 20


def test_old_commands_do_not_run_again(cluster):
    addresses = cluster.addresses(1)
    leave_a_log(cluster, addresses, 1)
    assert list(testing.replay(cluster.directory / "1", Edited).banned) == ["mallory"]
    assert list(open_shop(cluster, Edited, 1, addresses).banned) == ["mallory"]


@pytest.fixture
def slow_site(cluster, monkeypatch):
    """An object whose replay lasts until its server begins to close, and an event that is set when it starts."""
    is_replaying, is_closing = threading.Event(), threading.Event()

    changed = Machine.changed

    def change_slowly(machine, changes):
        is_replaying.set()
        assert is_closing.wait(SECONDS)
        changed(machine, changes)

    addresses = cluster.addresses(1)
    leave_a_log(cluster, addresses, 2)
    monkeypatch.setattr(Machine, "changed", change_slowly)
    close = raft_engine.Node.close
    monkeypatch.setattr(raft_engine.Node, "close", lambda node: (is_closing.set(), close(node)))

    yield raft_engine.open(Site, config_of(cluster, addresses)), is_replaying
    assert is_closing.is_set()
    assert len(open_shop(cluster, Site, 1, addresses).banned) == 2


async def test_cancellation_interrupts_the_replay(slow_site):
    opening, is_replaying = slow_site
    task = asyncio.ensure_future(opening)
    assert await asyncio.to_thread(is_replaying.wait, SECONDS)
    task.cancel()
    await asyncio.wait([task], timeout=SECONDS)
    assert task.cancelled()


def test_ctrl_c_interrupts_the_replay(slow_site, request):
    # Background jobs start with SIGINT ignored.
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    request.addfinalizer(lambda: signal.signal(signal.SIGINT, previous))

    opening, is_replaying = slow_site
    main = threading.get_ident()

    def is_waiting() -> bool:
        frame = sys._current_frames()[main]
        return is_replaying.is_set() and frame.f_code.co_filename == threading.__file__

    started(lambda: until(is_waiting, "the replay") and signal.pthread_kill(main, signal.SIGINT))
    with pytest.raises(KeyboardInterrupt), opening:
        pass


class Documents(Replicated):
    texts: Dict[int, str]

    @command
    def put(self, key: int, text: str) -> None:
        self.texts[key] = text

    @command
    def wipe(self) -> None:
        self.texts.clear()


def test_a_rewound_copy_shows_the_data_before_a_mistake(cluster):
    members = open_shops(cluster, Documents, cluster.addresses(3))
    members[1].put(1, "valuable", timeout=SECONDS)
    members[1].wipe(timeout=SECONDS)
    members[1].put(2, "later", timeout=SECONDS)
    members[1].close()

    copy = shutil.copytree(cluster.directory / "1", cluster.directory / "copy")
    undo(copy, lambda record: "wipe" in str(record.get("decoded")))
    assert testing.replay(copy, Documents).texts == {1: "valuable"}
    assert members[2].texts == {2: "later"}


def test_a_clean_stop_keeps_the_point_before_the_last_command(cluster):
    addresses = cluster.addresses(1)
    limits = {"max_history_bytes": 2_000_000, "segment_bytes": 1 << 20, "log_target_bytes": 4 << 20}
    with open_shop(cluster, Documents, 1, addresses, **limits) as documents:
        for number in range(60):
            documents.put(number % 30, "x" * 100_000, timeout=SECONDS)
        until(lambda: [documents.node.snapshot(SECONDS)], "a snapshot", despite=raft_engine.BusyError)
        documents.wipe(timeout=SECONDS)

    undo(cluster.directory / "1", lambda record: "wipe" in str(record.get("decoded")))
    with open_shop(cluster, Documents, 1, addresses, **limits) as documents:
        documents.read_barrier(SECONDS)
        assert len(documents.texts) == 30
