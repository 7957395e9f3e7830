"""Imports the snapshots and logged commands of 1.0.0-rc.1 and rc.2, in which every member ran every command.

The commands run once more, on the ordinary fields. The engine verifies the result against the digests in the log, so
this module derives rc.2's hash chain from the writes of each command. docs/internals/replicated-objects.md describes
the steps and the old format.
"""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import hashlib
from collections.abc import Callable, Iterator
from typing import Any, BinaryIO

import msgspec
from msgspec import Raw

from .._edge.bridge import describe
from .._native import Command, View
from ..errors import Rejected, SchemaError
from . import _agenda, _claims, _leases, _locks, _timers
from ._command import FIRST_VERSION, Version
from ._exceptions import PENDING, Exceptions, is_deliberate, plain_rejection
from ._field import Field
from ._import_state import PROGRESS, UNDECLARED, Progress, progress
from ._keys import ONLY_KEY
from ._queues import PriorityQueue, Queue
from ._release import Release
from ._scope import Scope, Scopes
from ._sequences import List
from ._single import Value
from ._tables import Dict, Set
from ._values import Packing, encode, quoted, split

NOT_SWITCHED = (
    "the group still runs its commands like 1.0.0-rc.2. Start all of its members with this release of raft_engine, and "
    "without a version_limit. `raftctl status` shows which member is missing"
)

_FORMATS = (b"raftobj1", b"raftobj2")
_DIGEST_BLOCK_BYTES = 4096
_MAX_RESULT_BYTES = 1 << 20
_MIN_TICK_INTERVAL = 5_000_000
_RETURNED, _REJECTED, _FAILED, _TICK, _UPGRADE = range(5)
_CANONICAL = Packing(sorts_attributes=True)

_decode = msgspec.msgpack.decode
_part = msgspec.msgpack.Decoder(tuple[str, Raw])
_envelope = msgspec.msgpack.Decoder(tuple[str, int, Raw])

_Record = tuple[Any, ...]
_Stamp = tuple[int, int, int]


