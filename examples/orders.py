"""Orders in a replicated SQLite database, with a change feed that keeps an external index up to date.

Create the secrets and the clients' credentials. Start three servers named a, b and c, each with its own peer and client
addresses:

    raftctl secret secret && raftctl secret clients.secret
    raftctl credentials shop credentials --cluster orders --client-secret-file clients.secret
    python orders.py serve shop-a 127.0.0.1:7601 name=a client_listen=127.0.0.1:7701 \\
        secret_file=secret client_secret_file=clients.secret \\
        initial_members=a=127.0.0.1:7601,b=127.0.0.1:7602,c=127.0.0.1:7603

Then follow the feed into the table `orders` of index.db, and place and cancel orders:

    python orders.py follow 127.0.0.1:7701,127.0.0.1:7702 index.db
    python orders.py place 127.0.0.1:7701 order-1 "two chairs"
    python orders.py cancel 127.0.0.1:7701 order-1

Clients on other machines need credentials (docs/operating/security.md). See docs/developing/databases.md for the
reasons behind the design.
"""

from __future__ import annotations

import contextlib
import hashlib
import logging
import signal
import sqlite3
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Annotated, Optional, Union

import msgspec
import raft_engine
from msgspec import json

CLUSTER = "orders"
# The number of changes in the outbox. It must be the same on every server, because it affects the replicated state.
RETAINED_CHANGES = 1000
PAGE_ROWS = 500
WAIT_SECONDS = 2

# The limit keeps a page of rows within the maximum size of a response.
Text = Annotated[str, msgspec.Meta(min_length=1, max_length=100)]
Revision = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]


class Place(msgspec.Struct, tag=True, forbid_unknown_fields=True):
    id: Text
    item: Text


class Cancel(msgspec.Struct, tag=True, forbid_unknown_fields=True):
    id: Text


class ListOrders(msgspec.Struct, tag=True):
    """Requests a page of orders, in the order of their IDs."""

    after_id: str


class ListChanges(msgspec.Struct, tag=True):
    """Requests the changes after a revision, and waits if there are none."""

    after_revision: Revision


class Page(msgspec.Struct):
    """The response to either query. `revision` is the position in the feed that the rows reflect."""

    revision: int
    # IDs and items. In a change, the item is None if the order was canceled.
    rows: list[tuple[str, Optional[str]]]
    is_too_old: bool = False


# ---- The state machine

TABLES = ("orders", "outbox", "progress")
SCHEMA = """
    CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY, item TEXT NOT NULL);
    CREATE TABLE IF NOT EXISTS outbox (number INTEGER PRIMARY KEY, revision INTEGER UNIQUE, id TEXT, item TEXT);
    CREATE TABLE IF NOT EXISTS progress (name TEXT PRIMARY KEY, revision INTEGER);
    INSERT OR IGNORE INTO progress VALUES ('applied', 0), ('trimmed', 0);
"""


def open_database(path: Union[str, Path]) -> sqlite3.Connection:
    """Open a database whose commits are atomic but not synced. A lost commit is repeated from the log or the feed."""
    db = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
    db.executescript("PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;")
    return db


@contextlib.contextmanager
def transaction(db: sqlite3.Connection) -> Iterator[None]:
    with db:
        db.execute("BEGIN IMMEDIATE")
        yield


def dump(db: sqlite3.Connection) -> Iterator[bytes]:
    """Yield the contents as lines of JSON. Unlike the database files, they are the same on every replica."""
    for table in TABLES:
        cursor = db.execute(f"SELECT * FROM {table} ORDER BY 1")
        while rows := cursor.fetchmany(PAGE_ROWS):
            yield json.encode((table, rows)) + b"\n"


