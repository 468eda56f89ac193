"""Four clients read from the follower in their rack (KIP-392), while it leaves the ISR, returns, and is stopped or killed.

Each client has a topic of two partitions, which the other two brokers lead. Its program reads both at both isolation levels, prints
`LEVEL PARTITION VALUE` for each record or `error ...`, and ends with its input. The argument is the JSON that harness/racks.py writes.
"""

import json
import os
import re
import subprocess
import sys
import urllib.request
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from pathlib import Path
from threading import Thread

from checks import BOOTSTRAP, eventually, run
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from replication_relays import ReplicationRelays
from topic_creation import ensure_topics

PARTITIONS = (0, 1)
LEVELS = ("read_committed", "read_uncommitted")
RECORDS_PER_WRITE = 20
# This is long enough for a busy machine, and far below the five minutes or more for which clients keep a follower.
TIMEOUT_SECONDS = 120
COMMON = {"bootstrap.servers": BOOTSTRAP, "log_level": 2, "topic.metadata.refresh.interval.ms": 1000}


def control(path: str) -> str:
    return urllib.request.urlopen(os.environ["CONTROL"] + path, data=b"", timeout=TIMEOUT_SECONDS).read().decode()


class Client:
    def __init__(self, command: list[str]) -> None:
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.values: dict[tuple[str, int], list[str]] = defaultdict(list)
        self.errors: list[str] = []
        Thread(target=self.listen, daemon=True).start()

    def listen(self) -> None:
        for line in self.process.stdout:
            level, *rest = line.split()
            if level in LEVELS:
                self.values[level, int(rest[0])].append(rest[1])
            elif level == "error":
                self.errors.append(line)
        self.errors.append("the program has ended")

    def has_read(self, expected: dict[str, list[str]]) -> bool:
        """Whether the client has all expected records. Fails at once if it has any other, or in another order."""
        assert not self.errors, self.errors
        read = {(level, partition): list(self.values[level, partition]) for level in LEVELS for partition in PARTITIONS}
        for (level, partition), values in read.items():
            assert values == expected[level][:len(values)], f"{level} of partition {partition} has read {values}"
        return all(values == expected[level] for (level, _), values in read.items())


