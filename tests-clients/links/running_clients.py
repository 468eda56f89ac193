"""Clients of Java, librdkafka and franz-go that keep running while the bootstrap name moves, and the checks of what they write and read.

Each library has a program, whose arguments name its clients of the topic `letters`. The end of a name says what the client is: an
idempotent `producer`, a consumer with `assigned` partitions, or the member of a group with the protocol `classic` or `consumer`. Only the
session timeout, the isolation level, the compression, the offset reset and franz-go's rebootstrap differ from the library's defaults.

A line of input stops the producer. The lines of output are `wrote NAME PARTITION OFFSET VALUE`, the same with `read`,
`acknowledged NAME PARTITION VALUE` for a record whose offset the producer does not know, `ended NAME` and `error NAME TEXT`.
"""

import subprocess
import sys
import threading
from collections import Counter, defaultdict
from collections.abc import Callable

from harness.broker import Kafka
from harness.cache import HERE, runtime
from kafka_nodes import CACHE
from nodes import Cluster, Failed, expect, expect_equal, wait_until
from records import PARTITIONS, Log, Record

TOPIC = "letters"
LIBRARIES = ("java", "librdkafka", "franz-go")
PROGRESS_SECONDS_MAX = 120
# Progress takes more records of a partition than are usually on their way.
PROGRESS_RECORDS = 20


def session_timeout_ms(cluster: Cluster) -> int:
    """A promotion waits for this timeout, so only the long variant has the default."""
    return 45_000 if cluster.full else 10_000


def session_timeout_keys(cluster: Cluster) -> dict[str, int]:
    """With the protocol `consumer` the brokers choose the timeout."""
    return dict.fromkeys(("group.consumer.min.session.timeout.ms", "group.consumer.session.timeout.ms"), session_timeout_ms(cluster))


def java(class_path: str, main_class: str) -> list[str]:
    """The programs get no PATH, so they would otherwise find the system's Java, which may be older."""
    program = runtime("java", "openjdk-25-jdk-headless")
    return [program, *Kafka.QUICK_JVM, f"-Dlog4j2.configurationFile={HERE / 'takeover/log4j2.properties'}", "-cp", class_path, main_class]


