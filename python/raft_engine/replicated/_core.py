"""`Core`, the caller's side of a replicated object, which proposes its commands and sends its queries."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import secrets
import time
import weakref
from collections.abc import Awaitable, Callable, Iterator, Mapping, MutableMapping
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, ClassVar, NoReturn

import msgspec

from .._edge.deadline import Deadline
from .._native import Store
from ..errors import AbortedError, ForkedError, Rejected, RequestError, RequestTimeoutError, SchemaError
from ..types import LINEARIZABLE, Freshness
from ._command import FIRST_VERSION, BoundCommand, Command, Version
from ._exceptions import FAILED, FINISHED, OUTDATED, PENDING, plain_rejection
from ._field import Field, Home
from ._holding import Holdings
from ._machine import Machine
from ._query import BoundQuery, Query
from ._reads import Reads
from ._release import Release
from ._scope import Scope, Scopes
from ._single import Value
from ._steps import Attempt, Blocking, Steps, run_blocking
from ._values import hints_of
from ._waiting import CONFIDENT, TRANSIENT_ERRORS, CannotProceedError, Habit, propose_when_ready
from ._watch import Watches

if TYPE_CHECKING:
    from ..client import Client
    from ..server import Node

MAX_WAIT_SECONDS = 10.0
"""A member cannot cancel a waiting query, so it waits in rounds of at most this length."""

# How often an application that is newer than its group checks whether the group has upgraded.
_VERSION_POLL_SECONDS = 10.0
# How long a call without a timeout waits for a leader whose release can run it, and the limits of its pauses.
_RETRY_SECONDS = 30.0
_MIN_PAUSE_SECONDS, _MAX_PAUSE_SECONDS = 0.01, 0.5
# An attempt with less time than this might time out, which would hide that the call has not been applied.
_ATTEMPT_SECONDS = 0.25

_NO_DEADLINE = Deadline(None)

Chosen = tuple[Version, bytes]
"""The selected version of a command, and a call encoded for that version."""

_answer = msgspec.msgpack.Decoder(tuple[str | None, int, bytes])
_finished = msgspec.msgpack.Decoder(tuple[list[int], bytes])


def _version(owner: object, minimum: int) -> int:
    """The signature of the built-in query for the state's version, which `Machine` answers."""
    raise NotImplementedError


_VERSION_QUERY = Version(".version", 0, _version, hints_of(_version), None)


