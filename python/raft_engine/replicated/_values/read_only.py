"""The dicts and lists in a stored `Json` value. They are copies, so they refuse changes, which would be lost.

Everything that builds a new container from one of them, including calling its class, returns an ordinary dict or list.
"""

from __future__ import annotations

from typing import Any, NoReturn

HOW_TO_CHANGE = (
    "Change a copy and store that, as in `value = copy.deepcopy(self.field[key])`, `self.field[key] = value`"
)


def _refuse(self: object, *args: Any, **kwargs: Any) -> NoReturn:
    raise TypeError(
        f"a stored Json value is read-only, because changing it would not change the state. {HOW_TO_CHANGE}"
    )


class ReadOnlyDict(dict[str, Any]):
    """A dict in a stored `Json` value."""

    __slots__ = ()

    def __new__(cls, /, *args: Any, **kwargs: Any) -> Any:
        return dict(*args, **kwargs)

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (dict(self),)

    __init__ = __setitem__ = __delitem__ = __ior__ = clear = pop = popitem = setdefault = update = _refuse


class ReadOnlyList(list[Any]):
    """A list in a stored `Json` value."""

    __slots__ = ()

    def __new__(cls, /, *args: Any) -> Any:
        return list(*args)

    def __reduce__(self) -> tuple[Any, ...]:
        return list, (list(self),)

    __init__ = __setitem__ = __delitem__ = __iadd__ = __imul__ = _refuse
    append = clear = extend = insert = pop = remove = reverse = sort = _refuse


READ_ONLY: dict[Any, Any] = {dict: ReadOnlyDict, list: ReadOnlyList}
"""The read-only subclass of each container."""


def read_only(contents: dict[str, Any] | list[Any]) -> Any:
    """Return a shallow read-only copy."""
    kind: Any = type(contents)
    container = kind.__new__(READ_ONLY[kind])
    kind.__init__(container, contents)
    return container
