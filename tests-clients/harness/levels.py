"""The suites of clusters with the feature levels of older releases, which Kafka's own tool raises."""

import shutil
import subprocess

from .broker import Kafka, format_by_kafka, new_cluster_id
from .cache import HERE
from .engines import Streams
from .suite import OurProgram

FIRST_RELEASE = HERE.parent / "crates/ottla/tests/releases/9153469/killed.tar.zst"


class NewLevels(OurProgram):
    name = "new-levels"
    client = "Kafka's tools, kafka-clients and Kafka Streams"
    version = "4.4.0"
    language = "Java"
    exercises = ("a data directory of Ottla's first release: `kafka-features.sh upgrade` raises its levels, then it serves transactions, "
                 "share groups and streams groups")
    # The data directory was written with these properties.
    properties = Streams.properties | {"log.dirs": "{data}/one,{data}/two", "node.id": "1"}

    def prepare(self, cache):
        cache.with_jars("tools")
        cache.with_java_programs()
        cache.with_streams_program()

    def furnish(self, broker, cache):
        if broker.name == "kafka":
            return format_as_of_old(broker, cache)
        broker.data.mkdir(parents=True)
        subprocess.run(["tar", "--zstd", "-xf", FIRST_RELEASE, "-C", broker.data], check=True)

    def command(self, run):
        return ["bash", HERE / "shell" / "new-levels.sh", run.cache.jars("tools"), run.cache.with_java_programs(),
                run.cache.with_streams_program()]


class NewLevelsOfFormatted(NewLevels):
    name = "new-levels-formatted"
    exercises = "the same of a data directory that `kafka-storage.sh format` has made for Kafka 3.9"
    properties = Streams.properties

    def furnish(self, broker, cache):
        format_as_of_old(broker, cache)


def format_as_of_old(broker, cache):
    shutil.rmtree(broker.data, ignore_errors=True)
    java = Kafka.with_classes(cache.with_jars("broker"), HERE / "java/log4j2.properties")
    format_by_kafka(java, broker, new_cluster_id(), "--release-version", "3.9")
