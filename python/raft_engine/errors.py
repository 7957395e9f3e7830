"""The exceptions raised by raft_engine. An exception's class indicates what happened to the request.

    RaftError
     +-- ConfigError                     an argument or setting is invalid
     +-- OpenError                       the server failed to open
     |    +-- DirectoryLockedError
     +-- StartError                      the group failed to start
     +-- RecoveryError                   an offline recovery was rejected
     +-- InCallbackError                 a blocking call was made from a callback
     +-- ForkedError                     the server belongs to the parent process
     +-- NotInCommandError               replicated state was changed outside a command
     +-- LockTimeoutError                a lock was not acquired in time
     +-- LockLostError                   a lock was lost before its block ended
     +-- RequestError
          +-- NotAppliedError            the request was not applied and never will be
          |    +-- AuthError
          |    +-- BootstrappingError
          |    +-- BusyError
          |    +-- ClosedError
          |    |    +-- DeletedError
          |    |    +-- StoppedError
          |    +-- CompactedError
          |    +-- ConditionError
          |    +-- AbortedError
          |    +-- DiskFullError
          |    +-- DiskStalledError
          |    +-- LockHeldError
          |    +-- InvalidRequestError
          |    +-- LeaseEndedError
          |    +-- NotLeaderError
          |    +-- OverloadedError
          |    +-- QuotaError
          |    +-- RemovedError
          |    +-- RequestCancelledError
          |    +-- StateMachineError
          |    +-- TooLargeError
          |    +-- TransferringError
          |    +-- UnavailableError
          |    +-- UnreachableError
          |    +-- VersionTooLowError
          +-- UnknownOutcomeError        the request may have been applied, or may be applied later
          |    +-- ClosedWhilePendingError
          |    +-- ConnectionLostError
          |    +-- LeadershipLostError
          |    +-- RequestTimeoutError
          |    +-- SessionExpiredError
          |    +-- StoppedWhilePendingError
          +-- ApplicationError           a command or query of a replicated object raised an exception
          +-- Rejected                   the state machine rejected the command
          |    +-- StaleTokenError       the token's lock or claim was lost; also a LockLostError
          |    +-- SchemaError           a release of a replicated object does not fit a call or the data
          +-- ReplyForgottenError        the command was already applied, but its result is lost
          +-- ResultTooLargeError        the command was applied, but its result is too large
          +-- UnreadableResultError      the command was applied, but this release cannot represent its result

Each class has a `retriable` attribute that indicates whether retrying the same request makes sense.
"""

from __future__ import annotations

from typing import ClassVar

__all__ = [
    "ApplicationError",
    "AuthError",
    "BootstrappingError",
    "BusyError",
    "ClosedError",
    "ClosedWhilePendingError",
    "CompactedError",
    "ConditionError",
    "ConfigError",
    "ConnectionLostError",
    "AbortedError",
    "DeletedError",
    "DirectoryLockedError",
    "DiskFullError",
    "DiskStalledError",
    "ForkedError",
    "LockHeldError",
    "InCallbackError",
    "InvalidRequestError",
    "LeadershipLostError",
    "LeaseEndedError",
    "LockLostError",
    "LockTimeoutError",
    "NotAppliedError",
    "NotInCommandError",
    "NotLeaderError",
    "OpenError",
    "OverloadedError",
    "QuotaError",
    "RaftError",
    "RecoveryError",
    "Rejected",
    "RemovedError",
    "ReplyForgottenError",
    "RequestCancelledError",
    "RequestError",
    "RequestTimeoutError",
    "ResultTooLargeError",
    "SchemaError",
    "SessionExpiredError",
    "StaleTokenError",
    "StartError",
    "StateMachineError",
    "StoppedError",
    "StoppedWhilePendingError",
    "TooLargeError",
    "TransferringError",
    "UnavailableError",
    "UnknownOutcomeError",
    "UnreachableError",
    "UnreadableResultError",
    "VersionTooLowError",
]


class RaftError(Exception):
    """Base class for all exceptions defined by this package.

    `retriable` is true if the request is safe to retry and may succeed without intervention, either later on this
    server or on the leader.
    """

    retriable: ClassVar[bool] = False


class ConfigError(RaftError, ValueError):
    """An argument or setting is unknown, has an invalid value, or conflicts with another."""


