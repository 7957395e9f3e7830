"""The group's side of leases: what granting and ending one does to its lock or claim.

The native module stores the leases, renews them and decides when they expire (`raft-objects/src/lease.rs`).
"""

from __future__ import annotations

import math
from typing import NamedTuple

from .._native import Holder, View
from ..errors import Rejected
from . import _claims
from ._agenda import nanoseconds
from ._claims import CLAIMS
from ._keys import ONLY_KEY

LEASES = ".leases"

RECOVERY = 0
"""The token of the lease that stands for the unknown holders of an earlier lineage. No lock is granted meanwhile."""

# One command or tick ends at most this many expired leases, and stops once it has returned this many bytes of items.
_MAX_EXPIRED = 1000
_MAX_RETURNED_BYTES = 16 << 20

type Stamp = tuple[int, int, int]


class Lease(NamedTuple):
    """A lease. Times are log times, in nanoseconds.

    Attributes:
        table: The table of its lock or claim.
        owner: A random number that the holder chose before it knew the token.
        renewed: The revision of the grant or of the last renewal.
        until: When the TTL elapses.
        due: When it is next checked.
        left: How much of the TTL the leader's own clock had not measured yet, when the lease was last written.
    """

    table: str
    owner: int
    ttl: int
    renewed: int
    until: int
    due: int
    left: int


def get(view: View, token: int) -> Lease | None:
    """Return a lease, unless it has ended. `token` may come from a caller."""
    row = view.lease(token) if type(token) is int and 0 <= token < 1 << 64 else None
    return None if row is None else Lease(*row)


def require_ttl(seconds: float) -> None:
    """Reject an invalid TTL, because a client can send any number."""
    if not 0 < seconds < math.inf:
        raise Rejected(f"ttl must be positive and finite, not {seconds}")


def grant(
    view: View, stamp: Stamp, token: int, table: str, owner: int, seconds: float, is_import: bool = False
) -> None:
    """Add a lease, or restart it. 1.0.0-rc.2 first checked a lease at the end of its TTL, instead of halfway."""
    ttl = nanoseconds(seconds)
    until = stamp[1] + ttl
    view.put_lease(token, Lease(table, owner, ttl, stamp[0], until, until if is_import else until - ttl // 2, ttl))


def end(view: View, token: int) -> int:
    """End a lease, which frees its lock or returns its item. Return the size of that item."""
    lease = get(view, token)
    assert lease is not None, "the caller has just seen this lease"
    view.end_lease(token)
    if lease.table.startswith(CLAIMS):
        queue = lease.table.removeprefix(CLAIMS)
        item = _claims.get(view, queue, lease.owner)
        assert item is not None, "a claim ends together with its lease"
        _claims.remove(view, queue, lease.owner)
        _claims.push_back(view, queue, item)
        return len(item.stored)
    if token != RECOVERY:
        view.remove(lease.table, ONLY_KEY)
    return 0


def end_expired(view: View, log_time: int, has_own_clock: bool) -> None:
    """End the leases that have expired, or as many as fit in an effect."""
    returned = 0
    for _ in range(_MAX_EXPIRED):
        if returned >= _MAX_RETURNED_BYTES or (token := view.next_expired(log_time, has_own_clock)) is None:
            return
        returned += end(view, token)


def end_all_in(view: View, tables: set[str]) -> None:
    """End the leases of these tables. The newest go first, which puts returned items back in their order."""
    for token in sorted(view.tokens(), reverse=True):
        if (lease := get(view, token)) is not None and lease.table in tables:
            end(view, token)


def begin_lineage(view: View, stamp: Stamp, first_revision: int, awaits_holders: bool) -> None:
    """End the leases of earlier lineages, unless that has been done.

    A recovered group does not know who has acquired a lock since its state was saved. With `awaits_holders`, it
    therefore grants none for as long as any holder could rely on one.
    """
    recovery = get(view, RECOVERY)
    if view.stamp[0] > first_revision or (recovery is not None and recovery.renewed > first_revision):
        return

    for order, token in enumerate(sorted((token for token in view.tokens() if token <= first_revision), reverse=True)):
        lease = get(view, token)
        if lease is None or not lease.table.startswith(CLAIMS):
            end(view, token)
        elif lease.ttl:  # All items together might not fit in one effect, so they return as if they had expired.
            view.put_lease(token, lease._replace(ttl=0, until=order, due=order, left=0))
    if awaits_holders:
        grant(view, stamp, RECOVERY, "", 0, Holder.MAX_RELIED_SECONDS)
