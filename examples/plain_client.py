"""A minimal client based only on docs/internals/client-protocol.md.

It is blocking, sends one request at a time, and does not support TLS.
"""

import contextlib
import io
import socket
import struct
import time

# Request types.
SESSION = 0
PROPOSE = 1
QUERY = 2
CLOSE_SESSION = 4

# Response types.
DONE = 0
REJECTED = 1
RETRY = 2
FAILED = 3
UNKNOWN = 4
SESSION_ENDED = 5
SESSION_OPEN = 6
RESULT_LOST = 7

GREETING_REFUSED = 1
GREETING_DELETED = 2
GREETING_DENIED = 3
REPLY_ANSWER = 0
REPLY_VIEW = 1
LINEARIZABLE = 0

# The client probes a member that has been silent for this long, and disconnects if the silence lasts as long again.
SILENCE_SECONDS = 2.0


class Rejected(Exception):
    """The state machine rejected the command in `apply` or `validate`."""

    def __init__(self, code: int, reason: bytes):
        super().__init__(code, reason)
        self.code = code
        self.reason = reason


class NotApplied(Exception):
    """The request failed or timed out, and had no effect."""


class Unknown(Exception):
    """The command may have been applied, but its result is not available."""


def _length_prefixed(data):
    return struct.pack("<Q", len(data)) + data


def _milliseconds_until(deadline):
    return max(1, int((deadline - time.monotonic()) * 1000))


def _frame(data):
    return struct.pack("<I", len(data)) + data


class _Reader(io.BytesIO):
    def number(self, layout="Q"):
        return struct.unpack("<" + layout, self.read(struct.calcsize("<" + layout)))[0]

    def length_prefixed(self):
        return self.read(self.number())


