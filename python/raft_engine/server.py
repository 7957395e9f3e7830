"""`Server`, which runs any number of groups, and `Node`, for the common case of a single group."""

from __future__ import annotations

import asyncio
import functools
import os
import threading
import warnings
import weakref
from _queue import SimpleQueue  # gevent and eventlet replace the one in `queue`.
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Generic, Protocol, TypeVar

from . import _native
from ._edge.bridge import Bridge, is_in_callback, refuse_in_callback
from ._edge.methods import overrides, refuse_lazy_methods, refuse_unrestorable_snapshots
from ._edge.requester import Requester
from ._edge.requests import running_loop
from ._edge.rows import start_row
from ._edge.settings import to_pairs
from ._log import report_unraisable, write_log
from ._process import ProcessLocal, refuse_greenlets
from ._recovery import abandonment, wait_until_applied
from .aio import AsyncGroup
from .config import Config, Settings, to_members
from .errors import ClosedError, ConfigError, InCallbackError, StoppedError
from .evaluation import EvaluatingStateMachine
from .group import Group
from .machine import StateMachine
from .types import BackupSource, GroupSettings, Member, Placement, ServerStatus

__all__ = ["Node", "Opening", "Server", "generate_secret"]

_SIGNAL_CHECK_SECONDS = 0.1


def _initial_members(given: Mapping[int, str] | Iterable[Member] | Iterable[str]) -> tuple[Member, ...]:
    """Convert a member list. A named server becomes a member with the ID 0 and its name as the address."""
    if isinstance(given, Mapping):
        return to_members(given)
    if isinstance(given, str):
        raise TypeError(f"members must be a list or a dict, not the string {given!r}")

    def member(row: Member | str) -> Member:
        if not isinstance(row, str):
            return row
        if ":" in row:
            raise TypeError(
                f"members must be a dict of addresses by ID or a list of `Member` or of names, not of {row!r}"
            )
        return Member(0, row)

    return to_members([member(row) for row in given])


def generate_secret() -> str:
    """Generate a cluster secret, for use as the `secret` setting or as the contents of a `secret_file`.

    Servers use the secret to authenticate each other and to encrypt all traffic between them. Protect it as you would a
    private key, because anyone who has it can impersonate any server. `raftctl secret FILE` creates a secret file.
    """
    return _native.generate_secret()


