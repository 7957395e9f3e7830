"""Test a state machine or replicated object for bugs that would make replicas diverge.

With pytest, use the `raft_sim` fixture:

    def test_shop(raft_sim):
        raft_sim(Shop, lambda shop, random: shop.reserve(random.choice("ab"), random.randrange(3)))

The fixture runs the class in simulated clusters with crashes, power failures, partitions and snapshots (`simulate`),
and in processes with different hash seeds (`determinism_check`). On failure, it prints the few commands needed to
trigger the problem and a command line that reproduces it.

`replay` runs a new version of your application against the log of a real server.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import importlib
import json
import math
import os
import pathlib
import random
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from . import _native, recover
from ._edge.bridge import Bridge, refuse_in_callback
from ._edge.methods import call_for_effect, refuse_lazy_methods
from ._rewind import rewind
from ._snapshots import take_snapshot
from ._workload import Feed, Generator, Workload, placeholder
from .config import Config
from .errors import ClosedError, Rejected, SchemaError, StoppedError, StoppedWhilePendingError
from .evaluation import Evaluated, EvaluatingStateMachine
from .machine import Command, Request, SnapshotReader, StateMachine, StreamedSnapshot, Wait
from .replicated import Replicated
from .replicated._command import encode_call
from .replicated._cores import MemoryCore
from .replicated._machine import UPGRADE, Machine
from .replicated._values import encode
from .server import Node
from .types import Deadline

__all__ = ["NotDeterministicError", "Report", "advance", "determinism_check", "replay", "simulate"]

_Instance = TypeVar("_Instance", bound=StateMachine | Replicated)

_EXPECTED_FACTORY = "a class, or a function without arguments that returns a StateMachine or a Replicated"


class NotDeterministicError(AssertionError):
    """The same commands produced different results or state in different processes."""


@dataclass(frozen=True)
class Report:
    """The result of a simulation.

    Attributes:
        text: A human-readable report. It describes any difference, with the commands and events that trigger it.
        difference: The kind of difference found, or None. `"replicas"` means that servers diverged after applying the
            same commands. `"snapshot"` means that a server diverged after restoring a snapshot. `"time"` means that the
            same log had a different effect a second later. `"model"` means that the results differ from the model's.
            `"failure"` means that an exception stopped a replica or the invariant was violated. `"evaluation"` means
            that `evaluate` changed the state.
        seed: The seed that reproduces the difference, or 0 if there is none.
    """

    text: str
    difference: str | None
    seed: int

    def __str__(self) -> str:
        return self.text


def simulate(
    create: Callable[[], StateMachine | Replicated],
    commands: Generator,
    *,
    queries: Callable[[random.Random], bytes] | None = None,
    model: Callable[[], StateMachine] | None = None,
    invariant: Callable[[Any], object] | None = None,
    seeds: Iterable[int] = range(100),
) -> Report:
    """Run a state machine in simulated clusters and compare all replicas.

    The simulation stops at the first difference. Each seed takes a few tens of milliseconds.

    Args:
        create: Returns a new, empty state machine or replicated object. This is typically the class itself.
        commands: Called with an object from `create` and a `random.Random`. For a state machine, it returns the bytes
            of a command. For a replicated object, it calls one command, as in
            `lambda shop, random: shop.reserve("a", 2)`, and the call returns None. The object has the simulated group's
            current state, which the generator may read but must not modify. The same state and random numbers must
            always produce the same command. Use a small set of keys and values so that commands interact.
        queries: Generates requests for `StateMachine.query`, whose responses are also compared.
        model: Returns a minimal reference implementation of the state machine to compare results against.
        invariant: Called with the state machine or object after each command. If the state is invalid, it should return
            False or raise an exception, for example with `assert`.
        seeds: The random seeds. Each seed simulates a separate cluster.
    """
    refuse_in_callback("simulate")
    chosen = list(seeds)
    if not chosen:
        raise ValueError("seeds must not be empty")

    interrupts: list[BaseException] = []
    workload = Workload(_Subject(create).instance, commands)

    def require_invariant(instance: Any) -> None:
        if invariant is not None and invariant(instance) is False:
            raise AssertionError("the invariant returned False")

    check = None if invariant is None else require_invariant

    def new_replica() -> _Simulated:
        if workload.error is not None:
            raise workload.error
        subject = _Subject(create)
        feed = Feed(workload, subject.machine, check, is_model=False)
        return _Simulated(_checked(subject, feed, check, shows_state=model is None), interrupts)

    def new_model(model: Callable[[], StateMachine]) -> _Simulated:
        subject = _Subject(model)
        return _Simulated(_checked(subject, Feed(workload, subject.machine, None, is_model=True)), interrupts)

    text = ""
    for first, end in _ranges(chosen):
        text, difference = _native.simulate(
            new_replica,
            workload.next_placeholder,
            None if queries is None else lambda bits: queries(random.Random(bits)),
            None if model is None else functools.partial(new_model, model),
            (first, end),
        )

        if interrupts:
            raise interrupts[0]
        if workload.error is not None:
            raise workload.error
        if difference is not None:
            return Report(workload.explain(text), difference[0], difference[1])
    return Report(text, None, 0)


def _ranges(seeds: Sequence[int]) -> Iterator[tuple[int, int]]:
    """Group the seeds into contiguous half-open ranges."""
    first = seeds[0]
    for seed, following in zip(seeds, [*seeds[1:], None]):
        if following != seed + 1:
            yield first, seed + 1
            first = following if following is not None else 0


class _Simulated(Bridge):
    """A bridge that propagates Ctrl-C instead of treating it as a state machine failure."""

    # The steps of a simulation must not depend on the speed of the machine.
    snapshot_step_seconds = float("inf")

    def __init__(self, machine: StateMachine, interrupts: list[BaseException]) -> None:
        super().__init__(machine)
        self._interrupts = interrupts

    def apply(self, commands: list[Command], has_waits: bool) -> Any:
        done = super().apply(commands, has_waits)
        if self.failure is not None and not isinstance(self.failure, Exception):
            self._interrupts.append(self.failure)
        return done

    def evaluate(self, commands: list[Command]) -> Any:
        try:
            return super().evaluate(commands)
        except KeyboardInterrupt as interrupt:
            self._interrupts.append(interrupt)
            raise


class _Subject:
    """The object under test and its state machine.

    Attributes:
        machine: The state machine that the engine calls.
        instance: The object that `create` returned, which is either the state machine itself or a replicated object.
    """

    def __init__(self, create: Callable[[], Any]) -> None:
        self.instance = create()
        if isinstance(self.instance, Replicated):
            self.machine: StateMachine = self.instance._core.machine
        elif isinstance(self.instance, StateMachine):
            refuse_lazy_methods(self.instance)
            self.machine = self.instance
        else:
            raise TypeError(f"expected {_EXPECTED_FACTORY}, but calling it returned {self.instance!r}")

    def digest(self) -> bytes | None:
        """Return a digest that covers the entire state, if there is one."""
        if isinstance(self.machine, Machine):  # Its own digest does not cover the order of the entries.
            return hashlib.blake2b(self.machine.store.view().snapshot(), digest_size=32).digest()
        return self.machine.digest()

    def state(self) -> bytes:
        """Return the digest of the state, or a hash of its snapshot."""
        digest = self.digest()
        if digest is not None:
            return digest
        return hashlib.blake2b(b"".join(take_snapshot(self.machine.snapshot))).digest()


class _Checked(StateMachine):
    """Wraps a state machine and checks the invariant after each command.

    With `shows_state`, a prefix of the state's digest is appended to each result. This detects divergence immediately,
    instead of only once it affects a result. In a simulation, the commands pass through `feed`.
    """

    def __init__(
        self,
        subject: _Subject,
        feed: Feed | None = None,
        invariant: Callable[[Any], None] | None = None,
        shows_state: bool = False,
    ) -> None:
        self._subject = subject
        self._feed = feed
        self._shows_state = shows_state
        self._invariant = invariant
        if isinstance(subject.machine, Machine):
            subject.machine.failures.is_enabled = False  # An exception in a command is an ordinary outcome.
            subject.machine._scopes.has_own_clock = False

    def apply(self, commands: Sequence[Command]) -> Iterable[bytes | Rejected | None]:
        try:
            yield from self._apply(commands)
        except Exception:
            if self._feed is not None:
                self._feed.trace.has_failed = True
            raise

    def _apply(self, commands: Sequence[Command]) -> Iterator[bytes | Rejected | None]:
        for result in (self._feed or self._subject.machine).apply(commands):
            if self._invariant is not None:
                self._invariant(self._subject.instance)
            digest = self._subject.digest() if self._shows_state else None
            if digest is None:
                yield result
            elif isinstance(result, Rejected):
                yield Rejected(f"{result.reason} (state {digest.hex()[:8]})", result.rejection_code)
            else:
                yield (result or b"") + b" (state %s)" % digest.hex()[:8].encode()

    def deadline(self) -> Deadline | None:
        return self._subject.machine.deadline()

    def version(self) -> int:
        return self._subject.machine.version()

    def oldest_version(self) -> int:
        return self._subject.machine.oldest_version()

    def set_group_version(self, version: int) -> None:
        call_for_effect(self._subject.machine, "set_group_version", version)

    def upgrade(self, to: int, revision: int) -> None:
        call_for_effect(self._subject.machine, "upgrade", to, revision)

    def query(self, request: Request) -> bytes | Wait:
        return self._subject.machine.query(request)

    def snapshot(self) -> StreamedSnapshot:
        return StreamedSnapshot(take_snapshot(self._subject.machine.snapshot))

    def restore(self, reader: SnapshotReader) -> None:
        call_for_effect(self._subject.machine, "restore", reader)

    def digest(self) -> bytes | None:
        return self._subject.digest()


class _CheckedEvaluating(_Checked, EvaluatingStateMachine):
    def evaluate(self, commands: Sequence[Command]) -> Iterable[Evaluated | Rejected]:
        assert isinstance(self._subject.machine, EvaluatingStateMachine)
        return (self._feed or self._subject.machine).evaluate(commands)


def _checked(
    subject: _Subject, feed: Feed, invariant: Callable[[Any], None] | None = None, shows_state: bool = False
) -> _Checked:
    evaluates = isinstance(subject.machine, EvaluatingStateMachine)
    return (_CheckedEvaluating if evaluates else _Checked)(subject, feed, invariant, shows_state)


def advance(instance: Replicated, seconds: float) -> None:
    """Move the clock of an in-memory object forward, and fire the timers that become due, each at its own time.

        shop = Shop()
        shop.remind_tomorrow("ann")
        raft_engine.testing.advance(shop, 86400)

    This affects the object's `now` and `wall_time`, but not `time.time()`. Its locks and claims stay held.
    """
    if not isinstance(instance._core, MemoryCore):
        raise TypeError(f"only an in-memory object, such as {type(instance).__name__}(), has a clock of its own")
    if not 0 <= seconds < math.inf:
        raise ValueError(f"seconds must be finite and at least 0, not {seconds}")
    instance._core.scopes.refuse_wait("advance")
    instance._core.advance(seconds)


def replay(
    directory: str | os.PathLike[str], create: Callable[[], _Instance], *, before: int | None = None
) -> _Instance:
    """Replay the log of a real server, and return the state machine or object in its final state.

    Use this before an upgrade to check that a new version of your application can read the existing data. The directory
    is copied first and is never modified. Its server must not be running, so use a copy taken from a closed server.
    Uncommitted entries are applied as well. If the application's version is higher than the group's, the state is then
    upgraded, which runs any pending migrations.

    With `before`, a revision from `raftctl log`, the replay ends before that command and any that share its log entry,
    and no further timers fire. This raises `RecoveryError` if the directory's history does not have that revision.

    Any exception that stops the state machine propagates to the caller. If the application does not reproduce a digest
    that a consistency check recorded after the last snapshot, this function raises `StoppedError`. It raises
    `SchemaError` if `raft_engine.open` would refuse a replicated object's class, or if its migration fails.
    """
    refuse_in_callback("replay")
    subject = _Subject(create)
    _replay(directory, subject.machine, subject, before)
    instance: _Instance = subject.instance
    return instance


def _replay(
    directory: str | os.PathLike[str], machine: StateMachine, subject: _Subject, before: int | None = None
) -> None:
    """Replay a directory through `machine`, which is the state machine of `subject` or a wrapper around it."""
    with tempfile.TemporaryDirectory(prefix="raft-replay-") as scratch:
        copy = pathlib.Path(scratch, "data")
        shutil.copytree(directory, copy)

        found = recover.inspect(copy)
        if len(found.groups) != 1:
            raise ValueError(f"{copy} has {len(found.groups)} groups: only directories with one group can be replayed")

        [group] = found.groups
        if before is not None:
            rewind(copy, group.group, before, os.fspath(directory))
        elif group.voters != (found.server,) or found.refused is not None:
            last = (group.last_term, group.last_index)
            recover.recover(copy, cluster=found.cluster, server=found.server, group=group.group, last=last)

        # The upgrades are performed below, because the engine would wait for any learners to support them.
        # Warnings about the other members and paused timers do not apply to this copy.
        settings: dict[str, int | str] = {"version_limit": 0, "log_level": "error"}
        config = Config(found.cluster, found.server, copy, listen="127.0.0.1:0", settings=settings, group=group.group)
        try:
            node = Node(machine, config)
        except StoppedError as error:
            failure = error.__cause__ or error
            raise failure from failure.__cause__
        with node:
            with contextlib.suppress(ClosedError, StoppedWhilePendingError):
                revision = node.read_barrier()
            status = node.status()

    if status.stopped is not None:
        raise node.failure or StoppedError(status.stopped)

    if isinstance(subject.instance, Replicated):
        return _upgrade_object(subject.instance, status.version)
    for step, to in enumerate(range(status.version + 1, machine.version() + 1), 1):
        call_for_effect(machine, "set_group_version", to)
        call_for_effect(machine, "upgrade", to, revision + step)


def _upgrade_object(instance: Replicated, group_version: int) -> None:
    """Run the migrations of an object that has the state of a real group."""
    machine, release = instance._core.machine, instance._core.release
    view = machine.store.view()
    if (refusal := release.fit(view).refusal) is not None:
        raise SchemaError(refusal)

    revision, log_time, wall_time = view.stamp
    call = encode_call(UPGRADE, 1, encode([release.version]), [])
    command = Command(revision + 1, 0, log_time, call, wall_time, version=group_version)
    [outcome] = machine.run([command], lambda _, error: error)
    if isinstance(outcome, BaseException):
        raise SchemaError(f"a migration has failed: {outcome}") from outcome.__cause__
    machine.store.apply(outcome.effect, (revision + 1, log_time, wall_time), False)


def determinism_check(
    create: Callable[[], StateMachine | Replicated],
    log: str | os.PathLike[str] | Iterable[bytes],
    *,
    hash_seeds: Iterable[int] = (1, 2, 3),
) -> None:
    """Apply the same commands in several processes, and compare all results and the final state.

    Each process uses a different hash seed, which changes string hashes and set iteration order. A replicated object
    always passes, because only one server runs each of its commands.

    Args:
        create: See `simulate`. It must be defined at module level, because the other processes import it.
        log: The data directory of a server that is not running, or a sequence of encoded commands. Only the commands
            after a directory's last snapshot are applied.
        hash_seeds: The hash seeds to test, with one process per seed.

    Raises:
        NotDeterministicError: The processes disagree. The message identifies the first command whose result differs.
        ValueError: There are no commands to apply.
    """
    if isinstance(create(), Replicated):
        return

    module, name = getattr(create, "__module__", ""), getattr(create, "__qualname__", "<locals>")
    if "<" in name or module == "__main__":
        raise TypeError(f"other processes cannot import {create!r}: define it at module level")

    is_directory = isinstance(log, (str, os.PathLike))
    commands = [] if is_directory else [command.hex() for command in log]  # type: ignore[union-attr]
    job = json.dumps([module, name, os.path.abspath(log) if is_directory else None, commands])  # type: ignore[arg-type]

    first: list[str] | None = None
    for seed in hash_seeds:
        path = os.pathsep.join(part or os.getcwd() for part in sys.path)
        done = subprocess.run(
            [sys.executable, "-c", "from raft_engine import testing; testing._work()"],
            input=job,
            env={**os.environ, "PYTHONHASHSEED": str(seed), "PYTHONPATH": path},
            stdout=subprocess.PIPE,
            check=False,
            text=True,
        )
        if done.returncode:
            raise RuntimeError(f"{name} failed in a subprocess: see its output")

        ends = json.loads(done.stdout.splitlines()[-1])
        if len(ends) == 1:
            raise ValueError("the log has no commands to check after its last snapshot")

        if first is None:
            first = ends
        elif first != ends:
            differing = next(place for place, pair in enumerate(zip(first, ends)) if pair[0] != pair[1])
            what = "the final state" if differing == len(ends) - 1 else f"the result of command {differing + 1}"
            raise NotDeterministicError(
                f"{name}: {what} varies by process: {_short(first[differing])} versus {_short(ends[differing])}. "
                "Check for a dependency on set order, hash(), id(), a clock, random numbers or files"
            )


def _sample_log(create: Callable[[], Any], commands: Generator, count: int) -> list[bytes]:
    """Generate commands for `determinism_check`. There are none if only the effects have to be deterministic."""
    machine = _Subject(create).machine
    if isinstance(machine, EvaluatingStateMachine):
        return []
    if machine.version() > 0:
        machine.set_group_version(machine.version())

    workload, log = Workload(machine, commands), list[bytes]()
    for bits in range(count):
        log.append(workload.generate(machine, placeholder(bits)))
        list(machine.apply([_numbered(len(log), log[-1], machine.version())]))
    return log


def _numbered(number: int, data: bytes, version: int) -> Command:
    """Return a command of a log that no server has recorded."""
    passed = number * 1_000_000
    return Command(number, 1, passed, data, 1_900_000_000 * 10**9 + passed, version=version)


def _short(text: str) -> str:
    return text if len(text) <= 60 else f"{text[:60]}..."


def _work() -> None:
    """Entry point of a `determinism_check` subprocess. Prints each command's result and the final state."""
    module, name, directory, commands = json.load(sys.stdin)
    create: Any = functools.reduce(getattr, name.split("."), importlib.import_module(module))
    subject = _Subject(create)
    evaluates = isinstance(subject.machine, EvaluatingStateMachine)
    if evaluates and directory is None:
        raise TypeError("only the effects of this state machine have to be deterministic: pass a data directory")
    machine = (_EffectRecorder if evaluates else _ResultRecorder)(subject)

    if directory is None:
        if machine.version() > 0:
            machine.set_group_version(machine.version())
        for number, command in enumerate(commands, 1):
            list(machine.apply([_numbered(number, bytes.fromhex(command), machine.version())]))
    else:
        _replay(directory, machine, subject)

    print(json.dumps([*machine.results, subject.state().hex()]))


class _ResultRecorder(_Checked):
    """Records every command's result."""

    def __init__(self, subject: _Subject) -> None:
        super().__init__(subject)
        self.results: list[str] = []

    def apply(self, commands: Sequence[Command]) -> Iterable[bytes | Rejected | None]:
        for result in super().apply(commands):
            self.results.append(repr(result))
            yield result

    def digest(self) -> bytes | None:
        return None  # The processes are compared with each other, not with the digests in the log.


class _EffectRecorder(_ResultRecorder, _CheckedEvaluating):
    """A `_ResultRecorder` that can be a member of a group that evaluates."""
