"""Servers with names, whose directories draw their ids."""

from __future__ import annotations

import raft_engine
from raft_engine.coordination import Client
from support import SECONDS, SETTINGS, Journal, NodeTest, free_ports, until


class Named(NodeTest):
    def test_a_server_that_lost_its_directory_comes_back(self):
        addresses = {f"shop-{at}": f"127.0.0.1:{port}" for at, port in enumerate(free_ports(3))}
        initial_members = ",".join(f"{name}={address}" for name, address in addresses.items())
        shared = {**SETTINGS, "initial_members": initial_members, "secret": raft_engine.generate_secret(), "replace_after_ms": 300}

        def start(name, directory, machine):
            config = raft_engine.Config(
                "test", 0, self.folder / directory, listen=addresses[name], settings={**shared, "name": name}
            )
            node = raft_engine.Node(machine, config)
            self.addCleanup(node.close)
            return node

        nodes = [start(name, name, Journal()) for name in addresses]
        until(lambda: all(node.status().leader for node in nodes), "a leader")
        nodes[0].propose(b"kept", timeout=SECONDS)
        nodes[2].close()
        machine = Journal()
        start("shop-2", "empty", machine)
        until(lambda: machine.applied == [b"kept"], "the state at the new server")

    def test_initial_members_give_their_group_its_settings(self):
        address = f"127.0.0.1:{free_ports(1)[0]}"
        settings = {**SETTINGS, "name": "shop", "initial_members": f"shop={address}"}
        shared = raft_engine.GroupSettings(max_sessions=9)
        config = raft_engine.Config("test", 0, self.folder / "shop", listen=address, settings=settings, group_settings=shared)
        with raft_engine.Node(Journal(), config) as node:
            node.propose(b"first", timeout=SECONDS)
            self.assertEqual(node.status().settings, shared)

    def test_a_member_for_coordination_logs_its_drawn_id(self):
        address = f"127.0.0.1:{free_ports(1)[0]}"
        settings = {**SETTINGS, "name": "shop", "initial_members": f"shop={address}"}
        config = raft_engine.Config("test", 0, self.folder / "shop", listen=address, settings=settings)
        with self.assertLogs("raft_engine", "INFO") as logs, Client.open(config) as client:
            (member,) = client.members(timeout=SECONDS)
            until(lambda: any(f"server {member.id}: " in line for line in logs.output), "a line with the id")
        self.assertEqual([line for line in logs.output if "server 0: " in line], [])

    def test_the_id_0_needs_a_name(self):
        with self.assertRaisesRegex(raft_engine.ConfigError, "`name`"):
            raft_engine.Config("test", 0, self.folder, listen="127.0.0.1:0")
