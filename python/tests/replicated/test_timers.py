"""`after`, `at`, `every`, and the expiry of locks."""

from __future__ import annotations

import datetime
import time

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import List, Lock, Rejected, Replicated, Timer, command
from raft_engine.testing import advance, simulate
from support import undo

from .roundtrip import leap, restore, restored, snapshot_of
from .test_replicated import open_shop, open_shops

HOUR = 3600


class Kitchen(Replicated):
    rung: List[tuple[str, float, float]]
    oven: Lock

    @command
    def ring(self, name: str) -> None:
        self.rung.append((name, self.now, self.wall_time))
        if name == "rejected":
            raise Rejected("it changes nothing")

    @command
    def set(self, seconds: float, name: str, then_reject: bool = False) -> tuple[Timer, float]:
        timer = self.after(seconds, self.ring, name)
        if then_reject:
            raise Rejected("no timer")
        return timer, self.now + seconds

    @command
    def set_at(self, when: datetime.datetime) -> None:
        self.at(when, self.ring, name="at")

    @command
    def set_wrong(self) -> None:
        self.after(1, print)

    @command
    def note_revision(self) -> None:
        self.rung.append((str(self.revision), 0, 0))

    @command
    def set_together(self, count: int) -> None:
        for _ in range(count):
            self.after(0, self.note_revision)

    @command
    def repeat(self, seconds: float, name: str, first: datetime.datetime | None = None) -> Timer:
        return self.every(seconds, self.ring_or_fail, name, first=first)

    @command
    def ring_or_fail(self, name: str) -> None:
        if "broken" in names(self):
            raise Rejected("not now") if name == "rejects" else KeyError(name)
        self.rung.append((name, self.now, self.wall_time))
        if name == "once":
            self.cancel_timer(self.pending_timers()[0].timer)

    @command
    def forget(self) -> None:
        self.rung.clear()

    @command
    def cancel(self, timer: Timer) -> bool:
        return self.cancel_timer(timer)


def names(kitchen):
    return [name for name, _, _ in kitchen.rung]


@pytest.fixture(params=["in memory", "on a server"])
def kitchen(request, cluster):
    return (
        cluster.enter_context(Kitchen())
        if request.param == "in memory"
        else open_shop(cluster, Kitchen, 1, cluster.addresses(1))
    )


def test_timers_fire_in_order_and_never_early(kitchen):
    cancelled, _ = kitchen.set(HOUR, "cancelled", timeout=SECONDS)
    assert [kitchen.cancel(cancelled), kitchen.cancel(cancelled)] == [True, False]
    with pytest.raises(Rejected):
        kitchen.set(0, "undone", True)
    kitchen.set(0, "rejected")
    timers = {name: kitchen.set(seconds, name) for name, seconds in [("late", 0.3), ("soon", 0.1)]}
    until(lambda: len(kitchen.rung) == 2, "both timers")
    assert names(kitchen) == sorted(timers, key=lambda name: timers[name][1])
    assert all(now >= timers[name][1] for name, now, _ in kitchen.rung)
    assert not kitchen.cancel(timers["soon"][0])


def test_timers_that_are_due_together_have_their_own_revisions(kitchen):
    kitchen.set_together(2500, timeout=SECONDS)  # More than one tick fires.
    until(lambda: len(kitchen.rung) == 2500, "all timers")
    revisions = list(map(int, names(kitchen)))
    assert revisions == sorted(set(revisions))


def test_a_wall_clock_timer_requires_a_time_zone(kitchen):
    with pytest.raises(Rejected, match="zone"):
        kitchen.set_at(datetime.datetime(2030, 1, 1), timeout=SECONDS)
    when = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(seconds=0.1)
    kitchen.set_at(when)
    [(_, _, wall_time)] = until(lambda: list(kitchen.rung), "the timer")
    assert when.timestamp() <= wall_time < time.time() + 1


