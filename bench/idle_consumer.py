"""A librdkafka consumer with default settings that reads every partition of a cluster from its end, until it is killed."""

import sys

import confluent_kafka  # type: ignore[import-not-found, unused-ignore]


def main() -> None:
    consumer = confluent_kafka.Consumer({"bootstrap.servers": sys.argv[1], "group.id": "idle", "enable.auto.commit": False,
                                         "enable.partition.eof": True, "log_level": 0})
    topics = consumer.list_topics(timeout=60).topics
    partitions = {(name, index) for name, topic in topics.items() if not name.startswith("__") for index in topic.partitions}
    consumer.assign([confluent_kafka.TopicPartition(name, index, confluent_kafka.OFFSET_END) for name, index in partitions])
    count = len(partitions)
    while partitions:  # Each partition reports its end once it is being fetched.
        if (message := consumer.poll(1)) is not None:
            partitions.discard((str(message.topic()), message.partition() or 0))
    print(count, flush=True)
    while True:
        consumer.poll(1)


if __name__ == "__main__":
    main()
