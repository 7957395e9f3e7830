"""Commands: methods that the leader runs, and whose writes the group replicates."""

from __future__ import annotations

import functools
import inspect
import math
from collections.abc import Callable
from typing import TYPE_CHECKING, Annotated, Any, Concatenate, Generic, ParamSpec, TypeVar, overload

import msgspec

from ..errors import Rejected, SchemaError, UnreadableResultError
from ._bound import Bound
from ._names import names_in
from ._values import Arguments, Description, Format, Json, Packing, encode, has_positions, hints_of

FIRST_VERSION = 1
"""The version of a command that does not specify one."""

RESULT = "return"
"""The name under which a signature lists the result."""

Signature = dict[str, Description]
"""The types of a method's parameters, in order, and of its result."""

_Arguments = ParamSpec("_Arguments")
_Result = TypeVar("_Result")


@overload
def command(function: Callable[Concatenate[Any, _Arguments], _Result]) -> Command[_Arguments, _Result]: ...
@overload
def command(
    *, waits: bool = False, version: int = FIRST_VERSION, allow_clients: bool = True
) -> Callable[[Callable[Concatenate[Any, _Arguments], _Result]], Command[_Arguments, _Result]]: ...
def command(
    function: Callable[..., Any] | None = None,
    *,
    waits: bool = False,
    version: int = FIRST_VERSION,
    allow_clients: bool = True,
) -> Any:
    """Mark a method as a command, so that each call takes effect exactly once, on every server.

        @command
        def reserve(self, sku: str, count: int) -> int:
            if self.stock.get(sku, 0) < count:
                raise Rejected("too few")
            self.stock[sku] -= count
            return self.stock[sku]

        left = shop.reserve("a", 2, timeout=5)       # in a thread
        left = await shop.reserve.aio("a", 2)        # in asyncio

    The arguments and result require type annotations, which are checked before the command is proposed.

    The leader runs the command and replicates its writes, so it may use clocks and random numbers, and may change in
    any release. It must not act on the outside world, because a leader may run it again before it takes effect. If it
    raises an exception, it has no effect, and the caller receives the exception.

    With `waits=True`, the command can call a field's `wait_for_change` if it cannot proceed yet. Its caller then waits
    without writing to the log, and gets an `AbortedError` if the `timeout` expires first. Any member may run such a
    command on a copy of its state, to find out whether it would succeed.

        @command(waits=True)
        def take_seat(self, guest: str) -> None:
            if len(self.seated) >= 10:
                self.seated.wait_for_change()
            self.seated.add(guest)

    `version` is optional. It delays the command until all members have a class of at least that version. Until then,
    calls use an earlier implementation that accepts their arguments, or wait:

        @command(version=2)
        def reserve(self, sku: str, count: int, customer: str = "") -> int: ...

        @reserve.earlier(version=1)
        def _reserve_1(self, sku: str, count: int) -> int: ...

    With `allow_clients=False`, only members and timers can call the command.
    """
    declare = functools.partial(Command, version=version, allow_clients=allow_clients, waits=waits)
    return declare if function is None else declare(function)