class Scheduling(Kitchen):
    @command
    def schedule(self, how: str) -> None:
        quarter = datetime.timedelta(minutes=15)
        {
            "at log time": lambda: self.at(self.now + 900, self.forget),
            "first at log time": lambda: self.every(60, self.forget, first=self.now + 900),
            "after wall time": lambda: self.after(self.wall_time + 900, self.forget),
            "at once": lambda: self.at(0, self.forget),
            "an hour ago": lambda: self.at(self.wall_time - HOUR, self.forget),
            "daily": lambda: self.every(24 * HOUR, self.forget, first=23 * HOUR),
            "after timedelta": lambda: self.after(quarter, self.forget),
            "every timedelta": lambda: self.every(quarter, self.forget),
        }[how]()


@pytest.mark.parametrize("how", ["at log time", "first at log time", "after wall time"])
def test_a_time_of_the_wrong_clock_is_refused(how):
    with Scheduling() as kitchen, pytest.raises(ValueError, match="looks like"):
        kitchen.schedule(how)


def test_a_time_in_the_past_is_accepted(cluster):
    kitchen = open_shop(cluster, Scheduling, 1, cluster.addresses(1))
    for how in ("at once", "an hour ago", "daily"):
        kitchen.schedule(how, timeout=SECONDS)
    until(lambda: [pending.timer for pending in kitchen.pending_timers()] == [3], "the first two timers")


@pytest.mark.parametrize("how", ["after timedelta", "every timedelta"])
def test_a_delay_can_be_a_timedelta(how):
    with Scheduling() as kitchen:
        kitchen.schedule(how)
        assert [pending.due - kitchen.now for pending in kitchen.pending_timers()] == [pytest.approx(900)]


def test_timers_are_set_only_in_commands(kitchen):
    with pytest.raises(raft_engine.NotInCommandError):
        kitchen.after(1, kitchen.ring, "a")
    with pytest.raises(TypeError, match="@command"):
        kitchen.set_wrong()


def test_a_snapshot_preserves_timers_and_their_ids():
    with Kitchen() as kitchen:
        timers = [kitchen.set(hours * HOUR, str(hours))[0] for hours in (3, 1, 2)]
        kitchen.cancel(timers[2])
        with restored(kitchen) as copy:
            assert snapshot_of(copy) == snapshot_of(kitchen)
            leap(copy, 4 * HOUR)
            assert names(copy) == ["1", "3"]
            assert copy.set(HOUR, "new")[0] not in timers


def test_a_timer_fires_once_on_all_servers_after_a_failover(cluster):
    kitchens = open_shops(cluster, Kitchen, cluster.addresses(3))
    kitchens[1].set(1, "once", timeout=SECONDS)
    kitchens.pop(kitchens[1].node.wait_for_leader(SECONDS)).close()
    first, second = kitchens.values()
    until(lambda: first.rung and second.rung, "the timer")
    assert names(first) == ["once"]
    assert list(first.rung) == list(second.rung)


def test_the_simulator_runs_timers():
    def commands(kitchen, random):
        if random.random() < 0.7:
            kitchen.set(random.randrange(HOUR), "a")
        else:
            kitchen.cancel(random.randrange(20))

    report = simulate(Kitchen, commands, seeds=range(5))
    assert "no difference" in str(report)
    assert "ticks" in str(report)


def test_advancing_the_clock_fires_each_timer_at_its_own_time():
    with Kitchen() as kitchen:
        (_, second), (_, first) = kitchen.set(24 * HOUR, "second"), kitchen.set(HOUR, "first")
        kitchen.set(49 * HOUR, "too late")
        with kitchen.oven.hold(ttl=1):
            advance(kitchen, 48 * HOUR)
        assert names(kitchen) == ["first", "second"]
        assert first <= kitchen.rung[0][1] < first + SECONDS and second <= kitchen.rung[1][1] < second + SECONDS

        kitchen.set(0, "still ticks")
        until(lambda: "still ticks" in names(kitchen), "the timer")
        assert kitchen.wall_time > time.time() + 47 * HOUR


def test_only_an_in_memory_clock_can_be_advanced_and_only_forward(cluster):
    with pytest.raises(TypeError, match="in-memory"):
        advance(open_shop(cluster, Kitchen, 1, cluster.addresses(1)), 1)
    with pytest.raises(ValueError, match="at least 0"):
        advance(Kitchen(), -1)


