"""Remembers large decoded values, so that a loop over `self.documents[name][key]` decodes the document only once."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

LARGE_BYTES = 256
"""Smaller values are decoded for each use."""

_MAX_VALUES = 8


class Recent:
    """The large values that one command, query or `frozen` block has used last."""

    def __init__(self) -> None:
        self._values: tuple[tuple[object, bytes, Any], ...] = ()

    def get[Value](self, codec: object, encoded: bytes, decode: Callable[[], Value]) -> Value:
        """Return what `decode` returns, or has returned for the same codec and bytes."""
        found = next((entry for entry in self._values if entry[0] is codec and entry[1] == encoded), None)
        found = found or (codec, encoded, decode())
        self._values = (found, *(entry for entry in self._values if entry is not found))[:_MAX_VALUES]
        value: Value = found[2]
        return value
