"""Writes to three brokers that log in to each other by tokens of a few seconds. No write may fail when a token expires."""

import argparse
import json
import os
import ssl
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Producer
from confluent_kafka.admin import AdminClient, NewTopic

sys.path[:0] = [str(Path(__file__).parent.parent), str(Path(__file__).parent.parent / "python")]
from checks import BOOTSTRAP, run, unique  # noqa: E402
from harness.canaries import MARK  # noqa: E402
from topic_creation import ensure_topics  # noqa: E402

BROKERS, PARTITIONS = 3, 6
# Each token lives for 12 s, so every node needs three at least.
SECONDS, TOKENS_MIN = 30, 3
PAUSE_SECONDS = 0.02
# Only a hang takes so long.
TIMEOUT_SECONDS = 90


def write_to_each_partition(producer: Producer, topic: str, first: int) -> None:
    """Waits for the acknowledgements. Kafka serves a connection's requests one at a time, so on a busy machine a producer that
    does not wait would measure its own backlog."""
    errors: dict[int | None, KafkaError | None] = {}
    for partition in range(PARTITIONS):
        producer.produce(topic, str(first + partition), partition=partition,
                         on_delivery=lambda error, message: errors.update({message.partition(): error}))
    producer.flush(TIMEOUT_SECONDS)
    late = [partition for partition in range(PARTITIONS) if partition not in errors]
    assert not late, f"after {first} records, the partitions {late} have not acknowledged a write within {TIMEOUT_SECONDS} s"
    assert not any(errors.values()), f"after {first} records, a write has failed: {errors}"


def writes_go_on(authority):
    context = ssl.create_default_context(cafile=authority)

    def tokens_given():
        return json.load(urllib.request.urlopen(os.environ["PROVIDER"] + "/given", timeout=TIMEOUT_SECONDS, context=context))

    topic = unique("tokens")
    admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
    ensure_topics(admin, [NewTopic(topic, PARTITIONS, BROKERS, config={"min.insync.replicas": str(BROKERS)})], TIMEOUT_SECONDS)
    # The first writes are retried, since the brokers may not know the topic yet.
    write_to_each_partition(Producer({"bootstrap.servers": BOOTSTRAP, "acks": "all"}), topic, 0)

    # With all replicas in sync, and without a second attempt, an error shows each broker that cannot log in.
    producer = Producer({"bootstrap.servers": BOOTSTRAP, "acks": "all", "linger.ms": 0, "retries": 0})
    before, end, sent = tokens_given(), time.monotonic() + SECONDS, PARTITIONS
    while time.monotonic() < end or tokens_given() - before < BROKERS * (TOKENS_MIN - 1):
        assert time.monotonic() < end + TIMEOUT_SECONDS, f"the brokers have asked for {tokens_given() - before} tokens only"
        write_to_each_partition(producer, topic, sent)
        sent += PARTITIONS
        time.sleep(PAUSE_SECONDS)

    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    read, deadline = set(), time.monotonic() + TIMEOUT_SECONDS
    while len(read) < sent and time.monotonic() < deadline:
        message = consumer.poll(1)
        if message and not message.error():
            read.add(int(message.value()))
    consumer.close()
    assert read == set(range(sent)), f"{len(read)} of {sent} records can be read"


def a_command_logs_in(ottla, login):
    def check():
        command = [ottla, "topic", "list", "--bootstrap-server", os.environ["SECURED"], "--command-config", login]
        ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        assert ended.returncode == 0 and "tokens-" in ended.stdout, ended.stderr
        wrong = Path(login).with_suffix(".wrong")
        wrong.write_text(Path(login).read_text().replace(MARK, f"{MARK}x"))
        ended = subprocess.run([*command[:-1], wrong], capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        assert ended.returncode != 0 and "status 401: invalid_client" in ended.stderr, ended.stderr
        assert MARK not in ended.stderr
    return check


if __name__ == "__main__":
    arguments = argparse.ArgumentParser()
    arguments.add_argument("--ottla-binary", required=True)
    arguments.add_argument("--login", required=True)
    arguments.add_argument("--authority", required=True)
    given = arguments.parse_args()
    run([
        ("writes go on while the brokers' tokens expire", lambda: writes_go_on(given.authority)),
        ("a command logs in by a token", a_command_logs_in(given.ottla_binary, given.login)),
    ])
