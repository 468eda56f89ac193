"""The requests by which the harness itself asks a broker: Metadata (v1) and DescribeConfigs (v1), both without a client library."""

import socket
import struct

ANSWER_SECONDS_MAX = 60
METADATA, DESCRIBE_CONFIGS = 3, 32
TOPIC, BROKER = 2, 4


class Reader:
    def __init__(self, body):
        self.body, self.at = body, 0

    def take(self, kind):
        (value,) = struct.unpack_from(f">{kind}", self.body, self.at)
        self.at += struct.calcsize(f">{kind}")
        return value

    def text(self):
        """A string, or None for null."""
        size = self.take("h")
        self.at += max(0, size)
        return None if size < 0 else self.body[self.at - size:self.at].decode()

    def numbers(self):
        return [self.take("i") for _ in range(self.take("i"))]


def ask(broker, api, body):
    """Sends version 1 of a request. Returns the reader of the answer, which stands behind the header."""
    request = struct.pack(">hhih", api, 1, 1, -1) + body
    with socket.create_connection((broker.host, broker.port), timeout=ANSWER_SECONDS_MAX) as connection:
        connection.sendall(len(request).to_bytes(4, "big") + request)
        stream = connection.makefile("rb")
        answer = Reader(stream.read(int.from_bytes(stream.read(4), "big")))
    answer.take("i")  # correlation id
    return answer


def metadata(broker):
    """How many brokers this broker knows, and for each topic a list of (partition, replicas, in-sync replicas)."""
    answer = ask(broker, METADATA, struct.pack(">i", -1))
    brokers = answer.take("i")
    for _ in range(brokers):
        answer.take("i"), answer.text(), answer.take("i"), answer.text()
    answer.take("i")  # controller
    topics = {}
    for _ in range(answer.take("i")):
        _, topic, _ = answer.take("h"), answer.text(), answer.take("b")
        partitions = topics[topic] = []
        for _ in range(answer.take("i")):
            _, partition, _ = answer.take("h"), answer.take("i"), answer.take("i")
            partitions.append((partition, answer.numbers(), answer.numbers()))
    return brokers, topics


def configs(broker, resources):
    """Describes `resources`, which are pairs of a kind and a name. Gives the name of the resource, the key, whether it is sensitive, and
    all values that the answer has for it. Resources that the broker refuses to describe are left out."""
    asked = b"".join(struct.pack(">bh", kind, len(name)) + name.encode() + struct.pack(">i", -1) for kind, name in resources)
    answer = ask(broker, DESCRIBE_CONFIGS, struct.pack(">i", len(resources)) + asked + b"\1")
    answer.take("i")  # throttled for so long
    for _ in range(answer.take("i")):
        _, _, _, resource = answer.take("h"), answer.text(), answer.take("b"), answer.text()
        for _ in range(answer.take("i")):
            key, value, _, _, is_sensitive = answer.text(), answer.text(), answer.take("b"), answer.take("b"), answer.take("b")
            synonyms = [(answer.text(), answer.text(), answer.take("b")) for _ in range(answer.take("i"))]
            yield resource, key, bool(is_sensitive), [given for given in (value, *(synonym[1] for synonym in synonyms)) if given is not None]
