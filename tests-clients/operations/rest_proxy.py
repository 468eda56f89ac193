"""The REST proxy: each route, format and error, groups, a killed leader, and the commands of docs/rest-proxy.md.

A number such as kafka-rest#121 names a public report of a fault that another proxy has had.
"""

import base64
import json
import os
import re
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from api_client import AUTHORIZER, Api, Reply, basic, plain, start
from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    Message,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import NewPartitions
from nodes import (
    ROOT,
    TIMEOUT_SECONDS,
    Cluster,
    Node,
    expect,
    expect_equal,
    run,
    wait_until,
)
from shapes import needs

REGISTRY, PROXY = 21081, 21082
V2 = "application/vnd.kafka.v2+json"
QUICK_GROUPS = {"group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 1}
ONE_NODE = {"offsets.topic.replication.factor": 1, "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1,
            "transaction.state.log.num.partitions": 1}
AVRO = json.dumps({"type": "record", "name": "Order", "namespace": "shop",
                   "fields": [{"name": "id", "type": "long"}, {"name": "note", "type": ["null", "string"]}]})
JSON_SCHEMA = json.dumps({"type": "object", "properties": {"id": {"type": "integer"}}, "required": ["id"]})
PROTOBUF = 'syntax = "proto3"; message Order { int64 order_id = 1; }'
Json = dict[str, Any]


def listeners(node: Node) -> Json:
    return QUICK_GROUPS | {"ottla.registry.listener": f"{node.host}:{REGISTRY}", "ottla.proxy.listener": f"{node.host}:{PROXY}"}


def serve(cluster: Cluster, keys: Json | None = None, protocol: str | None = None) -> Api:
    node = start(cluster[1], listeners(cluster[1]) | ONE_NODE | (keys or {}), protocol)
    node.wait_until_ready()
    return Api(node, port=PROXY)


def media_type(embedded: str) -> str:
    return f"application/vnd.kafka.{embedded}.v2+json"


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def expect_error(reply: Reply, code: int, text: str = "") -> None:
    expect_equal(reply.expect(int(str(code)[:3]), text).json["error_code"], code, f"the code of {reply.body[:200]!r}")


def post(api: Api, topic: str, records: list[Any], embedded: str = "json", **fields: Any) -> Reply:
    return api.post(f"/topics/{topic}", {"records": records} | fields, {"Content-Type": media_type(embedded)})


def written(reply: Reply) -> list[tuple[int, int]]:
    offsets = reply.expect(200).json["offsets"]
    expect(all(it["error_code"] is None and it["error"] is None for it in offsets), f"a record has failed: {reply.body[:400]!r}")
    return [(it["partition"], it["offset"]) for it in offsets]


def messages(cluster: Cluster, topic: str, count: int) -> list[Message]:
    """The first records of partition 0, as confluent-kafka reads them."""
    with closing(Consumer(cluster.client_config() | {"group.id": "unused", "enable.auto.commit": False, "fetch.wait.max.ms": 50})) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        found = consumer.consume(count, TIMEOUT_SECONDS)
    expect(len(found) == count and not any(it.error() for it in found), f"{topic} has {len(found)} records, not {count}")
    return found


def at(topic: str, partition: int = 0, **more: int) -> Json:
    return {"topic": topic, "partition": partition} | more


class Instance:
    """A consumer instance, which by default reads JSON from the earliest offset."""

    def __init__(self, api: Api, group: str, settings: Json | None = None) -> None:
        self.api = api
        created = api.post(f"/consumers/{group}", {"format": "json", "auto.offset.reset": "earliest"} | (settings or {})).expect(200).json
        self.path = f"/consumers/{group}/instances/{created['instance_id']}"
        expect_equal(created["base_uri"], f"http://{api.node.host}:{PROXY}{self.path}", "base_uri")

    def call(self, method: str, route: str, body: Json | None = None, headers: Json | None = None) -> Reply:
        text = None if body is None else json.dumps(body)
        return self.api.request(method, f"{self.path}/{route}".rstrip("/"), text, {"Content-Type": V2} | (headers or {}))

    def subscribe(self, *topics: str) -> Instance:
        self.call("POST", "subscription", {"topics": topics}).expect(204)
        return self

    def assign(self, topic: str, partition: int = 0) -> Instance:
        self.call("POST", "assignments", {"partitions": [at(topic, partition)]}).expect(204)
        return self

    def assigned(self) -> list[tuple[str, int]]:
        return [(it["topic"], it["partition"]) for it in self.call("GET", "assignments").expect(200).json["partitions"]]

    def poll(self, query: str = "timeout=30000") -> list[Json]:
        return self.call("GET", f"records?{query}").expect(200).json

    def read(self, count: int) -> list[Json]:
        records: list[Json] = []
        while len(records) < count:
            more = self.poll()
            expect(more, f"only {len(records)} of {count} records have arrived")
            records += more
        expect_equal(len(records), count, "the number of records")
        return records

    def values(self, count: int) -> list[Any]:
        return [record["value"] for record in self.read(count)]

    def committed(self, topic: str) -> list[int]:
        return [it["offset"] for it in self.call("GET", "offsets", {"partitions": [at(topic)]}).expect(200).json["offsets"]]

    def delete(self) -> None:
        self.call("DELETE", "").expect(204)


def produce_plain_formats(cluster: Cluster, api: Api) -> None:
    cluster.create_topic("plain", [[1]])
    # kafka-rest#1000 and #759: plain JSON. #121: null is not the text "null". #523 and karapace#1360: headers.
    body = '{"records": [{"key": "a b", "value": {"n": [9007199254740993, 1.50, 1e400], "s": "\\" }"}}, {"key": null, "value": null}]}'
    reply = api.request("POST", "/topics/plain", body, {"Content-Type": "application/json; charset=UTF-8"})
    expect_equal((written(reply), reply.json["value_schema_id"], reply.headers["Content-Type"]), ([(0, 0), (0, 1)], None, V2), "the response")
    headers = [{"key": "h", "value": encoded(b"\xff")}, {"key": "h", "value": None}]
    written(post(api, "plain/partitions/0", [{"key": encoded(b"\0\xfe"), "value": "", "headers": headers}], "binary"))
    written(post(api, "plain", [{"value": "héllo"}], "string"))
    exact = b'{"n":[9007199254740993,1.50,1e400],"s":"\\" }"}'
    found = messages(cluster, "plain", 4)
    expected = [(b'"a b"', exact), (None, None), (b"\0\xfe", b""), (None, "héllo".encode())]
    expect_equal([(it.key(), it.value()) for it in found], expected, "the records")
    expect_equal(found[2].headers(), [("h", b"\xff"), ("h", None)], "the headers")
    records = Instance(api, "plain", {"format": "binary"}).assign("plain").read(4)
    expect_equal(records[1], at("plain", offset=1) | {"key": None, "value": None}, "a record without headers")
    expect_equal(records[2], at("plain", offset=2) | {"key": encoded(b"\0\xfe"), "value": "", "headers": headers}, "a binary record")
    reply = Instance(api, "plain").assign("plain").call("GET", "records?timeout=30000").expect(200, exact.decode())
    expect_equal(reply.headers["Content-Type"], media_type("json"), "the type of the records")

    # kafka-rest#112: text that is not base64 is refused, not mangled. No request below writes its valid first record.
    expect_error(post(api, "plain", [{"value": "YQ=="}, {"value": "not base64"}], "binary"), 422, "records[1]")
    for bad in (7, {"total": 1}, {"value": 1, "partition": -1}, {"value": 1, "headers": [{"key": "h", "value": "!"}]}):
        expect_error(post(api, "plain", [{"value": 1}, bad]), 422, "records[1]")
    expect_error(post(api, "plain", []), 422, "records")
    for text, code in (("", 422), ("[]", 422), ('{"records": [', 400), (b'{"\xff": 1}', 400), (" " * (9 << 20), 413)):
        expect_error(api.request("POST", "/topics/plain", text, {"Content-Type": "application/json"}), code)
    expect_error(post(api, "plain", [{"value": 1}], "xml"), 415)
    expect_error(post(api, "plain/partitions/1", [{"value": 1}]), 40402)
    expect_error(post(api, "no%20name", [{"value": 1}]), 40002)
    expect_error(post(api, "x" * 250, [{"value": 1}]), 40002, "249")
    expect_error(post(api, "plain", [{}] * 100_001), 413, "100000")
    expect_error(post(api, "plain", [{str(number): 1 for number in range(101)} | {"value": 1}]), 422, "fields")
    expect_equal(api.get("/topics/plain/partitions/0/offsets").expect(200).json, {"beginning_offset": 0, "end_offset": 4}, "the offsets")


def produce_to_partitions(cluster: Cluster, api: Api) -> None:
    cluster.create_topic("keyed", [[1]] * 5)
    keys, chosen = [f"key-{number}" for number in range(40)], {}
    producer = Producer(cluster.client_config() | {"partitioner": "murmur2_random"})
    for key in keys:
        producer.produce("keyed", b"", key, on_delivery=lambda _, message: chosen.update({message.key().decode(): message.partition()}))
    expect_equal(producer.flush(TIMEOUT_SECONDS), 0, "the unsent records")
    partitions = [partition for partition, _ in written(post(api, "keyed", [{"key": key} for key in keys], "string"))]
    expect_equal(partitions, [chosen[key] for key in keys], "the partitions of keys")
    used = {written(post(api, "keyed", [{"value": 1}]))[0][0] for _ in range(4)}
    expect(len(used) > 1, f"records without a key all go to {used}")
    offsets = post(api, "keyed", [{"value": 1, "partition": 4}, {"value": 1, "partition": 5}]).expect(200).json["offsets"]
    expect_equal([(it["partition"], it["error_code"]) for it in offsets], [(4, None), (None, 40402)], "the outcomes")
    admin = cluster.admin()
    admin.create_partitions([NewPartitions("keyed", 6)])["keyed"].result(TIMEOUT_SECONDS)
    wait_until(lambda: post(api, "keyed/partitions/5", [{"value": 1}]).status == 200, "the new partition is known")

    cluster.create_topic("small", [[1]], {"max.message.bytes": "1000"})
    values = ["a" * 600, "b" * 600, "c" * 2000, "d"]
    offsets = post(api, "small", [{"value": value} for value in values], "string").expect(200).json["offsets"]
    expect_equal([(it["offset"], it["error_code"]) for it in offsets], [(0, None), (1, None), (None, 50002), (None, 50002)], "the outcomes")
    expect_equal(written(post(api, "small", [{"value": "e"}], "string")), [(0, 2)], "the offset after a failure")

    cluster.create_topic("busy", [[1]])
    with ThreadPoolExecutor(12) as pool:
        replies = list(pool.map(lambda number: written(post(api, "busy", [{"value": number}] * 2)), range(48)))
    stored = cluster.consume("busy")
    expect_equal([[int(stored[offset]) for _, offset in reply] for reply in replies], [[n, n] for n in range(48)], "the values at the offsets")
    expect_equal(len(stored), 96, "the number of records")


def describe_the_cluster(cluster: Cluster, api: Api) -> None:
    cluster.create_topic("shown", [[1], [1]], {"retention.ms": "123456"})
    partitions = [{"partition": index, "leader": 1, "replicas": [{"broker": 1, "leader": True, "in_sync": True}]} for index in (0, 1)]
    for path, expected in (("/", {}), ("/brokers", {"brokers": [1]}), ("/topics/shown/partitions", partitions),
                           ("/topics/shown/partitions/1", partitions[1])):
        expect_equal(api.get(path).expect(200).json, expected, path)
    topic, names = api.get("/topics/shown").expect(200).json, api.get("/topics").expect(200).json
    expect_equal((topic["name"], topic["configs"]["retention.ms"], topic["partitions"]), ("shown", "123456", partitions), "the topic")
    expect("shown" in names and "__consumer_offsets" not in names, f"the topics are {names}")
    clusters = api.get("/v3/clusters").expect(200, "KafkaClusterList").json["data"]
    path = f"/v3/clusters/{cluster.admin().list_topics(timeout=TIMEOUT_SECONDS).cluster_id}"
    expect_equal([api.get(path).expect(200).json], clusters, "the clusters")
    expect_equal(clusters[0]["topics"], {"related": f"http://{api.node.host}:{PROXY}{path}/topics"}, "the link to the topics")
    topic = api.get(f"{path}/topics/shown").expect(200).json
    expect_equal((topic["topic_name"], topic["partitions_count"], topic["replication_factor"]), ("shown", 2, 1), "the topic in v3")
    expect(topic in api.get(f"{path}/topics").expect(200).json["data"], "the list lacks the topic")
    for missing, code in (("/topics/none", 40401), ("/topics/none/partitions", 40401), ("/topics/shown/partitions/2", 40402),
                          ("/topics/shown/partitions/x/offsets", 40402), (f"{path}/topics/none", 40403), ("/v3/clusters/other", 404),
                          ("/nothing", 404)):
        expect_error(api.get(missing), code)
    expect_error(api.request("DELETE", "/topics/shown"), 405)


def records_are_produced_and_topics_described(cluster: Cluster) -> None:
    api = serve(cluster, {"auto.create.topics.enable": "false"})
    with ThreadPoolExecutor(1) as pool:
        # The proxy waits a few seconds for a topic that may just have been created.
        missing = pool.submit(post, api, "none", [{"value": 1}])
        produce_plain_formats(cluster, api)
        produce_to_partitions(cluster, api)
        describe_the_cluster(cluster, api)
        expect_error(missing.result(), 40401)


def use_schemas(cluster: Cluster, api: Api) -> None:
    registry = Api(api.node, port=REGISTRY)
    cases: tuple[Any, ...] = (("avro", AVRO, {"id": 1, "note": {"string": "a"}}, b"\x02\x02\x02a", {"id": "x", "note": None}),
             ("jsonschema", JSON_SCHEMA, {"id": 1}, b'{"id":1}', {}),
             ("protobuf", PROTOBUF, {"orderId": "1"}, b"\0\x08\x01", {"orderId": "x"}))
    for embedded, schema, value, payload, invalid in cases:
        cluster.create_topic(embedded, [[1]])
        # kafka-rest#118: keys with a schema.
        reply = post(api, embedded, [{"key": value, "value": value}], embedded, key_schema=schema, value_schema=schema)
        written(reply)
        schema_id = registry.get(f"/subjects/{embedded}-value/versions/1").expect(200).json["id"]
        expect_equal((reply.json["key_schema_id"], reply.json["value_schema_id"]), (schema_id, schema_id), "the ids")
        written(post(api, embedded, [{"value": value}, {"value": None}], embedded, value_schema_id=schema_id))
        framed = b"\0" + schema_id.to_bytes(4, "big") + payload
        stored = [(it.key(), it.value()) for it in messages(cluster, embedded, 3)]
        expect_equal(stored, [(framed, framed), (None, framed), (None, None)], f"the bytes of {embedded}")
        records = Instance(api, embedded, {"format": embedded}).assign(embedded).read(3)
        expect_equal([(it["key"], it["value"]) for it in records], [(value, value), (None, value), (None, None)], f"the JSON of {embedded}")
        expect_error(post(api, embedded, [{"key": value}], embedded, value_schema_id=schema_id), 42201)
        expect_error(post(api, embedded, [{"value": value}], embedded), 42202)
        expect_error(post(api, embedded, [{"value": value}, {"value": invalid}], embedded, value_schema_id=schema_id), 42203, "records[1]")
        expect_error(post(api, embedded, [{"value": value}], embedded, value_schema="{"), 42205)
    expect_error(post(api, "avro", [{"value": 1}], "avro", value_schema='"int"'), 42205, "value_schema")
    expect_error(post(api, "avro", [{"value": 1}], "avro", value_schema_id=999), 42205)
    expect_error(post(api, "avro", [{"value": 1}], "avro", value_schema_id=schema_id), 42205, "protobuf")
    written(post(api, "avro", [{"value": encoded(b"\0\0\0\x03\xe7")}], "binary"))
    reader = Instance(api, "unknown", {"format": "avro"}).assign("avro")
    reader.read(3)
    expect_error(reader.call("GET", "records?timeout=30000"), 50002, "offset 3")


def use_version_3(cluster: Cluster, api: Api) -> None:
    cluster.create_topic("three", [[1]], {"retention.ms": "-1"})
    cluster_id = api.get("/v3/clusters").expect(200).json["data"][0]["cluster_id"]
    path, json_type = f"/v3/clusters/{cluster_id}/topics/three/records", {"Content-Type": "application/json"}

    def stream(*objects: Json, end: str = "") -> list[Json]:
        reply = api.request("POST", path, "\n".join(map(json.dumps, objects)) + end, json_type).expect(200)
        return [json.loads(line) for line in reply.body.splitlines()]

    # kafka-rest#210: a plain key beside an Avro value.
    order = {"id": 1, "note": None}
    first = {"key": {"type": "STRING", "data": "k}"}, "value": {"type": "AVRO", "schema": AVRO, "data": order}, "partition_id": 0,
             "headers": [{"name": "h", "value": encoded(b"v")}], "timestamp": "2020-01-02T04:04:05.678901+01:00"}
    [line] = stream(first)
    described = {"type": "AVRO", "subject": "three-value", "schema_id": line["value"]["schema_id"], "schema_version": 1, "size": 7}
    expected = {"error_code": 200, "cluster_id": cluster_id, "topic_name": "three", "partition_id": 0, "offset": 0,
                "timestamp": "2020-01-02T03:04:05.678Z", "key": {"type": "STRING", "size": 2}, "value": described}
    expect_equal(line, expected, "the response")
    [message] = messages(cluster, "three", 1)
    expect_equal((message.key(), message.headers(), message.timestamp()[1]), (b"k}", [("h", b"v")], 1577934245678), "the record")
    choices: tuple[Json, ...] = ({}, {"schema_version": 1}, {"schema_id": described["schema_id"]}, {"subject": "three-value"})
    lines = stream(*({"value": {"data": order} | choice} for choice in choices))
    expect_equal([(it["offset"], it["value"]) for it in lines], [(offset, described) for offset in range(1, 5)], "the lines")
    lines = stream({"value": {"type": "AVRO", "schema": AVRO, "subject_name_strategy": "TOPIC_RECORD_NAME", "data": order}},
                   {"key": {"type": "JSONSCHEMA", "schema": JSON_SCHEMA, "data": {"id": 1}},
                    "value": {"type": "PROTOBUF", "schema": PROTOBUF, "subject": "other", "data": {"orderId": "1"}}})
    expect_equal([it["value"]["subject"] for it in lines] + [lines[1]["key"]["type"]], ["three-shop.Order", "other", "JSONSCHEMA"], "the subjects")
    good = {"value": {"type": "JSON", "data": [1]}}
    bad: tuple[Json, ...] = ({"value": {"type": "BINARY", "data": "!"}}, {"value": {"total": 1}}, {"records": []}, {"value": {"data": {"id": "x"}}},
           {"value": {"type": "XML", "data": 1}}, {"value": {"schema": AVRO, "data": order}}, good | {"timestamp": "noon"})
    lines = stream(good, *bad, good | {"partition_id": 1}, good, end=' {"value":')
    expect_equal([it["error_code"] for it in lines], [200, *[400] * len(bad), 40403, 200, 400], "the codes")
    expect_equal([it["offset"] for it in stream(*[good] * 1200)], list(range(9, 1209)), "the offsets of a long stream")
    expect_error(api.request("POST", path, "", json_type), 422)
    expect_error(api.request("POST", path, "{}", {"Content-Type": V2}), 415)

    # Each line arrives while the request is still open.
    with closing(api.socket(f"POST {path} HTTP/1.1\r\nHost: ottla\r\nContent-Type: application/json\r\n".encode())) as opened:
        opened.settimeout(TIMEOUT_SECONDS)
        opened.sendall(b"Transfer-Encoding: chunked\r\nExpect: 100-continue\r\n\r\n")
        with opened.makefile("rb") as lines_read:
            expect(b" 100 " in lines_read.readline(), "the proxy does not ask for the body")
            for offset in (1209, 1210):
                for piece in (b'{"value": {"type": "JSON", ', b'"data": 1}}'):
                    opened.sendall(b"%x\r\n%s\r\n" % (len(piece), piece))
                expect_equal(json.loads(next(it for it in lines_read if it.startswith(b"{")))["offset"], offset, "the offset in the open stream")


def schemas_and_version_3_work(cluster: Cluster) -> None:
    api = serve(cluster)
    use_schemas(cluster, api)
    use_version_3(cluster, api)


def numbers(api: Api, topic: str, values: range, partition: int = 0) -> None:
    written(post(api, f"{topic}/partitions/{partition}", [{"value": value} for value in values]))


def commit_and_seek(cluster: Cluster, api: Api) -> None:
    cluster.create_topic("five", [[1]])
    numbers(api, "five", range(5))
    # kafka-rest#161 and #753: without automatic commits, the next instance reads the same records.
    for setting in ({"auto.commit.enable": "false"}, {"enable.auto.commit": False}):
        reader = Instance(api, "manual", setting).subscribe("five")
        # kafka-rest#725: the first poll is not empty.
        expect_equal(reader.values(5), list(range(5)), "the values")
        reader.delete()
    reader = Instance(api, "manual", {"name": "one", "auto.commit.enable": False}).subscribe("five").subscribe("five")
    expect_equal((reader.call("GET", "subscription").json, reader.assigned()), ({"topics": ["five"]}, [("five", 0)]), "the subscription")
    expect_equal(reader.committed("five"), [], "the offsets before a commit")
    reader.call("POST", "offsets", {"offsets": [at("five", offset=2), at("five", offset=1)]}).expect(200)
    with closing(Consumer(cluster.client_config() | {"group.id": "manual", "enable.auto.commit": False})) as other:
        expect_equal(other.committed([TopicPartition("five", 0)], TIMEOUT_SECONDS)[0].offset, 3, "the offset that confluent-kafka sees")
    expect_equal([it["value"] for it in reader.poll("timeout=30000&max_bytes=2")], [0, 1], "the values within max_bytes")
    reader.call("POST", "offsets").expect(200)
    expect_equal(reader.committed("five"), [2], "the offset after a commit of all")
    reader.call("POST", "positions", {"offsets": [at("five", offset=4)]}).expect(204)
    expect_equal(reader.values(1), [4], "the values after a seek")
    reader.call("POST", "positions/beginning", {"partitions": [at("five")]}).expect(204)
    expect_equal([it["value"] for it in reader.poll("timeout=30000&max_bytes=1")], [0], "the first value")
    reader.call("POST", "positions", {"offsets": [at("five", offset=99)]}).expect(204)
    expect_equal(reader.values(5), list(range(5)), "the values after a position beyond the end")
    reader.call("POST", "positions/end", {"partitions": [at("five")]}).expect(204)
    expect_equal(reader.poll("timeout=100"), [], "the records at the end")

    expect_error(api.post("/consumers/manual", {"name": "one"}), 40902)
    for setting in ({"format": "xml"}, {"auto.offset.reset": "smallest"}, {"isolation.level": "x"}, {"fetch.min.bytes": "x"}, {"name": ""}):
        expect_error(api.post("/consumers/manual", setting), 42204, next(iter(setting)))
    expect_error(reader.call("GET", "records", headers={"Accept": media_type("avro")}), 40601)
    reader.call("GET", "records?timeout=1", headers={"Accept": f"{media_type('json')}, application/json"}).expect(200)
    expect_error(reader.call("GET", "records?timeout=soon"), 400)
    for route, body, code in (("assignments", {"partitions": [at("five")]}, 40903), ("subscription", {"topic_pattern": "f.*"}, 40903),
                              ("positions", {"offsets": [at("five", 1, offset=0)]}, 40903), ("subscription", {"topics": []}, 422),
                              ("subscription", {"topics": ["x" * 40_000]}, 422), ("subscription", {"topic_pattern": "("}, 422),
                              ("offsets", {"partitions": [at("five", offset=0)]}, 422), ("offsets", {"offsets": [at("five")]}, 422),
                              ("records", {}, 405), ("nothing", {}, 404)):
        expect_error(reader.call("POST", route, body), code)
    reader.call("DELETE", "subscription").expect(204)
    expect_error(reader.call("GET", "records"), 40903)
    expect_error(reader.call("POST", "assignments", {"partitions": [at("none")]}), 40401)
    expect_error(reader.call("POST", "assignments", {"partitions": [at("five", 1)]}), 40402)
    expect_equal(reader.assign("five").values(3), [2, 3, 4], "the values after the committed offset")
    reader.call("POST", "offsets").expect(200)
    expect_equal(reader.committed("five"), [5], "the offset of an assigned partition")
    reader.delete()
    expect_error(reader.call("GET", "records"), 40403)
    Instance(api, "manual", {"name": "one"}).delete()

    reader = Instance(api, "automatic").subscribe("five")
    expect_equal(len(reader.poll("timeout=30000&max_bytes=3")), 3, "the number of records")
    expect_equal(reader.committed("five"), [0], "the offset before the next poll")
    reader.delete()
    expect_equal(Instance(api, "automatic").subscribe("five").values(2), [3, 4], "the records that were fetched but not returned")


def lose_no_record(cluster: Cluster, api: Api) -> None:
    cluster.create_topic("odd", [[1]])
    reader = Instance(api, "odd", {"auto.offset.reset": "latest"}).assign("odd")
    # kafka-rest#582: a client gives up on a poll. The pause lets that poll begin; the check must also hold if it has not.
    with closing(api.socket(f"GET {reader.path}/records?timeout=30000 HTTP/1.1\r\nHost: ottla\r\n\r\n".encode())):
        time.sleep(0.2)
    reader.assigned()
    numbers(api, "odd", range(2))
    expect_equal(reader.values(2), [0, 1], "the values after an abandoned poll")

    # kafka-rest#1413 and #155: a record is larger than the limit. Another is not JSON.
    large = json.dumps("x" * 600_000)
    written(post(api, "odd", [{"value": large}, {"value": "2"}, {"value": "{broken"}, {"value": "3"}], "string"))
    expect_equal([len(it["value"]) for it in reader.poll("timeout=30000&max_bytes=10")], [600_000], "the large record")
    expect_equal(reader.values(1), [2], "the value before the broken one")
    for _ in range(2):
        expect_error(reader.call("GET", "records?timeout=30000"), 50002, "offset 4 of odd-0")
    reader.call("POST", "offsets").expect(200)
    expect_equal(reader.committed("odd"), [4], "the offset at the broken record")
    reader.call("POST", "positions", {"offsets": [at("odd", offset=5)]}).expect(204)
    expect_equal(reader.values(1), [3], "the value after the broken one")

    cluster.create_topic("packed", [[1]])
    cluster.produce("packed", 1, size=20 << 20, config={"compression.type": "zstd", "message.max.bytes": 30 << 20})
    expect_error(Instance(api, "packed").assign("packed").call("GET", "records?timeout=30000"), 50002, "decompressed")

    cluster.create_topic("ledger", [[1]])
    producer = Producer(cluster.client_config() | {"transactional.id": "ledger", "compression.type": "lz4"})
    producer.init_transactions(TIMEOUT_SECONDS)
    for value, end in ((b"1", producer.abort_transaction), (b"2", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce("ledger", value)
        producer.flush(TIMEOUT_SECONDS)
        end(TIMEOUT_SECONDS)
    expect_equal(Instance(api, "ledger", {"isolation.level": "read_committed"}).assign("ledger").values(1), [2], "the committed values")
    waiting = Instance(api, "all", {"fetch.min.bytes": 100_000, "consumer.request.timeout.ms": 500}).assign("ledger")
    began = time.monotonic()
    values = [it["value"] for it in waiting.poll("")]
    expect(time.monotonic() - began >= 0.5, "the poll has not waited for fetch.min.bytes")
    expect_equal(values + waiting.values(2 - len(values)), [1, 2], "all values")


def instances_commit_seek_and_lose_no_record(cluster: Cluster) -> None:
    api = serve(cluster)
    commit_and_seek(cluster, api)
    lose_no_record(cluster, api)


def share_a_group(cluster: Cluster, api: Api) -> None:
    cluster.create_topic("shared", [[1], [1]])
    first = Instance(api, "pair").subscribe("shared")
    for partition in (0, 1):
        numbers(api, "shared", range(2), partition)
    first.read(4)
    expect_equal(first.poll("timeout=1"), [], "the records after all")
    # kafka-rest#396: the group rebalances although its first member does not poll.
    second = Instance(api, "pair").subscribe("shared")
    wait_until(lambda: len(second.assigned()) == 1 and len(first.assigned()) == 1, "each instance has a partition")
    for partition in (0, 1):
        numbers(api, "shared", range(2, 3), partition)
    records = first.read(1) + second.read(1)
    expect_equal(sorted((it["partition"], it["value"]) for it in records), [(0, 2), (1, 2)], "the records after the rebalance")
    second.delete()
    first.poll("timeout=1")
    with closing(Consumer(cluster.client_config() | {"group.id": "pair", "partition.assignment.strategy": "range"})) as other:
        other.subscribe(["shared"])
        wait_until(lambda: expect_equal(other.poll(0.1), None, "a committed record") or other.assignment(), "confluent-kafka has joined")
        theirs = other.assignment()[0].partition
        wait_until(lambda: first.assigned() == [("shared", 1 - theirs)], "the instance has the other partition")
        numbers(api, "shared", range(3, 4), 1 - theirs)
        expect_equal(first.values(1), [3], "the values beside confluent-kafka")


def replace_a_dead_client(cluster: Cluster, api: Api) -> None:
    """The client dies while it processes its last poll. Its next instance makes the group rebalance, and must get those records."""
    cluster.create_topic("jobs", [[1]])
    dead = Instance(api, "workers").subscribe("jobs")
    for values in (range(2), range(2, 4)):
        numbers(api, "jobs", values)
        dead.read(2)
    successor = Instance(api, "workers").subscribe("jobs")
    wait_until(lambda: successor.committed("jobs") == [2], "the rebalance has committed all but the last poll")
    expect_equal(len(successor.assigned() + dead.assigned()), 1, "the number of assigned partitions")
    expect_equal(successor.committed("jobs"), [2], "the offset after the rebalance")


def follow_a_pattern(cluster: Cluster, api: Api) -> None:
    for topic in ("log-a", "catalog-a"):
        cluster.create_topic(topic, [[1]])
    reader = Instance(api, "logs", {"auto.offset.reset": "latest", "auto.commit.enable": "false"})
    reader.call("POST", "subscription", {"topic_pattern": "log-.*"}).expect(204)
    wait_until(lambda: reader.assigned() == [("log-a", 0)], "the pattern has matched")
    numbers(api, "log-a", range(1))
    cluster.create_topic("log-b", [[1]])
    wait_until(lambda: reader.assigned() == [("log-a", 0), ("log-b", 0)], "the new topic is assigned")
    expect_equal(reader.call("GET", "subscription").json, {"topics": ["log-a", "log-b"]}, "the subscription")
    expect_equal(reader.values(1), [0], "the values from before the rebalance")


def follow_the_page(_cluster: Cluster, api: Api) -> None:
    page = (ROOT / "docs/rest-proxy.md").read_text()
    script = "".join(re.findall(r"^```sh\n(.*?)^```", page, re.MULTILINE | re.DOTALL))
    script = script.replace("127.0.0.1:8082", f"{api.node.host}:{PROXY}").replace("curl -s", "curl -sS --fail-with-body")
    done = subprocess.run(["bash", "-ec", script], env={"PATH": os.defpath}, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
    expect(done.returncode == 0, f"the page's commands have failed: {done.stdout} {done.stderr}")
    for shown in re.findall(r"^```json\n(.*?)\n```", page, re.MULTILINE | re.DOTALL):
        expect(shown in done.stdout, f"the page shows {shown}, but its commands print {done.stdout}")
    totals = [(it["key"], it["value"]) for it in Instance(api, "totals", {"format": "avro"}).assign("totals").read(3)]
    expect_equal(totals, [(None, {"long": 7}), ("anna", {"long": 8}), (None, {"long": 9})], "the totals")


def groups_rebalance_and_the_page_is_right(cluster: Cluster) -> None:
    api = serve(cluster)
    parts: list[Callable[[Cluster, Api], None]] = [share_a_group, replace_a_dead_client, follow_a_pattern, follow_the_page]
    with ThreadPoolExecutor(len(parts)) as pool:
        list(pool.map(lambda part: part(cluster, api), parts))


def callers_share_nothing_and_instances_are_bounded(cluster: Cluster) -> None:
    keys = AUTHORIZER | plain("secured", "alice", "bob") | {"super.users": "User:ANONYMOUS", "ottla.memory.bytes": "8MiB"}
    node, home = serve(cluster, keys, "SASL_PLAINTEXT").node, cluster.host(9)
    cluster.create_topic("letters", [[1]])
    for words in (("--operation", "describe", "--topic", "letters"), ("--operation", "read", "--group", "readers"),
                  ("--operation", "read,write", "--topic", "letters", "--host", home)):
        added = cluster.ottla("acl", "add", "--allow", "User:alice", *words)
        expect(added.returncode == 0, added.stderr)
    alice, away, bob = (Api(node, basic(user), source=source, port=PROXY)
                        for user, source in (("alice", home), ("alice", cluster.host(10)), ("bob", home)))
    wait_until(lambda: post(alice, "letters", [{"value": 1}]).status == 200, "alice may write")
    reader = Instance(alice, "readers").subscribe("letters")
    for other in (away, bob):
        expect_equal(post(other, "letters", [{"value": 2}]).expect(403).json["offsets"][0]["error_code"], 40301, "the record's code")
        expect_error(post(other, "letters", [{"value": 2}], "avro", value_schema='"int"'), 40301)
        expect_error(other.get(f"{reader.path}/records"), 40403)
        expect_error(other.request("DELETE", reader.path), 40403)
    expect_equal(reader.values(1), [1], "alice's values")
    expect_equal(bob.get("/topics").expect(200).json, [], "the topics that bob sees")
    expect_error(bob.get("/topics/letters"), 40301)
    expect_error(bob.post("/consumers/readers", {}), 40301, "Read on the group readers")
    expect_error(alice.post("/consumers/others", {}), 40301, "Read on the group others")
    added = cluster.ottla("acl", "add", "--allow", "User:bob", "--operation", "read", "--group", "guests")
    expect(added.returncode == 0, added.stderr)

    # Alice's share is the same from all her addresses, and leaves room for Bob.
    refused = next(reply for _ in range(2000) if (reply := alice.post("/consumers/readers", {})).status != 200)
    expect_error(refused, 429, "its share")
    expect_error(away.post("/consumers/readers", {}), 429, "its share")
    wait_until(lambda: bob.post("/consumers/guests", {"name": "one"}).status == 200, "bob gets an instance")
    guest = "/consumers/guests/instances/one"
    bob.post(f"{guest}/subscription", {"topics": ["letters"]}).expect(204)
    expect_error(bob.get(f"{guest}/records"), 40301)
    bob.request("DELETE", guest).expect(204)
    reader.delete()
    wait_until(lambda: alice.post("/consumers/readers", {}).status == 200, "there is room for an instance again")
    expect_error(post(alice, "letters", [{}] * 200_000), 413)


def peak_mib(node: Node) -> int:
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) >> 10


def callers_share_one_parsed_copy_of_a_schema(cluster: Cluster) -> None:
    """The schema takes about 18 MiB when parsed. Twelve copies would raise the peak by more than 200 MiB."""
    api = serve(cluster)
    fields = "".join(f"string field_{number} = {number + 1};" for number in range(20))
    schema = 'syntax = "proto3";' + "".join(f"message M{number} {{{fields}}}" for number in range(700))
    cluster.create_topic("events", [[1]])
    schema_id = post(api, "events", [{"value": {}}], "protobuf", value_schema=schema).expect(200).json["value_schema_id"]
    before_mib = peak_mib(api.node)

    for number in range(6):
        Instance(api, f"reader-{number}", {"format": "protobuf"}).assign("events").read(1)
        written(post(api, f"copy-{number}", [{"value": {}}], "protobuf", value_schema_id=schema_id))
    growth_mib = peak_mib(api.node) - before_mib
    expect(growth_mib < 60, f"six consumers and six producers have raised the peak by {growth_mib} MiB")


def idle_instances_leave_memory_to_requests(cluster: Cluster) -> None:
    """Together the instances fetch more than the proxy's 8 MiB. Those that have dropped their buffers go on where they were."""
    api = serve(cluster, {"ottla.memory.bytes": "8MiB"})
    cluster.create_topic("backlog", [[1]])
    values = [value.decode() for value in cluster.produce("backlog", 12, size=100_000, config={"compression.type": "zstd"})]
    readers = [Instance(api, f"reader-{number}", {"format": "string"}).assign("backlog") for number in range(8)]
    for reader in readers:
        expect([it["value"] for it in reader.poll("timeout=30000&max_bytes=1")] == values[:1], "the first value differs")
    written(post(api, "other", [{"value": "x" * 900_000}], "string"))
    for reader in readers:
        expect(reader.values(11) == values[1:], "the later values differ")


@contextmanager
def records_flow(cluster: Cluster, keys: Json, replicas: list[list[int]]) -> Iterator[Callable[[str], None]]:
    """Produces and consumes at broker 1, and yields a function that waits for progress. No record may be lost, repeated or reordered."""
    for node_id in cluster.brokers:
        cluster[node_id].keys |= listeners(cluster[node_id])
    cluster.start_all(keys)
    cluster.create_topic("letters", replicas)
    api, is_done = Api(cluster[1], port=PROXY), threading.Event()
    acknowledged: dict[tuple[int, int], int] = {}
    received: list[tuple[tuple[int, int], int]] = []
    # A commit whose response is lost with the coordinator may rightly repeat records.
    reader = Instance(api, "readers", {"auto.commit.enable": False}).subscribe("letters")

    def produce() -> None:
        while not is_done.is_set():
            values = range(len(acknowledged), len(acknowledged) + 10)
            places = written(post(api, "letters", [{"value": value, "partition": value % 2} for value in values]))
            acknowledged.update(zip(places, values))
            time.sleep(0.01)

    def has_received(count: int) -> bool:
        if producing.done():
            producing.result()
        reply = reader.call("GET", "records")
        if reply.status == 200:
            received.extend(((it["partition"], it["offset"]), it["value"]) for it in reply.json)
        else:
            expect_error(reply, 50003)
        return len(received) >= count

    def expect_progress(when: str) -> None:
        count = len(acknowledged) + 100
        wait_until(lambda: has_received(count), f"records flow {when}")

    with ThreadPoolExecutor(1) as pool:
        producing = pool.submit(produce)
        try:
            expect_progress("at first")
            yield expect_progress
        finally:
            is_done.set()
    producing.result()
    wait_until(lambda: has_received(len(acknowledged)), "all records have arrived")
    # A stable sort keeps the order in which each partition's records have arrived.
    expect_equal(sorted(received, key=lambda it: it[0][0]), sorted(acknowledged.items()), "the records")
    for partition in (0, 1):
        stored = [int(value) for value in cluster.consume("letters", partition)]
        expect_equal(stored, list(range(partition, len(acknowledged), 2)), f"the values of partition {partition}")


@needs("plain")
def a_killed_leader_loses_and_repeats_no_record(cluster: Cluster) -> None:
    keys = {"broker.session.timeout.ms": 3000, "broker.heartbeat.interval.ms": 500}
    with records_flow(cluster, keys, [[2, 3, 1], [3, 1, 2]]) as expect_progress:
        cluster.kill(next(leader for leader, _ in cluster.partitions("letters") if leader != 1))
        expect_progress("after the kill")


if __name__ == "__main__":
    run(a_killed_leader_loses_and_repeats_no_record, groups_rebalance_and_the_page_is_right, records_are_produced_and_topics_described,
        instances_commit_seek_and_lose_no_record, schemas_and_version_3_work, callers_share_nothing_and_instances_are_bounded,
        callers_share_one_parsed_copy_of_a_schema, idle_instances_leave_memory_to_requests, side_by_side=4)
