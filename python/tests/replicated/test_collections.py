"""Tests how collections and plain attributes interact with digests, snapshots, threads and Ctrl-C."""

from __future__ import annotations

import itertools
import math
import threading
from operator import delitem, setitem

import pytest
from cluster import SECONDS
from raft_engine import Changed, Dict, List, Rejected, Replicated, Set, command
from support import started

from .roundtrip import restore, restored, snapshot_of
from .test_collection_costs import WRITES, Store, fill, filled, in_command
from .test_commands import is_interrupted_at


def digest_after(*actions) -> bytes:
    """Return the digest of a small `Store` after one command that performs the actions."""
    store = filled(5)
    in_command(store, lambda s: [each(s) for each in actions])
    return store._core.machine.digest()


def test_different_contents_have_different_digests():
    actions = [
        lambda s: None,
        lambda s: setitem(s.table, 1, 7),
        lambda s: setitem(s.table, 1, 8),
        lambda s: setitem(s.table, 2, 7),
        lambda s: s.table.update({7: 0, 8: 0}),
        lambda s: (s.table.clear(), s.table.update({8: 0, 7: 0})),
        lambda s: delitem(s.table, 1),
        lambda s: s.table.clear(),
        lambda s: s.members.add(7),
        lambda s: s.members.remove(1),
        lambda s: s.members.clear(),
        lambda s: s.items.append(7),
        lambda s: s.items.append(8),
        lambda s: setitem(s.items, 0, 7),
        lambda s: s.items.pop(),
        lambda s: s.line.put(7),
        lambda s: s.line.put(8),
        lambda s: s.line.get(),
        lambda s: s.line.clear(),
        lambda s: s.heap.put(7, 1),
        lambda s: s.heap.put(7, 2),
        lambda s: s.heap.put(8, 2),
        lambda s: s.heap.get(),
    ]
    assert len({digest_after(action) for action in actions}) == len(actions)


def test_the_digest_ignores_the_order_of_independent_changes():
    actions = [
        lambda s: setitem(s.table, 1, s.table[1] + 1),
        lambda s: setitem(s.table, 1, s.table[1] + 2),
        lambda s: (delitem(s.table, 2), s.members.remove(2)),
        lambda s: (s.members.remove(3), s.line.put(1)),
    ]
    assert len({digest_after(*order) for order in itertools.permutations(actions)}) == 1


def test_an_attribute_is_not_affected_by_a_new_initial_value():
    class Before(Replicated):
        written: int = 10
        rejected: int = 10

        @command
        def write(self, name: str) -> None:
            setattr(self, name, 10)
            if name == "rejected":
                raise Rejected("on request")

    class After(Before):
        written: int = 20
        rejected: int = 20

    before = Before()
    before.write("written")
    with pytest.raises(Rejected):
        before.write("rejected")

    after = restored(restored(before), After)
    assert (after.written, after.rejected) == (10, 10)


def test_both_ends_of_a_dict_are_found_after_removals_in_any_order():
    def check(s: Store, order: tuple[int, ...]) -> None:
        plain = s.table.copy()
        for key in order:
            del s.table[key], plain[key]
            assert (list(s.table), list(reversed(s.table))) == (list(plain), list(reversed(plain)))
        assert s.table.popitem() == plain.popitem()

    store = filled(5)
    for order in itertools.permutations(range(5), 4):
        in_command(store, lambda s, order=order: check(s, order), is_rejected=True)


def test_set_operators_add_a_list_in_its_own_order():
    class Tags(Replicated):
        tags: Set[str]

        @command
        def toggle(self, tags: tuple[str, ...]) -> None:
            self.tags ^= tags

    tags, names = Tags(), tuple(map(str, range(100)))
    tags.toggle(names)
    assert tuple(tags.tags) == names


def test_a_nan_key_behaves_the_same_after_a_restore():
    class Readings(Replicated):
        log: List[tuple[float, ...]]
        counts: Dict[tuple[float, ...], int]
        plain: Set[float]

        @command
        def add(self) -> None:
            self.log.extend([(math.nan,)] * 2)

        @command
        def count(self) -> tuple[int, int, int]:
            for reading in self.log:
                self.counts[reading] = self.counts.get(reading, 0) + 1
                self.plain.add(reading[0])
            return len(self.counts), len(self.plain), self.log.count(self.log[0])

    first = Readings()
    first.add()
    first.count()
    second = restored(first)
    assert first.count() == second.count()


def test_a_watch_reports_cleared_and_restored_keys():
    store = filled(2)
    watch = store.table.watch()
    in_command(store, lambda s: (s.table.clear(), setitem(s.table, 1, 7)))
    assert [next(watch), next(watch)] == [Changed(0, 0, None), Changed(1, 1, 7)]

    restore(store, snapshot_of(filled(1)))
    assert [next(watch), next(watch)] == [Changed(1, 7, None), Changed(0, None, 0)]


def test_readers_on_other_threads_never_see_a_partial_command():
    size = 600
    store, is_done = filled(size), threading.Event()
    total = sum(range(size))

    def rotate(s: Store) -> None:
        key = next(iter(s.table))
        s.table[key] = s.table.pop(key)
        s.members.add(s.members.pop())
        s.items.append(s.items.pop(0))
        s.line.put(s.line.get())

    def read() -> None:
        while not is_done.is_set():
            for field in (store.table.values(), store.members, store.items, store.line):
                assert sum(field) == total

    readers = [started(read) for _ in range(2)]
    try:
        for number in range(2 * size):
            in_command(store, rotate, is_rejected=number % 5 == 0)
    finally:
        is_done.set()
    for reader in readers:
        reader.result(SECONDS)


def shrink(store: Store) -> None:
    """Remove items from several collections."""
    for _ in range(2):
        store.table.popitem(), store.line.get(), store.heap.get()
    store.members.clear()


@pytest.mark.parametrize("is_rejected", [False, True], ids=["commit", "rollback"])
@pytest.mark.parametrize(
    "action", [shrink, lambda s: fill(s, 1), WRITES["Dict evict in a loop"], WRITES["List delete slice"]]
)
def test_ctrl_c_leaves_a_command_either_applied_or_not(action, is_rejected):
    def outcome(store: Store) -> tuple[str, str]:
        """Describe the state, and the state after another command, which would reveal hidden corruption."""
        first = repr(store)
        in_command(store, lambda s: (fill(s, 3), shrink(s)))
        return first, repr(store)

    complete = filled(2)
    in_command(complete, action, is_rejected)
    allowed = {outcome(filled(2)), outcome(complete)}

    for line in itertools.count(1):
        store = filled(2)
        Store.action = action
        if not is_interrupted_at(line, lambda store=store: store.run(is_rejected)):
            break
        assert outcome(store) in allowed, line
    assert line > 20
