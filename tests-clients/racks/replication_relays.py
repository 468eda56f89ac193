"""Relays in front of the brokers' inter-broker listeners, which can hold back the requests of one broker's replica fetchers."""

import socket
from contextlib import suppress
from threading import Event, Thread


class ReplicationRelays:
    def __init__(self, ports: dict[int, int], follower: int) -> None:
        """`ports` maps each advertised port to the port on which the broker listens."""
        self.client_id = f"broker-{follower}-".encode()
        self.passes = Event()
        self.passes.set()
        for advertised, target in ports.items():
            Thread(target=self.accept, args=(socket.create_server(("127.0.0.1", advertised)), target), daemon=True).start()

    def accept(self, server: socket.socket, target: int) -> None:
        while True:
            client, _ = server.accept()
            try:
                broker = socket.create_connection(("127.0.0.1", target))
            except OSError:
                client.close()
                continue
            for source, sink in ((client, broker), (broker, client)):
                sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                Thread(target=self.copy, args=(source, sink), daemon=True).start()

    def copy(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(1 << 16):
                # The client id is in the header of each request.
                if self.client_id in data[:64] and b"fetcher" in data[:64]:
                    self.passes.wait()
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
