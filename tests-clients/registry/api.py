"""A client of the schema registry's REST API, and what else the scenarios of this directory share.

Importing it makes `../operations` and the packages of requirements.txt importable. A suite of `../run.py` installs those.
"""

import http.client
import json
import subprocess
import sys
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
CACHE = HERE.parents[1] / "target/cache"
PACKAGES = CACHE / "registry-python"
sys.path += [str(HERE.parent / "operations"), str(PACKAGES)]

from confluent_kafka import Consumer, Message, Producer, TopicPartition
from nodes import TIMEOUT_SECONDS, Cluster, Node, expect, expect_equal

PORT, TOPIC = 21681, "_schemas"
# The key, the value and the headers of a record.
Record = tuple[bytes | None, bytes | None, list[tuple[str, bytes]]]


class Registry:
    def __init__(self, host: str, port: int = PORT) -> None:
        self.host, self.port, self.url = host, port, f"http://{host}:{port}"

    def call(self, method: str, target: str, body: object = None, headers: dict[str, str] | None = None) -> tuple[int, Any]:
        """Returns the status and the JSON of the response. The status is 0 if there is none. Bytes are sent as they are."""
        connection = http.client.HTTPConnection(self.host, self.port, timeout=90)
        content = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        try:
            connection.request(method, target, content, {"Content-Type": "application/vnd.schemaregistry.v1+json"} | (headers or {}))
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "null")
        except (OSError, http.client.HTTPException) as error:
            return 0, repr(error)
        finally:
            connection.close()

    def ok(self, method: str, target: str, body: object = None) -> Any:
        status, response = self.call(method, target, body)
        expect(status == 200, f"{method} {target} got {status}: {str(response)[:500]}")
        return response

    def get(self, target: str) -> Any:
        return self.ok("GET", target)

    def register(self, subject: str, schema: object, kind: str = "AVRO", **more: object) -> int:
        return self.ok("POST", f"/subjects/{subject}/versions", submission(schema, kind, **more))["id"]

    def refuses(self, code: int, method: str, target: str, body: object = None, naming: str = "") -> None:
        status, response = self.call(method, target, body)
        what = f"{method} {target} with {str(body)[:150]} got {status}: {str(response)[:500]}"
        expect(status == int(str(code)[:3]) and response["error_code"] == code, f"{what}; expected {code}")
        expect(naming in response["message"], f"{what}, which does not name {naming}")


def submission(schema: object, kind: str = "AVRO", **more: object) -> dict[str, object]:
    return {"schema": schema if isinstance(schema, str) else compact(schema), "schemaType": kind, **more}


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def avro_record(name: str, *fields: dict[str, object]) -> dict[str, object]:
    return {"type": "record", "name": name, "fields": list(fields)}


def reference(name: str, subject: str, version: int = 1) -> dict[str, object]:
    return {"name": name, "subject": subject, "version": version}


def registry_of(node: Node) -> Registry:
    """Switches the node's listener on from its next start."""
    node.keys["ottla.registry.listener"] = f"{node.host}:{PORT}"
    return Registry(node.host)


def start_alone(cluster: Cluster) -> Registry:
    cluster.voters = [1]
    registry = registry_of(cluster[1])
    # This shortens the time for which a new node listens for others.
    cluster.keys["controller.quorum.fetch.timeout.ms"] = 200
    cluster[1].start({"default.replication.factor": 1, "min.insync.replicas": 1, "offsets.topic.replication.factor": 1,
                      "offsets.topic.num.partitions": 1}).wait_until_ready()
    return registry


def attempt(cluster: Cluster, *words: object, stdin: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run([cluster.binary, *map(str, words), "-b", cluster.bootstrap()], env=cluster.environment, input=stdin,
                          capture_output=True, encoding="utf-8", errors="replace", timeout=2 * TIMEOUT_SECONDS, check=False)


def ottla(cluster: Cluster, *words: object, stdin: str = "") -> str:
    done = attempt(cluster, *words, stdin=stdin)
    expect(done.returncode == 0, f"`ottla {' '.join(map(str, words))}` has exited with {done.returncode}: {done.stderr[-600:]}")
    return done.stdout


def produce(cluster: Cluster, topic: str, records: list[Record]) -> list[Any]:
    """Writes to partition 0, and returns the errors."""
    producer, errors = Producer(cluster.client_config() | {"enable.idempotence": True, "queue.buffering.max.messages": 0}), []
    for key, value, headers in records:
        producer.produce(topic, value, key, 0, headers=headers, on_delivery=lambda error, _: error and errors.append(error))
    expect_equal(producer.flush(TIMEOUT_SECONDS), 0, f"the records for {topic} that got no response")
    return errors


def consume(cluster: Cluster, topic: str, count: int) -> list[Message]:
    """Returns the first records of partition 0."""
    consumer = Consumer(cluster.client_config() | {"group.id": "unused", "enable.auto.commit": False, "fetch.wait.max.ms": 10})
    consumer.assign([TopicPartition(topic, 0, 0)])
    messages = consumer.consume(count, TIMEOUT_SECONDS)
    consumer.close()
    expect_equal(sum(not message.error() for message in messages), count, f"the number of records in {topic}")
    return messages
