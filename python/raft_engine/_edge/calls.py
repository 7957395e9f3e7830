"""Translates group requests into calls to the native module.

`Group` and `AsyncGroup` submit the same requests and differ only in how the caller waits for the completion.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from .. import _native
from ..types import Applied, Consistency, ConsistencyCheck, MemberChange
from .requests import Proposer
from .rows import change_row, check_of, consistency_row

Bytes = bytes | bytearray | memoryview

_Result = TypeVar("_Result")

Send = Callable[[int, float | None], None]
"""Submits requests with consecutive tags, given the first tag and a timeout in seconds (None for no limit)."""


@dataclass
class Call(Generic[_Result]):
    """A request or a batch of requests, ready to be submitted.

    Attributes:
        name: The name of the corresponding blocking `Group` method.
        send: Submits the requests.
        convert: Converts a completion into the caller's result.
        count: The number of requests.
        extra_wait: How many seconds after the timeout a response may still arrive.
        cancel: Called with the tag if the caller stops waiting.
        is_proposal: Whether the requests are commands, which keep their order.
    """

    name: str
    send: Send
    convert: Callable[[Applied], _Result]
    count: int = 1
    extra_wait: float = 0.0
    cancel: Callable[[int], None] | None = None
    is_proposal: bool = False


class Calls:
    """Builds a `Call` from the arguments of each `Group` method."""

    def __init__(self, native: _native.Group) -> None:
        self._native = native

    def propose(self, name: str, proposals: Iterable[Bytes], min_version: int) -> Call[Applied]:
        return propose_call(self._native, name, proposals, min_version)

    def query(self, request: Bytes, consistency: Consistency, waits: bool = False) -> Call[bytes]:
        return query_call(self._native, request, consistency, waits)

    def read_barrier(self, consistency: Consistency) -> Call[int]:
        freshness, revision = consistency_row(consistency)
        return Call(
            "read_barrier", lambda tag, end: self._native.read_barrier(tag, freshness, revision, end), _revision
        )

    def try_read_barrier(self, consistency: Consistency, timeout: float | None) -> int | None:
        """Return the result of a barrier that is known to be satisfied, which needs no request."""
        return self._native.try_read_barrier(*consistency_row(consistency), timeout)

    def snapshot(self) -> Call[int]:
        return Call("snapshot", self._native.snapshot, _revision)

    def change_members(self, changes: Iterable[MemberChange]) -> Call[int]:
        rows = [change_row(change) for change in changes]
        return Call("change_members", lambda tag, end: self._native.change_members(tag, rows, end), _index)

    def cancel_change(self) -> Call[int]:
        return Call("cancel_change", self._native.cancel_change, _index)

    def transfer_leadership(self, to: int | None) -> Call[None]:
        return Call("transfer_leadership", lambda tag, end: self._native.transfer_leadership(tag, to, end), _nothing)

    def cancel_transfer(self) -> Call[None]:
        return Call("cancel_transfer", self._native.cancel_transfer, _nothing)

    def check_consistency(self) -> Call[ConsistencyCheck]:
        return Call("check_consistency", self._native.check_consistency, _check)

    def stop(self) -> Call[None]:
        return Call("stop", self._native.stop, _nothing)

    def delete(self) -> Call[None]:
        return Call("delete", self._native.delete, _nothing)


def propose_call(native: Proposer, name: str, proposals: Iterable[Bytes], min_version: int) -> Call[Applied]:
    """Build a proposal call for a group, session or client."""
    batch = list(proposals)
    return Call(
        name, lambda tag, end: native.propose(tag, batch, end, min_version), unchanged, len(batch), is_proposal=True
    )


def query_call(
    native: _native.Group | _native.Client, request: Bytes, consistency: Consistency, waits: bool = False
) -> Call[bytes]:
    """Build a query call for a group or client. A waiting query runs one last time when its timeout expires."""
    how = (*consistency_row(consistency), waits)
    call = Call("wait" if waits else "query", lambda tag, end: native.query(tag, request, how, end), _result)
    if waits:
        call.extra_wait, call.cancel = 1.0, getattr(native, "cancel", None)
    return call


def unchanged(applied: Applied) -> Applied:
    """Return the completion itself."""
    return applied


def _nothing(_: Applied) -> None:
    return None


def _result(applied: Applied) -> bytes:
    return applied.result


def _revision(applied: Applied) -> int:
    return applied.revision


def _index(applied: Applied) -> int:
    index: Any = applied.result  # For a membership change, `result` holds an index instead of bytes.
    return int(index)


def _check(applied: Applied) -> ConsistencyCheck:
    row: Any = applied.result  # For a consistency check, `result` holds a row instead of bytes.
    return check_of(row)
