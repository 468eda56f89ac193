"""The metadata quorum after restored and lost disks, new addresses, and changes of its voters."""

import json
import re
import time

from nodes import expect, expect_equal, run, wait_until

# Each error about metadata that differs from the leader's names this remedy.
REJOIN = "`ottla quorum rejoin --config FILE`"
# A node logs these after the cause, when it leaves the quorum and stops.
LOG_ENDED = ("the metadata log has ended", "the metadata log has failed")
# Restored controllers have lost records that another node knows.
ROLLED_BACK = (REJOIN, "refuses this node's fetches of the metadata log")


def voters(cluster, via=None):
    info = json.loads(cluster.ottla("cluster", "info", "-o", "json", via=via).stdout or "{}")
    return (info.get("controllers") or {}).get("voters")


def succeed(done):
    expect(done.returncode == 0, f"{done.args[1:4]} has failed: {done.stderr}")
    return done.stdout


def wait_for_log(node, text):
    wait_until(lambda: text in node.log(), f"node {node.id} logs {text!r}")


def start_with_records(cluster):
    cluster.start_all()
    cluster.create_topic("letters", [[1, 2, 3]])
    return cluster.produce("letters", 100)


def roll_back_behind_a_new_topic(cluster):
    """Leaves all nodes stopped. Only node 2 knows the topic `later`: 1 had stopped before, and 3 is restored from a copy."""
    # Node 2 is to stop cleanly without a quorum, so that its disk remembers what is committed.
    cluster[2].keys["controlled.shutdown.enable"] = "false"
    written = start_with_records(cluster)
    copy = cluster[3].copy_data()
    cluster.stop(1)
    cluster.create_topic("later", [[2]], {"min.insync.replicas": "1"})
    later = cluster.produce("later", 100)
    cluster.kill(3)
    expect_equal(cluster[2].stop(), 0, "the exit code of a controller that is stopped without a majority")
    cluster[3].restore_data(copy)
    return written, later


def a_restored_voter_waits_for_the_one_that_has_the_metadata(cluster):
    written, later = roll_back_behind_a_new_topic(cluster)
    cluster.start(1, 3)
    wait_until(lambda: "newer metadata: 2" in cluster[3].get()[1], "the health of node 3 names the voter that it waits for")
    cluster.start(2)
    cluster.wait_until_healthy()
    expect_equal(cluster.consume("later"), later, "the records of the topic that only node 2 knew")
    expect_equal(cluster.consume("letters"), written, "the records")


def a_node_with_more_committed_metadata_than_the_leader_names_a_remedy_that_works(cluster):
    cluster.keys["controller.quorum.fetch.timeout.ms"] = 1000
    written, _ = roll_back_behind_a_new_topic(cluster)
    cluster.start(1, 3)
    cluster.active_controller()
    cluster.expect_errors(*ROLLED_BACK)
    cluster[2].expect_errors(*LOG_ENDED)
    cluster.start(2)
    wait_for_log(cluster[2], REJOIN)
    expect(cluster[2].wait_for_exit() != 0, "node 2 goes on")
    expect("which is truncated" not in cluster[2].log(), "node 2 announces a truncation that it then refuses")
    succeed(cluster.run_ottla("quorum", "rejoin", "--config", cluster[2].config))
    cluster.start(2)
    cluster.wait_until_healthy()
    expect_equal(cluster.consume("letters"), written, "the records")
    expect(cluster[2].files("later-0.*"), "the log of the topic that the leader does not know was deleted")
    wait_until(lambda: cluster.health().get("brokers_with_records_set_aside") == [2], "health names broker 2 for its strays")