class Import:
    """Builds the state from old data.

    Attributes:
        has_data: Whether this process has seen any.
    """

    def __init__(self, release: Release, scopes: Scopes, exceptions: Exceptions) -> None:
        self.has_data = False
        self._release = release
        self._scopes = scopes
        self._exceptions = exceptions

    def initial_state(self, is_rc_1: bool = False) -> View:
        """Return the state at the beginning of any log."""
        view = View()
        Progress(chain=None if is_rc_1 else b"").write(view)
        return view

    # ---- Snapshots ----

    def restore(self, reader: BinaryIO, revision: int, version: int) -> View:
        """Convert a snapshot to tables."""
        if reader.read(len(_FORMATS[0])) not in _FORMATS:
            raise ValueError(
                "unknown snapshot format: it was not written by a replicated object, or by a raft_engine release that "
                "this one does not support. Start the server with the release that wrote it"
            )
        parts: dict[str, list[Raw]] = {}
        while length := reader.read(4):
            name, items = _part.decode(reader.read(int.from_bytes(length, "little")))
            parts.setdefault(name, []).append(items)

        header: list[Any] = [*_decode(parts.pop("")[0]), None, 0]
        log_time, wall_time, chain, failures = header[:4]
        releases = [*_items(parts.pop(".earlier", [])), _items(parts.pop(".declared", []))]
        view, self.has_data = View(), True

        rows = _items(parts.pop(_timers.TIMERS, []))
        _timers.increase(view, _timers.LAST_ID, rows[0][0] if rows else 0)
        _timers.increase(view, _timers.FAILURES, failures or 0)
        for timer, scheduled in rows[1:]:
            _timers.put(view, timer, _timers.Scheduled(*scheduled))

        self._refuse_renamed_fields(releases, parts)
        for name, own in parts.items():
            if name in self._release.fields:
                _convert(view, self._release.fields[name], own)
            else:
                view.put(UNDECLARED, name.encode(), encode(own))

        Progress(chain, version or FIRST_VERSION).write(view)
        view.commit((revision, log_time, wall_time))
        return view

    def _refuse_renamed_fields(self, releases: list[list[str]], parts: dict[str, list[Raw]]) -> None:
        own = self._release.fields
        added = [name for name in own if name not in releases[-1]]
        hidden = [name for name in releases[-1] if name in parts and name not in own]
        if added and hidden and sorted([_timers.TIMERS, *own]) not in releases:
            raise SchemaError(
                f"this release adds {quoted(added)} and omits {quoted(hidden)}, which has data from 1.0.0-rc.2. "
                "Open the data once with the class that wrote it"
            )

    # ---- The log ----

    def validate(self, data: bytes) -> None:
        """Keep a client's command out of the log if a member that runs it would stop."""
        with contextlib.suppress(msgspec.MsgspecError, RecursionError, UnicodeError, LookupError, TypeError):
            name, version, values = _envelope.decode(data)
            method = self._method(name, version)
            method.arguments.decode(values, method.arguments.names)
            if method.allows_clients:
                return
        raise Rejected(NOT_SWITCHED, PENDING)

    def upgrade(self, view: View, to: int, revision: int) -> None:
        """Note an upgrade. Only a later command shows that it precedes the switch, and that every member has run it."""
        noted = progress(view)
        noted.version = noted.version or max(to - 1, FIRST_VERSION)
        noted.upgrades.append((to, revision))
        noted.write(view)

    def digest(self, view: View) -> bytes | None:
        """Return the digest that rc.2 would have."""
        noted = progress(view)
        return None if noted.chain is None or noted.upgrades else _hash(noted.chain)

    def apply(self, view: View, command: Command) -> bytes | Rejected:
        """Run a logged command or tick, and return its result."""
        self.has_data, noted = True, progress(view)
        for to, revision in noted.upgrades:
            self._upgrade(view, noted, to, revision)
        noted.upgrades, noted.version = [], command.version or FIRST_VERSION

        stamp = command._stamp
        with self._scope(view, noted) as scope:
            outcome = (
                self._tick(scope, stamp) if command.is_tick else self._run(scope, command.data, stamp, command.client)
            )
        noted.write(view)
        view.commit(None)

        if isinstance(outcome, bytes):
            return outcome
        return plain_rejection(outcome) if isinstance(outcome, Rejected) else self._exceptions.encode(outcome)

    @contextlib.contextmanager
    def _scope(self, view: View, noted: Progress) -> Iterator[_OldScope]:
        noted.write(view)
        view.commit(None)
        scope = _OldScope(view, dataclasses.replace(self._release.fit(view), unavailable={}))
        scope.noted = noted
        with self._scopes.enter(scope), _packing(self._release.fields, _CANONICAL._replace(version=noted.version)):
            yield scope

    def _method(self, name: str, version: int) -> Version:
        """Return an implementation. A `Since` attribute gave its command another version with the same function."""
        for method in self._release.commands.get(name, ()):
            if version == method.number or (version > method.number and version in method.arguments.versions):
                return method
        raise LookupError(
            f"the log of 1.0.0-rc.2 contains version {version} of command {name}, which this application does not "
            "define. Open the data once with the class that wrote it"
        )

    def _run(
        self, scope: _OldScope, data: bytes, stamp: _Stamp, client: str | None = None, timer: int = 0
    ) -> bytes | BaseException:
        try:
            name, version, values = _envelope.decode(data)
        except msgspec.MsgspecError, RecursionError, UnicodeError:
            scope.extend(_REJECTED, 0)
            return Rejected(NOT_SWITCHED, PENDING)
        if version > scope.noted.version:
            scope.extend(_REJECTED, 0)
            return Rejected(f"the command needs version {version}, but the group has version {scope.noted.version}")

        scope.begin(stamp, client, timer)
        lock = self._release.fields.get(name.removesuffix(".expire")) if name.endswith(".expire") else None
        if lock is not None:
            return self._transact(scope, lambda: (_expire(scope, lock.name, *_decode(values)), b""))

        scope.method = method = self._method(name, version)
        try:
            arguments = method.arguments.decode(values, method.arguments.names)
        except Rejected as rejected:
            scope.extend(_REJECTED, rejected.rejection_code)
            return rejected

        def call() -> tuple[bytes, bytes]:
            result = method.call(*arguments)
            encoded = method.encode_result(result, _MAX_RESULT_BYTES)
            return encoded, method.encode_result(result, _MAX_RESULT_BYTES, _CANONICAL._replace(sorts_dicts=True))

        return self._transact(scope, call)

    def _transact(self, scope: _OldScope, call: Callable[[], tuple[bytes, bytes]]) -> bytes | BaseException:
        """Commit or roll back a call that returns its result, and the canonical form of that."""
        before = scope.view.copy()
        try:
            result, canonical = call()
        except MemoryError:
            raise
        except BaseException as error:
            scope.view.roll_back()
            scope.extend(*((_REJECTED, error.rejection_code) if isinstance(error, Rejected) else (_FAILED,)))
            return error
        scope.extend(_RETURNED, canonical, self._commit(scope, before))
        return result

    def _tick(self, scope: _OldScope, stamp: _Stamp) -> bytes:
        view, (_, log_time, wall_time) = scope.view, stamp
        before = view.copy()
        scope.begin(stamp)
        _postpone_expiries(view, log_time)
        for _, due in _agenda.overdue(before, _agenda.LOG_TIME, log_time):
            if (scheduled := _timers.get(view, due)) is not None and scheduled.clock == _timers.DELAY:
                _timers.start_delay(view, due, scheduled, log_time)
        scope.extend(_TICK, self._commit(scope, before))

        while (timer := _agenda.next_due(view, log_time, wall_time)) is not None:
            scheduled = _timers.get(view, timer)
            assert scheduled is not None, "the agenda lists only pending timers"
            _timers.remove(view, timer)
            view.commit(None)
            outcome = self._run(scope, scheduled.data, stamp, timer=timer)
            if isinstance(outcome, BaseException) and not is_deliberate(outcome):
                _timers.increase(view, _timers.FAILURES)
                view.commit(None)
        return b""

    def _upgrade(self, view: View, noted: Progress, to: int, revision: int) -> None:
        noted.version = to
        with self._scope(view, noted) as scope:
            records: list[_Record] = []
            for migration in self._release.migrations:
                if migration.version == to:
                    before = view.copy()
                    scope.begin((revision, *view.stamp[1:]))
                    try:
                        migration.function(self._release.owner)
                    except Exception as error:
                        raise RuntimeError(
                            f"migration {migration.name} in the log of 1.0.0-rc.2 failed: {describe(error)}"
                        ) from error
                    records = self._commit(scope, before)
            scope.extend(_UPGRADE, to, records)

    def _commit(self, scope: _OldScope, before: View) -> list[_Record]:
        """Commit a transaction, and return how rc.2 described its writes."""
        view, by_table = scope.view, dict[str, list[_Record]]()
        for table, *write in view.writes():
            if table == _leases.LEASES and (lease := _leases.get(view, int.from_bytes(write[1]))) is not None:
                by_table.setdefault(lease.table, [])
            else:
                by_table.setdefault(table, []).append(tuple(write))

        records: list[_Record] = []
        for table in sorted(by_table, key=lambda table: table.removeprefix(".")):
            field, writes = self._release.fields.get(table), by_table[table]
            if table == _timers.TIMERS:
                timers = sorted({_decode(key) for _, key, *_ in writes})
                records += [(table, "set", timer, *(_timers.get(view, timer) or ())[:3]) for timer in timers]
            elif isinstance(field, (Dict, Set)):
                records += _table_records(field, before, view, writes)
                if scope.noted.chain is None:
                    _keep_places(table, before, view, writes)
            elif field is not None:
                records += _other_records(field, view, writes)
        view.commit(scope.stamp)
        return records

    # ---- The first effects ----

    def finish(self, view: View, version: int) -> int:
        """End the import on the leader, and return the state's version. A new group has the given one."""
        noted = progress(view)
        for field in self._release.fields.values():
            if isinstance(field, PriorityQueue):
                # The numbers in the keys depend on which snapshot a member has converted.
                items = split(view.values(field.name, 0, view.count(field.name)))
                view.clear(field.name)
                for item in items:
                    _claims.append_with_priority(
                        view, field.name, _claims.sortable(_decode(split(item)[0])), bytes(item)
                    )
        view.clear(PROGRESS)
        view.expect_same_state()
        return noted.version or version

    def convert_undeclared(self, view: View) -> None:
        """Convert the imported fields that this release declares, and that earlier leaders did not."""
        for name, field in self._release.fields.items():
            if (parts := view.get(UNDECLARED, name.encode())) is not None:
                _convert(view, field, split(parts))
                view.remove(UNDECLARED, name.encode())


