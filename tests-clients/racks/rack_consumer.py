"""`rack_consumer.py TOPIC RACK` is the consumer of follower_reads.py with librdkafka. It never resets its offset."""

import os
import sys
from threading import Thread

from confluent_kafka import Consumer, TopicPartition


def consume(topic: str, rack: str, level: str) -> None:
    consumer = Consumer({"bootstrap.servers": os.environ["BOOTSTRAP"], "client.rack": rack, "isolation.level": level,
                         "group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error"})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in (0, 1)])
    while True:
        if (record := consumer.poll(1)) is not None:
            line = f"error {record.error()}" if record.error() else f"{level} {record.partition()} {record.value().decode()}"
            os.write(1, f"{line}\n".encode())


if __name__ == "__main__":
    for isolation in ("read_committed", "read_uncommitted"):
        Thread(target=consume, args=(*sys.argv[1:], isolation), daemon=True).start()
    sys.stdin.read()
    os._exit(0)