class Server(ProcessLocal):
    """A server in a cluster, with one data directory, one listen address and any number of groups.

        members = [raft_engine.Member(1, "127.0.0.1:7101")]
        with raft_engine.Server(cluster="shop", id=1, data_dir="shop-data", listen="127.0.0.1:7101") as server:
            sales = server.start_group(Total(), members, group=1)
            refunds = server.start_group(Total(), members, group=2)
            sales.propose(b"5", timeout=10)

    Use the server in a `with` or `async with` statement, or call `close`. If it is still open at interpreter exit, it
    is closed automatically.

    Consensus runs on native threads that do not need the GIL. A single Python thread, `raft-dispatch`, calls the state
    machines, unless the setting `dispatch` is `threaded`. After a fork, the server can be used only in the parent
    process, and every call in the child raises `ForkedError`.
    """

    def __init__(
        self,
        *,
        cluster: str,
        id: int,
        data_dir: str | os.PathLike[str],
        listen: str,
        settings: Settings | None = None,
    ) -> None:
        """Open the data directory, recover its log and start the server. Blocks until the log has been read.

        Args:
            cluster: The cluster name, shared by all servers. Must be 1 to 64 bytes without control characters.
            id: This server's ID, which must never be reused for another data directory. With 0 (`auto`), an ID is
                generated for the directory, and the `name` setting is required.
            data_dir: The directory for the log and snapshots. It is created if necessary, but its parent must exist.
            listen: The address for peer connections, as `host:port`. Port 0 selects a free port, which is reported in
                `ServerStatus.listen`.
            settings: Engine settings by name, such as `{"election_timeout_ms": 1000}`. Servers on different machines
                require a shared secret, such as `{"secret_file": "/etc/shop.secret"}`. See `generate_secret`.

        Raises:
            ConfigError: An argument or setting is invalid.
            OpenError: The data directory, log or address cannot be used.
        """
        refuse_greenlets()
        values = dict(to_pairs(settings))
        usual = "host" if values.get("callback_threads", "1") == "1" else "threaded"
        if (dispatch := values.pop("dispatch", usual)) not in ("host", "threaded"):
            raise ConfigError(f"dispatch must be host or threaded, not {dispatch!r}")

        is_threaded = dispatch == "threaded"
        native = _native.Server.open(cluster, id, os.fsdecode(data_dir), listen, list(values.items()), is_threaded)
        self._native = native
        self._directory = os.path.abspath(os.fsdecode(data_dir))
        self._running = _Running(native, native.status()["id"], is_threaded)
        self._finalizer = weakref.finalize(self, self._running.finalize)

    def __repr__(self) -> str:
        status = self.status()
        state = "closed" if status.closed else f"on {status.listen}"
        return f"<Server {status.id} {state}>"

    def start_group(
        self,
        state_machine: StateMachine,
        members: Mapping[int, str] | Iterable[Member] | Iterable[str] | None = None,
        group: int = 1,
        *,
        group_settings: GroupSettings | None = None,
        join: Iterable[str] | None = None,
        adopt: bool = False,
        restore: BackupSource | None = None,
    ) -> Group:
        """Start a group on this server by bootstrapping it, joining it, or resuming it after a restart.

        Pass the same arguments on every start. If the data directory already contains the group, the group resumes. If
        you pass neither `members` nor `join`, the directory must contain the group, the group must have invited this
        server (see `watch_placements`), or the server must have the `initial_members` setting.

        Blocks until the state machine has restored this server's latest snapshot, unless that has to be repaired first.
        The group may not be bootstrapped yet. See `Group.wait_for_leader`.

        Args:
            state_machine: The state machine that the group replicates.
            members: The initial members of a new group, including this server, as a dict of addresses by ID or a list
                of `Member`. A named server passes a list of names from `initial_members`, or nothing for all of them.
                All members must pass the same list.
            group: The group's ID within the cluster.
            group_settings: The settings for a new group. Must be identical on all members.
            join: The `host:port` addresses of one or more members of an existing group to join. Replaces `members`, and
                may include this server's own address. The server waits until the leader adds it with
                `Group.change_members`.
            adopt: Make the current state of `state_machine` the first snapshot of a new group. Its `applied_revision`
                must be `EXISTING_DATA`. Exactly one initial member adopts, and the others must be empty.
            restore: Make a group in a backup file the first snapshot of a new group. The call first verifies the whole
                file. Exactly one initial member restores, and all of them must be empty.

        Raises:
            StartError: The group failed to start.
            StoppedError: `restore` raised an exception, which is the `__cause__`. The group can be started again.
            DeletedError: The group has been deleted.
            ClosedError: The server is closed.
        """
        refuse_in_callback("start_group")
        if not isinstance(state_machine, StateMachine):
            raise TypeError(
                f"state_machine must be a StateMachine, not {type(state_machine).__qualname__}; a replicated object "
                "runs on a server of its own, which `raft_engine.open` starts"
            )
        kind = type(state_machine)
        if kind.apply is StateMachine.apply and kind.apply_command is StateMachine.apply_command:
            raise TypeError(f"{kind.__qualname__} must override `apply` or `apply_command`")
        if issubclass(kind, EvaluatingStateMachine) and kind.evaluate is EvaluatingStateMachine.evaluate:
            raise TypeError(f"{kind.__qualname__} must override `evaluate`")
        lacks_restore = (adopt or restore is not None) and not overrides(state_machine, "restore")
        if lacks_restore or (adopt and not overrides(state_machine, "snapshot")):
            raise TypeError(f"{kind.__qualname__} must override `snapshot` and `restore` to start from existing data")

        refuse_lazy_methods(state_machine)
        refuse_unrestorable_snapshots(state_machine)

        applied = state_machine.applied_revision()
        initial = None if members is None else _initial_members(members)
        start = start_row(initial, group_settings, join, adopt, restore)
        with_ids = [member for member in initial or () if member.id != 0]
        bridge = Bridge(state_machine, with_ids, is_joining=join is not None, directory=self._directory)

        native = self._native.start_group(group, bridge, bridge.initial_state(applied), start)
        self._running.add(group, bridge)
        started = Group(native, Requester(bridge, self), group)
        status = started.status()
        bridge.recovered_index = min(status.commit_index, status.durable_index)
        try:
            wait_until_applied(started, status.snapshot_index)
        except StoppedError:
            started.stop()  # The caller has no other way to release the group.
            raise
        return started

    def placements(self) -> dict[int, Placement]:
        """Return the groups that this server stores, runs, is invited to, has discarded or knows to be deleted."""
        return {group: Placement(name) for group, name in self._native.placements()}

    def watch_placements(self) -> Iterator[tuple[int, Placement]]:
        """Yield each group in the data directory, and then each group whose placement changes, until the server closes.

            for group, placement in server.watch_placements():
                if placement in (Placement.STORED, Placement.INVITED):
                    shards[group] = server.start_group(Shard(), group=group)

        Blocks in between, so run the loop on a thread of its own. Each change goes to only one such loop. If a
        placement changes several times while the loop is busy, only the latest one is yielded.
        """
        refuse_in_callback("watch_placements")
        while self._running.must_close():
            try:
                change = self._native.next_placement(_SIGNAL_CHECK_SECONDS)
            except ClosedError:
                return
            if change is not None:
                yield change[0], Placement(change[1])

    def discard_group(self, group: int, timeout: float | None = 10.0) -> None:
        """Discard this server's copy of a group that has removed it. The group can add the server again later.

        Blocks until the group's leader has confirmed the removal, and the log and snapshots are gone. The group need
        not be started. Does nothing if the server has no copy.

        Raises:
            InvalidRequestError: The server is a member, or its copy may be the last one, which only an operator can
                discard.
        """
        refuse_in_callback("discard_group")
        self._native.discard_group(group, timeout)

    def status(self) -> ServerStatus:
        """Return the server's status. Never blocks, and works even after `close`."""
        return ServerStatus(**self._native.status())

    def metrics(self) -> str:
        """Return server and group metrics in the Prometheus text format.

        The metrics cover commits and their latency, disk activity, elections, snapshots and replication lag.
        """
        return self._native.metrics()

    def reload_credentials(self) -> None:
        """Reload the files named by the `secret_file` and `tls_*` settings, and use them for new connections.

        The server also reloads a changed file automatically within one second, but this method reports whether the
        reload succeeded. It raises `ConfigError` if a file is unreadable or invalid, in which case the previous
        credentials remain in use.
        """
        self._native.reload_credentials()

    def set(self, settings: Settings) -> None:
        """Change timeouts, limits or `log_level` at runtime, for example with `{"election_timeout_ms": 1000}`.

        The changes are applied atomically and last until the server is closed. The call never blocks. Every member's
        election timeout must remain at least three times the heartbeat interval of any member, so increase election
        timeouts first and decrease them last.

        Raises `ConfigError` if a setting is invalid or requires a restart. The message explains why.
        """
        self._native.set(to_pairs(settings))

    def close(self) -> None:
        """Close the server, completing every pending request and releasing its threads and file descriptors.

        Blocks until any running callback returns. Acknowledged writes are durable whether or not you call this method.
        Closing an already closed server has no effect.

        Ctrl-C interrupts only the wait, and the server still closes. Call `close` again to wait for it to finish.
        """
        self._running.refuse_own_thread("close")
        self.status()  # Raises `ForkedError` in a child.
        self._running.close()
        self._finalizer.detach()

    @property
    def aio(self) -> AsyncServer:
        """The asyncio interface to this server, which provides `close`."""
        return AsyncServer(self)

    def __enter__(self) -> Server:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    async def __aenter__(self) -> Server:
        return self

    async def __aexit__(self, *error: object) -> None:
        await self.aio.close()

    def __del__(self) -> None:
        running = getattr(self, "_running", None)
        if running is not None and running.must_close():
            warnings.warn(f"{self!r} was not closed", ResourceWarning, source=self, stacklevel=2)


