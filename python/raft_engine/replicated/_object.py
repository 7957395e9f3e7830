"""The `Replicated` base class, and the schema derived from a subclass's declarations."""

from __future__ import annotations

import contextlib
import datetime
import random
from collections.abc import AsyncIterator, Iterable, Iterator
from typing import TYPE_CHECKING, Any, ClassVar, TypeVar

from .._process import ProcessLocal
from ..client import Client
from ..errors import RaftError, SchemaError
from ..server import Node, Opening
from ..types import LINEARIZABLE, Freshness
from . import _timers
from ._agenda import WALL_TIME, nanoseconds
from ._clocks import seconds_of, wall_time_of
from ._command import FIRST_VERSION, BoundCommand
from ._core import Core
from ._cores import ClientCore, MemberCore, MemoryCore
from ._declarations import Declarations
from ._scope import Scope
from ._timers import PendingTimer, Timer
from ._values import UnresolvedError

if TYPE_CHECKING:
    from ..config import Config, Settings

_Object = TypeVar("_Object", bound="Replicated")

_MIN_PERIOD_SECONDS = 0.001


class Replicated(ProcessLocal):
    """Base class for objects whose state is replicated across servers.

        class Shop(raft_engine.Replicated):
            stock: Dict[str, int]
            sold: int = 0

            @command
            def reserve(self, sku: str, count: int) -> int:
                if self.stock.get(sku, 0) < count:
                    raise Rejected("too few")
                self.stock[sku] -= count
                return self.stock[sku]

        async with raft_engine.open(Shop, config) as shop:
            left = await shop.reserve.aio("a", 2)

    Class annotations declare the state. Use `Dict`, `SortedDict`, `List`, `Set`, `Counter`, `Queue`, `PriorityQueue`,
    `Lock`, `Election`, or a plain attribute with an initial value. Only commands can modify the state, and all stored
    values are immutable. A class attribute without an annotation must be an immutable constant.

    Any thread can read the state directly, as in `shop.stock["a"]`, and sees every write that any server has
    acknowledged. Each such read asks the leader, so use `frozen` for several.

    A process that is not a member can use `connect` to call the same commands, and reads the state through `query`
    methods.

    Calling `Shop()` directly creates an in-memory object whose commands work without servers, which is useful in tests.
    """

    _declarations: ClassVar[Declarations | None] = None
    _core: Core

    def __init_subclass__(cls, **kwargs: Any) -> None:
        super().__init_subclass__(**kwargs)

        # If an annotation refers to a class that is defined later, creating the first object performs these checks.
        with contextlib.suppress(UnresolvedError):
            cls._declared().check()

    @classmethod
    def _declared(cls) -> Declarations:
        found: Declarations | None = vars(cls).get("_declarations")
        if found is None:
            found = cls._declarations = Declarations(cls, Replicated)
        return found

    def __init__(self) -> None:
        self._begin(MemoryCore)

    def _begin[Kind: Core](self, kind: type[Kind]) -> Kind:
        declared = self._declared()
        core = kind(self, declared.make_fields, declared.commands, declared.queries)
        object.__setattr__(self, "_core", core)
        for name, container in core.fields.items():
            if name not in core.values:
                object.__setattr__(self, name, container)
        for name in declared.commands:  # This saves creating one for every call.
            object.__setattr__(self, name, BoundCommand(self, name))
        return core

    def __setattr__(self, name: str, value: object) -> None:
        if name in self._core.values:
            self._core.values[name].write(value)
        elif name not in self._core.fields or self._core.fields[name] is not value:
            place = f"{type(self).__qualname__}.{name}"
            if name in self._core.fields:
                raise AttributeError(f"{place} cannot be replaced: modify it in place, for example with `clear`")
            raise AttributeError(f"{place} is not replicated state: declare `{name}: ... = ...` in the class")

    def __repr__(self) -> str:
        if self._core.client is not None:
            return f"<client of {type(self).__qualname__}>"
        try:
            with (
                contextlib.nullcontext()
                if self._core.scopes.open()
                else self._core.scopes.enter(self._core.scopes.local())
            ):
                fields = ", ".join(f"{name}={getattr(self, name)!r}" for name in self._core.fields)
        except SchemaError as error:
            return f"<{type(self).__qualname__}: {error}>"
        return f"{type(self).__qualname__}({fields})"

    @property
    def node(self) -> Node:
        """The underlying `Node`, for status, membership changes and snapshots. Available only on a member."""
        if self._core.node is None:
            raise RaftError("in-memory objects and clients do not have a node: open the object with raft_engine.open")
        return self._core.node

    @property
    def lineage(self) -> bytes | None:
        """The group's lineage, which changes when the group is restored from a backup, recovered or bootstrapped again.

        Revisions and cursors are valid only in the lineage that issued them, so save the lineage along with them. It is
        None for an in-memory object, and until a client has heard from a member or a member has joined its group.
        """
        target = self._core.client or self._core.node
        return None if target is None else target.lineage

    @property
    def now(self) -> float:
        """The group's log time, in seconds. In a command, this is when the command was proposed.

        Log time is identical on all servers. It starts at 0, never decreases, and pauses only while all servers are
        stopped. Outside a command, this is the time of the last command, so use `node.time()` for the current time.
        """
        return self._stamp()[1] / 1e9

    @property
    def wall_time(self) -> float:
        """Like `now`, but in seconds since the Unix epoch. It tracks the median of the servers' clocks."""
        return self._stamp()[2] / 1e9

    def _stamp(self) -> tuple[int, int, int]:
        scope = self._core.context()
        return scope.stamp or scope.view.stamp

    def after(
        self, seconds: float | datetime.timedelta, command: BoundCommand[..., Any], /, *args: Any, **kwargs: Any
    ) -> Timer:
        """Schedule one of this object's commands to run after `seconds`. Can be called only in a command.

            self.timers[order] = self.after(900, self.give_up, order)

        Because the timer is part of the replicated state, it fires exactly once. It never fires early. It is late by
        the latency of one commit, and is delayed further while the group has no leader or the leader's disk is full.

        The scheduled command's result is discarded. If it raises an exception, its changes are rolled back. Unless the
        exception is a deliberate `Rejected`, it is also logged and counted in `timer_failures`.
        """
        scope = self._core.scopes.in_command("a timer can be set")
        return self._add_timer(scope, *scope.due_after(nanoseconds(seconds_of(scope, seconds))), command, args, kwargs)

    def at(
        self, time: float | datetime.datetime, command: BoundCommand[..., Any], /, *args: Any, **kwargs: Any
    ) -> Timer:
        """Like `after`, but fire when `wall_time` reaches `time`, a timezone-aware `datetime` or a Unix timestamp."""
        scope = self._core.scopes.in_command("a timer can be set")
        return self._add_timer(scope, WALL_TIME, wall_time_of(scope, time), command, args, kwargs)

    def every(
        self,
        seconds: float | datetime.timedelta,
        command: BoundCommand[..., Any],
        /,
        *args: Any,
        first: float | datetime.datetime | None = None,
        **kwargs: Any,
    ) -> Timer:
        """Like `after`, but fire every `seconds` until the timer is canceled, even if the command fails.

            self.every(60, self.clean_up)
            self.every(86400, self.report, first=datetime(2030, 1, 1, 3, tzinfo=UTC))

        With `first`, the timer follows `wall_time`, and fires at that time and at whole periods after it. If the group
        has missed several of them, the timer fires only once. If a timer already has the same command, arguments and
        schedule, this returns that timer, so a process can set it at every start.
        """
        scope = self._core.scopes.in_command("a timer can be set")
        seconds = seconds_of(scope, seconds)
        if not seconds >= _MIN_PERIOD_SECONDS:
            raise ValueError(f"the period of a timer must be at least {_MIN_PERIOD_SECONDS} seconds, not {seconds}")
        period = nanoseconds(seconds)
        clock, due = scope.due_after(period) if first is None else (WALL_TIME, wall_time_of(scope, first, period))
        return self._add_timer(scope, clock, due, command, args, kwargs, period)

    def _add_timer(
        self, scope: Scope, clock: int, due: int, command: object, args: Any, kwargs: Any, period: int = 0
    ) -> Timer:
        if not isinstance(command, BoundCommand) or command._owner is not self:
            raise TypeError(f"a timer must call a @command method of this object, not {command!r}")
        return _timers.add(scope, clock, due, self._core.encode_for_timer(scope, command._name, args, kwargs), period)

    def cancel_timer(self, timer: Timer) -> bool:
        """Cancel a timer from within a command. Return False if it has already fired or been canceled."""
        return _timers.remove(self._core.scopes.in_command("a timer can be canceled").view, timer)

    def pending_timers(self) -> list[PendingTimer]:
        """Return the timers that have neither fired nor been canceled, in the order in which they were set."""
        return _timers.pending(self._core.scopes.open() or self._core.scopes.for_one_read(), self._core.release)

    @property
    def timer_failures(self) -> int:
        """The number of timers whose command has failed, as far as this server knows. It never resets."""
        return _timers.count(self._core.context().view, _timers.FAILURES)

    @property
    def random(self) -> random.Random:
        """A random number generator that is seeded with the revision. Available only in a command."""
        return self._core.scopes.in_command("`self.random` is available").random

    @property
    def revision(self) -> int:
        """The command's revision, which is unique and increasing and can therefore serve as an ID or version number.

        Outside a command, this is the revision of the last command that this server has applied.
        """
        return self._stamp()[0]

    @property
    def group_version(self) -> int:
        """The version of the state. A command or query can use it to find out whether a migration has taken effect.

        It is lower than the class's version until all members run the new code. Outside a command, query or `frozen`
        block, it may be out of date, and starts at 1 on a new member.
        """
        scope = self._core.context()
        scope.has_read_version = True
        return scope.fit.catalog.version or (FIRST_VERSION if self._core.node else self._core.release.version)

    @property
    def client_name(self) -> str | None:
        """In a command or query, the name in the calling client's credentials, or None if a member is the caller."""
        return self._core.context().client

    @contextlib.contextmanager
    def frozen(self, consistency: Freshness | None = None, timeout: float | None = None) -> Iterator[None]:
        """Return a context manager in which all reads of this thread or task see the same state, without waiting.

        That state includes every write that was acknowledged before the block. Commands continue to run, but the block
        does not see their writes, not even its own.

        Args:
            consistency: `STALE` uses whatever this server has applied, even without a quorum or after `close`. The
                default is the object's level. See `Freshness`.
            timeout: How many seconds to wait for the state. The default is five, or five election timeouts.
        """
        scopes = self._core.scopes
        with (
            contextlib.nullcontext()
            if scopes.suffices(consistency)
            else scopes.enter(self._core.reads.scope(consistency, timeout))
        ):
            yield

    def read_barrier(self, timeout: float | None = None) -> None:
        """Block until this server has applied every write that any server acknowledged before this call.

        Only reads with the consistency `STALE` need this.
        """
        self._core.scopes.refuse_wait("read_barrier")
        self._core.read_barrier(timeout)

    def close(self) -> None:
        """Close the underlying server (see `Server.close`) or client."""
        self._core.scopes.refuse_wait("close")
        self._core.close()

    def __enter__(self: _Object) -> _Object:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    async def __aenter__(self: _Object) -> _Object:
        return self

    async def __aexit__(self, *error: object) -> None:
        await self.aio.close()

    @property
    def aio(self) -> AsyncReplicated:
        """Async versions of `frozen`, `read_barrier` and `close`. Each command has its own `aio` method."""
        return AsyncReplicated(self._core)


