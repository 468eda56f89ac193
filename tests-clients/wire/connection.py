"""One plain socket to the broker: whole requests, or any bytes at all.

`ask` sends proper requests by the schemas; `send` and `fate` are for bytes that no client would send.
"""

import socket
import struct
import time
from contextlib import suppress

import coverage
from schema import unsigned_varint

API_VERSIONS = 18
# How long a scene waits for something that must happen. Only a hang takes so long.
TIMEOUT_SECONDS = 90


def attempts():
    """Yields until the timeout is over, for a loop that polls."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        yield


class Closed(Exception):
    """The broker has closed the connection."""


class Connection:
    def __init__(self, address, schemas, client_id="wire", timeout=TIMEOUT_SECONDS, source=None):
        """`source` is the client's address that the broker sees."""
        host, port = address.rsplit(":", 1)
        self.schemas, self.client_id = schemas, client_id
        self.socket = socket.create_connection((host, int(port)), timeout=timeout, source_address=source and (source, 0))
        self.correlation = 0

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()

    def header(self, key, version, flexible):
        self.correlation += 1
        client_id = self.client_id.encode()
        head = struct.pack(">hhih", key, version, self.correlation, len(client_id)) + client_id
        # Also in a flexible header the client id has the old form, but tags follow.
        return head + (unsigned_varint(0) if flexible else b"")

    def frame(self, api, version, body):
        """The bytes of a request, with the length in front."""
        request = self.schemas.request(api)
        content = (self.header(request.key, version, version in request.flexible)
                   + (body if isinstance(body, bytes) else request.encode(version, body)))
        return struct.pack(">i", len(content)) + content

    def ask(self, api, version, body):
        self.send(self.frame(api, version, body))
        return self.answer(api, version)

    def answer(self, api, version):
        content = self.receive()
        correlation = int.from_bytes(content[:4], "big")
        assert correlation == self.correlation, f"answer to {correlation}, wanted {self.correlation}"
        response = self.schemas.response(api)
        tagged_header = version in response.flexible and response.key != API_VERSIONS
        assert not tagged_header or content[4] == 0, "tags in the header"
        answer = response.decode(version, content[5 if tagged_header else 4:])
        coverage.note(api, version, answer)
        return answer

    def send(self, content):
        try:
            self.socket.sendall(content)
        except (BrokenPipeError, ConnectionResetError) as error:
            raise Closed from error

    def receive(self):
        size = int.from_bytes(self.exactly(4), "big")
        return self.exactly(size)

    def exactly(self, count):
        parts, left = [], count
        while left:
            try:
                part = self.socket.recv(min(left, 1 << 20))
            except ConnectionResetError as error:
                raise Closed from error
            if not part:
                raise Closed
            parts.append(part)
            left -= len(part)
        return b"".join(parts)

    def hang_up(self):
        """Closes the connection, and returns once the broker has closed its end too."""
        with self.socket, suppress(OSError):
            self.socket.settimeout(TIMEOUT_SECONDS)
            self.socket.shutdown(socket.SHUT_WR)
            while self.socket.recv(1 << 16):
                pass

    def fate(self, within_seconds=TIMEOUT_SECONDS):
        """What happens on the connection in this time: `closed`, `answered` or `silent`."""
        self.socket.settimeout(within_seconds)
        try:
            return "answered" if self.socket.recv(1) else "closed"
        except ConnectionResetError:
            return "closed"
        except TimeoutError:
            return "silent"
