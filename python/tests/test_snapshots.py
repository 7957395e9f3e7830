"""Every form of `snapshot` saves one consistent state, and `restore` reads it as an ordinary file."""

from __future__ import annotations

import io
import os
import pickle
import random
import tempfile
import threading
import tracemalloc
import zipfile

import pytest
import raft_engine
import toys
from cluster import SECONDS
from support import open_leader


class Blob(raft_engine.StateMachine):
    """Stores the last command."""

    data = b""

    def apply_command(self, command):
        self.data = command.data

    def restore(self, reader):
        self.data = reader.read()


def restarted(cluster, kind, data):
    """Return a machine that has restored the snapshot of one that stored `data`."""
    with open_leader(cluster, kind()) as node:
        node.propose(data, timeout=SECONDS)
        node.snapshot(SECONDS)
    open_leader(cluster, machine := kind()).read_barrier(timeout=SECONDS)
    return machine


def written(file, data):
    file.write(data)
    return file


def reused_buffer(self):
    buffer = bytearray()
    for start in range(0, len(self.data), 1000):
        buffer[:] = self.data[start : start + 1000]
        yield buffer
        yield b""


def closed_writer(self, writer):
    with io.TextIOWrapper(writer, "latin-1", newline="") as text:
        text.write(self.data.decode("latin-1"))


FORMS = {
    "list": lambda self: [self.data[:5], b"", self.data[5:]],
    "generator": reused_buffer,
    "bytes_io": lambda self: written(io.BytesIO(), self.data),
    "file": lambda self: written(tempfile.NamedTemporaryFile(), self.data),  # noqa: SIM115
    "streamed_file": lambda self: raft_engine.StreamedSnapshot(written(tempfile.TemporaryFile(), self.data)),  # noqa: SIM115
    "writer": lambda self, writer: writer.writelines([self.data]),
    "closed_writer": closed_writer,
}


@pytest.mark.parametrize("form", FORMS)
def test_every_form_saves_the_whole_state(cluster, monkeypatch, form):
    monkeypatch.setattr("raft_engine._snapshots.MAX_MEMORY_BYTES", 100_000)
    data = random.Random(1).randbytes(700_000)
    assert restarted(cluster, type("Form", (Blob,), {"snapshot": FORMS[form]}), data).data == data


@pytest.mark.parametrize(
    "snapshot",
    [
        lambda self: None,
        lambda self: "",
        lambda self: {b"key": b"value"},
        lambda self: io.StringIO(),
        lambda self: iter([b"first", None, b"last"]),
        lambda self: raft_engine.StreamedSnapshot([b"first", None, b"last"]),
        lambda self, writer: self.data,
        lambda self, writer: (yield self.data),
    ],
)
def test_a_snapshot_that_would_omit_data_fails(cluster, snapshot):
    node = open_leader(cluster, type("Wrong", (Blob,), {"snapshot": snapshot})())
    node.propose(b"data", timeout=SECONDS)
    with pytest.raises(raft_engine.StateMachineError, match="TypeError"):
        node.snapshot(SECONDS)
    assert node.status().snapshot_index == 0


@pytest.mark.parametrize("dispatch", ["host", "threaded"])
def test_no_command_is_applied_while_a_generator_runs(cluster, dispatch):
    class Rows(Blob):
        def snapshot(self):
            has_begun.set()
            assert is_proposed.wait(SECONDS)
            for _ in range(200):
                seen.add(self.data)
                yield bytes(100_000)
                yield b""

    has_begun, is_proposed, seen = threading.Event(), threading.Event(), set()
    node = open_leader(cluster, Rows(), dispatch=dispatch)
    node.propose(b"before", timeout=SECONDS)
    snapshot = node.snapshot_submit(SECONDS)
    assert has_begun.wait(SECONDS)
    later = node.propose_submit(b"after", SECONDS)
    is_proposed.set()
    snapshot.result()
    later.result()
    assert seen == {b"before"}


def test_a_large_snapshot_waits_in_the_data_directory(cluster, monkeypatch):
    class Large(Blob):
        def snapshot(self):
            yield from (bytes(100_000) for _ in range(320))

    monkeypatch.setattr("raft_engine._snapshots.MAX_MEMORY_BYTES", 1 << 20)
    monkeypatch.setattr("tempfile.tempdir", str(cluster.directory / "missing"))
    node = open_leader(cluster, Large())
    node.propose(b"", timeout=SECONDS)
    tracemalloc.start()
    try:
        node.snapshot(SECONDS)
        assert tracemalloc.get_traced_memory()[1] < 16 << 20
    finally:
        tracemalloc.stop()


def test_an_archive_can_be_written_and_read_in_any_order(cluster):
    class Archive(Blob):
        def snapshot(self, writer):
            with zipfile.ZipFile(writer, "w") as archive:
                archive.writestr("head", self.data[:400_000])
                archive.writestr("tail", self.data[400_000:])

        def restore(self, reader):
            with zipfile.ZipFile(reader) as archive:
                tail = archive.read("tail")
                self.data = archive.read("head") + tail

    data = random.Random(1).randbytes(1_000_000)
    assert restarted(cluster, Archive, data).data == data


def test_the_reader_seeks_like_a_file(cluster):
    data = random.Random(1).randbytes(1_500_000)

    class Seeking(Blob):
        def snapshot(self):
            return self.data

        def restore(self, reader):
            model, numbers = io.BytesIO(data), random.Random(2)
            moves = [(0, os.SEEK_CUR), (-3, os.SEEK_CUR), (-1, os.SEEK_CUR), (-9, os.SEEK_END), (5, os.SEEK_END)]
            for move in [*moves, *((numbers.randrange(len(data)),) for _ in range(20))]:
                size = numbers.choice([6, 300_000])
                assert (reader.seek(*move), reader.read(size)) == (model.seek(*move), model.read(size))
                assert reader.tell() == model.tell()
            self.data = b"checked"

    assert restarted(cluster, Seeking, data).data == b"checked"


def test_the_simulator_supports_a_writer_and_seeking():
    class Pickled(toys.Texts):
        def snapshot(self, writer):
            pickle.dump(self.texts, writer)

        def restore(self, reader):
            reader.read()
            reader.seek(0)
            self.texts = pickle.load(reader)
            restored.append(self.texts)

        def digest(self):
            return b"%d" % len(self.texts)

    restored = []
    report = raft_engine.testing.simulate(Pickled, toys.text, seeds=range(5))
    assert report.difference is None and any(restored), report
