"""An exception in a command, query or timer fails that call and nothing else."""

from __future__ import annotations

import asyncio
import dataclasses
import json
import logging
import pickle
import sys

import msgspec
import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import Dict, Rejected, Replicated, command, query
from raft_engine.testing import simulate

from .test_clients import connect, open_member
from .test_replicated import open_shop, open_shops

CONSTRUCTED: list[str] = []


class SoldOutError(LookupError):
    """An exception that does not work without its constructor."""

    def __new__(cls, sku: str, count: int):
        CONSTRUCTED.append("__new__")
        return super().__new__(cls)

    def __init__(self, sku: str, count: int) -> None:
        CONSTRUCTED.append("__init__")
        self.sku = sku

    def __str__(self) -> str:
        return f"{self.sku} is sold out"


@dataclasses.dataclass(frozen=True)
class FrozenError(Exception):
    code: int


class UnprintableError(Exception):
    def __str__(self) -> str:
        raise SystemExit


class FinalError(ValueError):
    def __init_subclass__(cls) -> None:
        raise TypeError("this class is final")


def hidden_error() -> Exception:
    class HiddenError(PermissionError):
        pass

    return HiddenError("not importable")


def recurse() -> Exception:
    return recurse()


# For each case: the exception to raise, the class that the caller can catch, and the message that the caller sees.
CASES = {
    "built-in": (lambda: ValueError("sold out"), ValueError, "sold out"),
    "own class": (lambda: SoldOutError("pear", 1), SoldOutError, "pear is sold out"),
    "frozen": (lambda: FrozenError(7), FrozenError, "7"),
    "imported module": (lambda: json.loads("?"), json.JSONDecodeError, "Expecting value"),
    "unknown class": (hidden_error, PermissionError, "HiddenError: not importable"),
    "final class": (lambda: FinalError("last"), ValueError, "FinalError: last"),
    "errno": (lambda: OSError(2, "gone"), FileNotFoundError, "[Errno 2] gone"),
    "timeout": (lambda: TimeoutError("slow"), TimeoutError, "slow"),
    "unicode": (lambda: b"\xff".decode(), UnicodeDecodeError, "can't decode"),
    "recursion": (recurse, RecursionError, "recursion"),
    "unprintable": (UnprintableError, UnprintableError, "__str__ failed"),
    "huge": (lambda: ValueError("x" * 3_000_000), ValueError, "xxx..."),
    "surrogate": (lambda: ValueError("\ud800"), ValueError, "\\ud800"),
}
# These would mislead the caller or its event loop, so the caller does not receive these classes.
DISGUISED = {
    kind.__name__: kind
    for kind in (
        StopIteration,
        StopAsyncIteration,
        GeneratorExit,
        asyncio.CancelledError,
        raft_engine.AbortedError,
        raft_engine.NotLeaderError,
        raft_engine.RequestTimeoutError,
        raft_engine.VersionTooLowError,
        raft_engine.LockTimeoutError,
    )
}
OTHERS = {
    "exit": SystemExit,
    "interrupt": KeyboardInterrupt,
    "memory": MemoryError,
    "rejected": lambda: Rejected("\ud800"),
    "address": lambda: ValueError(object()),
}


def error_for(case: str) -> BaseException:
    return CASES[case][0]() if case in CASES else {**DISGUISED, **OTHERS}[case]()


class Faulty(Replicated):
    calls: Dict[str, int]
    left: int = 0

    @command
    def fail(self, case: str) -> None:
        self.calls[case] = 1
        self.after(3600, self.deliver)
        raise error_for(case)

    @query(waits=True)
    def ask(self, case: str) -> None:
        raise error_for(case)

    @query
    def changes(self) -> int:
        return len(self.calls) + len(self.pending_timers())

    @command
    def deliver(self) -> None:
        self.left += 1

    @command
    def buy(self) -> None:
        self.left -= 1
        if self.left < 0:
            raise ValueError("sold out")

    @command
    def look_up(self) -> None:
        self.left = self.calls["missing"]

    @command
    def schedule(self) -> None:
        self.after(0, self.fail, "built-in")
        self.after(0, self.fail, "rejected")
        self.after(0, self.look_up)
        self.after(0, self.deliver)


@pytest.fixture(params=["client", "member", "memory"])
def faulty(request, cluster):
    if request.param == "memory":
        return cluster.enter_context(Faulty())
    member = open_member(cluster, Faulty)
    return member if request.param == "member" else connect(cluster, member, Faulty)


def errors_of(faulty: Faulty, case: str) -> list[Exception]:
    """Return the exceptions of a command and a query, each called both ways."""
    errors = []
    for method in (faulty.fail, faulty.ask):
        for call in (method, lambda *args, method=method, **kwargs: asyncio.run(method.aio(*args, **kwargs))):
            with pytest.raises(raft_engine.ApplicationError) as caught:
                call(case, timeout=SECONDS)
            errors.append(caught.value)
    return errors


