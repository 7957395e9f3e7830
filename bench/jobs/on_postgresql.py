"""The same job service on PostgreSQL: a primary, a synchronous standby, and one connection per worker."""

import asyncio
import contextlib
import functools
import json
import os
import pwd
import shutil
import signal
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import asyncpg  # type: ignore[import-not-found, import-untyped, unused-ignore]
from cluster import Cluster, Process, until
from workload import BACKLOG, PAYLOAD, RESULT, TTL, RunJob, Side

# No index has a column that a claim changes, and pages have spare room, so a claim can be a heap-only update.
SCHEMA = """
CREATE TYPE state AS ENUM ('delayed', 'queued', 'done', 'failed', 'reported');
CREATE TABLE jobs (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    payload jsonb NOT NULL,
    priority int NOT NULL DEFAULT 0,
    max_deliveries int NOT NULL DEFAULT 5,
    state state NOT NULL DEFAULT 'queued',
    since timestamptz NOT NULL DEFAULT now(),
    deliveries int NOT NULL DEFAULT 0,
    claimed_until timestamptz NOT NULL DEFAULT '-infinity',
    result jsonb
) WITH (fillfactor = 70);
CREATE INDEX queue ON jobs (priority, id) WHERE state = 'queued';
CREATE INDEX by_state ON jobs (state, since, id);
"""
SUBMIT = "INSERT INTO jobs (payload, priority) VALUES ($1, $2) RETURNING id"
CLAIM = """
UPDATE jobs SET claimed_until = now() + make_interval(secs => $1), deliveries = deliveries + 1
WHERE id = (
    SELECT id FROM jobs WHERE state = 'queued' AND claimed_until < now()
    ORDER BY priority, id LIMIT 1 FOR UPDATE SKIP LOCKED
)
RETURNING id, deliveries, max_deliveries, payload
"""
# The delivery count is the fencing token.
COMPLETE = """
UPDATE jobs SET state = 'done', since = now(), result = $3
WHERE id = $1 AND deliveries = $2 AND claimed_until > now() AND result IS NULL
RETURNING id
"""

# Durability is the default: `fsync`, `full_page_writes` and `synchronous_commit` are on.
SETTINGS = {
    "listen_addresses": "127.0.0.1",
    "unix_socket_directories": "",
    "max_connections": "200",
    "shared_buffers": "512MB",
    "max_wal_size": "4GB",
    "synchronous_standby_names": "*",
}

_NOBODY = pwd.getpwnam("nobody")
# PostgreSQL does not run as root.
_USER: dict[str, Any] = (
    {"user": _NOBODY.pw_uid, "group": _NOBODY.pw_gid, "extra_groups": []} if os.geteuid() == 0 else {}
)


def start(cluster: Cluster) -> Side:
    initdb = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    if initdb is None:
        raise SystemExit("PostgreSQL is missing: install it with `tests/tools.sh postgresql`")
    programs, directory, port = Path(initdb).resolve().parent, cluster.directory, cluster.port()
    if _USER:
        os.chown(directory, _NOBODY.pw_uid, _NOBODY.pw_gid)

    def run(program: str, *words: str) -> None:
        subprocess.run([programs / program, *words], cwd=directory, stdout=subprocess.DEVNULL, check=True, **_USER)

    def serve(name: str, port: int) -> int:
        settings = [f"--{key}={value}" for key, value in SETTINGS.items()]
        server = Process(cluster, name, programs / "postgres", "-D", name, "-p", port, *settings, **_USER)
        cluster.callback(server.end, signal.SIGQUIT)  # Unlike SIGKILL, this stops its children too.
        return server.pid

    def value(statement: str) -> Any:
        return asyncio.run(_value(port, statement))

    run("initdb", "-D", "primary", "--username=postgres", "--auth=trust", "--locale=C", "--encoding=UTF8")
    primary = serve("primary", port)
    version = until(lambda: value("SHOW server_version"), "the primary", despite=(OSError, asyncpg.PostgresError))

    source = f"host=127.0.0.1 port={port} user=postgres"
    run("pg_basebackup", "-D", "standby", "--dbname", source, "--write-recovery-conf", "--checkpoint=fast")
    standby = serve("standby", cluster.port())
    until(lambda: value("SELECT sync_state FROM pg_stat_replication") == "sync", "a synchronous standby")

    asyncio.run(_fill(port))
    vacuum = functools.partial(value, "VACUUM ANALYZE jobs")
    vacuum()
    return Side(f"PostgreSQL {version.split()[0]}", [primary, standby], functools.partial(_connect, port), vacuum)


@contextlib.asynccontextmanager
async def _connection(port: int) -> AsyncIterator[Any]:
    connection = await asyncpg.connect(host="127.0.0.1", port=port, user="postgres", database="postgres", ssl=False)
    try:
        yield connection
    finally:
        await connection.close()


async def _value(port: int, statement: str) -> Any:
    async with _connection(port) as connection:
        return await connection.fetchval(statement)


async def _fill(port: int) -> None:
    async with _connection(port) as connection:
        await connection.execute(SCHEMA)
        await connection.executemany(SUBMIT, [(json.dumps(PAYLOAD), 0)] * BACKLOG)


async def _prepare(connection: Any) -> RunJob:
    submit, claim, complete = [await connection.prepare(statement) for statement in (SUBMIT, CLAIM, COMPLETE)]

    async def run_job() -> None:
        await submit.fetchval(json.dumps(PAYLOAD), 0)
        id, deliveries, _, payload = await claim.fetchrow(TTL)
        json.loads(payload)
        if await complete.fetchval(id, deliveries, json.dumps(RESULT)) is None:
            raise RuntimeError(f"the claim of job {id} was lost")

    return run_job


@contextlib.asynccontextmanager
async def _connect(port: int, workers: int) -> AsyncIterator[list[RunJob]]:
    async with contextlib.AsyncExitStack() as stack:
        yield [await _prepare(await stack.enter_async_context(_connection(port))) for _ in range(workers)]
