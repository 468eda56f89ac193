#!/usr/bin/env python3
"""Coordinators of every kind move from one broker to the others and back, while programs of each kind go on.

The programs are transfers in transactions, an application of Kafka Streams, a share group, and readers under both protocols of
consumer groups. Whenever all of them have made enough progress, one broker gets the leadership of all internal topics, and so reads
the others' records. Then it is killed, and the others read its records. In a cluster of two products each reads the other's records
this way. Each program checks for itself that nothing is lost, doubled or torn.
"""

import argparse
import os
import subprocess
import sys
import threading
import time
from pathlib import Path
from urllib.request import urlopen

from clients import Log, read_all, read_with_librdkafka, write_with_librdkafka
from history import check_the_judge, faults

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent))
sys.path.append(str(HERE.parent / "python"))

import thread_failures
from harness.control import Control  # noqa: E402

INTERNAL = ("__consumer_offsets", "__share_group_state", "__transaction_state")
TOPIC, PARTITIONS = "letters", 6
READERS = {"classic": {"group.protocol": "classic"}, "consumer": {"group.protocol": "consumer"}}
KILLS = int(os.environ["KILLS"])
PAUSE_SECONDS = 0.02
PATIENCE_SECONDS = 120
# Checks take long, since at each kill a program waits for the others.
CHECK_SECONDS_MAX = 480
BOOTSTRAP = os.environ["BOOTSTRAP"]
BEGAN = time.monotonic()


def remark(text):
    print(f"# {time.monotonic() - BEGAN:5.1f} s: {text}", flush=True)


def until(what, holds):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not holds():
        assert time.monotonic() < deadline, f"not within {PATIENCE_SECONDS} s: {what}"
        time.sleep(0.2)


def ask(harness, what):
    with urlopen(f"{harness}/{what}", data=b"", timeout=2 * PATIENCE_SECONDS) as answer:
        return answer.read().decode().strip()


class Letters:
    """A writer, and a reader in a group of each protocol."""

    def __init__(self, admin):
        from confluent_kafka.admin import NewTopic
        admin.create_topics([NewTopic(TOPIC, PARTITIONS)])[TOPIC].result(30)
        self.log, self.all_is_written, self.all_is_read = Log(), threading.Event(), threading.Event()
        self.writer = threading.Thread(target=write_with_librdkafka,
                                       args=(BOOTSTRAP, TOPIC, PARTITIONS, self.log, self.all_is_written, PAUSE_SECONDS))
        self.readers = [threading.Thread(target=read_with_librdkafka, args=(BOOTSTRAP, TOPIC, self.log, self.all_is_read, name), kwargs=settings)
                        for name, settings in READERS.items()]
        for thread in (self.writer, *self.readers):
            thread.start()

    def go_on(self):
        """Waits until each client has written or read another record of every partition."""
        began = time.monotonic()
        until("letters go on", lambda: self.log.all_go_on(began, (1 + len(READERS)) * PARTITIONS))

    def end(self):
        """Ends the clients, and returns the faults in their history."""
        self.all_is_written.set()
        self.writer.join()
        history = self.log.history
        history.log = read_all(BOOTSTRAP, TOPIC, PARTITIONS)
        written = {(reader, partition): len(records) for partition, records in history.log.items() for reader in READERS}
        try:
            until("all letters are read", lambda: all(len(history.seen[place]) >= count for place, count in written.items()))
        except AssertionError as error:
            self.log.errors.append(str(error))
        self.all_is_read.set()
        for reader in self.readers:
            reader.join()
        return self.log.errors + faults(history)


class Coordinators:
    """The leaders of the partitions of the internal topics."""

    def __init__(self, admin):
        from kafka import KafkaAdminClient
        self.admin, self.reassigning = admin, KafkaAdminClient(bootstrap_servers=BOOTSTRAP)

    def partitions(self):
        topics = self.admin.list_topics(timeout=30).topics
        return {(name, number): partition for name in INTERNAL for number, partition in topics[name].partitions.items()}

    def leaders(self):
        return {partition.leader for partition in self.partitions().values()}

    def give_all_to(self, broker):
        from confluent_kafka import ElectionType
        from kafka import TopicPartition
        places = {TopicPartition(*place): [broker, *sorted(set(partition.replicas) - {broker})]
                  for place, partition in self.partitions().items()}
        refused = {place: error for place, error in self.reassigning.alter_partition_reassignments(places).items() if error}
        assert not refused, refused

        def leads_all():
            self.admin.elect_leaders(ElectionType.PREFERRED, None).result()
            return self.leaders() == {broker}
        until(f"broker {broker} leads all internal partitions", leads_all)