class AsyncServer:
    """The asyncio interface to a `Server`."""

    def __init__(self, server: Server) -> None:
        self._server = server

    async def close(self) -> None:
        """Async version of `Server.close`. The server closes even if you cancel the task."""
        self._server._running.refuse_own_thread("close")
        self._server.status()  # Raises `ForkedError` in a child.
        await asyncio.wrap_future(self._server._running.begin_close(), loop=running_loop())
        self._server.close()


class AsyncNode(AsyncGroup):
    """Async versions of the blocking `Node` methods."""

    def __init__(self, node: Node) -> None:
        super().__init__(node._native, node._requester)
        self._server = node.server

    async def close(self) -> None:
        """Close the node's server. See `AsyncServer.close`."""
        await self._server.aio.close()


_Opened = TypeVar("_Opened", bound="Closable")


class Closable(Protocol):
    """A server, or an object that owns one."""

    def close(self) -> None:
        """Close the server."""

    @property
    def aio(self) -> Any:
        """An object with an async `close` method."""


class Opening(Generic[_Opened]):
    """A server that has not been opened yet. Use it in a `with` or `async with` statement, or await it.

    Recovering a large log can take a while, but `async with` and `await` do not block the event loop. If you cancel the
    task, it finishes only after the server has been closed again.
    """

    def __init__(self, open: Callable[[], _Opened]) -> None:
        self._open = open
        self._opened: _Opened | None = None

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(
            f"cannot access `{name}` because the object is not open yet: use `with`, `async with` or `await`"
        )

    def __await__(self) -> Generator[Any, None, _Opened]:
        return self._open_async().__await__()

    async def _open_async(self) -> _Opened:
        loop = running_loop()  # Check first, because without an event loop nothing could close the server.
        is_abandoned = threading.Event()
        # Use a dedicated executor, because the default one may be full of calls waiting for this server.
        executor = ThreadPoolExecutor(1, "raft-open", abandonment.set, (is_abandoned,))
        opening = executor.submit(self._open)
        try:
            return await asyncio.wrap_future(opening, loop=loop)
        except asyncio.CancelledError:
            is_abandoned.set()
            # Wait for the close, because the caller may immediately reopen the data directory. A second cancellation
            # interrupts only this wait.
            await asyncio.shield(asyncio.wrap_future(executor.submit(_close_abandoned, opening), loop=loop))
            raise
        finally:
            executor.shutdown(wait=False)

    def __enter__(self) -> _Opened:
        self._opened = self._open()
        return self._opened

    def __exit__(self, *error: object) -> None:
        if self._opened is not None:
            self._opened.close()

    async def __aenter__(self) -> _Opened:
        self._opened = await self
        return self._opened

    async def __aexit__(self, *error: object) -> None:
        if self._opened is not None:
            await self._opened.aio.close()


