"""The suites of `links/`, which follow the guides to the cluster link."""

from pathlib import Path

from .cache import HERE, Cache
from .takeover import Takeover


class Link(Takeover):
    """Runs `links/SCRIPT.py`."""

    def program(self) -> Path:
        return HERE / "links" / f"{self.kind}.py"


class MovingClients(Link):
    client = "kafka-clients, confluent-kafka, franz-go and Ottla's commands"
    version = "4.4.0, 2.16.2 and 1.22.6"
    language = "Java, Python (librdkafka), Go, Rust"

    def prepare(self, cache: Cache) -> None:
        super().prepare(cache)
        cache.with_moving_clients()
        cache.with_go_program("moving")


class StreamsStandby(Link):
    client, version, language = "Kafka Streams, confluent-kafka and Ottla's commands", "4.4.0 and 2.16.2", "Java, Python (librdkafka), Rust"

    def prepare(self, cache: Cache) -> None:
        super().prepare(cache)
        cache.with_account_sums()


LINK_SUITES = [
    MovingClients("migration", ["4.4"], "docs/link-migration.md from Kafka 4.4, under transactions, compaction and elections, with clients "
                  "that move without a restart", name="link-migration-4.4", words=["4_4"]),
    MovingClients("migration", ["2.8"], "the same from Kafka 2.8 with ZooKeeper", name="link-migration-2.8", words=["2_8"]),
    StreamsStandby("standby", [], "docs/link-standby.md: exactly-once through a drill, a failover and a failback", name="link-standby"),
    MovingClients("standby_clients", [], "the same guide, with consumers and idempotent producers that keep running", name="link-standby-clients"),
]