class AsyncReplicated:
    """Async versions of the blocking `Replicated` methods."""

    def __init__(self, core: Core) -> None:
        self._core = core

    @contextlib.asynccontextmanager
    async def frozen(self, consistency: Freshness | None = None, timeout: float | None = None) -> AsyncIterator[None]:
        """Async version of `Replicated.frozen`. Unlike a read outside it, this does not block the event loop."""
        scopes, reads = self._core.scopes, self._core.reads
        with (
            contextlib.nullcontext()
            if scopes.suffices(consistency)
            else scopes.enter(await reads.scope_async(consistency, timeout))
        ):
            yield

    async def read_barrier(self, timeout: float | None = None) -> None:
        """Async version of `Replicated.read_barrier`."""
        self._core.scopes.refuse_wait("read_barrier")
        await self._core.read_barrier_async(timeout)

    async def close(self) -> None:
        """Async version of `Replicated.close`."""
        self._core.scopes.refuse_wait("close")
        await self._core.close_async()


def open(kind: type[_Object], config: Config, *, consistency: Freshness = LINEARIZABLE) -> Opening[_Object]:
    """Open a server that replicates an instance of `kind`. Use the result in a `with` or `async with` statement.

    The other members open the same class, each with its own configuration. The server stays open until you close the
    object, even if no references to the object remain.

    Opening waits until the server has recovered its state from the data directory, but does not need a quorum. It
    raises `SchemaError` if `kind` would misread that state, for example because a field has another type.

    `consistency` applies to reading fields outside commands and queries. With `STALE`, a read never waits, but may miss
    any number of writes.
    """
    if not isinstance(consistency, Freshness):
        raise TypeError(f"consistency must be LINEARIZABLE, LEASE or STALE, not {consistency!r}")

    def make() -> _Object:
        instance = kind.__new__(kind)
        instance._begin(MemberCore).connect(config, consistency)
        return instance

    return Opening(make)


def connect(
    kind: type[_Object], addresses: Iterable[str], *, cluster: str | None = None, settings: Settings | None = None
) -> _Object:
    """Connect to a replicated object from a process that is not a member, such as a web worker or script.

        shop = raft_engine.connect(Shop, ["10.0.0.1:7201"], settings={"credentials_file": "web.pem"})
        shop.reserve("a", 2, timeout=5)

    The returned object has the class's commands and queries, but no local copy of the state. Commands are applied at
    most once, in the order in which they were called.

    The client connects in the background and reconnects after a fork, so it is safe to create at import time. Use it in
    a `with` statement, call `close`, or let it close when the process exits.

    Args:
        kind: The class that the members run, for example with `python -m raft_engine serve`.
        addresses: The `client_listen` addresses of one or more members, as `host:port`.
        cluster: The cluster name. As with `serve`, it defaults to the class name in lowercase.
        settings: Client settings. See `Client`.
    """
    instance = kind.__new__(kind)
    instance._begin(ClientCore).attach(
        Client(kind.__name__.lower() if cluster is None else cluster, addresses, settings)
    )
    return instance