class _OldScope(Scope):
    """Runs code under the rules of rc.2."""

    is_import = True
    noted: Progress

    def extend(self, *record: Any) -> None:
        """Add a transaction to the hash chain."""
        if self.noted.chain is not None:
            chain = self.noted.chain + encode(record)
            self.noted.chain = _hash(chain) if len(chain) >= _DIGEST_BLOCK_BYTES else chain

    def _refuse_outdated(self, method: Version, name: str) -> None:
        pass

    def due_after(self, nanoseconds: int) -> tuple[int, int]:
        is_migration = self.method is None
        return (_timers.DELAY, nanoseconds) if is_migration else super().due_after(nanoseconds)

    def encode_for_timer(self, versions: list[Version], limit: int, args: Any, kwargs: Any) -> bytes:
        with_attributes: dict[int, Version] = {}
        for version in reversed(versions):
            for number in (version.number, *version.arguments.versions):
                if version.number <= number <= limit:
                    with_attributes[number] = renumbered = copy.copy(version)
                    renumbered.number = number
        newest_first = [with_attributes[number] for number in sorted(with_attributes, reverse=True)]
        return super().encode_for_timer(newest_first, limit, args, kwargs)

    def _encode(self, version: Version, args: Any, kwargs: Any) -> bytes:
        arguments = version.arguments
        values = arguments.decode(*arguments.encode(args, kwargs))
        packing = _CANONICAL._replace(version=version.number)
        plain = [each.pack(value, packing) for each, value in zip(arguments.formats.values(), values)]
        return encode((version.name, version.number, plain))


