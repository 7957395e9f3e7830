"""Releases that would misread the state because a migration never runs, or because a field has become a constant."""

from typing import ClassVar

import pytest
from raft_engine import Replicated, SchemaError, command, migration

from .roundtrip import upgraded
from .test_replicated import open_shop


class Till(Replicated):
    total: int = 0

    @command
    def add(self, amount: int) -> None:
        self.total += amount


def _round_up(self):
    self.total += 1


def _to_cents(self):
    self.total *= 100


def _nothing(self, old):
    """This has run everywhere."""


def release(*migrations):
    return type("Till", (Till,), {each.__name__: migration(version=version)(each) for version, each in migrations})


def till(kind=Till):
    (instance := kind()).add(5)
    return instance


@pytest.mark.parametrize(
    ("first", "second", "message"),
    [
        ([(2, _round_up)], [(2, _to_cents)], "_to_cents.*version=3.*renamed.*_round_up"),
        ([(3, _round_up)], [(2, _to_cents), (3, _round_up)], "_to_cents.*version=4"),
        ([(2, _round_up)], [(2, _to_cents), (3, _round_up)], "_to_cents.*version=4"),
    ],
)
@pytest.mark.parametrize("is_new_group", [False, True])
def test_a_migration_that_would_never_run_is_refused(first, second, message, is_new_group):
    migrated = till(release(*first)) if is_new_group else upgraded(till(), release(*first))
    with pytest.raises(SchemaError, match=message):
        upgraded(migrated, release(*second))


def test_open_refuses_a_migration_whose_version_a_command_has_used(cluster):
    class Versioned(Till):
        @command(version=2)
        def clear(self) -> None: ...

    addresses = cluster.addresses(1)
    with open_shop(cluster, Versioned, 1, addresses) as shop:
        shop.add(5)
    with pytest.raises(SchemaError, match="_to_cents.*version=3"):
        open_shop(cluster, release((2, _to_cents)), 1, addresses)
    assert open_shop(cluster, release((3, _to_cents)), 1, addresses).total == 500


def test_a_migration_that_has_run_can_be_kept_emptied_deleted_and_brought_back():
    both = [(2, _round_up), (3, _to_cents)]
    shop = upgraded(till(), release(*both))
    for migrations in (both, both[1:], [(3, _nothing)], both):
        shop = upgraded(shop, release(*migrations))
        assert shop.total == 600


class Unannotated(Replicated):
    total = 0


def test_a_field_that_has_lost_its_annotation_is_refused():
    with pytest.raises(SchemaError, match="`total` without an annotation"):
        upgraded(till(), Unannotated)


def test_turning_a_constant_into_a_field_can_be_rolled_back_until_it_is_written():
    assert upgraded(upgraded(Unannotated(), Till), Unannotated).total == 0


def test_a_field_can_be_replaced_deliberately():
    class Constant(Replicated):
        total: ClassVar[int] = 1

    class Computed(Replicated):
        total = property(lambda self: 2)

    class Discarded(Unannotated):
        @migration(version=2)
        def _discard(self, old):
            del old.total

    assert [upgraded(till(), kind).total for kind in (Constant, Computed, Discarded)] == [1, 2, 0]
