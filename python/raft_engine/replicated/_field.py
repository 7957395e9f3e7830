"""The base class for the fields of a replicated object.

A field has no contents of its own. It encodes and decodes the table of the same name in the caller's `Scope`.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

from .._process import ProcessLocal
from ..errors import RaftError
from ._command import FIRST_VERSION
from ._in_place import originals_in
from ._scope import Scope, Scopes
from ._values import Codec
from ._watch import Watch, Watches

if TYPE_CHECKING:
    from .._native import View

# A loop decodes pages of doubling length up to these limits, so that it pays little for items that it never reaches.
_PAGE_ITEMS = 512
_PAGE_BYTES = 32 << 10


class Home(NamedTuple):
    """What the fields of one object share."""

    scopes: Scopes
    watches: Watches


class Waiting(BaseException):
    """Unwinds a call that is waiting for a change. It is not an `Exception`, so it is not caught by mistake."""

    def __init__(self, table: str, key: bytes = b"") -> None:
        super().__init__(table)
        self.prefix = topic(table, key)


def topic(table: str, key: bytes) -> bytes:
    """Return the key that a change wakes. The native module does the same."""
    return table.encode() + b"\0" + key


class Field[Seen](ProcessLocal):
    """A field of a replicated object. Only commands can modify it, and no read sees a partially applied command."""

    _commands: tuple[str, ...] = ()
    """The built-in commands, implemented by `apply_*` methods. `Core` adds an attribute that proposes each one."""
    _waiting_commands: tuple[str, ...] = ()
    """Those of them that may wait until they can proceed."""
    _queries: tuple[str, ...] = ()
    """The built-in queries, implemented by `answer_*` methods and bound in the same way."""
    _version = FIRST_VERSION
    """The version of the built-in commands."""
    _initial = b""
    """The encoded initial value that the class declares."""
    _key_layout = ""
    """The `Order.layout` of the keys, if the table is sorted by them."""
    _has_keys = False

    def __init__(self, home: Home, name: str, **types: Any) -> None:
        """`types` are the annotations of the stored keys, values or items."""
        self.name = name
        self._scopes, self._watches = home
        self._contents: dict[str, Codec[Any]] = {}  # The `Version.content` of the built-in commands.
        self._current = home.scopes.current.get
        originals = functools.partial(originals_in, home.scopes)
        self._codecs: dict[str, Codec[Any]] = {
            role: Codec(kind, name, role == "key", originals, home.scopes.recent) for role, kind in types.items()
        }

    def watch(self) -> Watch[Seen]:
        """Return an iterator over future changes, for use with `for` or `async for`.

        Iteration ends when the server is closed or the group stops.

        If several commands change the same item before the consumer gets to it, their changes are merged. A slow
        consumer therefore always sees the latest state and never builds up a backlog.
        """
        return Watch(self._watches, self.name, self._is_change, self._seen, self._has_keys)

    def wait_for_change(self, *key: Any) -> NoReturn:
        """Exit the current command or query without effect, and rerun it when this field changes.

        The method must have `waits=True`. Pass a key or a `Set` element to wait for changes to that item only. The
        method may also rerun spuriously.
        """
        scope = self._scopes.open()
        if scope is None or not (scope.is_query or (scope.method is not None and scope.method.waits)):
            raise RaftError("only a method with @command(waits=True) or @query(waits=True) can wait for a change")
        raise Waiting(self.name, self._awaited_key(*key) if key else b"")

    def _awaited_key(self, key: Any) -> bytes:
        return b""

    def _is_change(self, old: bytes | None, new: bytes | None) -> bool:
        """Return whether a watch reports a write. This runs on the thread that applies effects."""
        return old != new

    def _seen(self, key: bytes, old: bytes | None, new: bytes | None) -> Seen:
        """Return what a watch yields for a change."""
        raise NotImplementedError

    # ---- Access to the table ----

    def _reading(self) -> Scope:
        """Return the caller's scope. Outside any, this waits until the state is up to date."""
        scope = self._current()
        if scope is None or not scope.is_open:
            scope = self._scopes.for_one_read()
        if self.name in scope.unavailable:
            raise scope.refuse(self.name)
        return scope

    def _writing(self) -> View:
        """Return the state for a write, or raise an exception if the caller must not change this field."""
        scope = self._current()
        if scope is None or scope.stamp is None or not scope.is_open:
            scope = self._scopes.in_command(f"`{self.name}` can be changed")
        if self.name in scope.guarded:
            scope.check_write(self.name)
        return scope.view

    def _stamp(self) -> tuple[int, int, int]:
        """Return the revision and times of the running command."""
        stamp = self._reading().stamp
        assert stamp is not None, "only a command calls this"
        return stamp

    def _consistent(self) -> contextlib.AbstractContextManager[object]:
        """Return a context manager within which all reads see the same state."""
        return contextlib.nullcontext() if self._scopes.open() else self._scopes.enter(self._scopes.for_one_read())

    def _local[Result](self, read: Callable[[], Result]) -> Result:
        """Read the caller's state, or outside any scope this server's, without waiting."""
        with contextlib.nullcontext() if self._scopes.open() else self._scopes.enter(self._scopes.local()):
            return read()

    def _table(self) -> View:
        """Return a copy of the table, which the caller's later writes do not affect."""
        return self._reading().view.only(self.name)

    def _pages[Item](
        self, read: Callable[[str, int, int], bytes], decode: Callable[[bytes, bool], Iterable[Item]], positions: range
    ) -> Iterator[Iterable[Item]]:
        """Decode the keys or values at `positions`, whose step is 1 or -1. `read` is a method of a `View`."""
        length = 1
        while positions:
            page, positions = positions[:length], positions[length:]
            array = read(self.name, min(page[0], page[-1]), max(page[0], page[-1]) + 1)
            yield decode(array, page.step < 0)
            length = min(2 * length, _PAGE_ITEMS) if len(array) < _PAGE_BYTES else max(length // 2, 1)
