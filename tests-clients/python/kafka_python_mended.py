"""A plugin of pytest for kafka-python's own tests. It mends a race of kafka-python 3.0.13, so that the tests judge the broker.

The IO thread may already wait for the answer to its first Metadata request, which asks for no topics, when the consumer gets its
topics. That answer cancels the next request (cluster.py: "TODO: handle future when old metadata request is currently in-flight"),
and the consumer reads nothing for five minutes. With Ottla this hits about one consumer in thirty. With Kafka it takes a pause of
a millisecond before subscribe().

It also keeps the client's metadata refresh alive. That loop catches only KafkaError, so it ends for good if a killed broker resets
the connection during a Metadata request. The producer then sends to the old leader for ever.

And it keeps a consumer's poll() from raising while a broker is down. After a failed FindCoordinator the client waits for new
metadata, and lets the error escape if that request goes to the killed broker too. A TLS connection that is reset before its
handshake raises an OSError, which the client does not count as retriable.
"""

from kafka.cluster import ClusterMetadata
from kafka.coordinator.base import BaseCoordinator
from kafka.errors import KafkaConnectionError, RetriableError
from kafka.net.manager import KafkaConnectionManager
from kafka.util import Timer

refresh = ClusterMetadata._do_refresh_metadata
find_coordinator = BaseCoordinator.ensure_coordinator_ready_async
build_transport = KafkaConnectionManager._build_transport


async def refresh_until_all_were_asked_for(self, node_id):
    asked = set(self._topics)
    try:
        await refresh(self, node_id)
    except OSError as error:
        raise KafkaConnectionError(error) from error
    if not set(self._topics) <= asked:
        self.request_update()


async def find_coordinator_until_timeout(self, timeout_ms=None):
    timer = Timer(timeout_ms)
    while True:
        try:
            return await find_coordinator(self, timer.timeout_ms)
        except RetriableError:
            if timer.expired:
                return False
            await self._net.sleep(self.config["retry_backoff_ms"] / 1000)


async def build_transport_or_retry(self, *arguments, **options):
    try:
        return await build_transport(self, *arguments, **options)
    except OSError as error:
        raise KafkaConnectionError(error) from error


ClusterMetadata._do_refresh_metadata = refresh_until_all_were_asked_for
BaseCoordinator.ensure_coordinator_ready_async = find_coordinator_until_timeout
KafkaConnectionManager._build_transport = build_transport_or_retry
