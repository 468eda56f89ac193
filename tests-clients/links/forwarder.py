"""A port that forwards connections. It stands for a bootstrap name that is moved, or for a firewall in front of a listener."""

import socket
import threading
from contextlib import suppress

from nodes import Cluster


def host_and_port(address: str) -> tuple[str, int]:
    host, port = address.rsplit(":", 1)
    return host, int(port)


class Forwarder:
    def __init__(self, cluster: Cluster, address: str, target: str) -> None:
        self.address = address
        # A change of the target affects only new connections, like one of a name in DNS.
        self.target = target
        self.lock = threading.Lock()
        self.server: socket.socket | None = None
        self.connections: set[socket.socket] = set()
        self.open()
        cluster.defer(self.close)

    def open(self) -> None:
        self.is_dropping = False
        self.server = socket.create_server(host_and_port(self.address))
        threading.Thread(target=self.accept, args=(self.server,), daemon=True).start()

    def drop(self) -> None:
        """Discards all data in both directions, and ends no connection. Only `close` may follow."""
        self.is_dropping = True

    def close(self) -> None:
        """Ends the open connections, and refuses new ones."""
        with self.lock:
            server, self.server = self.server, None
            for connection in filter(None, (server, *self.connections)):
                with suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)
        if server:
            server.close()

    def accept(self, server: socket.socket) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=(server.accept()[0],), daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        with suppress(OSError), client, socket.create_connection(host_and_port(self.target)) as broker:
            with self.lock:
                if not self.server:
                    return
                self.connections |= {client, broker}
            responses = threading.Thread(target=self.copy, args=(broker, client), daemon=True)
            responses.start()
            self.copy(client, broker)
            responses.join()
            with self.lock:
                self.connections -= {client, broker}

    def copy(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                if not self.is_dropping:
                    sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