def _hash(chain: bytes) -> bytes:
    return hashlib.blake2b(chain, digest_size=32).digest()


def _items(parts: list[Raw]) -> list[Any]:
    return [item for part in parts for item in _decode(part)]


@contextlib.contextmanager
def _packing(fields: dict[str, Field[Any]], packing: Packing) -> Iterator[None]:
    """Store values in rc.2's canonical encoding, which is the same whether they come from a snapshot or the log."""
    usual = [(codec, codec.packing) for field in fields.values() for codec in field._codecs.values()]
    try:
        for codec, _ in usual:
            codec.packing = packing
        yield
    finally:
        for codec, original in usual:
            codec.packing = original


def _convert(view: View, field: Field[Any], parts: list[Raw]) -> None:
    """Fill a table from the parts of a snapshot. Every value is checked, because the class's types will be recorded."""
    name, codecs = field.name, field._codecs

    def canonical(role: str, plain: Any) -> bytes:
        return encode(codecs[role].pack(codecs[role].unpack(plain), _CANONICAL))

    try:
        for item in (item for part in parts for item in _decode(part)):
            if isinstance(field, Dict):
                key, value = item
                view.put(name, canonical("key", key), canonical("value", value))
            elif isinstance(field, Set):
                view.put(name, canonical("key", item), b"")
            elif isinstance(field, PriorityQueue):
                _claims.append_with_priority(view, name, _claims.sortable(item[0]), canonical("item", item))
            elif isinstance(field, (List, Queue)):
                view.splice(name, view.count(name), view.count(name), [canonical("item", item)])
            elif isinstance(field, Value):
                view.put(name, ONLY_KEY, canonical("value", item))
            else:
                token, owner, holder, renewed, ttl, until, due = item
                view.put(name, ONLY_KEY, encode(_locks.Holding(token, holder)))
                view.put_lease(token, _leases.Lease(name, owner, ttl, renewed, until, due, ttl))
    except (TypeError, ValueError, LookupError) as error:
        raise SchemaError(
            f"the data of 1.0.0-rc.2 has a different type for `{name}`: {error}. "
            "Open it once with the class that wrote it"
        ) from None