def test_the_caller_catches_an_exception_by_its_type(faulty):
    for case, (_, kind, message) in CASES.items():
        for error in errors_of(faulty, case):
            assert isinstance(error, kind), case
            assert message in str(error) and len(repr(error)) < 3_000, case
            assert not error.retriable and not isinstance(error, (raft_engine.NotAppliedError, Rejected)), case

            copy = pickle.loads(pickle.dumps(error))
            assert (type(copy), str(copy)) == (type(error), str(error)), case
    assert faulty.changes() == 0


def test_an_exception_is_not_mistaken_for_control_flow_or_for_the_outcome_of_a_request(faulty):
    for name, kind in DISGUISED.items():
        for error in errors_of(faulty, name):
            assert not isinstance(error, (kind, raft_engine.NotAppliedError, raft_engine.UnknownOutcomeError))
            assert not error.retriable and str(error).startswith(name)
    assert faulty.changes() == 0


def test_a_command_cannot_exit_a_member_or_its_caller(cluster):
    member = open_member(cluster, Faulty)
    for case in ("exit", "interrupt"):
        assert {type(error) for error in errors_of(member, case)} == {raft_engine.ApplicationError}
    assert member.changes() == 0


def test_any_text_can_be_the_reason_of_a_rejection(faulty):
    for method in (faulty.fail, faulty.ask):
        with pytest.raises(Rejected, match="ud800"):
            method("rejected", timeout=SECONDS)


def test_the_caller_does_not_import_or_construct_what_a_member_names():
    exceptions = Faulty()._core.machine.exceptions
    CONSTRUCTED.clear()
    for name in ("this.Zen", "builtins.exec", "builtins.SystemExit", "sys.exit", "Faulty", "SoldOutError"):
        error = exceptions.decode(b"\xc1" + msgspec.msgpack.encode(([name], "text")))
        assert isinstance(error, raft_engine.ApplicationError)
        assert (type(error) is raft_engine.ApplicationError) == (name != "SoldOutError")
    assert "this" not in sys.modules and not CONSTRUCTED


def test_an_in_memory_object_keeps_the_original_exception():
    with pytest.raises(SoldOutError) as caught:
        Faulty().fail("own class")
    assert caught.value.__cause__.sku == "pear"


def test_concurrent_buyers_get_their_own_outcomes_across_a_failover(cluster):
    shops = open_shops(cluster, Faulty, cluster.addresses(3))
    for _ in range(50):
        shops[1].deliver(timeout=SECONDS)
    leader = shops.pop(shops[1].node.wait_for_leader(SECONDS))

    async def buy():
        calls = [shop.buy.aio(timeout=SECONDS) for _ in range(200) for shop in shops.values()]
        outcomes = asyncio.gather(*calls, return_exceptions=True)
        await asyncio.sleep(0)  # Let the tasks propose their commands.
        await asyncio.to_thread(leader.close)
        return await outcomes

    outcomes = asyncio.run(buy())
    assert (outcomes.count(None), sum(isinstance(outcome, ValueError) for outcome in outcomes)) == (50, 350)


def test_a_failed_command_has_no_effect_after_a_restart(cluster):
    addresses = cluster.addresses(1)
    shop = open_shop(cluster, Faulty, 1, addresses)
    with pytest.raises(ValueError):
        shop.buy(timeout=SECONDS)
    shop.deliver()
    shop.close()
    assert open_shop(cluster, Faulty, 1, addresses).left == 1


def test_running_out_of_memory_fails_only_the_command(cluster):
    member = open_member(cluster, Faulty)
    with pytest.raises(MemoryError):
        member.fail("memory", timeout=SECONDS)
    member.deliver(timeout=SECONDS)
    assert member.left == 1


def test_repeated_failures_are_logged_once(cluster, caplog):
    member = open_member(cluster, Faulty)
    for _ in range(20):
        with pytest.raises(ValueError):
            member.buy(timeout=SECONDS)

    [record] = [record for record in caplog.records if record.exc_info]
    assert record.getMessage().startswith("command buy failed at revision")
    assert 'raise ValueError("sold out")' in caplog.text


@pytest.mark.parametrize("is_in_memory", [False, True])
def test_a_failing_timer_is_rolled_back_logged_and_counted(cluster, caplog, is_in_memory):
    shop = cluster.enter_context(Faulty()) if is_in_memory else open_member(cluster, Faulty)
    shop.schedule(timeout=SECONDS)
    until(lambda: shop.left == 1, "the last timer")
    assert (shop.timer_failures, shop.changes()) == (2, 0)

    def logged():
        return [record.getMessage().split(" failed")[0] for record in caplog.records if record.levelno == logging.ERROR]

    until(lambda: sorted(logged()) == ["a timer for fail", "a timer for look_up"], "both failures in the log")
    if not is_in_memory:
        shop.close()
        assert open_member(cluster, Faulty).timer_failures == 2


def test_the_simulator_disregards_the_text_of_an_exception():
    report = simulate(Faulty, lambda shop, random: shop.fail("address"), seeds=range(3))
    assert report.difference is None, report
