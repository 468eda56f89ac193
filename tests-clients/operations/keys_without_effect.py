"""Keys that are accepted without effect are warned about. The rates of throttles, which have none in a file, are validated."""

from confluent_kafka.admin import ConfigResource, ResourceType
from nodes import TIMEOUT_SECONDS, expect, expect_equal, run, wait_until

RATES = ["leader.replication.throttled.rate", "follower.replication.throttled.rate", "replica.alter.log.dirs.io.max.bytes.per.second"]
TOPIC_KEYS = {"file.delete.delay.ms": "5"}
BROKER_KEYS = {"num.io.threads": "9", "listener.name.plaintext.connections.max.idle.ms": "5000"}


def start_alone(cluster, keys=None):
    cluster.voters = [1]
    cluster.start_all({"default.replication.factor": 1, "min.insync.replicas": 1} | (keys or {}))
    return cluster[1]


def alter(cluster, kind, name, keys):
    return cluster.ottla("config", "set", kind, name, *(f"{key}={value}" for key, value in keys.items()), seconds=TIMEOUT_SECONDS)


def described_rates(cluster):
    admin = cluster.admin()
    (future,) = admin.describe_configs([ConfigResource(ResourceType.BROKER, "1")]).values()
    return {name: entry.value for name, entry in future.result(TIMEOUT_SECONDS).items() if name in RATES}


def warned_keys(node):
    """The key of each warning, sorted."""
    warnings = [line for line in node.log().splitlines() if "WARN" in line and ", and has no effect: " in line]
    return sorted(line.split(" is set for ")[0].split()[-1] for line in warnings)


def throttles_are_validated_and_described(cluster):
    # Kafka ignores a rate in the file, whatever its value.
    node = start_alone(cluster, {RATES[0]: "fast"})
    expect(f"{RATES[0]} has no effect" in node.log(), "the rate in the file is not warned about")
    expect_equal(described_rates(cluster), {}, "the rates before any is set")
    for rate in RATES:
        for value, reason in (("-1", "Value must be at least 0"), ("fast", "Not a number of type LONG")):
            result = alter(cluster, "broker", "1", {rate: value})
            expect(result.returncode and reason in result.stderr, f"{rate}={value} is not refused: {result.stderr}")
    expect_equal(alter(cluster, "broker", "1", {RATES[0]: 1, RATES[1]: 2}).returncode, 0, "the exit code for one broker")
    expect_equal(alter(cluster, "broker", "default", {RATES[2]: 3}).returncode, 0, "the exit code for all brokers")
    wait_until(lambda: described_rates(cluster) == dict(zip(RATES, "123")), "the rates are described")


def each_key_without_effect_is_warned_about_once_for_each_start(cluster):
    node = start_alone(cluster)
    cluster.create_topic("created", [[1]], TOPIC_KEYS | {"retention.ms": "100000"})
    cluster.create_topic("altered", [[1]])
    changes = [("topic", "altered", TOPIC_KEYS), ("broker", "default", {RATES[0]: 5, "num.io.threads": 10}), ("broker", "1", BROKER_KEYS | {"message.max.bytes": 5000})]
    for kind, name, keys in changes:
        expect_equal(alter(cluster, kind, name, keys).returncode, 0, f"the exit code for {kind} {name}")
    expected = sorted(TOPIC_KEYS | BROKER_KEYS)
    for when in ("at runtime", "after a restart"):
        wait_until(lambda: set(warned_keys(node)) >= set(expected), f"every key is warned about {when}")
        node.stop()
        expect_equal(warned_keys(node), expected, f"the warnings {when}")
        if when == "at runtime":
            node.start()


def a_misspelt_key_is_warned_about_and_a_password_is_not_printed(cluster):
    node = start_alone(cluster)
    result = alter(cluster, "broker", "1", {"log.retension.ms": 1000, "listener.name.later.ssl.key.password": "s3cret"})
    expect(result.returncode == 0 and "***" in result.stdout and "s3cret" not in result.stdout, f"the output is {result}")
    wait_until(lambda: 'nearest="log.retention.ms"' in node.log(), "the warning names the key that was meant")
    expect_equal(node.log().count("an unknown key is set"), 1, "the number of warnings")


def the_cleaner_s_buffer_must_suffice_for_its_threads(cluster):
    start_alone(cluster)
    result = alter(cluster, "broker", "1", {"log.cleaner.threads": 2, "log.cleaner.dedupe.buffer.size": 2 << 20})
    expect("must be at least 1MB per cleaner thread" in result.stderr, f"1 MiB for each thread is not refused: {result.stderr}")
    result = alter(cluster, "broker", "1", {"log.cleaner.threads": 2, "log.cleaner.dedupe.buffer.size": 3 << 20})
    expect_equal(result.returncode, 0, "the exit code for a buffer that suffices")


if __name__ == "__main__":
    run(throttles_are_validated_and_described, each_key_without_effect_is_warned_about_once_for_each_start,
        a_misspelt_key_is_warned_about_and_a_password_is_not_printed, the_cleaner_s_buffer_must_suffice_for_its_threads)
