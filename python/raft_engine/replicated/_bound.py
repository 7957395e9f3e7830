"""`Bound`, which tells type checkers how a command or query can be called, and `Within`, which adds a timeout.

A `ParamSpec` cannot be extended with a keyword such as `timeout`. Instead, each overload that has a timeout applies
only if the method accepts a certain number of positional arguments, and takes their types from the method. One overload
with a `TypeVarTuple` is not enough, because it would not allow for parameters with defaults. The last overload
matches no call, and exists so that mypy's error for keyword arguments next to a timeout mentions `within`.
"""

from __future__ import annotations

from collections.abc import Coroutine
from typing import TYPE_CHECKING, Any, Generic, Never, ParamSpec, Protocol, TypeVar, overload

_Arguments = ParamSpec("_Arguments")
_Result = TypeVar("_Result")

type _Later[Result] = Coroutine[Any, Any, Result]


class _Takes[Result, *Values](Protocol):
    """A bound method that can be called with positional arguments of these types."""

    def _takes(self, *values: *Values) -> Result: ...


class Bound(Generic[_Arguments, _Result]):
    """A command or query that is bound to an object.

    A subclass defines `__call__` and `aio` only at run time, so that they do not hide the overloads.
    """

    __slots__ = ()

    def within(self, timeout: float | None) -> Within[_Arguments, _Result]:
        """Return this method with a timeout in seconds.

            shop.reserve.within(5)("a", count=2)
            await shop.reserve.within(5).aio("a", count=2)

        This is equivalent to passing `timeout=5`, which type checkers accept only next to positional arguments.
        """
        return Within(self, timeout)

    if TYPE_CHECKING:

        def _takes(self, *args: _Arguments.args, **kwargs: _Arguments.kwargs) -> _Result: ...

        @overload
        def __call__(self, *args: _Arguments.args, **kwargs: _Arguments.kwargs) -> _Result: ...
        @overload
        def __call__[R](self: _Takes[R], /, *, timeout: float | None) -> R: ...
        @overload
        def __call__[A, R](self: _Takes[R, A], a: A, /, *, timeout: float | None) -> R: ...
        @overload
        def __call__[A, B, R](self: _Takes[R, A, B], a: A, b: B, /, *, timeout: float | None) -> R: ...
        @overload
        def __call__[A, B, C, R](self: _Takes[R, A, B, C], a: A, b: B, c: C, /, *, timeout: float | None) -> R: ...
        @overload
        def __call__[A, B, C, D, R](
            self: _Takes[R, A, B, C, D], a: A, b: B, c: C, d: D, /, *, timeout: float | None
        ) -> R: ...
        @overload
        def __call__[A, B, C, D, E, R](
            self: _Takes[R, A, B, C, D, E], a: A, b: B, c: C, d: D, e: E, /, *, timeout: float | None
        ) -> R: ...
        @overload
        def __call__[A, B, C, D, E, F, R](
            self: _Takes[R, A, B, C, D, E, F], a: A, b: B, c: C, d: D, e: E, f: F, /, *, timeout: float | None
        ) -> R: ...
        @overload
        def __call__[R, *Values](self: _Takes[R, *Values], *values: *Values, timeout: float | None) -> R: ...
        @overload
        def __call__(
            self, *args: Any, timeout: float | None, use_within_for_keyword_arguments: Never, **kwargs: Any
        ) -> _Result: ...
        def __call__(self, *args: Any, **kwargs: Any) -> Any:  # type: ignore[misc]
            """Run the method and return its result. Raises a `RequestError` after `timeout` seconds.

            To combine a timeout with keyword arguments, use `within`.
            """

        @overload
        def aio(self, *args: _Arguments.args, **kwargs: _Arguments.kwargs) -> _Later[_Result]: ...
        @overload
        def aio[R](self: _Takes[R], /, *, timeout: float | None) -> _Later[R]: ...
        @overload
        def aio[A, R](self: _Takes[R, A], a: A, /, *, timeout: float | None) -> _Later[R]: ...
        @overload
        def aio[A, B, R](self: _Takes[R, A, B], a: A, b: B, /, *, timeout: float | None) -> _Later[R]: ...
        @overload
        def aio[A, B, C, R](self: _Takes[R, A, B, C], a: A, b: B, c: C, /, *, timeout: float | None) -> _Later[R]: ...
        @overload
        def aio[A, B, C, D, R](
            self: _Takes[R, A, B, C, D], a: A, b: B, c: C, d: D, /, *, timeout: float | None
        ) -> _Later[R]: ...
        @overload
        def aio[A, B, C, D, E, R](
            self: _Takes[R, A, B, C, D, E], a: A, b: B, c: C, d: D, e: E, /, *, timeout: float | None
        ) -> _Later[R]: ...
        @overload
        def aio[A, B, C, D, E, F, R](
            self: _Takes[R, A, B, C, D, E, F], a: A, b: B, c: C, d: D, e: E, f: F, /, *, timeout: float | None
        ) -> _Later[R]: ...
        @overload
        def aio[R, *Values](self: _Takes[R, *Values], *values: *Values, timeout: float | None) -> _Later[R]: ...
        @overload
        def aio(
            self, *args: Any, timeout: float | None, use_within_for_keyword_arguments: Never, **kwargs: Any
        ) -> _Later[_Result]: ...
        def aio(self, *args: Any, **kwargs: Any) -> Any:  # type: ignore[misc]
            """Run the method from asyncio. To combine a timeout with keyword arguments, use `within`."""


class Within(Generic[_Arguments, _Result]):
    """A command or query with a timeout. Call it directly to block, or await its `aio` method."""

    __slots__ = ("_method", "_timeout")

    def __init__(self, method: Bound[_Arguments, _Result], timeout: float | None) -> None:
        self._method: Any = method
        self._timeout = timeout

    def __repr__(self) -> str:
        return f"{self._method!r}.within({self._timeout!r})"

    def __call__(self, /, *args: _Arguments.args, **kwargs: _Arguments.kwargs) -> _Result:
        """Run the method and return its result. Raises a `RequestError` after the timeout."""
        result: _Result = self._method(*args, timeout=self._timeout, **kwargs)
        return result

    def aio(self, /, *args: _Arguments.args, **kwargs: _Arguments.kwargs) -> Coroutine[Any, Any, _Result]:
        """Run the method from asyncio."""
        call: _Later[_Result] = self._method.aio(*args, timeout=self._timeout, **kwargs)
        return call
