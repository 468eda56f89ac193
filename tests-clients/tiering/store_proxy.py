"""An HTTP proxy on 127.0.0.1 that makes an object store slow or faulty, and counts its requests.

    with Minio(home) as store, StoreProxy(store.port, delay_seconds=0.05, bytes_per_second=50 << 20) as proxy:
        properties = store.properties(port=proxy.port)
        proxy.fault = Fault.HANG

It forwards requests unchanged, so their signatures hold. Its attributes may be changed at any time.
"""

import socket
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto
from io import BufferedReader
from typing import Self

PIECE_BYTES = 1 << 20
SLOW_DOWN = b"<Error><Code>SlowDown</Code></Error>"


class Fault(Enum):
    NONE = auto()
    # The request waits for the end of the fault, and then its connection closes. The store never sees it.
    HANG = auto()
    # The response is 503 SlowDown.
    THROTTLE = auto()
    # The body of a successful response to a GET has a flipped bit.
    DAMAGE_RESPONSE = auto()
    # The body of a request has a flipped bit.
    DAMAGE_REQUEST = auto()
    # The store acts on the request, and then the connection closes.
    LOSE_RESPONSE = auto()


class StoreProxy:
    def __init__(self, store_port: int, delay_seconds: float = 0, bytes_per_second: int | None = None) -> None:
        self.store_port = store_port
        # The time that is added to each request, and the speed of each connection.
        self.delay_seconds = delay_seconds
        self.bytes_per_second = bytes_per_second
        self.fault = Fault.NONE
        # Which requests the fault affects, by their method and their path with its query.
        self.affects: Callable[[str, str], bool] = lambda _method, _path: True
        # By method, where a listing counts as LIST. The bytes are those of the bodies in both directions.
        self.requests: Counter[str] = Counter()
        self.bytes: Counter[str] = Counter()
        # The method and the path of each request.
        self.log: list[tuple[str, str]] = []
        self.lock = threading.Lock()
        self.clients: set[socket.socket] = set()
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=256)
        self.port: int = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.fault = Fault.NONE
        with self.lock:
            for connection in [self.listener, *self.clients]:
                with suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def reset_counts(self) -> None:
        with self.lock:
            self.requests.clear()
            self.bytes.clear()
            self.log.clear()

    def accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=[self.listener.accept()[0]], daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        with self.lock:
            self.clients.add(client)
        with suppress(OSError), client, socket.create_connection(("127.0.0.1", self.store_port)) as store:
            for connection in (client, store):
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with client.makefile("rb") as requests, store.makefile("rb") as responses:
                while True:
                    self.exchange(client, requests, store, responses)
        with self.lock:
            self.clients.remove(client)

    def exchange(self, client: socket.socket, requests: BufferedReader, store: socket.socket, responses: BufferedReader) -> None:
        head, headers = read_head(requests)
        method, path = head.decode().split(" ")[:2]
        fault = self.fault if self.affects(method, path) else Fault.NONE
        if "list-type=" in path or "comp=list" in path:
            method = "LIST"
        with self.lock:
            self.requests[method] += 1
            self.log.append((method, path))
        if fault is Fault.HANG:
            while self.fault is Fault.HANG:
                time.sleep(0.05)
            raise ConnectionAbortedError
        time.sleep(self.delay_seconds)
        if fault is Fault.THROTTLE:
            requests.read(int(headers.get("content-length", 0)))
            client.sendall(b"HTTP/1.1 503 Slow Down\r\nContent-Length: %d\r\n\r\n%s" % (len(SLOW_DOWN), SLOW_DOWN))
            return
        store.sendall(head)
        # A store may refuse a request and close the connection before it has the whole body.
        with suppress(BrokenPipeError, ConnectionResetError):
            self.copy_body(method, headers, requests, store, is_damaged=fault is Fault.DAMAGE_REQUEST)
        head, headers = read_head(responses)
        if fault is Fault.LOSE_RESPONSE:
            raise ConnectionAbortedError
        client.sendall(head)
        if method != "HEAD":
            is_damaged = fault is Fault.DAMAGE_RESPONSE and method == "GET" and head.split()[1].startswith(b"2")
            self.copy_body(method, headers, responses, client, is_damaged=is_damaged)

    def copy_body(self, method: str, headers: dict[str, str], source: BufferedReader, target: socket.socket, *, is_damaged: bool) -> None:
        if headers.get("transfer-encoding") != "chunked":
            self.copy(method, int(headers.get("content-length", 0)), source, target, is_damaged=is_damaged)
            return
        while line := source.readline():
            target.sendall(line)
            size = int(line, 16)
            self.copy(method, size, source, target, is_damaged=is_damaged)
            target.sendall(source.readline())
            if size == 0:
                return
        raise ConnectionAbortedError

    def copy(self, method: str, size: int, source: BufferedReader, target: socket.socket, *, is_damaged: bool) -> None:
        started = time.monotonic()
        for at in range(0, size, PIECE_BYTES):
            piece = bytearray(min(PIECE_BYTES, size - at))
            if source.readinto(piece) < len(piece):
                raise ConnectionAbortedError
            if is_damaged and at <= size // 2 < at + len(piece):
                piece[size // 2 - at] ^= 1
            if self.bytes_per_second:
                time.sleep(max(0, started + (at + len(piece)) / self.bytes_per_second - time.monotonic()))
            with self.lock:
                self.bytes[method] += len(piece)
            target.sendall(piece)


def read_head(source: BufferedReader) -> tuple[bytes, dict[str, str]]:
    """The bytes of a message before its body, and its headers in lower case."""
    lines = []
    while (line := source.readline()) != b"\r\n":
        if not line:
            raise ConnectionAbortedError
        lines.append(line)
    fields = (line.decode().lower().partition(":") for line in lines[1:])
    return b"".join(lines) + b"\r\n", {name: value.strip() for name, _, value in fields}
