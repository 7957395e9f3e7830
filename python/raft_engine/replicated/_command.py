"""Commands: methods whose calls go through the log, so that every server runs them in the same order."""

from __future__ import annotations

import functools
import inspect
import math
from collections.abc import Callable, Coroutine
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar, overload

import msgspec

from ..errors import Rejected
from ._values import Arguments, Format, Json, Packing, encode, hints_of

MAX_RESULT_BYTES = 1 << 20
"""The maximum size of a command's result. Every server accepts this size regardless of its settings."""

FIRST_VERSION = 1
"""The version of a command that does not specify one."""

_Arguments = ParamSpec("_Arguments")
_Result = TypeVar("_Result")


@overload
def command(function: Callable[Concatenate[Any, _Arguments], _Result]) -> Command[_Arguments, _Result]: ...
@overload
def command(
    *, version: int = FIRST_VERSION, allow_clients: bool = True
) -> Callable[[Callable[Concatenate[Any, _Arguments], _Result]], Command[_Arguments, _Result]]: ...
def command(
    function: Callable[..., Any] | None = None, *, version: int = FIRST_VERSION, allow_clients: bool = True
) -> Any:
    """Mark a method as a command, so that each call is applied on every server, exactly once and in the same order.

        @command
        def reserve(self, sku: str, count: int) -> int:
            if self.stock.get(sku, 0) < count:
                raise Rejected("too few")
            self.stock[sku] -= count
            return self.stock[sku]

        left = shop.reserve("a", 2, timeout=5)       # in a thread
        left = await shop.reserve.aio("a", 2)        # in asyncio

    The arguments and result require type annotations, which are checked before the command is proposed.

    A command must be deterministic. It may depend only on its arguments, the state, `self.now`, `self.wall_time`,
    `self.random` and `self.revision`. It must not have side effects outside the state, because a server may run it more
    than once.

    If a command raises an exception, its changes are rolled back and the caller receives the exception. `Rejected`
    guarantees that the command had no effect. Any other exception is also an `ApplicationError`, which does not.

    `version` is the class version that introduced this implementation. A class's version is the highest version of its
    commands, migrations and attributes, and the group upgrades to it once all members support it. When you add a
    command or change its behavior, assign it a version higher than any used so far. Keep the earlier implementation
    under another name until no client, timer or log entry needs it:

        @command(version=2)
        def reserve(self, sku: str, count: int, customer: str = "") -> int: ...

        @reserve.earlier(version=1)
        def _reserve_1(self, sku: str, count: int) -> int: ...

    During a rolling upgrade, calls use the earlier implementation. If their arguments match only the new one, they wait
    for the upgrade to complete.

    With `allow_clients=False`, a client's call raises `Rejected` before it reaches the log. Members and timers can
    still call the command. Deploy this to every member before you remove a command or an earlier implementation.
    """
    declare = functools.partial(Command, version=version, allow_clients=allow_clients)
    return declare if function is None else declare(function)


class Command(Generic[_Arguments, _Result]):
    """A method decorated with `command`."""

    def __init__(
        self, function: Callable[Concatenate[Any, _Arguments], _Result], version: int, allow_clients: bool
    ) -> None:
        self.name = function.__name__
        if inspect.iscoroutinefunction(function):
            raise TypeError(f"command {self.name} must not be async: it runs on every server and cannot await")
        self.functions: dict[int, Callable[..., Any]] = {checked_version(version): function}
        self.closed_to_clients: set[Callable[..., Any]] = set() if allow_clients else {function}
        self._allow_clients = allow_clients
        self.__doc__ = function.__doc__

    def __set_name__(self, owner: type, name: str) -> None:
        self.name = name

    def earlier(
        self, *, version: int, allow_clients: bool = True
    ) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
        """Register an earlier version of this command, for existing log entries and servers not yet upgraded.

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


class BoundCommand(Generic[_Arguments, _Result]):
    """A command bound to an object. Call it directly to block, or await its `aio` method."""

    __slots__ = ("_name", "_owner")

    def __init__(self, owner: Any, name: str) -> None:
        """`owner` is the replicated object."""
        self._owner = owner
        self._name = name

    def __repr__(self) -> str:
        return f"<command {self._name} of {type(self._owner).__name__}>"

    @overload
    def aio(self, *args: _Arguments.args, **kwargs: _Arguments.kwargs) -> Coroutine[Any, Any, _Result]: ...
    @overload
    def aio(self, *args: Any, timeout: float | None, **kwargs: Any) -> Coroutine[Any, Any, _Result]: ...
    def aio(self, *args: Any, **kwargs: Any) -> Any:
        """Run the command from asyncio.

        Canceling the task only stops the wait, so the command may still be applied.
        """
        timeout: float | None = kwargs.pop("timeout", None)
        core = self._owner._core
        core.transactions.refuse_wait(self._name)
        return core.call_async(self._name, args, kwargs, timeout)

    @overload
    def __call__(self, *args: _Arguments.args, **kwargs: _Arguments.kwargs) -> _Result: ...
    @overload
    def __call__(self, *args: Any, timeout: float | None, **kwargs: Any) -> _Result: ...
    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        """Run the command on all servers and return its result. Raises a `RequestError` after `timeout` seconds."""
        timeout: float | None = kwargs.pop("timeout", None)
        core = self._owner._core
        core.transactions.refuse_wait(self._name)
        return core.call(self._name, args, kwargs, timeout)

    def _submit(self, *args: Any) -> None:
        """Propose a field's built-in command without waiting for the result."""
        self._owner._core.submit(self._name, *args)


