"""A server without credentials admits only its own user and root."""

import os
import socket
import sys

import pytest
import raft_engine
from cluster import SECONDS, until
from support import in_child, open_leader

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or sys.platform != "linux" or "RAFT_PORTABLE" in os.environ,
    reason="only root can act as other users, and only Linux reveals who owns a connection",
)

OWNER, STRANGER = 60001, 60002
PORT = {"client_listen": "127.0.0.1:0"}


def as_user(user, call):
    def switch_and_call():
        os.seteuid(user)
        call()

    in_child(switch_and_call)


def propose(address, timeout=SECONDS, **settings):
    with raft_engine.Client("test", [address], settings) as client:
        client.propose(b"from a client", timeout=timeout)


@pytest.mark.parametrize("port", ["listen", "client_listen"])
def test_both_ports_close_the_connections_of_another_user(cluster, machine, port):
    node = open_leader(cluster, machine, **PORT)
    host, _, number = getattr(node.server.status(), port).rpartition(":")

    def connect():
        with socket.socket() as connection, pytest.raises(ConnectionResetError):
            connection.connect((host, int(number)))
            connection.sendall(b"R")
            connection.recv(1)

    as_user(STRANGER, connect)
    until(lambda: any(f"from user {STRANGER}" in event.message for event in machine.events), "a report of the user")


def test_anywhere_admits_another_user(cluster, machine):
    node = open_leader(cluster, machine, **PORT, client_plaintext="anywhere")
    address = node.server.status().client_listen
    as_user(STRANGER, lambda: propose(address))
    assert machine.applied == [b"from a client"]


def test_the_owner_and_root_are_admitted_and_a_stranger_learns_why_not(cluster, machine):
    def refused(address):
        with pytest.raises(raft_engine.AuthError, match=f"user {OWNER}"):
            propose(address, timeout=1)

    def serve():
        node = open_leader(cluster, machine, **PORT)
        address = node.server.status().client_listen
        propose(address)
        as_user(0, lambda: propose(address))
        as_user(0, lambda: as_user(STRANGER, lambda: refused(address)))
        assert len(machine.applied) == 2

    os.chown(cluster.directory, OWNER, -1)
    as_user(OWNER, serve)
