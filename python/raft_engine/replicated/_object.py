"""The `Replicated` base class, and the schema derived from a subclass's declarations."""

from __future__ import annotations

import contextlib
import datetime
import inspect
import random
import typing
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple, TypeVar

from .._process import ProcessLocal
from ..client import Client
from ..errors import NotInCommandError, RaftError, Rejected
from ..server import Node, Opening
from ._command import BoundCommand, Command, Version, checked_version
from ._constants import refuse_mutable_attributes
from ._core import Core
from ._field import Field, Transactions
from ._locks import Election, Lock
from ._query import Query
from ._queues import PriorityQueue, Queue
from ._remote import RemoteCore
from ._sequences import List
from ._single import Counter, Value
from ._tables import Dict, Set
from ._timers import DELAY, LOG_TIME, WALL_TIME, PendingTimer, Timer, nanoseconds
from ._values import UnresolvedError, hints_of

if TYPE_CHECKING:
    from ..config import Config, Settings

_Object = TypeVar("_Object", bound="Replicated")

_FIELDS: set[Callable[..., Field[Any]]] = {Counter, Dict, Election, List, Lock, PriorityQueue, Queue, Set}


class _Added(NamedTuple):
    version: int


def field(*, version: int) -> Any:
    """Declare the class version that introduced a `Lock`, `Election` or queue field.

        nightly: Lock = field(version=2)

    These fields have built-in commands, and calls to them wait until all members support that version. See `command`.
    """
    return _Added(checked_version(version))


class _Attribute:
    """Reads and writes a plain attribute through its field."""

    def __init__(self, name: str, default: Any) -> None:
        self._name = name
        self._default = default

    def __get__(self, owner: Replicated | None, kind: type) -> Any:
        return self._default if owner is None else owner._core.values[self._name].read()

    def __set__(self, owner: Replicated, value: Any) -> None:
        owner._core.values[self._name].write(value)

    def __delete__(self, owner: Replicated) -> None:
        raise AttributeError(f"{self._name} is a replicated field and cannot be deleted: assign a new value instead")


class _Schema:
    """The fields, commands and queries that a class declares. Built once per class."""

    def __init__(self, kind: type[Replicated]) -> None:
        self.kind = kind
        self.defaults: dict[str, Any] = {}
        annotations = hints_of(kind)
        self.hints = {name: hint for name, hint in annotations.items() if _is_field(name, hint)}
        self.commands = {name: found for name, found in inspect.getmembers(kind) if isinstance(found, Command)}
        self.queries = {name: found.function for name, found in inspect.getmembers(kind) if isinstance(found, Query)}

        if kind.__init__ is not Replicated.__init__:
            raise TypeError(f"{kind.__qualname__} must not define __init__: assign initial values in the class body")
        for name in (*self.hints, *self.commands, *self.queries):
            if hasattr(Replicated, name):
                raise TypeError(f"{kind.__qualname__}.{name}: this name is reserved by Replicated; choose another")
        refuse_mutable_attributes(kind, annotations, Replicated)

        for name, hint in self.hints.items():
            if (typing.get_origin(hint) or hint) in _FIELDS:
                if hasattr(kind, name) and not isinstance(getattr(kind, name), _Added):
                    raise TypeError(
                        f"{kind.__qualname__}.{name} cannot have an initial value, because it always starts empty or "
                        "at 0: remove the value, and set the contents in a command"
                    )
                continue
            instead = {dict: "Dict", list: "List", set: "Set"}.get(typing.get_origin(hint) or hint)
            if instead is not None:
                raise TypeError(f"{kind.__qualname__}.{name}: import {instead} from raft_engine for replicated state")
            if not hasattr(kind, name) or isinstance(getattr(kind, name), _Added):
                raise TypeError(f"{kind.__qualname__}.{name} needs an initial value: `{name}: ... = ...`")

            self.defaults[name] = getattr(kind, name)
            setattr(kind, name, _Attribute(name, self.defaults[name]))

    @classmethod
    def of(cls, kind: type[Replicated]) -> _Schema:
        found = kind.__dict__.get("_schema")
        if found is None:
            found = cls(kind)
            kind._schema = found
        assert isinstance(found, cls), "only this method sets the attribute"
        return found

    def new_state(self) -> tuple[Transactions, dict[str, Field[Any]], dict[str, Any], dict[str, Any]]:
        """Return the transactions, fields, commands and queries that `Core` needs for a new object."""
        transactions = Transactions()
        fields = {name: self._field(transactions, name) for name in self.hints}
        return transactions, fields, self.commands, self.queries

    def check(self) -> None:
        """Raise TypeError if a field, command or query has an unsupported annotation."""
        for name in self.hints:
            self._field(Transactions(), name)

        methods = [(name, 0, function) for name, function in self.queries.items()]
        for name, found in self.commands.items():
            methods += [(name, number, function) for number, function in found.functions.items()]
        for name, number, function in methods:
            Version(name, number, function, hints_of(function), None)

    def _field(self, transactions: Transactions, name: str) -> Field[Any]:
        hint, place = self.hints[name], f"{self.kind.__qualname__}.{name}"
        make: Callable[..., Field[Any]] = typing.get_origin(hint) or hint
        try:
            if make not in _FIELDS:
                return Value(transactions, name, hint, self.defaults[name])
            instance = make(transactions, name, *typing.get_args(hint))
            if isinstance(added := getattr(self.kind, name, None), _Added):
                instance._version = added.version
            return instance
        except TypeError as error:
            if "positional argument" in str(error):
                raise TypeError(f"{place} needs type arguments, as in `Dict[str, int]` or `Queue[str]`") from None
            raise type(error)(f"{self.kind.__qualname__}.{error}") from None


