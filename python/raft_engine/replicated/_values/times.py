"""The shape for `datetime` and `time`, which preserves their time zone.

A value is encoded in ISO 8601 format, followed by `~` if its `fold` is 1, and by its zone's name in brackets:

    2030-01-02T03:04:05                 naive
    2030-01-02T03:04:05+01:00           fixed offset
    2030-01-02T03:04:05+01:00[CET]      fixed offset with a name
    2030-10-27T02:30:00~[Europe/Paris]  ZoneInfo, without the offset because time zone databases differ
"""

from __future__ import annotations

import datetime
import re
import zoneinfo
from typing import Any

from .shape import MismatchError, Packing, Shape

_TEXT = re.compile(r"([-+:.0-9TZ]+)(~)?(?:\[(.*)\])?", re.DOTALL)
_ZONE_KEY = re.compile(r"[-+\w]+(/[-+\w]+){0,3}", re.ASCII)


class Time(Shape):
    """A `datetime` or a `time`."""

    forms = frozenset({str, datetime.datetime})

    def __init__(self, kind: Any) -> None:
        self._kind = kind
        self.name = kind.__name__
        self.classes = frozenset({kind})

    def pack(self, value: Any, packing: Packing) -> Any:
        if type(value) is not self._kind:
            raise self.mismatch(value)

        zone, name = _split_zone(value.tzinfo)
        text = value.replace(tzinfo=zone).isoformat() + "~" * value.fold
        return text if name is None else f"{text}[{name}]"

    def unpack(self, plain: Any) -> Any:
        if type(plain) is self._kind:  # A MessagePack timestamp.
            return plain
        if type(plain) is not str:
            raise self.mismatch(plain)

        try:
            return self._parse(plain)
        except ValueError, OSError, zoneinfo.ZoneInfoNotFoundError:
            raise MismatchError(f"{plain!r:.100} is not a valid `{self.name}`, or its time zone is unknown") from None

    def _parse(self, text: str) -> Any:
        match = _TEXT.fullmatch(text)
        if match is None:
            raise ValueError(text)
        iso, fold, name = match[1].replace("Z", "+00:00"), match[2], match[3]

        # Newer Python versions parse more formats, so accept only the one that all of them write.
        value = self._kind.fromisoformat(iso)
        if value.isoformat() != iso or (value.tzinfo is not None and value.utcoffset().microseconds):
            raise ValueError(text)

        if name is None:
            zone = value.tzinfo
        elif value.tzinfo is not None:
            zone = datetime.timezone(value.utcoffset(), name)
        elif _ZONE_KEY.fullmatch(name):
            zone = zoneinfo.ZoneInfo(name)
        else:
            raise ValueError(text)
        return value.replace(tzinfo=zone, fold=int(fold is not None))


def _split_zone(zone: datetime.tzinfo | None) -> tuple[datetime.timezone | None, str | None]:
    """Return the fixed offset and the name that represent a time zone."""
    if zone is None:
        return None, None
    if type(zone) is zoneinfo.ZoneInfo and _ZONE_KEY.fullmatch(zone.key or ""):
        return None, zone.key

    offset = zone.utcoffset(None)
    if offset is None or offset.microseconds:
        raise MismatchError(f"the time zone {zone!r} cannot be encoded: use `ZoneInfo`, or an offset in whole seconds")

    fixed = datetime.timezone(offset)
    has_name = type(zone) is datetime.timezone and zone.tzname(None) != fixed.tzname(None)
    return fixed, zone.tzname(None) if has_name else None
