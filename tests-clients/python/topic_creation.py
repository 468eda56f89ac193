"""Creates topics with confluent-kafka in a cluster whose active controller may change."""

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic


def ensure_topics(admin: AdminClient, topics: list[NewTopic], seconds: float) -> None:
    for created in admin.create_topics(topics).values():
        try:
            created.result(seconds)
        except KafkaException as error:
            # If the active controller changes meanwhile, the request is repeated, and finds the topic that it has created.
            if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
                raise