class Meeting:
    """Programs ask for a kill when they have made enough progress (see `../harness/control.py`). One kill answers all of them."""

    def __init__(self):
        self.changed, self.asking, self.held, self.failure = threading.Condition(), 0, 0, None

    def kill_and_restart(self):
        with self.changed:
            number = self.held
            self.asking += 1
            self.changed.notify_all()
            self.changed.wait_for(lambda: self.held > number)
            assert self.failure is None, self.failure

    def is_complete(self, programs):
        with self.changed:
            return self.changed.wait_for(lambda: self.asking >= programs, 0.2)

    def end(self, failure=None):
        with self.changed:
            self.asking, self.held, self.failure = 0, self.held + 1, failure
            self.changed.notify_all()


def hand_over(harness, coordinators, letters):
    victim = int(ask(harness, "victim"))
    coordinators.give_all_to(victim)
    remark(f"broker {victim} has all coordinators")
    letters.go_on()
    ask(harness, "kill")
    until("others lead the internal partitions", lambda: victim not in coordinators.leaders())
    remark("it was killed, and the others have them")
    letters.go_on()
    ask(harness, "start")
    remark("it is back")


def commands(given):
    log4j = f"-Dlog4j2.configurationFile={HERE.parent / 'java/log4j2.properties'}"
    java = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", log4j, "-cp"]
    return {
        "transfers": [*java, given.java, "Transfers", "1"],
        "share group": [*java, given.java, "ShareGroup"],
        "streams": [*java, given.streams, "StreamsChecks"],
    }


def end(program):
    """Ends a program. It ends by itself once it has got an error, and so do the processes that it has started."""
    try:
        program.wait(PATIENCE_SECONDS)
    except subprocess.TimeoutExpired:
        program.kill()
        program.wait()


# Checks of these programs that are left out: those without a killed broker, and one of Streams.
LEFT_OUT = ("share group: one member*", "share group: ten members die*", "group.protocol=classic*", "*tasks move*")


def main():
    thread_failures.watch()
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--java", required=True, help="class path of the Java programs")
    parser.add_argument("--streams", required=True, help="class path of the application of Kafka Streams")
    given = parser.parse_args()
    check_the_judge()
    from confluent_kafka.admin import AdminClient
    home, harness, admin = Path(os.environ["HOME_DIR"]), os.environ["CONTROL"], AdminClient({"bootstrap.servers": BOOTSTRAP})
    meeting = Meeting()
    environment = os.environ | {"CONTROL": Control(meeting).url, "CHECK_SECONDS_MAX": str(CHECK_SECONDS_MAX), "NOT_RUN": ",".join(LEFT_OUT)}
    letters = Letters(admin)
    running, wrong = {}, []
    try:
        for name, command in commands(given).items():
            with open(home / f"{name}.log", "wb") as log:
                running[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment)
        coordinators = Coordinators(admin)
        while count := sum(program.poll() is None for program in running.values()):
            if meeting.is_complete(count):
                remark("all programs have come far enough")
                hand_over(harness, coordinators, letters)
                meeting.end()
        remark("all programs have ended")
    except Exception as error:  # The output of the programs says more than a stack trace.
        wrong.append(f"{type(error).__name__}: {error}")
        meeting.end(str(error))
    finally:
        for program in running.values():
            end(program)
        wrong += letters.end()
    if meeting.held < KILLS:
        wrong.append(f"{meeting.held} of {KILLS} brokers were killed")
    what = "letters are there once, in order, and were read by a group of each protocol"
    print(f"not ok - {what}: {'; '.join(wrong[:10])}" if wrong else f"ok - {what}")
    for name in running:
        said = (home / f"{name}.log").read_text(errors="replace").splitlines()
        checks = [line for line in said if line.startswith(("ok - ", "not ok - ")) and "# SKIP" not in line]
        print("\n".join(checks or [f"not ok - {name}: it says nothing, see {home}"]))
    remark("all is checked")
    print("all checks done", flush=True)
    # Threads of a client that a failure left behind must not keep the program alive.
    os._exit(1 if wrong or thread_failures.failures else 0)


if __name__ == "__main__":
    main()
