"""`ottla takeover check`, and the check at a node's start, against Apache Kafka 3.9."""

import json
import struct
import zlib

from kafka_nodes import expect, expect_equal, run, wait_until

BLOCKED = 10


def check(cluster, *words, exit_code=0):
    """Runs the check, and returns its report. The text must name every finding that the JSON has."""
    text = cluster.run_ottla("takeover", "check", *words)
    expect_equal(text.returncode, exit_code, f"the exit code of the check, which has printed {text.stdout}{text.stderr}")
    report = json.loads(cluster.run_ottla("takeover", "check", *words, "-o", "json").stdout)
    expect(all(f"\n  {finding['code']}" in text.stdout for finding in report["findings"]), f"the text lacks a finding: {text.stdout}")
    return report


def codes(report, grade):
    return {finding["code"] for finding in report["findings"] if finding["grade"] == grade}


def finding(report, code):
    return next(finding for finding in report["findings"] if finding["code"] == code)


def files(node):
    """Every file and directory of a stopped node, with the time of its last change."""
    return {path: path.stat().st_mtime_ns for path in node.data.rglob("*")}


def expect_refusal(node, *codes):
    before = files(node)
    expect_equal(node.start_ottla().wait_for_exit(), 1, f"the exit code of node {node.id}")
    expect(all(f"\n  {code}" in node.log() for code in codes), f"node {node.id} names another reason: {node.log()}")
    expect_equal(files(node), before, f"the files of node {node.id}")


def a_clean_kafka_passes_running_and_stopped_and_nothing_changes(cluster):
    cluster.start_kafka("3.9", voters=[1])
    cluster.create_topic("letters", [[1]])
    cluster.produce("letters", 10)
    node = cluster[1]

    report = check(cluster, "-b", node.address)
    expect_equal(report["nodes"], [{"id": 1, "roles": ["broker", "controller"], "software": "Kafka 3.9"}], "the nodes")
    expect_equal(codes(report, "unchecked"), {"old-clients", "node-files"}, "what is unchecked")
    expect_equal(finding(report, "changed-defaults")["lines"], [f"log.message.timestamp.after.max.ms={2**63 - 1}"], "the defaults")
    expect_equal(finding(report, "single-replica")["details"], ["letters"], "the topics with one replica")

    report = check(cluster, "--config", node.config)
    expect_equal((report["topics"], report["directories"]["state"]), (1, "kafka-running"), "the topics and the directories")
    expect_equal(codes(report, "unchecked"), {"old-clients", "kafka-running", "batch-headers"}, "what is unchecked")
    expect("config-differences" not in codes(report, "differs"), f"an unchanged file differs: {report}")

    node.stop_cleanly()
    before = files(node)
    report = check(cluster, "--config", node.config, "--deep")
    expect_equal((report["directories"]["state"], report["directories"]["partitions"]), ("kafka-stopped", 1), "the directories")
    expect({"cluster-unreachable", "running-config"} <= codes(report, "unchecked"), "a cluster that is down counts as checked")
    expect_equal(files(node), before, "the files")

    (node.directories[0] / ".kafka_cleanshutdown").unlink()
    expect_equal(codes(check(cluster, "--config", node.config, exit_code=BLOCKED), "blocks"), {"unclean-shutdown"}, "what blocks")


def the_overrides_of_a_running_kafka_block_until_the_file_has_them(cluster):
    node = cluster[1]
    overrides = {"log.retention.hours": -1, "log.cleanup.policy": "delete, compact", "num.partitions": 7, "super.users": "User:admin"}
    node.kafka_arguments = [word for key, value in overrides.items() for word in ("--override", f"{key}={value}")]
    cluster.start_kafka("3.9", voters=[1], keys={"replica.lag.max.messages": 4000, "listener.name.clients.ssl.client.auth": "none"})

    report = check(cluster, "--config", node.config, exit_code=BLOCKED)
    expect_equal(codes(report, "blocks"), {"config-mismatch"}, "what blocks")
    names = [line.partition("=")[0] for line in finding(report, "config-mismatch")["lines"]]
    expect_equal(names, ["log.cleanup.policy", "log.retention.hours", "super.users"], "the keys that block")
    expect_equal(finding(report, "config-differences")["lines"], ["num.partitions=7"], "the other differences")
    expect("lag-in-messages" in codes(report, "differs") & codes(check(cluster, "-b", node.address), "differs"), "the old key is not named")

    node.keys = {"log.retention.ms": -1, "log.cleanup.policy": "compact,delete", "num.partitions": 7, "super.users": "User:admin"}
    node.write_config()
    report = check(cluster, "--config", node.config)
    expect("config-differences" not in codes(report, "differs"), f"the corrected file differs: {report}")
    expect_equal(finding(report, "hidden-values")["details"], ["super.users"], "what Kafka does not show")
    report = check(cluster, "--config", node.config, "--override", "log.retention.ms=1000")
    expect_equal(finding(report, "config-differences")["lines"], ["log.retention.ms=-1"], "an intended difference")


