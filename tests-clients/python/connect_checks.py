"""A distributed Connect worker copies lines from a file through a topic into another file, while worker and broker are killed.

The worker makes the compacted topics for its configuration, offsets and status itself. Arguments: the folder of its jars, log4j's
configuration, a free port.
"""

import os
import sys
from pathlib import Path

from confluent_kafka.admin import AdminClient

from checks import BOOTSTRAP, eventually, kill_and_restart_broker, run, unique
from connect_worker import Worker

JARS, LOG4J, PORT = sys.argv[1:]
HOME = Path(os.environ["HOME_DIR"]) / "connect"
WORKER = Worker(HOME, JARS, LOG4J, PORT)
SOURCE, SINK = HOME / "in.txt", HOME / "out.txt"
SENT = []


def write(count):
    """Appends lines to the file that the source connector follows."""
    lines = [f"line {len(SENT) + i}" for i in range(count)]
    SENT.extend(lines)
    with open(SOURCE, "a") as out:
        out.write("".join(line + "\n" for line in lines))


def received():
    return SINK.read_text().splitlines() if SINK.exists() else []


def difference():
    """Says how the sink's file differs from the source's, so that a failure tells late lines from lost or reordered ones."""
    found = received()
    distinct = list(dict.fromkeys(found))
    counts = f"{len(SENT)} lines were sent, and the sink has {len(distinct)} and {len(found) - len(distinct)} repeats"
    misplaced = [f"; {actual!r} stands in the place of {sent!r}" for actual, sent in zip(distinct, SENT) if actual != sent]
    return counts + "".join(misplaced[:1])


def all_arrive(repeats_allowed):
    def arrived():
        found = received()
        # The lines are in order, and a crash may only repeat a stretch of earlier ones.
        return (len(found) >= len(SENT) and list(dict.fromkeys(found)) == SENT
                and (repeats_allowed or len(found) == len(SENT)))
    eventually(arrived, difference, 60)


def starts_and_makes_its_topics():
    WORKER.start()
    plugins = [plugin["class"] for plugin in WORKER.ask("GET", "/connector-plugins")]
    assert "org.apache.kafka.connect.file.FileStreamSourceConnector" in plugins, plugins


def source_and_sink():
    write(1000)
    topic = unique("lines")
    one_partition = {"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1"}
    # FileStreamSource keeps lines beyond one batch to itself until the file grows. That were 52 of 2,500 lines when a killed
    # worker had to begin at line 448.
    all_in_one = {"batch.size": "100000"}
    WORKER.connect("lines-in", "Source", file=str(SOURCE), topic=topic, **one_partition, **all_in_one)

    # The source creates the topic with its first record. A sink that came earlier would have it created with the broker's
    # four partitions, among which lines have no order.
    admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
    def partitions():
        found = admin.list_topics(timeout=60).topics.get(topic)
        return found and list(found.partitions)
    assert eventually(partitions, "the source creates its topic") == [0]

    WORKER.connect("lines-out", "Sink", file=str(SINK), topics=topic)
    all_arrive(repeats_allowed=False)


def goes_on_when_the_broker_is_killed():
    write(500)
    kill_and_restart_broker()
    write(500)
    all_arrive(repeats_allowed=True)


def finds_its_place_again_after_being_killed():
    WORKER.kill()
    write(500)
    WORKER.start()
    for name in ("lines-in", "lines-out"):
        eventually(lambda name=name: WORKER.states(name) == ["RUNNING", "RUNNING"], f"{name} runs again", 90)
    all_arrive(repeats_allowed=True)


def pause_resume_offsets_and_delete():
    WORKER.ask("PUT", "/connectors/lines-out/pause")
    eventually(lambda: WORKER.states("lines-out") == ["PAUSED", "PAUSED"], "it pauses")
    before = len(received())
    write(10)
    WORKER.ask("PUT", "/connectors/lines-out/resume")
    all_arrive(repeats_allowed=True)
    assert len(received()) >= before + 10
    # The sink's offsets are those of a consumer group.
    wanted = lambda: WORKER.ask("GET", "/connectors/lines-out/offsets")["offsets"][0]["offset"]["kafka_offset"] >= len(SENT)
    eventually(wanted, "the sink has committed all")
    for name in ("lines-in", "lines-out"):
        WORKER.ask("DELETE", f"/connectors/{name}")
    eventually(lambda: WORKER.ask("GET", "/connectors") == [], "they are gone")


def ends():
    WORKER.process.terminate()
    assert WORKER.process.wait(60) in (0, 143)


run([
    ("a worker starts and makes its compacted topics", starts_and_makes_its_topics),
    ("file source, topic, file sink", source_and_sink),
    ("the broker is killed", goes_on_when_the_broker_is_killed),
    ("the worker is killed", finds_its_place_again_after_being_killed),
    ("pause, resume, offsets, delete", pause_resume_offsets_and_delete),
    ("the worker stops", ends),
])
