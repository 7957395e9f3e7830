"""Converts every form of `StateMachine.snapshot` to chunks of one consistent state, and reads a snapshot as a file."""

from __future__ import annotations

import contextlib
import inspect
import io
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from typing import IO, Any

from . import _native

MAX_MEMORY_BYTES = 64 << 20
"""The size above which a temporary copy of a snapshot moves from memory to an unnamed file."""

_BUFFER_BYTES = 256 << 10


class StreamedSnapshot:
    """Returned by `StateMachine.snapshot` to produce the snapshot *while commands continue to be applied*.

        def snapshot(self):
            values = dict(self.values)  # The values are immutable, so later commands cannot affect this copy.
            return raft_engine.StreamedSnapshot(b"%s %s\\n" % item for item in values.items())

    `chunks` is an iterable of bytes or a binary file. It must not depend on anything that a later command modifies, so
    read from a copy or a read transaction. A generator runs up to its first `yield` before the next command is applied.

    An empty chunk means "not ready yet", which is useful while another process is writing the state. The engine
    requests the next chunk a few milliseconds later.
    """

    def __init__(self, chunks: Iterable[bytes] | IO[bytes]) -> None:
        self._chunks = chunks

    def __iter__(self) -> Iterator[bytes]:
        return _chunks_of(self._chunks)


def take_snapshot(snapshot: Callable[..., object], directory: str | None = None) -> Iterator[bytes]:
    """Call a `snapshot` method. Once the first chunk has been read, later commands cannot affect the others.

    `directory` is where a large snapshot waits for the engine. It defaults to the system's temporary directory.
    """
    if _takes_writer(snapshot):
        return _spooled(lambda writer: _refuse_result(snapshot(writer)), directory)

    taken = snapshot()
    if isinstance(taken, StreamedSnapshot):
        return iter(taken)
    if isinstance(taken, (bytes, bytearray, memoryview, io.BytesIO, list, tuple)):
        return iter([chunk for chunk in _chunks_of(taken) if chunk])  # These are in memory already.
    return _spooled(lambda writer: writer.writelines(_chunks_of(taken)), directory)


def _takes_writer(snapshot: Callable[..., object]) -> bool:
    try:
        inspect.signature(snapshot).bind()
    except TypeError:
        return True
    return False


def _refuse_result(result: object) -> None:
    if result is not None:
        raise TypeError(
            f"`snapshot(self, writer)` must write the state and return None, not {type(result).__qualname__}"
        )


def _chunks_of(source: Any) -> Iterator[bytes]:
    """Yield the contents of anything that `snapshot` may return, and then close it if it is a file or a generator."""
    if isinstance(source, (bytes, bytearray, memoryview)):
        yield bytes(source)
        return
    if isinstance(source, io.BytesIO):
        yield source.getvalue()  # It stays open, because it may be the state itself.
        return

    if hasattr(source, "read"):
        chunks = _whole_file(source)
    elif isinstance(source, Iterable) and not isinstance(source, (str, Mapping, Set)):
        chunks = iter(source)
    else:
        raise TypeError(f"`snapshot` must return bytes, chunks of bytes or a file, not {type(source).__qualname__}")

    try:
        for chunk in chunks:
            if type(chunk) is bytes:
                yield chunk
            elif isinstance(chunk, (bytes, bytearray, memoryview)):
                yield bytes(chunk)
            else:
                raise TypeError(f"the chunks of a snapshot must be bytes, not {type(chunk).__qualname__}")
    finally:
        if hasattr(chunks, "close"):
            chunks.close()


def _whole_file(file: IO[bytes]) -> Iterator[bytes]:
    with contextlib.closing(file):
        # A file that has just been written is positioned at its end. A pipe has no position.
        if hasattr(file, "seek") and (not hasattr(file, "seekable") or file.seekable()):
            file.seek(0)
        while (chunk := file.read(_BUFFER_BYTES)) != b"":
            yield chunk


def _spooled(write: Callable[[IO[bytes]], None], directory: str | None) -> Iterator[bytes]:
    """Let `write` produce the whole snapshot, and only then yield its chunks."""
    with tempfile.SpooledTemporaryFile(MAX_MEMORY_BYTES, dir=directory) as spool:
        with io.BufferedWriter(_RawWriter(spool), _BUFFER_BYTES) as writer:
            write(writer)
        yield from _whole_file(spool)


class _RawWriter(io.RawIOBase):
    """Writes to a spool, which stays open if the application closes the writer."""

    def __init__(self, spool: tempfile.SpooledTemporaryFile[bytes]) -> None:
        super().__init__()
        self._spool = spool

    def writable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        return self._spool.seek(offset, whence)

    def write(self, data: Any) -> int:
        if len(data) > MAX_MEMORY_BYTES:
            self._spool.rollover()  # The spool itself would first copy the data in memory.
        return self._spool.write(data)


class SnapshotReader(io.BufferedReader):
    """A seekable binary file object for reading a complete, verified snapshot from the local disk.

    It can be read only until `StateMachine.restore` returns.

    Attributes:
        revision: The group's revision as of the snapshot. It can be higher than the revision of the last command,
            because session entries also consume revisions.
        term: The term of the last entry that the snapshot covers.
        version: The group's version at that entry.
    """

    def __init__(self, reader: _native.SnapshotReader, directory: str | None = None) -> None:
        super().__init__(_RawReader(reader, directory), _BUFFER_BYTES)
        self.revision: int = reader.revision
        self.term: int = reader.term
        self.version: int = reader.version


class _RawReader(io.RawIOBase):
    """Reads the engine's sequential stream, or a temporary copy of it once the application seeks outside the buffer."""

    def __init__(self, reader: _native.SnapshotReader, directory: str | None) -> None:
        super().__init__()
        self._reader = reader
        self._directory = directory
        self._position = 0
        self._copy: IO[bytes] | None = None

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = (self._copy or self._reader).read(min(len(buffer), _BUFFER_BYTES))
        buffer[: len(data)] = data
        self._position += len(data)
        return len(data)

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        if whence == io.SEEK_CUR:
            offset, whence = self._position + offset, io.SEEK_SET
        if (offset, whence) == (self._position, io.SEEK_SET):
            return offset

        if self._copy is None:
            self._copy = tempfile.SpooledTemporaryFile(MAX_MEMORY_BYTES, dir=self._directory)  # noqa: SIM115
            self._reader.rewind()
            while data := self._reader.read(_BUFFER_BYTES):
                self._copy.write(data)
        self._position = self._copy.seek(offset, whence)
        return self._position

    def close(self) -> None:
        if self._copy is not None:
            self._copy.close()
        super().close()
