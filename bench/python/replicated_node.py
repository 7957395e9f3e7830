#!/usr/bin/env python3
"""A benchmark server that uses a replicated object. Each command sets one of 10,000 keys in a `Dict`."""

import asyncio
import itertools

import raft_engine
from host import arguments, serve, status_of


class Table(raft_engine.Replicated):
    items: raft_engine.Dict[str, bytes]

    @raft_engine.command
    def put(self, key: str, value: bytes) -> None:
        self.items[key] = value


options, keys = arguments(), itertools.cycle([f"key-{number}" for number in range(10_000)])
config = raft_engine.Config(options.cluster, options.id, options.data, options.member, settings=options.config)
with raft_engine.open(Table, config, consistency=raft_engine.STALE) as table:
    asyncio.run(
        serve(lambda: status_of(table.node.status(), len(table.items), 0), lambda data: table.put.aio(next(keys), data))
    )
