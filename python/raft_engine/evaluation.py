"""State machines that run each command once, on the leader, and replicate its effect."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from .errors import Rejected
from .machine import Command, StateMachine

__all__ = ["EVALUATION_FAILED", "Evaluated", "EvaluatingStateMachine"]

EVALUATION_FAILED = -(2**31)
"""The `rejection_code` of a command on which `EvaluatingStateMachine.evaluate` has failed."""


class Evaluated(NamedTuple):
    """The outcome of running a command.

    Attributes:
        effect: What every replica receives in `apply`, up to 256 MiB. An empty effect does not reach `apply`.
        result: What the proposer receives.
    """

    effect: bytes = b""
    result: bytes = b""


class EvaluatingStateMachine(StateMachine):
    """A state machine whose commands run only on the leader. Override `evaluate`, and apply its effects.

        class Tickets(raft_engine.EvaluatingStateMachine):
            def __init__(self):
                self.issued = []

            def evaluate(self, commands):
                for command in commands:
                    ticket = uuid.uuid4().hex.encode()
                    yield raft_engine.Evaluated(effect=ticket, result=ticket)

            def apply_command(self, command):
                self.issued.append(command.data)

    Every replica, including the leader, receives the effects in `apply`, as commands with `is_effect` set. Its results
    are ignored. Only `apply` has to be deterministic.

    A group switches to evaluation once all of its members have such a state machine, and never switches back. Commands
    from before the switch reach `apply` as they were proposed.
    """

    def evaluate(self, commands: Sequence[Command]) -> Iterable[Evaluated | Rejected]:
        """Run a batch of commands, and produce an `Evaluated` or a `Rejected` for each, in order.

        This method may use clocks and random numbers, and may change in any release. Each command must see the writes
        of the earlier ones, and the state must be unchanged afterward, even after an exception. A transaction that is
        always rolled back does both. A command may be evaluated more than once, so it must not have external side
        effects. It takes effect at most once.

        A tick is alone in its batch, and may have any number of effects. They get consecutive revisions.

        If this method raises an exception, the command that causes it is rejected with the code `EVALUATION_FAILED`.
        The other commands are evaluated again, and the group keeps running.
        """
        raise NotImplementedError(f"{type(self).__qualname__} must override `evaluate`")
