"""Carries an exception from a command or query to its caller.

A member encodes the names of the exception's classes and its message. The caller uses these names only as keys in a
table of classes that its own code has already imported, and creates the exception without running a constructor of the
application. Data from the network therefore cannot make the caller import or execute anything.
"""

from __future__ import annotations

import builtins
import contextlib
import functools
import sys
import types
from collections.abc import Iterator
from typing import Any, NamedTuple

import msgspec

from .._text import encodable
from ..errors import (
    ApplicationError,
    InCallbackError,
    NotInCommandError,
    RaftError,
    Rejected,
    SchemaError,
    StaleTokenError,
)
from ..evaluation import EVALUATION_FAILED

FAILED = b"\xc1"
"""The prefix of an encoded exception. MessagePack never uses this byte, so no result starts with it."""

MUST_WAIT = FAILED + b"\xc0"
"""The result of a command that cannot proceed yet."""

FINISHED = FAILED + FAILED
"""Precedes an array with the tokens of the claims that a command has finished, and with its actual result."""

MISFIT, PENDING, OUTDATED = range(EVALUATION_FAILED + 1, EVALUATION_FAILED + 4)
"""The rejection codes of a `SchemaError`. A caller retries after `PENDING`, and after `OUTDATED` if it has another
version of the command."""

MAX_MESSAGE_CHARACTERS = 2_000

_NOT_THE_APPLICATION = ("builtins", "raft_engine", "typing")
_END_OF_ITERATION = (StopIteration, StopAsyncIteration)


class _Failure(NamedTuple):
    """An encoded exception. Only a rejection has a code."""

    names: list[str]
    message: str
    rejection_code: int | None = None


_decoder = msgspec.msgpack.Decoder(_Failure)


class Exceptions:
    """Encodes and decodes the exceptions of one replicated class."""

    def __init__(self, kind: type) -> None:
        self._classes = [base for base in kind.__mro__ if base.__module__.partition(".")[0] not in _NOT_THE_APPLICATION]
        self._modules = {base.__module__ for base in self._classes}

    def encode(self, error: BaseException) -> bytes:
        """Encode an exception as the result of a command or query."""
        names = [_printable(self._name(kind)) for kind in type(error).__mro__ if issubclass(kind, BaseException)]
        if isinstance(error, Rejected):
            return FAILED + msgspec.msgpack.encode((names, _message_of(error), error.rejection_code))
        return FAILED + msgspec.msgpack.encode((names, _message_of(error)))

    def decode(self, encoded: bytes) -> ApplicationError | Rejected:
        """Return an exception that is also an instance of the nearest class that this process knows."""
        names, message, rejection_code = _decoder.decode(encoded[len(FAILED) :])
        if rejection_code is not None:
            kinds = (self._known.get(name, Exception) for name in names)
            return _create_rejection(next(filter(_is_own_rejection, kinds), Rejected), message, rejection_code)

        type_name = names[0].rpartition(".")[2]
        for name in names:
            if name in self._known:
                with contextlib.suppress(Exception):  # The class does not allow subclasses, or requires arguments.
                    text = message if name == names[0] else f"{type_name}: {message}"
                    error: ApplicationError = _create(self._known[name], text)
                    return error
        return ApplicationError(f"{type_name}: {message}")

    def _name(self, kind: type) -> str:
        # The application's own module is omitted because it may be `__main__` in one process but not in another.
        return kind.__qualname__ if kind.__module__ in self._modules else _full_name(kind)

    @functools.cached_property
    def _known(self) -> dict[str, type[Exception]]:
        known = {}
        for found in self._visible():
            if issubclass(type(found), type) and _can_be_raised(found):
                known[self._name(found)] = known[_full_name(found)] = found
        return known

    def _visible(self) -> Iterator[Any]:
        """Yield everything that the application can refer to as `Name`, `module.Name` or `self.Name`."""
        yield from (InCallbackError, NotInCommandError, StaleTokenError, *_contents(builtins))
        for kind in self._classes:
            yield from _contents(kind)
            for found in _contents(sys.modules.get(kind.__module__)):
                yield found
                if type(found) is types.ModuleType:
                    yield from _contents(found)


