"""Checks Python's operator client against a healthy group: operator_client.py ADDRESSES [SECRET_FILE]"""

from __future__ import annotations

import sys

import raft_engine
from raft_engine.operator import Operator


def main(address_list: str, secret_file: str = "") -> None:
    addresses = address_list.split(",")
    settings = {"secret_file": secret_file} if secret_file else {}
    for address in addresses:
        operator = Operator(address, cluster="test", settings=settings)
        server, group = operator.server_status(), operator.group_status()
        assert [summary.id for summary in server.groups] == [1]
        assert {member.address for member in group.members} == set(addresses)
        assert (server.id, address) in [(member.id, member.address) for member in group.members]
        assert 0 < group.applied_index <= group.commit_index <= group.last_index
        assert (group.role == raft_engine.Role.LEADER) == (group.leader == server.id)
        assert operator.snapshot() >= group.applied_revision


if __name__ == "__main__":
    main(*sys.argv[1:])