def command_bytes(name: str, version: int, arguments: bytes) -> bytes:
    """Encode a command for the log."""
    return encode((name, version, msgspec.Raw(arguments)))


_envelope = msgspec.msgpack.Decoder(tuple[str, int, msgspec.Raw])


def decode_envelope(data: bytes, kind: str = "command") -> tuple[str, int, msgspec.Raw]:
    """Decode a command or query into its name, version and arguments."""
    try:
        return _envelope.decode(data)
    except msgspec.MsgspecError, RecursionError, UnicodeError:
        # Every version of the application rejects these bytes, so there is no need to stop the group.
        raise Rejected(f"the data is not a valid replicated object {kind}: call a @{kind} method") from None


class Version:
    """A query or one version of a command, with the codecs for its arguments and result.

    Attributes:
        name: The command's name. A field's built-in commands have dotted names, such as `nightly.take`.
        number: The version number, or 0 for a query.
        function: The method.
        version: The highest version that added an attribute to a class in the annotations, or 1.
        arguments: The codec for the arguments.
    """

    def __init__(
        self, name: str, number: int, function: Callable[..., Any], hints: dict[str, Any], owner: object
    ) -> None:
        """`hints` are the annotations of the function, and `owner` is its first argument."""
        self.name = name
        self.number = number
        self.function = function
        self._owner = owner

        self.arguments = Arguments(name, function, hints, Packing(number) if number else Packing())
        if "return" in hints:
            self._results = Format(hints["return"], f"the result of {name}()")
        else:
            self._results = Format(Json, f"the result of {name}(), which has no return annotation")
        self._returns_none = hints.get("return", type(None)) is type(None)
        self.version = max({self._results.version, *self.arguments.versions})

    def encode(self, args: Any, kwargs: Any) -> bytes:
        """Encode a call for the log.

        Raises TypeError if the arguments do not match the signature, and `Rejected` if they are nested too deeply.
        """
        return command_bytes(self.name, self.number, self.arguments.encode(args, kwargs))

    def call_directly(self, args: Any, kwargs: Any) -> Any:
        """Call the function as a plain method."""
        return self.function(self._owner, *args, **kwargs)

    def decode(self, arguments: msgspec.Raw) -> list[Any]:
        """Decode the arguments of a call. Raises the same errors as `encode`."""
        try:
            return self.arguments.decode(arguments)
        except TypeError as error:
            if not self.number:
                raise
            raise TypeError(
                f"the arguments do not match version {self.number} of command {error}. If you changed the command, "
                f"assign it a new version and keep the old one with @{self.name}.earlier(version={self.number})"
            ) from None

    def run(self, arguments: msgspec.Raw) -> tuple[bytes, bytes]:
        """Decode the arguments and `call` the function."""
        return self.call(self.decode(arguments))

    def call(self, values: list[Any]) -> tuple[bytes, bytes]:
        """Run the function within the current transaction.

        Returns the encoded result, and its canonical form for the digest, which disregards the order of dicts.
        """
        if keywords := self.arguments.keywords:
            positional = len(values) - len(keywords)
            result = self.function(self._owner, *values[:positional], **dict(zip(keywords, values[positional:])))
        else:
            result = self.function(self._owner, *values)

        if result is None and self._returns_none:
            return b"", b""

        plain = self._results.pack(result)
        encoded = b"" if plain is None else encode(plain)
        if self.number and len(encoded) > MAX_RESULT_BYTES:
            size = len(encoded)
            raise Rejected(f"the result of {self.name}() is {size} bytes, but the maximum is {MAX_RESULT_BYTES}")

        if self.number and self._results.has_dicts and encoded:
            return encoded, encode(self._results.pack(result, Packing(sorts_dicts=True)))
        return encoded, encoded

    def result(self, encoded: bytes) -> Any:
        """Decode a result. Raises TypeError if it does not match the declared return type."""
        return self._results.decode(encoded) if encoded else self._results.unpack(None)


def implementations(declared: Command[..., Any]) -> dict[int, Callable[..., Any]]:
    """Return a command's functions by version, including the versions that added attributes to its arguments.

    Such a version reuses the function of the version before it. A call that sets an added attribute fits only that
    version, so it waits for the upgrade, and no member with the old code receives it.
    """
    functions = dict(declared.functions)
    for number, function in declared.functions.items():
        replaced_at = min((later for later in declared.functions if later > number), default=math.inf)
        added = Arguments(declared.name, function, hints_of(function), Packing()).versions
        functions.update((version, function) for version in added if number < version < replaced_at)
    return functions