def plain_rejection(rejected: Rejected) -> Rejected:
    """Return a rejection as its caller receives it, with a reason that the engine can always store."""
    code = rejected.rejection_code or (MISFIT if isinstance(rejected, SchemaError) else 0)
    return (SchemaError if code in (MISFIT, PENDING, OUTDATED) else Rejected)(encodable(rejected.reason), code)


def keeps_its_class(error: BaseException) -> bool:
    """Return whether a rejection travels as a result, because the engine would keep only its reason and code."""
    return _is_own_rejection(type(error))


def _is_own_rejection(kind: type) -> bool:
    is_of_application = kind.__module__.partition(".")[0] not in _NOT_THE_APPLICATION
    return (
        issubclass(kind, Rejected)
        and not issubclass(kind, SchemaError)
        and (is_of_application or kind is StaleTokenError)
    )


def is_deliberate(error: BaseException) -> bool:
    """Return whether a command raised `Rejected` itself, as opposed to using a key or item that does not exist."""
    return isinstance(error, Rejected) and not isinstance(error, (LookupError, ValueError, SchemaError))


def _contents(namespace: object) -> list[Any]:
    return list(getattr(namespace, "__dict__", {}).values())


def _full_name(kind: type) -> str:
    return f"{kind.__module__}.{kind.__qualname__}"


def _can_be_raised(kind: type) -> bool:
    """Return whether a caller can receive this class without mistaking it for an event in its own process.

    That excludes the exceptions that end a loop, task or process, and those that report the outcome of a request.
    """
    if issubclass(kind, RaftError):
        return kind in (InCallbackError, NotInCommandError) or _is_own_rejection(kind)
    return issubclass(kind, Exception) and kind is not Exception and not issubclass(kind, _END_OF_ITERATION)


def _message_of(error: BaseException) -> str:
    try:
        return _printable(error.reason or str(error) if isinstance(error, Rejected) else str(error))
    except BaseException:
        return "<the exception's __str__ failed>"


def _printable(text: str) -> str:
    return encodable(text if len(text) <= MAX_MESSAGE_CHARACTERS else text[:MAX_MESSAGE_CHARACTERS] + "...")


def _create(kind: type, message: str) -> Any:
    """Create an instance of a subclass of `kind`, using only the constructor of a built-in exception."""
    combined = _combined(kind)
    for base in combined.__mro__:
        if base.__module__ == "builtins":
            with contextlib.suppress(TypeError):  # Only the base that determines the memory layout can create it.
                error = base.__new__(combined)
                error.args = (message,)
                return error
    raise TypeError(f"cannot create {kind.__qualname__} without its constructor")


def _create_rejection(kind: type, reason: str, rejection_code: int) -> Rejected:
    if kind is not Rejected:
        with contextlib.suppress(Exception):  # The class does not allow subclasses, or has such properties.
            rejected: Rejected = _create(kind, reason)
            rejected.reason, rejected.rejection_code = reason, rejection_code
            return rejected
    return Rejected(reason, rejection_code)


@functools.cache
def _combined(kind: type) -> Any:
    """Return a subclass of `kind`, which is also an `ApplicationError` unless it is a rejection."""
    # The methods of `kind` may rely on attributes that its constructor sets, so replace those that Python calls itself.
    methods = ("__str__", "__repr__", "__eq__", "__hash__", "__setattr__")
    namespace = {name: getattr(Exception, name) for name in methods}
    namespace.update(
        __module__=kind.__module__,
        __qualname__=kind.__qualname__,
        __reduce__=lambda error: (_create, (kind, str(error)), vars(error)),
    )
    return type(kind.__name__, (kind,) if issubclass(kind, Rejected) else (ApplicationError, kind), namespace)
