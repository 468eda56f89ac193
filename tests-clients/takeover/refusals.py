"""One node of real Kafka: it is adopted and given back, and neither program changes a file of a directory that is not its own."""

import hashlib
import json
import os
import signal
import socket

from kafka_nodes import expect, expect_equal, run, wait_until

UNCLEAN_ELECTION = "using an unclean election"
GIVE_BACK = "ottla takeover give-back --config FILE"
# A broker that was killed registers again only when its session has expired.
SHORT_SESSIONS = {"broker.session.timeout.ms": 3000, "broker.heartbeat.interval.ms": 300}
FREQUENT_SNAPSHOTS = {"metadata.log.max.record.bytes.between.snapshots": 2048}


def checksums(node):
    """Every file and directory of the node, with the checksum of each file."""
    paths = sorted(node.data.rglob("*"))
    return {str(path.relative_to(node.data)): path.is_file() and hashlib.sha256(path.read_bytes()).hexdigest() for path in paths}


def expect_refusal(node, start, *words):
    """Starts a program, which must fail with all `words` in its log, and must change no file."""
    before = checksums(node)
    code = start().wait_for_exit(240)
    expect(code != 0 and all(word in node.log() for word in words), f"{node.program} has exited with {code}: {node.log()[-900:]}")
    after = checksums(node)
    expect_equal([path for path in before | after if before.get(path) != after.get(path)], [], f"the files that {node.program} has changed")


def beside(node, command):
    """Runs a second process while the node's own is frozen. Returns its output, once it has failed without a change."""
    node.signal(signal.SIGSTOP)
    try:
        before = checksums(node)
        log = node.home / "second-process.log"
        log.unlink(missing_ok=True)
        second = node.cluster.teardown.start("the second process", command, log, is_judged=command[0] == node.binary, env={})
        second.expect_exit(1)
        expect(second.wait(240) != 0 and checksums(node) == before, f"a second process has run: {log.read_text()[-900:]}")
    finally:
        node.signal(signal.SIGCONT)
    return log.read_text()


def command_on_other_ports(node, is_kafka):
    """The command of a second process whose ports are free, so that only the directories can stop it."""
    listeners = f"listeners=CLIENTS://{node.host}:19092,CONTROLLER://{node.host}:19093"
    if is_kafka:
        return [*node.cluster.java, "kafka.Kafka", node.config, "--override", listeners]
    keys = [listeners, "ottla.takeover=true", "ottla.http.listener=", "ottla.console.listener="]
    return [node.binary, "server", "--config", node.config, *(word for key in keys for word in ("--override", key))]


def start_with_records(cluster, release, **shape):
    cluster.start_kafka(release, voters=[1], **shape)
    cluster.create_topic("letters", [[1], [1]])
    return cluster[1], [cluster.produce("letters", 50, partition) for partition in (0, 1)]


def expect_records_and_add_more(cluster, written):
    for partition, values in enumerate(written):
        expect_equal(cluster.consume("letters", partition), values, f"the records of letters-{partition} under {cluster[1].program}")
        values += cluster.produce("letters", 20, partition)


