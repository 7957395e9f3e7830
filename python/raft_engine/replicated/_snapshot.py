"""The snapshot format of replicated objects, which docs/developing/python.md describes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import BinaryIO, NamedTuple

import msgspec

_FORMAT = b"raftobj2"
_RC_1_FORMAT = b"raftobj1"  # Its header ends after the times.
_HEADER_NAME = ""
_DECLARED_NAME = ".declared"
_EARLIER_NAME = ".earlier"

_part = msgspec.msgpack.Decoder(tuple[str, msgspec.Raw])


class Header(NamedTuple):
    """The state that does not belong to a field.

    Attributes:
        log_time, wall_time: The time of the last command that succeeded.
        chain: The input of the running digest, or None if the state comes from 1.0.0-rc.1, which did not have one.
        timer_failures: The number of timers that have failed.
    """

    log_time: int
    wall_time: int
    chain: bytes | None = None
    timer_failures: int = 0


def write(
    header: Header, declared: Iterable[str], earlier: list[list[str]], fields: Mapping[str, Iterable[bytes]]
) -> Iterator[bytes]:
    """Yield the chunks of a snapshot.

    `declared` names the fields that the class declares, `earlier` has the same list for earlier releases, and `fields`
    contains the encoded parts of each field.
    """
    yield _FORMAT + _framed(_HEADER_NAME, msgspec.msgpack.encode(header))
    yield _framed(_DECLARED_NAME, msgspec.msgpack.encode(sorted(declared)))
    if earlier:
        yield _framed(_EARLIER_NAME, msgspec.msgpack.encode(earlier))
    for name in sorted(fields):
        for items in fields[name]:
            yield _framed(name, items)


def read(reader: BinaryIO) -> tuple[Header, list[str], list[list[str]], dict[str, list[bytes]]]:
    """Return the arguments from which `write` created a snapshot."""
    if reader.read(len(_FORMAT)) not in (_FORMAT, _RC_1_FORMAT):
        raise ValueError(
            "unknown snapshot format: it was not written by a replicated object, or by a raft_engine release that this "
            "one does not support. Start the server with the release that wrote it"
        )

    fields: dict[str, list[bytes]] = {}
    while length := reader.read(4):
        name, items = _part.decode(reader.read(int.from_bytes(length, "little")))
        fields.setdefault(name, []).append(bytes(items))

    [header] = fields.pop(_HEADER_NAME)
    parts = fields.pop(_DECLARED_NAME, ())
    declared = [name for part in parts for name in msgspec.msgpack.decode(part, type=list[str])]
    parts = fields.pop(_EARLIER_NAME, ())
    earlier = [names for part in parts for names in msgspec.msgpack.decode(part, type=list[list[str]])]
    return msgspec.msgpack.decode(header, type=Header), declared, earlier, fields


def _framed(name: str, items: bytes) -> bytes:
    part = msgspec.msgpack.encode((name, msgspec.Raw(items)))
    return len(part).to_bytes(4, "little") + part
