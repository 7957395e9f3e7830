"""Adding an attribute to a class whose values are already stored or sent."""

import copy
import dataclasses
import pickle
import secrets
from dataclasses import dataclass
from typing import Annotated, NamedTuple, Optional

import msgspec
import pydantic
import pytest
from cluster import SECONDS
from raft_engine import List, Replicated, Since, command
from raft_engine.replicated._values import Codec, Format, encode

from .roundtrip import echo_class, restored, store_class
from .test_replicated import lead, open_shop, open_shops

Note = Annotated[str, Since(2)]


@dataclass(frozen=True)
class OldOrder:
    sku: str


@dataclass(frozen=True)
class NewOrder:
    sku: str
    note: Note = ""


class OldTuple(NamedTuple):
    sku: str


class NewTuple(NamedTuple):
    sku: str
    note: Note = ""
    rank: Annotated[int, Since(3)] = 0


class OldStruct(msgspec.Struct, frozen=True):
    sku: str


class NewStruct(OldStruct, frozen=True):
    note: Note = ""


class OldModel(pydantic.BaseModel, frozen=True):
    sku: str


class NewModel(OldModel, frozen=True):
    note: Note = ""


RELEASES = [(OldOrder, NewOrder), (OldTuple, NewTuple), (OldStruct, NewStruct), (OldModel, NewModel)]


def shop_class(order):
    class Shop(Replicated):
        orders: List[order]

        @command
        def place(self, new: order) -> order:
            self.orders.append(new)
            return new

    return Shop


def replaced(value, **changes):
    if isinstance(value, pydantic.BaseModel):
        return value.model_copy(update=changes)
    if isinstance(value, msgspec.Struct):
        return msgspec.structs.replace(value, **changes)
    return value._replace(**changes) if isinstance(value, tuple) else dataclasses.replace(value, **changes)


@pytest.mark.parametrize(("old", "new"), RELEASES)
def test_calls_omit_a_marked_attribute_that_has_its_default(old, new):
    assert Format(old, "call").pack(old(sku="a")) == Format(new, "call").pack(new(sku="a"))


@pytest.mark.parametrize(("old", "new"), RELEASES)
@pytest.mark.parametrize("replace", [replaced, copy.replace])
def test_an_unknown_attribute_survives_old_code(old, new, replace):
    before, after = Codec(old, "field"), Codec(new, "field")
    seen = before.decode(after.encode(new(sku="a", note="fragile")))

    assert isinstance(seen, old) and repr(seen) == repr(old(sku="a"))
    assert seen == old(sku="a") == seen != old(sku="b") and hash(seen) == hash(old(sku="a"))
    for value in (seen, pickle.loads(pickle.dumps(seen)), copy.deepcopy(seen)):
        assert after.decode(before.encode(replace(value, sku="b"))) == new(sku="b", note="fragile")


def test_an_unknown_attribute_is_not_a_field_of_the_dataclass():
    seen = Codec(OldOrder, "field").decode(encode({"sku": "a", "note": "fragile"}))
    assert dataclasses.asdict(seen) == {"sku": "a"}


def test_existing_values_keep_the_first_default_of_an_attribute():
    def order(default):
        return dataclasses.make_dataclass("Order", [("sku", str), ("note", str, default)], frozen=True)

    store = store_class(OldOrder)()
    store.put(OldOrder("a"))
    first = order(dataclasses.field(default_factory=lambda: secrets.token_hex(8)))
    store = restored(store, store_class(first))
    store.put(first("b"))

    later = restored(store, store_class(order("changed")))
    assert [value.note for value in later.values.values()] == [value.note for value in store.values.values()]
    assert later.values[0].note not in ("changed", later.values[1].note)


def test_an_attribute_with_its_default_holds_the_position_of_a_later_one():
    each = Format(NewTuple, "call")
    assert (each.pack(NewTuple("a", rank=1)), each.pack(NewTuple("a", "b"))) == (["a", "", 1], ["a", "b"])


def test_a_value_that_only_equals_the_default_is_preserved():
    kind = dataclasses.make_dataclass("Reading", [("value", Annotated[float, Since(2)], 0.0)], frozen=True)
    assert str(echo_class(kind)().call(kind(-0.0)).value) == "-0.0"


def test_the_marker_raises_the_version_wherever_the_class_appears():
    class Stores(Replicated):
        orders: List[NewOrder]

    class Holds(Replicated):
        order: Optional[NewOrder] = None

    class Returns(Replicated):
        @command
        def order(self) -> NewOrder: ...

    for kind in (Stores, Holds, Returns, echo_class(NewOrder)):
        assert kind()._core.machine.version() == 2


@pytest.mark.parametrize(
    ("kind", "message"),
    [
        (dataclasses.make_dataclass("A", [("a", Note)]), "needs a default"),
        (dataclasses.make_dataclass("A", [("a", Note, None)]), "the default of A.a: Expected `str`"),
        (dataclasses.make_dataclass("A", [("a", Optional[Note], None)]), "must annotate a whole attribute"),
        (msgspec.defstruct("A", [("a", Note, ""), ("b", int, 0)], array_like=True), "add new attributes at the end"),
        (Note, "must annotate a whole attribute"),
    ],
)
def test_a_misused_marker_is_rejected(kind, message):
    with pytest.raises(TypeError, match=message):
        echo_class(kind)


def test_a_rolling_upgrade_adds_an_attribute(cluster):
    old, new = shop_class(OldOrder), shop_class(NewOrder)
    addresses = cluster.addresses(2)
    shops = open_shops(cluster, old, addresses)
    shops[1].place(OldOrder("a"), timeout=SECONDS)
    shops[1].close()
    shops[1] = open_shop(cluster, new, 1, addresses)

    for leader, follower in ((1, 2), (2, 1)):
        lead(shops[leader], shops[follower])
        assert shops[1].place(NewOrder("b", "fragile"), timeout=SECONDS) == NewOrder("b", "fragile")
        assert shops[2].place(OldOrder("c"), timeout=SECONDS) == OldOrder("c")

    assert list(shops[1].orders) == [NewOrder("a"), *[NewOrder("b", "fragile"), NewOrder("c")] * 2]
    assert list(shops[2].orders) == list(map(OldOrder, "abcbc"))