class RunningClients:
    def __init__(self, cluster: Cluster, bootstrap: str, has_consumer_protocol: bool = True, has_consumers: bool = True) -> None:
        self.cluster, self.bootstrap = cluster, bootstrap
        self.lock = threading.Lock()
        # What each client has written or read, by its name and the partition.
        self.records: dict[tuple[str, int], list[Record]] = defaultdict(list)
        self.values_without_offset: dict[tuple[str, int], set[str]] = defaultdict(set)
        self.names: list[str] = []
        self.errors: list[str] = []
        self.ended: set[str] = set()
        self.processes: list[subprocess.Popen[str]] = []

        kinds = ["producer", "assigned", "classic"] if has_consumers else ["producer"]
        newer = ["consumer"] if has_consumers and has_consumer_protocol else []
        self.start("java", java(CACHE.with_moving_clients(), "MovingClients"), kinds + newer)
        self.start("librdkafka", [sys.executable, str(HERE / "links/moving_clients.py")], kinds + newer)
        self.start("franz-go", [str(CACHE.with_go_program("moving"))], kinds)

    @property
    def producers(self) -> list[str]:
        return [name for name in self.names if name.endswith("-producer")]

    @property
    def consumers(self) -> list[str]:
        return [name for name in self.names if name not in self.producers]

    def start(self, library: str, command: list[str], kinds: list[str]) -> None:
        names = [f"{library}-{kind}" for kind in kinds]
        variables = {"BOOTSTRAP": self.bootstrap, "SESSION_TIMEOUT_MS": str(session_timeout_ms(self.cluster))}
        with open(self.cluster.home / f"{library}.log", "wb") as log:
            process = subprocess.Popen([*command, *names], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, env=variables)
        self.cluster.defer(lambda: (process.kill(), process.wait()), before_kill=True)
        self.names += names
        self.processes.append(process)
        threading.Thread(target=self.listen, args=(library, process), daemon=True).start()

    def listen(self, library: str, process: subprocess.Popen[str]) -> None:
        for line in process.stdout:
            kind, name, *words = line.split()
            with self.lock:
                if kind in ("wrote", "read"):
                    self.records[name, int(words[0])].append(Record(int(words[1]), None, words[2]))
                elif kind == "acknowledged":
                    self.values_without_offset[name, int(words[0])].add(words[1])
                elif kind == "ended":
                    self.ended.add(name)
                else:
                    self.errors.append(line.strip())
        self.errors.append(f"the program of {library} has exited with {process.wait()}")

    def wait_for(self, missing, what: str) -> None:
        """Waits until the list that `missing` returns is empty. Any error that reaches an application is a fault."""
        def is_done() -> bool:
            with self.lock:
                expect(not self.errors, f"{len(self.errors)} errors have reached applications: {self.errors[:3]}")
                left[:] = missing()
            return not left

        left: list[object] = []
        try:
            wait_until(is_done, what, PROGRESS_SECONDS_MAX)
        except Failed as error:
            raise Failed(f"{error}; missing: {left}") from None

    def wait_for_progress(self, libraries: tuple[str, ...] = LIBRARIES) -> None:
        """Waits until each client has written or read a record of every partition, some way beyond all that any client has seen."""
        def last_offset(name: str, partition: int) -> int:
            return max((record.offset for record in self.records[name, partition][-1:]), default=-1)

        def behind() -> list[str]:
            return sorted({name for name in self.names for partition, goal in enumerate(goals)
                           if name.startswith(libraries) and last_offset(name, partition) < goal})

        with self.lock:
            goals = [max(last_offset(name, partition) for name in self.names) + PROGRESS_RECORDS for partition in range(PARTITIONS)]
        self.wait_for(behind, f"the clients have reached the offsets {goals}")

    def forget_lost_records(self, copied_ends: list[int], read_log: Callable[[], Log]) -> None:
        """After a failover, excuses the records that the standby had not copied. Each client must have seen some."""
        with self.lock:
            seen = {place: set(records) for place, records in self.records.items()}
        log = read_log()

        losers = set()
        for (name, partition), records in seen.items():
            lost = {record for record in records - set(log[partition]) if record.offset >= copied_ends[partition]}
            with self.lock:
                self.records[name, partition] = [record for record in self.records[name, partition] if record not in lost]
            if lost:
                losers.add(name)
        expect_equal(sorted(losers), sorted(self.names), "the clients that have seen a record which the failover has lost")

    def stop_writing(self) -> None:
        for process in self.processes:
            print(file=process.stdin, flush=True)
        self.wait_for(lambda: set(self.producers) - self.ended, "all records are acknowledged")

    def judge(self, log: Log) -> None:
        """Checks that the committed log has each acknowledged record once, and that each consumer has read all of it in order.

        A group returns to its committed offsets when it joins again. Other consumers repeat no record.
        """
        self.wait_until_read(log)
        repeated: Counter[str] = Counter()
        for partition in range(PARTITIONS):
            for name in self.producers:
                own = [record for record in log[partition] if record.value.startswith(f"{name}:")]
                without_offset = self.values_without_offset[name, partition]
                expect_equal(without_offset - {record.value for record in own}, set(), f"the lost records of {name} in partition {partition}")
                with_offset = [record for record in own if record.value not in without_offset]
                expect_same_records(self.records[name, partition], with_offset, f"what {name} has written to partition {partition}")
                numbers = [int(record.value.partition(":")[2]) for record in own]
                expect_equal(numbers, sorted(set(numbers)), f"the order of {name}'s records")

            for name in self.consumers:
                read = self.records[name, partition]
                first_reads = list(dict.fromkeys(read))
                expect_same_records(first_reads, log[partition], f"what {name} has read from partition {partition}")
                expect(read.count(read[0]) == 1, f"{name} has reset its position in partition {partition}")
                again = [record.offset for record, count in Counter(read).items() if count > 1]
                expect(not (again and name.endswith("-assigned")), f"{name} has gone back to {min(again, default=0)} in partition {partition}")
                repeated[name] += len(again)

        print(f"# {sum(map(len, log))} records; consumers have read these again: {dict(+repeated)}", flush=True)

    def wait_until_read(self, log: Log) -> None:
        self.wait_for(lambda: sorted({name for name in self.consumers for partition in range(PARTITIONS)
                                      if self.records[name, partition][-1:] != log[partition][-1:]}), "every consumer has reached the end")


def expect_same_records(found: list[Record], logged: list[Record], what: str) -> None:
    differing = next((pair for pair in zip(found, logged) if pair[0] != pair[1]), None)
    expect(not differing, f"{what} differs from the log: {differing}")
    expect_equal(len(found), len(logged), f"the number of records in {what}")
