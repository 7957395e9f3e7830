"""The fixtures that the tests of the package share."""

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