def a_misconfigured_kafka_blocks_the_check_and_the_start(cluster):
    cluster.configure("3.9", voters=[1], keys={"num.io.threads": 4})
    node = cluster[1]
    node.keys = {
        "sasl.login.class": "org.apache.kafka.common.security.authenticator.AbstractLogin",
        "group.coordinator.rebalance.protocols": "classic,consumer",
    }
    cluster.format("--release-version", "3.8")
    cluster.start_kafka()
    cluster.create_topic("letters", [[1]], config={"message.timestamp.difference.max.ms": "60000"})
    changed = cluster.ottla("config", "set", "broker", "1", "listener.name.clients.ssl.client.auth=required")
    expect_equal(changed.returncode, 0, f"the exit code of a change that has printed {changed.stderr}")
    wait_until(lambda: "dynamic-config" in cluster.ottla("takeover", "check").stdout, "the broker has the dynamic config")

    report = check(cluster, "-b", node.address, exit_code=BLOCKED)
    obstacles = {"old-metadata-version", "authentication-class", "early-access"}
    expect_equal(codes(report, "blocks"), obstacles | {"dynamic-config"}, "what blocks")
    expect_equal(finding(report, "topic-config-ignored")["details"], ["letters"], "the topics with ignored configs")
    expect("num.io.threads" in str(finding(report, "config-warnings")["details"]), "a key without effect is not named")

    cluster.brokers.append(2)
    expect_refusal(cluster[2], *obstacles)
    node.stop_cleanly()
    expect_refusal(node, "authentication-class")


def a_secured_cluster_is_checked_with_the_credentials_of_a_file(cluster):
    keys = cluster.home / "keys"
    made = cluster.run_ottla("security", "init", keys, "--host", cluster[1].host, "--host", cluster[2].host)
    expect_equal(made.returncode, 0, "the exit code of `security init`")
    plain = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": keys / "authority.pem"}
    cluster.configure("3.9", voters=[1], brokers=[2], is_dynamic=True, keys=trust | {
        "listener.security.protocol.map": "CLIENTS:SASL_SSL,CONTROLLER:SSL",
        "ssl.keystore.type": "PEM",
        "ssl.client.auth": "required",
        "ssl.principal.mapping.rules": "RULE:^.+$/node/",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.clients.plain.sasl.jaas.config": f'{plain} username="node" password="a" user_node="a" user_guest="b";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:node",
    })
    for node in cluster.all_nodes():
        node.keys = {"ssl.keystore.location": keys / f"{node.host}.pem"}
    cluster.format()
    cluster.start_kafka()

    def as_user(user, password):
        client = trust | {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN",
                          "sasl.jaas.config": f'{plain} username="{user}" password="{password}";'}
        (keys / "user.properties").write_text("".join(f"{key}={value}\n" for key, value in client.items()))
        return check(cluster, "-b", cluster[2].address, "--command-config", keys / "user.properties")

    report = check(cluster, "--config", cluster[2].config, "--deep")
    expect_equal([node["software"] for node in report["nodes"]], ["Kafka 3.9"] * 2, "the releases")
    expect_equal(codes(report, "unchecked"), {"old-clients", "kafka-running", "node-files", "hidden-values"}, "what is unchecked")
    expect_equal(finding(as_user("node", "a"), "controller-unreachable")["nodes"], [1], "the controllers that need a certificate")
    expect({"node-configs", "log-dirs", "quorum"} <= codes(as_user("guest", "b"), "unchecked"), "denied requests count as checked")
    report = check(cluster, "--config", cluster[2].config, "--override", f"ssl.keystore.location={keys}/none.pem", exit_code=BLOCKED)
    expect_equal(codes(report, "blocks"), {"security-setup"}, "what blocks")


def message_of_format_1(offset):
    body = struct.pack(">bbqii", 1, 0, 4_000_000_000_000, -1, 3) + b"old"
    return struct.pack(">qiI", offset, 4 + len(body), zlib.crc32(body)) + body


def an_old_message_format_is_named_and_no_restart_is_refused(cluster):
    cluster.expect_errors("its leader has records in the message format v1")
    cluster.start_kafka("3.9", voters=[1])
    kafka, ottla = cluster[1], cluster[2]
    cluster.brokers.append(2)
    ottla.wipe_data()
    ottla.start_ottla().wait_until_ready()
    cluster.create_topic("letters", [[1, 2]], config={"min.insync.replicas": "1"})
    report = check(cluster, "-b", ottla.address)
    expect_equal([node["software"] for node in report["nodes"]], ["Kafka 3.9", "Ottla"], "the nodes")
    ottla.stop_cleanly()
    kafka.stop_cleanly()

    (kafka.directories[0] / "letters-0" / f"{0:020}.log").write_bytes(message_of_format_1(0))
    kafka.keys = {"unstable.api.versions.enable": "true"}
    kafka.start_kafka().wait_until_ready()
    blocks = codes(check(cluster, "--config", kafka.config, exit_code=BLOCKED), "blocks")
    expect_equal(blocks, {"old-message-format", "early-access", "under-replicated"}, "what blocks")

    ottla.start_ottla()
    notice = "cannot catch up, because Ottla does not read the message formats v0 and v1"
    wait_until(lambda: notice in ottla.get()[1], "health names the old format")
    expect_equal(ottla.log().count("records in the message format v1"), 1, "the number of lines about it in the log")
    trimmed = cluster.ottla("topic", "trim", "letters", "--to", "1", "--yes")
    expect_equal(trimmed.returncode, 0, f"the exit code of a trim that has printed {trimmed.stderr}")
    wait_until(lambda: cluster.partitions("letters") == [(1, [1, 2])] and notice not in ottla.get()[1], "the replica is in sync")


if __name__ == "__main__":
    run(
        a_clean_kafka_passes_running_and_stopped_and_nothing_changes,
        the_overrides_of_a_running_kafka_block_until_the_file_has_them,
        a_misconfigured_kafka_blocks_the_check_and_the_start,
        a_secured_cluster_is_checked_with_the_credentials_of_a_file,
        an_old_message_format_is_named_and_no_restart_is_refused,
    )
