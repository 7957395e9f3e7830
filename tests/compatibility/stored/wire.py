"""A client that chooses its own session and sequence numbers, which no library interface allows.

It follows docs/internals/client-protocol.md. Version 1 of the protocol is needed only to record 1.0.0-rc.1.
"""

from __future__ import annotations

import socket
import ssl
import struct
from pathlib import Path
from typing import Optional

from cluster import SECONDS, until

from .text import abbreviated

SESSION, PROPOSE, CLOSE_SESSION = 0, 1, 4
DONE, REJECTED, RETRY, FAILED, UNKNOWN, SESSION_ENDED, SESSION_OPEN, RESULT_LOST = range(8)
WELCOME, DENIED = 0, 3
RESPONSE = 0


class Denied(Exception):
    """The credentials do not cover the group."""


def counted(data: bytes) -> bytes:
    return struct.pack("<Q", len(data)) + data


class Connection:
    """A connection to one group on one member, authenticated with a credentials file."""

    def __init__(self, address: str, cluster: str, group: int, credentials: Path, version: int) -> None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False  # A member's certificate has no host name.
        context.load_verify_locations(credentials)
        context.load_cert_chain(credentials)
        context.set_alpn_protocols(["libraft"])

        host, port = address.split(":")
        self.socket = context.wrap_socket(socket.create_connection((host, int(port)), SECONDS))
        self.reader = self.socket.makefile("rb")
        self.version = version
        self.calls = 0

        hello = struct.pack("<HH", version, version) + counted(cluster.encode()) + struct.pack("<IQBB", 0, group, 0, 1)
        urgency = struct.pack("<I", 2) if version > 1 else b""
        self.socket.sendall(b"RAFT")
        self.send(hello + urgency)
        greeting = self.receive()
        if greeting[0] != WELCOME:
            self.close()
            raise (Denied if greeting[0] == DENIED else ConnectionRefusedError)(greeting)

    def close(self) -> None:
        self.reader.close()
        self.socket.close()

    def send(self, frame: bytes) -> None:
        self.socket.sendall(struct.pack("<I", len(frame)) + frame)

    def receive(self) -> bytes:
        if not (length := self.reader.read(4)):
            raise ConnectionResetError("the member closed the connection")
        return self.reader.read(int.from_bytes(length, "little"))

    def call(self, request: bytes) -> tuple[int, bytes]:
        """Repeat a request until it has a definite completion, and return that completion's variant and fields."""

        def attempt() -> Optional[tuple[int, bytes]]:
            self.calls += 1
            self.send(struct.pack("<Q", self.calls) + request)
            while not (reply := self.receive()).startswith(struct.pack("<IQ", RESPONSE, self.calls)):
                pass
            return None if reply[12] in (RETRY, UNKNOWN) else (reply[12], reply[16:])

        completion: tuple[int, bytes] = until(attempt, "a definite completion")
        return completion

    def session(self, resumed: Optional[int] = None) -> Optional[int]:
        """Open or resume a session, and return its ID unless the member refuses."""
        option = b"\0" if resumed is None else struct.pack("<BQ", 1, resumed)
        variant, fields = self.call(struct.pack("<I", SESSION) + option)
        return int.from_bytes(fields[:8], "little") if variant == SESSION_OPEN else None

    def close_session(self, session: int) -> None:
        self.call(struct.pack("<I", CLOSE_SESSION) + (struct.pack("<Q", session) if self.version > 1 else b""))

    def propose(self, sequence: int, lowest_outstanding: int, command: bytes) -> tuple[str, bytes]:
        """Return the outcome of a command, including its revision and term, and its result."""
        header = struct.pack("<IQQI", PROPOSE, sequence, lowest_outstanding, 0)
        timeout = struct.pack("<Q", 0) if self.version > 1 else b""
        variant, fields = self.call(header + timeout + counted(command))

        if variant == DONE:
            return "done at revision {} in term {}".format(*struct.unpack_from("<QQ", fields)), fields[24:]
        if variant == REJECTED:
            outcome = "rejected at revision {} in term {} with code {}".format(*struct.unpack_from("<QQi", fields))
            return outcome, fields[28:]
        if variant == FAILED:
            return f"failed for reason {fields[0]}", b""
        return {SESSION_ENDED: "session ended", RESULT_LOST: "result lost"}[variant], b""


def describe_result(application: str, result: bytes) -> str:
    """Show a result. The wording of coordination's "condition failed" error is left out, because it may change."""
    if application != "coordination":
        return abbreviated(result)
    return (result[:12] if result.startswith(struct.pack("<II", 1, 2)) else result).hex()
