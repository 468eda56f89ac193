"""The suites of reading from followers, on three brokers with a rack each."""

import json

from .broker import free_port
from .cache import HERE
from .suite import OurProgram


class FollowerReads(OurProgram):
    name = "follower-reads"
    client = "Java, confluent-kafka, franz-go and sarama"
    version = "as above"
    language = "three"
    exercises = ("each client reads from the follower in its rack, also committed records only, and goes back to the leader while the "
                 "follower is out of the ISR: every record once and in order")
    is_for_clusters = True
    waits_mostly = True
    kills = False

    def __init__(self):
        self.properties = {
            "replica.lag.time.max.ms": "6000",
            "replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector",
        }
        self.relays = []

    def prepare(self, cache):
        cache.with_java_programs()
        cache.with_python()
        cache.with_go_program("racks")

    def furnish(self, broker, cache):
        """Gives each broker a rack, and an inter-broker listener that is advertised at a port of the program's relays."""
        for node, one in enumerate(broker.brokers):
            advertised, target = free_port(), free_port()
            self.relays.append((advertised, target))
            settings = one.settings | {
                "advertised.listeners": f"PLAINTEXT://{one.bootstrap},REPLICATION://127.0.0.1:{advertised}",
                "broker.rack": f"rack-{node}",
                "inter.broker.listener.name": "REPLICATION",
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,REPLICATION:PLAINTEXT",
                "listeners": f"{one.settings['listeners']},REPLICATION://127.0.0.1:{target}",
            }
            one.config.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))

    def command(self, run):
        python, go = str(run.cache.with_python()), str(run.cache.with_go_program("racks"))
        java = ["java", "-Xmx128m", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile={HERE / 'java' / 'log4j2.properties'}"]
        commands = {
            "java": [*java, "-cp", run.cache.with_java_programs(), "RackConsumer"],
            "librdkafka": [python, str(HERE / "racks" / "rack_consumer.py")],
            # By default franz-go waits half an hour for a dead follower, which cannot send it back.
            "franz-go": ["env", f"RECHECK_INTERVAL={'10s' if self.kills else ''}", go, "franz-go"],
            "sarama": [go, "sarama"],
        }
        given = {"commands": commands, "http": [one.http for one in run.broker.brokers], "relays": self.relays,
                 "kills": self.kills, "ottla": str(run.ottla)}
        return [python, HERE / "racks" / "follower_reads.py", json.dumps(given)]


class FollowerReadsKilled(FollowerReads):
    name = "follower-reads-killed"
    exercises = "the same, and then the follower is killed and restarted"
    kills = True


class FollowerReadsBesideKafka(FollowerReads):
    name = "follower-reads-beside-kafka"
    exercises = "the same with a follower of Ottla, whose leaders are a broker of Apache Kafka and one of Ottla"
    products = ("kafka", "ottla", "ottla")


class FollowerReadsFromKafka(FollowerReads):
    name = "follower-reads-from-kafka"
    exercises = "the same with a follower of Apache Kafka"
    products = ("kafka", "kafka", "ottla")
