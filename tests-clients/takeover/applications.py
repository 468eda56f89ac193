"""The applications that run during a takeover, and the checks of what they have written and read. Any error of a client is a fault.

| Topic | Written by | Read by |
|---|---|---|
| `letters` | idempotent producers of Java and librdkafka | a group of each kind and client |
| `copies` | Java, from `letters`, in transactions with offsets | a classic group |
| `transfers`, and the compacted `latest` | librdkafka, in transactions | a classic group reads `transfers` |
| `pending` | a transaction that stays open while a node is replaced | a classic group |
| `idle`, `empty` | nobody; the first records of `idle` are deleted | each check |
| `streams-*` | Kafka Streams, exactly once | the application's own check |
"""

import copy
import subprocess
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from administration import GROUP_CONFIG
from broker_client import TIMEOUT_MS, BrokerClient
from confluent_kafka import Consumer, Producer, TopicPartition
from kafka_nodes import CACHE, Failed, expect, expect_equal, wait_until
from replicas import difference, expect_equal_replicas
from security import APPLICATION, write_properties

# isort: split
from clients import Log, read_all, read_with_librdkafka, write_with_librdkafka
from harness.cache import HERE
from history import check_the_judge, faults, letter

PARTITIONS = 3
JUDGED_TOPICS = ("letters", "copies", "transfers", "pending")
# Segments roll by time, since not every release allows small sizes.
SMALL_SEGMENTS = {"segment.ms": 6000}
COMPACTED = SMALL_SEGMENTS | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0.01}
WRITE_INTERVAL_SECONDS, TRANSACTION_INTERVAL_SECONDS = 0.2, 1.0
ABORT_EVERY = 3
# A key of the compacted topic is written by this many transactions, and then never again, so that no later value hides a loss.
WRITES_OF_A_KEY, TOMBSTONE_EVERY = 4, 5
IDLE_RECORDS, IDLE_START = 10, 3
PROGRESS_SECONDS_MAX = 180
SHARE_READER = "java-share"


class Transactions:
    """Each transaction has a letter for every partition. The letters of an aborted one are written again, so they would be doubled."""

    def __init__(self, config, topic, log):
        self.topic, self.log, self.committed, self.offsets = topic, log, 0, {}
        self.producer = Producer(config | {"transactional.id": topic, "transaction.timeout.ms": 900_000})
        self.producer.init_transactions()

    def begin(self, more=()):
        """`more` has further records, each as a topic, a key and a value."""
        def delivered(error, message):
            if error:
                self.log.failed(self.topic, error)
            elif message.topic() == self.topic:
                self.offsets[message.partition()] = message.offset()

        self.producer.begin_transaction()
        for partition in range(PARTITIONS):
            self.producer.produce(self.topic, letter(self.topic, self.committed), partition=partition, on_delivery=delivered)
        for topic, key, value in more:
            self.producer.produce(topic, value, key, on_delivery=delivered)
        expect_equal(self.producer.flush(PROGRESS_SECONDS_MAX), 0, f"the records for {self.topic} without an acknowledgement")

    def end(self, commits):
        if not commits:
            self.producer.abort_transaction()
            return
        self.producer.commit_transaction()
        for partition, offset in self.offsets.items():
            self.log.wrote(self.topic, partition, self.committed, offset)
        self.committed += 1