class Scenario:
    def __init__(self, given: dict) -> None:
        self.commands, self.http, self.ottla = given["commands"], given["http"], given["ottla"]
        self.follower = int(control("/victim"))
        self.leaders = [broker for broker in range(3) if broker != self.follower]
        self.relays = ReplicationRelays(dict(given["relays"]), self.follower)
        self.admin = AdminClient(COMMON)
        self.producer = Producer(COMMON | {"enable.idempotence": True})
        self.transactional = Producer(COMMON | {"transactional.id": "racks", "transaction.timeout.ms": 600_000})
        self.expected: dict[str, list[str]] = {level: [] for level in LEVELS}
        self.clients: dict[str, Client] = {}

    def write(self, producer: Producer, kind: str, levels: tuple[str, ...] = LEVELS) -> list[str]:
        """Writes the same values to every partition, and expects them at these isolation levels."""
        first, errors = len(self.expected["read_uncommitted"]), []
        values = [f"{kind}-{first + index}" for index in range(RECORDS_PER_WRITE)]
        for level in levels:
            self.expected[level] += values
        for topic in self.commands:
            for partition in PARTITIONS:
                for value in values:
                    producer.produce(topic, value.encode(), partition=partition, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(TIMEOUT_SECONDS) == 0 and not any(errors), f"not acknowledged: {set(errors)}"
        return values

    def wait_for_isr(self, size: int) -> None:
        def sizes() -> list[int]:
            topics = self.admin.list_topics(timeout=TIMEOUT_SECONDS).topics
            return [len(partition.isrs) for name in self.commands if name in topics for partition in topics[name].partitions.values()]
        eventually(lambda: sizes() == [size] * len(self.commands) * len(PARTITIONS), f"each ISR has {size} members", TIMEOUT_SECONDS)

    def has_read(self, *names: str) -> None:
        for name in names or self.clients:
            eventually(partial(self.clients[name].has_read, self.expected), f"{name} has read every record", TIMEOUT_SECONDS)

    def bytes_out(self, topic: str) -> dict[int, float]:
        """The bytes that each broker with /metrics has sent to consumers of this topic."""
        def of(address: str) -> float:
            text = urllib.request.urlopen(f"http://{address}/metrics", timeout=TIMEOUT_SECONDS).read().decode()
            found = re.search(rf'^kafka_server_brokertopicmetrics_bytesout_total{{topic="{topic}"}} (\S+)', text, re.MULTILINE)
            return float(found[1]) if found else 0
        return {broker: of(address) for broker, address in enumerate(self.http) if address}

    def is_served_by_follower(self, name: str) -> None:
        """Writes until the client gets a whole write from the follower, and nothing of it from a leader."""
        def by_follower_only() -> bool:
            before = self.bytes_out(name)
            assert before, "no broker has /metrics"
            self.write(self.producer, "plain")
            self.has_read(name)
            return all((sent > before[broker]) == (broker == self.follower) for broker, sent in self.bytes_out(name).items())
        eventually(by_follower_only, "only the follower serves", TIMEOUT_SECONDS)

    def start(self) -> None:
        one, other = self.leaders
        assignment = [[one, other, self.follower], [other, one, self.follower]]
        ensure_topics(self.admin, [NewTopic(name, 2, replica_assignment=assignment) for name in self.commands], TIMEOUT_SECONDS)
        self.wait_for_isr(3)
        self.write(self.producer, "plain")
        self.clients = {name: Client([*command, name, f"rack-{self.follower}"]) for name, command in self.commands.items()}
        self.transactional.init_transactions(TIMEOUT_SECONDS)
        self.has_read()

    def transactions(self) -> None:
        transactional = self.transactional
        transactional.begin_transaction()
        self.write(transactional, "aborted", ("read_uncommitted",))
        transactional.abort_transaction(TIMEOUT_SECONDS)
        transactional.begin_transaction()
        self.write(transactional, "committed")
        transactional.commit_transaction(TIMEOUT_SECONDS)
        transactional.begin_transaction()
        self.write(transactional, "open", ("read_uncommitted",))
        held_back = self.write(self.producer, "behind-open", ("read_uncommitted",))
        self.has_read()
        self.expected["read_committed"] += held_back
        transactional.abort_transaction(TIMEOUT_SECONDS)
        self.has_read()

    def transactions_on_follower(self) -> None:
        before = {name: self.bytes_out(name) for name in self.clients}
        self.transactions()
        for name in self.clients:
            self.assert_follower_has_served(name, before[name])

    def assert_follower_has_served(self, topic: str, before: dict[int, float]) -> None:
        for broker, sent in self.bytes_out(topic).items():
            assert (sent > before[broker]) == (broker == self.follower), f"{topic}: broker {broker} has sent {sent - before[broker]} bytes"

    def ottla_consumes(self) -> None:
        topic, rack = next(iter(self.commands)), f"rack-{self.follower}"
        config = Path(os.environ["HOME_DIR"]) / "client.properties"
        config.write_text(f"client.rack={rack}\n")
        for option in (["--rack", rack], ["--command-config", config]):
            before = self.bytes_out(topic)
            command = [self.ottla, "consume", topic, "-b", BOOTSTRAP, "-p", "0", "--exit", *option]
            read = subprocess.run(command, check=True, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
            assert (read.stdout.split(), read.stderr) == (self.expected["read_uncommitted"], ""), read
            self.assert_follower_has_served(topic, before)

    def leave_isr(self) -> None:
        self.relays.passes.clear()
        self.write(self.producer, "without-follower")
        self.wait_for_isr(2)

    def rejoin_isr(self) -> None:
        self.relays.passes.set()
        self.wait_for_isr(3)
        self.write(self.producer, "rejoined")
        self.has_read()

    def kill(self) -> None:
        control("/kill")
        self.write(self.producer, "follower-dead")

    def restart(self) -> None:
        control("/start")
        self.write(self.producer, "restarted")
        self.has_read()

    def each(self, title: str, check: Callable[[str], None]) -> list[tuple[str, Callable[[], None]]]:
        return [(f"{name} {title}", partial(check, name)) for name in self.commands]


if __name__ == "__main__":
    arguments = json.loads(sys.argv[1])
    scenario = Scenario(arguments)
    checks = [
        ("each client reads with a rack", scenario.start),
        *scenario.each("is served by the follower", scenario.is_served_by_follower),
        ("read_committed skips aborted transactions and stops at an open one", scenario.transactions_on_follower),
        ("`ottla consume` takes its rack from an option or the command config", scenario.ottla_consumes),
        ("the follower leaves the ISR", scenario.leave_isr),
        *scenario.each("goes back to the leader meanwhile", scenario.has_read),
        ("each client has every record once and in order when the follower is back", scenario.rejoin_isr),
        *scenario.each("is served by the follower again", scenario.is_served_by_follower),
    ]
    if arguments["kills"]:
        checks += [
            ("the follower is killed", scenario.kill),
            *scenario.each("leaves the dead follower", scenario.has_read),
            ("each client has every record once and in order after the restart", scenario.restart),
        ]
    run(checks)
