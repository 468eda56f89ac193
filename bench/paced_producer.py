#!/usr/bin/env python3
"""A librdkafka producer with default settings that writes to partitions at a steady pace, and measures its pauses.

Arguments: bootstrap servers, topic, and the milliseconds between two records of a partition. Each line of input lists the
partitions to write to from then on. The program waits until each of them has acknowledged a record that was sent after that
line. Then it prints the longest time in seconds between two acknowledgements of one partition since its last output.
`PacedProducer.java` does the same in Java.
"""

import sys
import threading
import time
from functools import partial

from confluent_kafka import Producer  # type: ignore[import-not-found, unused-ignore]


class Acknowledgements:
    def __init__(self) -> None:
        self.changed = threading.Condition()
        self.partitions: list[int] = []
        self.received_at: dict[int, float] = {}
        self.sent_at: dict[int, float] = {}
        self.longest_pause = 0.0
        self.error: object = None

    def note(self, partition: int, sent_at: float, error: object, _message: object) -> None:
        with self.changed:
            now = time.monotonic()
            self.longest_pause = max(self.longest_pause, now - self.received_at.get(partition, now))
            self.received_at[partition], self.sent_at[partition] = now, sent_at
            self.error = self.error or error
            self.changed.notify()

    def take_longest_pause(self, partitions: list[int]) -> float:
        with self.changed:
            self.partitions, asked_at = partitions, time.monotonic()
            self.changed.wait_for(lambda: self.error or all(self.sent_at.get(index, 0) > asked_at for index in partitions))
            if self.error:
                sys.exit(f"librdkafka has failed to write a record: {self.error}")
            longest, self.longest_pause = self.longest_pause, 0.0
            return longest


def write(bootstrap: str, topic: str, interval: float, acknowledgements: Acknowledgements) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0})
    while True:
        sent_at = time.monotonic()
        for partition in acknowledgements.partitions:
            producer.produce(topic, b"record", partition=partition, on_delivery=partial(acknowledgements.note, partition, sent_at))
        while (left := sent_at + interval - time.monotonic()) > 0:
            producer.poll(max(left, 0.001))


def main() -> None:
    bootstrap, topic, interval_ms = sys.argv[1:]
    acknowledgements = Acknowledgements()
    threading.Thread(target=write, args=(bootstrap, topic, int(interval_ms) / 1000, acknowledgements), daemon=True).start()
    for line in sys.stdin:
        print(acknowledgements.take_longest_pause([int(word) for word in line.split()]), flush=True)


if __name__ == "__main__":
    main()
