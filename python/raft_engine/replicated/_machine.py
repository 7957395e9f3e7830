"""`Machine`, the state machine of a replicated object. It runs commands, timers and migrations on the leader.

No exception in the application's code leaves this module. On a server, the native module applies effects and handles
snapshots and digests, and calls the corresponding methods here only during an import.
"""

from __future__ import annotations

import contextlib
import functools
import io
import logging
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

import msgspec

from .._edge.bridge import Change, StoreMachine, describe
from .._native import Store, View
from ..errors import RaftError, Rejected, SchemaError
from ..evaluation import Evaluated
from ..machine import Command, Request, SnapshotReader, Wait, applying
from ..types import STALE, Deadline, Event, Freshness, GroupTime
from . import _agenda, _leases, _timers
from ._catalog import CATALOG, Catalog, merge_release, write_catalog
from ._claims import count_data
from ._command import FIRST_VERSION, Call, decode_call
from ._exceptions import (
    FINISHED,
    MISFIT,
    MUST_WAIT,
    OUTDATED,
    PENDING,
    Exceptions,
    is_deliberate,
    keeps_its_class,
    plain_rejection,
)
from ._failure_log import FailureLog
from ._field import Home, Waiting, topic
from ._fit import Fit
from ._import import NOT_SWITCHED, Import
from ._import_state import PROGRESS, UNDECLARED
from ._release import Release, unknown_command, with_version
from ._scope import Scope
from ._turns import TURN, WITHDRAW, Turns, note_served, withdrawal
from ._upgrade import upgrade
from ._values import encode

RECORD, UPGRADE, NOTE_FAILURE = ".record", ".upgrade", ".note_failure"
"""The commands that a member's `Keeper` proposes."""

NOT_RECORDED = "the group has not recorded the initial values and defaults of this release yet"

# A tick ends early after this many timers or bytes of effects, and the next one follows at once.
_TICK_TIMERS = 1000
_TICK_BYTES = 16 << 20

# The limit on results where there is no server, which is the default of `max_entry_bytes`.
_RESULT_BYTES = 8 << 20

_new_tuple = tuple.__new__  # This takes a third of the time of a named tuple's constructor.
_TURN_QUERY = encode((TURN, 0, [None]))[:-1]
_record_arguments = msgspec.msgpack.Decoder(tuple[Catalog, int, int])