class Shop(raft_engine.StateMachine):
    def __init__(self, path: Path) -> None:
        self.path = path
        self.db = open_database(path)
        self.db.executescript(SCHEMA)

    def progress(self, name: str) -> int:
        return self.db.execute("SELECT revision FROM progress WHERE name = ?", (name,)).fetchone()[0]

    def set_progress(self, name: str, revision: int) -> None:
        self.db.execute("UPDATE progress SET revision = ? WHERE name = ?", (revision, name))

    def applied_revision(self) -> int:
        return self.progress("applied")

    def apply(self, commands: Sequence[raft_engine.Command]) -> list[Optional[raft_engine.Rejected]]:
        # The orders, the outbox and the revision change in one transaction, so they agree after any crash.
        with transaction(self.db):
            results = [self.change_order(command) for command in commands]
            self.set_progress("applied", commands[-1].revision)
        self.wake(b"outbox")
        return results

    def change_order(self, command: raft_engine.Command) -> Optional[raft_engine.Rejected]:
        try:
            change = json.decode(command.data, type=Union[Place, Cancel])
        except msgspec.DecodeError, UnicodeError, RecursionError:
            # Which error occurs depends on the Python version, so it must not affect the result. For the same reason,
            # commands forbid unknown fields, which only some versions could skip if they are deeply nested.
            return raft_engine.Rejected("malformed command")

        if isinstance(change, Place):
            item = change.item
            if not self.db.execute("INSERT OR IGNORE INTO orders VALUES (?, ?)", (change.id, item)).rowcount:
                return raft_engine.Rejected(f"order {change.id} already exists")
        else:
            item = None
            if not self.db.execute("DELETE FROM orders WHERE id = ?", (change.id,)).rowcount:
                return raft_engine.Rejected(f"order {change.id} does not exist")

        self.publish(command.revision, change.id, item)
        return None

    def publish(self, revision: int, id: str, item: Optional[str]) -> None:
        """Append to the outbox, and trim it. Trimming once per batch would diverge, because batch sizes vary."""
        number = self.db.execute("INSERT INTO outbox VALUES (NULL, ?, ?, ?)", (revision, id, item)).lastrowid
        oldest = self.db.execute("SELECT revision FROM outbox WHERE number = ?", (number - RETAINED_CHANGES,))
        for (trimmed,) in oldest.fetchall():
            self.db.execute("DELETE FROM outbox WHERE revision = ?", (trimmed,))
            self.set_progress("trimmed", trimmed)

    def query(self, request: raft_engine.Request) -> Union[bytes, raft_engine.Wait]:
        wanted = json.decode(request, type=Union[ListOrders, ListChanges])
        if isinstance(wanted, ListOrders):
            rows = self.db.execute(
                "SELECT * FROM orders WHERE id > ? ORDER BY id LIMIT ?", (wanted.after_id, PAGE_ROWS)
            )
            return json.encode(Page(self.progress("applied"), rows.fetchall()))

        after = wanted.after_revision
        if after < self.progress("trimmed"):
            return json.encode(Page(after, [], is_too_old=True))

        sql = "SELECT revision, id, item FROM outbox WHERE revision > ? ORDER BY revision LIMIT ?"
        changes = self.db.execute(sql, (after, PAGE_ROWS)).fetchall()
        if not changes and request.may_wait:
            return raft_engine.Wait(b"outbox")
        return json.encode(Page(changes[-1][0] if changes else after, [change[1:] for change in changes]))

    def snapshot(self) -> raft_engine.StreamedSnapshot:
        return raft_engine.StreamedSnapshot(self.dump_current_state())

    def dump_current_state(self) -> Iterator[bytes]:
        # This runs up to the first `yield` before the next command. The read transaction then preserves that state.
        with contextlib.closing(open_database(self.path)) as reader:
            reader.execute("BEGIN")
            yield from dump(reader)

    def restore(self, reader: raft_engine.SnapshotReader) -> None:
        with transaction(self.db):
            for table in TABLES:
                self.db.execute(f"DELETE FROM {table}")
            for table, rows in map(json.decode, reader):
                self.db.executemany(f"INSERT INTO {table} VALUES ({', '.join('?' * len(rows[0]))})", rows)

    def digest(self) -> bytes:
        digest = hashlib.sha256()
        for line in dump(self.db):
            digest.update(line)
        return digest.digest()


