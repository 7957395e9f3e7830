"""Finds the encoding under which a `Dict` key or `Set` element is stored.

A table compares keys as bytes, but equal values such as `Decimal("1.0")` and `Decimal("1")` can have different
encodings, and a class can define equality in any way. Such keys are looked up in a built-in dict of the stored keys.
"""

from __future__ import annotations

import contextlib
import threading
from typing import Any

from .._native import View
from ..errors import Rejected, SchemaError
from ._values import Codec

ONLY_KEY = b""
"""The key of a table that holds a single value."""

# No instance of one of these classes equals an instance of another.
_DISJOINT = (type(None), str, bytes, int)


class Keys:
    """The keys of one table. Lookups are quick as long as successive views differ little."""

    def __init__(self, table: str, codec: Codec[Any]) -> None:
        self._table = table
        self._codec = codec
        self._indexed = View()
        # The keys of `_indexed`. Several are equal if they differ in an attribute that this release does not know.
        self._index: dict[Any, tuple[bytes, ...]] = {}
        self._lock = threading.RLock()

    def for_lookup(self, view: View, key: object) -> bytes | None:
        """Return the only encoding under which `key` can be stored, or None if it is certainly absent."""
        codec = self._codec
        hash(key)  # Like a built-in dict, refuse a mutable key.
        try:
            encoded = codec.encode(key)
        except TypeError, Rejected:
            return None if codec.plain_class is not None and type(key) in _DISJOINT else self._find(view, key)
        return encoded if codec.is_exact or view.get(self._table, encoded) is not None else self._find(view, key)

    def for_write(self, view: View, key: object) -> bytes:
        """Validate a key. As in a built-in dict, an existing key is not replaced by an equal one, such as 1 by 1.0."""
        encoded = self._codec.encode(key)
        if self._codec.is_exact or view.get(self._table, encoded) is not None:
            return encoded
        return self._find(view, self._codec.decode(encoded)) or encoded

    def _find(self, view: View, key: object) -> bytes | None:
        with self._lock:
            current = view.only(self._table)
            # If Ctrl-C interrupts the update, the next call starts afresh.
            indexed, index, self._indexed, self._index = self._indexed, self._index, View(), {}
            for _, encoded, old, new in current.changes_since(indexed, self._table):
                if old is None or new is None:
                    with contextlib.suppress(SchemaError):  # No key of this release equals one it cannot represent.
                        decoded = self._codec.decode(encoded)
                        others = tuple(each for each in index.pop(decoded, ()) if each != encoded)
                        if equal := others if new is None else (*others, encoded):
                            index[decoded] = equal

            self._indexed, self._index = current, index
            found = index.get(key, ())

        if len(found) > 1:
            raise indistinguishable(self._table)
        return found[0] if found else None


def indistinguishable(table: str) -> SchemaError:
    """Return the exception for keys that are equal only because this release lacks one of their attributes."""
    return SchemaError(f"`{table}` has keys that this release cannot tell apart. Use one that has all their attributes")
