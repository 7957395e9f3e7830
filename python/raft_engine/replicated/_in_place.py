"""Connects the `Json` values that a command or migration uses with the `Originals` of its scope."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from ._scope import Scope, Scopes
from ._values import ORIGINALS_OF_OLD, Originals


def originals_in(scopes: Scopes) -> Originals | None:
    """Return the originals of the running command, if any. They are created on first use, so others pay nothing."""
    scope = scopes.open()
    if scope is None or scope.stamp is None:
        return None
    if scope.originals is None:
        scope.originals = Originals()
    return scope.originals


@contextlib.contextmanager
def refusing_changes_in_place(scope: Scope) -> Iterator[None]:
    """Raise TypeError after a migration that has changed a `Json` value in place, including one from `old`."""
    scope.originals = originals = Originals()
    scope.recent = None  # Those values are not among the new originals.
    with ORIGINALS_OF_OLD.set(originals):
        yield
    originals.refuse_changes()