class Client:
    """A client for group 1 that connects on first use."""

    def __init__(self, cluster: str, addresses: list[str], name: str):
        self._hello = (
            struct.pack("<HH", 2, 2)  # Minimum and maximum protocol version.
            + _length_prefixed(cluster.encode())
            + struct.pack("<IQB", 0, 1, 1)  # A client of group 1, whose name follows.
            + _length_prefixed(name.encode())
            + b"\1"  # This client will write.
            + struct.pack("<I", 2)  # It connects in order to send a command.
        )
        self._addresses = list(addresses)
        self._socket = None
        self._session = None
        self._lineage = None
        self._sequence = 0
        self._call_id = 0
        self._revision = 0

    def propose(self, command: bytes, timeout: float = 10) -> bytes:
        """Apply a command exactly once, and return its result."""
        sequence = None
        in_doubt = False  # Whether an attempt may already have been applied.
        for deadline in self._attempts(timeout):
            with self._disconnect_on_error():
                self._connect(deadline)
                if in_doubt and self._session is None:
                    raise Unknown("the session ended")
                if not self._has_session and not self._open_session(deadline):
                    continue

                # Only a new command or a new session gets a new sequence number, so that retries are deduplicated.
                if sequence is None or self._sequence == 0:
                    self._sequence += 1
                    sequence = self._sequence

                # The outcome is unknown until a response arrives.
                was_in_doubt = in_doubt
                in_doubt = True
                header = struct.pack("<IQQIQ", PROPOSE, sequence, sequence, 0, _milliseconds_until(deadline))
                kind, fields = self._call(header + _length_prefixed(command), deadline)
                if kind == SESSION_ENDED:
                    self._session = None
                    self._has_session = False
                    raise Unknown("the session ended")
                if kind == RESULT_LOST:
                    raise Unknown("the command was applied, but its result was lost")
                if kind in (DONE, REJECTED, FAILED):
                    return self._result(kind, fields, was_in_doubt)

                in_doubt = was_in_doubt or kind != RETRY
                raise ConnectionError("the member requested a retry")

        error_type = Unknown if in_doubt else NotApplied
        raise error_type(f"timed out: {self._last_error}")

    def query(self, request: bytes, timeout: float = 10, wait: bool = False) -> bytes:
        """Run a linearizable query. With `wait`, the state machine may keep it pending until the timeout."""
        for deadline in self._attempts(timeout):
            with self._disconnect_on_error():
                self._connect(deadline)
                left_ms = _milliseconds_until(deadline)
                # A waiting query runs once more when its wait time has passed, so it must not expire at that moment.
                wait_ms, timeout_ms = (left_ms, left_ms + 1000) if wait else (0, left_ms)
                header = struct.pack("<IIQQB", QUERY, LINEARIZABLE, wait_ms, timeout_ms, 1)
                kind, fields = self._call(header + _length_prefixed(request), deadline)
                if kind in (DONE, REJECTED, FAILED):
                    return self._result(kind, fields)
                raise ConnectionError("the member requested a retry")
        raise NotApplied(f"timed out: {self._last_error}")

    def close(self):
        """Close the session if the member is reachable, then close the connection."""
        if self._socket and self._session is not None:
            with self._disconnect_on_error():
                self._call(struct.pack("<IQ", CLOSE_SESSION, self._session), time.monotonic() + SILENCE_SECONDS)
        self._session = None
        self._disconnect()

    def _attempts(self, timeout):
        deadline = time.monotonic() + timeout
        self._last_error = "no response"
        while time.monotonic() < deadline:
            yield deadline
            time.sleep(0.05)

    @contextlib.contextmanager
    def _disconnect_on_error(self):
        try:
            yield
        except (OSError, struct.error) as error:
            self._last_error = error
            self._disconnect()

    def _disconnect(self):
        if self._socket:
            self._socket.close()
        self._socket = None

    def _connect(self, deadline):
        if self._socket:
            return

        # Rotate through the known members.
        self._addresses.append(self._addresses.pop(0))
        host, port = self._addresses[-1].rsplit(":", 1)
        seconds = max(0.001, min(SILENCE_SECONDS, deadline - time.monotonic()))
        self._socket = socket.create_connection((host.strip("[]"), int(port)), seconds)
        self._buffer = bytearray()
        self._has_session = False

        self._socket.sendall(b"RAFT" + _frame(self._hello))
        greeting = self._receive(min(deadline, time.monotonic() + SILENCE_SECONDS))
        if greeting is None:
            raise ConnectionError("no greeting")
        kind = greeting.number("I")
        if kind == GREETING_DELETED:
            raise ConnectionError("the group was deleted")
        if kind == GREETING_DENIED:
            raise ConnectionError(greeting.read()[8:].decode())
        if kind == GREETING_REFUSED:  # Another member may still accept us.
            raise ConnectionError(greeting.read()[1 + 8 :].decode())
        greeting.read(2 + 8 + 1)  # Skip the version, the server ID and the view's option tag.
        self._update_view(greeting)

    def _update_view(self, view):
        """Update the lineage and the member addresses from a view."""
        lineage = view.read(32)
        first_revision = view.number()
        if self._lineage not in (None, lineage):
            if self._revision and self._revision >= first_revision:
                raise ConnectionError("the group was reset to an earlier revision than this client has seen")
            self._session = None
            self._has_session = False
        self._lineage = lineage

        view.read(8 * view.number("B"))  # Skip the optional leader ID.
        view.read(1)  # Skip whether the member is slow.
        for _ in range(view.number()):
            _member = view.number()
            address = view.length_prefixed().decode()
            if address and address not in self._addresses:
                self._addresses.insert(0, address)

    def _open_session(self, deadline):
        """Resume the current session or open a new one. Return False if the session has ended."""
        known = b"\0" if self._session is None else struct.pack("<BQ", 1, self._session)
        kind, fields = self._call(struct.pack("<I", SESSION) + known, deadline)
        if kind not in (SESSION_OPEN, SESSION_ENDED):
            raise ConnectionError("the member did not open a session")

        if self._session is None:
            self._sequence = 0
        self._has_session = kind == SESSION_OPEN
        self._session = fields.number() if self._has_session else None
        return self._has_session

    def _result(self, kind, fields, in_doubt=False):
        if kind == FAILED:
            error_type = Unknown if in_doubt else NotApplied
            raise error_type(f"failed with reason {fields.number('I')}")

        revision = fields.number()
        _term = fields.number()
        self._revision = max(self._revision, revision)
        if kind == DONE:
            return fields.length_prefixed()
        if in_doubt and revision == 0:
            raise Unknown("validation rejected a retry, but an earlier attempt may have been applied")
        raise Rejected(fields.number("i"), fields.length_prefixed())

    def _send(self, request):
        self._call_id += 1
        self._socket.settimeout(SILENCE_SECONDS)
        self._socket.sendall(_frame(struct.pack("<Q", self._call_id) + request))
        return self._call_id

    def _call(self, request, deadline):
        """Send a request and return the response's type and fields. Probe the member if it stays silent."""
        call = self._send(request)
        probe = None
        while True:
            reply = self._receive(min(deadline, time.monotonic() + SILENCE_SECONDS))
            if reply is None:
                if probe or time.monotonic() >= deadline:
                    raise TimeoutError("no response")
                probe = self._send(struct.pack("<IIQQB", QUERY, LINEARIZABLE, 0, 0, 0))
                continue

            reply_kind = reply.number("I")
            if reply_kind == REPLY_VIEW:
                self._update_view(reply)
            elif reply_kind == REPLY_ANSWER:
                call_id = reply.number()
                kind = reply.number("I")
                if call_id == call:
                    return kind, reply
                if call_id == probe and kind == DONE:
                    probe = None

    def _receive(self, deadline):
        """Return the next frame, or None if the deadline passes first."""
        while len(self._buffer) < (size := 4 + int.from_bytes(self._buffer[:4], "little")):
            remaining = deadline - time.monotonic()
            if remaining <= 0:
                return None

            self._socket.settimeout(remaining)
            with contextlib.suppress(socket.timeout):
                data = self._socket.recv(65536)
                if not data:
                    raise ConnectionError("the member closed the connection")
                self._buffer += data

        frame = self._buffer[4:size]
        self._buffer = self._buffer[size:]
        return _Reader(frame)
