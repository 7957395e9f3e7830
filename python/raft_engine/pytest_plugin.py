"""The pytest plugin for `raft_engine.testing`, which provides the `raft_sim` fixture and its seed options."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from .testing import NotDeterministicError, _sample_log, determinism_check, simulate

_SEEDS = 100
_COMMANDS = 200


def pytest_addoption(parser: pytest.Parser) -> None:
    """Register the fixture's command-line options."""
    group = parser.getgroup("raft_engine")
    group.addoption(
        "--raft-seeds", type=int, default=_SEEDS, help=f"number of clusters that raft_sim simulates (default: {_SEEDS})"
    )
    group.addoption("--raft-seed", type=int, help="run raft_sim with only this seed, to reproduce a failure")


@pytest.fixture
def raft_sim(request: pytest.FixtureRequest) -> Callable[..., None]:
    """Test a state machine or replicated object in simulated clusters and in processes with different hash seeds.

    The fixture is a function that accepts the same arguments as `raft_engine.testing.simulate`, except `seeds`.
    """

    def run(create: Callable[[], Any], commands: Callable[..., Any], **arguments: Any) -> None:
        __tracebackhide__ = True
        seed: Any = request.config.getoption("--raft-seed")
        seed_count: Any = request.config.getoption("--raft-seeds")
        seeds = range(seed_count) if seed is None else [seed]

        report = simulate(create, commands, seeds=seeds, **arguments)
        if report.difference is not None:
            again = f"Run it again: pytest '{request.node.nodeid}' --raft-seed={report.seed}"
            pytest.fail(f"{report.text}\n{again}", pytrace=False)

        try:
            if log := _sample_log(create, commands, _COMMANDS):
                determinism_check(create, log)
        except NotDeterministicError as error:
            pytest.fail(str(error), pytrace=False)

    return run
