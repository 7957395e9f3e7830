"""The commands of a simulation, which the application's generator chooses by looking at the state.

The engine asks for all commands of a seed before any state machine exists, so it receives *placeholders* that contain
only its random bits. The generator replaces each one just before the command runs:

- A deterministic state machine has the same state in every replay, so the first command for a placeholder is final.
  The engine's first replay applies one command at a time, to find out where the ticks go.
- A state machine that evaluates may issue other IDs in every replay, so each leader generates its own commands.
"""

from __future__ import annotations

import collections
import contextlib
import random
import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

import msgspec

from .errors import Rejected
from .evaluation import Evaluated, EvaluatingStateMachine
from .machine import Command, Request, StateMachine, Wait
from .replicated import Replicated
from .replicated._command import Version, decode_call
from .replicated._cores import MemoryCore
from .replicated._machine import Machine
from .replicated._steps import Steps
from .types import Freshness

Generator = Callable[[Any, random.Random], object]
"""Generates a random command, either by returning its bytes or by calling a command of a replicated object."""

# The engine repeats the replay of a seed a second later. It cannot get through this many commands in that time.
_MAX_REMEMBERED = 200_000
_MAX_PRINTED = 200

_LISTED = re.compile(r'^(  command \d+ is )"(#[0-9a-f]{16})"$', re.MULTILINE)


def placeholder(bits: int) -> bytes:
    """Return what stands for the command with these random bits."""
    return b"#%016x" % bits


class _Entered(BaseException):
    """Ends a generator that begins a block for a lock or a claim, whose holder then never renews or releases it."""


@dataclass
class Trace:
    """What a report needs to know about one state machine.

    Attributes:
        generated: The commands that it has evaluated, by placeholder.
        has_failed: Whether it has raised an exception or violated the invariant.
    """

    generated: dict[bytes, bytes] = field(default_factory=dict)
    has_failed: bool = False


class Workload:
    """The commands of one call of `simulate`.

    Attributes:
        error: The first exception of the generator, which ends the simulation.
    """

    def __init__(self, sample: StateMachine | Replicated, generator: Generator) -> None:
        """`sample` is a new instance of the class under test, which the workload may modify."""
        self.error: BaseException | None = None
        self.recorder = sample._begin(Recorder) if isinstance(sample, Replicated) else None
        self._generator = generator
        self._latest: collections.OrderedDict[bytes, bytes] = collections.OrderedDict()
        self._leaders: list[Trace] = []

    def next_placeholder(self, bits: int) -> bytes:
        """Answer the engine's request for a command, which means that it has moved on to another seed."""
        self._leaders.clear()
        return placeholder(bits)

    def generate(self, instance: object, key: bytes) -> bytes:
        """Return the command for a placeholder, given the state of `instance`."""
        bits = int(key[1:], 16)
        data = self._call(instance, bits)
        if self._call(instance, bits) != data:
            raise ValueError(
                "the command generator must produce the same command from the same state and random numbers, but did "
                f"not for {bits:#x}: use only its two arguments"
            )

        self._latest[key] = data
        if len(self._latest) > _MAX_REMEMBERED:
            self._latest.popitem(last=False)
        return data

    def _call(self, instance: object, bits: int) -> bytes:
        called = [] if self.recorder is None else self.recorder.called
        called.clear()
        returned = None
        with contextlib.suppress(_Entered):
            returned = self._generator(instance, random.Random(bits))
        if len(called) == 1:
            return called[0]
        if called or not isinstance(returned, (bytes, bytearray)):
            raise TypeError(
                f"the command generator must return bytes or call one command, but it returned {returned!r}"
            )
        return bytes(returned)

    def latest(self, key: bytes) -> bytes | None:
        """Return the command that was last generated for a placeholder."""
        return self._latest.get(key)

    def add_leader(self, leader: Trace) -> None:
        """Keep the commands of a leader for the report."""
        self._leaders.append(leader)

    def explain(self, report: str) -> str:
        """Replace the placeholders in a report with the commands of the replay that it describes."""
        keys = [match[2].encode() for match in _LISTED.finditer(report)]

        # The engine reports the last replay that failed. If no invariant has failed, the listed commands identify it.
        leaders = [leader for leader in self._leaders if leader.has_failed][-1:] or [
            leader for leader in reversed(self._leaders) if list(leader.generated)[: len(keys)] == keys
        ]
        commands = min((leader.generated for leader in leaders), key=len, default=self._latest)
        return _LISTED.sub(lambda match: match[1] + self._describe(commands.get(match[2].encode())), report)

    def _describe(self, data: bytes | None) -> str:
        if data is None:
            return "not reached"
        text = (self.recorder and _describe_call(data)) or _quote(data)
        return text if len(text) <= _MAX_PRINTED else f"{text[:_MAX_PRINTED]}... ({len(data)} bytes)"