def neither_program_touches_the_directories_of_the_other(cluster):
    node, written = start_with_records(cluster, "3.9", directory_count=2, keys=SHORT_SESSIONS)
    output = beside(node, command_on_other_ports(node, is_kafka=False))
    expect("still runs" in output, f"Ottla beside a running Kafka: {output}")
    node.kill()
    expect_refusal(node, node.start_ottla, "cannot be adopted", "Kafka")
    node.start_kafka().wait_until_ready()
    node.stop_cleanly()

    node.overrides["ottla.takeover"] = None
    expect_refusal(node, node.start_ottla, "ottla.takeover=true")
    node.overrides["ottla.takeover"] = "true"
    usual = node.overrides
    node.overrides = usual | {"node.id": 2, "controller.quorum.voters": f"2@{node.controller_address}"}
    expect_refusal(node, node.start_ottla, "belongs to node 1")
    node.overrides = usual | {"listener.security.protocol.map": "CLIENTS:SSL,CONTROLLER:PLAINTEXT", "ssl.keystore.location": node.config,
                              "ssl.keystore.password": "of-the-store"}
    expect_refusal(node, node.start_ottla, node.config.name)
    node.overrides = usual | {"log.dirs": node.data / "not-mounted"}
    expect_refusal(node, node.start_ottla, "empty-directory", "not-mounted")
    node.overrides = usual
    if os.geteuid() == 0:
        votes = node.directories[0] / "__cluster_metadata-0/quorum-state"
        os.chown(votes, 1234, -1)
        expect_refusal(node, node.start_ottla, "runs as root", "1234")
        os.chown(votes, 0, -1)
    with socket.create_server((node.host, int(node.address.rpartition(":")[2]))):
        expect_refusal(node, node.start_ottla, "another program uses this port", "still Kafka's")

    node.start_ottla().wait_until_ready()
    # The directories remember the takeover if the operator removes the key too early.
    node.stop_cleanly()
    node.overrides = usual | {"ottla.takeover": None}
    node.start_ottla().wait_until_ready()
    node.overrides = usual
    wait_until(lambda: cluster.health().get("takeover") == "open", "health shows the open takeover of a node without the key")
    expect_records_and_add_more(cluster, written)
    output = beside(node, command_on_other_ports(node, is_kafka=True))
    expect("__cluster_metadata-0" in output, f"Kafka beside a running Ottla: {output[-900:]}")
    output = beside(node, [node.binary, "takeover", "give-back", "--config", node.config])
    expect("still runs" in output, f"give-back beside a running Ottla: {output}")
    node.kill()
    expect_refusal(node, node.start_kafka, "__cluster_metadata-0")
    before = checksums(node)
    node.format("--ignore-formatted")
    expect(checksums(node) == before, "kafka-storage.sh format has changed a directory of Ottla's")

    if os.geteuid() == 0:
        os.chown(node.directories[0] / "meta.properties", 1234, -1)
        done = cluster.run_ottla("takeover", "give-back", "--config", node.config)
        expect(done.returncode == 1 and "runs as root" in done.stderr and checksums(node) == before, f"a give-back by root: {done}")
        os.chown(node.directories[0] / "meta.properties", 0, -1)

    # A folder in the place of one of Kafka's files stops the command after its commit point.
    obstacle = next(node.directories[0].glob("letters-*")) / "partition.metadata"
    (obstacle / "content").mkdir(parents=True)
    done = cluster.run_ottla("takeover", "give-back", "--config", node.config)
    expect(done.returncode == 1 and GIVE_BACK in done.stderr, f"an interrupted give-back: {done.stdout}{done.stderr}")
    (obstacle / "content").rmdir()
    obstacle.rmdir()
    expect_refusal(node, node.start_kafka, GIVE_BACK)
    expect_refusal(node, node.start_ottla, GIVE_BACK)
    expect("Kafka 3.9 or later" in node.give_back(), "give-back does not name the release")
    expect("nothing to do" in node.give_back(), "a second give-back does not say that all is done")
    node.start_kafka().wait_until_ready()
    expect_records_and_add_more(cluster, written)


