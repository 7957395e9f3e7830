"""The limit on how deeply values can be nested."""

from __future__ import annotations

from ...errors import Rejected

MAX_NESTING = 64
"""The maximum nesting depth of lists, dicts and objects in arguments, results and the state.

The depth at which Python raises RecursionError depends on the current call stack. Without a much lower limit, a command
could store a value that another one cannot read.
"""


def too_deep(place: str) -> Rejected:
    """Return the error for a value that exceeds the limit."""
    return Rejected(f"{place}: values are nested more than {MAX_NESTING} levels deep")


# MessagePack formats, keyed by their first byte. `_FIXED_SIZES` holds the payload size. The other two tables hold the
# width of the length prefix, which counts either bytes or items.
_FIXED_SIZES = {0xCA: 4, 0xCB: 8, **{first + size: 1 << size for first in (0xCC, 0xD0) for size in range(4)}}
_FIXED_SIZES.update({0xD4 + size: 1 + (1 << size) for size in range(5)})
_BYTES = {0xC4: 1, 0xC5: 2, 0xC6: 4, 0xC7: 1, 0xC8: 2, 0xC9: 4, 0xD9: 1, 0xDA: 2, 0xDB: 4}
_ITEMS = {0xDC: 2, 0xDD: 4, 0xDE: 2, 0xDF: 4}
_NOT_CONTAINERS = bytes(first for first in range(256) if first not in _ITEMS and not 0x80 < first < 0xA0)


def is_shallow(encoded: memoryview) -> bool:
    """Return whether a value's depth is at most `MAX_NESTING`. Unlike decoding, this does not recurse."""
    if len(bytes(encoded).translate(None, _NOT_CONTAINERS)) <= MAX_NESTING:
        return True  # Too few bytes could begin a container.

    missing = [1]  # The number of items remaining in each open array or map.
    at = 0
    while missing:
        if missing[-1] == 0:
            missing.pop()
            continue

        missing[-1] -= 1
        first = encoded[at]
        at += 1

        items = 0
        if first in _BYTES:
            size = _BYTES[first]
            at += size + int.from_bytes(encoded[at : at + size], "big") + (0xC7 <= first <= 0xC9)
        elif first in _ITEMS:
            size = _ITEMS[first]
            items = int.from_bytes(encoded[at : at + size], "big") * (2 if first >= 0xDE else 1)
            at += size
        elif 0x80 <= first < 0xA0:
            items = (first & 0x0F) * (2 if first < 0x90 else 1)
        elif 0xA0 <= first < 0xC0:
            at += first & 0x1F
        else:
            at += _FIXED_SIZES.get(first, 0)

        if items:
            missing.append(items)
            if len(missing) > MAX_NESTING + 1:
                return False
    return True
