"""What pytest adds to the tests of the package: fixtures, and tests that are coroutines."""

import asyncio
import inspect

import pytest
from support import Journal, open_leader


@pytest.fixture
def machine():
    """The state machine of `node`."""
    return Journal()


@pytest.fixture
def node(cluster, machine):
    """The only member of its group. It leads."""
    return open_leader(cluster, machine)


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    """Run an `async def` test in an event loop of its own."""
    test = pyfuncitem.obj
    if not inspect.iscoroutinefunction(test):
        return None
    asyncio.run(test(**{name: pyfuncitem.funcargs[name] for name in inspect.signature(test).parameters}))
    return True
