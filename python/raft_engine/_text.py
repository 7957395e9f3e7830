"""Escapes text that may contain a caller's input, before it is stored, logged or printed."""

from __future__ import annotations

import textwrap
import traceback
from collections.abc import Iterator

_MAX_GROUP_DEPTH = 10


def encodable(text: str) -> str:
    """Escape the characters that UTF-8 cannot encode."""
    return text.encode(errors="backslashreplace").decode()


def printable(text: str) -> str:
    """Escape line breaks, terminal controls and other invisible characters. Doing so twice has no further effect."""
    if text.isprintable():
        return text
    return "".join(character if character.isprintable() else ascii(character)[1:-1] for character in text)


def printable_traceback(error: BaseException) -> str:
    """Format a traceback in which the message and notes of each exception occupy a single, printable line."""
    return "\n".join(_chain_lines(error, set(), 0))


def _chain_lines(last: BaseException, seen: set[int], depth: int) -> Iterator[str]:
    """Yield the lines for an exception, preceded by those for its causes."""
    chain: list[tuple[BaseException, str]] = []
    error: BaseException | None = last
    link = ""
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        chain.append((error, link))
        if error.__cause__ is not None:
            error, link = error.__cause__, "The above exception was the direct cause of the following exception:"
        else:
            error = None if error.__suppress_context__ else error.__context__
            link = "During handling of the above exception, another exception occurred:"

    for error, link in reversed(chain):
        yield from _own_lines(error)
        if isinstance(error, BaseExceptionGroup) and depth < _MAX_GROUP_DEPTH:
            for member in error.exceptions:
                yield from (f"  | {line}" for line in _chain_lines(member, seen, depth + 1))
        if link:
            yield from ("", link, "")


def _own_lines(error: BaseException) -> Iterator[str]:
    if error.__traceback__ is not None:
        yield "Traceback (most recent call last):"
        frames = textwrap.dedent("".join(traceback.format_tb(error.__traceback__)))
        yield from (f"  {printable(line)}" for line in frames.rstrip("\n").split("\n"))
    yield printable("".join(traceback.format_exception_only(type(error), error)).strip())
