"""Groups whose servers share a secret."""

from __future__ import annotations

import unittest

import raft_engine
from raft_engine import errors
from support import SECONDS, NodeTest, free_ports, until


class Secret(NodeTest):
    def test_three_servers_share_a_secret_file(self):
        file = self.folder / "secret"
        file.write_text(f"# the first one\n{raft_engine.generate_secret()}\n")
        members = [raft_engine.Member(id, f"127.0.0.1:{port}") for id, port in enumerate(free_ports(3), 1)]
        nodes = [self.node(id=member.id, members=members, secret_file=file) for member in members]
        leader = nodes[nodes[0].wait_for_leader(timeout=SECONDS) - 1]
        number = leader.propose(b"kept", timeout=SECONDS).revision
        until(lambda: all(node.status().applied_revision >= number for node in nodes), "all servers to apply the command")

        file.write_text("a password")
        with self.assertRaisesRegex(errors.ConfigError, "line 1: a secret begins with"):
            leader.server.reload_credentials()
        leader.propose(b"with the earlier secret", timeout=SECONDS)

    def test_a_mistyped_secret_is_not_repeated(self):
        secret = raft_engine.generate_secret()[:-1]
        with self.assertRaises(errors.ConfigError) as caught:
            self.node(secret=secret)
        self.assertNotIn(secret[20:40], str(caught.exception))

    def test_a_configuration_does_not_show_its_secret(self):
        secret = raft_engine.generate_secret()
        config = raft_engine.Config("shop", 1, self.folder, {1: "127.0.0.1:1"}, settings={"secret": secret})
        self.assertNotIn(secret, repr(config))


if __name__ == "__main__":
    unittest.main()
