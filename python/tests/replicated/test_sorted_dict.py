"""`SortedDict`: ranges, watches, and changes between releases. Its model test covers what it shares with `Dict`."""

import enum
from dataclasses import field, make_dataclass
from decimal import Decimal
from typing import NamedTuple

import pytest
from cluster import SECONDS
from raft_engine import (
    Changed,
    Dict,
    NotInCommandError,
    Rejected,
    Replicated,
    SchemaError,
    SortedDict,
    command,
    migration,
    query,
)
from raft_engine.machine import Request
from support import started

from .roundtrip import restore, restored, snapshot_of, upgraded
from .test_collection_costs import filled, in_command
from .test_replicated import open_shop
from .test_sorted_keys import index_class


def index_of(kind, *keys):
    index = index_class(kind)()
    for number, key in enumerate(keys):
        index.put(key, number)
    return index


def keys_in(index, *args, **kwargs):
    return [key for key, _ in index.entries.range(*args, **kwargs)]


# ---- Ranges ----


@pytest.mark.parametrize("reverse", [False, True])
def test_pages_cover_a_prefix_exactly_once(reverse):
    keys = [(tenant, number) for tenant in ("a", "a\0", "ab", "") for number in range(7)]
    index, seen = index_of(tuple[str, int], *keys), []
    while page := keys_in(index, prefix=("a",), after=seen[-1] if seen else None, reverse=reverse, limit=3):
        seen += page
    assert seen == sorted(keys[:7], reverse=reverse)


@pytest.mark.parametrize(
    "keys", [["", "a", "a\0", "a\0b", "a\1", "ab", "b"], [b"", b"\0", b"\0\0", b"a\xff", b"b", b"\xff", b"\xff\xff"]]
)
def test_a_prefix_of_a_string_selects_like_startswith(keys):
    index = index_of(type(keys[0]), *keys)
    for prefix in keys:
        assert keys_in(index, prefix=prefix) == [key for key in keys if key.startswith(prefix)]


@pytest.mark.parametrize(
    ("kind", "arguments", "error", "message"),
    [
        (int, {"start": "a"}, TypeError, "`str` cannot be compared with `int`"),
        (int, {"prefix": 1}, TypeError, "tuples, strings or bytes"),
        (tuple[str, int], {"prefix": "a"}, TypeError, "`str` cannot be compared with `tuple`"),
        (tuple[str, int], {"after": ("a", None)}, TypeError, "`None` cannot be compared with `int`"),
        (int, {"limit": -1}, ValueError, "must not be negative"),
    ],
)
def test_a_wrong_argument_fails_at_the_call(kind, arguments, error, message):
    with pytest.raises(error, match=f"entries: .*{message}"):
        index_of(kind).entries.range(**arguments)


def test_lookups_and_errors_are_those_of_a_dict():
    index = index_of(int, 2, 1)
    assert (index.entries[2.0], index.entries.get("a"), index.entries.get(1.5)) == (0, None, None)
    assert repr(index.entries) == "SortedDict({1: 1, 2: 0})"
    with pytest.raises(TypeError, match="unhashable"):
        index.entries.get([])
    with pytest.raises(NotInCommandError):
        index.entries[3] = 0
    with pytest.raises(Rejected, match="ordered does not contain 7"):
        in_command(filled(1), lambda store: store.ordered.pop(7))


# ---- Watches ----


class Book(Replicated):
    bids: SortedDict[Decimal, int]

    @command
    def bid(self, price: Decimal, count: int) -> None:
        self.bids[price] = count

    @command
    def close_all(self) -> None:
        self.bids.clear()

    @query(waits=True)
    def count_at(self, price: Decimal) -> int:
        if price not in self.bids:
            self.bids.wait_for_change(price)
        return self.bids[price]


def test_a_watch_reports_the_stored_key_and_merges_its_changes():
    book = Book()
    watch = book.bids.watch()
    book.bid(Decimal("1.0"), 1)
    book.bid(Decimal("1"), 2)
    assert watch.wait(0)
    assert repr(next(watch)) == repr(Changed(Decimal("1.0"), None, 2))

    book.bid(Decimal("2"), 1)
    book.close_all()
    book.close()
    assert list(watch) == [Changed(Decimal("1.0"), 2, None)]


def test_the_watch_of_a_priority_queue_merges_all_changes():
    store = filled(0)
    watch = store.heap.watch()
    for priority in range(3):
        in_command(store, lambda store, priority=priority: store.heap.put(0, priority))
    store.close()
    assert list(watch) == [3]


def test_a_query_waits_for_its_own_key():
    core = Book()._core

    def topic(price):
        return core.machine.query(Request(core.release.queries["count_at"].encode((Decimal(price),), {}))).prefix

    assert topic("1") == topic("1.0") != topic("2")