class Feed:
    """Passes commands to one state machine, in place of their placeholders."""

    def __init__(
        self, workload: Workload, machine: StateMachine, invariant: Callable[[Any], None] | None, is_model: bool
    ) -> None:
        self.trace = Trace()
        self._workload = workload
        self._machine = machine
        self._invariant = invariant
        self._is_model = is_model

    def apply(self, commands: Sequence[Command]) -> Iterable[bytes | Rejected | None]:
        """Apply commands, ticks or effects."""
        return self._machine.apply([self._resolve(command, is_new=False) for command in commands])

    def evaluate(self, commands: Sequence[Command]) -> Iterable[Evaluated | Rejected]:
        """Evaluate a tick, or new commands. A model receives those of the last leader instead."""
        assert isinstance(self._machine, EvaluatingStateMachine)
        if self._workload.recorder is None or self._is_model or commands[0].is_tick:
            return self._machine.evaluate([self._resolve(command, is_new=not self._is_model) for command in commands])
        return self._evaluate_object(self._workload.recorder, commands)

    def _resolve(self, command: Command, is_new: bool) -> Command:
        if command.is_tick or command.is_effect:
            return command

        data = None if is_new else self._workload.latest(command.data)
        if data is None:
            try:
                data = self._workload.generate(self._machine, command.data)
            except BaseException as error:
                self._workload.error = self._workload.error or error
                raise
        return self._note(command, data) if is_new else _with_data(command, data)

    def _evaluate_object(self, recorder: Recorder, commands: Sequence[Command]) -> list[Evaluated | Rejected]:
        """Run a batch on a copy of the object, so that the generator sees the effects of the commands before it."""
        assert isinstance(self._machine, Machine)
        copy, outcomes = recorder.machine, list[Evaluated | Rejected]()
        copy.store.replace(self._machine.store.view(), False)

        for command in commands:
            try:
                data = self._workload.generate(recorder.release.owner, command.data)
            except BaseException as error:
                # If this batch has violated the invariant, that is the failure to report, once the batch is applied.
                if not isinstance(error, Exception) or self._holds_for(recorder.release.owner):
                    self._workload.error = self._workload.error or error
                break

            [outcome] = copy.evaluate([self._note(command, data)])
            if isinstance(outcome, Evaluated) and outcome.effect:  # A command that raised an exception has none.
                copy.store.apply(outcome.effect, command._stamp, False)
            outcomes.append(outcome)

        return outcomes + [Rejected("the command generator failed")] * (len(commands) - len(outcomes))

    def _note(self, command: Command, data: bytes) -> Command:
        if not self.trace.generated:
            self._workload.add_leader(self.trace)
        self.trace.generated[command.data] = data
        return _with_data(command, data)

    def _holds_for(self, instance: object) -> bool:
        try:
            if self._invariant is not None:
                self._invariant(instance)
        except Exception:
            return False
        return True


class Recorder(MemoryCore):
    """The `Core` of the object that a generator receives. It answers queries, but only records commands."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.called: list[bytes] = []
        self.machine.failures.is_enabled = False  # An exception in a command is an ordinary outcome.

    def _propose(self, data: bytes, timeout: float | None) -> bytes:
        self.called.append(data)
        return b""

    async def _call_when_ready(self, steps: Steps, version: Version, data: bytes, *timing: Any) -> None:
        self.called.append(data)
        if "." in version.name:
            raise _Entered

    def new_lease(self, ttl: float) -> tuple[int, float]:
        return self.machine.store.view().stamp[0] + 1, ttl

    def _query(self, data: bytes, waits: bool, level: Freshness, timeout: float | None) -> bytes:
        answer = self.machine.query(Request(data))
        if isinstance(answer, Wait):
            raise RuntimeError("a command generator cannot wait, because the state does not change while it runs")
        return answer

    def result(self, version: Version, encoded: bytes) -> Any:
        is_query = version.number == 0
        return super().result(version, encoded) if is_query else None


def _with_data(command: Command, data: bytes) -> Command:
    return Command(
        command.revision,
        command.term,
        command.log_time,
        data,
        command.wall_time,
        command.client,
        False,
        command.version,
    )


def _describe_call(data: bytes) -> str | None:
    """Format a command of a replicated object as a call, unless the generator has returned other bytes."""
    try:
        call = decode_call(data)
        values = msgspec.msgpack.decode(call.values, type=list[Any])
    except Rejected, msgspec.MsgspecError:
        return None
    if call.names is None:
        return None
    return f"{call.name}({', '.join(f'{name}={value!r}' for name, value in zip(call.names, values))})"


def _quote(data: bytes) -> str:
    """Format bytes as the engine's reports do."""
    escaped = data.decode("latin-1").encode("unicode_escape").decode()
    return '"' + escaped.replace('"', '\\"') + '"'