# ---- The consumer


class Index:
    """A local copy of the orders, which stands for a search index or a cache.

    Its cursor is a lineage and a revision. The revision alone is not enough, because a restore removes orders without
    publishing changes, and later revisions continue to increase as if nothing had happened.
    """

    def __init__(self, client: raft_engine.Client, path: str) -> None:
        self.client = client
        self.db = open_database(path)
        self.db.execute("CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY, item TEXT NOT NULL)")
        self.db.execute("CREATE TABLE IF NOT EXISTS cursor (id INTEGER PRIMARY KEY, lineage BLOB, revision INTEGER)")

    def follow(self) -> None:
        while True:
            try:
                self.advance()
            except raft_engine.RequestError as error:
                if not error.retriable and not isinstance(error, raft_engine.UnknownOutcomeError):
                    raise
                logging.warning("retrying: %s", error)

    def advance(self) -> None:
        """Apply the next changes. The wait is limited, because a new lineage does not end it."""
        lineage, revision = self.db.execute("SELECT lineage, revision FROM cursor").fetchone() or (None, 0)
        response = self.client.wait(json.encode(ListChanges(revision)), timeout=WAIT_SECONDS)
        page = json.decode(response, type=Page)

        # Check the lineage after the response, which may have been the first from a restored group.
        if lineage != self.client.lineage:
            self.resynchronize("the index is new, or the group has a new lineage")
        elif page.is_too_old:
            self.resynchronize("the outbox no longer has the next change")
        elif page.rows:
            with transaction(self.db):
                self.store(page.rows)
                self.db.execute("UPDATE cursor SET revision = ?", (page.revision,))

    def resynchronize(self, reason: str) -> None:
        """Replace the index with a full listing.

        Orders can change between pages, so the feed resumes from the first page, which may repeat some changes. If
        the lineage changes in the meantime, the next call of `advance` notices that and starts over.
        """
        logging.warning("resynchronizing, because %s", reason)
        lineage = self.client.lineage
        with transaction(self.db):
            self.db.execute("DELETE FROM orders")
            page = self.list_orders("")
            self.db.execute("REPLACE INTO cursor VALUES (1, ?, ?)", (lineage, page.revision))
            while page.rows:
                self.store(page.rows)
                page = self.list_orders(page.rows[-1][0])

    def list_orders(self, after_id: str) -> Page:
        return json.decode(self.client.query(json.encode(ListOrders(after_id)), timeout=30), type=Page)

    def store(self, rows: list[tuple[str, Optional[str]]]) -> None:
        for id, item in rows:
            if item is None:
                self.db.execute("DELETE FROM orders WHERE id = ?", (id,))
            else:
                self.db.execute("REPLACE INTO orders VALUES (?, ?)", (id, item))


# ---- The command line


def serve(directory: str, address: str, *settings: str) -> None:
    home = Path(directory)
    home.mkdir(exist_ok=True)
    by_name = dict(setting.split("=", 1) for setting in settings)
    config = raft_engine.Config(cluster=CLUSTER, id=0, data_dir=home / "raft", listen=address, settings=by_name)
    with raft_engine.Node(Shop(home / "shop.db"), config):
        signal.pause()


def run_client(action: str, addresses: str, *arguments: str) -> None:
    with raft_engine.Client(CLUSTER, addresses.split(","), {"credentials_file": "credentials"}) as client:
        if action == "follow":
            Index(client, *arguments).follow()
        else:
            client.propose(json.encode(Place(*arguments) if action == "place" else Cancel(*arguments)), timeout=10)


if __name__ == "__main__":
    logging.basicConfig()
    action, *arguments = sys.argv[1:] or [""]
    try:
        if action == "serve" and len(arguments) > 2 and all("=" in setting for setting in arguments[2:]):
            serve(*arguments)
        elif (action, len(arguments)) in (("follow", 2), ("place", 3), ("cancel", 2)):
            run_client(action, *arguments)
        else:
            sys.exit(__doc__)
    except raft_engine.RaftError as error:
        sys.exit(str(error))
