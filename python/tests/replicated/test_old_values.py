"""The values in a migration's `old` give the same answers as in a command, or fail loudly."""

import copy
import dataclasses
import enum
import sys
import types
from typing import NamedTuple

import msgspec
import pydantic
import pytest
from raft_engine import Dict, Replicated, SchemaError, SortedDict, command, migration

from .roundtrip import upgraded

MIXED = enum.Enum("Mixed", {}, type=str)


def record(name, /, **attributes):
    fields = [(key, *hint) if type(hint) is tuple else (key, hint) for key, hint in attributes.items()]
    return dataclasses.make_dataclass(name, fields, frozen=True)


def release(namespace=None, /, **fields):
    return type("App", (Replicated,), {"__annotations__": fields, **(namespace or {})})


def storing(kind, *values, key=int):
    """Return an object whose field `first` has these values, or these keys if `key` is their type."""

    def fill(self) -> None:
        self.first.update(enumerate(values) if key is int else dict.fromkeys(values, 0))

    app = release({"fill": command(fill)}, first=Dict[key, kind])()
    app.fill()
    return app


def seen(app, kind=int, **namespace):
    """Return the values in `old.first`, for a release whose only field has values of `kind`."""
    values = []

    def convert(self, old):
        values.extend(old.first.values())
        del old.first

    upgraded(app, release({"_convert": migration(version=2)(convert), **namespace}, second=Dict[int, kind]))
    return values


def copied(app, kind, convert=lambda value: value):
    def move(self, old):
        self.second.update({key: convert(value) for key, value in old.first.items()})
        del old.first

    return list(upgraded(app, release({"_move": migration(version=2)(move)}, second=Dict[int, kind])).second.values())


@pytest.fixture
def module(monkeypatch):
    """Another module of the application."""
    monkeypatch.setitem(sys.modules, "application", found := types.ModuleType("application"))
    return found


# ---- Classes that the release still has ----


@pytest.mark.parametrize("base", [enum.Enum, enum.IntEnum, enum.StrEnum, enum.Flag, enum.IntFlag])
def test_a_member_is_the_real_one_even_if_it_was_renumbered(base):
    before, after = base("State", "NEW PAID"), base("State", "DRAFT PAID NEW")
    old, new = record("Item", state=before), record("Item", state=after)
    [item] = seen(storing(old, old(before.NEW)), new)
    assert type(item) is new
    assert item.state is after.NEW


def test_a_sorted_dict_has_real_values_too():
    item = record("Item", price=int)

    def fill(self) -> None:
        self.first[0] = item(5)

    (app := release({"fill": command(fill)}, first=SortedDict[int, item])()).fill()
    assert seen(app, item) == [item(5)]


def test_flags_are_combined_by_name():
    before, after = enum.Flag("Access", "READ WRITE"), enum.Flag("Access", "ADMIN WRITE READ")
    assert seen(storing(before, ~before(0), before(0)), after) == [after.READ | after.WRITE, after(0)]


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ({"LOW": 1, "DEFAULT": 1, "HIGH": 2}, {"HIGH": 1, "DEFAULT": 1, "LOW": 2}, "LOW"),
        ({"LOW": 1, "HIGH": 2}, {"NORMAL": 5, "LOW": 5}, "NORMAL"),
        ({"LOW": 1, "SMALL": 1}, {"SMALL": 2}, "SMALL"),
        ({"LOW": "low"}, {"SMALL": "low"}, "SMALL"),
    ],
)
def test_aliases_and_renamed_members_correspond(before, after, expected):
    before, after = enum.Enum("Level", before), enum.Enum("Level", after)
    assert seen(storing(before, before.LOW), after)[0] is after[expected]


def test_a_removed_member_does_not_follow_its_alias():
    first = enum.Enum("Level", {"LOW": 1, "HIGH": 2})
    second = enum.Enum("Level", {"LOW": 1, "DEFAULT": 1, "HIGH": 2})
    third = enum.Enum("Level", {"HIGH": 2, "DEFAULT": 2})
    [level] = seen(upgraded(storing(first, first.LOW), release(first=Dict[int, second])), third)
    assert (level.name, level == third.HIGH) == ("LOW", False)


def struct(**attributes):
    return msgspec.defstruct("Item", list(attributes.items()), frozen=True, rename="camel")


def model(**attributes):
    return pydantic.create_model("Item", __config__={"frozen": True}, **attributes)


