"""An open server and the groups on it, and `Node` for the common case of a single group."""

from __future__ import annotations

import asyncio
import functools
import os
import threading
import warnings
import weakref
from _queue import SimpleQueue  # gevent and eventlet replace the one in `queue`.
from collections.abc import Callable, Generator, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Generic, Optional, Protocol, TypeVar, Union

from . import _native
from ._edge.bridge import Bridge, is_in_callback, refuse_in_callback
from ._edge.requester import Requester
from ._edge.requests import running_loop
from ._edge.rows import start_row
from ._log import write_log
from ._process import OfOneProcess, refuse_greenlets
from .aio import AsyncGroup
from .config import Config, Settings
from .errors import ClosedError, ConfigError, InCallbackError, StoppedError
from .group import Group
from .machine import StateMachine
from .types import GroupSettings, Member, ServerStatus

__all__ = ["Node", "Opening", "Server", "generate_secret"]

# How many seconds one call of `dispatch` may wait for work. The wait ends early when the server is closed.
_WAIT_SECONDS = 3600.0


def generate_secret() -> str:
    """Return a new secret for a cluster: the value of the setting `secret`, or the content of a `secret_file`.

    With it, the servers encrypt everything that they send to each other, and accept only each other. Keep it as you
    would keep a private key: every holder can pose as every server. `raftctl secret FILE` makes a file.
    """
    return _native.generate_secret()


def _dispatch(native: _native.Server) -> None:
    while native.dispatch(_WAIT_SECONDS):
        pass


class Server(OfOneProcess):
    """One server of a cluster: a data directory, an address, and the groups that you start on it.

    Use it in a `with` or `async with` statement, or call `close`. A server that is still open when the interpreter
    exits is closed then.

    The consensus runs on threads of the engine, which do not need the GIL. One Python thread, `raft-dispatch`, calls
    the state machines. After a fork the server works in the parent process only: in the child, every call raises
    `ForkedError`.
    """

    def __init__(
        self,
        *,
        cluster: str,
        id: int,
        data_dir: Union[str, os.PathLike[str]],
        listen: str,
        settings: Optional[Settings] = None,
    ) -> None:
        """Open the data directory, recover its log, and start the server. Returns when the log has been read.

        Args:
            cluster: The name that all servers of the cluster share. 1 to 64 bytes without control characters.
            id: This server's id, never used again for another data directory. 0 is `auto`: the directory draws one, and
                the server needs the setting `name`.
            data_dir: The directory for the log and the snapshots. It is created if it does not exist, but its parent is
                not.
            listen: The address for the other servers, as `host:port`. Port 0 takes a free port (`ServerStatus.listen`).
            settings: Settings of the engine by name, such as `{"election_timeout_ms": 1000}`. Servers on several
                machines need a secret that all of them share, such as `{"secret_file": "/etc/shop.secret"}`; see
                `generate_secret`.

        Raises `ConfigError` or `OpenError`.
        """
        refuse_greenlets()
        words = [(key, str(value)) for key, value in (settings or {}).items()]
        native = _native.Server.open(cluster, id, os.fsdecode(data_dir), listen, words)
        self._native = native
        self._running = _Running(native, native.status()["id"])
        self._finalizer = weakref.finalize(self, self._running.finalize)

    def __repr__(self) -> str:
        status = self.status()
        state = "closed" if status.closed else f"on {status.listen}"
        return f"<Server {status.id} {state}>"

    def start_group(
        self,
        state_machine: StateMachine,
        members: Optional[Iterable[Member]] = None,
        group: int = 1,
        *,
        group_settings: Optional[GroupSettings] = None,
        join: Optional[Iterable[str]] = None,
    ) -> Group:
        """Start a group on this server: bootstrap a new one, join an existing one, or continue one after a restart.

        Call this method with the same arguments at every start. If the data directory contains the group already, the
        group continues.

        Args:
            state_machine: The state that the group replicates.
            members: Bootstraps a new group with these initial members. This server is one of them, and each of them starts
                the group with the same list.
            group: The group's id in the cluster.
            group_settings: The settings of a new group, the same on all members.
            join: Joins an existing group, instead of `members`: the addresses of one or more of its members, as
                `host:port`. This server's own address may be among them. The server then waits until the leader adds it
                (`Group.change_members`).

        Without `members` and `join`, the data directory must contain the group, or the server must have the setting
        `initial_members`.

        Returns when the engine has started the group. The group may not be bootstrapped yet: see `Group.wait_for_leader`.
        Raises `StartError`, `DeletedError` or `ClosedError`.
        """
        refuse_in_callback("start_group")
        if not isinstance(state_machine, StateMachine):
            raise TypeError(f"state_machine must be a StateMachine, not {type(state_machine).__qualname__}")
        kind = type(state_machine)
        if kind.apply is StateMachine.apply and kind.apply_command is StateMachine.apply_command:
            raise TypeError(f"{kind.__qualname__} must override `apply` or `apply_command`")
        applied = state_machine.applied_revision()
        initial = None if members is None else list(members)
        start = start_row(initial, group_settings, join)
        bridge = Bridge(state_machine, initial or (), is_joining=join is not None)
        native = self._native.start_group(group, bridge, (applied, bridge.deadline(), bridge.versions()), start)
        self._running.add(group, bridge)
        return Group(native, Requester(bridge, self), group)

    def status(self) -> ServerStatus:
        """Return the state of the server. Never waits, and works after `close`, too."""
        return ServerStatus(**self._native.status())

    def metrics(self) -> str:
        """Return the numbers of the server and of its groups, in the text format that Prometheus reads.

        They tell about commits and their latency, the disk, elections, snapshots, and how far each member is behind.
        """
        return self._native.metrics()

    def reload_credentials(self) -> None:
        """Read the files of the settings `secret_file` and `tls_...` again, and use them for new connections.

        The server also does this by itself, within a second after a file has changed. This method tells whether it
        worked. Raises `ConfigError` if a file cannot be read or used. The earlier credentials then stay in use.
        """
        self._native.reload_credentials()

    def set(self, settings: Settings) -> None:
        """Change timeouts, limits or `log_level` until the server is closed, such as `{"election_timeout_ms": 1000}`.

        All of them change together, or none does. Never waits. The election timeout of every member must stay three times
        as long as the heartbeat interval of any: raise timeouts first, and lower them last.

        Raises `ConfigError`, also for a setting that needs a restart. Its message has the reason.
        """
        self._native.set([(key, str(value)) for key, value in settings.items()])

    def close(self) -> None:
        """Close the server: complete every pending request, and end all threads.

        Waits for the callback in progress. Nothing that was acknowledged is lost, with or without this call. Closing a
        closed server does nothing.

        Ctrl-C ends only the wait: the server is closed nevertheless. Call `close` again to wait for that.
        """
        self._running.refuse_own_thread("close")
        self.status()  # Raises `ForkedError` in a child.
        self._running.close()
        self._finalizer.detach()

    @property
    def aio(self) -> AsyncServer:
        """`close` for asyncio."""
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
    """The method of `Server` that waits, as a coroutine."""

    def __init__(self, server: Server) -> None:
        self._server = server

    async def close(self) -> None:
        """As `Server.close`. If you cancel the task, the server is closed nevertheless."""
        self._server._running.refuse_own_thread("close")
        self._server.status()  # Raises `ForkedError` in a child.
        await asyncio.wrap_future(self._server._running.begin_close(), loop=running_loop())
        self._server.close()