class Applications:
    def __init__(self, cluster, security, java_credentials):
        check_the_judge()
        self.cluster, self.security, self.bootstrap = cluster, security, cluster.bootstrap()
        self.config = {"bootstrap.servers": self.bootstrap, "log_level": 0, "error_cb": self.note_fatal} | security.librdkafka(APPLICATION)
        self.logs = {name: Log() for name in (*JUDGED_TOPICS, "shared")}
        # The clients that must make progress, each as the name of its log and the name that it has there.
        self.clients = [("letters", "java"), ("letters", "librdkafka"), ("transfers", "transfers")]
        self.streams, self.streams_checks, self.ended, self.errors = [], Counter(), set(), []
        self.latest, self.steps = {}, 0
        self.stop_writing, self.stop_reading, self.writers = threading.Event(), threading.Event(), []
        cluster.defer(self.stop_writing.set)
        cluster.defer(self.stop_reading.set)
        for topic in (*JUDGED_TOPICS, "idle", "empty", "latest"):
            self.create_topic(topic, COMPACTED if topic == "latest" else SMALL_SEGMENTS)
        self.java = self.start_java(security.java(java_credentials))
        self.wait_until_known("latest")
        self.tell_java("start java", "start java-copier")
        self.fill_idle_topic()
        self.pending = Transactions(self.config, "pending", self.logs["pending"])
        self.writers += [self.start_thread(self.transact), self.start_thread(
            write_with_librdkafka, self.bootstrap, "letters", PARTITIONS, self.logs["letters"], self.stop_writing, WRITE_INTERVAL_SECONDS,
            **self.config)]
        for topic in ("copies", "transfers", "pending"):
            self.start_reader(topic, f"reader-of-{topic}", "classic")

    def create_topic(self, topic, configs):
        """Each broker is the preferred leader of one partition."""
        brokers = self.cluster.brokers
        with BrokerClient(self.cluster[brokers[0]], self.security) as client:
            client.create_topic(topic, [brokers[first:] + brokers[:first] for first in range(PARTITIONS)], configs)

    def wait_until_known(self, topic):
        """Waits until every broker knows the topic, and so all older ones. Kafka Streams stops if a broker denies its source topic."""
        for broker in self.cluster.brokers:
            with BrokerClient(self.cluster[broker], self.security) as client:
                wait_until(lambda: (topic, 0) in client.partitions(), f"{client.name} knows the topic {topic}")

    def fill_idle_topic(self):
        producer = Producer(self.config | {"enable.idempotence": True})
        for number in range(IDLE_RECORDS * PARTITIONS):
            producer.produce("idle", str(number // PARTITIONS), partition=number % PARTITIONS)
        expect_equal(producer.flush(PROGRESS_SECONDS_MAX), 0, "the records for idle without an acknowledgement")
        for partition, leader in enumerate(self.cluster.brokers):
            topic = {"name": "idle", "partitions": [{"partitionIndex": partition, "offset": IDLE_START}]}
            with BrokerClient(self.cluster[leader], self.security) as client:
                client.succeed("DeleteRecords", 2, {"topics": [topic], "timeoutMs": TIMEOUT_MS})

    def start_groups(self, *kinds):
        """Starts groups of the kinds `classic`, `consumer`, `share` and `streams`. Kafka Streams has a group of the first or the last."""
        for kind in kinds:
            if kind in ("classic", "consumer"):
                self.start_reader("letters", f"librdkafka-{kind}", kind)
                self.clients.append(("letters", f"java-{kind}, reading"))
                self.tell_java(f"start java-{kind}")
            if kind in ("classic", "streams"):
                for topic in ("clicks", "users", "counts"):
                    self.create_topic(f"streams-{kind}-{topic}", SMALL_SEGMENTS)
                self.wait_until_known(f"streams-{kind}-counts")
                self.streams.append(f"streams-{kind}")
                self.tell_java(f"start streams-{kind}")
            if kind == "share":
                self.start_share_group()

    def start_share_group(self):
        reset = (GROUP_CONFIG, SHARE_READER, "share.auto.offset.reset")
        for broker in self.cluster.brokers:
            with BrokerClient(self.cluster[broker], self.security) as client:
                client.set_config(*reset, "earliest")
                wait_until(lambda: client.config(*reset) == "earliest", f"{client.name} knows the config of the share group")
        self.clients.append(("shared", f"{SHARE_READER}, reading"))
        self.tell_java(f"start {SHARE_READER}")

    def start_reader(self, topic, name, protocol):
        if topic != "pending":
            self.clients.append((topic, f"{name}, reading"))
        # With the minimum size a broker responds twice a second, and not after each record.
        settings = self.config | {"group.protocol": protocol, "fetch.min.bytes": 100_000, "auto.commit.interval.ms": 2000}
        self.start_thread(read_with_librdkafka, self.bootstrap, topic, self.logs[topic], self.stop_reading, name, **settings)

    def start_thread(self, function, *arguments, **settings):
        def run():
            try:
                function(*arguments, **settings)
            except Exception as error:  # noqa: BLE001 - Whatever a client raises has reached the application.
                self.errors.append(f"{function.__name__}: {error!r}")

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def note_fatal(self, error):
        """The other errors of this callback only say that a connection was lost, which librdkafka handles."""
        if error.fatal():
            self.errors.append(f"librdkafka: {error}")

    def transact(self):
        transactions, count = Transactions(self.config, "transfers", self.logs["transfers"]), 0
        while not self.stop_writing.wait(TRANSACTION_INTERVAL_SECONDS):
            count += 1
            commits = count % ABORT_EVERY != 0
            key, write = divmod(transactions.committed, WRITES_OF_A_KEY)
            is_tombstone = key % TOMBSTONE_EVERY == 0 and write == WRITES_OF_A_KEY - 1
            # An aborted record is for an older key, whose value a cleaner would drop if it took the record for a committed one.
            key, value = str(key if commits else key // 2).encode(), None if is_tombstone else str(count).encode()
            transactions.begin([("latest", key, value)])
            transactions.end(commits)
            if commits:
                self.latest[key] = value

    def start_java(self, properties):
        home = self.cluster.home
        file = write_properties(home / "applications.properties", properties | {"bootstrap.servers": self.bootstrap})
        command = [self.cluster.java[0], "-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
                   f"-Dlog4j2.configurationFile={HERE / 'java/log4j2.properties'}", "-cp", CACHE.with_takeover_program(), "Applications", file]
        with open(home / "applications.log", "wb") as log:
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True,
                                       env=self.cluster.environment | {"HOME_DIR": home})
        self.cluster.defer(lambda: (process.kill(), process.wait()), before_kill=True)
        self.start_thread(self.listen_to_java, process)
        return process

    def tell_java(self, *lines):
        print(*lines, sep="\n", file=self.java.stdin, flush=True)

    def listen_to_java(self, process):
        for line in process.stdout:
            kind, name, *words = line.rstrip("\n").split(" ", 4)
            if kind == "wrote":
                self.logs["letters"].wrote(name, *map(int, words))
            elif kind == "read":
                self.logs["shared" if name == SHARE_READER else "letters"].read(name, int(words[0]), int(words[1]), words[2])
            elif kind == "checked":
                self.streams_checks[name] += 1
            elif kind == "ended":
                self.ended.add(name)
            else:
                self.errors.append(line)
        self.errors.append(f"the JVM of the applications has exited with {process.wait()}")

    def expect_no_errors(self):
        errors = self.errors + [error for log in self.logs.values() for error in log.errors]
        expect(not errors, f"{len(errors)} errors have reached applications: {errors[:3]}")

    def wait_for(self, missing, what):
        """Waits until the list that `missing` returns is empty."""
        try:
            wait_until(lambda: self.expect_no_errors() or not missing(), what, PROGRESS_SECONDS_MAX)
        except Failed as error:
            raise Failed(f"{error}; missing: {missing()}") from None

    def wait_for_progress(self):
        """Waits until each client has written or read another record of every partition, and Kafka Streams has counted every click."""
        def stalled():
            return [(client, partition) for topic, client in self.clients for partition in range(PARTITIONS)
                    if self.logs[topic].at.get((client, partition), 0) < began] + [
                name for name in self.streams if self.streams_checks[name] == checks[name]]

        began, checks = time.monotonic(), self.streams_checks.copy()
        self.tell_java("check")
        self.wait_for(stalled, "every application has made progress")

    def read_all(self, topic, **settings):
        return read_all(self.bootstrap, topic, PARTITIONS, **self.config | {"fetch.wait.max.ms": 20} | settings)

    def before_step(self):
        """Opens a transaction, and commits the offset of a group that never does anything else."""
        self.steps += 1
        self.pending.begin()
        with self.dormant_consumer(self.steps) as consumer:
            consumer.commit(offsets=[TopicPartition("idle", 0, self.steps)], asynchronous=False)

    def after_step(self):
        """Checks what the present leaders and coordinators serve of the past, and ends the open transaction."""
        self.wait_for_progress()
        self.expect_old_records()
        self.pending.end(commits=self.steps % 2 == 1)
        with ThreadPoolExecutor(self.steps) as pool:
            steps = list(range(1, self.steps + 1))
            expect_equal(list(pool.map(self.dormant_offset, steps)), steps, "the offsets of the dormant groups")

    def dormant_offset(self, step):
        with self.dormant_consumer(step) as consumer:
            return consumer.committed([TopicPartition("idle", 0)], PROGRESS_SECONDS_MAX)[0].offset

    def dormant_consumer(self, step):
        return closing(Consumer(self.config | {"group.id": f"dormant-{step}"}))

    def expect_old_records(self):
        seen = {}
        for topic in JUDGED_TOPICS:
            with self.logs[topic].lock:
                seen |= {(topic, *place): list(records) for place, records in self.logs[topic].history.seen.items()}
        topics = (*JUDGED_TOPICS, "idle", "empty")
        with ThreadPoolExecutor(len(topics)) as pool:
            logs = dict(zip(topics, pool.map(self.read_all, topics)))
        for (topic, reader, partition), records in seen.items():
            expect_equal(logs[topic][partition][:len(records)], records, f"the records of {topic}-{partition} that {reader} has read")
        idle = [(offset, str(offset)) for offset in range(IDLE_START, IDLE_RECORDS)]
        for partition in range(PARTITIONS):
            expect_equal((logs["idle"][partition], logs["empty"][partition]), (idle, []), f"the records of idle and empty in {partition}")
            expect_equal(len(logs["pending"][partition]), self.pending.committed, f"the committed records of pending-{partition}")

    def finish(self):
        """Stops the writers, lets the readers reach the end, and judges everything."""
        self.wait_for_progress()
        self.stop_writing.set()
        self.tell_java("stop-writing")
        self.wait_for(lambda: [*({"java", *self.streams} - self.ended), *filter(threading.Thread.is_alive, self.writers)], "the writers end")
        self.wait_for(self.readers_behind, "every reader has reached the end")
        for topic in JUDGED_TOPICS:
            history = self.logs[topic].history
            history.log = self.read_all(topic)
            expect_equal(faults(history), [], f"the faults of {topic}")
        for partition, letters in self.logs["letters"].history.log.items():
            copies = self.logs["copies"].history.log[partition]
            expect_equal([value for _, value in copies], [value for _, value in letters], f"the values of copies-{partition}")
        for (_, partition), records in self.logs["shared"].history.seen.items():
            expect_equal(sorted(set(records)), self.logs["letters"].history.log[partition], f"the share group's records of {partition}")
        for topic in ("letters", "transfers", "pending"):
            expect_equal(list(map(len, self.logs[topic].history.log.values())), self.acknowledged(topic), f"the numbers of records of {topic}")
        replicas = expect_equal_replicas(self.cluster, self.security, is_quiet=True)
        self.expect_compacted([replicas["latest", partition] for partition in range(PARTITIONS)])
        self.expect_planted_faults_found(replicas["copies", 0])
        self.expect_no_errors()
        return f"{sum(self.acknowledged('letters'))} letters, {self.acknowledged('transfers')[0]} committed transactions of librdkafka"

    def acknowledged(self, topic):
        """The number of acknowledged records of each partition."""
        written = self.logs[topic].history.acknowledged
        return [sum(len(offsets) for (_, to), offsets in written.items() if to == partition) for partition in range(PARTITIONS)]

    def readers_behind(self):
        readers = [(log, client.removesuffix(", reading")) for log, client in self.clients if client.endswith(", reading")]
        return [(reader, partition) for log, reader in [*readers, ("pending", "reader-of-pending")]
                for partition, count in enumerate(self.acknowledged("letters" if log in ("copies", "shared") else log))
                if len(set(self.logs[log].history.seen[reader, partition])) < count]

    def expect_compacted(self, partitions):
        expected = {key: value for key, value in self.latest.items() if value is not None}
        for name in partitions[0]:
            replicas = [partition[name] for partition in partitions]
            found = {key: value for replica in replicas for key, value in replica.latest_values(replica.end).items()}
            expect_equal(found, expected, f"the latest values on {name}")
            left = sum(batch.count for replica in replicas for batch, is_visible in replica.batches if is_visible)
            expect(left < self.acknowledged("transfers")[0], f"{name} has never compacted the topic latest")

    def expect_planted_faults_found(self, replicas):
        """Shows on this run's own records that the checks can fail."""
        history = copy.deepcopy(self.logs["letters"].history)
        del history.log[0][len(history.log[0]) // 2]
        expect(any("is lost" in fault for fault in faults(history)), "the checker does not find a lost record")
        for topic in ("copies", "transfers"):
            history = copy.deepcopy(self.logs[topic].history)
            history.log = self.read_all(topic, **{"isolation.level": "read_uncommitted"})
            expect(any("doubled" in fault for fault in faults(history)), f"the checker does not find the aborted records of {topic}")
        spoiled = copy.deepcopy(next(iter(replicas.values())))
        spoiled.batches = [(batch, True) for batch, _ in spoiled.batches]
        expect(difference(replicas | {"spoiled": spoiled}, False, True), "the checker does not find a replica that has forgotten its aborts")
