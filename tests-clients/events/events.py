#!/usr/bin/env python3
"""Everything that may happen to three hosts, while clients with default settings write and read on them.

Each event hits the leader of a partition that is being written, or the active controller. Afterwards every acknowledged record
must be there once, in order and unchanged, every reader must have got all records, and no client may have got an error. The
longest pause of each client is printed for each event.
"""

import argparse
import shutil
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path
from urllib.request import urlopen

from clients import Java, Log, read_all, read_with_librdkafka, write_with_librdkafka
from history import check_the_judge, faults
from hosts import HERE, Hosts, enter_own_network

sys.path.append(str(HERE.parent / "python"))

import thread_failures
from harness.broker import Kafka, Ottla, new_cluster_id
from harness.cache import Cache
from harness.cluster import AWAY_SECONDS, BROKERS
from harness.teardown import REPLACED_DISK, SET_ASIDE

ROOT = HERE.parent.parent
TOPIC, PARTITIONS = "letters", 6
CLIENTS = ("java", "librdkafka", "java, reading", "librdkafka, reading")
# Longer than a broker's session, so that other brokers lead meanwhile.
SILENT_SECONDS = 15
GO_ON_SECONDS_MAX = 150


def leader(hosts):
    """The broker that leads partition 0."""
    from confluent_kafka.admin import AdminClient
    partition = AdminClient({"bootstrap.servers": hosts.bootstrap}).list_topics(TOPIC, GO_ON_SECONDS_MAX).topics[TOPIC].partitions[0]
    return hosts.brokers[partition.leader]


def active_controller(hosts, ottla):
    answer = subprocess.run([ottla, "cluster", "info", "--bootstrap-server", hosts.bootstrap], check=True,
                            capture_output=True, text=True).stdout
    number = next(line.split()[1] for line in answer.splitlines() if line.startswith("controller "))
    return hosts.brokers[int(number)]


def wait_until_all_vote(hosts):
    """Waits until all controllers vote. One with a new disk is a new voter in the place of the old one. Kafka does not show this."""
    observes = 'current_state{current_state="observer"} 1'
    deadline = time.monotonic() + GO_ON_SECONDS_MAX
    for broker in filter(lambda broker: broker.http, hosts.brokers):
        while observes in urlopen(f"http://{broker.http}/metrics").read().decode():
            assert time.monotonic() < deadline, f"{broker.host} does not vote"
            time.sleep(0.1)


def kill(victim):
    victim.kill()
    time.sleep(AWAY_SECONDS)
    victim.start()


def kill_all(hosts):
    hosts.kill()
    hosts.start()


def stand_still(victim):
    victim.process.send_signal(signal.SIGSTOP)
    time.sleep(SILENT_SECONDS)
    victim.process.send_signal(signal.SIGCONT)


def cut_off(host):
    host.unplug()
    time.sleep(SILENT_SECONDS)
    host.plug_in()


def restart_each(hosts):
    for _ in hosts.brokers:
        hosts.stop_and_restart()


def lose_disk(victim):
    victim.teardown.expect_errors(*REPLACED_DISK, node=victim.home.name)
    victim.kill()
    shutil.rmtree(victim.data)
    victim.start()