def row(**attributes):
    return NamedTuple("Item", list(attributes.items()))


KINDS = [lambda **attributes: record("Item", **attributes), struct, model, row]


@pytest.mark.parametrize("make", KINDS)
def test_an_instance_is_real_and_keeps_the_value_of_a_retyped_attribute(make):
    before, after = make(unit_price=float), make(unit_price=int)
    [item] = seen(storing(before, before(unit_price=1.5)), after)
    assert (type(item), item.unit_price) == (after, 1.5)
    with pytest.raises(SchemaError, match="Expected `int`, got `float`"):
        copied(storing(before, before(unit_price=1.5)), after)


def test_an_instance_gets_the_default_of_an_added_attribute():
    before, after = record("Item", price=int), record("Item", price=int, note=(str, "none"))
    assert seen(storing(tuple[before, ...], (before(5),)), after) == [(after(5, "none"),)]


def test_a_model_remembers_which_attributes_were_set():
    kind = model(price=int, note=(str, ""))
    assert seen(storing(kind, kind(price=1)), kind)[0].model_fields_set == {"price"}


def test_a_class_is_found_in_a_method_or_a_module(module):
    state, item = enum.Enum("State", "NEW"), record("Item", price=int)

    def mark(self, value: state) -> None: ...

    module.models = types.ModuleType("models")
    module.models.Item = item
    app = storing(tuple[state, item], (state.NEW, item(1)))
    [(member, instance)] = seen(app, mark=command(mark), __module__="application")
    assert (member is state.NEW, type(instance)) == (True, item)


def test_a_class_that_is_kept_for_the_migration_takes_precedence(module):
    module.Legacy, after = enum.Enum("State", "NEW PAID"), enum.Enum("State", "PAID NEW")

    module.is_new = lambda state: state is module.Legacy.NEW

    def convert(self, old):
        self.first[0] = after.NEW if module.is_new(old.first[0]) else after.PAID

    namespace = {"_convert": migration(version=2)(convert), "__module__": "application"}
    app = storing(module.Legacy, module.Legacy.NEW)
    assert upgraded(app, release(namespace, first=Dict[int, after])).first == {0: after.NEW}


def test_a_real_value_is_stored_by_name_in_another_class_but_only_by_a_migration():
    state, stage = enum.Enum("State", "NEW PAID"), enum.Enum("Stage", "PAID NEW")
    item, purchase = record("Item", state=state), record("Purchase", state=stage)

    def put(self, value: item) -> None:
        self.second[1] = value

    def move(self, old):
        assert old.first[0] == item(state.NEW)
        self.second.update(old.first)
        del old.first

    kind = release({"put": command(put), "_move": migration(version=2)(move)}, second=Dict[int, purchase])
    app = upgraded(storing(item, item(state.NEW)), kind)
    assert app.second == {0: purchase(stage.NEW)}
    with pytest.raises(TypeError, match="Expected `Purchase`, got `Item`"):
        app.put(item(state.NEW))


def test_a_renamed_class_is_found():
    before, after = record("Item", price=int), record("Purchase", price=int)
    renamed = upgraded(storing(before, before(1)), release(first=Dict[int, after]))
    assert seen(renamed, after) == [after(1)]

    before, after = enum.Enum("State", "NEW"), enum.Enum("Stage", "NEW PAID")
    assert seen(storing(before, before.NEW), after)[0] is after.NEW


def test_classes_with_the_same_name_are_told_apart_by_their_place_or_refused():
    paid, sent = enum.Enum("State", "NEW DONE"), enum.Enum("State", "NEW DONE")
    item = record("Item", payment=paid, parcel=sent)
    assert seen(storing(item, item(paid.NEW, sent.NEW)), item) == [item(paid.NEW, sent.NEW)]
    with pytest.raises(SchemaError, match="several classes named `State`"):
        seen(storing(paid, paid.NEW), item)


def test_keys_that_have_become_equal_are_not_dropped():
    before, after = enum.Enum("State", "NEW OPEN"), enum.Enum("State", {"NEW": 1, "OPEN": 1})
    for app in (storing(int, *before, key=before), storing(frozenset[before], frozenset(before))):
        with pytest.raises(SchemaError, match="cannot tell apart"):
            seen(app, after)


# ---- Stand-ins ----


