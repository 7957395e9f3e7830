"""Detects commands that were added without a new version, which would stop the members that run the previous release.

Each member lists the commands of the releases that it has run in a file in its data directory. The list is not part of
the snapshot, because it must also survive a crash before the first snapshot. It decides only what the member proposes
and never how it applies the log, so a list that is missing or wrong cannot make replicas diverge.
"""

from __future__ import annotations

import os
import pathlib
from collections.abc import Iterable

import msgspec

from .._log import logger
from ._command import Version

_FILE_NAME = "python-commands.json"
# Like the engine, do not follow a link or wait for a pipe in the data directory.
_READ_FLAGS = os.O_NOFOLLOW | os.O_NONBLOCK

CommandId = tuple[str, int, int]
"""The name, the version and the number of parameters of a command. Other members cannot decode extra arguments."""


def id_of(command: Version) -> CommandId:
    return command.name, command.number, command.arguments.count


class KnownCommands:
    """The commands that are recorded in a data directory. Without a readable record, every command counts as known."""

    def __init__(self, directory: str | os.PathLike[str]) -> None:
        self._path = pathlib.Path(directory, _FILE_NAME)
        self._recorded = None
        try:
            with open(self._path, "rb", opener=lambda path, flags: os.open(path, flags | _READ_FLAGS)) as file:
                self._recorded = msgspec.json.decode(file.read(), type=set[CommandId])
        except FileNotFoundError:
            pass
        except (OSError, ValueError, msgspec.MsgspecError) as error:
            logger.warning("cannot read %s, so new commands are not checked for a version: %s", self._path, error)

    def unversioned(self, commands: Iterable[Version], group_version: int) -> set[CommandId]:
        """Return the commands that are new, although their version does not make them wait for an upgrade."""
        if self._recorded is None:
            return set()
        return {id_of(command) for command in commands if command.number <= group_version} - self._recorded

    def record(self, commands: Iterable[CommandId], group_version: int) -> None:
        """Add the commands of the running release. The server must be open, so that the directory is locked."""
        # Keep removed commands for a rollback, except those of a version that the group never reached.
        kept = {(name, version, count) for name, version, count in self._recorded or () if version <= group_version}
        known = kept.union(commands)
        if known == self._recorded:
            return

        try:
            # Delete the old list first. After a failure it would be out of date, and would reject valid commands.
            self._path.unlink(missing_ok=True)
            with self._path.open("xb") as file:
                file.write(msgspec.json.encode(sorted(known)))
                file.flush()
                os.fsync(file.fileno())
        except OSError as error:
            logger.warning("cannot write %s, which is needed to check the next release: %s", self._path, error)


def explain(unversioned: Iterable[CommandId], class_version: int) -> str:
    """Return the error message for commands that were added without a new version."""
    fixes = set()
    for name, _, _ in unversioned:
        declaration, is_built_in, _ = name.partition(".")
        fixes.add(f"`{declaration}` with {'field' if is_built_in else '@command'}(version={class_version + 1})")
    return (
        "cannot propose a command that was added or has different parameters without a new version, because it would "
        f"stop every member that runs the previous release. Declare {', '.join(sorted(fixes))}, and keep the previous "
        "implementation of a changed command with its `earlier` decorator. Alternatively, once all members run this "
        f"release, delete {_FILE_NAME} from each data directory and restart the members"
    )