class Command(Generic[_Arguments, _Result]):
    """A method decorated with `command`."""

    def __init__(
        self, function: Callable[Concatenate[Any, _Arguments], _Result], version: int, allow_clients: bool, waits: bool
    ) -> None:
        self.name = function.__name__
        if inspect.iscoroutinefunction(function):
            raise TypeError(f"command {self.name} must not be async: it runs in a transaction and cannot await")
        self.functions: dict[int, Callable[..., Any]] = {checked_version(version): function}
        self.closed_to_clients: set[Callable[..., Any]] = set() if allow_clients else {function}
        self._allow_clients = allow_clients
        self._waits = waits
        self.__doc__ = function.__doc__

    def __set_name__(self, owner: type, name: str) -> None:
        self.name = name

    def earlier(
        self, *, version: int, allow_clients: bool = True
    ) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
        """Register an earlier version of this command, for the time before the upgrade and for old callers.

        `allow_clients=False` rejects clients' calls to this version only, whereas in `command` it covers all versions.
        """

        def keep(function: Callable[..., Any]) -> Callable[..., Any]:
            if version in self.functions:
                raise TypeError(f"{self.name} already has version {version}")
            self.functions[checked_version(version)] = function
            if not (allow_clients and self._allow_clients):
                self.closed_to_clients.add(function)
            return function

        return keep

    def bind(self, name: str, owner: object) -> list[Version]:
        """Return the implementations for one object, newest first."""
        versions = []
        for number, function in sorted(self.functions.items(), reverse=True):
            versions.append(version := Version(name, number, function, hints_of(function), owner))
            version.newest, version.allows_clients = max(self.functions), function not in self.closed_to_clients
            version.newest_function, version.waits = self.functions[version.newest], self._waits
        return versions

    @overload
    def __get__(self, owner: None, kind: type) -> Command[_Arguments, _Result]: ...
    @overload
    def __get__(self, owner: object, kind: type) -> BoundCommand[_Arguments, _Result]: ...
    def __get__(self, owner: object, kind: type) -> Command[_Arguments, _Result] | BoundCommand[_Arguments, _Result]:
        """Bind the command to an instance."""
        return self if owner is None else BoundCommand(owner, self.name)


def checked_version(version: int) -> int:
    if type(version) is not int or version < FIRST_VERSION:
        raise TypeError(f"version must be an integer of at least 1, not {version!r}")
    return version


class BoundCommand(Bound[_Arguments, _Result]):
    """A command bound to an object. Call it directly to block, or await its `aio` method."""

    __slots__ = ("_name", "_owner")

    def __init__(self, owner: Any, name: str) -> None:
        """`owner` is the replicated object."""
        self._owner = owner
        self._name = name

    def __repr__(self) -> str:
        return f"<command {self._name} of {type(self._owner).__name__}>"

    if not TYPE_CHECKING:  # `Bound` has the signatures.

        def aio(self, *args: Any, **kwargs: Any) -> Any:
            """Run the command from asyncio.

            Canceling the task only stops the wait, so the command may still be applied.
            """
            timeout: float | None = kwargs.pop("timeout", None)
            core = self._owner._core
            core.scopes.refuse_wait(self._name)
            return core.call_async(self._name, args, kwargs, timeout)

        def __call__(self, *args: Any, **kwargs: Any) -> Any:
            """Run the command and return its result. Raises a `RequestError` after `timeout` seconds."""
            timeout: float | None = kwargs.pop("timeout", None)
            core = self._owner._core
            core.scopes.refuse_wait(self._name)
            return core.call(self._name, args, kwargs, timeout)


class Call(msgspec.Struct, array_like=True, forbid_unknown_fields=True, gc=False):
    """A call of a command or query.

    Attributes:
        names: The parameter of each value. The default is the order that the group has recorded.
        signature: The caller's types, if it asks for them to be checked.
        ticket: Identifies a call whose caller can wait. See `_turns`.
    """

    name: str
    version: int
    values: msgspec.Raw
    names: list[str] | None = None
    signature: Signature | None = None
    ticket: Annotated[int, msgspec.Meta(ge=0)] = 0


_decode_call = msgspec.msgpack.Decoder(Call).decode


def encode_call(name: str, version: int, values: bytes, names: list[str]) -> bytes:
    """Encode a `Call`."""
    return encode((name, version, msgspec.Raw(values), names))


def decode_call(data: bytes, kind: str = "command") -> Call:
    """Decode a command or query."""
    try:
        return _decode_call(data)
    except msgspec.MsgspecError, RecursionError, UnicodeError:
        raise Rejected(f"the data is not a valid replicated object {kind}: call a @{kind} method") from None