class Core:
    """The parts of a replicated object, and the logic for calling it. A subclass says where the calls go.

    Attributes:
        release: The fields and methods.
        values: The fields that back plain attributes.
        known_version: A lower bound on the state's version.
        node, client: The connection to the group. An in-memory object has neither.
    """

    node: Node | None = None
    client: Client | None = None
    _of_members: ClassVar[weakref.WeakSet[Core]] = weakref.WeakSet()

    def __init__(
        self,
        owner: object,
        make_fields: Callable[[Home], dict[str, Field[Any]]],
        commands: Mapping[str, Command[..., Any]],
        queries: Mapping[str, Query[..., Any]],
    ) -> None:
        store, self.scopes = Store(), Scopes()
        self.watches = Watches(store)
        home = Home(self.scopes, self.watches)
        self.fields = make_fields(home)
        self.values: dict[str, Value[Any]] = {
            name: field for name, field in self.fields.items() if type(field) is Value
        }
        self.release = Release(owner, self.fields, commands, {name: query.function for name, query in queries.items()})
        self.machine = Machine(store, self.release, home, {name: query.consistency for name, query in queries.items()})
        self.reads = Reads(self.machine, self.release)
        self.scopes.for_one_read, self.scopes.local = self.reads.scope, self.reads.local

        # A lock is usually free, whereas a queue is often empty.
        self._habits = {
            name: Habit(CONFIDENT if name.endswith(".acquire") else 0)
            for name, versions in self.release.commands.items()
            if versions[0].waits
        }
        self._holdings: dict[int, Holdings] = {}  # By process ID, because a client survives a fork.

        for name, field in self.fields.items():
            if field._commands:
                vars(field)["_core"] = self
            for verb in field._commands:
                setattr(field, verb, BoundCommand(owner, f"{name}.{verb}"))
            for verb in field._queries:
                setattr(field, verb, BoundQuery(owner, f"{name}.{verb}", waits=True))

        self._queries = {**self.release.queries, _VERSION_QUERY.name: _VERSION_QUERY}
        # Locks that keep asyncio tasks in order, keyed by event loop and the version being awaited (or 0). An entry
        # exists only while tasks are waiting to propose.
        self._turns: MutableMapping[tuple[object, int], asyncio.Lock] = weakref.WeakValueDictionary()
        self._has_turns = False  # Whether it has ever had an entry, which is quicker to find out.
        self.forget_version()

    # ---- Implemented by subclasses ----

    def _propose(self, data: bytes, timeout: float | None) -> bytes:
        raise NotImplementedError

    def _propose_async(self, data: bytes, timeout: float | None) -> Awaitable[Any]:
        """Return an awaitable for an object with the `result`."""
        raise NotImplementedError

    def _submit(self, data: bytes) -> Future[Any]:
        raise NotImplementedError

    def _query(self, data: bytes, waits: bool, level: Freshness, timeout: float | None) -> bytes:
        target = self.client or self.node
        assert target is not None, "an in-memory object overrides this method"
        return (target.wait if waits else target.query)(data, level, timeout)

    async def _query_async(self, data: bytes, waits: bool, level: Freshness, timeout: float | None) -> bytes:
        target = self.client or self.node
        assert target is not None, "an in-memory object overrides this method"
        return await (target.aio.wait if waits else target.aio.query)(data, level, timeout)

    def _connection(self) -> object:
        """Return the native group or client, if there is one."""
        return None

    def rank(self) -> int:
        """Return 0 on the leader or a client, and otherwise a small number that no other member has."""
        return 0

    def withdraw(self, ticket: int) -> None:
        """Give up the turn of a waiting command."""
        self.machine.withdraw(ticket)

    def close(self) -> None:
        """Close the connection to the group."""
        raise NotImplementedError

    async def close_async(self) -> None:
        """Async version of `close`."""
        if self._holdings:
            await asyncio.to_thread(self.close_holdings)
        self.close()

    def read_barrier(self, timeout: float | None) -> None:
        """Block until the local state is up to date, if there is one that can be out of date."""

    async def read_barrier_async(self, timeout: float | None) -> None:
        """Async version of `read_barrier`."""

    # ---- Leases ----

    def holdings(self) -> Holdings:
        """Return the leases of this process."""
        process = os.getpid()
        return self._holdings.get(process) or self._holdings.setdefault(process, Holdings(self._connection()))

    def new_lease(self, ttl: float) -> tuple[int, float]:
        """Return the owner of a new lease, and the TTL to ask for."""
        return secrets.randbits(63), ttl

    def close_holdings(self) -> None:
        """Wait briefly for the commands that end leases, and stop renewing the others."""
        if (holdings := self._holdings.get(os.getpid())) is not None:
            holdings.close()

    # ---- The local state ----

    def refuse_state(self, error: Callable[[], Exception]) -> None:
        """Raise `error()` on every access to the local state from now on."""

        def refuse(*arguments: object) -> NoReturn:
            raise error()

        self.scopes.for_one_read = self.scopes.local = self.watches.check = refuse
        self.reads.unchecked = self.reads.scope = self.reads.scope_async = refuse  # type: ignore[method-assign,assignment]

    @classmethod
    def refuse_parents_state(cls) -> None:
        """Disable access, in a forked child, to the objects that the parent opened."""
        for core in cls._of_members:
            core.refuse_state(
                lambda: ForkedError("the object was opened before a fork: it can be used only in the parent process")
            )

    def context(self) -> Scope:
        """Return the caller's scope, or this server's state."""
        return self.scopes.open() or self.reads.unchecked()

    def encode_for_timer(self, scope: Scope, name: str, args: Any, kwargs: Any) -> bytes:
        """Encode the call that a timer makes, for the newest version that the running command was written for."""
        limit, running = scope.fit.catalog.version, scope.method
        if running is not None:
            # An earlier implementation predates its successor, and therefore everything that was added with it.
            for other in self.release.commands[running.name]:
                if running.number < other.number <= limit and other.function is not running.function:
                    limit = other.number - 1

        candidates = self._versions_of(name, limit)
        if not candidates:
            raise Rejected(f"cannot set a timer for {name}, because that command does not exist in version {limit}")
        return scope.encode_for_timer(candidates, limit, args, kwargs)

    # ---- Versions ----

    def forget_version(self) -> None:
        """Discard the cached version of the state."""
        self.known_version, self._next_version_poll = FIRST_VERSION, 0.0

    def _versions_of(self, name: str, limit: int) -> list[Version]:
        """Return the implementations of a command up to the given version, newest first."""
        return [version for version in self.release.commands[name] if version.number <= limit]

    def _choose(self, name: str, args: Any, kwargs: Any) -> Chosen | None:
        """Encode a call for the version in use, or return None if the state's version must be queried first."""
        latest = self.release.commands[name][0]
        if latest.number <= self.known_version:
            return latest, latest.encode(args, kwargs)
        if time.monotonic() < self._next_version_poll:
            with contextlib.suppress(TypeError):
                if earlier := self._versions_of(name, self.known_version):
                    return earlier[0], earlier[0].encode(args, kwargs)
            latest.encode(args, kwargs)  # Raises if the arguments match neither version.
        return None

    def _record_version(self, version: int) -> None:
        # If a race loses this update, a later call queries the version again.
        self.known_version = max(self.known_version, version)
        self._next_version_poll = time.monotonic() + _VERSION_POLL_SECONDS

    def _ask_and_choose(self, name: str, args: Any, kwargs: Any, deadline: Deadline) -> Chosen:
        """Encode a call, querying the state's version and waiting for an upgrade if necessary."""
        minimum = 0
        while (chosen := self._choose(name, args, kwargs)) is None:
            try:
                self._record_version(self.ask(".version", (minimum,), {}, minimum > 0, deadline.left()))
            except AbortedError, RequestTimeoutError:
                raise self._proposal_timeout_error(name) from None
            minimum = self.release.commands[name][0].number
        return chosen

    async def _choose_in_turn(self, name: str, args: Any, kwargs: Any) -> Chosen:
        """Async version of `_ask_and_choose`. Later tasks queue up to preserve their order."""
        loop, needed = asyncio.get_running_loop(), self.release.commands[name][0].number
        async with self._turns.setdefault((loop, 0), asyncio.Lock()):
            if self._choose(name, args, kwargs) is None:
                self._record_version(await self.ask_async(".version", (0,), {}, False, None))

            # Calls that were waiting for an upgrade go first once the group has reached their version.
            for key, waiting in list(self._turns.items()):
                if key[0] is loop and 0 < key[1] <= self.known_version:
                    async with waiting:
                        pass
            if (chosen := self._choose(name, args, kwargs)) is not None:
                return chosen

        # An upgrade may take days, so wait under a separate lock that does not block other commands.
        async with self._turns.setdefault((loop, needed), asyncio.Lock()):
            while (chosen := self._choose(name, args, kwargs)) is None:
                self._record_version(await self.ask_async(".version", (needed,), {}, True, None))
            return chosen

    def _proposal_timeout_error(self, name: str) -> RequestError:
        """Return the error for a command that timed out before it was proposed."""
        needed = self.release.commands[name][0].number
        if needed <= self.known_version or not self._next_version_poll:
            return AbortedError(f"timed out before proposing {name}: no member reported the group's version")
        return AbortedError(
            f"version {needed} of {name} is not enabled yet: the group has version {self.known_version}. "
            "Run `raftctl status` to see which member is blocking the upgrade"
        )

    # ---- Commands ----

    def submit(self, name: str, *args: Any) -> Future[Any]:
        """Propose a built-in command without a timeout, and return a future that is done once it has completed."""
        return self._submit(self.release.commands[name][0].encode(args, {}))

    def call(self, name: str, args: Any, kwargs: Any, timeout: float | None, attempt: Attempt | None = None) -> Any:
        """Run a command and block until its result is available."""
        deadline, retries = Deadline(timeout), None
        while True:
            version, data = self._ask_and_choose(name, args, kwargs, deadline)
            try:
                if version.waits:
                    return run_blocking(self._call_when_ready(Blocking(self), version, data, deadline, attempt))
                return self.result(version, self._propose(data, deadline.left()))
            except Rejected as rejected:
                retries = retries or _Retries(self, deadline)
                with retries.pause_after(rejected, version) as seconds:
                    time.sleep(seconds)

    async def call_async(
        self, name: str, args: Any, kwargs: Any, timeout: float | None, attempt: Attempt | None = None
    ) -> Any:
        """Async version of `call`."""
        deadline, retries = _NO_DEADLINE if timeout is None else Deadline(timeout), None
        while True:
            chosen = None if self._has_turns and self._turns else self._choose(name, args, kwargs)
            if chosen is None:
                self._has_turns = True
                with deadline.cancel_at_expiry(functools.partial(self._proposal_timeout_error, name)):
                    chosen = await self._choose_in_turn(name, args, kwargs)
                timeout = deadline.left()
            try:
                if chosen[0].waits:
                    return await self._call_when_ready(Steps(self), *chosen, deadline, attempt)
                return self.result(chosen[0], (await self._propose_async(chosen[1], timeout)).result)
            except Rejected as rejected:
                retries = retries or _Retries(self, deadline)
                with retries.pause_after(rejected, chosen[0]) as seconds:
                    await asyncio.sleep(seconds)
                timeout = deadline.left()

    async def _call_when_ready(
        self, steps: Steps, version: Version, data: bytes, deadline: Deadline, attempt: Attempt | None
    ) -> Any:
        habit = self._habits[version.name]
        try:
            return self.result(version, await propose_when_ready(steps, data, habit, deadline, attempt or Attempt()))
        except CannotProceedError as error:
            if attempt is None:  # The application called the command itself.
                raise AbortedError(str(error)) from None
            raise

    def result(self, version: Version, encoded: bytes) -> Any:
        """Decode the result of a command or query, or raise its exception."""
        if encoded.startswith(FAILED):
            if not encoded.startswith(FINISHED):
                raise self.machine.exceptions.decode(encoded)
            tokens, encoded = _finished.decode(encoded[len(FINISHED) :])
            if (holdings := self._holdings.get(os.getpid())) is not None:
                holdings.finished(tokens)
        return version.result(encoded)

    # ---- Queries ----

    def ask(
        self, name: str, args: Any, kwargs: Any, waits: bool, timeout: float | None, level: Freshness = LINEARIZABLE
    ) -> Any:
        """Run a query on one member and block until its result is available."""
        deadline, query = Deadline(timeout), self._queries[name]
        data, retries = query.encode(args, kwargs), _Retries(self, deadline)
        while True:
            try:
                answer = _answer.decode(self._query(data, waits, level, self._step(deadline, waits)))
                if answer[1] == PENDING:
                    with contextlib.suppress(RequestError):  # The leader's release may be able to answer.
                        answer = _answer.decode(self._propose(data, deadline.left()))
                return self._answer(query, *answer)
            except (AbortedError, *TRANSIENT_ERRORS):
                if deadline.is_over() or not waits:
                    raise
            except Rejected as rejected:
                with retries.pause_after(rejected, query) as seconds:
                    time.sleep(seconds)

    async def ask_async(
        self, name: str, args: Any, kwargs: Any, waits: bool, timeout: float | None, level: Freshness = LINEARIZABLE
    ) -> Any:
        """Async version of `ask`."""
        deadline, query = Deadline(timeout), self._queries[name]
        data, retries = query.encode(args, kwargs), _Retries(self, deadline)
        while True:
            try:
                answer = _answer.decode(await self._query_async(data, waits, level, self._step(deadline, waits)))
                if answer[1] == PENDING:
                    with contextlib.suppress(RequestError):
                        answer = _answer.decode((await self._propose_async(data, deadline.left())).result)
                return self._answer(query, *answer)
            except (AbortedError, *TRANSIENT_ERRORS):
                if deadline.is_over() or not waits:
                    raise
            except Rejected as rejected:
                with retries.pause_after(rejected, query) as seconds:
                    await asyncio.sleep(seconds)

    def _step(self, deadline: Deadline, waits: bool) -> float | None:
        return deadline.at_most(MAX_WAIT_SECONDS) if waits and self.client is None else deadline.left()

    def _answer(self, query: Version, reason: str | None, code: int, result: bytes) -> Any:
        if reason is not None:
            raise Rejected(reason, code)
        return self.result(query, result)


