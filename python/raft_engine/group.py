"""The blocking and future-based interface to a group. See `aio` for the asyncio interface."""

from __future__ import annotations

import functools
import os
from collections.abc import Iterable
from concurrent.futures import Future

from . import _native, errors
from ._edge.bridge import refuse_in_callback
from ._edge.calls import Bytes, Calls
from ._edge.requester import Requester
from ._edge.requests import timeout_error
from ._edge.rows import event_of, status_of
from ._process import ProcessLocal
from .aio import AsyncGroup
from .session import Session
from .types import (
    LINEARIZABLE,
    Applied,
    Completion,
    Consistency,
    ConsistencyCheck,
    GroupStatus,
    GroupTime,
    MemberChange,
    PastEvent,
)

__all__ = ["Group"]


class Group(ProcessLocal):
    """A replicated log and its state machine on an open server, returned by `Server.start_group`.

        group = server.start_group(Total(), members)
        applied = group.propose(b"5", timeout=10)
        print(group.query(b"", raft_engine.at_least(applied.revision), timeout=10))

    The class is thread-safe. Timeouts are in seconds, and None means no limit. After the server is closed, every
    request raises `ClosedError`.

    The `_submit` methods return futures, which are completed on the thread that runs the state machines. While any
    state machine on the server is busy, these futures stay pending, even past their timeout. For the same reason, a
    callback must not block on one.

    Attributes:
        group_id: The group's ID within the cluster.
    """

    def __init__(self, native: _native.Group, requester: Requester, id: int) -> None:
        self._native = native
        self._requester = requester
        self._calls = Calls(native)
        self.group_id: int = id

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.group_id} on server {self._requester.status().id}>"

    @functools.cached_property
    def aio(self) -> AsyncGroup:
        """The asyncio interface to this group."""
        return AsyncGroup(self._native, self._requester)

    # ---- Proposals ----

    def propose(self, data: Bytes, timeout: float | None = None, *, min_version: int = 0) -> Applied:
        """Propose a command and block until it is committed and applied on this server.

        If this server is not the leader, it forwards the proposal. If there is currently no leader, the engine waits
        for one until the timeout expires. `query` and `read_barrier` behave the same way.

        A command is never applied after one that was proposed later on this server. A failed command does not block
        later ones.

        Args:
            data: The command to pass to the state machine.
            timeout: The maximum time to wait, in seconds, or None for no limit.
            min_version: The minimum group version at which the command may be applied. See `StateMachine.version`.

        Raises:
            Rejected: The state machine rejected the command.
            OverloadedError: Too many requests are pending. Wait for some of them to complete.
            VersionTooLowError: The group's version is lower than `min_version`.
            RequestError: Any other failure. The subclass indicates whether the command may have been applied.
        """
        return self._requester.wait(self._calls.propose("propose", [data], min_version), timeout)

    def propose_submit(self, data: Bytes, timeout: float | None = None, *, min_version: int = 0) -> Future[Applied]:
        """Like `propose`, but return a future immediately."""
        return self._requester.submit(self._calls.propose("propose", [data], min_version), timeout)

    def propose_many(
        self, proposals: Iterable[Bytes], timeout: float | None = None, *, min_version: int = 0
    ) -> list[Completion]:
        """Propose a batch of commands and block until all have completed.

        This is much faster than waiting for each command in turn.

        Returns one completion per proposal, in order: either an `Applied` or the exception that `propose` would have
        raised. If the engine rejects the whole batch, this method raises the exception and no command is applied.
        """
        return self._requester.wait_all(self._calls.propose("propose_many", proposals, min_version), timeout)

    def propose_many_submit(
        self, proposals: Iterable[Bytes], timeout: float | None = None, *, min_version: int = 0
    ) -> list[Future[Applied]]:
        """Like `propose_many`, but immediately return a future for each proposal."""
        return self._requester.submit_all(self._calls.propose("propose_many", proposals, min_version), timeout)

    # ---- Sessions ----

    def session(self) -> Session:
        """Create a session, which applies each command exactly once even if the leader fails."""
        return Session(self._native.session(), self._requester)

    # ---- Reads ----

    def query(self, request: Bytes, consistency: Consistency = LINEARIZABLE, timeout: float | None = None) -> bytes:
        """Run `StateMachine.query` on this server and block until it returns a response.

        `consistency` specifies how up to date the state must be. See `Freshness` and `at_least`.
        """
        return self._requester.wait(self._calls.query(request, consistency), timeout)

    def query_submit(
        self, request: Bytes, consistency: Consistency = LINEARIZABLE, timeout: float | None = None
    ) -> Future[bytes]:
        """Like `query`, but return a future immediately."""
        return self._requester.submit(self._calls.query(request, consistency), timeout)

    def wait(self, request: Bytes, consistency: Consistency = LINEARIZABLE, timeout: float | None = None) -> bytes:
        """Like `query`, but let the state machine defer its response until the state changes (see `Wait`).

        When the timeout expires, the query runs one last time, which may take an additional second. If it still has no
        answer, the call raises `AbortedError`. `consistency` applies to the first run of the query.

        Always pass a timeout, because the query remains pending even if you stop waiting for it.
        """
        return self._requester.wait(self._calls.query(request, consistency, waits=True), timeout)

    def wait_submit(
        self, request: Bytes, consistency: Consistency = LINEARIZABLE, timeout: float | None = None
    ) -> Future[bytes]:
        """Like `wait`, but return a future immediately."""
        return self._requester.submit(self._calls.query(request, consistency, waits=True), timeout)

    def read_barrier(self, consistency: Consistency = LINEARIZABLE, timeout: float | None = None) -> int:
        """Block until this server's state satisfies `consistency`, so that you can read the state machine directly.

        Returns the group's revision at that point. It can be higher than the revision of the last applied command,
        because session entries also consume revisions.
        """
        refuse_in_callback("read_barrier")
        if (revision := self._calls.try_read_barrier(consistency, timeout)) is not None:
            return revision
        return self._requester.wait(self._calls.read_barrier(consistency), timeout)

    def read_barrier_submit(self, consistency: Consistency = LINEARIZABLE, timeout: float | None = None) -> Future[int]:
        """Like `read_barrier`, but return a future immediately."""
        return self._requester.submit(self._calls.read_barrier(consistency), timeout)

    # ---- The group ----

    def snapshot(self, timeout: float | None = None) -> int:
        """Take a snapshot on this server and block until it is durable.

        Returns the group's revision as of the snapshot. Raises `BusyError` if a snapshot is in progress, or if nothing
        has been applied since the last one.
        """
        return self._requester.wait(self._calls.snapshot(), timeout)

    def snapshot_submit(self, timeout: float | None = None) -> Future[int]:
        """Like `snapshot`, but return a future immediately."""
        return self._requester.submit(self._calls.snapshot(), timeout)

    def backup(self, path: str | os.PathLike[str], timeout: float | None = 10.0) -> int:
        """Write a backup to a new file, like `raftctl backup`, and return the group's revision as of the backup.

        The backup includes every command acknowledged before this call. `timeout` covers contacting the leader and
        catching up with it, and then limits how long the snapshot may go without progress. Writing the file has no time
        limit and cannot be interrupted by a signal. In asyncio code, use `asyncio.to_thread`.

        Raises `OSError` if the file exists or cannot be written, as well as any exception that `read_barrier` raises.
        No new file is left behind on failure.
        """
        return self._native.backup(os.fspath(path), timeout)

    def change_members(self, changes: Iterable[MemberChange], timeout: float | None = 60.0) -> int:
        """Change the group's members or settings, and block until all changes are in effect. Works on any member.

        The leader first connects to the added servers and replicates the log to them as learners. Once the new voters
        have caught up, the old and new voters commit the change together (joint consensus).

        If the new voters have not caught up shortly before the timeout, the leader aborts the change and removes the
        added servers. Changes to addresses, metadata and settings are not rolled back. Once joint consensus has begun,
        the change can no longer be aborted.

        Returns:
            The index of the entry that completes the change.

        Raises:
            InvalidRequestError: The changes are not valid for this group.
            BusyError: Another change is in progress.
            AbortedError: The leader aborted the change.
            RequestCancelledError: The change was canceled with `cancel_change`.
            NotLeaderError: This server is not the leader.
            UnknownOutcomeError: The change may continue under the next leader. Check `GroupStatus.change`.
        """
        return self._requester.wait(self._calls.change_members(changes), timeout)

    def change_members_submit(self, changes: Iterable[MemberChange], timeout: float | None = 60.0) -> Future[int]:
        """Like `change_members`, but return a future immediately."""
        return self._requester.submit(self._calls.change_members(changes), timeout)

    def cancel_change(self, timeout: float | None = None) -> int:
        """Cancel the membership change in progress and remove the servers that it added. Leader only.

        Returns the index of the entry that cancels the change. Raises `InvalidRequestError` if no change is in
        progress, or if joint consensus has already begun.
        """
        return self._requester.wait(self._calls.cancel_change(), timeout)

    def cancel_change_submit(self, timeout: float | None = None) -> Future[int]:
        """Like `cancel_change`, but return a future immediately."""
        return self._requester.submit(self._calls.cancel_change(), timeout)

    def transfer_leadership(self, to: int | None = None, timeout: float | None = 10.0) -> None:
        """Transfer leadership to another voter, and block until it has taken over. Leader only.

        `to` is the target's ID. If it is omitted, the leader chooses a voter.

        New proposals wait during the transfer, and raise `TransferringError` if they time out first. The leader aborts
        the transfer and remains the leader if the timeout is about to expire, if the target does not respond for one
        election timeout, or if the target does not take over within three election timeouts.

        Raises:
            InvalidRequestError: The target cannot become the leader.
            BusyError: Another transfer is in progress.
            AbortedError: The leader aborted the transfer.
            RequestCancelledError: The transfer was canceled with `cancel_transfer`.
            NotLeaderError: This server is not the leader.
        """
        self._requester.wait(self._calls.transfer_leadership(to), timeout)

    def transfer_leadership_submit(self, to: int | None = None, timeout: float | None = 10.0) -> Future[None]:
        """Like `transfer_leadership`, but return a future immediately."""
        return self._requester.submit(self._calls.transfer_leadership(to), timeout)

    def cancel_transfer(self, timeout: float | None = None) -> None:
        """Cancel the leadership transfer in progress and resume accepting proposals. Leader only.

        The target may still become the leader if it has already started its election. Raises `InvalidRequestError` if
        no transfer is in progress.
        """
        self._requester.wait(self._calls.cancel_transfer(), timeout)

    def cancel_transfer_submit(self, timeout: float | None = None) -> Future[None]:
        """Like `cancel_transfer`, but return a future immediately."""
        return self._requester.submit(self._calls.cancel_transfer(), timeout)

    def check_consistency(self, timeout: float | None = 10.0) -> ConsistencyCheck:
        """Compare the state of all replicas and return the result. Leader only.

        Every replica computes `StateMachine.digest` after the same log entry. The leader waits for the digests until
        shortly before the timeout.

        If replicas differ, every server receives an `EventKind.DIVERGED` event. If a majority of the voters agree, the
        group then stops on every server whose state differs, including the leader. Without such a majority, the group
        keeps running everywhere. With `on_divergence="resync"`, a server replaces its state instead of stopping.

        Raises `BusyError` if another check is in progress, and can also raise `AbortedError` or `NotLeaderError`. The
        call is always safe to retry.
        """
        return self._requester.wait(self._calls.check_consistency(), timeout)

    def check_consistency_submit(self, timeout: float | None = 10.0) -> Future[ConsistencyCheck]:
        """Like `check_consistency`, but return a future immediately."""
        return self._requester.submit(self._calls.check_consistency(), timeout)

    def stop(self, timeout: float | None = 10.0) -> None:
        """Stop the group on this server, and block until its state machine has received its last call.

        The server keeps the group's log and snapshots and remains a member, so the other members see it as down. A
        leader transfers leadership first.

        `Server.start_group` can restart the group with a new state machine, even if a failure stopped it. This object
        continues to raise `StoppedError` after the restart. The call is always safe to retry, for example after a
        `RequestTimeoutError`.
        """
        if not self._requester.end_group(self._calls.stop(), (errors.StoppedError, errors.DeletedError), timeout):
            raise timeout_error()

    def stop_submit(self, timeout: float | None = 10.0) -> Future[None]:
        """Like `stop`, but return a future immediately. The state machine may still be called after it completes."""
        return self._requester.submit(self._calls.stop(), timeout)

    def delete(self, timeout: float | None = 10.0) -> None:
        """Delete the group on all members, and block until the deletion is committed.

        Any member accepts this call. It requires a quorum, fails in the same ways as `propose`, and is always safe to
        retry.

        Each member frees the group's log and snapshots, and its state machine receives `EventKind.DELETED`. A member
        that is down learns of the deletion when it reconnects to another member. Members permanently reject the group's
        ID with `DeletedError`.
        """
        self._requester.end_group(self._calls.delete(), (errors.DeletedError,), timeout)

    def delete_submit(self, timeout: float | None = 10.0) -> Future[None]:
        """Like `delete`, but return a future immediately."""
        return self._requester.submit(self._calls.delete(), timeout)

    def time(self) -> GroupTime:
        """Return the timestamps that a command would receive right now, without blocking or writing to the log.

        The result is a local estimate, and a later call may return a slightly earlier time, so a state machine must not
        use it. Raises `NotLeaderError` until this server has heard from a leader and applied an entry from that
        leader's term.
        """
        now = self._native.time()
        if now is None:
            raise self._requester.bridge.ended() or errors.NotLeaderError()
        return GroupTime(*now)

    def wait_for_leader(self, timeout: float | None = None) -> int:
        """Block until a leader is known, and return its ID. The leader may be this server."""
        return self._requester.wait_for_leader(timeout)

    def status(self) -> GroupStatus:
        """Return this server's view of the group's status. Never blocks.

        After the server is closed, this returns the last known status, or raises `ClosedError` if there is none.
        """
        status = self._native.status()
        if status is None:
            raise errors.ClosedError("the group is closed")
        return status_of(status)

    def events(self) -> list[PastEvent]:
        """Return up to 1,000 of the group's most recent events, oldest first. Works even after the group stops."""
        return [PastEvent(at, event_of(row)) for at, row in self._native.events()]

    @property
    def lineage(self) -> bytes | None:
        """The group's lineage, or None until the group is bootstrapped on this server. See `Client.lineage`."""
        return self._native.lineage()

    @property
    def failure(self) -> BaseException | None:
        """The state machine exception that stopped the group, including its traceback, or None."""
        return self._requester.bridge.failure
