"""The errors that collections raise when an item is missing."""

from __future__ import annotations

from ..errors import Rejected


class MissingKeyError(Rejected, KeyError):
    """A key or set element does not exist. A command that does not catch this is rejected and rolled back."""


class MissingIndexError(Rejected, IndexError):
    """An index is out of range, or a queue is empty. A command that does not catch this is rejected."""


class MissingValueError(Rejected, ValueError):
    """A list does not contain a value. A command that does not catch this is rejected."""
