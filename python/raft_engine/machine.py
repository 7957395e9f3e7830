"""The state machine interface that your application implements, and the values that the engine passes to it."""

from __future__ import annotations

import threading
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from ._native import Command
from ._snapshots import SnapshotReader, StreamedSnapshot
from .errors import Rejected
from .types import Deadline, Event

__all__ = ["Command", "Request", "SnapshotReader", "StateMachine", "StreamedSnapshot", "Wait"]


class Request(bytes):
    """The bytes of a query, along with its context.

    Attributes:
        client: The name of the client that sent the query, or None if it came from the local application.
        may_wait: Whether returning `Wait` keeps the query pending. When the timeout expires, the query runs once more
            with this set to False.
        waited_through: Either 0 or, if the query has been waiting on this server, the revision of a command that this
            state machine applied. No command up to that revision has woken the query since it last ran.
        revision: The group's revision at the time of the query. It can be higher than that of the last command,
            because session entries also consume revisions. Validate a revision from a client against this value.
    """

    client: str | None = None
    may_wait = False
    waited_through = 0
    revision = 0


class Wait(NamedTuple):
    """Returned by `StateMachine.query` to defer the response until the state changes.

    The query runs again after `StateMachine.wake` is called with a key that starts with `prefix`, and after `restore`.
    The caller must use `wait` instead of `query`. Otherwise, or once its timeout expires, it receives `AbortedError`.
    """

    prefix: bytes = b""


class _Applying(threading.local):
    keys: list[bytes] | None = None
    """The keys woken by the batch that this thread is applying, or None if no query is waiting."""


applying = _Applying()


