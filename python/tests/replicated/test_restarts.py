"""What `open` waits for, and the snapshot that `close` takes."""

from __future__ import annotations

import asyncio
import signal
import sys
import threading

import pytest
import raft_engine
from cluster import SECONDS, Process, until
from raft_engine import Config, Dict, List, Replicated, command, recover, testing
from support import SETTINGS, started, undo

from .test_replicated import close_without_snapshot, open_shop, open_shops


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
    close_without_snapshot(site)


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
            assert list(site.banned) == ["1", "2", "3"]


def test_a_member_that_closes_under_load_does_not_go_back_in_time(cluster):
    addresses = cluster.addresses(3)
    sites = open_shops(cluster, Site, addresses)
    sites[1].ban("first", timeout=SECONDS)
    closed = sites.pop(next(id for id in sites if id != sites[1].node.wait_for_leader(SECONDS)))
    writer = next(iter(sites.values()))

    # Apply one more command between the final snapshot and the end of the server.
    running = closed.node.server._running
    take_snapshot = running.before_close

    def apply_another_command():
        take_snapshot()
        writer.ban("last", timeout=SECONDS)
        until(lambda: len(closed.banned) == 2, "the command on the closing member")

    running.before_close = apply_another_command
    for site in (closed, *sites.values()):
        site.close()
    assert list(open_shop(cluster, Site, closed.node.server.status().id, addresses).banned) == ["first", "last"]


def test_the_only_member_recovers_every_command_after_a_crash(cluster):
    addresses = cluster.addresses(1)
    leave_a_log(cluster, addresses, 20)
    assert len(open_shop(cluster, Site, 1, addresses).banned) == 20


@pytest.mark.parametrize("how", ["close", "async", "node"])
def test_old_commands_are_not_replayed_after_a_clean_shutdown(cluster, how):
    addresses = cluster.addresses(1)
    site = open_shop(cluster, Site, 1, addresses)
    site.ban("mallory", timeout=SECONDS)
    {"close": site.close, "async": lambda: asyncio.run(site.aio.close()), "node": site.node.close}[how]()

    assert list(testing.replay(cluster.directory / "1", Edited).banned) == ["mallory"]
    assert list(open_shop(cluster, Edited, 1, addresses).banned) == ["mallory"]


def test_a_snapshot_is_taken_when_the_interpreter_exits(cluster):
    program = f"""
import sys
sys.path[:0] = {sys.path!r}
import raft_engine
from {__name__} import Site
config = raft_engine.Config("shop", 1, "1", {cluster.addresses(1)!r}, settings={SETTINGS!r})
raft_engine.open(Site, config).__enter__().ban("mallory", timeout={SECONDS})
"""
    assert Process(cluster, "member", sys.executable, "-c", program).wait(SECONDS) == 0
    assert list(testing.replay(cluster.directory / "1", Edited).banned) == ["mallory"]


def test_a_stopped_group_does_not_take_a_snapshot(cluster):
    leave_a_log(cluster, cluster.addresses(1), 1)
    assert recover.inspect(cluster.directory / "1").groups[0].snapshot_index == 0


@pytest.mark.parametrize("problem", ["fails", "never ends"])
def test_a_problem_with_the_snapshot_does_not_prevent_the_close(cluster, monkeypatch, caplog, problem):
    def chunks():
        while problem == "never ends":
            yield b""
        raise OSError("no space")

    addresses = cluster.addresses(1)
    site = open_shop(cluster, Site, 1, addresses)
    site.ban("mallory", timeout=SECONDS)
    with monkeypatch.context() as patch:
        patch.setattr(site._core.machine, "snapshot", lambda: raft_engine.StreamedSnapshot(chunks()))
        patch.setattr("raft_engine.replicated._member._DISK_SECONDS", 0.1)
        site.close()

    assert "closing without a snapshot" in caplog.text
    assert list(open_shop(cluster, Site, 1, addresses).banned) == ["mallory"]


def test_closing_the_node_of_a_frozen_object_does_not_deadlock(cluster, monkeypatch):
    monkeypatch.setattr("raft_engine.replicated._member._STATE_LOCK_SECONDS", 0.01)
    site = open_shop(cluster, Site, 1, cluster.addresses(1))
    site.ban("mallory", timeout=SECONDS)

    def close():
        with site.frozen():
            site.node.close()

    started(close).result(SECONDS)


@pytest.fixture
def slow_site(cluster, monkeypatch):
    """A class whose replay lasts until its server begins to close, and an event that is set once the replay begins."""
    is_replaying, is_closing = threading.Event(), threading.Event()

    class Slow(Site):
        @command
        def ban(self, name: str) -> None:
            is_replaying.set()
            assert is_closing.wait(SECONDS)
            self.banned.append(name)

    addresses = cluster.addresses(1)
    leave_a_log(cluster, addresses, 2)
    close = raft_engine.Node.close
    monkeypatch.setattr(raft_engine.Node, "close", lambda node: (is_closing.set(), close(node)))

    yield raft_engine.open(Slow, config_of(cluster, addresses)), is_replaying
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


def test_a_clean_stop_keeps_the_point_before_the_last_command(cluster):
    addresses = cluster.addresses(1)
    limits = {"max_history_bytes": 2_000_000, "segment_bytes": 1 << 20, "log_target_bytes": 4 << 20}
    with open_shop(cluster, Documents, 1, addresses, **limits) as documents:
        for number in range(60):
            documents.put(number % 30, "x" * 100_000, timeout=SECONDS)
        documents.node.snapshot(SECONDS)
        documents.wipe(timeout=SECONDS)

    undo(cluster.directory / "1", lambda record: "wipe" in str(record.get("decoded")))
    with open_shop(cluster, Documents, 1, addresses, **limits) as documents:
        documents.read_barrier(SECONDS)
        assert len(documents.texts) == 30