def a_running_broker_with_more_metadata_than_restored_controllers_names_the_remedy(cluster):
    cluster.start_all()
    cluster[4].start().wait_until_ready()
    cluster.create_topic("letters", [[4]], {"min.insync.replicas": "1"})
    written = cluster.produce("letters", 100)
    copies = {node: cluster[node].copy_data() for node in cluster.voters}
    for number in range(20):
        cluster.create_topic(f"later-{number}", [[1]], via=[4])
    cluster.kill(*cluster.voters)
    for node, copy in copies.items():
        cluster[node].restore_data(copy)
    cluster.expect_errors(*ROLLED_BACK)
    cluster[4].expect_errors(*LOG_ENDED)
    cluster.start(*cluster.voters)
    wait_for_log(cluster[4], REJOIN)
    # The broker may have stopped by itself already.
    cluster[4].process.expect_exit(1)
    cluster[4].stop()
    succeed(cluster.run_ottla("quorum", "rejoin", "--config", cluster[4].config))
    cluster.start(4)
    cluster.wait_until_healthy()
    expect_equal(cluster.consume("letters"), written, "the records")


def grow_from_one_node(cluster):
    cluster.keys |= {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": cluster[1].controller_address,
                     "controller.quorum.auto.join.enable": "true"}
    cluster[1].start().wait_until_ready()
    cluster.start(2, 3)
    wait_until(lambda: voters(cluster) == [1, 2, 3], "there are three voters")
    cluster.wait_until_healthy()
    cluster.create_topic("letters", [[1, 2, 3]])
    return cluster.produce("letters", 100)


def the_first_node_of_a_grown_cluster_founds_no_second_one(cluster):
    written = grow_from_one_node(cluster)
    cluster.kill(1)
    cluster[1].wipe_data()
    cluster.start(1)
    cluster.wait_until_healthy()
    # The cluster is also healthy between the removal of the old disk's voter and the addition of the new one.
    wait_until(lambda: voters(cluster) == [1, 2, 3], "node 1 votes again")
    written += cluster.produce("letters", 10, via=[1])
    expect_equal(cluster.consume("letters", via=[2, 3]), written, "the records")

    # While its peers are down it cannot know of them, but it stops as soon as they are back.
    cluster.kill(1, 2, 3)
    cluster[1].wipe_data()
    cluster[1].expect_errors("has formed a cluster of its own", *LOG_ENDED)
    cluster[1].start({"controller.quorum.fetch.timeout.ms": 1000}).wait_until_ready()
    cluster.start(2, 3)
    expect(cluster[1].wait_for_exit() != 0, "the second cluster goes on")
    expect("has formed a cluster of its own" in cluster[1].log(), "node 1 does not say why it has stopped")


def all_nodes_move_to_new_addresses_and_then_swap_them(cluster):
    written = start_with_records(cluster)
    for hosts in ([11, 12, 13], [12, 13, 11]):
        cluster.kill(1, 2, 3)
        for node_id, host in zip((1, 2, 3), hosts):
            cluster[node_id].host = cluster.host(host)
        cluster.start_all()
        written += cluster.produce("letters", 10)
        expect_equal(cluster.consume("letters"), written, f"the records at the hosts {hosts}")


def the_log_names_the_command_that_changes_voters_and_a_removed_voter_stays_removed(cluster):
    def run_logged_command(node, verb):
        pattern = f"`ottla (cluster voter {verb} [^`]*)`"
        command = wait_until(lambda: re.search(pattern, node.log()), f"node {node.id} names the command")[1]
        succeed(cluster.ottla(*command.split(), seconds=60))

    cluster.start_all({"controller.quorum.auto.join.enable": "true"})
    # Only a follower compares its list with the log.
    active = cluster.active_controller()
    removed, lister = [node for node in cluster.running() if node.id != active]
    others = [node_id for node_id in cluster.voters if node_id != removed.id]
    lister.stop()
    lister.start({"controller.quorum.voters": ",".join(f"{i}@{cluster[i].controller_address}" for i in others)}).wait_until_ready()
    run_logged_command(lister, "remove")
    removed.stop()
    removed.start().wait_until_ready()
    # It logs this at the point where it would otherwise ask to become a voter.
    wait_for_log(removed, "cluster voter add")
    time.sleep(3)
    expect_equal(voters(cluster), others, "the voters")
    run_logged_command(removed, "add")
    expect_equal(voters(cluster), [1, 2, 3], "the voters")
    expect_equal(cluster.ottla("cluster", "voter", "remove", "9").returncode, 3, "the exit code for an unknown voter")
    expect_equal(cluster.ottla("cluster", "voter", "add", "9", f"{cluster.host(9)}:1").returncode, 3, "the exit code for an unknown node")


