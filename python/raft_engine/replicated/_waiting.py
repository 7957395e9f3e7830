"""The caller's side of a command that waits: it asks a member for its turn (see `_turns`), and then proposes."""

from __future__ import annotations

import dataclasses
import secrets

import msgspec

from .._edge.deadline import Deadline
from .._native import Holder
from ..errors import (
    AbortedError,
    BootstrappingError,
    NotLeaderError,
    OverloadedError,
    RequestTimeoutError,
    UnavailableError,
)
from ._command import Call, decode_call
from ._exceptions import MUST_WAIT
from ._steps import Attempt, Steps
from ._turns import NO_TURN, ROUND_SECONDS, TURN
from ._values import encode

TRANSIENT_ERRORS = (BootstrappingError, NotLeaderError, RequestTimeoutError, UnavailableError)
"""The errors that one round of a waiting query can raise while there is no leader."""

_ASK_AGAIN = (AbortedError, OverloadedError, *TRANSIENT_ERRORS)

CONFIDENT = 4
"""After this many calls in a row have not had to wait, the next one is proposed without asking."""

# Members do not know each other's promises, so the callers of all but one hesitate, by a multiple of this time.
_HESITATION_SECONDS = 0.025
_MAX_HESITATION_SECONDS = 1.0

_decode_turn = msgspec.msgpack.Decoder(tuple[bool, bool]).decode


class CannotProceedError(AbortedError):
    """The command was still waiting when its timeout expired."""


@dataclasses.dataclass
class Habit:
    """What a process has learned from its calls of one command.

    Attributes:
        streak: The number of consecutive calls that have not had to wait.
        hesitation: How long to leave a turn to the callers of other members, or None before the first turn.
    """

    streak: int = 0
    hesitation: float | None = None


async def propose_when_ready(steps: Steps, data: bytes, habit: Habit, deadline: Deadline, attempt: Attempt) -> bytes:
    """Propose a call until it no longer has to wait, and return its result."""
    call = decode_call(data)
    if habit.streak >= CONFIDENT:
        call.ticket = NO_TURN
        if (result := await _propose(steps, call, deadline, attempt)) != MUST_WAIT:
            return result
        habit.streak = 0
        if deadline.is_over():
            raise _cannot_proceed(call)

    call.ticket = secrets.randbits(62) + NO_TURN + 1
    hesitation, has_waited = 0.0, False
    try:
        while True:
            has_waited |= await _await_turn(steps, call, deadline, attempt.patience)
            if has_waited:
                usual = steps.core.rank() * _HESITATION_SECONDS if habit.hesitation is None else habit.hesitation
                if (pause := deadline.at_most(max(hesitation, usual))) > 0:
                    await steps.sleep(pause)
                    if not await _is_still_turn(steps, call, attempt.patience):
                        continue

            if (result := await _propose(steps, call, deadline, attempt)) != MUST_WAIT:
                habit.streak, habit.hesitation = (0, 0.0) if has_waited else (habit.streak + 1, habit.hesitation)
                return result

            # Another member's caller was quicker, or the leader's release disagrees with that of this member.
            habit.streak, habit.hesitation = 0, max(steps.core.rank(), 1) * _HESITATION_SECONDS
            hesitation, has_waited = min(2 * hesitation or _HESITATION_SECONDS, _MAX_HESITATION_SECONDS), True
            if deadline.is_over():
                raise _cannot_proceed(call)
    except CannotProceedError:
        raise
    except BaseException:
        steps.core.withdraw(call.ticket)
        raise


async def _propose(steps: Steps, call: Call, deadline: Deadline, attempt: Attempt) -> bytes:
    left, attempt.proposed_at = deadline.left(), Holder.now()
    result = await steps.propose(encode(call), None if left is None else max(left, attempt.patience))
    if result == MUST_WAIT:
        attempt.proposed_at = None
    return result


async def _await_turn(steps: Steps, call: Call, deadline: Deadline, patience: float) -> bool:
    """Wait until a member expects the call to succeed. Return whether it did not at first."""
    has_waited, patience_left = False, Deadline(patience)
    while True:
        try:
            is_turn, was_woken = await _ask(steps, call, deadline.at_most(ROUND_SECONDS), patience)
            if is_turn:
                return has_waited or was_woken
            if deadline.is_over():
                raise _cannot_proceed(call)
        except CannotProceedError:
            raise
        except _ASK_AGAIN:
            if deadline.is_over() and patience_left.is_over():
                raise
            await steps.sleep(_HESITATION_SECONDS)
        has_waited = True


async def _is_still_turn(steps: Steps, call: Call, patience: float) -> bool:
    try:
        return (await _ask(steps, call, None, patience))[0]
    except _ASK_AGAIN:
        return False


async def _ask(steps: Steps, call: Call, wait_seconds: float | None, patience: float) -> tuple[bool, bool]:
    """Return whether it is the call's turn, and whether the query had to wait for that."""
    query = encode((TURN, 0, (call,)))
    return _decode_turn(await steps.query(query, bool(wait_seconds), wait_seconds or patience))


def _cannot_proceed(call: Call) -> CannotProceedError:
    return CannotProceedError(f"timed out while {call.name} was waiting until it could proceed")
