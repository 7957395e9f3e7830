"""Helpers for tests with in-memory objects."""

import dataclasses
import datetime
import io
import struct
import zoneinfo

import msgspec
import pydantic
from raft_engine import Command, Dict, Replicated, command, query, testing
from raft_engine.replicated._values.read_only import READ_ONLY


def echo_class(kind):
    """Return a class whose command and query return their argument."""

    class Echo(Replicated):
        @command
        def call(self, value: kind) -> kind:
            return value

        @query
        def ask(self, value: kind) -> kind:
            return value

    return Echo


def store_class(kind):
    """Return a class that stores values of a type."""

    class Store(Replicated):
        values: Dict[int, kind]

        @command
        def put(self, value: kind) -> None:
            self.values[len(self.values)] = value

    return Store


def snapshot_of(instance):
    return instance._core.machine.store.view().snapshot()


class Reader(io.BytesIO):
    revision = version = 1


def restore(target, snapshot):
    """Replace the state of an in-memory object."""
    target._core.machine.restore(Reader(snapshot))


def restored(original, kind=None):
    """Return an object, by default of the same class, that was restored from a snapshot of the original."""
    copy = (kind or type(original))()
    restore(copy, snapshot_of(original))
    return copy


def call_bytes(name, *values, version=1):
    """Encode a call like a client of 1.0.0-rc.2, or one in another language."""
    return msgspec.msgpack.encode((name, version, values))


def encoded_call(instance, name, *args):
    return instance._core.release.commands[name][0].encode(args, {})


def propose(instance, data):
    """Run an encoded call, and return the encoded result."""
    return instance._core._propose(data, None)


def leap(instance, seconds):
    """Apply a future tick to an in-memory object, which simulates a jump in log time."""
    core = instance._core
    revision, *times = core.machine.store.view().stamp
    log_time, wall_time = (at + seconds * 10**9 for at in times)
    tick = Command(revision + 1, 1, log_time, b"", wall_time, is_tick=True)
    with core._lock:
        core._apply(tick, core.machine.tick(tick))


def upgraded(old, kind):
    """Return an in-memory object of another class that has taken over the state of `old`, and run its migrations."""
    old.close()
    new = restored(old, kind)
    testing._upgrade_object(new, 1)
    return new


def described(value):
    """Describe a value so strictly that two descriptions are equal only if the values are interchangeable."""
    if isinstance(value, float):
        parts = "nan" if value != value else struct.pack("d", value)
    elif isinstance(value, (datetime.datetime, datetime.time)):
        parts = value.isoformat(), value.fold, value.tzname(), isinstance(value.tzinfo, zoneinfo.ZoneInfo)
    elif isinstance(value, (list, tuple)):
        parts = [described(item) for item in value]
    elif isinstance(value, (set, frozenset)):
        parts = sorted((described(item) for item in value), key=repr)
    elif isinstance(value, dict):
        parts = [described(pair) for pair in value.items()]
    elif isinstance(value, msgspec.Struct):
        parts = described(msgspec.structs.asdict(value))
    elif isinstance(value, pydantic.BaseModel):
        parts = described(dict(value)), sorted(value.model_fields_set)
    elif dataclasses.is_dataclass(value):
        parts = [described(getattr(value, field.name)) for field in dataclasses.fields(value)]
    else:
        parts = repr(value)
    return next((kind for kind, subclass in READ_ONLY.items() if type(value) is subclass), type(value)), parts
