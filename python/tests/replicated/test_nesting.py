"""Values nested deeply enough to risk a Python stack overflow are rejected, at the same depth on every server."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Optional

import msgspec
import pytest
from raft_engine import Json, Rejected, Replicated, command
from raft_engine.replicated._values import MAX_NESTING, encode
from raft_engine.replicated._values.nesting import is_shallow

from .roundtrip import propose


@dataclass(frozen=True)
class Link:
    before: Optional[Link] = None


class Notes(Replicated):
    latest: Optional[Link] = None
    count: int = 0

    @command
    def note(self, value: Json) -> Json:
        self.count += 1
        return value

    @command
    def push(self) -> None:
        self.latest = Link(self.latest)

    @command
    def wrap(self, depth: int) -> Json:
        return nested(depth)


def nested(depth: int) -> Any:
    value: Any = 0
    for _ in range(depth):
        value = [value]
    return value


def test_the_argument_nesting_limit_is_independent_of_stack_depth():
    notes = Notes()

    def deeper(calls: int, value: Any) -> Any:
        return deeper(calls - 1, value) if calls else notes.note(value)

    for calls in (0, 400):
        assert deeper(calls, nested(MAX_NESTING - 1)) == nested(MAX_NESTING - 1)
        for depth in (MAX_NESTING, 500, 950, 20_000):
            with pytest.raises(Rejected, match="nested more than"):
                deeper(calls, nested(depth))
    assert notes.count == 2


def test_bytes_in_the_log_are_rejected_at_the_same_depth():
    notes = Notes()
    for depth in (MAX_NESTING, 500, 950, 20_000):
        arguments = b"\x91" * (depth + 1) + b"\x00"
        with pytest.raises(Rejected):
            propose(notes, encode(("note", 1, msgspec.Raw(arguments))))
    propose(notes, encode(("note", 1, msgspec.Raw(b"\x91" * MAX_NESTING + b"\x00"))))


def test_deeply_nested_results_and_state_are_rejected():
    notes = Notes()
    notes.wrap(MAX_NESTING)
    with pytest.raises(Rejected, match="the result of wrap"):
        notes.wrap(MAX_NESTING + 1)
    with pytest.raises(Rejected, match="latest: values are nested"):
        for _ in range(MAX_NESTING + 1):
            notes.push()
    state = notes.latest
    with pytest.raises(Rejected):
        notes.push()
    assert notes.latest == state


def test_the_depth_of_every_kind_of_value_is_known():
    leaves = [None, True, 0, -1, 200, -200, 70_000, -70_000, 1 << 40, -(1 << 40), 0.5, "a", "b" * 40, "c" * 300]
    leaves += ["d" * 70_000, b"", b"e" * 300, b"f" * 70_000, msgspec.msgpack.Ext(5, b"1234"), {}, {"key": 1}]
    for depth in (MAX_NESTING, MAX_NESTING + 1):
        value: Any = [0]
        for level in range(depth - 2):
            leaf = leaves[level % len(leaves)]
            value = {"leaf": leaf, "value": value} if level % 3 == 0 else [leaf, value]
        for padding in (0, 20, 70_000):
            assert is_shallow(memoryview(encode([0] * padding + [value]))) == (depth == MAX_NESTING)