def the_snapshots_of_each_program_are_read_by_the_other(cluster):
    node, written = start_with_records(cluster, "4.4", is_dynamic=True, keys=FREQUENT_SNAPSHOTS)

    def newest_snapshot(folder):
        return max((path.name for path in (node.directories[0] / folder).glob("*.checkpoint")), default="")

    wait_until(lambda: int(newest_snapshot("__cluster_metadata-0")[:20]) > 0, "Kafka has written a snapshot")
    node.stop_cleanly()
    of_kafka = newest_snapshot("__cluster_metadata-0")
    node.start_ottla().wait_until_ready()
    expect_records_and_add_more(cluster, written)
    cluster.create_topic("numbers", [[1]] * 50)
    wait_until(lambda: newest_snapshot("metadata") > of_kafka, "Ottla has written a snapshot")
    numbers = cluster.produce("numbers", 10, 49)
    node.stop_cleanly()
    expect_refusal(node, node.start_kafka, "__cluster_metadata-0")
    node.format("--ignore-formatted", "--standalone")
    before = checksums(node)
    report = json.loads(cluster.run_ottla("takeover", "give-back", "--config", node.config, "--dry-run", "-o", "json").stdout)
    expect_equal([report[key] for key in ("outcome", "kafka_release", "stale_voter_directory_id")], ["given-back", "4.4", None], "the dry run")
    expect(checksums(node) == before, "a dry run has changed files")
    node.give_back()
    node.start_kafka().wait_until_ready()
    expect_records_and_add_more(cluster, written)
    expect_equal(cluster.consume("numbers", 49), numbers, "the topic that Ottla has created")
    node.stop_cleanly()
    node.start_ottla().wait_until_ready()
    expect_records_and_add_more(cluster, written)


def separate_nodes_go_back_also_after_beginning_empty(cluster):
    cluster.start_kafka("3.9", voters=[1], brokers=[2], is_dynamic=True)
    controller, broker = cluster[1], cluster[2]
    controller.kill()
    expect_refusal(controller, controller.start_ottla, "has not closed its metadata log")
    controller.start_kafka().wait_until_ready()
    broker.stop_cleanly()
    broker.wipe_data()
    broker.start_ottla().wait_until_ready()
    cluster.create_topic("letters", [[2]])
    written = [cluster.produce("letters", 50)]
    controller.stop_cleanly()
    controller.start_ottla().wait_until_ready()
    ids = {line for path in broker.data.rglob("meta.properties") for line in path.read_text().splitlines() if "directory.id" in line}
    expect_equal(len(ids), 1, "the number of ids of the directory and its metadata log")
    for node in (broker, controller):
        node.stop_cleanly()
        expect_refusal(node, node.start_kafka, "__cluster_metadata-0")
        node.give_back()
    cluster.start_kafka()
    expect_records_and_add_more(cluster, written)


def an_adopted_broker_counts_as_cleanly_stopped(cluster):
    """The only replica of a stopped broker is in the ELR. After an unclean stop Kafka can elect it only uncleanly."""
    cluster.start_kafka("4.4", voters=[1], brokers=[2])
    controller, broker = cluster[1], cluster[2]
    cluster.create_topic("letters", [[2]])
    written = [cluster.produce("letters", 50)]
    for start in (broker.start_ottla, broker.start_kafka):
        broker.stop_cleanly()
        broker.give_back()
        start().wait_until_ready()
        expect_records_and_add_more(cluster, written)
        expect(UNCLEAN_ELECTION not in controller.log(), f"the start of {broker.program} has counted as unclean")
    broker.stop_cleanly()
    marker = broker.directories[0] / ".kafka_cleanshutdown"
    marker.write_text('{"version":0,"brokerEpoch":1}')
    checked = cluster.run_ottla("takeover", "check", "--config", broker.config)
    expect(checked.returncode == 10 and "stale-directory" in checked.stdout, f"the check of an old copy: {checked}")
    expect(broker.start_ottla().wait_for_exit() == 1 and "old copy" in broker.log(), f"an old copy is not refused: {broker.log()[-600:]}")
    marker.write_text("")
    broker.start_ottla().wait_until_ready()
    wait_until(lambda: UNCLEAN_ELECTION in controller.log(), "a missing broker epoch leads to an unclean election")


if __name__ == "__main__":
    run(neither_program_touches_the_directories_of_the_other, the_snapshots_of_each_program_are_read_by_the_other,
        separate_nodes_go_back_also_after_beginning_empty, an_adopted_broker_counts_as_cleanly_stopped)