class AsyncNode(AsyncGroup):
    """The methods of `Node` that wait, as coroutines."""

    def __init__(self, node: Node) -> None:
        super().__init__(node._native, node._requester)
        self._server = node.server

    async def close(self) -> None:
        """As `AsyncServer.close`."""
        await self._server.aio.close()


_Opened = TypeVar("_Opened", bound="Closable")


class Closable(Protocol):
    """A server, or what holds one."""

    def close(self) -> None:
        """Close the server."""

    @property
    def aio(self) -> Any:
        """Has `close` for asyncio."""


class Opening(Generic[_Opened]):
    """A server that is about to be opened. Use it in a `with` or `async with` statement, or await it.

    To recover a long log takes a while. With `async with` or `await`, the event loop continues meanwhile. If you cancel
    the task, it ends when the server is closed again.
    """

    def __init__(self, open: Callable[[], _Opened]) -> None:
        self._open = open
        self._opened: Optional[_Opened] = None

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(
            f"it is not open yet: use it in a `with` or `async with` statement, or `await` it ({name})"
        )

    def __await__(self) -> Generator[Any, None, _Opened]:
        return self._open_async().__await__()

    async def _open_async(self) -> _Opened:
        loop = running_loop()  # Without one, nothing could close the server again.
        # The default executor may be full of calls that wait for this server.
        executor = ThreadPoolExecutor(1, "raft-open")
        opening = executor.submit(self._open)
        try:
            return await asyncio.wrap_future(opening, loop=loop)
        except asyncio.CancelledError:
            # The caller may open the same data directory at once. If the caller cancels again, only this wait ends.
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
    """Close a server whose caller was cancelled while it was opened."""
    if not opening.cancelled() and opening.exception() is None:
        opening.result().close()


