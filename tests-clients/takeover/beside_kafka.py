"""The commands and the console of Ottla in a cluster that still has a broker of Kafka 3.9, and the end of that takeover."""

import http.client
import json
import signal

from kafka_nodes import CONSOLE_PORT, expect, expect_equal, run

# The console cannot act for its users on a broker of Kafka once that has an authorizer.
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
ROUTES = ["overview", "brokers", "brokers/log-dirs", "quorum", "balancing", "reassignments", "history", "clients", "topics",
          "topic?topic=letters", "topic/configs?topic=letters", "topic/partitions?topic=letters", "groups", "groups/history",
          "transactions", "transactions/open", "users", "acls", "quotas"]


def output(cluster, *words, code=0):
    done = cluster.ottla(*words, seconds=60)
    print(f"# $ ottla {' '.join(map(str, words))}", *(done.stderr + done.stdout).splitlines(), sep="\n# ")
    expect_equal(done.returncode, code, f"the exit code of {words}")
    return done.stdout if "json" in words else done.stdout + done.stderr


def status(cluster):
    return json.loads(output(cluster, "takeover", "status", "-o", "json"))


def summary(described):
    return [(node["id"], node["kind"], node["state"]) for node in described["nodes"]]


def console(node, route):
    connection = http.client.HTTPConnection(node.host, CONSOLE_PORT, timeout=60)
    try:
        connection.request("GET", f"/api/v1/{route}")
        response = connection.getresponse()
        body = response.read().decode()
    finally:
        connection.close()
    expect_equal(response.status, 200, f"the status of {route}, with {body}")
    return json.loads(body)


def replace(node):
    node.stop_cleanly()
    node.start_ottla()


def look_at_mixed_cluster(cluster, causes):
    """Broker 1 runs Ottla, and broker 2 and the controller 3 run Kafka."""
    mixed = [(1, "ottla", "up"), (2, "kafka", "up"), (3, "kafka", "up")]
    expect_equal(summary(status(cluster)), mixed, "the nodes")
    expect("A takeover from Kafka is open" in output(cluster, "cluster", "health"), "health does not mention the takeover")
    output(cluster, "top", "-n", "1")
    output(cluster, "doctor")
    output(cluster, "broker", "list")
    pages = {route: console(cluster[1], route) for route in ROUTES}
    overview, shown = pages["overview"], console(cluster[1], "takeover")
    expect_equal((overview["healthy"], overview["takeover"], overview["brokers_up"]), (True, "open", 2), "the overview")
    expect_equal((summary(shown), shown["next"]), (mixed, 2), "the console's status")
    expect_equal([obstacle["cause"] for obstacle in shown["waits_for"]], causes, "what the console waits for")


def start(cluster, keys):
    # Only the brokers have the min ISR, as is usual with separate controllers.
    cluster[3].keys["min.insync.replicas"] = None
    cluster.start_kafka("3.9", voters=[3], brokers=[1, 2], keys=keys)
    cluster.create_topic("letters", [[1, 2], [2, 1]])
    return cluster.produce("letters", 100)


def the_commands_and_the_console_work_at_each_step(cluster):
    written = start(cluster, {})
    before = status(cluster)
    expect_equal([(node["kind"], node["release"]) for node in before["nodes"]], [("kafka", "3.9")] * 3, "the releases")
    expect_equal((before["state"], before["next"], before["quorum"]["kind"]), ("not-started", 1, "static"), "the status")
    expect("refuse writes with acks=all while node 1 is stopped" in output(cluster, "takeover", "wait"), "no pause is named")
    cluster[2].signal(signal.SIGSTOP)
    expect_equal(summary(status(cluster))[1][2], "down", "the state of a frozen broker")
    cluster[2].signal(signal.SIGCONT)
    output(cluster, "takeover", "wait")

    replace(cluster[1])
    expect("node 2 may be stopped" in output(cluster, "takeover", "wait", "--elect"), "another node is next")
    expect_equal([leader for leader, _ in cluster.partitions("letters")], [1, 2], "the leaders")
    output(cluster, "takeover", "status")
    look_at_mixed_cluster(cluster, [])
    expect("do not run Ottla yet: 2, 3" in output(cluster, "takeover", "finish", "--yes", code=1), "Kafka's nodes are not named")

    for node_id, then in [(2, "node 3 may be stopped"), (3, "all nodes run Ottla")]:
        replace(cluster[node_id])
        expect(then in output(cluster, "takeover", "wait", "--elect"), f"wait does not say: {then}")
    output(cluster, "takeover", "finish", "--yes")
    after = status(cluster)
    expect_equal((after["state"], after["quorum"]["kind"]), ("finished", "dynamic"), "the status")
    expect_equal([level for level in after["levels"] if level["level"] != level["target"]], [], "the levels that have not risen")
    configs = json.loads(output(cluster, "config", "get", "topic", "letters", "min.insync.replicas", "-o", "json"))
    expect_equal([config["value"] for config in configs], ["2"], "the min ISR")
    written += cluster.produce("letters", 100)
    expect_equal(cluster.consume("letters"), written, "the records")


def the_console_says_what_it_cannot_ask_a_secured_kafka(cluster):
    start(cluster, AUTHORIZER)
    replace(cluster[1])
    output(cluster, "takeover", "wait", "--elect")
    look_at_mixed_cluster(cluster, ["unverified"])


if __name__ == "__main__":
    run(the_commands_and_the_console_work_at_each_step, the_console_says_what_it_cannot_ask_a_secured_kafka)
