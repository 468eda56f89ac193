"""Elections after an outage: the best log leads, whatever an operator has done to the disks meanwhile."""

import time

from nodes import expect, expect_equal, run, wait_until

WAIT_SECONDS = 4
# The controllers are nodes of their own where the metadata must not be restored together with the records.
BROKERS = (4, 5, 6)


def start_brokers_apart(cluster):
    cluster.voters = [1]
    cluster[1].keys |= {"process.roles": "controller", "listeners": f"CONTROLLER://{cluster[1].controller_address}"}
    cluster.keys |= {"ottla.leader.election.wait.ms": WAIT_SECONDS * 1000, "broker.heartbeat.interval.ms": 500}
    cluster.start(1, *BROKERS)
    for broker in BROKERS:
        cluster[broker].wait_until_ready()
    cluster.create_topic("letters", [list(BROKERS)], via=BROKERS)


def wait_for_isr(cluster, isr, via):
    wait_until(lambda: [members for _, members in cluster.partitions("letters", via)] == [list(isr)], f"the ISR is {isr}")


def a_snapshot_of_a_running_node_does_not_lead_after_all_were_killed(cluster):
    cluster.start_all()
    cluster.create_topic("letters", [[3, 1, 2]])
    written = cluster.produce("letters", 100)
    snapshot = cluster[3].copy_data()
    written += cluster.produce("letters", 100)
    cluster.kill(*cluster.first_nodes)
    cluster[3].restore_data(snapshot)
    cluster.start(*cluster.first_nodes)
    cluster.wait_until_healthy()
    expect_equal(cluster.consume("letters"), written, "the records")
    expect(all("--unclean" not in node.log() for node in cluster.running()), "a log advises an unclean election")


def the_last_leader_comes_back_first_from_a_snapshot(cluster):
    start_brokers_apart(cluster)
    written = cluster.produce("letters", 100, via=BROKERS)
    snapshot = cluster[6].copy_data()
    cluster.stop(4)
    written += cluster.produce("letters", 100, via=[5, 6])
    cluster.stop(5)
    cluster.stop(6)
    cluster[6].restore_data(snapshot)
    cluster[6].start().wait_until_ready()
    time.sleep(2 * WAIT_SECONDS)
    partitions = wait_until(lambda: cluster.partitions("letters", [6]), "broker 6 describes the topic")
    expect_equal([leader for leader, _ in partitions], [-1], "the leader")
    wait_until(lambda: "older copy of this log directory" in cluster[1].log(), "the controller names the rollback")
    cluster.start(4, 5)
    wait_for_isr(cluster, BROKERS, BROKERS)
    expect_equal(cluster.consume("letters", via=BROKERS), written, "the records")


def a_complete_replica_leads_when_the_last_leader_stays_away(cluster):
    start_brokers_apart(cluster)
    written = cluster.produce("letters", 100, via=BROKERS)
    cluster.stop(4)
    written += cluster.produce("letters", 100, via=[5, 6])
    cluster.kill(5)
    wait_for_isr(cluster, [6], [6])
    cluster.kill(6)
    cluster.start(4, 5)
    wait_for_isr(cluster, [4, 5], [4, 5])
    expect_equal(cluster.consume("letters", via=[4, 5]), written, "the records")
    waits = [line for line in cluster[1].log().splitlines() if "the leader election waits" in line]
    expect(waits and "6}" in waits[-1], f"the controller does not say that it waits for broker 6: {waits}")


def health_names_the_command_that_elects_the_best_of_the_stale_replicas(cluster):
    # A stall of the machine must neither fence a broker nor shrink the ISR.
    cluster.keys |= {"broker.session.timeout.ms": 600_000, "ottla.replica.stall.timeout.ms": 0}
    start_brokers_apart(cluster)
    cluster.ottla("topic", "alter", "letters", "--set", "min.insync.replicas=1", via=BROKERS).check_returncode()
    written = cluster.produce("letters", 100, via=BROKERS)
    cluster.stop(4)
    written += cluster.produce("letters", 100, via=[5, 6])
    cluster.stop(5)
    cluster.produce("letters", 1, via=[6])
    cluster.stop(6)
    for broker in (4, 5):
        cluster[broker].start().wait_until_ready()
    time.sleep(2 * WAIT_SECONDS)
    wait_until(lambda: "--unclean" in cluster[1].log(), "the controller names the command")
    health = cluster.health([4, 5])
    expect_equal(health["replicas_unelectable"], ["letters-0@4", "letters-0@5"], "the replicas that cannot be elected")
    expect_equal(health["elections_waiting"]["brokers"], [6], "the brokers that are waited for")
    command = health["elections_waiting"]["command"]
    expect(command in cluster.ottla("cluster", "health", via=[4, 5]).stdout, "the table does not name the command")
    expect("no leader" in cluster[4].get()[1], "/health/ready does not mention the partition")
    tried = cluster.ottla(*command.split()[1:], "--dry-run", via=[4, 5])
    expect(tried.returncode == 0 and "100 on broker 4" in tried.stderr and "200 on broker 5" in tried.stderr, tried.stderr)
    expect_equal(cluster.health([4, 5])["partitions_leaderless"], ["letters-0"], "after --dry-run, the partitions without a leader")
    elected = cluster.ottla(*command.split()[1:], "--yes", "-o", "json", via=[4, 5])
    expect(elected.returncode == 0, elected.stderr)
    expect("letters" in elected.stdout, "the command does not name the partition")
    expect_equal(cluster.consume("letters", via=[4, 5]), written, "the records")


def an_idle_partition_keeps_a_leader_while_all_disks_are_replaced_in_turn(cluster):
    start_brokers_apart(cluster)
    written = cluster.produce("letters", 100, via=BROKERS)
    for broker in BROKERS:
        cluster.stop(broker)
        cluster[broker].wipe_data()
        cluster[broker].start().wait_until_ready()
        wait_until(lambda: cluster.health(BROKERS).get("healthy"), "the cluster is healthy")
    expect_equal(cluster.consume("letters", via=BROKERS), written, "the records")
    cluster.ottla("partition", "elect", "letters", via=BROKERS).check_returncode()
    wait_until(lambda: cluster.partitions("letters", BROKERS) == [(4, list(BROKERS))], "the preferred leader leads")


if __name__ == "__main__":
    run(
        a_snapshot_of_a_running_node_does_not_lead_after_all_were_killed,
        the_last_leader_comes_back_first_from_a_snapshot,
        a_complete_replica_leads_when_the_last_leader_stays_away,
        health_names_the_command_that_elects_the_best_of_the_stale_replicas,
        an_idle_partition_keeps_a_leader_while_all_disks_are_replaced_in_turn,
    )
