"""`Core`, the caller's side of a replicated object, which proposes its commands and sends its queries."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import time
import weakref
from collections.abc import Callable, Mapping, MutableMapping
from typing import TYPE_CHECKING, Any, ClassVar

import msgspec

from .._edge.deadline import Deadline
from .._log import logger
from ..errors import (
    AbortedError,
    BootstrappingError,
    ClosedError,
    ForkedError,
    NotLeaderError,
    RaftError,
    Rejected,
    RequestError,
    RequestTimeoutError,
)
from ..machine import Request, Wait
from ..types import LINEARIZABLE, Freshness
from ._command import FIRST_VERSION, BoundCommand, Command, Version, implementations
from ._exceptions import FAILED, Exceptions, plain_rejection
from ._field import Alarm, Field, Transactions, Waiting
from ._known_commands import CommandId, KnownCommands, explain, id_of
from ._locks import Election, Lock
from ._machine import RESTART_DIGEST, Machine
from ._member import MemberNode
from ._migration import migrations_of
from ._query import BoundQuery
from ._single import Value
from ._timers import Ticker, Timers, local_time
from ._values import hints_of

if TYPE_CHECKING:
    from ..client import Client
    from ..config import Config
    from ..server import Node
    from ..session import Session

# The errors that one round of a waiting query can raise while there is no leader.
_TRANSIENT_ERRORS = (BootstrappingError, NotLeaderError, RequestTimeoutError)
# A member cannot cancel a waiting query, so it waits in rounds of at most this length.
_MAX_WAIT_SECONDS = 10.0
# How often an application that is newer than its group checks whether the group has upgraded.
_VERSION_POLL_SECONDS = 10.0

Chosen = tuple[Version, bytes]
"""The selected version of a command, and a call encoded for that version."""

_answer = msgspec.msgpack.Decoder(tuple[str | None, int, bytes])


class _ForkedLock:
    """Replaces the state lock in a forked child, where the thread that holds the real lock does not exist."""

    def __enter__(self) -> None:
        raise ForkedError("the object was opened before a fork: it can be used only in the parent process")

    def __exit__(self, *error: object) -> None: ...


class Core:
    """The internal state of a replicated object, and the logic for calling its commands and queries.

    Attributes:
        owner: The replicated object.
        transactions: Runs commands one at a time.
        fields: The fields, by name.
        state: The fields and timers, by their names in a snapshot.
        locks: The fields that are locks or elections.
        values: The fields that back plain attributes.
        version: The class's version, which is the highest version of any command, migration or attribute.
        known_version: A lower bound on the group's version.
        commands: Every command that this application can run, by name and version.
        latest: The latest version of each command.
        closed_to_clients: The names and versions of the commands that are declared with `allow_clients=False`.
        queries: The queries, by name.
        migrations: The migrations, by version.
        exceptions: Encodes and decodes the exceptions of commands and queries.
        node, client: The connection to the group. An in-memory object has neither.
    """

    _connected: ClassVar[weakref.WeakSet[Core]] = weakref.WeakSet()

    def __init__(
        self,
        owner: object,
        transactions: Transactions,
        fields: dict[str, Field[Any]],
        commands: Mapping[str, Command[..., Any]],
        queries: dict[str, Callable[..., Any]],
    ) -> None:
        self.owner = owner
        self.transactions = transactions
        self.timers = Timers(transactions)
        self.fields = fields
        self.state: dict[str, Field[Any]] = {".timers": self.timers, **fields}
        self.locks = [field for field in fields.values() if isinstance(field, (Lock, Election))]
        self._ticker = Ticker(self._tick_here)
        self.values: dict[str, Value[Any]] = {name: field for name, field in fields.items() if type(field) is Value}

        self.commands: dict[tuple[str, int], Version] = {}
        self.closed_to_clients: set[tuple[str, int]] = set()
        self._unversioned: set[CommandId] = set()
        self.queries = {name: Version(name, 0, query, hints_of(query), owner) for name, query in queries.items()}
        self.queries[".version"] = Version(".version", 0, Core._answer_version, {"minimum": int, "return": int}, self)
        self.migrations = migrations_of(type(owner))
        self._retire_fields()
        self.exceptions = Exceptions(type(owner))

        self.node: Node | None = None
        self.client: Client | None = None
        self._session: Session | None = None
        # Locks that keep asyncio tasks in order, keyed by event loop and the version being awaited (or 0). An entry
        # exists only while tasks are waiting to propose.
        self._turns: MutableMapping[tuple[object, int], asyncio.Lock] = weakref.WeakValueDictionary()

        for name, declared in commands.items():
            for number, function in implementations(declared).items():
                self._add(name, number, function, owner)
                if function in declared.closed_to_clients:
                    self.closed_to_clients.add((name, number))

        for name, field in self.fields.items():
            for verb in field._commands:
                self._add(f"{name}.{verb}", field._version, getattr(type(field), f"apply_{verb}"), field)
                setattr(field, verb, BoundCommand(owner, f"{name}.{verb}"))
            for verb in field._queries:
                function = getattr(type(field), f"answer_{verb}")
                self.queries[f"{name}.{verb}"] = Version(f"{name}.{verb}", 0, function, hints_of(function), field)
                if type(self) is not Core or not isinstance(field, (Lock, Election)):
                    setattr(field, verb, BoundQuery(owner, f"{name}.{verb}", waits=True))

        self.latest = {name: version for (name, _), version in sorted(self.commands.items(), key=lambda item: item[0])}
        self.version = self.known_version = transactions.version = max(
            FIRST_VERSION,
            *self.migrations,
            *(number for _, number in self.commands),
            *(method.version for method in (*self.commands.values(), *self.queries.values())),
            *(field._schema_version for field in fields.values()),
        )
        self._next_version_poll = 0.0
        self.machine = Machine(self)

    def _add(self, name: str, number: int, function: Callable[..., Any], owner: object) -> None:
        self.commands[name, number] = Version(name, number, function, hints_of(function), owner)

    def _retire_fields(self) -> None:
        """Mark each retired field with the first migration that retires it."""
        for _, migration in sorted(self.migrations.items(), reverse=True):
            for name in migration.retires:
                field = self.fields.get(name)
                if field is None or isinstance(field, (Lock, Election)):
                    problem = "is not a field" if field is None else "is a lock or an election, which must still expire"
                    raise TypeError(f"migration {migration.name}: `{name}` {problem}. Remove it from `retires`")
                field._retired_by = migration

    # ---- Opening and closing ----

    def connect(self, config: Config) -> None:
        """Open a server, so that commands are replicated to its group, and wait for it to recover the state."""
        self.forget_version()
        self.transactions.version = FIRST_VERSION

        # Clients can call as soon as the group starts, so assume the highest group version until it is known.
        known = KnownCommands(config.data_dir)
        self._unversioned = known.unversioned(self.commands.values(), self.version)

        if os.path.isdir(os.path.join(os.fsdecode(config.data_dir), "original-1.0.0-rc.1")):
            self.machine.start_in_rc_1()

        self.node = node = MemberNode(self.machine, self.transactions, config)
        try:
            self._check_new_commands(known, node)
            self._connected.add(self)
            node._requester.bridge.at_end = self.end_watches
            self._session = node.session()
            node.recover()
            self.restart_missing_digest()
        except BaseException:
            node.close()
            raise

    def restart_missing_digest(self) -> None:
        """Propose that all replicas restart their digests, if this one does not have a digest."""
        if self._session is not None and not self.machine.has_digest():
            with contextlib.suppress(RaftError):  # The next consistency check tries again.
                self._session.propose_submit(RESTART_DIGEST)

    def end_watches(self) -> None:
        """End all watches once they have yielded their pending changes. Watches created later end immediately."""
        with self.transactions.lock:
            self.transactions.has_ended = True
            self._ticker.set(None)
            for field in self.state.values():
                field._notify({})

    def close(self) -> None:
        """Close an in-memory object."""
        self.end_watches()

    @classmethod
    def forget_locks(cls) -> None:
        """Disable access, in a forked child, to the objects that the parent opened."""
        for core in cls._connected:
            core.refuse_state(_ForkedLock())

    def refuse_state(self, lock: object) -> None:
        """Replace the state lock with `lock`, a stub that raises an exception on every access."""
        self.transactions.lock = lock
        self.transactions.has_ended = True  # Makes watches hit the stub instead of waiting.
        for field in self.state.values():
            field._lock = lock

    # ---- Versions ----

    def learn_version(self, version: int) -> None:
        """Record that the group has reached at least `version`."""
        # If a race loses this update, a later call queries the version again.
        self.known_version = max(self.known_version, version)

    def forget_version(self) -> None:
        """Discard the cached group version."""
        self.known_version, self._next_version_poll = FIRST_VERSION, 0.0

    def _check_new_commands(self, known: KnownCommands, node: Node) -> None:
        """Find the commands that other members may lack although the group has their version, and record the rest."""
        status = node.status()
        group_version = status.version or FIRST_VERSION
        commands = self.commands.values()
        self._unversioned = known.unversioned(commands, group_version) if len(status.members) > 1 else set()
        known.record(set(map(id_of, commands)) - self._unversioned, group_version)
        if self._unversioned:
            logger.error("%s", explain(self._unversioned, self.version))

    def refuse_unversioned(self, command: Version) -> None:
        """Raise `Rejected` if proposing this command could stop the members that run the previous release."""
        if self._unversioned and id_of(command) in self._unversioned:
            raise Rejected(explain([id_of(command)], self.version))

    def _answer_version(self, minimum: int) -> int:
        self.learn_version(0 if self.node is None else self.node.status().version)
        if self.known_version < minimum:
            raise Waiting(b".version")  # An upgrade wakes all queries.
        return self.known_version

    def _versions_of(self, name: str, limit: int) -> list[Version]:
        """Return the implementations of a command up to the given version, newest first."""
        numbers = sorted((number for other, number in self.commands if other == name and number <= limit), reverse=True)
        return [self.commands[name, number] for number in numbers]

    def _choose(self, name: str, args: Any, kwargs: Any) -> Chosen | None:
        """Encode a call for the version in use, or return None if the group's version must be queried first."""
        latest = self.latest[name]
        if latest.number <= self.known_version:
            return latest, latest.encode(args, kwargs)
        if time.monotonic() < self._next_version_poll:
            with contextlib.suppress(TypeError):
                if earlier := self._versions_of(name, self.known_version):
                    return earlier[0], earlier[0].encode(args, kwargs)
            latest.encode(args, kwargs)  # Raises if the arguments match neither version.
        return None

    def _record_version(self, version: int) -> None:
        self.learn_version(version)
        self._next_version_poll = time.monotonic() + _VERSION_POLL_SECONDS

    def _ask_and_choose(self, name: str, args: Any, kwargs: Any, deadline: Deadline) -> Chosen:
        """Encode a call, querying the group's version and waiting for an upgrade if necessary."""
        minimum = 0
        while (chosen := self._choose(name, args, kwargs)) is None:
            try:
                self._record_version(self.ask(".version", (minimum,), {}, minimum > 0, deadline.left()))
            except AbortedError, RequestTimeoutError:
                raise self._proposal_timeout_error(name) from None
            minimum = self.latest[name].number
        return chosen

    async def _choose_in_turn(self, name: str, args: Any, kwargs: Any) -> Chosen:
        """Async version of `_ask_and_choose`. Later tasks queue up to preserve their order."""
        loop, needed = asyncio.get_running_loop(), self.latest[name].number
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
        needed = self.latest[name].number
        if needed <= self.known_version or not self._next_version_poll:
            return AbortedError(f"timed out before proposing {name}: no member reported the group's version")
        return AbortedError(
            f"version {needed} of {name} is not enabled yet: the group has version {self.known_version}. "
            "Run `raftctl status` to see which member is blocking the upgrade"
        )

    # ---- Time ----

    def encode_for_timer(self, name: str, args: Any, kwargs: Any) -> bytes:
        """Encode the call that a timer makes, for the newest version that the running command was written for.

        The choice depends on the group's version and not the class's, so it is identical on all servers.
        """
        limit, running = self.transactions.version, self.transactions.running
        if running is not None and running.command is not None:
            # An earlier implementation predates its successor, and therefore everything that was added with it.
            for other in self._versions_of(running.command.name, limit):
                if other.number > running.command.number and other.function is not running.command.function:
                    limit = other.number - 1

        candidates = self._versions_of(name, limit)
        if not candidates:
            raise Rejected(f"cannot set a timer for {name}, because that command does not exist in version {limit}")
        for candidate in candidates:
            with contextlib.suppress(TypeError):
                return candidate.encode(args, kwargs)
        return candidates[0].encode(args, kwargs)  # Raises the error of the newest version.

    def expire_locks(self) -> None:
        """After a tick, propose the expiry of locks whose TTL has also elapsed on this server's clock."""
        if self._session is not None:
            with contextlib.suppress(RaftError):  # The next tick tries again.
                for lock in self.locks:
                    lock._propose_expiry()

    def _tick_here(self) -> None:
        with self.transactions.lock:
            if not self.transactions.has_ended:
                self.machine.tick(self.transactions.revision + 1, local_time())
                for lock in self.locks:
                    lock._propose_expiry()
                self._ticker.set(self.machine.deadline())
        self.machine.failures.flush()

    # ---- Calls ----

    def submit(self, name: str, *args: Any) -> None:
        """Propose a built-in command without waiting for the result."""
        self.refuse_unversioned(self.latest[name])
        data = self.latest[name].encode(args, {})
        if self._session is None:
            self.run_here(data)
        else:
            self._session.propose_submit(data)

    def _ended(self) -> RequestError:
        """Return the error that explains why the object was closed or stopped."""
        if self.node is None:
            return ClosedError("the server is closed")
        error = self.node._requester.bridge.ended() or ClosedError("the server is closed")
        error.__cause__ = self.node.failure
        return error

    def call(self, name: str, args: Any, kwargs: Any, timeout: float | None) -> Any:
        """Run a command on all servers and block until its result is available."""
        deadline = Deadline(timeout)
        version, data = self._ask_and_choose(name, args, kwargs, deadline)
        self.refuse_unversioned(version)
        if self._session is None:
            return self.result(version, self.run_here(data))
        return self.result(version, self._session.propose(data, deadline.left()).result)

    async def call_async(self, name: str, args: Any, kwargs: Any, timeout: float | None) -> Any:
        """Async version of `call`."""
        deadline = Deadline(timeout)
        chosen = None if self._turns else self._choose(name, args, kwargs)
        if chosen is None:
            with deadline.cancel_at_expiry(functools.partial(self._proposal_timeout_error, name)):
                chosen = await self._choose_in_turn(name, args, kwargs)
        version, data = chosen
        self.refuse_unversioned(version)
        if self._session is None:
            return self.result(version, self.run_here(data))
        return self.result(version, (await self._session.aio.propose(data, deadline.left())).result)

    def result(self, version: Version, encoded: bytes) -> Any:
        """Decode the result of a command or query, or raise its exception."""
        if encoded.startswith(FAILED):
            raise self.exceptions.decode(encoded)
        return version.result(encoded)

    def ask(
        self, name: str, args: Any, kwargs: Any, waits: bool, timeout: float | None, level: Freshness = LINEARIZABLE
    ) -> Any:
        """Run a query on one member and block until its result is available."""
        deadline, data, target = Deadline(timeout), self.queries[name].encode(args, kwargs), self.client or self.node
        if target is not None and not waits:
            return self._answer(name, target.query(data, level, timeout))

        while True:
            try:
                if target is not None:
                    return self._answer(name, target.wait(data, level, self._step(deadline)))
                alarm, answer = self._query_in_memory(data)
                if not isinstance(answer, Wait):
                    return self._answer(name, answer)
                alarm.wait(deadline.left() if waits else 0)
                raise self._no_answer(name)
            except (AbortedError, *_TRANSIENT_ERRORS):
                if deadline.is_over() or not waits:
                    raise

    async def ask_async(
        self, name: str, args: Any, kwargs: Any, waits: bool, timeout: float | None, level: Freshness = LINEARIZABLE
    ) -> Any:
        """Async version of `ask`."""
        deadline, data, target = Deadline(timeout), self.queries[name].encode(args, kwargs), self.client or self.node
        if target is not None and not waits:
            return self._answer(name, await target.aio.query(data, level, timeout))

        while True:
            try:
                if target is not None:
                    return self._answer(name, await target.aio.wait(data, level, self._step(deadline)))
                alarm, answer = self._query_in_memory(data)
                if not isinstance(answer, Wait):
                    return self._answer(name, answer)
                await alarm.wait_async(deadline.at_most(_MAX_WAIT_SECONDS) if waits else 0)
                raise self._no_answer(name)
            except (AbortedError, *_TRANSIENT_ERRORS):
                if deadline.is_over() or not waits:
                    raise

    def _step(self, deadline: Deadline) -> float | None:
        return deadline.left() if self.node is None else deadline.at_most(_MAX_WAIT_SECONDS)

    def _query_in_memory(self, data: bytes) -> tuple[Alarm, bytes | Wait]:
        """Run a query on an in-memory object. The returned alarm fires when the awaited field changes."""
        with self.transactions.lock:
            answer = self.machine.query(Request(data))
            name = answer.prefix.partition(b"\0")[0].decode() if isinstance(answer, Wait) else ""
            return Alarm(self.fields.get(name, self.timers)), answer

    def _no_answer(self, name: str) -> RequestError:
        return self._ended() if self.transactions.has_ended else AbortedError(f"{name} has no answer yet")

    def _answer(self, name: str, answer: bytes) -> Any:
        reason, code, result = _answer.decode(answer)
        if reason is not None:
            raise Rejected(reason, code)
        return self.result(self.queries[name], result)

    def run_here(self, data: bytes) -> bytes:
        """Run a command on an in-memory object, and raise the same exceptions as a server would."""
        with self.transactions.lock:
            outcome = self.machine.run(data, self.transactions.revision + 1, local_time())
            self._ticker.set(None if self.transactions.has_ended else self.machine.deadline())

        if isinstance(outcome, bytes):
            return outcome
        if isinstance(outcome, Rejected):
            raise plain_rejection(outcome)
        raise self.exceptions.decode(self.exceptions.encode(outcome)) from outcome

    def read_barrier(self, timeout: float | None) -> None:
        """Block until the local state is up to date."""
        if self.node is not None:
            self.node.read_barrier(timeout=timeout)

    async def read_barrier_async(self, timeout: float | None) -> None:
        """Async version of `read_barrier`."""
        if self.node is not None:
            await self.node.aio.read_barrier(timeout=timeout)


os.register_at_fork(after_in_child=Core.forget_locks)