def test_a_waiting_query_is_woken_by_an_equal_key(cluster):
    book = open_shop(cluster, Book, 1, cluster.addresses(1))
    book.bid(Decimal(2), 1, timeout=SECONDS)
    waiting = started(lambda: book.count_at(Decimal("1.00"), timeout=SECONDS))
    book.bid(Decimal(3), 1, timeout=SECONDS)
    book.bid(Decimal(1), 5, timeout=SECONDS)
    assert waiting.result(5) == 5  # Sooner than the query would ask again by itself.


# ---- Releases ----


def key_class(*attributes):
    return make_dataclass("Key", attributes, frozen=True, order=True)


def declaring(annotation):
    return type("Index", (Replicated,), {"__annotations__": {"entries": annotation}})


Key = key_class(("a", int), ("b", int, 0))
Row = NamedTuple("Row", [("a", int)])
Level = enum.IntEnum("Level", {"LOW": 1, "HIGH": 3})


class LongerRow(NamedTuple):
    a: int
    b: int = 0


@pytest.mark.parametrize(
    ("old", "key", "new"),
    [
        (Key, Key(1), key_class(("a", int), ("b", int, 0), ("c", int, 0))),
        (Key, Key(1), key_class(("a", int))),
        (Key, Key(1), key_class(("b", int, 0), ("a", int, 0))),
        (Key, Key(1), key_class(("a", int), ("b", int, field(default=0, compare=False)))),
        (tuple[Row, ...], (Row(1),), tuple[LongerRow, ...]),
        (int, 1, float),
        (Level, Level.LOW, enum.IntEnum("Level", {"LOW": 4, "HIGH": 3})),
    ],
)
def test_a_change_of_the_order_needs_a_migration_unless_there_is_no_data(old, key, new):
    changed = declaring(SortedDict[new, int])
    with pytest.raises(SchemaError, match=r"`entries`.*@migration"):
        upgraded(index_of(old, key), changed)

    emptied = upgraded(declaring(SortedDict[old, int])(), declaring(SortedDict[old, int]))  # Records the type.
    assert len(upgraded(emptied, changed).entries) == 0


def test_a_new_member_sorts_among_the_existing_keys():
    longer = enum.IntEnum("Level", {"LOW": 1, "HIGH": 3, "NORMAL": 2})
    index = upgraded(index_of(Level, Level.HIGH, Level.LOW), index_class(longer))
    index.put(longer.NORMAL)
    assert [level.name for level in index.entries] == ["LOW", "NORMAL", "HIGH"]

    rolled_back = upgraded(index, index_class(Level))
    assert keys_in(rolled_back, 3) == [Level.HIGH]
    with pytest.raises(SchemaError, match="cannot represent"):
        list(rolled_back.entries)


def test_an_attribute_that_is_not_compared_can_be_added():
    noted = key_class(("a", int), ("b", int, 0), ("note", str, field(default="", compare=False)))
    assert upgraded(index_of(Key, Key(1)), index_class(noted)).entries[noted(1, 0, "any")] == 0


def converting(annotation):
    class Converted(Replicated):
        entries: annotation

        @migration(version=2)
        def _convert(self, old) -> None:
            self.entries.update(old.entries)
            assert all(self.entries[key] == value for key, value in old.entries.items())

    return Converted


def test_a_migration_sorts_the_keys_again():
    swapped = key_class(("b", int), ("a", int))
    index = upgraded(index_of(Key, Key(2, 1), Key(1, 2)), converting(SortedDict[swapped, int]))
    assert list(index.entries.items()) == [(swapped(a=2, b=1), 0), (swapped(a=1, b=2), 1)]


def test_a_migration_reads_the_keys_in_order():
    assert list(upgraded(index_of(int, 2, 1), converting(Dict[int, int])).entries.items()) == [(1, 1), (2, 0)]


@pytest.mark.parametrize(("kind", "value"), [(int, 7), (tuple[int, int], (1, 7))])
def test_a_dict_becomes_a_sorted_dict_while_it_is_watched(kind, value):
    class Before(Replicated):
        entries: Dict[int, kind]

        @command
        def fill(self) -> None:
            self.entries.update({2: value, 1: value})

    before = Before()
    before.fill()
    with pytest.raises(SchemaError, match="from `Dict` to `SortedDict`"):
        len(restored(before, declaring(SortedDict[int, kind])).entries)

    after = restored(before, converting(SortedDict[int, kind]))
    watch = after.entries.watch()
    restore(after, snapshot_of(upgraded(before, type(after))))
    after.close()
    assert list(after.entries) == [1, 2]
    assert list(watch) == [Changed(1, None, value), Changed(2, None, value)]
