"""`Machine`, the state machine that applies a replicated object's commands.

An exception in a command or timer fails only that call. An exception that leaves a method of this class stops the
replica, which is reserved for problems that the other replicas may not share: a lack of memory, or a log or snapshot
that needs code which this application does not have. A failed migration also stops it.

The digest is a hash chain over the outcome and writes of each transaction, so its cost does not depend on the size of
the state. Digests are recorded in the log, so later releases must compute exactly the same chain. A
replica that restores a snapshot of 1.0.0-rc.1 has no chain, so it proposes that all replicas start a new one.
"""

from __future__ import annotations

import hashlib
import logging
import threading
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Protocol

from .._edge.bridge import describe
from ..errors import Rejected
from ..machine import Command, Request, SnapshotReader, StateMachine, StreamedSnapshot, Wait
from ..types import Deadline, GroupTime
from . import _snapshot
from ._command import FIRST_VERSION, Version, decode_envelope
from ._exceptions import Exceptions, plain_rejection
from ._failure_log import FailureLog
from ._field import Field, Running, Transactions, Waiting
from ._locks import Election, Lock
from ._migration import Migration
from ._timers import Timers
from ._values import encode

Outcome = bytes | BaseException
"""The encoded result of a command, or the exception that it raised."""

RESTART_DIGEST = encode((".restart_digest", FIRST_VERSION, ()))
"""The command that ends the part of a log that 1.0.0-rc.1 wrote. Every replica starts a new hash chain there."""

_DIGEST_BYTES = 32
# Records are hashed once this many bytes have accumulated, which is cheaper than hashing each one.
_DIGEST_BLOCK_BYTES = 4096
# The kinds of transactions and outcomes in the digest.
_RETURNED, _REJECTED, _FAILED, _TICK, _UPGRADE = range(5)
# How many earlier sets of fields a snapshot remembers.
_MAX_EARLIER_FIELDS = 16


class Application(Protocol):
    """The state and code that a `Machine` runs. `Core` implements this protocol and documents its members."""

    owner: object
    transactions: Transactions
    timers: Timers
    state: dict[str, Field[Any]]
    locks: list[Lock | Election]
    version: int
    commands: dict[tuple[str, int], Version]
    closed_to_clients: set[tuple[str, int]]
    queries: dict[str, Version]
    migrations: Mapping[int, Migration]
    exceptions: Exceptions

    def learn_version(self, version: int) -> None: ...

    def refuse_unversioned(self, command: Version) -> None: ...

    def expire_locks(self) -> None: ...

    def restart_missing_digest(self) -> None: ...


