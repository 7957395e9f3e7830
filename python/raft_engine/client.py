"""A network client for applications that use a group's state machine without being a member."""

from __future__ import annotations

import functools
import os
import queue
import threading
import weakref
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from typing import Any

from . import _native
from ._edge.backlog import when_there_is_room
from ._edge.bridge import Bridge, refuse_in_callback
from ._edge.calls import Bytes, Call, propose_call, query_call
from ._edge.requester import Requester
from ._edge.requests import Proposer, failure
from ._edge.rows import consistency_row
from ._edge.settings import to_pairs
from ._process import ProcessLocal, refuse_greenlets
from .config import Settings
from .machine import StateMachine
from .types import LINEARIZABLE, Applied, Completion, Consistency, Freshness

type _Row = tuple[str, Any, int, int]

__all__ = ["AsyncClient", "Client", "issue_credentials"]


def issue_credentials(
    cluster: str,
    secret: str,
    name: str,
    *,
    read_only: bool = False,
    groups: Iterable[int] | None = None,
    valid_for: float | None = None,
) -> str:
    """Generate the contents of a client's `credentials_file`, like `raftctl credentials`.

    Protect the result as you would a private key.

    Args:
        cluster: The cluster name.
        secret: The contents of the members' `client_secret_file`.
        name: The client name that the state machine sees: 1 to 63 lowercase letters, digits, `.` or `-`, beginning with
            a letter.
        read_only: Whether to restrict the client to queries.
        groups: The IDs of the groups that the client may use, or None for all groups.
        valid_for: The number of seconds until the credentials expire, or None if they never do.

    Raises:
        ConfigError: An argument is invalid.
    """
    return _native.issue_credentials(
        cluster, secret, name, read_only, None if groups is None else list(groups), valid_for
    )


class _Poller:
    """The thread that delivers the completions of futures and coroutines in one process.

    It does not poll until the first such request, because a polling thread would run the client's event loop, and
    blocking calls are faster if they run it themselves.
    """

    def __init__(self, native: _native.Client) -> None:
        self.requester = Requester(Bridge(StateMachine()), None)
        self.is_needed = False
        # Unlike an `Event`, a `SimpleQueue` cannot be interrupted in the middle of an operation.
        self._wakeups: queue.SimpleQueue[None] = queue.SimpleQueue()
        self.thread = threading.Thread(target=self._run, args=(native,), name="raft-client", daemon=True)

    def wake(self) -> None:
        self._wakeups.put(None)
        self.is_needed = True

    def _run(self, native: _native.Client) -> None:
        self._wakeups.get()
        while (runs := native.poll()) is not None:
            self.requester.bridge.completed(runs)


class _Commands:
    """Submits the commands that coroutines have proposed with the same minimum version."""

    def __init__(self, native: _native.Client, min_version: int) -> None:
        self._native = native
        self._min_version = min_version

    def propose(self, first_tag: int, commands: list[Any], timeout: float | None, _: int, /) -> None:
        self._native.propose(first_tag, commands, timeout, self._min_version)


class _Queries:
    """Like `_Commands`, for queries with the same consistency level."""

    def __init__(self, native: _native.Client, consistency: Freshness) -> None:
        self._native = native
        self._how = (*consistency_row(consistency), False)

    def propose(self, first_tag: int, requests: list[Any], timeout: float | None, _: int, /) -> None:
        self._native.query_many(first_tag, requests, self._how, timeout)


