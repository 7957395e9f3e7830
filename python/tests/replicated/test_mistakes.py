"""Common mistakes in the definition or the use of a replicated class get an error that says what to do."""

import math

import pytest
from raft_engine import Dict, NotInCommandError, PriorityQueue, RaftError, Rejected, Replicated, command, query


def variadic(self, *names: str) -> None: ...
def with_timeout(self, timeout: float) -> None: ...
def without_annotation(self, name) -> None: ...
async def coroutine(self) -> int: ...


@pytest.mark.parametrize(
    ("attributes", "advice"),
    [
        (lambda: {"__init__": lambda self: None}, "assign initial values in the class body"),
        (lambda: {"method": command(variadic)}, "use a tuple"),
        (lambda: {"method": command(with_timeout)}, "rename the parameter"),
        (lambda: {"method": command(without_annotation)}, "needs a type annotation"),
        (lambda: {"method": query(coroutine)}, "use `waits=True`"),
    ],
)
def test_an_invalid_class_is_rejected(attributes, advice):
    with pytest.raises(TypeError, match=advice):
        type("Invalid", (Replicated,), attributes())()


class Shop(Replicated):
    sales: int = 0
    stock: Dict[str, int]
    orders: PriorityQueue[str]

    @command
    def sell(self) -> None:
        self.sales += 1

    @command
    def sell_and_then(self, mistake: str) -> None:
        self.sales += 1
        if mistake == "delete":
            del self.sales
        elif mistake == "replace":
            self.stock = {}
        elif mistake == "priority":
            self.orders.put("order", math.nan)
        elif mistake == "timer":
            self.after(math.nan, self.sell)


@pytest.mark.parametrize(
    ("mistake", "error", "advice"),
    [
        ("delete", AttributeError, "assign a new value instead"),
        ("replace", AttributeError, "modify it in place"),
        ("priority", ValueError, "not NaN"),
        ("timer", Rejected, "not NaN"),
    ],
)
def test_a_mistake_in_a_command_undoes_it(mistake, error, advice):
    shop = Shop()
    with pytest.raises(error, match=advice):
        shop.sell_and_then(mistake)
    assert shop.sales == 0


def test_attributes_that_need_a_command_or_a_member_say_so():
    with pytest.raises(NotInCommandError, match="only in a command"):
        Shop().random.random()
    with pytest.raises(RaftError, match=r"raft_engine\.open"):
        Shop().node.status()
