"""Tests upgrading the class of a replicated object while its group is serving requests."""

import asyncio
import sys
import threading

import pytest
import raft_engine
from cluster import SECONDS, Process
from raft_engine import Config, Dict, Lock, Rejected, Replicated, command, field
from raft_engine.replicated._command import command_bytes

from .roundtrip import restored
from .test_replicated import SETTINGS, close_without_snapshot, open_shop, open_shops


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
    with pytest.raises(Rejected, match="needs version 2"):
        shops[1].node.propose(command_bytes("double", 2, b"\x90"), SECONDS)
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
        assert shops[2].node.status().version == 2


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


def test_an_unversioned_new_command_stops_an_old_application_until_it_is_upgraded(cluster):
    class Careless(Old):
        @command
        def clear(self) -> None:
            self.total = 7

    addresses = cluster.addresses(1)
    shop = open_shop(cluster, Careless, 1, addresses)
    shop.clear(timeout=SECONDS)
    close_without_snapshot(shop)
    with pytest.raises(raft_engine.StoppedError, match="install it here") as caught:
        open_shop(cluster, Old, 1, addresses)
    assert isinstance(caught.value.__cause__, LookupError)
    assert open_shop(cluster, Careless, 1, addresses).add(1, timeout=SECONDS) == 8


class Parking(Replicated):
    permits: Dict[str, int]
    unused: int = 0

    @command
    def issue(self, plate: str) -> None:
        self.permits[plate] = 1


def parking_with(*names: str) -> type:
    return type("Parking", (Replicated,), {"__annotations__": dict.fromkeys(names, Dict[str, int])})


def test_a_renamed_field_is_an_error_instead_of_being_empty(cluster):
    addresses = cluster.addresses(1)
    with open_shop(cluster, Parking, 1, addresses) as parking:
        parking.issue("a", timeout=SECONDS)

    with pytest.raises(raft_engine.StoppedError, match="declares `passes` instead of `permits`"):
        open_shop(cluster, parking_with("passes"), 1, addresses)
    assert open_shop(cluster, Parking, 1, addresses).permits == {"a": 1}


def test_fields_can_be_removed_and_added_in_separate_releases():
    parking = Parking()
    parking.issue("a")
    removed = restored(parking, parking_with())
    added = restored(removed, parking_with("passes"))
    assert restored(added, Parking).permits == {"a": 1}


def test_a_field_without_data_can_be_renamed():
    parking = Parking()
    parking.issue("a")
    assert restored(parking, parking_with("permits", "renamed")).permits == {"a": 1}


class Replaced(Replicated):
    """Replaces the fields of `Parking`."""

    passes: Dict[str, int]

    @command
    def issue(self, plate: str) -> None:
        self.passes[plate] = 1


def test_a_release_that_replaced_an_empty_field_can_be_rolled_back(cluster):
    addresses = cluster.addresses(1)
    with open_shop(cluster, Parking, 1, addresses) as parking:
        parking.read_barrier(SECONDS)
    for plate in "ab":
        with open_shop(cluster, Replaced, 1, addresses) as replaced:
            replaced.issue(plate, timeout=SECONDS)

    with open_shop(cluster, Parking, 1, addresses) as parking:
        assert parking.permits == {}
    assert open_shop(cluster, Replaced, 1, addresses).passes == {"a": 1, "b": 1}


def test_a_rollback_can_skip_releases():
    replaced = restored(restored(Parking(), parking_with("permits")), Replaced)
    replaced.issue("a")
    assert restored(restored(replaced, parking_with("passes", "fines")), Parking).permits == {}


def test_a_release_that_was_rolled_back_is_a_rename_once_the_field_has_data():
    parking = restored(restored(Parking(), Replaced), Parking)
    parking.issue("a")
    with pytest.raises(LookupError, match="declares `passes` instead of `permits`"):
        restored(parking, Replaced)


def test_reusing_the_name_of_an_earlier_field_is_still_a_rename():
    replaced = restored(Parking(), Replaced)
    replaced.issue("a")
    with pytest.raises(LookupError, match="declares `permits` instead of `passes`"):
        restored(replaced, parking_with("permits"))


def test_earlier_fields_do_not_affect_the_digests():
    upgraded, new = restored(Parking(), Replaced)._core.machine, restored(Replaced())._core.machine
    assert (upgraded.digest(), upgraded.state_digest()) == (new.digest(), new.state_digest())
