"""`Fit`, what a release can do with a given state."""

from __future__ import annotations

import dataclasses

from ._catalog import Catalog
from ._exceptions import MISFIT
from ._migration import Migration


@dataclasses.dataclass(frozen=True, eq=False)
class Fit:
    """How a release fits a state.

    Attributes:
        catalog: The state's catalog.
        merged: The catalog once this release has been recorded.
        is_recorded: Whether the two are equal.
        lacks_values: Whether the version, an initial value or a default is not recorded yet, so members might disagree.
        refusal: Why this release cannot use the state at all.
        conflicts: The fields that a migration has to convert or add.
        unavailable: These, and the other fields that must wait for a migration, each with the reason.
        guarded: The fields for which a write needs `Scope.check_write`.
        done, pending: The release's migrations, in order.
    """

    catalog: Catalog
    merged: Catalog
    is_recorded: bool
    lacks_values: bool
    refusal: str | None
    conflicts: dict[str, str]
    unavailable: dict[str, str]
    guarded: frozenset[str]
    done: list[Migration]
    pending: list[Migration]

    @property
    def problem(self) -> str | None:
        """What an operator has to know about."""
        if self.refusal is not None:
            return f"this member keeps replicating, but cannot read or run commands: {self.refusal}"
        if self.pending and self.catalog.failure:
            return f"a migration has failed and changed nothing. Correct it, or roll back: {self.catalog.failure}"
        return None

    def code_for(self, temporary: int) -> int:
        """Return the rejection code of a call that has to wait. Waiting is pointless once a migration has failed."""
        return MISFIT if self.catalog.failure else temporary
