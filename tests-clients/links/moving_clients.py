"""The librdkafka clients of `running_clients.py`, which describes the arguments and the output."""

import itertools
import os
import sys
from threading import Event, Thread

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

TOPIC, PARTITIONS = "letters", 3
WRITE_INTERVAL_SECONDS = 0.05
stop_writing = Event()


def say(*words: object) -> None:
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def connection(name: str) -> dict[str, object]:
    """The errors that are not fatal only say that a connection was lost."""
    return {"bootstrap.servers": os.environ["BOOTSTRAP"], "client.id": name,
            "error_cb": lambda error: error.fatal() and say("error", name, error)}


def report(kind: str, name: str, error: KafkaError | None, record: Message) -> None:
    if error:
        say("error", name, error)
    elif record.offset() is None:
        # librdkafka does not retry a batch whose successor is acknowledged, and so never learns its offsets.
        say("acknowledged", name, record.partition(), record.value().decode())
    else:
        say(kind, name, record.partition(), record.offset(), record.value().decode())


def write(name: str) -> None:
    producer = Producer(connection(name) | {"enable.idempotence": True, "compression.type": "zstd"})
    for number in itertools.count():
        producer.produce(TOPIC, f"{name}:{number}", partition=number % PARTITIONS,
                         on_delivery=lambda error, record: report("wrote", name, error, record))
        producer.poll(0)
        if stop_writing.wait(WRITE_INTERVAL_SECONDS):
            break
    producer.flush()
    say("ended", name)


def read(name: str) -> None:
    kind = name.rpartition("-")[2]
    own = {"assigned": {"enable.auto.commit": False},
           "classic": {"session.timeout.ms": os.environ["SESSION_TIMEOUT_MS"]},
           "consumer": {"group.protocol": "consumer"}}[kind]
    consumer = Consumer(connection(name) | {"group.id": name, "auto.offset.reset": "earliest"} | own)
    if kind == "assigned":
        consumer.assign([TopicPartition(TOPIC, partition, 0) for partition in range(PARTITIONS)])
    else:
        consumer.subscribe([TOPIC])
    while True:
        if (record := consumer.poll(1)) is not None:
            report("read", name, record.error(), record)


def serve(name: str) -> None:
    try:
        (write if name.endswith("-producer") else read)(name)
    except Exception as error:  # noqa: BLE001 - Whatever a client raises has reached the application.
        say("error", name, repr(error))


if __name__ == "__main__":
    for client in sys.argv[1:]:
        Thread(target=serve, args=(client,), daemon=True).start()
    sys.stdin.readline()
    stop_writing.set()
    sys.stdin.read()
    os._exit(0)