class Machine(StateMachine):
    """The state machine that applies one object's commands.

    Attributes:
        failures: Logs the exceptions of commands, queries and timers.
        timer_failures: The number of timers that have failed in the group's history.
    """

    def __init__(self, core: Application) -> None:
        self.failures = FailureLog()
        self.timer_failures = 0
        self._core = core
        self._transactions = core.transactions
        self._knows_version = False
        # The hash of the earlier blocks, followed by the records since then.
        self._chain: bytearray | None = bytearray()
        # Fields found in a snapshot that this version of the application does not declare. They are preserved
        # unchanged.
        self._foreign: dict[str, list[bytes]] = {}
        # The sorted field names of each earlier release that had different fields, oldest first.
        self._earlier_fields: list[list[str]] = []

    # ---- Versions ----

    def version(self) -> int:
        return self._core.version

    def oldest_version(self) -> int:
        return FIRST_VERSION

    def set_group_version(self, version: int) -> None:
        # Later versions take effect in `upgrade` or `restore`, so that readers see them together with the new state.
        if not self._knows_version:
            self._transactions.version, self._knows_version = version or FIRST_VERSION, True

    def upgrade(self, to: int, revision: int) -> None:
        core, migration = self._core, self._core.migrations.get(to)
        running = Running(revision, self._transactions.time, is_migration=True)

        with self._transactions.lock:
            self._transactions.version = to
            if migration is not None:
                self._transactions.run(running, migration.function, core.owner)

        if migration is not None and running.error is not None:
            error = _failure_of_the_call(running.error)
            raise RuntimeError(
                f"migration {migration.name} to version {to} failed: {describe(error)}. The state is unchanged. "
                "Correct the migration and try again. A running group has already upgraded, so it cannot be rolled back"
            ) from error

        self._extend_digest(_UPGRADE, to, running.writes)
        core.learn_version(to)

    # ---- Commands ----

    def apply(self, commands: Sequence[Command]) -> Iterable[bytes | Rejected]:
        log_time = wall_time = None
        for command in commands:
            self._transactions.version = command.version or FIRST_VERSION
            if command.log_time != log_time or command.wall_time != wall_time:
                log_time, wall_time = now = GroupTime(command.log_time, command.wall_time)

            if command.is_tick:
                self.tick(command.revision, now)
                self._core.expire_locks()
                yield b""
                continue
            if command.data == RESTART_DIGEST:
                self._restart_digest()
                yield b""
                continue

            outcome = self.run(command.data, command.revision, now, command.client)
            if isinstance(outcome, bytes):
                yield outcome
            elif isinstance(outcome, Rejected):
                yield plain_rejection(outcome)
            else:
                self.failures.add(f"command {decode_envelope(command.data)[0]}", command.revision, outcome)
                yield self._core.exceptions.encode(outcome)
        self.failures.flush()

    def run(self, data: bytes, revision: int, now: GroupTime, client: str | None = None, timer: int = 0) -> Outcome:
        """Run a command, and commit its changes unless it raises an exception."""
        try:
            command, arguments = self._decode(data)
        except Rejected as rejected:
            self._extend_digest(_REJECTED, rejected.rejection_code)
            return rejected

        running = Running(revision, now, command, client, timer)
        results = self._transactions.run(running, command.call, arguments)
        if results is not None:
            result, canonical_result = results
            self._extend_digest(_RETURNED, canonical_result, running.writes)
            return result

        error = _failure_of_the_call(running.error)
        if isinstance(error, Rejected):
            self._extend_digest(_REJECTED, error.rejection_code)
        else:
            self._extend_digest(_FAILED)
        return error

    def _decode(self, data: bytes) -> tuple[Version, list[Any]]:
        """Return a logged command and its arguments. Stops the replica if the application has no such command."""
        name, version, arguments = decode_envelope(data)
        if version > self._transactions.version:
            # Some members may not support this version. Calls made through this package never reach this point.
            raise Rejected(
                f"the command needs version {version}, but the group has version {self._transactions.version}"
            )

        found = self._core.commands.get((name, version))
        if found is None:
            raise LookupError(
                f"the log contains version {version} of command {name}, which this application does not define. If "
                "other servers run a newer release, install it here, and assign new commands a higher version in the "
                "future. If you renamed or removed the command, restore it. Before you remove it again, deploy it "
                "with allow_clients=False and run `raftctl snapshot` on every member"
            )
        return found, found.decode(arguments)

    # ---- Timers ----

    def tick(self, revision: int, now: GroupTime) -> None:
        """Process the locks and timers that are due."""
        with self._transactions.lock:
            running = Running(revision, now)
            self._transactions.run(running, self._advance_clocks, now)
            if running.error is not None:
                raise running.error
            self._extend_digest(_TICK, running.writes)

            for timer, data in self._core.timers.take_due(now):
                outcome = self.run(data, revision, now, timer=timer)
                if isinstance(outcome, BaseException) and not _is_deliberate(outcome):
                    self.timer_failures += 1
                    self.failures.add(f"a timer for {decode_envelope(data)[0]}", revision, outcome, logging.ERROR)

    def _advance_clocks(self, now: GroupTime) -> None:
        self._core.timers.start_delays(now)
        for lock in self._core.locks:
            lock._tick()

    def deadline(self) -> Deadline | None:
        core = self._core
        with self._transactions.lock:
            self._transactions.settle()
            log_time, wall_time = core.timers.deadline()
            times = [at for at in (log_time, *(lock._deadline() for lock in core.locks)) if at is not None]
        return Deadline(min(times, default=None), wall_time) if times or wall_time is not None else None

    # ---- Clients and queries ----

    def validate(self, client: str, data: bytes) -> None:
        # Keep out of the log whatever `run` would stop the replica for.
        name, version, arguments = decode_envelope(data)
        command = self._core.commands.get((name, version))
        if command is None:
            raise Rejected(f"the members do not support version {version} of command {name[:100]}")
        if (name, version) in self._core.closed_to_clients:
            raise Rejected(
                f"the members do not accept version {version} of command {name} from clients, because it has "
                "allow_clients=False. If this client runs an old release, upgrade it"
            )
        self._core.refuse_unversioned(command)

        try:
            command.arguments.decode(arguments)
        except TypeError as error:
            raise plain_rejection(Rejected(str(error))) from None

    def query(self, request: Request) -> bytes | Wait:
        try:
            result = self._answer(request)
        except Waiting as waiting:
            return Wait(waiting.prefix)
        except Rejected as error:
            rejected = plain_rejection(error)
            return encode((rejected.reason, rejected.rejection_code, b""))
        finally:
            self.failures.flush()
        return encode((None, 0, result))

    def _answer(self, request: Request) -> bytes:
        name, _, arguments = decode_envelope(request, "query")
        query = self._core.queries.get(name)
        if query is None:
            raise LookupError(f"this member does not define query {name[:100]}")

        transactions = self._transactions
        with transactions.frozen():
            transactions.settle()
            transactions.client, transactions.is_querying = request.client, True
            try:
                return query.run(arguments)[0]
            except Rejected, Waiting:
                raise
            except BaseException as error:
                self.failures.add(f"query {name}", transactions.revision, _failure_of_the_call(error))
                return self._core.exceptions.encode(error)
            finally:
                transactions.is_querying = False

    # ---- Snapshots ----

    def snapshot(self) -> StreamedSnapshot:
        return StreamedSnapshot(self._write_snapshot(self._earlier_fields))

    def _write_snapshot(self, earlier_fields: list[list[str]]) -> Iterable[bytes]:
        with self._transactions.lock:
            self._transactions.settle()
            chain = None if self._chain is None else bytes(self._chain)
            header = _snapshot.Header(*self._transactions.time, chain, self.timer_failures)
            fields = {name: field._capture() for name, field in self._core.state.items()}
            return _snapshot.write(header, self._core.state, earlier_fields, {**fields, **self._foreign})

    def restore(self, reader: SnapshotReader) -> None:
        core, transactions = self._core, self._transactions
        header, declared, earlier, parts = _snapshot.read(reader)

        releases, own_fields = [*earlier, declared], sorted(core.state)
        if own_fields in releases:
            # This is a restart or a rollback. Forget the later releases, so that they are checked if they return.
            releases = releases[: releases.index(own_fields)]
        else:
            self._refuse_renamed_fields(declared, parts)

        with transactions.lock:
            transactions.settle()
            transactions.revision, transactions.version = reader.revision, reader.version or FIRST_VERSION
            transactions.time = GroupTime(header.log_time, header.wall_time)
            self._set_chain(header.chain)
            self.timer_failures = header.timer_failures

            for name, field in core.state.items():
                try:
                    field._restore(parts.pop(name, ()))
                except TypeError as error:
                    raise TypeError(f"the snapshot has a different type for {error}") from None
            self._foreign = parts
            self._earlier_fields = releases[-_MAX_EARLIER_FIELDS:]

            # This is the only way to acquire a timer that this code did not set itself, and so may be unable to run.
            core.timers.check(core.commands)
        core.learn_version(reader.version)

    def _refuse_renamed_fields(self, declared: Collection[str], parts: Collection[str]) -> None:
        """Raise if this class seems to have renamed a field that has data, because that data would be hidden.

        Merely omitting a field is allowed, so that a release which added one can be rolled back.
        """
        added = [f"`{name}`" for name in self._core.state if name not in declared]
        removed = [f"`{name}`" for name in declared if name in parts and name not in self._core.state]
        if added and removed:
            raise LookupError(
                f"this application declares {', '.join(added)} instead of {', '.join(removed)}, for which the snapshot "
                "has data. A field cannot be renamed, so declare the old fields again. To move their data to new "
                "fields, use a @migration. To discard it, remove them in a release that does not add fields, and run "
                "`raftctl snapshot` on every member before you deploy the next one"
            )

    # ---- Digests ----

    def start_in_rc_1(self) -> None:
        """Assume that 1.0.0-rc.1 wrote the beginning of the log, unless a snapshot says otherwise."""
        self._set_chain(None)

    def _set_chain(self, chain: bytes | None) -> None:
        self._chain = None if chain is None else bytearray(chain)
        self._transactions.replays_rc_1 = chain is None

    def _restart_digest(self) -> None:
        """Start the chain from the whole state, so that the next check reveals any earlier difference."""
        total = hashlib.blake2b(digest_size=_DIGEST_BYTES)
        with self._transactions.lock:
            self._transactions.settle()
            fields = {name: field._capture() for name, field in self._core.state.items()}
            for name, parts in sorted({**fields, **self._foreign}.items()):
                for part in parts:
                    total.update(encode((name, part)))
        self._set_chain(total.digest())

    def has_digest(self) -> bool:
        return self._chain is not None

    def digest(self) -> bytes | None:
        self._core.restart_missing_digest()
        return None if self._chain is None else _hash(self._chain)

    def _extend_digest(self, *record: Any) -> None:
        if self._chain is not None:
            self._chain += encode(record)
            if len(self._chain) >= _DIGEST_BLOCK_BYTES:
                self._chain = bytearray(_hash(self._chain))

    def state_digest(self) -> bytes:
        """Hash the entire state, which unlike `digest` also reveals a snapshot that was restored incorrectly."""
        total = hashlib.blake2b(digest_size=_DIGEST_BYTES)
        for chunk in self._write_snapshot(earlier_fields=[]):  # Replicas may have run different releases.
            total.update(chunk)
        return total.digest()


def _hash(chain: bytearray) -> bytes:
    return hashlib.blake2b(chain, digest_size=_DIGEST_BYTES).digest()


def _failure_of_the_call(error: BaseException | None) -> BaseException:
    """Return an exception that the method itself caused. Raise one that this process caused instead."""
    assert error is not None, "a transaction without a result has an error"
    # Only the main thread receives signals. It runs the commands of in-memory objects and simulations.
    is_signal = (
        isinstance(error, (KeyboardInterrupt, SystemExit)) and threading.current_thread() is threading.main_thread()
    )
    if is_signal or isinstance(error, MemoryError):
        raise error
    return error


def _is_deliberate(error: BaseException) -> bool:
    """Return whether a command raised `Rejected` itself, as opposed to using a key or item that does not exist."""
    return isinstance(error, Rejected) and not isinstance(error, (LookupError, ValueError))
