"""What a node and `ottla cluster health` report, and how a node stops and starts, while parts of the cluster are missing."""

from nodes import expect_equal, run, wait_until


def cluster_health_names_a_dead_node(cluster):
    cluster.start_all()
    cluster.create_topic("letters", [[1, 2, 3]])
    written = cluster.produce("letters", 100)
    dead = cluster.active_controller()
    cluster.kill(dead)
    wait_until(lambda: cluster.health().get("brokers_away") == [dead], f"cluster health names broker {dead}")
    expect_equal(cluster.consume("letters"), written, "the records")


if __name__ == "__main__":
    run(cluster_health_names_a_dead_node)
