"""Writes three records, and reads them in a consumer group. Needs confluent-kafka."""

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

BROKERS = "localhost:9092"


def check_delivery(error: KafkaError | None, _record: Message) -> None:
    if error:
        raise KafkaException(error)


producer = Producer({"bootstrap.servers": BROKERS, "enable.idempotence": True})
for name in ("Ottla", "Felice", "Milena"):
    producer.produce("greetings", key=name, value=f"Dear {name}", on_delivery=check_delivery)
producer.flush()  # This waits until the broker has acknowledged every record.

consumer = Consumer({
    "bootstrap.servers": BROKERS,
    "group.id": "readers",
    "auto.offset.reset": "earliest",  # A new group begins with the oldest record.
    "enable.auto.commit": False,
})
consumer.subscribe(["greetings"])
for record in consumer.consume(3):  # A service would call poll() in a loop.
    if record.error():
        raise KafkaException(record.error())
    print(record.offset(), (record.value() or b"").decode())
consumer.commit(asynchronous=False)  # Commit after the work, so that a crash skips nothing.
consumer.close()
