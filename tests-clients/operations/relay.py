"""Relays between the nodes of a cluster. They see every request, and can act as an older release or as a firewall that has lost its state."""

import socket
import struct
import threading
import time
from contextlib import suppress

API_VERSIONS = 18


def read_frame(connection):
    length = connection.recv(4, socket.MSG_WAITALL)
    if len(length) < 4:
        raise ConnectionError("closed")
    return length + connection.recv(int.from_bytes(length), socket.MSG_WAITALL)


class Relays:
    def __init__(self, cluster):
        self.cluster = cluster
        # The highest version that is shown for an API key at a port. None hides the API.
        self.versions_max = {}
        # By how many seconds the requests with an API key are delayed.
        self.delays = {}
        # The API key and the version of each request that was seen.
        self.requests = set()
        # The client id of each connection that was opened, and the connections whose bytes vanish.
        self.client_ids, self.dropped = {}, set()

    def add(self, address, target):
        server = socket.create_server(address)
        self.cluster.defer(server.close)
        threading.Thread(target=self.accept, args=(server, target), daemon=True).start()

    def drop_all(self):
        """Swallows from now on whatever is sent on the connections that exist."""
        self.cluster.may_set_aside = True
        self.dropped |= set(self.client_ids)

    def accept(self, server, target):
        with suppress(OSError):
            while True:
                threading.Thread(target=self.pass_requests, args=(server.accept()[0], target), daemon=True).start()

    def pass_requests(self, client, target):
        with suppress(OSError), client, socket.create_connection(target) as node:
            threading.Thread(target=self.pass_responses, args=(node, client, target[1]), daemon=True).start()
            try:
                while frame := read_frame(client):
                    key, version, _, length = struct.unpack_from(">hhih", frame, 4)
                    self.client_ids[client] = frame[14:14 + length].decode()
                    if client not in self.dropped:
                        self.requests.add((key, version))
                        time.sleep(self.delays.get(key, 0))
                        node.sendall(frame)
            finally:
                node.shutdown(socket.SHUT_RDWR)

    def pass_responses(self, node, client, port):
        with suppress(OSError):
            # Each connection begins with ApiVersions.
            client.sendall(lowered(read_frame(node), self.versions_max.get(port, {})))
            while data := node.recv(65536):
                if client not in self.dropped:
                    client.sendall(data)
        if client not in self.dropped:
            with suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)


def versions_in(frame):
    """The key, the lowest and the highest version of each API in a flexible ApiVersions response with fewer than 127 of them."""
    return list(struct.iter_unpack(">hhhx", frame[11:11 + 7 * (frame[10] - 1)]))


def lowered(frame, versions_max):
    apis = versions_in(frame)
    shown = [struct.pack(">hhhx", key, low, limit) for key, low, high in apis if (limit := versions_max.get(key, high)) is not None]
    body = frame[4:10] + bytes([len(shown) + 1]) + b"".join(shown) + frame[11 + 7 * len(apis):]
    return struct.pack(">i", len(body)) + body


def advertised_versions(address):
    """The highest version of each API that a broker advertises."""
    request = struct.pack(">hhihx", API_VERSIONS, 3, 1, -1) + b"\x02a\x021\x00"
    with socket.create_connection(address, timeout=90) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        return {key: high for key, _, high in versions_in(read_frame(connection))}
