"""The ops of a transaction. Conditions and reads see the state before the writes of the same transaction.

A key is a text of 1 to 1,024 bytes in UTF-8, without a zero. A value is bytes; a text is stored as UTF-8.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Union

from ._lease import Lease

Value = Union[bytes, bytearray, memoryview, str]


@dataclass(frozen=True)
class Get:
    """Reads a key."""

    key: str


@dataclass(frozen=True)
class List:
    """Reads the keys that begin with a prefix, in ascending order: those behind `start_after`, and at most `limit`.

    For the next page, start after the last key. A `limit` of 0 is none.
    """

    prefix: str
    start_after: str = ""
    limit: int = 0


@dataclass(frozen=True)
class Put:
    """Sets a key. With a lease or its id, the key ends when the lease ends. Without one, it stays."""

    key: str
    value: Value
    lease: Union[Lease, int] = 0


@dataclass(frozen=True)
class PutKeepingLease:
    """Sets the value of a key, which keeps its lease. It is also the condition that the key exists."""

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
    """A condition: the key was last changed at this revision. With 0: the key does not exist."""

    key: str
    revision: int


@dataclass(frozen=True)
class IfExists:
    """A condition: the key exists."""

    key: str


@dataclass(frozen=True)
class IfValue:
    """A condition: the key exists, and has this value."""

    key: str
    value: Value


@dataclass(frozen=True)
class IfLease:
    """A condition: the lease has not ended. With a lock or its token, only the present holder can write."""

    lease: Union[Lease, int]


Op = Union[Get, List, Put, PutKeepingLease, Delete, DeletePrefix, IfRevision, IfExists, IfValue, IfLease]


def bytes_of(value: Value) -> bytes:
    """Return a value as it is stored."""
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    raise TypeError(f"expected bytes or str, got {type(value).__qualname__}")


def _id(lease: Union[Lease, int]) -> int:
    return lease.id if isinstance(lease, Lease) else lease


def op_row(op: Op) -> tuple[str, str, bytes, int]:
    """Return the kind, the key, the value, and the revision, the lease or the limit of an op."""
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
    raise TypeError(f"expected an op such as Put, got {op!r}")