def _is_field(name: str, hint: Any) -> bool:
    return ClassVar not in (hint, typing.get_origin(hint)) and name not in Replicated.__annotations__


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

    Class annotations declare the state. Use `Dict`, `List`, `Set`, `Counter`, `Queue`, `PriorityQueue`, `Lock`,
    `Election`, or a plain attribute with an initial value. Only commands can modify the state, and all stored values
    must be immutable. A class attribute without an annotation must be an immutable constant.

    Any thread can read the state directly, as in `shop.stock["a"]`. Reads reflect the commands that this server has
    applied, and never a partially applied command. To see every write acknowledged by any server, call `read_barrier`
    first.

    A process that is not a member can use `connect` to call the same commands, and reads the state through `query`
    methods.

    Calling `Shop()` directly creates an in-memory object whose commands work without servers, which is useful in tests.
    """

    _schema: ClassVar[_Schema | None] = None
    _core: Core

    def __init_subclass__(cls, **kwargs: Any) -> None:
        super().__init_subclass__(**kwargs)

        # If an annotation refers to a class that is defined later, creating the first object performs these checks.
        with contextlib.suppress(UnresolvedError):
            _Schema(cls).check()

    def __init__(self) -> None:
        self._begin(Core)

    def _begin(self, kind: type[Core]) -> None:
        core = kind(self, *_Schema.of(type(self)).new_state())
        object.__setattr__(self, "_core", core)
        for name, container in core.fields.items():
            if name not in core.values:
                object.__setattr__(self, name, container)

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
        fields = ", ".join(f"{name}={getattr(self, name)!r}" for name in self._core.fields)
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
        if self._core.transactions.is_held_here() and self._core.transactions.running is not None:
            raise RaftError("a command cannot use the lineage, because it may be different when the log is replayed")
        target = self._core.client or self._core.node
        return None if target is None else target.lineage

    @property
    def now(self) -> float:
        """The group's log time, in seconds. In a command, this is when the command was proposed.

        Log time is identical on all servers. It starts at 0, never decreases, and pauses only while all servers are
        stopped. Outside a command, this is the time of the last command, so use `node.time()` for the current time.
        """
        return self._core.transactions.now().log_time / 1e9

    @property
    def wall_time(self) -> float:
        """Like `now`, but in seconds since the Unix epoch. It tracks the median of the servers' clocks."""
        return self._core.transactions.now().wall_time / 1e9

    def after(self, seconds: float, command: BoundCommand[..., Any], /, *args: Any, **kwargs: Any) -> Timer:
        """Schedule one of this object's commands to run after `seconds`. Can be called only in a command.

            self.timers[order] = self.after(900, self.give_up, order)

        Because the timer is part of the replicated state, it fires exactly once. It never fires early. It is late by
        the latency of one commit, and is delayed further while the group has no leader or the leader's disk is full.
        Timers that are due together share a `revision`.

        The scheduled command's result is discarded. If it raises an exception, its changes are rolled back. Unless the
        exception is a deliberate `Rejected`, it is also logged and counted in `timer_failures`.
        """
        transactions = self._core.transactions
        with transactions.lock:
            if transactions.running is not None and transactions.running.is_migration:
                return self._add_timer(DELAY, nanoseconds(seconds), command, args, kwargs)
            return self._add_timer(LOG_TIME, transactions.now().log_time + nanoseconds(seconds), command, args, kwargs)

    def at(
        self, time: float | datetime.datetime, command: BoundCommand[..., Any], /, *args: Any, **kwargs: Any
    ) -> Timer:
        """Like `after`, but fire when `wall_time` reaches `time`, a timezone-aware `datetime` or a Unix timestamp."""
        if isinstance(time, datetime.datetime):
            if time.utcoffset() is None:
                raise Rejected("a timer requires a timezone-aware datetime, because server time zones may differ")
            time = time.timestamp()
        return self._add_timer(WALL_TIME, nanoseconds(time), command, args, kwargs)

    def _add_timer(self, clock: int, due: int, command: object, args: Any, kwargs: Any) -> Timer:
        core = self._core
        if not isinstance(command, BoundCommand) or command._owner is not self:
            raise TypeError(f"a timer must call a @command method of this object, not {command!r}")
        return core.timers.add(clock, due, core.encode_for_timer(command._name, args, kwargs))

    def cancel_timer(self, timer: Timer) -> bool:
        """Cancel a timer from within a command. Return False if it has already fired or been canceled."""
        return self._core.timers.remove(timer)

    def pending_timers(self) -> list[PendingTimer]:
        """Return the timers that have neither fired nor been canceled, in the order in which they were set."""
        return self._core.timers.pending(self._core.commands)

    @property
    def timer_failures(self) -> int:
        """The number of timers whose command has failed. It is part of the replicated state, so it never resets."""
        with self._core.transactions.lock:
            return self._core.machine.timer_failures

    @property
    def random(self) -> random.Random:
        """A random number generator that produces the same sequence on all servers. Available only in a command."""
        running = self._core.transactions.running
        if running is None:
            raise NotInCommandError("`self.random` is available only in a command: use the `random` module elsewhere")
        return running.random

    @property
    def revision(self) -> int:
        """The command's revision, which is unique and increasing and can therefore serve as an ID or version number."""
        transactions = self._core.transactions
        with transactions.lock:
            return transactions.revision if transactions.running is None else transactions.running.revision

    @property
    def group_version(self) -> int:
        """The version of the state. A command or query can use it to find out whether a migration has taken effect.

        It is lower than the class's version until all members run the new code and the group has upgraded. Like
        the rest of the state, it may be out of date when you read it directly, and starts at 1 on a new member.
        """
        with self._core.transactions.lock:
            return self._core.transactions.version

    @property
    def client_name(self) -> str | None:
        """In a command or query, the name in the calling client's credentials, or None if a member is the caller."""
        transactions = self._core.transactions
        with transactions.lock:
            return transactions.client if transactions.running is not None or transactions.is_querying else None

    def frozen(self) -> contextlib.AbstractContextManager[None]:
        """Return a context manager for reading several values consistently.

        This server does not apply commands during the `with` block, so keep it short.
        """
        return self._core.transactions.frozen()

    def read_barrier(self, timeout: float | None = None) -> None:
        """Block until this server has applied every write that any server acknowledged before this call."""
        self._core.transactions.refuse_wait("read_barrier")
        self._core.read_barrier(timeout)

    def close(self) -> None:
        """Close the underlying server (see `Server.close`) or client.

        A server first spends up to ten seconds on a snapshot, so that the next start does not have to replay the log.
        """
        self._core.transactions.refuse_wait("close")
        (self._core.client or self._core.node or self._core).close()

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
        """Async versions of `read_barrier` and `close`. Each command has its own `aio` method."""
        return AsyncReplicated(self._core)