def _close_abandoned(opening: Future[Any]) -> None:
    """Close a server whose caller was canceled while the server was opening."""
    if not opening.cancelled() and opening.exception() is None:
        opening.result().close()


class Node(Group):
    """A server with a single group, which is what most applications need. It has all the methods of `Group`.

        config = raft_engine.Config(cluster="demo", id=1, data_dir="demo-data", members={1: "127.0.0.1:7101"})
        with raft_engine.Node(Total(), config) as node:  # Total is a StateMachine subclass
            print(node.propose(b"5", timeout=10).result)

    Use the node in a `with` or `async with` statement, or call `close`. In asyncio code, create it with `Node.open`.

    Attributes:
        server: The underlying `Server`, which has a separate status.
    """

    def __init__(self, state_machine: StateMachine, config: Config) -> None:
        """Open the server, start the group and recover its state. Raises `ConfigError`, `OpenError` or `StartError`.

        Blocks until the state machine has restored the latest snapshot and applied the commands that this server knows
        to be committed, unless they have to be repaired first. If the state machine raises an exception, this raises
        `StoppedError` with that exception as its `__cause__`.

        The group may not be bootstrapped yet, because that requires all initial members. Requests wait until it is.
        """
        if config.listen is None:
            raise ConfigError(f"no listen address: set `listen`, or add server {config.id} to `members`")

        server = Server(
            cluster=config.cluster,
            id=config.id,
            data_dir=config.data_dir,
            listen=config.listen,
            settings=config.settings,
        )

        members: Any = config.members  # `Config` has converted this to a tuple of `Member`.
        try:
            self._before_start(server)
            started = server.start_group(
                state_machine,
                members,
                config.group,
                group_settings=config.group_settings,
                join=config.join,
                adopt=config.adopt,
                restore=config.restore,
            )
            self._after_start(started)
        except BaseException:
            server.close()
            raise

        super().__init__(started._native, started._requester, config.group)
        self.server: Server = server

    def _before_start(self, server: Server) -> None:
        """Let a subclass configure the open server before the group starts."""

    def _after_start(self, group: Group) -> None:
        """Wait for the replay of the log."""
        wait_until_applied(group, group._requester.bridge.recovered_index)

    @classmethod
    def open(cls, state_machine: StateMachine, config: Config) -> Opening[Node]:
        """Open a node without blocking the event loop.

        Await the result, or use it in an `async with` statement:

            async with raft_engine.Node.open(Total(), config) as node:
                print((await node.aio.propose(b"5")).result)
        """
        return Opening(lambda: cls(state_machine, config))

    def close(self) -> None:
        """Close the node's server. See `Server.close`."""
        self.server.close()

    @functools.cached_property
    def aio(self) -> AsyncNode:
        """The asyncio interface to this node, including `close`."""
        return AsyncNode(self)

    def __enter__(self) -> Node:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    async def __aenter__(self) -> Node:
        return self

    async def __aexit__(self, *error: object) -> None:
        await self.aio.close()