class Node(Group):
    """A server with a single group, which is what most programs need. It has all methods of `Group`.

    Use it in a `with` or `async with` statement, or call `close`. In asyncio, open it by `Node.open`.

    Attributes:
        server: The `Server`, with a status of its own.
    """

    def __init__(self, state_machine: StateMachine, config: Config) -> None:
        """Open the server, recover its log, and start the group. Raises `ConfigError`, `OpenError` or `StartError`.

        The group may not be bootstrapped yet, because it needs all its members once. Requests wait for that.
        """
        if config.listen is None:
            raise ConfigError(f"give `listen`, or an address for server {config.id} in `members`")
        server = Server(
            cluster=config.cluster,
            id=config.id,
            data_dir=config.data_dir,
            listen=config.listen,
            settings=config.settings,
        )
        members: Any = config.members  # `Config` has made them a tuple of `Member`.
        try:
            started = server.start_group(
                state_machine, members, config.group, group_settings=config.group_settings, join=config.join
            )
        except BaseException:
            server.close()
            raise
        super().__init__(started._native, started._requester, config.group)
        self.server: Server = server

    @classmethod
    def open(cls, state_machine: StateMachine, config: Config) -> Opening[Node]:
        """Open a node without blocking the event loop.

        async with raft_engine.Node.open(Counter(), config) as node:
            print((await node.aio.propose(b"5")).result)
        """
        return Opening(lambda: cls(state_machine, config))

    def close(self) -> None:
        """Close the server, as `Server.close`."""
        self.server.close()

    @functools.cached_property
    def aio(self) -> AsyncNode:
        """The requests of this node, and `close`, as coroutines, for asyncio."""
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
    """The threads of an open server, and its groups by id.

    The server is closed on a thread of its own, because the last callbacks run on the thread that closes. On the main
    thread, Ctrl-C would raise `KeyboardInterrupt` in them, and completions would be lost. The thread starts with the
    server: from Python 3.12, no thread can start when the interpreter exits.
    """

    def __init__(self, native: _native.Server, id: int) -> None:
        self.bridges: dict[int, Bridge] = {}
        self._native = native
        self._process = os.getpid()
        self._is_closing = False
        # No lock: the garbage collector may call `put` at any time, on any thread.
        self._orders: SimpleQueue[None] = SimpleQueue()
        self._closed: Future[None] = Future()
        self._closed.set_running_or_notify_cancel()  # From now on it cannot be cancelled.
        self._callers = [
            threading.Thread(target=_dispatch, args=(native,), name="raft-dispatch", daemon=True),
            threading.Thread(target=write_log, args=(native, id, self.bridges), name="raft-log", daemon=True),
        ]
        self._closer = threading.Thread(target=self._close_on_order, name="raft-close", daemon=True)
        try:
            for thread in (*self._callers, self._closer):
                thread.start()
        except BaseException:
            native.close()
            raise

    def add(self, group: int, bridge: Bridge) -> None:
        """Keep a group until it is stopped or deleted."""

        def forget(_: object) -> None:
            if not self._is_closing:
                if self.bridges.get(group) is bridge:
                    del self.bridges[group]
                bridge.end(StoppedError(f"group {group} has stopped on this server"))
                bridge.at_end()

        self.bridges[group] = bridge
        bridge.released.add_done_callback(forget)

    def _close_on_order(self) -> None:
        self._orders.get()
        try:
            self._native.close()
            for thread in self._callers:
                thread.join()
            for bridge in self.bridges.values():
                bridge.end(ClosedError("the server is closed"))
        finally:
            self._closed.set_result(None)
        # This may wait for a lock that the caller of `close` holds.
        for bridge in self.bridges.values():
            bridge.at_end()

    def must_close(self) -> bool:
        """Return whether the server is open, and belongs to this process."""
        return not self._is_closing and os.getpid() == self._process

    def refuse_own_thread(self, call: str) -> None:
        """Raise `InCallbackError` in a callback, and in a handler of the log: `close` waits for both."""
        refuse_in_callback(call)
        if threading.current_thread() in self._callers:
            raise InCallbackError(
                f"`{call}` waits for the log, so a handler of the log must not call it: use another thread"
            )

    def close(self) -> None:
        """Close the server, and wait for that. Not on one of its threads."""
        self.begin_close().result()

    def begin_close(self) -> Future[None]:
        """Begin to close the server, and return a future that is done when the server is closed."""
        self._is_closing = True
        self._orders.put(None)
        return self._closed

    def finalize(self) -> None:
        """Close a server that the program did not close.

        Runs when the server is garbage collected, on any thread, or when the interpreter exits.
        """
        if os.getpid() != self._process:
            return
        if is_in_callback() or threading.current_thread() in (*self._callers, self._closer):
            self.begin_close()  # To wait here would be to wait for this thread.
        else:
            self.close()
