"""The annotations that this package defines."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Any


@dataclass(frozen=True)
class Since:
    """Marks an attribute that a version added. This is optional, because any attribute with a default can be added.

        @dataclass(frozen=True)
        class Order:
            sku: str
            note: Annotated[str, Since(2)] = ""

    `version` becomes the version of every replicated class that uses `Order`, unless that is higher already. Arguments
    and results omit the attribute while it has its default, so that clients of 1.0.0-rc.2 without it keep working.
    """

    version: int

    def __post_init__(self) -> None:
        if type(self.version) is not int or self.version < 2:
            raise TypeError(f"the version of an added attribute must be an integer of at least 2, not {self.version!r}")


Json = Annotated[Any, "raft_engine.Json"]
"""A value made of None, bool, int, float, str, lists, and dicts with str keys.

When it is read from a field, its lists and dicts are read-only. To change it, store a changed copy.
"""