class _Running:
    """The threads of an open server, and its groups by ID.

    The server is closed on a dedicated thread, because the final callbacks run on the closing thread. On the main
    thread, Ctrl-C would raise `KeyboardInterrupt` inside them and completions would be lost. The thread is started
    along with the server because threads cannot start during interpreter shutdown.

    Attributes:
        before_close: Called on that thread while the server still accepts requests. Must return in bounded time.
    """

    def __init__(self, native: _native.Server, id: int, is_threaded: bool) -> None:
        self.bridges: dict[int, Bridge] = {}
        self.before_close: Callable[[], None] = lambda: None
        self._native = native
        self._process = os.getpid()
        self._is_closing = False
        # A lock would be unsafe here, because the garbage collector may call `put` at any time and on any thread.
        self._close_requests: SimpleQueue[None] = SimpleQueue()
        self._closed: Future[None] = Future()
        self._closed.set_running_or_notify_cancel()  # Prevents cancellation.

        self._callers = [
            threading.Thread(target=write_log, args=(native, id, self.bridges), name="raft-log", daemon=True)
        ]
        if not is_threaded:
            self._callers.append(threading.Thread(target=native.dispatch, name="raft-dispatch", daemon=True))
        self._closer = threading.Thread(target=self._close_on_request, name="raft-close", daemon=True)

        try:
            for thread in (*self._callers, self._closer):
                thread.start()
        except BaseException:
            native.close()
            raise

    def add(self, group: int, bridge: Bridge) -> None:
        """Track a group until it is stopped or deleted."""

        def forget(_: object) -> None:
            if not self._is_closing:
                if self.bridges.get(group) is bridge:
                    del self.bridges[group]
                bridge.end(StoppedError(f"group {group} has stopped on this server"))
                bridge.at_end()

        self.bridges[group] = bridge
        bridge.released.add_done_callback(forget)

    def _close_on_request(self) -> None:
        self._close_requests.get()
        try:
            self.before_close()
        except Exception as error:
            report_unraisable(error, self.before_close)

        try:
            self._native.close()
            for thread in self._callers:
                thread.join()
            for bridge in self.bridges.values():
                bridge.end(ClosedError("the server is closed"))
        finally:
            self._closed.set_result(None)
        # This comes last because it may block on a lock that the caller of `close` holds.
        for bridge in self.bridges.values():
            bridge.at_end()

    def must_close(self) -> bool:
        """Return whether the server is open, and belongs to this process."""
        return not self._is_closing and os.getpid() == self._process

    def refuse_own_thread(self, call: str) -> None:
        """Raise `InCallbackError` in a callback or log handler, because `close` waits for both."""
        refuse_in_callback(call)
        if threading.current_thread() in self._callers:
            raise InCallbackError(
                f"cannot call `{call}` from a log handler because it waits for logging to finish: use another thread"
            )

    def close(self) -> None:
        """Close the server and block until it is closed. Must not be called on one of the server's threads."""
        self.begin_close().result()

    def begin_close(self) -> Future[None]:
        """Start closing the server, and return a future that completes once it is closed."""
        self._is_closing = True
        self._close_requests.put(None)
        return self._closed

    def finalize(self) -> None:
        """Close a server that the application did not close.

        Runs when the server is garbage collected, on any thread, or when the interpreter exits.
        """
        if os.getpid() != self._process:
            return
        if is_in_callback() or threading.current_thread() in (*self._callers, self._closer):
            self.begin_close()  # Blocking here would deadlock, because closing waits for this thread.
        else:
            self.close()