class _Retries:
    """Decides whether to repeat a call that the release of the leader or member could not run."""

    def __init__(self, core: Core, deadline: Deadline) -> None:
        self._core = core
        self._deadline = deadline
        self._pause = 0.0

    @contextlib.contextmanager
    def pause_after(self, rejected: Rejected, version: Version) -> Iterator[float]:
        """Yield how long to sleep. Unless another attempt follows, raise the caller's exception before or after."""
        error = plain_rejection(rejected)
        if not isinstance(error, SchemaError) or isinstance(rejected, SchemaError):
            raise rejected

        if not self._pause and self._deadline.left() is None:
            self._deadline = Deadline(_RETRY_SECONDS)
        is_first, self._pause = not self._pause, min(max(2 * self._pause, _MIN_PAUSE_SECONDS), _MAX_PAUSE_SECONDS)

        if error.rejection_code == OUTDATED and is_first and version.newest > FIRST_VERSION:
            self._core.forget_version()  # The group has upgraded, or has been restored from an earlier backup.
            yield 0.0
        elif error.rejection_code != PENDING:
            raise error from None
        elif (spare := self._deadline.at_most(_RETRY_SECONDS) - _ATTEMPT_SECONDS) > 0:
            yield min(self._pause, spare)
        else:
            yield self._deadline.at_most(_ATTEMPT_SECONDS)
            raise error from None


os.register_at_fork(after_in_child=Core.refuse_parents_state)
