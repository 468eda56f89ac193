"""Ottla replaces the nodes of a cluster of Apache Kafka one by one while applications run, and gives them back.

`procedure.py` has the steps and what is checked after each, and `applications.py` the clients.
"""

from kafka_nodes import KafkaNode, expect, expect_equal, run
from procedure import GROUP_KINDS, Procedure
from security import Kerberos, Secured


def there_and_back(procedure, is_empty=False, disturb=None):
    procedure.take_over(is_empty, disturb)
    procedure.give_back(disturb)
    procedure.end()


def kafka_alone_passes_the_checks_in_a_rolling_restart(cluster):
    """This is the oracle for a new check in `procedure.py`. It starts no node of Ottla, so no suite runs it."""
    procedure = Procedure(cluster, "4.4")
    procedure.each_node(KafkaNode.start_kafka)
    procedure.end()


def kafka_3_9_is_replaced_in_place_and_given_back(cluster):
    there_and_back(Procedure(cluster, "3.9"))


def kafka_4_0_is_replaced_in_place_and_given_back(cluster):
    there_and_back(Procedure(cluster, "4.0"))


def kafka_4_1_with_a_dynamic_quorum_is_replaced_in_place_and_given_back(cluster):
    there_and_back(Procedure(cluster, "4.1", is_dynamic=True))


def kafka_4_4_is_replaced_in_place_and_given_back(cluster):
    there_and_back(Procedure(cluster, "4.4"))


def a_secured_cluster_with_separate_controllers_is_replaced_and_given_back(cluster):
    there_and_back(Procedure(cluster, "3.9", Secured, voters=[1, 2, 3], brokers=[4, 5, 6]))


def a_cluster_with_the_kerberos_of_3_9_on_all_listeners_is_replaced_and_given_back(cluster):
    there_and_back(Procedure(cluster, "3.9", Kerberos))


def the_active_controller_is_killed_at_each_step(cluster):
    there_and_back(Procedure(cluster, "3.9", timeouts={}), disturb=Procedure.kill_active_controller)


def empty_directories_join_a_static_quorum(cluster):
    there_and_back(Procedure(cluster, "3.9"), is_empty=True)


def empty_directories_join_a_dynamic_quorum(cluster):
    there_and_back(Procedure(cluster, "3.9", is_dynamic=True), is_empty=True)


def finish_raises_the_levels_and_ends_the_way_back(cluster):
    procedure = Procedure(cluster, "3.9")
    procedure.take_over()
    targets = {level["feature"]: level["target"] for level in procedure.command("status")["levels"] if level["target"]}
    expect(targets["kraft.version"] == 1 and targets["metadata.version"] > procedure.levels["metadata.version"], f"the targets are {targets}")
    procedure.applications.before_step()
    procedure.command("finish", "--yes")
    procedure.levels = targets
    procedure.settle()
    procedure.expect_levels()
    status = procedure.command("status")
    expect_equal((status["state"], status["way_back_open"], status["quorum"]["kind"]), ("finished", False, "dynamic"), "the status")
    procedure.applications.start_groups(*(kind for kind in GROUP_KINDS["4.4"] if kind not in GROUP_KINDS["3.9"]))
    procedure.applications.after_step()

    def refuse_to_give_back(node):
        done = cluster.run_ottla("takeover", "give-back", "--config", node.config)
        expect(done.returncode == 1 and "finish" in done.stdout + done.stderr, f"give-back after finish: {done}")
        node.overrides["ottla.takeover"] = None
        node.start_ottla()

    procedure.each_node(refuse_to_give_back)
    procedure.end()


if __name__ == "__main__":
    run(kafka_alone_passes_the_checks_in_a_rolling_restart,
        kafka_3_9_is_replaced_in_place_and_given_back,
        kafka_4_0_is_replaced_in_place_and_given_back,
        kafka_4_1_with_a_dynamic_quorum_is_replaced_in_place_and_given_back,
        kafka_4_4_is_replaced_in_place_and_given_back,
        a_secured_cluster_with_separate_controllers_is_replaced_and_given_back,
        a_cluster_with_the_kerberos_of_3_9_on_all_listeners_is_replaced_and_given_back,
        the_active_controller_is_killed_at_each_step,
        empty_directories_join_a_static_quorum,
        empty_directories_join_a_dynamic_quorum,
        finish_raises_the_levels_and_ends_the_way_back)
