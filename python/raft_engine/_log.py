"""Passes what the engine reports to the logger `raft_engine`.

The engine puts lines into a short queue, and never waits for Python. A thread of its own takes them out. So a log
handler that is slow, or that waits for a lock, delays only the log.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import TYPE_CHECKING

from ._native import report_unraisable

if TYPE_CHECKING:
    from . import _native
    from ._edge.bridge import Bridge

logger = logging.getLogger("raft_engine")


_WAIT_SECONDS = 60.0
"""How long one call waits for lines."""


def write_log(native: _native.Server, id: int, bridges: Mapping[int, Bridge]) -> None:
    """Log everything that the server reports, until it is closed. `bridges` are its groups by id."""
    while (lines := native.log(_WAIT_SECONDS)) != []:
        for level, group, message in lines or ():
            stopped = bridges.get(group) if level == logging.ERROR else None
            failure = None if stopped is None else stopped.failure
            try:
                logger.log(level, "server %d: %s", id, message, exc_info=failure)
            except Exception as error:
                report_unraisable(error, logger)
