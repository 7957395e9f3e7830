"""The tables that exist only because of an import. They are separate from `_import`, which uses the whole package."""

from __future__ import annotations

import msgspec

from .._native import View
from ._keys import ONLY_KEY

PROGRESS = ".import"
"""Holds the `Progress` until the group's first effect."""

UNDECLARED = ".undeclared"
"""Holds the parts of each imported field that no leader has declared yet."""


class Progress(msgspec.Struct, array_like=True):
    """How far the log of 1.0.0-rc.2 has been replayed.

    Attributes:
        chain: The input of the running digest, or None if the data comes from 1.0.0-rc.1, which did not have one.
        version: The version of the state, or 0 if it is not known yet.
        upgrades: The version and revision of each upgrade since the last command.
    """

    chain: bytes | None = b""
    version: int = 0
    upgrades: list[tuple[int, int]] = []

    def write(self, view: View) -> None:
        """Store this progress."""
        view.put(PROGRESS, ONLY_KEY, msgspec.msgpack.encode(self))


def progress(view: View) -> Progress:
    """Return the progress. Requires that the group has not had an effect."""
    return msgspec.msgpack.decode(view.get(PROGRESS, ONLY_KEY) or b"", type=Progress)
