"""Keys that are equal although their encodings differ."""

import dataclasses
import enum
from datetime import UTC, datetime
from decimal import Decimal
from zoneinfo import ZoneInfo

import pytest
from raft_engine import Dict, Rejected, Replicated, Set, command

from .roundtrip import restored
from .test_collection_costs import assert_similar, cost


@dataclasses.dataclass(frozen=True, eq=False)
class Login:
    name: str

    def __eq__(self, other):
        return isinstance(other, Login) and self.name.casefold() == other.name.casefold()

    def __hash__(self):
        return hash(self.name.casefold())


@dataclasses.dataclass(frozen=True)
class Tagged:
    id: int
    note: str = dataclasses.field(compare=False)


class Color(enum.StrEnum):
    RED = "red"


NOON = datetime(2030, 1, 2, 12, tzinfo=UTC)


def tables(kind):
    class Tables(Replicated):
        counts: Dict[kind, int]
        seen: Set[kind]

        @command
        def add(self, key: kind, is_rejected: bool = False) -> None:
            self.counts[key] = self.counts.get(key, 0) + 1
            self.seen.add(key)
            if is_rejected:
                raise Rejected("on request")

        @command
        def drop(self, key: kind) -> None:
            del self.counts[key]
            self.seen.remove(key)

    return Tables()


@pytest.mark.parametrize(
    ("kind", "first", "second"),
    [
        (Decimal, Decimal("1.0"), Decimal("1.00")),
        (datetime, NOON, NOON.astimezone(ZoneInfo("Asia/Tokyo"))),
        (float, 0.0, -0.0),
        (int | float, 1, 1.0),
        (tuple[str, Decimal], ("a", Decimal("10")), ("a", Decimal("1e1"))),
        (frozenset[Decimal], frozenset({Decimal("1.0")}), frozenset({Decimal("1")})),
        (Login, Login("Ann"), Login("ANN")),
        (Tagged, Tagged(1, "a"), Tagged(1, "b")),
    ],
)
def test_equal_keys_are_one_key_that_keeps_its_first_form(kind, first, second):
    subject = tables(kind)
    with pytest.raises(Rejected):
        subject.add(second, True)
    subject.add(first)
    subject.add(second)

    for each in (subject, restored(subject)):
        assert repr((each.counts.copy(), list(each.seen))) == repr(({first: 2}, [first]))
        with each.frozen():
            each.drop(second)
            assert each.counts[second] == 2
        assert second not in each.counts and first not in each.seen


@pytest.mark.parametrize(("kind", "stored", "equal"), [(int, 1, 1.0), (int, 1, True), (Color, Color.RED, "red")])
def test_a_lookup_accepts_an_equal_key_of_another_class(kind, stored, equal):
    subject = tables(kind)
    subject.add(stored)
    assert (subject.counts[equal], None in subject.counts) == (1, False)
    with pytest.raises(TypeError, match="unhashable"):
        subject.counts.get([stored])


def test_the_cost_of_a_write_does_not_depend_on_the_number_of_keys():
    def cost_with(size):
        subject = tables(Login)
        for number in range(size):
            subject.add(Login(str(number)))
        return cost(lambda: (subject.add(Login("new")), subject.drop(Login("NEW"))))

    assert_similar(cost_with(100), cost_with(2000))