def spoil_disk(victim, hosts):
    """Changes a byte of an old record on the disk of its leader. A consumer that reads from the beginning meets the damage, the broker
    gives up its leadership, and gets whole records again."""
    from confluent_kafka import Consumer, ElectionType, TopicPartition
    from confluent_kafka.admin import AdminClient
    admin = AdminClient({"bootstrap.servers": hosts.bootstrap})
    partitions = admin.list_topics(TOPIC, GO_ON_SECONDS_MAX).topics[TOPIC].partitions
    preferred = next(number for number, one in partitions.items() if one.replicas[0] == hosts.brokers.index(victim))
    victim.teardown.expect_errors("records on the disk are damaged", "records cannot be read", *SET_ASIDE, node=victim.home.name)
    victim.stop()  # Stopped, not killed: after a kill the journal would repair the record.
    segment = min(victim.data.glob(f"{TOPIC}-{preferred}.*/*.log"))
    with segment.open("r+b") as file:
        file.seek(segment.stat().st_size // 3)
        byte = file.read(1)[0]
        file.seek(-1, 1)
        file.write(bytes([byte ^ 1]))

    def reports():
        return (victim.home / "broker.log").read_text(errors="replace").count("records on the disk are damaged")

    reported = reports()
    victim.start()
    hosts.wait_until_whole()
    admin.elect_leaders(ElectionType.PREFERRED, None).result()
    reader = Consumer({"bootstrap.servers": hosts.bootstrap, "group.id": "finds-damage", "enable.auto.commit": False})
    reader.assign([TopicPartition(TOPIC, preferred, 0)])
    for is_done, failure in ((lambda: reports() > reported, "found"), (lambda: faulty_ranges(victim) == 0, "mended")):
        deadline = time.monotonic() + GO_ON_SECONDS_MAX
        while not is_done():
            assert time.monotonic() < deadline, f"damage was not {failure}"
            reader.consume(500, 0.1)
            time.sleep(0.1)  # librdkafka repeats the fetch at once.
    reader.close()


def faulty_ranges(broker):
    page = urlopen(f"http://{broker.http}/metrics").read().decode()
    return sum(int(line.split()[-1]) for line in page.splitlines() if line.startswith("ottla_log_faulty_ranges{"))


def events(hosts, ottla):
    of_ottla = {"records of a leader are damaged": lambda: spoil_disk(leader(hosts), hosts)}
    return (of_ottla if hosts.brokers[0].http else {}) | {
        "a leader is killed": lambda: kill(leader(hosts)),
        "the active controller is killed": lambda: kill(active_controller(hosts, ottla)),
        "all are killed": lambda: kill_all(hosts),
        "each is restarted in order": lambda: restart_each(hosts),
        "a leader loses its disk": lambda: lose_disk(leader(hosts)),
        "a leader stands still": lambda: stand_still(leader(hosts)),
        "a leader is cut off": lambda: cut_off(hosts.host_of(leader(hosts))),
    }


class Clients:
    def __init__(self, hosts, classes, topic=TOPIC, partitions=PARTITIONS):
        self.log, self.end = Log(), threading.Event()
        java = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1",
                f"-Dlog4j2.configurationFile={HERE.parent / 'java/log4j2.properties'}", "-cp", classes, "LettersWithJava"]
        address, self.places = (hosts.bootstrap, topic), len(CLIENTS) * partitions
        self.readers = [Java([*java, "read", *address], self.log)]
        self.writers = [Java([*java, "write", *address, str(partitions)], self.log)]
        self.threads = [threading.Thread(target=write_with_librdkafka, args=(*address, partitions, self.log, self.end))]
        self.read_to_end = threading.Event()
        self.reader = threading.Thread(target=read_with_librdkafka, args=(*address, self.log, self.read_to_end))
        for thread in (*self.threads, self.reader):
            thread.start()

    def go_on(self):
        """Waits until every client has written or read another record of every partition."""
        began = time.monotonic()
        while not self.log.all_go_on(began, self.places):
            assert time.monotonic() < began + GO_ON_SECONDS_MAX, f"clients have stopped: {self.log.take_longest()}"
            assert not self.log.errors, self.log.errors[:3]
            time.sleep(0.01)

    def stop(self):
        """Stops the writers first, so that the readers can reach the end."""
        self.end.set()
        for client in self.writers:
            client.stop()
        for thread in self.threads:
            thread.join()

        # After the deadline, the check of the history names the records that a reader lacks.
        deadline = time.monotonic() + GO_ON_SECONDS_MAX
        while not self.log.all_is_read() and time.monotonic() < deadline:
            time.sleep(0.1)
        self.read_to_end.set()
        self.reader.join()
        for client in self.readers:
            client.stop()


def run(hosts, classes, ottla, rounds, chosen):
    from confluent_kafka.admin import AdminClient, NewTopic
    from topic_creation import ensure_topics
    hosts.start()
    admin = AdminClient({"bootstrap.servers": hosts.bootstrap})
    ensure_topics(admin, [NewTopic(TOPIC, PARTITIONS, BROKERS)], GO_ON_SECONDS_MAX)
    clients = Clients(hosts, classes)
    try:
        clients.go_on()
        clients.log.take_longest()
        print(f"# {'longest pause, ms':<32}" + "".join(f"{who:>21}" for who in CLIENTS), flush=True)
        for _ in range(rounds):
            for what, happens in events(hosts, ottla).items():
                if chosen and not any(part in what for part in chosen):
                    continue
                happens()
                hosts.wait_until_whole()
                wait_until_all_vote(hosts)
                clients.go_on()
                longest = clients.log.take_longest()
                print(f"# {what:<32}" + "".join(f"{longest[who] * 1000:>21.0f}" for who in CLIENTS), flush=True)
    finally:
        clients.stop()
    history = clients.log.history
    history.log = read_all(hosts.bootstrap, TOPIC, PARTITIONS)
    print(f"# {sum(map(len, history.log.values()))} records")
    return [f"an application was told an error: {error}" for error in clients.log.errors], faults(history)


def brokers_of(given, cache):
    cluster_id = new_cluster_id()

    def make(home, properties, port):
        if given.broker == "kafka":
            return Kafka(cache.with_jars("broker"), HERE.parent / "java/log4j2.properties", home, properties, port,
                         cluster_id=cluster_id)
        return Ottla(given.ottla_binary, home, properties, port)
    return make


def main():
    thread_failures.watch()
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--broker", choices=["kafka", "ottla"], default="ottla")
    parser.add_argument("--rounds", type=int, default=3, help="how often each event happens")
    parser.add_argument("--only", metavar="WORDS,..", help="events whose name has one of these words")
    parser.add_argument("--ottla-binary", type=Path, default=ROOT / "target/release/ottla")
    parser.add_argument("--home", type=Path, default=ROOT / "target/tests-clients/events-alone")
    given = parser.parse_args()
    cache = Cache(ROOT / "target/cache")
    classes = cache.with_java_programs()
    cache.go_on_in_python()
    enter_own_network()
    check_the_judge()
    shutil.rmtree(given.home, ignore_errors=True)
    hosts = Hosts(brokers_of(given, cache), given.home)
    try:
        errors, found = run(hosts, classes, given.ottla_binary, given.rounds, given.only.split(",") if given.only else [])
    finally:
        hosts.end()
    for what, wrong in (("no application is told an error", errors),
                        ("what was acknowledged is there once, in order and unchanged, and every reader was given it", found)):
        print(f"ok - {what}" if not wrong else f"not ok - {what}: {'; '.join(wrong[:20])}")
    print("all checks done")
    return 1 if errors or found or thread_failures.failures else 0


if __name__ == "__main__":
    sys.exit(main())
