"""Which version of each command is in use while servers run old and new programs.

Every server tells the group at its start which versions its program knows. Calls use the highest version that all
members know. So a new version comes into use when the last member runs the new program, without anything to switch.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Optional

from ._field import Field, Transactions

Known = dict[str, tuple[int, ...]]
"""The versions of each command that a program knows."""

_Row = tuple[str, int, Known]


class Versions(Field[None]):
    """What each server knows, and which versions are in use. A part of the replicated state."""

    def __init__(self, transactions: Transactions) -> None:
        super().__init__(transactions, "versions", _Row)
        self.in_use: dict[str, int] = {}
        self._known: dict[int, Known] = {}
        self._before: Optional[tuple[dict[str, int], dict[int, Known]]] = None

    def apply_know(self, server: int, known: Known) -> None:
        """Note which versions the program of a server knows. The first server decides with which the group begins."""
        self._begin()
        if not self._known:
            self.in_use = {name: max(versions) for name, versions in known.items()}
        self._known = {**self._known, server: known}

    def apply_use(self, versions: dict[str, int]) -> None:
        """Use these versions from now on, where they are higher."""
        self._begin()
        higher = {name: version for name, version in versions.items() if version > self.in_use.get(name, 0)}
        self.in_use = {**self.in_use, **higher}

    def common(self, members: Iterable[int]) -> dict[str, int]:
        """Return the versions that could be used instead of the present ones, because all members know them."""
        with self._lock:
            known = [self._known.get(member, {}) for member in members]
            in_use = self.in_use
        common = {}
        for name in known[0] if known else ():
            versions = set.intersection(*(set(each.get(name, ())) for each in known))
            if versions and max(versions) > in_use.get(name, 0):
                common[name] = max(versions)
        return common

    def usable(self, members: Iterable[int]) -> Known:
        """Return the versions that a client may use: those in use, and earlier ones that all members still know."""
        with self._lock:
            known = [self._known[member] for member in members if member in self._known]
            return {
                name: (*(old for old in known[0].get(name, ()) if old < used and _all_know(known, name, old)), used)
                for name, used in (self.in_use.items() if known else ())
            }

    def without(self, name: str, version: int, members: Iterable[int]) -> list[int]:
        """Return the members that do not know a version, or that have not told yet."""
        with self._lock:
            return [member for member in members if version not in self._known.get(member, {}).get(name, ())]

    def _begin(self) -> None:
        self._change()
        if self._before is None:
            self._before = (self.in_use, self._known)

    def _commit(self) -> None:
        self._before = None
        super()._commit()

    def _undo(self) -> None:
        assert self._before is not None, "it was changed"
        (self.in_use, self._known), self._before = self._before, None

    def _seen(self, before: Mapping[Any, Any]) -> Iterable[None]:
        return (None,)

    def _parts(self) -> list[Any]:
        in_use: list[_Row] = [("in use", 0, {name: (version,) for name, version in self.in_use.items()})]
        return in_use + [("known", server, known) for server, known in self._known.items()] if self._known else []

    def _load(self, items: Iterable[Any]) -> None:
        self.in_use, self._known = {}, {}
        for kind, server, known in items:
            if kind == "in use":
                self.in_use = {name: versions[0] for name, versions in known.items()}
            else:
                self._known[server] = known
        self._tell({None: None})


def _all_know(known: Iterable[Known], name: str, version: int) -> bool:
    return all(version in each.get(name, ()) for each in known)