class StateMachine:
    """Base class for replicated state machines. Override `apply_command`, or `apply` to process whole batches.

        class Total(raft_engine.StateMachine):
            value = 0

            def apply_command(self, command):
                if not command.data.isdigit() or len(command.data) > 18:
                    raise raft_engine.Rejected("not a number")
                self.value += int(command.data)
                return b"%d" % self.value

            def query(self, request):
                return b"%d" % self.value

            def snapshot(self):
                return b"%d" % self.value

            def restore(self, reader):
                self.value = int(reader.read())

    Every replica applies the same commands in the same order and must reach the same state. `apply` must therefore be
    deterministic, depending only on the state and the commands. It must not depend on a clock (use `Command.log_time`
    or `Command.wall_time`), random numbers, files or set iteration order.

    Override `snapshot` and `restore` as well, because without snapshots the log grows forever.

    The engine calls one method at a time, on the `raft-dispatch` thread, or on its own threads with the setting
    `dispatch=threaded`. Methods must not block on a request: `propose` raises `InCallbackError` in a method, so use
    `propose_submit`. A slow method delays other requests, but not heartbeats or disk I/O, which run on native threads
    that do not need the GIL. A leader whose methods hang, or are much slower than another member's, hands over its
    leadership.
    """

    def apply_command(self, command: Command) -> bytes | None:
        """Apply one committed command and return its result.

        The result is returned to the proposer. Its maximum size is `max_entry_bytes` or 1 MiB, whichever is larger. If
        it exceeds that, the command is still applied, but the proposer receives a `ResultTooLargeError`.

        If the command is malformed or the current state does not allow it, raise `Rejected` before changing anything.
        The proposer receives the same exception.

        Any other exception stops the group on this server, and the command counts as not applied. The engine never
        skips a command, and retries it the next time the server is opened. The other replicas therefore stop as well,
        until the application is fixed. The exception is logged, stored in `Group.failure`, and attached to callers'
        errors as `__cause__`.
        """
        raise NotImplementedError(f"{type(self).__qualname__} must override `apply` or `apply_command`")

    def apply(self, commands: Sequence[Command]) -> Iterable[bytes | Rejected | None]:
        """Apply a batch of committed commands and produce one result for each, in order.

        The default implementation calls `apply_command` for each command. To reject a command here, produce a
        `Rejected` instance as its result instead of raising it.

        Write this method as a generator. If a generator raises an exception, the commands whose results it has yielded
        count as applied, and the next command counts as failed. If an implementation that returns a list raises, the
        whole batch counts as not applied.
        """
        for command in commands:
            try:
                result: bytes | Rejected | None = self.apply_command(command)
            except Rejected as rejected:
                result = rejected
            yield result

    def deadline(self) -> Deadline | None:
        """Return when the state machine next has time-based work to do, or None (the default) if it has none.

        The engine calls this at startup and after each `apply` and `restore`. The result must depend only on the state.

        When the deadline is reached, the leader appends a *tick*. Every server receives it through `apply` as a command
        with `is_tick` set, and with the same revision and timestamps. Perform all work that is due at those timestamps.
        A timer stored in your state then fires exactly once, regardless of failures.

        A tick may find nothing to do if a command has just canceled the timer. Ticks are at least one millisecond
        apart, and the interval backs off to one second while they leave the deadline in the past. As in `apply`, an
        exception stops the group.
        """
        return None

    def version(self) -> int:
        """Return the version of this state machine (0 by default). Called once, at startup.

        Increase the version when you add a command, change a command's meaning, or change the snapshot format. The
        *group's* version increases once all members support the new version. Until then, behave according to
        `Command.version`. A state machine whose version is lower than its group's fails to start.
        """
        return 0

    def oldest_version(self) -> int:
        """Return the oldest version whose commands and snapshots this state machine still supports (0 by default)."""
        return 0

    def set_group_version(self, version: int) -> None:
        """Receive the group's version, which applies to all following calls. Do not modify the replicated state.

        Store it if a method such as `snapshot`, `query`, `validate` or `digest` depends on it. This is called before
        the first call that reads or changes the state, and again whenever the version changes, which is just before an
        `upgrade` or `restore`. It is never called if `version` returns 0. An exception stops the group on this server.
        """

    def upgrade(self, to: int, revision: int) -> None:
        """Migrate the state when the group's version increases by one. `to` is the new version.

        Every server calls this between the same two commands. The upgrade has its own `revision` and follows the same
        rules as `apply`, so an exception stops the group on this server. A new group starts at its members' version
        without calling this method.
        """

    def wake(self, key: bytes) -> None:
        """Report from within `apply` that `key` has changed, which reruns the queries waiting on a prefix of it.

        Keys are arbitrary bytes of your choice and are not replicated. The call is cheap if no query is waiting.
        """
        if not isinstance(key, bytes):
            raise TypeError(f"expected bytes, got {type(key).__qualname__}")
        if applying.keys is not None:
            applying.keys.append(key)

    def validate(self, client: str, data: bytes) -> None:
        """Validate a client's command before it is appended. Raise `Rejected` to keep it out of the log.

        Reject input that would make `apply` fail, and commands that this client is not authorized to send. Any other
        exception fails only this command. The default implementation accepts everything.

        This method runs only on the member that the client is connected to, and must not modify the state. The state it
        sees may be older than the state to which the command is eventually applied.
        """

    def query(self, request: Request) -> bytes | Wait:
        """Answer a query without modifying the state, or return `Wait` to defer the response.

        If this method raises an exception, the only effect is that the caller receives a `StateMachineError` describing
        it. For expected errors such as "not found", raise `Rejected` so that the message contains only your reason.
        """
        raise NotImplementedError(f"{type(self).__qualname__} does not implement `query`")

    def snapshot(self, *args: Any, **kwargs: Any) -> Any:
        """Save the current state. Override this in either of two forms:

            def snapshot(self):
                return json.dumps(self.values).encode()

            def snapshot(self, writer):
                pickle.dump(self.values, writer)

        The first form returns bytes, chunks of bytes (for example as a generator), or a binary file, all of which is
        saved. The second form writes to a seekable binary file. Equal states do not need to produce identical bytes.

        No command is applied until the whole snapshot has been produced. Beyond 64 MiB, the output waits for the engine
        in a temporary file in the data directory. To avoid both the pause and the file, return a `StreamedSnapshot`.

        If this method raises an exception, the engine abandons the snapshot and tries again later.
        """
        raise NotImplementedError(f"{type(self).__qualname__} does not implement `snapshot`")

    def restore(self, reader: SnapshotReader) -> None:
        """Replace the entire state in `self` with the snapshot in `reader`.

        The engine calls this at startup if a snapshot exists, and when this server has fallen so far behind that the
        other servers no longer have the entries it needs. An exception stops the group on this server, and so does
        returning anything other than None.
        """
        raise NotImplementedError(f"{type(self).__qualname__} does not implement `restore`")

    def digest(self) -> bytes | None:
        """Return a hash of the state, at most 32 bytes long, for `Group.check_consistency`.

        Equal states must have equal digests, so the digest must not depend on set iteration order or on caches.
        Different states should have different digests. Every replica computes the digest after the same command.
        Digests are recorded in the log, so change how they are computed only together with the version.

        The default implementation returns None, which excludes this replica from the comparison. An exception has the
        same effect and also produces a warning.
        """
        return None

    def event(self, event: Event) -> None:
        """Handle an event, such as a change in role, membership or group health. By default, events are ignored.

        An exception is reported to `sys.unraisablehook` and has no other effect.
        """

    def applied_revision(self) -> int:
        """Return the revision of the last command already reflected in the state when the group starts.

        The default is 0, in which case the engine restores the latest snapshot and applies all later commands.

        Override this method if your application persists the state itself. It must then store the revision together
        with the state. The group fails to start if the state is ahead of the log.

        Return `EXISTING_DATA` if the state is not empty but has no revision, because it predates the group. Adopting
        the state requires this, and every other way of entering a group then fails instead of overwriting the data.
        """
        return 0