@pytest.mark.parametrize(
    ("base", "value"),
    [(enum.Enum, "new"), (enum.StrEnum, "new"), (MIXED, "new"), (enum.Enum, 0), (enum.IntEnum, 0), (enum.IntFlag, 1)],
)
def test_the_member_of_a_deleted_enum_behaves_like_the_original(base, value):
    original = base("Gone", {"NEW": value}).NEW

    def answers(member):
        comparisons = (member == value, value != member, member in {value}, isinstance(member, type(value)))
        return (*comparisons, member.name, member.value, str(member), f"{member:>9}", bool(member), hash(member))

    [member] = seen(storing(type(original), original))
    assert answers(member) == answers(original)
    assert copy.deepcopy(member) == member


def test_a_removed_member_differs_from_the_one_that_has_taken_its_number():
    before, after = enum.IntEnum("State", "NEW HELD"), enum.IntEnum("State", "NEW PAID")
    [held] = seen(storing(before, before.HELD), after)
    assert (held == after.PAID, after.PAID == held, held in {after.PAID}) == (False, False, False)
    assert (held == 2, held > 1, int(held), isinstance(held, after)) == (True, True, 2, True)
    with pytest.raises(TypeError, match="compare their names"):
        assert held < after.PAID
    with pytest.raises(SchemaError, match="`State` has no member HELD"):
        copied(storing(before, before.HELD), after)


def test_a_member_is_stored_by_name_in_another_enum():
    before, after = enum.IntEnum("Priority", "LOW HIGH"), enum.IntEnum("Urgency", "HIGH LOW")
    assert copied(storing(before, before.LOW), after) == [after.LOW]
    with pytest.raises(TypeError, match="compare their names"):
        assert seen(storing(before, before.LOW), after)[0] == after.LOW


@pytest.mark.parametrize("base", [enum.Flag, enum.IntFlag])
def test_flags_that_include_a_removed_one_can_be_tested_and_masked(base):
    before, after = base("Access", "READ WRITE SHARE"), base("Access", "WRITE READ ADMIN")
    [flags] = seen(storing(before, before.READ | before.SHARE), after)
    assert [flag in flags for flag in after] == [False, True, False]
    assert (flags & ~after(0), flags == after.READ) == (after.READ, False)
    assert [flag.name for flag in flags] == ["READ", "SHARE"]
    with pytest.raises(TypeError, match="compare their names"):
        assert flags in after.READ


@pytest.mark.parametrize("make", KINDS)
def test_a_class_with_other_attributes_matches_but_cannot_be_compared(make):
    before, after = make(price=int), make(cents=int)
    [item] = seen(storing(before, before(price=5)), after)
    match item:
        case after(price=price):
            assert price == 5
        case _:
            pytest.fail("the pattern does not match")
    assert copy.replace(item, price=6).price == 6
    with pytest.raises(TypeError, match="compare their attributes"):
        assert item == after(cents=5)


def test_the_default_of_a_renamed_attribute_is_not_visible():
    before, after = record("Item", price=int), record("Item", cents=(int, 0))
    [item] = seen(storing(before, before(5)), after)
    assert not hasattr(item, "cents")
    for compare in (lambda: after(5) == item, lambda: item in {after(5)}):
        with pytest.raises(TypeError, match="compare their attributes"):
            compare()


@pytest.mark.parametrize("name", ["Item", "Other"])
def test_dataclass_functions_accept_a_stand_in(name):
    before, after = record("Item", price=int), record(name, price=int, tax=int)
    [item] = seen(storing(before, before(5)), after)
    assert (dataclasses.asdict(item), repr(item)) == ({"price": 5}, "Item(price=5)")
    assert {dataclasses.replace(item, price=5), copy.deepcopy(item)} == {item}
    assert copied(storing(before, before(5)), after, lambda old: dataclasses.replace(old, tax=1)) == [after(5, 1)]


def test_a_named_tuple_has_positions_unless_they_are_ambiguous():
    before = row(x=int, y=int)
    [point] = seen(storing(before, before(1, 2)))
    assert (*point, point[1], point in {(1, 2)}, point._replace(x=3) == (3, 2)) == (1, 2, 2, True, True)

    [point] = seen(storing(before, before(1, 2)), row(y=int, x=int))
    assert (point.x, point.y) == (1, 2)
    with pytest.raises(TypeError, match="by name"):
        tuple(point)
