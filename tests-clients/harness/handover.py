"""The suites in which coordinators move between a broker of Ottla and one of Apache Kafka, and back."""

from .cache import HERE
from .engines import Streams
from .suite import OurProgram


class Handover(OurProgram):
    name = "handover"
    client = "kafka-clients, Kafka Streams and confluent-kafka together"
    version = "as above"
    language = "Java, Python (librdkafka)"
    products = ("kafka", "ottla")
    exercises = ("a broker of Ottla beside one of Apache Kafka, whose controller decides for both: it gets every coordinator of groups, "
                 "transactions, share groups and streams groups, is killed, and Kafka's broker takes over, while programs of each kind go on")
    properties = Streams.properties | {
        # Kafka's controller replaces a killed broker only after its session, so sessions are short.
        "broker.heartbeat.interval.ms": "500",
        "broker.session.timeout.ms": "6000",
        "offsets.topic.num.partitions": "4",
        "share.coordinator.state.topic.num.partitions": "4",
        "share.coordinator.state.topic.replication.factor": "2",
    }
    kills, kills_of_full = 1, 3

    def prepare(self, cache):
        cache.with_java_programs()
        cache.with_python()
        cache.with_streams_program()

    def command(self, run):
        return ["env", f"KILLS={self.kills_of_full if run.full else self.kills}", run.cache.with_python(),
                HERE / "events" / "handover.py", "--java", run.cache.with_java_programs(), "--streams", run.cache.with_streams_program()]


class HandoverToKafka(Handover):
    name = "handover-to-kafka"
    products = ("ottla", "kafka")
    exercises = "the other way round: Ottla's controller decides, and Apache Kafka's broker gets every coordinator and is killed"