class Machine(StoreMachine):
    """The state machine of one object.

    Attributes:
        failures: Logs the exceptions of commands, queries and timers.
        exceptions: Encodes and decodes them.
        importer: Handles the data of earlier releases of this package.
        consistency: The level that each query declares.
        on_news: Called after an event or a change to the catalog.
        has_switched: Returns whether the group evaluates.
        record_again: Asks the member's `Keeper` to record the release. Other objects have none.
        turns: Tells the callers of waiting commands when to propose them.
        submit: Proposes a command without waiting. Only a member has this.
        time: Returns the times that a command would have now, if they are known.
    """

    def __init__(self, store: Store, release: Release, home: Home, consistency: dict[str, Freshness]) -> None:
        self.store = store
        self.failures = FailureLog()
        self.exceptions = Exceptions(type(release.owner))
        self.importer = Import(release, home.scopes, self.exceptions)
        self.consistency = consistency
        self.on_news: Callable[[], None] = lambda: None
        self.has_switched: Callable[[], bool] = lambda: True
        self.record_again: Callable[[], None] | None = None
        self.turns = Turns(store, self._try)
        self.submit: Callable[[bytes], object] | None = None
        self.time: Callable[[], GroupTime | None] = lambda: None
        self._result_limit = _RESULT_BYTES
        self._release = release
        self._scopes, self._watches = home
        store.replace(self.importer.initial_state(), False)
        store.set_watched(CATALOG, True)

    def version(self) -> int:
        return self._release.version

    def event(self, event: Event) -> None:
        self.on_news()

    def changed(self, changes: list[Change]) -> None:
        if applying.keys is not None:
            applying.keys += (topic(table, key) for table, key, _, _ in changes)
        self._watches.report(changes)
        self.turns.changed(changes)
        if any(change[0] == CATALOG for change in changes):
            self.on_news()

    # ---- Commands ----

    def evaluate(self, commands: Sequence[Command]) -> list[Evaluated | Rejected]:
        outcomes: list[Evaluated | Rejected]
        if commands[0].is_tick:
            outcomes = list(map(Evaluated, self.tick(commands[0])))
        else:
            outcomes = self.run(commands, self._report)
        self.failures.flush()
        return outcomes

    def _report(self, command: Command, error: Any) -> Evaluated | Rejected:
        if not isinstance(error, Rejected):
            self.failures.add(f"command {decode_call(command.data).name}", command.revision, error)
        elif not keeps_its_class(error) or decode_call(command.data).names is None:  # As from a client of 1.0.0-rc.2.
            return plain_rejection(error)
        return Evaluated(result=self.exceptions.encode(error))

    def run[Failure](
        self, commands: Sequence[Command], report: Callable[[Command, BaseException], Failure]
    ) -> list[Evaluated | Failure]:
        """Run commands on a copy of the state. Return the effect and result of each, or a report of its exception."""
        outcomes: list[Evaluated | Failure] = []
        view, is_prepared = self.store.view(), False
        with self._scopes.enter(Scope(view, self._release.fit(view))) as scope:
            for command in commands:
                scope.begin(stamp := command._stamp, command.client)
                try:
                    call = decode_call(command.data)
                    if not is_prepared:
                        self._prepare(scope, command.version)
                    if call.version and call.name in self._release.commands:
                        result, is_prepared = self._call(scope, call), True
                        if call.ticket:
                            note_served(view, call)
                        outcomes.append(_new_tuple(Evaluated, (view.commit(stamp), result)))
                    else:
                        outcomes.append(self._run_other(scope, command, call))
                        is_prepared = False
                except Waiting:
                    view.roll_back()
                    is_prepared = False
                    outcomes.append(self._must_wait(scope, command, report))
                except BaseException as error:
                    view.roll_back()
                    is_prepared = False
                    outcomes.append(report(command, scope.refusal or _failure_of_the_call(error)))
        return outcomes

    def _must_wait[Failure](
        self, scope: Scope, command: Command, report: Callable[[Command, BaseException], Failure]
    ) -> Evaluated | Failure:
        call = decode_call(command.data)
        if not call.ticket:
            return report(command, Rejected(f"{call.name} cannot proceed yet, and its caller's release cannot wait"))
        self._prepare(scope, command.version)
        note_served(scope.view, call)
        return Evaluated(scope.view.commit(None), MUST_WAIT)

    def _run_other(self, scope: Scope, command: Command, call: Call) -> Evaluated:
        """Run a call that is not one of the application's commands."""
        if (result := scope.view.renew(command.data, command._stamp)) is not None:
            return Evaluated(scope.view.commit(None), result)
        if call.name == WITHDRAW and call.version and scope.client is None:
            note_served(scope.view, call)
            return Evaluated(scope.view.commit(None))
        if call.name.startswith(".") and call.version:
            has_migrated = self._keep(scope, call)
            return Evaluated(scope.view.commit(scope.stamp if has_migrated else None))
        if call.version or call.names is None:
            raise unknown_command(call)

        try:  # A query is proposed if the release of the caller's member has to wait.
            result = self._reply(command.data, command.client, scope.view)
        except Waiting:
            raise SchemaError("the query has no answer yet", PENDING) from None
        return Evaluated(scope.view.commit(None), result)

    def _prepare(self, scope: Scope, group_version: int) -> None:
        """Record this release in the running transaction, unless it is already. Raises if it cannot use the state."""
        view, release = scope.view, self._release
        if view.count(PROGRESS):
            write_catalog(view, release.first_catalog(self.importer.finish(view, group_version or FIRST_VERSION)))

        fit = release.fit(view)
        if fit.refusal is not None:
            raise SchemaError(f"the leader cannot run commands: {fit.refusal}", PENDING)
        if not fit.is_recorded:
            write_catalog(view, fit.merged)
        if view.count(UNDECLARED):
            self.importer.convert_undeclared(view)
        if (circumstances := self.store.circumstances) is not None and scope.stamp is not None:
            first_revision, may_have_old_holders, self._result_limit = circumstances
            _leases.begin_lineage(view, scope.stamp, first_revision, may_have_old_holders)
        scope.refit(release.fit(view))

    def _call(self, scope: Scope, call: Call) -> bytes:
        method, arguments = self._release.resolve(call, scope.fit)
        if scope.client is not None and not method.allows_clients:
            raise SchemaError(
                f"the members do not accept version {call.version} of command {call.name} from clients, because it has "
                "allow_clients=False. If this client runs an old release, upgrade it",
                OUTDATED,
            )

        scope.method = method
        result = method.encode_result(method.call(*arguments), self._result_limit)
        if scope.refusal is not None:
            raise scope.refusal
        if scope.originals is not None:
            scope.originals.refuse_changes()
        if (
            scope.finished
            and call.names is not None
            and len(result) < self._result_limit - 16 * len(scope.finished) - 16
        ):
            return FINISHED + encode((scope.finished, result))
        return result

    def _try(self, view: View, call: Call, client: str | None) -> bool:
        """Run a call on a copy of the state, and return whether it succeeded. Raises only `Waiting`."""
        revision, *times = view.stamp
        log_time, wall_time = map(max, times, self.time() or times)
        with self._scopes.enter(Scope(view, self._release.fit(view))) as scope:
            scope.begin(stamp := (revision + 1, log_time, wall_time), client)
            try:
                self._call(scope, call)
                view.commit(stamp)
                return True
            except BaseException as error:
                view.roll_back()
                if isinstance(_failure_of_the_call(error), Waiting) and scope.refusal is None:
                    raise
                return False

    def _keep(self, scope: Scope, call: Call) -> bool:
        """Run a command of a `Keeper`, and return whether it has run a migration."""
        view, catalog = scope.view, scope.fit.merged
        if scope.client is not None or call.name not in (RECORD, UPGRADE, NOTE_FAILURE):
            raise Rejected(f"{call.name!r:.100} is not a command of the application")

        if call.name == RECORD:
            declared, member, allowed = _record_arguments.decode(call.values)
            merged = merge_release(catalog, declared, functools.partial(count_data, view))
            if merged.misread or (merged.conflicts and declared.version <= catalog.version):
                raise SchemaError("the release conflicts with the catalog", MISFIT)
            catalog = msgspec.structs.replace(merged.catalog, members=catalog.members | {member: allowed})
            write_catalog(view, with_version(catalog, catalog.version))
            return False

        [argument] = msgspec.msgpack.decode(call.values)
        if call.name == NOTE_FAILURE:
            write_catalog(view, msgspec.structs.replace(catalog, failure=argument))
            return False
        if not catalog.version < argument <= self._release.version:
            return False  # Another leader has already done this, or the release has been rolled back.

        migrations = [migration.name for migration in scope.fit.pending if migration.version <= argument]
        try:
            upgrade(self._release, scope, argument)
            if scope.refusal is not None:
                raise scope.refusal
        except BaseException as error:
            assert scope.stamp is not None
            self.failures.add(
                f"migration {' or '.join(migrations)}", scope.stamp[0], _failure_of_the_call(error), logging.ERROR
            )
            scope.refusal = None
            raise Rejected(describe(error)) from error
        return bool(migrations)

    # ---- Timers ----

    def tick(self, tick: Command) -> list[bytes]:
        """Return an effect for the leases that have expired, and one for each timer that is due."""
        view, effects, size = self.store.view(), list[bytes](), 0
        times = (tick.log_time, tick.wall_time)
        with self._scopes.enter(Scope(view, self._release.fit(view))) as scope:
            scope.begin(tick._stamp)
            self._prepare(scope, tick.version)
            if view.writes():
                effects.append(view.commit(None))
            _leases.end_expired(view, tick.log_time, self._scopes.has_own_clock)
            if view.writes():
                effects.append(view.commit((tick.revision + len(effects), *times)))

            while len(effects) < _TICK_TIMERS and size < _TICK_BYTES:
                if (timer := _agenda.next_due(view, *times)) is None:
                    break
                scope.begin(stamp := (tick.revision + len(effects), *times))
                self._fire(scope, timer, stamp)
                effects.append(view.commit(stamp))
                size += len(effects[-1])
        return effects

    def _fire(self, scope: Scope, timer: int, stamp: tuple[int, int, int]) -> None:
        view, scheduled = scope.view, _timers.get(scope.view, timer)
        assert scheduled is not None, "the agenda lists only pending timers"
        if scheduled.clock == _timers.DELAY:
            return _timers.start_delay(view, timer, scheduled, stamp[1])

        call = decode_call(scheduled.data)
        try:
            _timers.fired(view, timer, scheduled, stamp[1:])
            self._call(scope, call)
            return None
        except BaseException as caught:
            view.roll_back()
            error = scope.refusal or _failure_of_the_call(caught)

        if isinstance(error, Waiting):
            return _timers.postpone(view, timer, scheduled, stamp[1:])
        if isinstance(error, SchemaError):  # Another release may be able to run the timer.
            _timers.postpone(view, timer, scheduled, stamp[1:])
            return self.failures.add(f"a timer for {call.name}, which stays pending,", stamp[0], error, logging.ERROR)

        _timers.fired(view, timer, scheduled, stamp[1:])
        if not is_deliberate(error):
            _timers.increase(view, _timers.FAILURES)
            self.failures.add(f"a timer for {call.name}", stamp[0], error, logging.ERROR)
        return None

    def deadline(self) -> Deadline | None:
        deadline = Deadline(*self.store.view().deadline())
        return None if deadline == Deadline() else deadline

    # ---- Queries ----

    def query(self, request: Request) -> bytes | Wait:
        try:
            if request.startswith(_TURN_QUERY):
                return self._answer_turn(request)
            return self._reply(request, request.client, self.store.view())
        except Waiting as waiting:
            return Wait(waiting.prefix)
        finally:
            self.failures.flush()

    def _answer_turn(self, request: Request) -> bytes:
        """Return whether it is the turn of a call, and whether the query has waited for that."""
        try:
            is_turn = self.turns.ask(decode_call(request[len(_TURN_QUERY) :]), request.client, request.revision)
        except Rejected:  # The leader reports that the call is malformed.
            is_turn = True
        except Waiting:
            if request.may_wait:
                raise
            is_turn = False
        return encode((is_turn, request.waited_through > 0))

    def withdraw(self, ticket: int) -> None:
        """Note that the caller of a waiting command has left. If it had a turn, wake the callers behind it."""
        if self.turns.withdraw(ticket) and self.submit is not None and self.has_switched():
            with contextlib.suppress(RaftError):  # They ask again anyway when their round ends.
                self.submit(withdrawal(ticket, FIRST_VERSION))

    def _reply(self, data: bytes, client: str | None, view: View) -> bytes:
        try:
            return encode((None, 0, self._answer(decode_call(data, "query"), client, view)))
        except Rejected as error:
            rejected = plain_rejection(error)
            return encode((rejected.reason, rejected.rejection_code, b""))

    def _answer(self, call: Call, client: str | None, view: View) -> bytes:
        fit = self._release.fit(view)
        if call.name == ".version":
            return _answer_version(call, fit.catalog.version or self._release.version)
        if call.name == WITHDRAW:
            self.withdraw(call.ticket)
            return encode(None)
        if fit.refusal is not None:
            raise SchemaError(f"this member cannot answer queries: {fit.refusal}", PENDING)

        method = self._release.queries.get(call.name)
        if method is None:
            raise SchemaError(f"this member's release has no query {call.name!r:.100}", MISFIT)
        # Clients of 1.0.0-rc.2 do not retry.
        if call.names is not None and self.consistency.get(call.name) is not STALE and self.awaits_values(fit):
            raise SchemaError(NOT_RECORDED, PENDING)

        arguments = self._release.arguments(method, call, fit)
        with self._scopes.enter(Scope(view, fit)) as scope:
            scope.client, scope.is_query = client, True
            try:
                result = method.encode_result(method.call(*arguments))
            except Waiting:
                raise
            except Rejected as rejected:
                if not keeps_its_class(rejected) or call.names is None:
                    raise
                result = self.exceptions.encode(rejected)
            except BaseException as error:
                self.failures.add(f"query {call.name}", view.stamp[0], _failure_of_the_call(error))
                result = self.exceptions.encode(error)
        if scope.refusal is not None:
            raise scope.refusal
        return result

    def awaits_values(self, fit: Fit) -> bool:
        """Return whether a read must wait until the release is recorded, and if so, request that."""
        if self.record_again is None or not fit.lacks_values or not self.has_switched():
            return False
        self.record_again()
        return True

    # ---- Simulations, in-memory objects and imports ----

    def apply(self, commands: Sequence[Command]) -> Iterable[bytes | Rejected]:
        for command in commands:
            if command.is_effect:
                stamp = command._stamp
                self.changed(self.store.apply(command.data, stamp, applying.keys is not None))
                yield b""
            else:
                view = self.store.view()
                result = self.importer.apply(view, command)
                self._replace(view)
                yield result

    def _replace(self, view: View) -> None:
        self.changed(self.store.replace(view, applying.keys is not None))

    def upgrade(self, to: int, revision: int) -> None:
        if (view := self.store.view()).count(PROGRESS):
            self.importer.upgrade(view, to, revision)
            self._replace(view)
        self.on_news()

    def validate(self, client: str, data: bytes) -> None:
        if not self.has_switched():
            self.importer.validate(data)

    def snapshot(self) -> Iterator[bytes]:
        if not self.has_switched():
            raise Rejected(f"1.0.0-rc.2 could not read a new snapshot, and {NOT_SWITCHED}")
        yield self.store.view().snapshot()

    def restore(self, reader: SnapshotReader) -> None:
        snapshot = reader.read()
        view = View.restore(snapshot)
        self._replace(view or self.importer.restore(io.BytesIO(snapshot), reader.revision, reader.version))

    def digest(self) -> bytes | None:
        view = self.store.view()
        return self.importer.digest(view) if view.count(PROGRESS) else view.digest()


def _answer_version(call: Call, version: int) -> bytes:
    """Answer the built-in query that waits until the state has a given version."""
    try:
        [minimum] = msgspec.msgpack.decode(call.values, type=tuple[int])
    except msgspec.MsgspecError as error:
        raise Rejected(f".version(): {error}") from None
    if version < minimum:
        raise Waiting(CATALOG)
    return encode(version)


def _failure_of_the_call(error: BaseException) -> BaseException:
    """Return an exception that the method itself caused. Raise one that a signal caused instead."""
    # Only the main thread receives signals. It runs the commands of in-memory objects and simulations.
    if isinstance(error, (KeyboardInterrupt, SystemExit)) and threading.current_thread() is threading.main_thread():
        raise error
    return error
