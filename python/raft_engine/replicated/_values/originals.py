"""Detects changes to `Json` values that read-only classes cannot prevent.

A command keeps its own dicts and lists after storing them, and functions such as `heapq.heappush` change a list without
calling its methods. Both would go unnoticed, so a command's containers are compared with copies when it ends.
"""

from __future__ import annotations

import operator
from typing import Any

from .read_only import HOW_TO_CHANGE, READ_ONLY

_READ_ONLY = tuple(READ_ONLY.values())


class Originals:
    """The containers that one command has read or stored, with their contents at that time."""

    def __init__(self) -> None:
        # The copies are shallow, so storing a list again counts whichever dict it is then part of.
        self._by_id: dict[int, tuple[str, Any, tuple[Any, ...]]] = {}

    def add(self, place: str, container: Any) -> None:
        """Remember the current contents of one dict or list."""
        self._by_id[id(container)] = place, container, _contents(container)

    def add_stored(self, place: str, value: Any) -> None:
        """Remember the application's own containers in a valid `Json` value."""
        if isinstance(value, (dict, list, tuple)) and not isinstance(value, _READ_ONLY):
            self.add(place, value)
            for item in value.values() if isinstance(value, dict) else value:
                self.add_stored(place, item)

    def refuse_changes(self) -> None:
        """Raise TypeError if a container has changed."""
        for place, container, original in self._by_id.values():
            contents = _contents(container)
            is_identical = len(contents) == len(original) and all(map(operator.is_, contents, original))
            if is_identical or repr(contents) == repr(original):  # Unlike `==`, this tells 1 from 1.0 and True.
                continue

            if isinstance(container, _READ_ONLY):
                raise TypeError(
                    f"a Json value from `{place}` is read-only, but a function such as `heapq.heappush` has changed it "
                    f"in place, which does not change the state. {HOW_TO_CHANGE}"
                )
            raise TypeError(
                f"a {type(container).__name__} was changed after it was stored in `{place}`, which does not change the "
                "state. Store it again after the change, or store a `copy.deepcopy` if you want to reuse it"
            )


def _contents(container: Any) -> tuple[Any, ...]:
    return (*container, *container.values()) if isinstance(container, dict) else tuple(container)