def _table_records(field: Dict[Any, Any] | Set[Any], before: View, view: View, writes: list[_Record]) -> list[_Record]:
    """Describe the net effect on a `Dict` or a `Set`: sorted updates and removals, followed by the new keys."""
    name, is_cleared = field.name, False
    exists: dict[bytes, bool] = {}
    appended: dict[bytes, None] = {}
    for verb, key, *_ in ((*write, b"") for write in writes):
        if verb == "clear":
            exists, appended, is_cleared = {}, {}, True
            continue
        if verb == "remove":
            appended.pop(key, None)
        elif not exists.get(key, not is_cleared and before.get(name, key) is not None):
            appended[key] = None
        exists[key] = verb == "put"

    def value(key: bytes) -> object:
        return isinstance(field, Set) or Raw(view.get(name, key) or b"")

    changed = [key for key in exists if key not in appended and before.get(name, key) is not None]
    if not (codec := field._key_codec).is_exact:  # A key may have been added again with another encoding.
        added = set(map(codec.decode, appended))
        changed = [key for key in changed if codec.decode(key) not in added]
    records = [(name, "update", Raw(key), value(key)) if exists[key] else (name, "remove", Raw(key)) for key in changed]
    first: list[_Record] = [(name, "clear")] if is_cleared else sorted(records, key=encode)
    return first + [(name, "append", Raw(key), value(key)) for key in appended]


def _other_records(field: Field[Any], view: View, writes: list[_Record]) -> Iterator[_Record]:
    name = field.name
    if isinstance(field, Value):
        yield name, "write", Raw(view.get(name, ONLY_KEY) or b"")
    elif isinstance(field, List):
        yield from ((name, "splice", start, stop, *map(Raw, items)) for _, start, stop, items in writes)
    elif isinstance(field, PriorityQueue):
        yield from ((name, "put", *split(write[2])) if write[0] == "put" else (name, "get") for write in writes)
    elif isinstance(field, Queue):
        for verb, *rest in writes:
            yield (name, "clear") if verb == "clear" else (name, "put", Raw(rest[2][0])) if rest[2] else (name, "get")
    elif (held := _locks.read(view, name)) is None:
        yield name, "hold", None
    else:
        holding, lease = held
        yield name, "hold", (holding.token, lease.owner, holding.name, lease.renewed, lease.ttl, lease.until, lease.due)


def _keep_places(table: str, before: View, view: View, writes: list[_Record]) -> None:
    """Reorder a table like rc.1, in which a removed key kept its place until the end of the command."""
    if all(verb == "put" for verb, *_ in writes):
        return
    old_keys = map(bytes, split(before.keys(table, 0, before.count(table))))
    keys = dict.fromkeys([*old_keys, *(write[1] for write in writes if write[0] == "put")])
    entries = [(key, value) for key in keys if (value := view.get(table, key)) is not None]
    view.clear(table)
    for key, value in entries:
        view.put(table, key, value)


def _postpone_expiries(view: View, log_time: int) -> None:
    """Schedule another tick for each overdue lock. In rc.2, a member then proposed the expiry."""
    for token in view.tokens():
        if (lease := _leases.get(view, token)) is not None and lease.due <= log_time:
            pause = max(min(log_time - lease.until, lease.ttl // 10), _MIN_TICK_INTERVAL)
            view.put_lease(token, lease._replace(due=log_time + pause))


def _expire(scope: Scope, name: str, renewed: int) -> bytes:
    if scope.client is not None:
        raise Rejected("only a member can expire a lock")
    if (held := _locks.read(scope.view, name)) is not None and scope.stamp is not None:
        holding, lease = held
        if lease.renewed == renewed and lease.until <= scope.stamp[1]:
            _leases.end(scope.view, holding.token)
    return b""
