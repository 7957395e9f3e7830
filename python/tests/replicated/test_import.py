"""The logs and snapshots of 1.0.0-rc.1 and rc.2. tests/compatibility compares the import with those releases."""

import datetime

import msgspec
import pytest
import raft_engine
from raft_engine import Dict, Lock, Rejected, Replicated, SchemaError, command, migration

from .roundtrip import call_bytes, restore, upgraded


class Shop(Replicated):
    orders: Dict[str, int]
    nightly: Lock

    @command
    def order(self, name: str, count: int) -> None:
        self.orders[name] = count

    @command
    def touch(self, key: str, new: str = "") -> None:
        count = self.orders.pop(key, 0)
        self.orders.update(dict.fromkeys(new, 0))
        self.orders[key] = count + 1

    @command
    def act(self, what: str, detail: int) -> int:
        if what == "write":
            self.orders["key"] = detail
        elif what == "timer":
            self.after(1, self.order, "timer", detail)
        elif what == "reject":
            raise Rejected(f"reason {detail}")
        elif what == "reject with code":
            raise Rejected("reason", detail)
        elif what == "fail":
            self.orders["key"] = detail
            raise (ValueError if detail else KeyError)(detail)
        return detail if what == "return" else 0


def entry(revision, name, *arguments):
    """Return a logged command, or a tick if the name is empty. Revisions are one second apart."""
    data = call_bytes(name, *arguments) if name else b""
    return raft_engine.Command(revision, 1, revision * 10**9, data, revision * 10**9, is_tick=not name, version=1)


def replay(shop, *entries):
    list(shop._core.machine.apply(entries))
    return shop._core.machine.digest().hex()


def old_snapshot(**fields):
    parts = [("", (5, 6, b"", 0)), (".declared", sorted([".timers", *fields])), *fields.items()]
    return b"raftobj2" + b"".join(len(part).to_bytes(4, "little") + part for part in map(msgspec.msgpack.encode, parts))


ACTIONS = ("write", "timer", "return", "reject with code", "reject", "fail")
LOG = [
    *(entry(revision, "act", what, revision) for revision, what in enumerate(ACTIONS, 1)),
    entry(7, "nightly.take", 1, 1.0, "ann"),
    entry(9, ""),
    entry(10, "nightly.release", 1),
]
DIGEST = "ee62cd2aec38e17c008c619256ecffec1c9503c4b67c3fac96792a1cae5ffde9"


def test_the_log_has_the_digest_that_rc_2_recorded():
    assert replay(shop := Shop(), *LOG) == DIGEST
    assert shop.orders == {"key": 1, "timer": 2}


def test_an_edited_command_has_another_digest():
    class Edited(Shop):
        @command
        def order(self, name: str, count: int) -> None:
            self.orders[name] = 2 * count

    assert replay(Edited(), *LOG) != DIGEST


def test_logged_commands_set_timers_by_the_rules_of_rc_2():
    class Scheduling(Shop):
        @command
        def mix_the_clocks(self) -> None:
            self.at(self.now + 900, self.order, "accepted", 1)

        @command
        def pass_a_timedelta(self) -> None:
            self.after(datetime.timedelta(hours=1), self.order, "failed", 1)

    log = [
        raft_engine.Command(revision, 1, 10**9, call_bytes(name), 1_900_000_000 * 10**9, version=1)
        for revision, name in enumerate(["mix_the_clocks", "pass_a_timedelta"], 1)
    ]
    replay(shop := Scheduling(), *log)
    assert [pending.arguments for pending in shop.pending_timers()] == [("accepted", 1)]


def test_the_migrations_that_rc_2_has_run_are_recorded():
    class Migrated(Shop):
        @migration(version=2)
        def _double(self) -> None:
            self.orders["ann"] *= 2

    class Reused(Shop):
        @migration(version=2)
        def _triple(self) -> None:
            self.orders["ann"] *= 3

    replay(shop := Migrated(), raft_engine.Command(1, 1, 0, call_bytes("order", "ann", 1), 0, version=2))
    shop = upgraded(upgraded(shop, Migrated), Migrated)
    assert shop.orders == {"ann": 1}
    with pytest.raises(SchemaError, match="_triple"):
        upgraded(shop, Reused)


def test_a_missing_command_is_named():
    with pytest.raises(LookupError, match="command refund, .* the class that wrote it"):
        replay(Shop(), entry(1, "refund"))


@pytest.mark.parametrize(("is_rc_1", "order"), [(True, "abcd"), (False, "cadb")])
def test_a_reinserted_key_keeps_its_place_only_in_the_commands_of_rc_1(is_rc_1, order):
    shop = Shop()
    machine = shop._core.machine
    machine.store.replace(machine.importer.initial_state(is_rc_1), False)
    list(
        machine.apply([*(entry(at, "touch", key, "") for at, key in enumerate("abca", 1)), entry(5, "touch", "b", "d")])
    )
    assert "".join(shop.orders) == order

    shop.touch("a")
    assert list(shop.orders)[-1] == "a"


def test_a_field_that_the_class_omits_survives_the_import():
    class WithNotes(Shop):
        notes: Dict[str, str]

    restore(shop := Shop(), old_snapshot(orders=[("ann", 1)], nightly=[], notes=[("ann", "pays late")]))
    shop.order("bob", 2)

    restore(later := WithNotes(), shop._core.machine.store.view().snapshot())
    later.order("eve", 3)
    assert (later.orders, later.notes) == ({"ann": 1, "bob": 2, "eve": 3}, {"ann": "pays late"})


@pytest.mark.parametrize(
    ("snapshot", "error", "message"),
    [
        (old_snapshot(orders=[("ann", "one")], nightly=[]), SchemaError, "a different type for `orders`"),
        (old_snapshot(purchases=[("ann", 1)], nightly=[]), SchemaError, "adds `orders` and omits `purchases`"),
        (b"raftobj0", ValueError, "Start the server with the release that wrote it"),
    ],
    ids=["retyped", "renamed", "unknown"],
)
def test_a_snapshot_that_would_be_misread_is_refused(snapshot, error, message):
    with pytest.raises(error, match=message):
        restore(Shop(), snapshot)
