"""Follows docs/link-standby.md with two clusters of three nodes, under an application of Kafka Streams with exactly-once.

Its input has plain records, and transactions with one record in each partition. After each change of sides, the application's sums
must be those of the input that the active cluster has.
"""

import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / folder) for folder in (".", "operations", "takeover")]

from amounts import Amounts
from guide import Step, directory_of
from kafka_nodes import CACHE, eventually
from nodes import TIMEOUT_SECONDS, Cluster, expect, expect_equal, run, wait_until
from records import PARTITIONS, Log, end_offsets, read_log
from running_clients import java
from standby_pair import ASSIGNMENT, KEYS, StandbyPair


class Application:
    """One instance of `AccountSums.java`."""

    def __init__(self, cluster: Cluster, name: str, bootstrap: str) -> None:
        self.cluster, self.name, self.bootstrap = cluster, name, bootstrap
        self.state = cluster.home / f"state-of-{name}"
        self.process: subprocess.Popen[bytes] | None = None
        cluster.defer(self.kill, before_kill=True)

    def start(self) -> None:
        command = java(CACHE.with_account_sums(), "AccountSums")
        # A JVM that is killed leaves its copy of RocksDB's library behind.
        command.insert(1, f"-Djava.io.tmpdir={self.cluster.home}")
        with open(self.cluster.home / f"{self.name}.log", "ab") as log:
            self.process = subprocess.Popen([*command, self.bootstrap, self.state], stdin=subprocess.PIPE, stdout=log, stderr=log)

    def stop(self) -> None:
        self.process.stdin.close()
        expect_equal(self.process.wait(TIMEOUT_SECONDS), 0, f"the exit code of the {self.name}")

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def wait_for_output(self, cluster: Cluster) -> None:
        """Waits until the application has committed further sums."""
        def count() -> int:
            expect(self.process.poll() is None, f"the {self.name} has exited with {self.process.returncode}")
            return sum(map(len, read_log(cluster, "sums")))

        before = count()
        wait_until(lambda: count() > before, f"the {self.name} has committed sums")


def sums_of_input(log: Log) -> dict[str, tuple[int, int]]:
    counts, sums = Counter(), Counter()
    for account, amount in (record.value.split(":") for records in log for record in records):
        counts[account] += 1
        sums[account] += int(amount)
    return {account: (counts[account], sums[account]) for account in counts}


def sums_of_output(log: Log) -> dict[str, tuple[int, int]]:
    """Each count must be one more than the previous one of its account."""
    totals = {}
    for record in (record for records in log for record in records):
        count, total = map(int, record.value.split(":"))
        expect_equal(count, totals.get(record.key, (0, 0))[0] + 1, f"the count of {record.key} at offset {record.offset} of sums")
        totals[record.key] = count, total
    return totals


def expect_exact_sums(cluster: Cluster, when: str) -> Log:
    """Nobody may write input meanwhile. Returns the input."""
    amounts = read_log(cluster, "amounts")
    transactions = [[record.key for record in records if record.key.startswith("transaction")] for records in amounts]
    expect_equal(transactions, transactions[:1] * PARTITIONS, f"the committed transactions of each partition {when}")

    expected = sums_of_input(amounts)
    eventually(lambda: expect_equal(sums_of_output(read_log(cluster, "sums")), expected, f"the counts and sums {when}"))
    print(f"# {when}, the sums are those of {sum(map(len, amounts))} amounts", flush=True)
    return amounts


def expect_prefix(earlier: Log, later: Log, what: str) -> None:
    expect_equal([now[:len(then)] for then, now in zip(earlier, later)], earlier, what)


class Scenario:
    def __init__(self, east: Cluster) -> None:
        self.pair = StandbyPair(east)
        self.east, self.west = east, self.pair.west
        self.application = Application(east, "application", self.pair.name.address)
        self.amounts = Amounts(east, self.pair.name.address)

    def create(self) -> None:
        def start_applications(_: Step) -> None:
            for topic in ("amounts", "sums"):
                self.east.create_topic(topic, ASSIGNMENT)
            self.amounts.start()
            self.application.start()
            self.application.wait_for_output(self.east)

        self.pair.create(start_applications)

    def drill(self) -> None:
        def run_test_instance(_: Step) -> None:
            instance.start()
            self.amounts.write_one(self.west, "drill")
            expect_exact_sums(self.west, "in the drill")

        def remove_set_aside(_: Step) -> None:
            for directory in (path for node in self.west.running() for path in node.files("set-aside/*")):
                shutil.rmtree(directory)
            wait_until(lambda: not self.west.health().get("brokers_with_records_set_aside"), "health reports no records that are set aside")

        instance = Application(self.east, "test instance", self.west.bootstrap())
        self.pair.guide.follow("Drill", {
            "Run test instances": run_test_instance,
            "Stop the test instances": lambda _: instance.stop(),
            "remove the directories": remove_set_aside,
        })
        for topic in ("amounts", "sums"):
            mirrored = read_log(self.west, topic)
            expect_prefix(mirrored, read_log(self.east, topic), f"the records of {topic} in the standby after the drill")

    def fail_over(self) -> None:
        def read_standby(_: Step) -> None:
            visible.update({topic: read_log(self.west, topic) for topic in ("amounts", "sums")})

        def restart_applications(_: Step) -> None:
            self.amounts.kill()
            self.application.kill()
            shutil.rmtree(self.application.state)
            self.application.start()

        visible: dict[str, Log] = {}
        self.application.wait_for_output(self.east)
        self.wait_for_recovery_point()
        self.pair.lose_east(lambda: self.application.wait_for_output(self.east))
        self.pair.fail_over(read_standby, restart_applications)

        survived = expect_exact_sums(self.west, "after the failover")
        for topic, log in visible.items():
            expect_prefix(log, read_log(self.west, topic), f"the committed records of {topic} that the standby had served")
        print(f"# the failover has lost {len(self.amounts.acknowledged - keys_of(survived))} acknowledged writes", flush=True)
        self.amounts.acknowledged &= keys_of(survived)

    def wait_for_recovery_point(self) -> None:
        """Waits until committed readers of the standby get all that the source has now, which a failover then must keep."""
        ends = end_offsets(self.east, "amounts")
        wait_until(lambda: all(records[-1].offset >= end for records, end in zip(read_log(self.west, "amounts"), ends)),
                   f"the recovery point has passed {ends}")

    def fail_back(self) -> None:
        def stop_applications(_: Step) -> None:
            self.application.stop()
            self.amounts.stop()

        def start_applications(_: Step) -> None:
            self.amounts.start()
            self.application.start()

        self.amounts.start()
        self.application.wait_for_output(self.west)
        self.pair.reverse()
        self.pair.switch_over(stop_applications, start_applications)
        self.application.wait_for_output(self.east)
        self.amounts.stop()

        amounts = expect_exact_sums(self.east, "after the failback")
        expect_equal(self.amounts.acknowledged - keys_of(amounts), set(), "the acknowledged writes that the failback has lost")
        # West still sends librdkafka back to its bootstrap servers, so only the command can read it.
        self.pair.guide.run("ottla link verify dr --deep -b west-1:9092")


