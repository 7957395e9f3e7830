"""Runs correct code through kills, restarts and snapshots for MINUTES minutes (`make campaign-deployments`).

No consistency check may raise an alarm. PYTHONS lists the members' interpreters, separated by spaces, and defaults to
the current one. Each needs the package's dependencies. A member gets a new hash seed and a random interpreter whenever
it restarts, so it replays logs and restores snapshots that another version wrote. SEED repeats the order of the faults.
"""

from __future__ import annotations

import collections
import contextlib
import datetime
import os
import random
import signal
import sys
import time
from typing import Any

from cluster import SECONDS, until
from fleet import DIVERGED_EVENT, IDS, Fleet, Load
from raft_engine import BusyError, CheckResult, LockLostError, LockTimeoutError, Rejected, UnknownOutcomeError
from warehouse import Damaged, Parcel, Size, Warehouse

MINUTES = float(os.environ.get("MINUTES") or 30)
PYTHONS = os.environ.get("PYTHONS", "").split() or [sys.executable]
SEED = int(os.environ.get("SEED") or random.randrange(2**32))
FAULTS = ("kill", "restart", "snapshot", "kill the leader", "kill all")
TAGS = [f"tag {number}" for number in range(12)]


def random_parcel() -> Parcel:
    def tags() -> frozenset[str]:
        return frozenset(random.sample(TAGS, random.randrange(5)))

    return Parcel(
        tags=tags(),
        routes=frozenset(tags() for _ in range(3)),
        size=random.choice(list(Size)),
        weight=random.choice([0.0, -0.0, 1.5, random.random()]),
        due=datetime.date(2030, 1, random.randint(1, 31)),
        label=random.choice([None, random.randbytes(4)]),
    )


class Campaign(Fleet):
    def __init__(self, cluster: Any) -> None:
        super().__init__(cluster)
        self.random = random.Random(SEED)
        self.acknowledged: set[str] = set()
        self.agreed_checks: set[int] = set()
        self.outcomes: list[str] = []

    def call(self, client: Any, key: str) -> None:
        """Make one random call."""
        slot, choice = f"slot {random.randrange(20)}", random.random()
        try:
            if choice < 0.4:
                client.receive(key, slot, random_parcel(), timeout=SECONDS)
                self.acknowledged.add(key)
            elif choice < 0.6:
                client.ship(slot, timeout=SECONDS)
            elif choice < 0.8:
                client.inspect(slot, random_parcel(), timeout=SECONDS)
            elif choice < 0.9:
                client.remind(slot, random.uniform(0, 3), random_parcel(), timeout=SECONDS)
            elif choice < 0.97:
                with client.inventory.hold(ttl=2, name=key, timeout=5) as token:
                    client.count_inventory(token, timeout=SECONDS)
            else:
                with client.manager.lead(key, ttl=2, timeout=5):
                    pass
            self.outcomes.append("returned")
        except Damaged:
            self.outcomes.append("raised")
        except Rejected:
            self.outcomes.append("rejected")
        except LockLostError, LockTimeoutError, UnknownOutcomeError:
            self.outcomes.append("interrupted")

    def check_for_alarms(self) -> int:
        """Assert that there is no alarm, and return the number of successful checks that have been observed."""
        self.assert_running()
        for member in self.members.values():
            assert DIVERGED_EVENT not in member.log()

        for status in self.statuses():
            assert status.stopped is None and status.diverged is None
            if (check := status.consistency_check) is not None:
                assert check.result in (CheckResult.AGREED, CheckResult.UNDECIDED), check
                if check.result is CheckResult.AGREED:
                    self.agreed_checks.add(check.index)
        return len(self.agreed_checks)

    def wait_for_checks(self, count: int) -> None:
        goal = self.check_for_alarms() + count
        until(lambda: self.check_for_alarms() >= goal, f"{count} automatic checks", interval=0.3)

    def inject(self, fault: str) -> None:
        ids = (self.random.choice(IDS),)
        if fault == "snapshot":
            with contextlib.suppress(BusyError):
                self.operator(ids[0]).snapshot()
            return

        if fault == "kill all":
            ids = IDS
        elif fault == "kill the leader":
            ids = (self.operator(ids[0]).group_status().leader or ids[0],)

        for id in ids:
            if fault == "restart":
                assert self.members[id].end(signal.SIGTERM) == 0
            else:
                assert self.members[id].end(signal.SIGKILL) == -signal.SIGKILL
        for id in ids:
            self.start(id, Warehouse, python=self.random.choice(PYTHONS))
        for id in ids:
            self.wait_until_ready(id)


def test_correct_code_raises_no_alarm(cluster):
    print(f"\nSEED={SEED} MINUTES={MINUTES:g} PYTHONS={' '.join(PYTHONS)}")
    campaign = Campaign(cluster)
    for id in IDS:
        campaign.start(id, Warehouse, python=PYTHONS[id % len(PYTHONS)])
    client = cluster.enter_context(campaign.connect(Warehouse))
    client.sweep(timeout=SECONDS)
    load = Load(campaign, Warehouse, campaign.call)

    faults: collections.Counter[str] = collections.Counter()
    deadline = time.monotonic() + 60 * MINUTES
    while time.monotonic() < deadline:
        for fault in campaign.random.sample(FAULTS, len(FAULTS)):
            campaign.wait_for_checks(campaign.random.randint(1, 4))
            time.sleep(campaign.random.random())  # Inject faults at every phase of a check.
            load.assert_running()
            campaign.inject(fault)
            faults[fault] += 1

    campaign.wait_for_checks(2)
    load.stop()
    client.shut(timeout=SECONDS)
    until(lambda: client.is_idle(timeout=SECONDS), "the last timers and locks to expire", interval=0.3)
    checks = campaign.check_for_alarms()
    campaign.wait_until_healthy()

    warehouse = campaign.final_state(Warehouse)
    assert not campaign.has_logged(DIVERGED_EVENT)
    assert campaign.acknowledged <= set(warehouse.receipts)
    assert warehouse.received.value == len(warehouse.receipts), "a command was applied twice"
    assert {"returned", "raised", "rejected"} <= set(campaign.outcomes)
    assert warehouse.sweeps.value > 1 and warehouse.timer_failures > 0

    print(f"no alarm in at least {checks} automatic checks")
    print(f"faults: {dict(faults)}")
    print(f"calls: {dict(collections.Counter(campaign.outcomes))}")
    print(f"timers: {warehouse.sweeps.value} periodic, {warehouse.timer_failures} failed")
