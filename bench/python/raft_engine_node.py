#!/usr/bin/env python3
"""A server of the benchmark: the Python package, with one awaited proposal for each client."""

from __future__ import annotations

import asyncio

import raft_engine
from host import arguments, serve


class Machine(raft_engine.StateMachine):
    """Counts the commands and their bytes."""

    def __init__(self) -> None:
        self.commands = self.bytes = 0

    def apply(self, commands):
        for command in commands:
            self.commands += 1
            self.bytes += len(command.data)
            yield None

    def snapshot(self):
        return b"%d %d" % (self.commands, self.bytes)

    def restore(self, reader):
        self.commands, self.bytes = map(int, reader.read().split())


async def main() -> None:
    options, machine = arguments(), Machine()
    config = raft_engine.Config(options.cluster, options.id, options.data, options.member, settings=options.config)
    async with raft_engine.Node.open(machine, config) as node:

        def status() -> dict:
            group = node.status()
            return {
                "role": group.role.value,
                "leader": group.leader or 0,
                "term": group.term,
                "commit": group.commit,
                "applied": group.applied,
                "commands": machine.commands,
                "checksum": machine.bytes,
            }

        await serve(status, node.aio.propose)


asyncio.run(main())