def keys_of(log: Log) -> set[str]:
    return {record.key for records in log for record in records}


def the_sums_of_kafka_streams_are_exact_after_a_drill_a_failover_and_a_failback(east: Cluster) -> None:
    scenario = Scenario(east)
    scenario.create()
    scenario.drill()
    scenario.fail_over()
    scenario.fail_back()


def a_cluster_that_has_lost_its_disks_becomes_the_standby_and_then_active(east: Cluster) -> None:
    def write(cluster: Cluster) -> None:
        written.extend(cluster.produce("letters", 10))

    def start_applications(_: Step) -> None:
        east.create_topic("letters", ASSIGNMENT)
        write(east)

    pair, written = StandbyPair(east), []
    pair.create(start_applications)
    pair.lose_east(lambda: east.produce("letters", 10))
    pair.fail_over(lambda _: None, lambda _: write(pair.west))
    pair.replace_east()
    pair.switch_over(lambda _: write(pair.west), lambda _: write(east))
    expect_equal(east.consume("letters"), written, "the records of the new cluster")


def write_certificate(path: Path, hosts: list[str]) -> str:
    """Replaces the file with a new key and its self-signed certificate, and returns the certificate."""
    names = ",".join(f"IP:{host}" for host in hosts)
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={path.stem}",
               "-addext", f"subjectAltName={names}", "-addext", "basicConstraints=critical,CA:FALSE", "-keyout", "-"]
    pem = subprocess.run(command, capture_output=True, check=True, text=True).stdout
    path.with_suffix(".new").write_text(pem)
    path.with_suffix(".new").replace(path)
    return pem[pem.index("-----BEGIN CERTIFICATE"):]


def a_link_loads_its_renewed_certificate(east: Cluster) -> None:
    def start_east() -> None:
        (east.home / "clients.crt").write_text(write_certificate(east.home / "link.pem", hosts))
        east.start_all()

    west, hosts = east.another("west"), [east[node].host for node in east.first_nodes]
    (east.home / "brokers.crt").write_text(write_certificate(east.home / "broker.pem", hosts))
    stores = {"ssl.keystore.type": "PEM", "ssl.truststore.type": "PEM"}

    east.keys |= KEYS | stores | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL", "ssl.client.auth": "required",
        "ssl.keystore.location": east.home / "broker.pem", "ssl.truststore.location": east.home / "clients.crt",
    }
    for node in (east[node] for node in east.first_nodes):
        node.keys["listeners"] = f"PLAINTEXT://{node.address},CONTROLLER://{node.controller_address},SSL://{node.host}:21094"
    start_east()

    link = stores | {"bootstrap.servers": f"{hosts[0]}:21094", "security.protocol": "SSL",
                     "ssl.keystore.location": east.home / "link.pem", "ssl.truststore.location": east.home / "brokers.crt"}
    directory_of(west).mkdir()
    (directory_of(west) / "dr.properties").write_text("".join(f"{key}={value}\n" for key, value in link.items()))
    west.start_all(KEYS | {"ottla.link.config.dir": directory_of(west)})

    east.create_topic("letters", ASSIGNMENT)
    written = east.produce("letters", 10)
    for words in (["create", "dr"], ["status", "dr", "--wait", "60s"]):
        ran = west.ottla("link", *words)
        expect(ran.returncode == 0, ran.stderr)

    # From now on east trusts only the new certificate, as after the expiry of the old one.
    east.stop(*east.first_nodes)
    start_east()
    written += east.produce("letters", 10)
    wait_until(lambda: west.consume("letters") == written, "the mirror has the new records")


if __name__ == "__main__":
    run(the_sums_of_kafka_streams_are_exact_after_a_drill_a_failover_and_a_failback,
        a_cluster_that_has_lost_its_disks_becomes_the_standby_and_then_active, a_link_loads_its_renewed_certificate, all_need=["plain"])
