"""`Scope`, the copy of the state that the running code sees, and what that code may do with it."""

from __future__ import annotations

import random
from collections.abc import Callable
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from ..errors import InCallbackError, NotInCommandError, SchemaError
from ._agenda import LOG_TIME
from ._command import Version, encode_call
from ._exceptions import OUTDATED, PENDING
from ._fit import Fit
from ._values import Originals, Recent

if TYPE_CHECKING:
    from .._native import View


class Scope:
    """A command, timer, migration, query or `frozen` block, or a single read.

    Attributes:
        view: The state.
        fit: How this release fits that state.
        unavailable: The fields that this release cannot use at present, with the reasons.
        is_open: False once the block has ended. A task that was created inside it may still have inherited the scope.
        is_import: Whether the command is from a log of 1.0.0-rc.2.
        stamp: The revision, log time and wall time of the running command, or None if the state is read-only.
        method: The running command. A migration has none.
        client: The name of the client that made the call.
        timer: The timer that made the call, or 0.
        migrated: The fields in `guarded` that a migration has changed.
        finished: The tokens of the claims that the running command has finished.
        refusal: Why the call cannot succeed, even if it has caught the exception.
    """

    is_open = True
    is_query = False
    is_import = False
    stamp: tuple[int, int, int] | None = None
    method: Version | None = None
    client: str | None = None
    timer = 0
    finished: tuple[int, ...] = ()
    refusal: SchemaError | None = None
    originals: Originals | None = None  # The `Json` values that the running command has used, if any.
    recent: Recent | None = None
    has_read_version = False
    _random: random.Random | None = None

    def __init__(self, view: View, fit: Fit) -> None:
        self.view = view
        self.migrated: set[str] = set()
        self.refit(fit)

    def refit(self, fit: Fit) -> None:
        """Continue with a changed catalog."""
        self.fit = fit
        self.unavailable = fit.unavailable
        self.guarded = fit.guarded
        self.recent = None  # The recorded defaults may have changed.

    def begin(self, stamp: tuple[int, int, int], client: str | None = None, timer: int = 0) -> None:
        """Start the next transaction."""
        self.stamp, self.client, self.timer = stamp, client, timer
        self.method = self.refusal = self.originals = self.recent = self._random = None
        self.has_read_version, self.finished = False, ()

    @property
    def random(self) -> random.Random:
        """A random number generator that is seeded with the revision."""
        assert self.stamp is not None, "only a command has a revision of its own"
        if self._random is None:
            self._random = random.Random(self.stamp[0] + (self.timer << 64))
        return self._random

    def refuse(self, name: str) -> SchemaError:
        """Return the exception for the use of an unavailable field."""
        self.refusal = SchemaError(self.unavailable[name], self.fit.code_for(PENDING))
        return self.refusal

    def check_write(self, name: str) -> None:
        """Raise an exception if the running command must not change a field that is in `guarded`."""
        if name in self.unavailable:
            raise self.refuse(name)
        if self.method is None:
            return self.migrated.add(name)

        for migration in self.fit.done:
            if name in migration.retires:
                raise RuntimeError(
                    f"version {self.method.number} of command {self.method.name} changed `{name}`, which migration "
                    f"{migration.name} retired in version {migration.version}. The command was rolled back. Upgrade "
                    "its caller. If you wrote the command, it can also check `self.group_version` and use the new field"
                )
        self._refuse_outdated(self.method, name)

    def _refuse_outdated(self, method: Version, name: str) -> None:
        """Refuse a write by code that was written for the other side of a migration."""
        if self.has_read_version or "." in method.name:
            return

        for migration in self.fit.pending:
            if migration.names(name) and name not in migration.retires and not method.predates(migration.version):
                reason = f"`{name}` cannot be changed by this release until migration {migration.name} has run"
                self.refusal = SchemaError(reason, self.fit.code_for(PENDING))
                raise self.refusal

        for migration in self.fit.done:
            is_converted = self.fit.catalog.migrated.get(name, 0) >= migration.version
            if method.predates(migration.version) and migration.names(name):
                if is_converted or name not in method.names_in_newest:
                    self.refusal = SchemaError(
                        f"version {method.number} of command {method.name} predates migration {migration.name}, so it "
                        f"cannot change `{name}`. Upgrade its caller, or have the command check `self.group_version`",
                        OUTDATED,
                    )
                    raise self.refusal

    def due_after(self, nanoseconds: int) -> tuple[int, int]:
        """Return the clock and the time of a timer with this delay."""
        assert self.stamp is not None, "only a command can set a timer"
        return LOG_TIME, self.stamp[1] + nanoseconds

    def encode_for_timer(self, versions: list[Version], limit: int, args: Any, kwargs: Any) -> bytes:
        """Encode a call for the first of these versions that accepts the arguments. None is higher than `limit`."""
        errors = []
        for version in versions:
            try:
                return self._encode(version, args, kwargs)
            except TypeError as error:
                errors.append(error)
        raise errors[0]

    def _encode(self, version: Version, args: Any, kwargs: Any) -> bytes:
        return encode_call(version.name, version.number, *version.arguments.encode_with_defaults(args, kwargs))


class Scopes:
    """Finds the scope of the current thread or task, for one object.

    Attributes:
        current: The innermost scope, which may have ended.
        for_one_read: Returns a scope for a read outside any other.
        local: Likewise, but never waits for other servers.
        has_own_clock: False in a simulation and in memory, where leases expire by the log time alone.
    """

    def __init__(self) -> None:
        self.current: ContextVar[Scope | None] = ContextVar("scope", default=None)
        self.for_one_read: Callable[[], Scope]
        self.local: Callable[[], Scope]
        self.has_own_clock = True

    def open(self) -> Scope | None:
        """Return the scope that the caller is in."""
        scope = self.current.get()
        return scope if scope is not None and scope.is_open else None

    def recent(self, has_json: bool) -> Recent | None:
        """Return the large values that the caller's scope has decoded, if it may use them again."""
        # Only a command notices if `heapq` changes a `Json` value.
        if (scope := self.open()) is None or (has_json and scope.stamp is None):
            return None
        if scope.recent is None:
            scope.recent = Recent()
        return scope.recent

    def suffices(self, consistency: object) -> bool:
        """Return whether a `frozen` block continues the caller's scope, which it does unless it asks for a level."""
        scope = self.open()
        return scope is not None and (consistency is None or scope.stamp is not None or scope.is_query)

    def in_command(self, what: str) -> Scope:
        """Return the scope of the running command, or raise `NotInCommandError`."""
        scope = self.open()
        if scope is None or scope.stamp is None:
            raise NotInCommandError(f"{what} only in a command: move the code into a @command method")
        return scope

    def enter(self, scope: Scope) -> Entered:
        """Return a context manager that makes `scope` current, and ends it afterward."""
        return Entered(self.current, scope)

    def refuse_wait(self, name: str) -> None:
        """Raise `InCallbackError` if waiting for the group would deadlock."""
        scope = self.current.get()
        if scope is not None and scope.is_open and (scope.stamp is not None or scope.is_query):
            raise InCallbackError(
                f"`{name}` would deadlock because this thread is running a command or a query. To share code between "
                "commands, use a method without @command"
            )


class Entered:
    """See `Scopes.enter`."""

    def __init__(self, current: ContextVar[Scope | None], scope: Scope) -> None:
        self._current = current
        self._scope = scope
        self._outer = current.get()

    def __enter__(self) -> Scope:
        self._current.set(self._scope)
        return self._scope

    def __exit__(self, *error: object) -> None:
        self._scope.is_open = False
        self._current.set(self._outer)