class OpenError(RaftError):
    """The server cannot use its data directory, log or address. The message explains how to fix the problem."""


class DirectoryLockedError(OpenError):
    """Another server, in this process or in another one, has the data directory open."""

    retriable = True


class StartError(RaftError):
    """The group is already running, is incompatible with its data directory, or has state ahead of the log."""


class RecoveryError(RaftError):
    """A data directory cannot be inspected, or a group in it cannot be recovered. The message explains why."""


class InCallbackError(RaftError, RuntimeError):
    """A callback made a blocking call, which would deadlock waiting for the callback itself."""


class ForkedError(RaftError, RuntimeError):
    """The process forked after the server was opened. The server can be used only in the parent."""


class NotInCommandError(RaftError, RuntimeError):
    """Code outside a command modified replicated state or used a feature that is available only in commands."""


class LockTimeoutError(RaftError, TimeoutError):
    """The timeout expired while another holder had the lock."""

    retriable = True


class LockLostError(RaftError):
    """The lock or claim was lost during its `with` block, so another holder may have acquired it."""


class RequestError(RaftError):
    """A request failed. The subclass indicates whether it was applied."""


class NotAppliedError(RequestError):
    """The request was not applied and never will be."""


class NotLeaderError(NotAppliedError):
    """This server is not the leader and did not get a response from the leader.

    Either no leader is known, the connection to the leader was lost, or the `forwarding` setting is off. The `leader`
    attribute is the leader's ID, or None if it is unknown.
    """

    retriable = True

    leader: int | None

    def __init__(self, leader: int | None = None) -> None:
        if leader is None:
            super().__init__("this server is not the leader, and no leader is known")
        else:
            super().__init__(f"this server is not the leader; server {leader} is")
        self.leader = leader

    def __reduce__(self) -> tuple[type[NotLeaderError], tuple[int | None]]:
        return type(self), (self.leader,)


class RemovedError(NotAppliedError):
    """This server was removed from the group. Use another server."""


class OverloadedError(NotAppliedError):
    """Too many requests are pending, or too many for this one to finish in time. Retry once some have completed."""

    retriable = True


class TooLargeError(NotAppliedError):
    """A proposal exceeds `max_entry_bytes`, or a batch exceeds `queue_bytes`."""


class DiskFullError(NotAppliedError):
    """The log cannot grow on the leader or this server. The disk is full, unless a warning reports another cause."""

    retriable = True


class DiskStalledError(NotAppliedError):
    """This server's disk is not responding. Use another server or try again later."""

    retriable = True


class ClosedError(NotAppliedError):
    """The server or the client is closed."""


class StoppedError(ClosedError):
    """The group or server has stopped, either on request or after a failure.

    Check its status, or this exception's `__cause__`, for the reason.
    """


class DeletedError(ClosedError):
    """The group has been deleted. Its ID cannot be reused on any server."""


class BusyError(NotAppliedError):
    """Another request of this kind is in progress, or there is nothing to do."""

    retriable = True


class BootstrappingError(NotAppliedError):
    """The initial members have not all connected to each other yet, or the group has not added this server yet."""

    retriable = True


class TransferringError(NotAppliedError):
    """A leadership transfer is in progress. The next leader will accept proposals shortly."""

    retriable = True


class UnreachableError(NotAppliedError):
    """An `Operator` could not connect to any server in the cluster. The message explains why."""

    retriable = True


class InvalidRequestError(NotAppliedError):
    """The group cannot perform this request. The message explains why and what to do instead."""


class VersionTooLowError(NotAppliedError):
    """The group's version is lower than the command's `min_version`. A retry may succeed after an upgrade."""

    retriable = True


class AbortedError(NotAppliedError):
    """An operation was aborted because it did not finish in time, or a waiting query had no answer.

    The request was not applied. The message describes what it was waiting for.
    """

    retriable = True


class RequestCancelledError(NotAppliedError):
    """The operation was canceled by `cancel_change` or `cancel_transfer` and has no effect."""


class StateMachineError(NotAppliedError):
    """`StateMachine.query`, `validate` or `snapshot` raised an exception. The message describes it."""


class ConditionError(NotAppliedError):
    """A transaction condition does not hold. The `op` attribute is its zero-based position in the transaction."""

    def __init__(self, message: str, op: int = 0) -> None:
        super().__init__(message)
        self.op = op