class Version:
    """A query or one version of a command, with the codecs for its arguments and result.

    Attributes:
        name: The command's name. A field's built-in commands have dotted names, such as `nightly.take`.
        number: The version number, or 0 for a query.
        newest: The highest version number of the command.
        key: The name under which the catalog lists the signature.
        function, newest_function: The method, and that of the highest version.
        call: Calls the method, given a value for each parameter.
        decode_simple: Decodes a value for each parameter, if they all have simple types.
        content: The type of the encoded value that the result of a field's command contains.
        version: The highest version that added an attribute to a class in the annotations, or 1.
    """

    def __init__(
        self, name: str, number: int, function: Callable[..., Any], hints: dict[str, Any], owner: object
    ) -> None:
        """`hints` are the annotations of the function, and `owner` is its first argument."""
        self.name = name
        self.number = self.newest = number
        self.key = f"{name}/{number}"
        self.function = self.newest_function = function
        self.content: Format | None = None
        self.allows_clients, self.waits = True, False
        self._owner = owner

        self.arguments = Arguments(name, function, hints)
        self.call = self._call_with_keywords if self.arguments.keywords else functools.partial(function, owner)
        if "return" in hints:
            self.results = Format(hints["return"], f"the result of {name}()")
        else:
            self.results = Format(Json, f"the result of {name}(), which has no return annotation")
        self._declares_none = hints.get("return") is type(None)
        row: Any = tuple
        classes = self.arguments.simple_classes
        self.decode_simple = None if classes is None else msgspec.msgpack.Decoder(row[*classes]).decode
        self.version = max({self.results.version, *self.arguments.versions})

    def predates(self, version: int) -> bool:
        """Return whether this is an earlier implementation, which that version or a later one replaces."""
        return self.number < version <= self.newest

    def signature(self) -> Signature:
        """Describe the types. This calls the default factories of their classes."""
        formats = {**self.arguments.formats, RESULT: self.content or self.results}
        return {name: each.describe() for name, each in formats.items()}

    @functools.cached_property
    def unconfirmed(self) -> Signature | None:
        """The signature that calls carry until one has succeeded, if another release could misread their data."""
        signature = self.signature()
        return signature if any(map(has_positions, signature.values())) else None

    @functools.cached_property
    def names_in_newest(self) -> set[str]:
        """The names that the newest implementation uses."""
        return names_in(self.newest_function, type(self._owner))

    def encode(self, args: Any, kwargs: Any) -> bytes:
        """Encode a call.

        Raises TypeError if the arguments do not match the signature, and `Rejected` if they are nested too deeply.
        """
        if not kwargs and list(map(type, args)) == self.arguments.simple_classes and self.unconfirmed is None:
            try:
                return encode((self.name, self.number, args, self.arguments.names))
            except OverflowError, UnicodeError:
                pass  # The general path reports which argument is wrong.

        values, names = self.arguments.encode(args, kwargs)
        if self.unconfirmed is None:
            return encode((self.name, self.number, msgspec.Raw(values), names))
        return encode((self.name, self.number, msgspec.Raw(values), names, self.unconfirmed))

    def call_directly(self, args: Any, kwargs: Any) -> Any:
        """Call the function as a plain method."""
        return self.function(self._owner, *args, **kwargs)

    def _call_with_keywords(self, *values: Any) -> Any:
        positional = len(values) - len(keywords := self.arguments.keywords)
        return self.function(self._owner, *values[:positional], **dict(zip(keywords, values[positional:])))

    def encode_result(self, result: Any, limit: float = math.inf, packing: Packing = Packing()) -> bytes:
        """Validate and encode a result, which may have up to `limit` bytes."""
        if result is None and self._declares_none:
            return b""

        plain = self.results.pack(result, packing)
        encoded = b"" if plain is None else encode(plain)
        if len(encoded) > limit:
            raise Rejected(f"the result of {self.name}() is {len(encoded)} bytes, but the maximum is {limit}")
        return encoded

    def result(self, encoded: bytes) -> Any:
        """Decode a result."""
        self.unconfirmed = None
        if self._declares_none:
            return None  # A caller that expects no result can ignore one that a newer release has added.
        try:
            return self.results.decode(encoded) if encoded else self.results.unpack(None)
        except TypeError as error:
            if not self.number:
                raise SchemaError(f"this release cannot represent {error}") from None
            raise UnreadableResultError(
                f"the command was applied, but this release cannot represent {error}", encoded
            ) from None