class AsyncReplicated:
    """Async versions of the blocking `Replicated` methods."""

    def __init__(self, core: Core) -> None:
        self._core = core

    async def read_barrier(self, timeout: float | None = None) -> None:
        """Async version of `Replicated.read_barrier`."""
        self._core.transactions.refuse_wait("read_barrier")
        await self._core.read_barrier_async(timeout)

    async def close(self) -> None:
        """Async version of `Replicated.close`."""
        self._core.transactions.refuse_wait("close")
        if self._core.node is None:
            (self._core.client or self._core).close()
        else:
            await self._core.node.aio.close()


def open(kind: type[_Object], config: Config) -> Opening[_Object]:
    """Open a server that replicates an instance of `kind`. Use the result in a `with` or `async with` statement.

    The other members open the same class, each with its own configuration. The server stays open until you close the
    object, even if no references to the object remain.

    Opening waits until the server has recovered its state from the data directory, but does not need a quorum. It
    raises `StoppedError` if `kind` cannot reproduce that state, for example because a command was edited or removed.

    Two settings have different defaults here: `consistency_check_interval_ms` is one second, and `snapshot_interval_ms`
    is ten minutes.
    """

    def make() -> _Object:
        instance = kind()
        instance._core.connect(config)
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
    instance._begin(RemoteCore)
    assert isinstance(instance._core, RemoteCore), "the object was just initialized with a RemoteCore"
    instance._core.attach(Client(kind.__name__.lower() if cluster is None else cluster, addresses, settings))
    return instance