class LockHeldError(NotAppliedError):
    """The timeout expired while another holder had the coordination lock."""

    retriable = True


class LeaseEndedError(NotAppliedError):
    """The lease has expired or was released, and cannot be renewed. Create a new lease."""


class CompactedError(NotAppliedError):
    """The revision is too old.

    Either the changes after it have been discarded, or the group has since been recovered or bootstrapped again. For a
    watch, list the keys and resume from the revision of that response. For a read, use `LINEARIZABLE`.
    """


class QuotaError(NotAppliedError):
    """Keys and leases have reached the `state_bytes` limit. Delete some to free space."""


class UnavailableError(NotAppliedError):
    """The client could not reach a majority in time. The message describes the cause."""

    retriable = True


class AuthError(NotAppliedError):
    """The members rejected the client's cluster name, credentials or protocol version, or it may only read."""


class UnknownOutcomeError(RequestError):
    """The request may have been applied, may be applied later, or may never be applied.

    Retrying it may apply it twice. The retries that a `Session` performs internally are safe, because the session
    applies each command only once.
    """


class LeadershipLostError(UnknownOutcomeError):
    """The leader lost leadership, or this server lost contact with it, before the command was committed."""


class ConnectionLostError(UnknownOutcomeError):
    """An `Operator` lost its connection before the response arrived."""


class ClosedWhilePendingError(UnknownOutcomeError):
    """The server was closed before it had applied the command."""


class StoppedWhilePendingError(UnknownOutcomeError):
    """The group or the server stopped, or the group was deleted, before the server had applied the command."""


class RequestTimeoutError(UnknownOutcomeError, TimeoutError):
    """The timeout expired. The request may still take effect."""


class SessionExpiredError(UnknownOutcomeError):
    """The group has expired the session.

    This attempt was not applied, but an earlier attempt may have been applied while the session existed. Later commands
    use a new session.
    """


class ApplicationError(RequestError):
    """A command or query of a replicated object raised an exception other than `Rejected`.

    If the caller's code knows the class of that exception, this exception is an instance of that class too, so
    `except ValueError` works. It has the original message, but not the original attributes or traceback.

    The command had no effect.
    """


class Rejected(RequestError):
    """The state machine rejected the command because the current state does not allow it.

    Raise this exception in `StateMachine.apply_command` before modifying the state. The proposer receives it with the
    same `reason` and `rejection_code`. Like a result, both must be identical on every server.

    On the exception that the proposer receives, `is_applied` is False if `StateMachine.validate` rejected the command
    before it reached the log.
    """

    is_applied = True
    reason = ""  # A subclass may not call the constructor.
    rejection_code = 0

    def __init__(self, reason: str, rejection_code: int = 0) -> None:
        if (
            not isinstance(reason, str)
            or not isinstance(rejection_code, int)
            or not -(1 << 31) <= rejection_code < 1 << 31
        ):
            raise TypeError(f"Rejected requires a str and a signed 32-bit int, not {reason!r} and {rejection_code!r}")
        super().__init__(reason, rejection_code)
        self.reason = reason
        self.rejection_code = rejection_code

    def __str__(self) -> str:
        return self.reason


class StaleTokenError(Rejected, LockLostError):
    """A command of a replicated object was rejected, because the lock or claim of the token has been lost."""


class SchemaError(Rejected, NotAppliedError, TypeError):
    """The code of a replicated object does not fit a call, a stored value or the group's schema. Nothing has changed.

    The message names the difference, and says whether to deploy another release or to add a migration.
    """

    is_applied = False


class UnreadableResultError(RequestError, TypeError):
    """A command of a replicated object was applied, but its result does not fit the caller's return annotation.

    Do not call the command again. The `data` attribute has the result as MessagePack.
    """

    def __init__(self, message: str, data: bytes = b"") -> None:
        super().__init__(message)
        self.data = data


class ResultTooLargeError(RequestError):
    """The command was applied, but its result exceeds both `max_entry_bytes` and 1 MiB.

    Do not propose the command again to get the result. Use a query instead.
    """


class ReplyForgottenError(RequestError):
    """The session already applied the command, exactly once, but no longer stores its result.

    The result was larger than the group's settings allow, or was evicted by other results.
    """
