"""`Turns`, with which a member tells the callers of a waiting command when to propose it.

The member tries the call on a copy of its state. If the call would succeed, the member *promises* it its writes, and
tries later calls on top of them, so that one new job wakes one of a hundred workers. All of this is only advice,
because the leader runs the command like any other.
"""

from __future__ import annotations

import copy
import threading
import time
from collections import OrderedDict
from collections.abc import Callable
from typing import NamedTuple

from .._edge.bridge import Change
from .._native import Store, View
from ._command import Call
from ._field import Waiting
from ._keys import ONLY_KEY
from ._values import encode

TURN = ".turn"
"""The name of the query, whose only argument is the call."""

WITHDRAW = ".withdraw"
"""The query with which a client gives up a ticket, and the command with which a member passes its turn on."""

SERVED = ".served"
"""The table to which a call writes its ticket, which tells the member that its promise has been kept."""

NO_TURN = 1
"""The ticket of a call that can wait, but has not asked for its turn."""

ROUND_SECONDS = 2.0
"""A caller asks again after this time, which covers broken promises and conditions that depend on the time."""

_PROMISE_SECONDS = 0.5
# Once a call has had to wait, its equals do too for this long, unless the state or the promises change.
_VERDICT_SECONDS = 0.1
# The arguments of these built-in commands differ among callers, but do not decide whether they have to wait.
_EQUAL_CALLS = (".claim_next", ".acquire")


class _Promise(NamedTuple):
    call: Call
    client: str | None
    until: float


class _Verdict(NamedTuple):
    question: tuple[object, ...]
    waiting: Waiting
    until: float


def withdrawal(ticket: int, version: int) -> bytes:
    """Encode a call of `WITHDRAW`. A query has version 0."""
    return encode((WITHDRAW, version, (), None, None, ticket))


def note_served(view: View, call: Call) -> None:
    """Record that the leader has run a call."""
    if call.ticket != NO_TURN:
        view.put(SERVED, ONLY_KEY, call.ticket.to_bytes(8))


class Turns:
    """The promises of one member. Only `withdraw` may be called concurrently with the other methods."""

    def __init__(self, store: Store, try_call: Callable[[View, Call, str | None], bool]) -> None:
        """`try_call` commits the writes of a call to a view, returns False if it fails, or raises `Waiting`."""
        self._store = store
        self._try_call = try_call
        self._promised: dict[int, _Promise] = {}
        self._withdrawn: OrderedDict[int, float] = OrderedDict()  # When to forget each caller that has left.
        self._withdrawing = threading.RLock()  # The garbage collector can end a caller at any point.
        # The state with the promised writes, and the revision that it started from.
        self._draft: tuple[View, int] | None = None
        self._verdict: _Verdict | None = None

    def ask(self, call: Call, client: str | None, revision: int) -> bool:
        """Promise a call its turn, or raise `Waiting`. Return False if its caller has left."""
        now = time.monotonic()
        broken = [
            ticket
            for ticket, promise in self._promised.items()
            if ticket == call.ticket or promise.until < now or ticket in self._withdrawn
        ]
        self._drop(broken)
        if call.ticket in self._withdrawn:
            return False

        question = revision, client, call.name, call.name.endswith(_EQUAL_CALLS) or bytes(call.values)
        if self._verdict is not None and self._verdict.question == question and now < self._verdict.until:
            raise self._verdict.waiting.with_traceback(None)

        if self._draft is None or self._draft[1] != revision:
            view = self._store.view()
            promises = self._promised.items()
            self._drop([ticket for ticket, (made, caller, _) in promises if not self._succeeds(view, made, caller)])
            self._draft = view, revision
        try:
            has_succeeded = self._try_call(self._draft[0], call, client)
        except Waiting as waiting:
            if self._promised and self._succeeds(self._store.view(), call, client):
                waiting.prefix = b""  # Only a promise is in the way, so any change wakes the call, even `WITHDRAW`.
            self._verdict = _Verdict(question, copy.copy(waiting), now + _VERDICT_SECONDS)
            if not self._promised:
                self._draft = None  # Do not keep an old state in memory.
            raise

        if not has_succeeded:  # The leader reports the exception.
            self._draft = self._draft if self._promised else None
            return True

        self._verdict = None
        self._promised[call.ticket] = _Promise(call, client, now + _PROMISE_SECONDS)
        self._store.set_watched(SERVED, True)
        return True

    def _succeeds(self, view: View, call: Call, client: str | None) -> bool:
        try:
            return self._try_call(view, call, client)
        except Waiting:
            return False

    def _drop(self, tickets: list[int]) -> None:
        for ticket in tickets:
            if self._promised.pop(ticket, None) is not None:
                self._draft = self._verdict = None
        if tickets and not self._promised:
            self._store.set_watched(SERVED, False)

    def changed(self, changes: list[Change]) -> None:
        """Forget the promises that have been kept."""
        self._drop([int.from_bytes(new) for table, _, _, new in changes if table == SERVED and new])

    def withdraw(self, ticket: int) -> bool:
        """Note that a caller has left, whose query may still run until the round ends. Return whether it had a turn."""
        with self._withdrawing:
            now = time.monotonic()
            self._withdrawn.setdefault(ticket, now + 2 * ROUND_SECONDS)
            while next(iter(self._withdrawn.values()), now) < now:
                self._withdrawn.popitem(last=False)
        return ticket in self._promised
