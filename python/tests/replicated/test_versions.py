"""Tests upgrading the class of a replicated object while its group is serving requests."""

import asyncio
import sys
import threading

import pytest
import raft_engine
from cluster import SECONDS, Process, until
from raft_engine import Config, Dict, Lock, Rejected, Replicated, command, field

from .roundtrip import call_bytes
from .test_replicated import SETTINGS, open_shop, open_shops


class Old(Replicated):
    total: int = 0

    @command
    def add(self, count: int) -> int:
        self.total += count
        return self.total


class New(Replicated):
    total: int = 0
    notes: Dict[str, int]
    nightly: Lock = field(version=2)

    @command(version=2)
    def add(self, count: int, note: str = "") -> int:
        self.total += count
        if note:
            self.notes[note] = count
        return self.total

    @add.earlier(version=1)
    def _add_1(self, count: int) -> int:
        self.total += count
        return self.total

    @command(version=2)
    def double(self) -> int:
        self.total *= 2
        return self.total


def test_new_versions_are_used_once_all_servers_know_them(cluster):
    addresses = cluster.addresses(2)
    shops = open_shops(cluster, Old, addresses)
    assert shops[1].add(1, timeout=SECONDS) == 1
    shops[1].close()
    shops[1] = open_shop(cluster, New, 1, addresses)

    # Calls that the old version supports succeed. The others wait for the second server to be upgraded.
    assert shops[1].add(1, timeout=SECONDS) == 2
    with pytest.raises(raft_engine.AbortedError, match="the group has version 1"):
        shops[1].add(1, "note", timeout=0.1)
    with pytest.raises(raft_engine.AbortedError, match="version 2 of double"):
        asyncio.run(shops[1].double.aio(timeout=0.1))
    with pytest.raises(raft_engine.AbortedError, match="version 2 of nightly"), shops[1].nightly.hold(ttl=9, timeout=0):
        pass

    # An application that bypasses these checks does not stop any server.
    with pytest.raises(Rejected, match="version 2"):
        shops[1].node.propose(call_bytes("double", version=2), SECONDS)
    assert shops[2].add(1, timeout=SECONDS) == 3

    waiting = threading.Thread(target=lambda: shops[1].add(1, "note"))
    waiting.start()
    shops[2].close()
    shops[2] = open_shop(cluster, New, 2, addresses)
    waiting.join(SECONDS)

    assert shops[2].double(timeout=SECONDS) == 8
    shops[1].read_barrier(SECONDS)
    assert (shops[1].total, dict(shops[1].notes)) == (8, {"note": 1})
    with shops[2].nightly.hold(ttl=9, timeout=SECONDS):
        until(lambda: shops[2].node.status().version == 2, "the version of the group")


def test_tasks_that_waited_for_a_version_are_not_overtaken(cluster):
    addresses = cluster.addresses(2)
    shops = open_shops(cluster, Old, addresses)
    assert shops[1].add(0, timeout=SECONDS) == 0
    shops[1].close()
    shop = open_shop(cluster, New, 1, addresses)

    async def upgrade():
        early = [asyncio.ensure_future(shop.add.aio(1, "early", timeout=SECONDS)) for _ in range(20)]
        await shop.add.aio(0, timeout=SECONDS)  # This call overtakes the waiting tasks.
        # The event loop stays blocked until the upgrade completes, so the early tasks are not yet aware of it.
        shops[2].close()
        open_shop(cluster, New, 2, addresses)
        shop.double(timeout=SECONDS)
        return await asyncio.gather(*early, asyncio.ensure_future(shop.add.aio(1, "late", timeout=SECONDS)))

    assert asyncio.run(upgrade()) == list(range(1, 22))


def test_a_restarted_server_does_not_revert_to_an_earlier_command_version(cluster):
    class Last(Old):
        @command(version=2)
        def add(self, count: int) -> int:
            return 2

        @add.earlier(version=1)
        def _add_1(self, count: int) -> int:
            return 1

    addresses = cluster.addresses(1)
    for _ in range(2):
        with open_shop(cluster, Last, 1, addresses) as shop:
            assert shop.add(0, timeout=SECONDS) == 2


def test_named_servers_with_generated_ids_agree_on_versions(cluster):
    addresses = {name: cluster.address() for name in "abc"}
    initial_members = ",".join(f"{name}={address}" for name, address in addresses.items())
    shared = {
        **SETTINGS,
        "initial_members": initial_members,
        "secret": raft_engine.generate_secret(),
        "replace_after_ms": 300,
    }

    def start(kind, name, directory):
        settings = {**shared, "name": name}
        config = Config("shop", 0, cluster.directory / directory, listen=addresses[name], settings=settings)
        return cluster.enter_context(raft_engine.open(kind, config))

    shops = {name: start(Old, name, name) for name in addresses}
    assert shops["a"].add(1, timeout=SECONDS) == 1
    for name, directory in (("a", "a"), ("b", "b"), ("c", "empty")):
        shops[name].close()
        shops[name] = start(New, name, directory)
    assert shops["c"].double(timeout=SECONDS) == 2


def test_versioned_commands_work_with_a_witness(cluster):
    addresses = cluster.addresses(3)
    file = cluster.directory / "witness.conf"
    file.write_text(f"cluster=shop\nid=3\nlisten={addresses[3]}\ndata_dir={cluster.directory / 'witness'}")
    Process(cluster, "witness", sys.executable, "-m", "raft_engine", "witness", file)
    first, second = (open_shop(cluster, New, id, addresses) for id in (1, 2))
    assert first.add(1, "a", timeout=SECONDS) == 1
    first.close()
    assert second.double(timeout=SECONDS) == 2


def test_an_old_application_cannot_open_a_newer_group(cluster):
    addresses = cluster.addresses(1)
    with open_shop(cluster, New, 1, addresses) as shop:
        assert shop.add(1, "a", timeout=SECONDS) == 1
    with pytest.raises(raft_engine.StartError, match="needs version 2"):
        open_shop(cluster, Old, 1, addresses)