class _Connection:
    """The native client, plus a poller in each process that uses it."""

    def __init__(self, native: _native.Client) -> None:
        self.native = native
        self.commands = functools.cache(functools.partial(_Commands, native))
        self.queries = functools.cache(functools.partial(_Queries, native))
        # Keyed by process ID. No lock protects it, because a lock could remain held in a forked child.
        self._pollers: dict[int, _Poller] = {}
        self._finalizer = weakref.finalize(self, _close, native, self._pollers)
        self._poller()  # Start the thread now, because threads cannot start during interpreter shutdown.

    def _poller(self) -> _Poller:
        process = os.getpid()
        if (found := self._pollers.get(process)) is not None:
            return found
        new = _Poller(self.native)
        if (found := self._pollers.setdefault(process, new)) is new:
            new.thread.start()
            for other in self._pollers.keys() - {process}:
                del self._pollers[other]  # A later child may reuse a process ID.
        return found

    def requester(self) -> Requester:
        poller = self._poller()
        if not poller.is_needed:
            poller.wake()
        return poller.requester

    def close(self) -> None:
        _close(self.native, self._pollers)

    def propose(self, name: str, proposals: Iterable[Bytes], min_version: int) -> Call[Applied]:
        return propose_call(self.native, name, proposals, min_version)

    def block(self, name: str, call: Callable[[float | None], _Row], timeout: float | None) -> Applied:
        """Make a blocking call of the native client, after any requests that this thread has deferred."""
        refuse_in_callback(name)
        poller = self._poller()

        def attempt(left: float | None) -> _Row:
            if poller.is_needed:
                requests = poller.requester.bridge.requests
                (requests.keep_order if name == "propose" else requests.submit_gathered)()
            return call(left)

        code, detail, revision, term = when_there_is_room(attempt, timeout)
        if code:
            raise failure(code, detail)
        return Applied(detail, revision, term)

    async def gather(self, batch: Proposer, data: Bytes, timeout: float | None) -> Applied:
        """Make a request together with those of the other tasks that run in this event loop iteration."""
        requester = self.requester()
        return requester.applied(await requester.bridge.requests.propose(batch, data, timeout))


def _close(native: _native.Client, pollers: dict[int, _Poller]) -> None:
    """Close the client. This also runs on garbage collection and at interpreter exit."""
    native.close()
    if (poller := pollers.get(os.getpid())) is not None:
        poller.wake()
        if poller.thread.is_alive() and poller.thread is not threading.current_thread():
            poller.thread.join(1.0)  # Bounded, because a future's callback may be waiting for the caller.


