"""An operator, which inspects and changes the groups of running servers."""

from __future__ import annotations

import dataclasses
from typing import Any

import raft_engine
from cluster import SECONDS
from raft_engine.operator import Operator


class Application:
    def __init__(self, cluster: str, secret_file: str) -> None:
        self.cluster = cluster
        self.secret_file = secret_file

    def connect(self, address: str) -> Operator:
        return Operator(address, cluster=self.cluster, settings={"secret_file": self.secret_file}, timeout=SECONDS)

    def is_leader(self, address: str, group: int) -> bool:
        return self.connect(address).group_status(group).role is raft_engine.Role.LEADER

    def configuration(self, address: str, group: int) -> dict[str, Any]:
        status = self.connect(address).group_status(group)
        assert status.settings is not None
        return {
            "version": status.version,
            "settings": dataclasses.asdict(status.settings),
            "highest_id": status.highest_id,
            "members": [
                {
                    **dataclasses.asdict(member),
                    "role": member.role.name.lower(),
                    "metadata": member.metadata.decode(),
                }
                for member in status.members
            ],
        }

    def check_consistency(self, address: str, group: int) -> str:
        return self.connect(address).check_consistency(group, SECONDS).result.value

    def snapshot(self, address: str, group: int) -> int:
        return self.connect(address).snapshot(group)

    def reconfigure(self, address: str, group: int, member: int, number: int) -> int:
        """Give a member's priority and metadata, and every group setting, a value that derives from `number`."""
        settings = raft_engine.GroupSettings(0.125, 86_400.0 + number, 1000 + number, 50_000 + number)
        changes: list[raft_engine.MemberChange] = [
            raft_engine.SetPriority(member, number),
            raft_engine.SetMetadata(member, b"rack %d" % number),
            raft_engine.SetSettings(settings),
        ]
        return self.connect(address).change_members(changes, group)

    def close(self) -> None:
        pass
