"""A subclass of `Rejected` reaches its caller as that class."""

import pickle

import pytest
import raft_engine
from raft_engine import ApplicationError, List, Rejected, Replicated, command, query

from .roundtrip import call_bytes
from .test_replicated import open_shop


class SoldOut(Rejected):
    def __init__(self, sku):
        super().__init__(f"no {sku} left", 409)
        self.sku = sku


def hidden():
    class Discontinued(SoldOut): ...

    class Unrelated(Rejected): ...

    return {"discontinued": Discontinued("pear"), "unrelated": Unrelated("no")}


class Shop(Replicated):
    sold: List[str]

    @command
    def buy(self, sku: str) -> None:
        self.sold.append(sku)
        self.check(sku)

    @query
    def check(self, sku: str) -> None:
        raise hidden().get(sku) or SoldOut(sku)


@pytest.fixture(params=["in memory", "on a member", "on a client"])
def shop(request, cluster):
    if request.param == "in memory":
        return Shop()
    member = open_shop(cluster, Shop, 1, cluster.addresses(1), client_listen=(address := cluster.address()))
    return member if request.param == "on a member" else cluster.enter_context(raft_engine.connect(Shop, [address]))


def test_a_rejection_has_the_nearest_class_that_the_caller_knows(shop, caplog):
    for method in (shop.buy, shop.check):
        with pytest.raises(SoldOut, match="^no apple left$") as caught:
            method("apple")
        for error in (caught.value, pickle.loads(pickle.dumps(caught.value))):
            assert isinstance(error, SoldOut) and not isinstance(error, ApplicationError)
            assert (error.reason, error.rejection_code) == ("no apple left", 409)

        with pytest.raises(SoldOut, match="^no pear left$"):
            method("discontinued")
        with pytest.raises(Rejected, match="^no$") as caught:
            method("unrelated")
        assert type(caught.value) is Rejected
    assert "SoldOut" not in caplog.text


def test_a_caller_with_the_documented_encoding_gets_an_ordinary_rejection(cluster):
    shop = open_shop(cluster, Shop, 1, cluster.addresses(1))
    with pytest.raises(Rejected, match="no apple left") as caught:
        shop.node.propose(call_bytes("buy", "apple"))
    assert caught.value.rejection_code == 409 and list(shop.sold) == []
