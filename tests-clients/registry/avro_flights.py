"""Real flights travel as Avro while their schema changes, and while the broker is killed."""

import json
from datetime import UTC
from typing import Any

from api import CACHE, attempt, avro_record, consume, ottla, produce, start_alone
from confluent_kafka.schema_registry import SchemaRegistryClient, SchemaRegistryError
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from nodes import Cluster, Failed, expect, expect_equal, run
from pyarrow import parquet

COUNT, COUNT_FULL = 20_000, 600_000
CONTEXT = SerializationContext("flights", MessageField.VALUE)
DATE = {"name": "date", "type": {"type": "long", "logicalType": "timestamp-millis"}}
AIRPORTS = {"name": "origin", "type": "string"}, {"name": "destination", "type": "string"}
FIRST = avro_record("Flight", DATE, *AIRPORTS, {"name": "delay", "type": "int"})
# The delay is widened, and the distance is new.
SECOND = avro_record("Flight", DATE, *AIRPORTS, {"name": "delay", "type": "long"}, {"name": "distance", "type": ["null", "int"], "default": None})
WITHOUT_DEFAULT = avro_record("Flight", DATE, *AIRPORTS, {"name": "delay", "type": "long"}, {"name": "carrier", "type": "string"})


def read_flights(count: int) -> list[dict[str, Any]]:
    batches = parquet.ParquetFile(CACHE / "node/node_modules/vega-datasets/data/flights-3m.parquet").iter_batches(count)
    return [flight | {"date": flight["date"].replace(tzinfo=UTC)} for flight in next(batches).to_pylist()]


def the_flights_are_read_across_a_change_of_their_schema(cluster: Cluster) -> None:
    registry, flights = start_alone(cluster), read_flights(COUNT_FULL if cluster.full else COUNT)
    half = len(flights) // 2
    old, new = [{key: value for key, value in flight.items() if key != "distance"} for flight in flights[:half]], flights[half:]

    def write(schema: object, values: list[dict[str, Any]]) -> None:
        serializer = AvroSerializer(SchemaRegistryClient({"url": registry.url}), json.dumps(schema))
        errors = produce(cluster, "flights", [(value["origin"].encode(), serializer(value, CONTEXT), []) for value in values])
        expect_equal(errors, [], "the errors of the producer")

    cluster.create_topic("flights", [[1]])
    write(FIRST, old)
    cluster.kill(1)
    cluster[1].start().wait_until_ready()
    try:
        write(WITHOUT_DEFAULT, [flights[0] | {"carrier": "AA"}])
        raise Failed("a new field without a default was registered")
    except SchemaRegistryError as error:
        expect(error.http_status_code == 409 and "carrier" in error.error_message, f"the refusal is {error}")
    write(SECOND, new)
    expect_equal([entry["id"] for entry in registry.get("/schemas")], [1, 2], "the ids")

    deserializer = AvroDeserializer(SchemaRegistryClient({"url": registry.url}), json.dumps(SECOND))
    found = [deserializer(message.value(), CONTEXT) for message in consume(cluster, "flights", len(flights))]
    expect_equal(found, [flight | {"distance": None} for flight in old] + new, "the flights, read with the new schema")

    lines = ottla(cluster, "consume", "flights", "--exit", "--decode").splitlines()
    expect_equal([json.loads(line) | {"date": None} for line in lines], [flight | {"date": None} for flight in old + new], "the printed flights")
    # The printed flights are encoded again, each with its own schema, which must give the same bytes. That also checks the dates.
    cluster.create_topic("copy", [[1]])
    for version, part in ((1, lines[:half]), (2, lines[half:])):
        ottla(cluster, "produce", "copy", "--value-schema", f"flights-value:{version}", stdin="\n".join(part))
    expect_equal(cluster.consume("copy"), cluster.consume("flights"), "the flights that `ottla produce` has encoded")
    refused = attempt(cluster, "produce", "copy", "--value-schema", "flights-value:1", stdin=lines[-1])
    expect(refused.returncode != 0 and "distance" in refused.stderr, f"a new flight with the old schema gives {refused}")


if __name__ == "__main__":
    run(the_flights_are_read_across_a_change_of_their_schema, all_need=["plain"])