class Client(ProcessLocal):
    """A network client for a group's state machine. The members must have `client_listen` set.

        with raft_engine.Client("shop", ["10.0.0.1:7201"], {"credentials_file": "web.pem"}) as client:
            print(client.propose(b"5", timeout=10).result)

    The client finds the leader, discovers the addresses of all members, and switches to another member when one fails.
    It retries each call until the timeout, which is in seconds (None for no limit). Each command is applied at most
    once, and never after a command that this client proposed later.

    The client is thread-safe. After a fork, the child reconnects on its first call.

    When its timeout expires, any call can raise `UnavailableError` or the last error that a member returned. Calls
    raise `AuthError` if the members reject the client.
    """

    def __init__(self, cluster: str, addresses: Iterable[str], settings: Settings | None = None) -> None:
        """Create a client, which connects in the background.

        Args:
            cluster: The cluster name.
            addresses: The `client_listen` addresses of one or more members, as `host:port`.
            settings: Client settings. Connecting to other machines requires credentials, such as
                `{"credentials_file": "web.pem"}` (see `issue_credentials`). The other settings are `group` (default 1),
                `queue_bytes` (default 16 MiB), `tls_ca`, `tls_certificate` and `tls_key`, plus `name` and `plaintext`
                for clients without credentials.

        Raises:
            ConfigError: An argument or setting is invalid.
        """
        refuse_greenlets()
        if isinstance(addresses, str):
            raise TypeError("addresses must be a list, not a str")
        pairs = to_pairs(settings)
        self._connection = _Connection(_native.Client.connect(cluster, list(addresses), pairs))

    @property
    def aio(self) -> AsyncClient:
        """The asyncio interface to this client."""
        return AsyncClient(self._connection)

    @property
    def lineage(self) -> bytes | None:
        """The group's lineage, or None until a member has responded.

        The lineage changes when the group is recovered or bootstrapped again, which invalidates earlier revisions.
        """
        return self._connection.native.lineage()

    @property
    def credentials_expiry(self) -> int | None:
        """When the credentials expire, in seconds since the Unix epoch, or None if they never do.

        Reads the credential files, so the value reflects a renewal. Shortly before they expire, a client that is in use
        also logs a daily warning to the `raft_engine` logger.
        """
        return self._connection.native.credentials_expiry()

    def propose(self, data: Bytes, timeout: float | None = None, *, min_version: int = 0) -> Applied:
        """Propose a command and block until it is applied. Raises `Rejected` if `validate` or `apply` rejects it."""
        propose = self._connection.native.propose_blocking
        return self._connection.block("propose", lambda left: propose(data, left, min_version), timeout)

    def propose_submit(self, data: Bytes, timeout: float | None = None, *, min_version: int = 0) -> Future[Applied]:
        """Like `propose`, but return a future immediately. The future's callbacks must not block on another call."""
        return self._connection.requester().submit(self._connection.propose("propose", [data], min_version), timeout)

    def propose_many(
        self, proposals: Iterable[Bytes], timeout: float | None = None, *, min_version: int = 0
    ) -> list[Completion]:
        """Propose a batch of commands and block until all have completed. See `Group.propose_many`."""
        return self._connection.requester().wait_all(
            self._connection.propose("propose_many", proposals, min_version), timeout
        )

    def query(self, request: Bytes, consistency: Consistency = LINEARIZABLE, timeout: float | None = None) -> bytes:
        """Run a query on a member and return the response. See `Group.query`."""
        how = (*consistency_row(consistency), False)
        query = functools.partial(self._connection.native.query_blocking, request, how)
        return self._connection.block("query", query, timeout).result

    def query_submit(
        self, request: Bytes, consistency: Consistency = LINEARIZABLE, timeout: float | None = None
    ) -> Future[bytes]:
        """Like `query`, but return a future immediately."""
        return self._connection.requester().submit(query_call(self._connection.native, request, consistency), timeout)

    def wait(self, request: Bytes, consistency: Consistency = LINEARIZABLE, timeout: float | None = None) -> bytes:
        """Run a query that may wait for the state to change. See `Group.wait`.

        If the member fails, the query moves to another member. Ctrl-C also cancels the query on the member.
        """
        how = (*consistency_row(consistency), True)
        query = functools.partial(self._connection.native.query_blocking, request, how)
        return self._connection.block("wait", query, timeout).result

    def wait_submit(
        self, request: Bytes, consistency: Consistency = LINEARIZABLE, timeout: float | None = None
    ) -> Future[bytes]:
        """Like `wait`, but return a future immediately."""
        call = query_call(self._connection.native, request, consistency, waits=True)
        return self._connection.requester().submit(call, timeout)

    def close(self) -> None:
        """Close the client and release its file descriptors.

        Pending calls raise `ClosedError`, or `ClosedWhilePendingError` if their commands were already sent.
        """
        self._connection.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(self, *error: object) -> None:
        self.close()


class AsyncClient(ProcessLocal):
    """The asyncio interface to a `Client`, available as `Client.aio`.

    If you cancel a task, its command may still be applied.
    """

    def __init__(self, connection: _Connection) -> None:
        self._connection = connection

    async def propose(self, data: Bytes, timeout: float | None = None, *, min_version: int = 0) -> Applied:
        """Async version of `Client.propose`."""
        return await self._connection.gather(self._connection.commands(min_version), data, timeout)

    async def propose_many(
        self, proposals: Iterable[Bytes], timeout: float | None = None, *, min_version: int = 0
    ) -> list[Completion]:
        """Async version of `Client.propose_many`."""
        call = self._connection.propose("propose_many", proposals, min_version)
        return await self._connection.requester().wait_all_async(call, timeout)

    async def query(
        self, request: Bytes, consistency: Consistency = LINEARIZABLE, timeout: float | None = None
    ) -> bytes:
        """Async version of `Client.query`."""
        if isinstance(consistency, Freshness):
            return (await self._connection.gather(self._connection.queries(consistency), request, timeout)).result
        call = query_call(self._connection.native, request, consistency)
        return await self._connection.requester().wait_async(call, timeout)

    async def wait(
        self, request: Bytes, consistency: Consistency = LINEARIZABLE, timeout: float | None = None
    ) -> bytes:
        """Async version of `Client.wait`."""
        call = query_call(self._connection.native, request, consistency, waits=True)
        return await self._connection.requester().wait_async(call, timeout)
