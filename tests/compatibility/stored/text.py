"""Turns stored values into text that is readable, and that is the same in every process and Python version."""

from __future__ import annotations

import dataclasses
import enum
import hashlib

LONGEST_BYTES = 160


def abbreviated(data: bytes) -> str:
    """Show short data in full, and identify long data by its hash."""
    if len(data) <= LONGEST_BYTES:
        return repr(data)
    return f"{data[:20]!r}... ({len(data)} bytes, SHA-256 {hashlib.sha256(data).hexdigest()[:32]})"


def describe(value: object) -> str:
    """Like `repr`, which depends on the hash seed for sets and on the Python version for flags."""
    kind = type(value).__name__
    if isinstance(value, enum.Enum):
        return f"{kind}({value.value!r})"
    if isinstance(value, frozenset):
        return f"frozenset({', '.join(sorted(map(describe, value)))})"
    if type(value) is tuple:
        return f"({', '.join(map(describe, value))})"
    if dataclasses.is_dataclass(value):
        attributes = (f"{field.name}={describe(getattr(value, field.name))}" for field in dataclasses.fields(value))
        return f"{kind}({', '.join(attributes)})"
    if hasattr(value, "model_fields_set"):
        return f"{value!r} with {sorted(value.model_fields_set)} set"
    return repr(value)
