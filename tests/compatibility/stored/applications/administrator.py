"""An operator, which inspects and changes the groups of running servers."""

from __future__ import annotations

import dataclasses
import traceback
from typing import Any, Optional

import raft_engine
from cluster import SECONDS
from raft_engine.operator import Operator

CHECK_SECONDS = 5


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

    def check_consistency(self, address: str, group: int) -> Optional[str]:
        """Return the result, or None if the check must be repeated because of a leader change or a slow replica."""
        try:
            check = self.connect(address).check_consistency(group, CHECK_SECONDS)
        except raft_engine.RequestError:
            traceback.print_exc()
            return None
        is_complete = all(replica.answer is not raft_engine.DigestAnswer.MISSING for replica in check.replicas)
        return check.result.value if is_complete else None

    def last_check(self, address: str, group: int) -> list[str]:
        check = self.connect(address).group_status(group).consistency_check
        if check is None:
            return []
        digests = [f"{replica.server}: {replica.digest.hex()}" for replica in check.replicas if replica.digest]
        return [f"{check.result.value} at index {check.index}", *digests]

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
