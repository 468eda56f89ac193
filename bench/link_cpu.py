"""The row `cpu` of `link.py`: what a GiB costs three brokers if a producer, the link or MirrorMaker 2 brings it.

Each way has new clusters, so that no other one runs beside it. The copies follow a producer that writes as fast as it can.
"""

import statistics
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from limits_loads import at_most
from link_sites import HOME, Run, Site, listed, running, running_pair
from observed import cpu_seconds
from programs import ROOT
from rounds import compiler_seconds
from store_loads import row

# isort: split
from harness.cache import HERE, Cache

TOPIC, PARTITIONS = "records", 12
# The options of Kafka's `connect-mirror-maker.sh`.
MIRROR_MAKER_JVM = ("-Xms256M", "-Xmx2G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35")


def seconds_per_gib(run: Run, one_pass: Callable[[int], object], clocks: Callable[[], list[float]], warm_ups: int = 1) -> list[list[float]]:
    """For each clock, its CPU seconds for a GiB in each round."""
    mib, rounds = run.size(256, 4), []
    for _ in range(run.size(warm_ups, 1) + run.rounds):
        before = clocks()
        one_pass(mib)
        rounds.append([(now - then) * 1024 / mib for now, then in zip(clocks(), before)])
    return [list(of_clock) for of_clock in zip(*rounds[-run.rounds:])]


def copy_pass(source: Site, mirror: Site, mib: int) -> None:
    source.write(TOPIC, mib)
    mirror.wait_for_offsets(source.end_offsets([(TOPIC, index) for index in range(PARTITIONS)]))


@contextmanager
def mirror_maker(source: Site, mirror: Site) -> Iterator[int]:
    """Runs it with the file of docs/migration.md, and yields its process id."""
    recipe, file = (HERE / "takeover/mirror-maker.properties").read_text(), HOME / "mirror-maker.properties"
    # The other direction has no connector, but its worker creates topics in the source, which has one broker.
    single = "".join(f"kafka.{topic}.storage.replication.factor = 1\n" for topic in ("config", "offset", "status"))
    file.write_text(recipe.replace("kafka-1:9092", source.nodes.bootstrap).replace("ottla-1:9092", mirror.nodes.bootstrap) + single)
    jars = Cache(ROOT / "target/cache").with_jars("mirror")
    command = ["java", *MIRROR_MAKER_JVM, f"-Dlog4j2.configurationFile={HERE / 'java/log4j2.properties'}", "-cp", f"{jars}/*",
               "org.apache.kafka.connect.mirror.MirrorMaker", str(file)]
    with open(HOME / "mirror-maker.log", "wb") as log, subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process:
        try:
            yield process.pid
        finally:
            process.kill()


def cpu(run: Run) -> None:
    with running(run, "mirror", is_cluster=True) as site:
        site.create_topic(TOPIC, PARTITIONS)
        [produced] = seconds_per_gib(run, lambda mib: site.write(TOPIC, mib), lambda: [site.cpu_seconds()])
    reference = statistics.median(produced)
    row("CPU seconds of three brokers for a produced GiB", reference, details=listed(produced))

    with running_pair(run, is_source_a_cluster=False) as (source, mirror):
        source.create_topic(TOPIC, PARTITIONS)
        mirror.create_link(TOPIC)
        mirror.wait_for_recovery_point()
        mirrored, at_source = seconds_per_gib(run, lambda mib: copy_pass(source, mirror, mib),
                                              lambda: [mirror.cpu_seconds(), source.cpu_seconds()])
    row("A mirrored GiB, against that", statistics.median(mirrored) / reference, at_most(1.25),
        f"brokers {listed(mirrored)}; the source, with its producer's writes, {listed(at_source)}")

    with running_pair(run, is_source_a_cluster=False) as (source, mirror):
        source.create_topic(TOPIC, PARTITIONS)
        with mirror_maker(source, mirror) as pid:
            brokers, worker, compilers, at_source = seconds_per_gib(
                run, lambda mib: copy_pass(source, mirror, mib),
                lambda: [mirror.cpu_seconds(), cpu_seconds(pid), sum(compiler_seconds([pid]).values()), source.cpu_seconds()], warm_ups=5)
    row("A GiB that MirrorMaker 2 copies, with its own CPU time, against that", statistics.median(map(sum, zip(brokers, worker))) / reference,
        details=f"brokers {listed(brokers)}; MirrorMaker {listed(worker)}, of which its compilers {listed(compilers)}; "
                f"the source {listed(at_source)}")
