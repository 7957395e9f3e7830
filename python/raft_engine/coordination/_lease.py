"""A lease held by this process."""

from __future__ import annotations

import contextlib

from .. import _native
from .._edge.deadline import Deadline
from .._process import ProcessLocal
from ..errors import LockLostError, RequestError
from ._waits import TIMEOUT, interruptible


class Lease(ProcessLocal):
    """A lease returned by `Kv.grant`, or a lock returned by `Kv.acquire`. The class is thread-safe.

    Unless the lease is manual, the library renews it until you call `release`. The holder considers the lease valid for
    90% of the `ttl`, measured from before the last renewal, whereas the group waits for the full `ttl`. The holder
    therefore learns that the lease is lost before the group grants the lock to anyone else.

    A `with` block releases the lease on exit, and raises `LockLostError` if the lease was lost during the block.

    Attributes:
        id: The lease's ID within the group. Any process can pass it to `Put` and `IfLease`.
        ttl: How many seconds the lease lasts after each renewal.
    """

    def __init__(self, native: _native.Kv, owner: object, id: int, ttl: float) -> None:
        self._native = native
        self._owner = owner  # Keeps garbage collection from closing the client.
        self._is_released = False
        self.id = id
        self.ttl = ttl

    def __repr__(self) -> str:
        return f"<Lease {self.id} of {self.ttl} s>"

    @property
    def token(self) -> int:
        """The fencing token, which equals `id` and is higher than the token of every earlier holder of the lock.

        A process can be paused between checking `is_held` and writing, so the protected resource must reject any token
        lower than the highest it has seen.
        """
        return self.id

    def remaining(self) -> float:
        """Return how many more seconds the lease is guaranteed to be held, or 0 if it is lost. The check is local."""
        return self._native.remaining(self.id)

    def is_held(self) -> bool:
        """Return whether the lease is held. The check is local, and once it returns False it always will."""
        return self.remaining() > 0

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Block until the lease is lost or released, or its client is closed. Return False on timeout."""
        deadline = Deadline(timeout)
        while not interruptible(lambda: self._native.wait_lost(self.id, deadline.at_most(TIMEOUT))):
            if deadline.is_over():
                return False
        return True

    def renew(self, timeout: float | None = TIMEOUT) -> None:
        """Renew a manual lease for another `ttl` seconds. Raises `LeaseEndedError` if the lease is already lost."""
        interruptible(lambda: self._native.renew(self.id, timeout))

    def release(self, timeout: float | None = TIMEOUT) -> None:
        """Release the lease, which deletes its keys and frees its lock. If this fails, the client keeps retrying."""
        self._is_released = True
        interruptible(lambda: self._native.release(self.id, timeout))

    def __enter__(self) -> Lease:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        was_lost = not self._is_released and not self.is_held()
        with contextlib.suppress(RequestError):
            self.release(min(self.ttl, TIMEOUT))
        if was_lost and error is None:
            raise LockLostError(
                f"lease {self.id} was lost during the `with` block: another holder may have acquired its lock"
            )
