"""The consumer's side of a queue. `get` is a claim that ends as soon as its item has been delivered."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Self

from .._edge.deadline import Deadline
from .._edge.requests import running_loop
from ..errors import AbortedError, LockLostError, RequestTimeoutError
from ._holding import Held, Lessee
from ._steps import Attempt, Blocking, Steps, run_blocking
from ._waiting import TRANSIENT_ERRORS, CannotProceedError

PIECE_BYTES = 512 << 10
"""An item arrives in pieces of this size, which every server can send whatever its settings."""

Delivery = tuple[int, int, int, bytes]
"""A claim's token, the number of deliveries, the size of the stored item and its first piece."""

# The item of a `get` is delivered again only if its consumer cannot reach the group for this long right afterward.
_GET_TTL = 60.0
_PATIENCE_SECONDS = 1.0
# A failed item is the next one again, so its consumer pauses twice as long after each delivery, up to a second.
_FIRST_RETRY_SECONDS, _MAX_DOUBLINGS = 0.001, 10


class Claim[Item](Held):
    """An item of a queue for the duration of a `with` or `async with` block. See `Queue.claim`.

    Attributes:
        item: The item.
        deliveries: How often the item has been claimed, including this time.
        token: Identifies this claim to the queue's `finish`, and is higher than that of every earlier claim.
    """

    item: Item
    deliveries: int

    def __init__(
        self, core: Lessee, queue: str, decode: Callable[[bytes], Item], ttl: float, timeout: float | None
    ) -> None:
        super().__init__(core, queue, ttl, timeout)
        self._decode = decode
        self._is_finished = False

    def __enter__(self) -> Self:
        run_blocking(self._begin(Blocking(self._core), _PATIENCE_SECONDS))
        self._holdings.claims[self.token] = self._finished
        return self

    async def __aenter__(self) -> Self:
        running_loop()
        await self._begin(Steps(self._core), _PATIENCE_SECONDS)
        self._holdings.claims[self.token] = self._finished
        self._begin_guard()
        return self

    async def _acquire(self, steps: Steps, attempt: Attempt) -> None:
        deadline = Deadline(self._timeout)
        if (pause := self._holdings.retry_at.get(self._field, 0.0) - time.monotonic()) > 0:
            await steps.sleep(deadline.at_most(pause))
        try:
            delivery: Delivery = await steps.call(
                f"{self._field}.claim_next", self._owner, self._seconds, timeout=deadline.left(), attempt=attempt
            )
        except CannotProceedError:
            raise AbortedError(f"no item arrived in {self._field} before the timeout") from None
        except RequestTimeoutError as error:  # The caller gives back any item that it has claimed.
            raise AbortedError(f"timed out waiting for {self._field}, whose items stay in the queue") from error

        token, self.deliveries, size, first = delivery
        await self._rely_on(steps, token, attempt)
        stored = bytearray(first)
        while len(stored) < size:
            try:
                piece = await steps.ask(f"{self._field}.piece", self._owner, len(stored), timeout=self._ttl)
            except TRANSIENT_ERRORS as error:  # The group has been unavailable for the whole TTL.
                raise self._lost_error() from error
            if not piece:
                raise self._lost_error()
            stored += piece
        self.item = self._decode(bytes(stored))

    def _abandon(self) -> None:
        self._end_in_background("give_back", False)

    def _finished(self) -> None:
        self._is_finished = True
        self._holdings.holder.forget(self.token)

    def _is_lost(self) -> bool:
        return not self._is_finished and not self.is_held()

    async def _end(self, steps: Steps, error: BaseException | None) -> bool:
        self._holdings.claims.pop(self.token, None)
        if self._is_finished:
            return True
        if error is None and self.is_held():
            return await self._end_now(steps, "end_claim") is not False

        # A block that has noticed a loss may have ended normally without doing its work.
        self._holdings.holder.forget(self.token)
        await self._end_now(steps, "give_back", True)
        if isinstance(error, Exception):
            pause = _FIRST_RETRY_SECONDS * 2 ** min(self.deliveries, _MAX_DOUBLINGS)
            self._holdings.retry_at[self._field] = time.monotonic() + pause
        return False

    def _lost_error(self) -> LockLostError:
        return LockLostError(
            f"a claim in {self._field} was lost or finished elsewhere: its item may be delivered again"
        )


async def get_item[Item](steps: Steps, new_claim: Callable[..., Claim[Item]], timeout: float | None) -> Item:
    """Wait for an item and remove it."""
    deadline = Deadline(timeout)
    while True:
        claim = new_claim(_GET_TTL, timeout=deadline.left())
        try:
            await claim._begin(steps, _PATIENCE_SECONDS)
        except LockLostError:  # This process was suspended, and the item is back in the queue.
            continue

        try:
            # A cancellation or Ctrl-C during a wait for this command would lose the item.
            claim._end_in_background("end_claim")
        except BaseException:
            claim._abandon()
            raise
        return claim.item
