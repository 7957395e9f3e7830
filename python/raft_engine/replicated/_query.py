"""Queries: read-only methods, through which clients read the state because they have no local copy."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Concatenate, Generic, ParamSpec, TypeVar, overload

from ..types import LINEARIZABLE, Freshness
from ._bound import Bound

_Arguments = ParamSpec("_Arguments")
_Result = TypeVar("_Result")


@overload
def query(function: Callable[Concatenate[Any, _Arguments], _Result]) -> Query[_Arguments, _Result]: ...
@overload
def query(
    *, waits: bool = False, consistency: Freshness = LINEARIZABLE
) -> Callable[[Callable[Concatenate[Any, _Arguments], _Result]], Query[_Arguments, _Result]]: ...
def query(
    function: Callable[..., Any] | None = None, *, waits: bool = False, consistency: Freshness = LINEARIZABLE
) -> Any:
    """Mark a method as a query, which runs on one member and by default sees every write acknowledged before the call.

        @query
        def left(self, sku: str) -> int:
            return self.stock.get(sku, 0)

        left = shop.left("a", timeout=5)             # in a thread
        left = await shop.left.aio("a")              # in asyncio

    The arguments and result require type annotations. The result may also be a list, dict or set. A query does not
    write to the log and cannot modify the state. The caller receives any exception that it raises, as with a command.
    Commands and other queries can call a query as a plain method.

    With `waits=True`, the query can keep the call pending until a field changes, at which point it runs again. If the
    `timeout` expires first, the caller receives an `AbortedError`:

        @query(waits=True)
        def parcel(self, order: str) -> str:
            if order not in self.parcels:
                self.parcels.wait_for_change(order)
            return self.parcels[order]

    `consistency=LEASE` saves the leader a round of messages if the group has leases, but depends on the members'
    clocks. With `consistency=STALE`, the query may miss recent writes. See `Freshness`.

    Raises:
        TypeError: `consistency` is not `LINEARIZABLE`, `LEASE` or `STALE`.
    """
    if not isinstance(consistency, Freshness):
        raise TypeError(f"consistency must be LINEARIZABLE, LEASE or STALE, not {consistency!r}")
    decorate = functools.partial(Query, waits=waits, consistency=consistency)
    return decorate if function is None else decorate(function)


class Query(Generic[_Arguments, _Result]):
    """A method decorated with `query`."""

    def __init__(
        self, function: Callable[Concatenate[Any, _Arguments], _Result], waits: bool, consistency: Freshness
    ) -> None:
        self.name = function.__name__
        if inspect.iscoroutinefunction(function):
            raise TypeError(f"query {self.name} must not be async: to wait for a state change, use `waits=True`")
        self.function: Callable[..., Any] = function
        self.waits = waits
        self.consistency = consistency
        self.__doc__ = function.__doc__

    def __set_name__(self, owner: type, name: str) -> None:
        self.name = name

    @overload
    def __get__(self, owner: None, kind: type) -> Query[_Arguments, _Result]: ...
    @overload
    def __get__(self, owner: object, kind: type) -> BoundQuery[_Arguments, _Result]: ...
    def __get__(self, owner: object, kind: type) -> Query[_Arguments, _Result] | BoundQuery[_Arguments, _Result]:
        """Bind the query to an instance."""
        return self if owner is None else BoundQuery(owner, self.name, self.waits, self.consistency)


class BoundQuery(Bound[_Arguments, _Result]):
    """A query bound to an object. Call it directly to block, or await its `aio` method."""

    __slots__ = ("_consistency", "_name", "_owner", "_waits")

    def __init__(self, owner: Any, name: str, waits: bool, consistency: Freshness = LINEARIZABLE) -> None:
        """`owner` is the replicated object."""
        self._owner = owner
        self._name = name
        self._waits = waits
        self._consistency = consistency

    def __repr__(self) -> str:
        return f"<query {self._name} of {type(self._owner).__name__}>"

    if not TYPE_CHECKING:  # `Bound` has the signatures.

        def aio(self, *args: Any, **kwargs: Any) -> Any:
            """Run the query from asyncio."""
            timeout: float | None = kwargs.pop("timeout", None)
            core = self._owner._core
            core.scopes.refuse_wait(self._name)
            return core.ask_async(self._name, args, kwargs, self._waits, timeout, self._consistency)

        def __call__(self, *args: Any, **kwargs: Any) -> Any:
            """Run the query on one member and return its result. Raises a `RequestError` after `timeout` seconds."""
            timeout: float | None = kwargs.pop("timeout", None)
            core = self._owner._core
            scope = core.scopes.open()
            # A `frozen` block cannot see the change that a waiting query is waiting for.
            if scope is not None and (not self._waits or scope.is_query or scope.stamp is not None):
                return core.release.queries[self._name].call_directly(args, kwargs)
            return core.ask(self._name, args, kwargs, self._waits, timeout, self._consistency)