def a_controller_with_a_new_disk_and_address_names_the_commands_that_make_it_vote(cluster):
    start_with_records(cluster)
    cluster.stop(3)
    cluster[3].wipe_data()
    cluster[3].host = cluster.host(13)
    cluster[3].start().wait_until_ready()
    wait_for_log(cluster[3], "this node does not vote")
    remove, add = re.findall(r"`ottla (cluster voter [^`]*)`", cluster[3].log())[:2]
    for wrong in (cluster[3].address, cluster[2].controller_address):
        refused = cluster.ottla("cluster", "voter", "add", 3, wrong)
        expect(f"{wrong} is the " in refused.stderr, f"the address {wrong} was not refused for voter 3: {refused.stderr}")
    succeed(cluster.ottla(*remove.split(), seconds=90))
    succeed(cluster.ottla(*add.split(), seconds=90))
    cluster.wait_until_healthy()


def recovery_restores_a_cluster_that_has_lost_two_of_three_disks(cluster):
    written = start_with_records(cluster)
    cluster[4].start().wait_until_ready()
    cluster.kill(2, 3)
    wait_until(lambda: "not responding: 2, 3" in cluster[1].get()[1], "node 1 names the missing voters")
    for node_id in (2, 3):
        cluster[node_id].wipe_data()
    cluster.start(2, 3)
    wait_until(lambda: re.search("without their metadata log: 2, 3.*`ottla quorum recover", cluster[1].get()[1]), "node 1 names the way out")
    recover = ("quorum", "recover", "--config", cluster[1].config)
    expect("stop the node first" in cluster.run_ottla(*recover).stderr, "a running node is recovered")
    cluster.kill(1, 2, 3, 4)
    expect("What may be lost" in succeed(cluster.run_ottla(*recover, "--dry-run")), "the dry run does not say what may be lost")
    expect("ottla partition elect --all --unclean" in succeed(cluster.run_ottla(*recover)), "the next steps are missing")
    cluster[4].expect_errors(REJOIN, *LOG_ENDED)
    cluster.start(1, 2, 3, 4)
    expect(cluster[4].wait_for_exit() != 0 and "`ottla quorum rejoin" in cluster[4].log(), "broker 4 goes on with its old metadata")
    succeed(cluster.run_ottla("quorum", "rejoin", "--config", cluster[4].config))
    cluster.start(4)
    wait_until(lambda: voters(cluster) == [1, 2, 3], "there are three voters again")
    cluster.wait_until_healthy()
    written += cluster.produce("letters", 10)
    expect_equal(cluster.consume("letters"), written, "the records")


if __name__ == "__main__":
    run(
        a_node_with_more_committed_metadata_than_the_leader_names_a_remedy_that_works,
        a_restored_voter_waits_for_the_one_that_has_the_metadata,
        a_running_broker_with_more_metadata_than_restored_controllers_names_the_remedy,
        the_first_node_of_a_grown_cluster_founds_no_second_one,
        recovery_restores_a_cluster_that_has_lost_two_of_three_disks,
        all_nodes_move_to_new_addresses_and_then_swap_them,
        a_controller_with_a_new_disk_and_address_names_the_commands_that_make_it_vote,
        the_log_names_the_command_that_changes_voters_and_a_removed_voter_stays_removed,
        all_need=["combined"],
    )
