"""Forwards the engine's log messages to the `raft_engine` logger.

The engine adds messages to a small queue and never waits for Python. A dedicated thread drains the queue, so a slow or
blocked log handler delays only logging.

Messages and exceptions may quote a caller, so everything that the package logs or prints is escaped here.
"""

from __future__ import annotations

import contextlib
import logging
import sys
from collections.abc import Mapping
from typing import Protocol

from . import _native
from ._text import printable, printable_traceback


class _Bridge(Protocol):
    failure: BaseException | None


def escape_record(record: logging.LogRecord) -> bool:
    """A logging filter that makes the message and the traceback of a record printable."""
    with contextlib.suppress(Exception):  # The handler reports a message that cannot be formatted.
        if not (message := record.getMessage()).isprintable():
            record.msg, record.args = printable(message), ()
    if record.exc_info and record.exc_info[1] is not None:
        record.exc_text = printable_traceback(record.exc_info[1])  # Formatters prefer this to `exc_info`.
    return True


logger = logging.getLogger("raft_engine")
logger.addFilter(escape_record)


def report_unraisable(error: BaseException, origin: object) -> None:
    """Report an exception that no caller can catch to the application's `sys.unraisablehook`, or else print it."""
    if sys.unraisablehook is not sys.__unraisablehook__:
        _native.report_unraisable(error, origin)
    elif sys.stderr is not None:
        with contextlib.suppress(Exception):  # Like the default hook, this must not raise.
            sys.stderr.write(f"Exception ignored in: {printable(repr(origin))}\n{printable_traceback(error)}\n")


_WAIT_SECONDS = 60.0
"""How long each native call waits for log messages."""


def write_log(native: _native.Server, id: int, bridges: Mapping[int, _Bridge]) -> None:
    """Forward the server's log messages until it is closed. `bridges` maps group IDs to their bridges."""
    while (lines := native.log(_WAIT_SECONDS)) != []:
        for level, group, message in lines or ():
            stopped = bridges.get(group) if level == logging.ERROR else None
            failure = None if stopped is None else stopped.failure
            try:
                logger.log(level, "server %d: %s", id, message, exc_info=failure)
            except Exception as error:
                report_unraisable(error, logger)
