"""A plugin of pytest for kafka-python's own tests. It mends a race of kafka-python 3.0.12, so that the tests judge the broker.

The IO thread may already wait for the answer to its first Metadata request, which asks for no topics, when the consumer gets its
topics. That answer cancels the next request (cluster.py: "TODO: handle future when old metadata request is currently in-flight"),
and the consumer reads nothing for five minutes. With Ottla this hits about one consumer in thirty. With Kafka it takes a pause of
a millisecond before subscribe().

It also keeps the client's metadata refresh alive. That loop catches only KafkaError, so it ends for good if a killed broker resets
the connection during a Metadata request. The producer then sends to the old leader for ever.
"""

from kafka.cluster import ClusterMetadata
from kafka.errors import KafkaConnectionError

refresh = ClusterMetadata._do_refresh_metadata


async def refresh_until_all_were_asked_for(self, node_id):
    asked = set(self._topics)
    try:
        await refresh(self, node_id)
    except OSError as error:
        raise KafkaConnectionError(error) from error
    if not set(self._topics) <= asked:
        self.request_update()


ClusterMetadata._do_refresh_metadata = refresh_until_all_were_asked_for