@pytest.mark.parametrize("name", ["rejects", "raises"])
def test_a_recurring_timer_survives_failures_and_restarts(name):
    with Kitchen() as kitchen:
        timer = kitchen.repeat(HOUR, name)
        kitchen.ring("broken")
        advance(kitchen, 3.5 * HOUR)
        assert kitchen.timer_failures == (3 if name == "raises" else 0)

        kitchen.forget()
        restore(kitchen, snapshot_of(kitchen))
        advance(kitchen, 2 * HOUR)
        assert names(kitchen) == [name] * 2 and kitchen.cancel(timer)
        advance(kitchen, 2 * HOUR)
        assert names(kitchen) == [name] * 2


def test_a_recurring_timer_keeps_its_schedule_through_a_release_that_cannot_run_it():
    class Without(Kitchen):
        ring_or_fail = None

    first = datetime.datetime(2020, 1, 1, 0, 20, tzinfo=datetime.UTC)
    with Kitchen() as old:
        old.repeat(HOUR, "hourly", first)
        assert old.pending_timers()[0].due % HOUR == 1200 and old.pending_timers()[0].due > time.time() - SECONDS
        with restored(old, Without) as new:
            advance(new, 5 * HOUR)
            restore(old, snapshot_of(new))
        advance(old, 5 * HOUR + 61)
        assert names(old) in (["hourly"], ["hourly"] * 2) and old.pending_timers()[0].due % HOUR == 1200


def test_a_recurring_timer_is_set_once_and_can_cancel_itself(kitchen):
    timers = [kitchen.repeat(seconds, name) for seconds, name in ((HOUR, "a"), (HOUR, "a"), (HOUR, "b"), (600, "a"))]
    assert timers[0] == timers[1] and len(set(timers)) == 3
    assert all(map(kitchen.cancel, timers[1:]))
    with pytest.raises(ValueError, match="period"):
        kitchen.repeat(0, "a")

    kitchen.repeat(0.01, "once")
    until(lambda: names(kitchen), "the timer")
    assert kitchen.pending_timers() == [] and kitchen.repeat(HOUR, "a") not in timers


def test_a_class_can_have_its_own_every():
    class Counted(Replicated):
        every: int = 3

    class Listed(Replicated):
        every: List[int]

    assert (Counted().every, list(Listed().every)) == (3, [])


def test_a_time_jump_does_not_expire_a_lock():
    with Kitchen() as kitchen:
        kitchen._core.scopes.has_own_clock = True  # As on a member.
        kitchen.oven.take(1, HOUR, "baker")
        leap(kitchen, 2 * HOUR)
        assert kitchen.oven.holder == "baker"
        assert kitchen.oven.take(2, HOUR, "thief").token == 0


def test_a_lock_expires_without_another_command(kitchen):
    began = time.monotonic()
    kitchen.oven.take(1, 0.2, "dead", timeout=SECONDS)
    until(lambda: kitchen.oven.holder is None, "the expiry")
    assert time.monotonic() - began >= 0.2


def test_an_undone_timer_waits_until_timers_are_resumed(cluster):
    addresses = cluster.addresses(1)
    with open_shop(cluster, Kitchen, 1, addresses) as kitchen:
        kitchen.set(0.01, "undone", timeout=SECONDS)
        until(lambda: names(kitchen) == ["undone"], "the timer")

    assert "Timers are paused" in undo(cluster.directory / "1", lambda record: record["kind"] == "tick")
    with open_shop(cluster, Kitchen, 1, addresses) as kitchen:
        due = kitchen.set(0.05, "later", timeout=SECONDS)[1]
        until(lambda: kitchen.ring("clock", timeout=SECONDS) or kitchen.rung[-1][1] > due, "both deadlines")
        assert set(names(kitchen)) == {"clock"}

        kitchen.node.server.set({"paused_timers": "-"})
        until(lambda: names(kitchen)[-2:] == ["undone", "later"], "both timers")


def test_a_backlog_of_timers_does_not_slow_down_the_ticks(cluster, monkeypatch, caplog):
    monkeypatch.setattr("raft_engine.replicated._machine._TICK_TIMERS", 1)
    kitchen = open_shop(cluster, Kitchen, 1, cluster.addresses(1))
    kitchen.set_together(15, timeout=SECONDS)
    until(lambda: len(kitchen.rung) == 15, "the timers")
    assert "still in the past" not in caplog.text
