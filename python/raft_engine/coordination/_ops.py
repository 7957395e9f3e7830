"""Transaction operations. Conditions and reads see the state as it was before the transaction's own writes.

A key is a string of 1 to 1,024 UTF-8 bytes without NUL characters. Values are bytes, and strings are stored as UTF-8.
"""

from __future__ import annotations

from dataclasses import dataclass

from ._lease import Lease

Value = bytes | bytearray | memoryview | str


@dataclass(frozen=True)
class Get:
    """Reads a key."""

    key: str


@dataclass(frozen=True)
class List:
    """Reads up to `limit` keys that start with `prefix` and sort after `start_after`, in ascending order.

    To read the next page, set `start_after` to the last key returned. A `limit` of 0 means no limit.
    """

    prefix: str
    start_after: str = ""
    limit: int = 0


@dataclass(frozen=True)
class Put:
    """Sets a key. If a lease or lease ID is given, the key is deleted when that lease ends. Otherwise it persists."""

    key: str
    value: Value
    lease: Lease | int = 0


@dataclass(frozen=True)
class PutKeepingLease:
    """Sets a key's value without changing its lease. Also acts as a condition that the key exists."""

    key: str
    value: Value


@dataclass(frozen=True)
class Delete:
    """Deletes a key, if it exists."""

    key: str


@dataclass(frozen=True)
class DeletePrefix:
    """Deletes all keys that begin with a prefix."""

    prefix: str


@dataclass(frozen=True)
class IfRevision:
    """Requires that the key was last modified at `revision`. A revision of 0 requires that the key not exist."""

    key: str
    revision: int


@dataclass(frozen=True)
class IfExists:
    """Requires that the key exists."""

    key: str


@dataclass(frozen=True)
class IfValue:
    """Requires that the key exists and has the given value."""

    key: str
    value: Value


@dataclass(frozen=True)
class IfLease:
    """Requires that the lease is still active. Pass a lock or its token so that only the current holder can write."""

    lease: Lease | int


Op = Get | List | Put | PutKeepingLease | Delete | DeletePrefix | IfRevision | IfExists | IfValue | IfLease


def bytes_of(value: Value) -> bytes:
    """Convert a value to the bytes that are stored."""
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    raise TypeError(f"expected bytes or str, got {type(value).__qualname__}")


def _id(lease: Lease | int) -> int:
    return lease.id if isinstance(lease, Lease) else lease


def op_row(op: Op) -> tuple[str, str, bytes, int]:
    """Return an operation's kind, key, value and numeric argument (revision, lease or limit)."""
    if isinstance(op, Get):
        return "get", op.key, b"", 0
    if isinstance(op, List):
        return "list", op.prefix, op.start_after.encode(), op.limit
    if isinstance(op, PutKeepingLease):
        return "put-keeping-lease", op.key, bytes_of(op.value), 0
    if isinstance(op, Put):
        return "put", op.key, bytes_of(op.value), _id(op.lease)
    if isinstance(op, Delete):
        return "delete", op.key, b"", 0
    if isinstance(op, DeletePrefix):
        return "delete-prefix", op.prefix, b"", 0
    if isinstance(op, IfRevision):
        return "if-revision", op.key, b"", op.revision
    if isinstance(op, IfExists):
        return "if-exists", op.key, b"", 0
    if isinstance(op, IfValue):
        return "if-value", op.key, bytes_of(op.value), 0
    if isinstance(op, IfLease):
        return "if-lease", "", b"", _id(op.lease)
    raise TypeError(f"expected an operation such as Put, got {op!r}")
