"""Measures how soon a cluster with many partitions recovers from SIGKILL of a broker, and from its restart."""

import time

import raw_requests
from harness.broker import Broker
from harness.cluster import Cluster
from raw_requests import TopicPartition, partition_states, wait_until

# Each look at 10,000 partitions takes CPU time from the brokers, so the longer wait looks less often.
ISR_POLL_SECONDS = 0.1


def recovery_times(cluster: Cluster) -> tuple[float, float]:
    """Kills the cluster's next victim, restarts it, and returns two times in seconds.

    The first lasts from SIGKILL until a Metadata response names a live leader for every partition, and each partition of the
    killed leader has acknowledged a record with acks=all. The second lasts from the start of the new process until every ISR
    is full in a Metadata response.
    """
    victim = cluster.victim()
    killed, survivor = cluster.brokers[victim], cluster.brokers[victim - 1]
    raw_requests.elect_preferred_leaders(survivor)
    unwritten = {key for key, state in partition_states(survivor).items() if state.leader == victim}
    if not unwritten:
        raise RuntimeError(f"broker {victim} leads no partition; create the topics first")

    def accept_writes() -> bool:
        states = partition_states(survivor)
        if any(state.leader in (-1, victim) for state in states.values()):
            return False
        by_leader: dict[int, list[TopicPartition]] = {}
        for key in sorted(unwritten):
            by_leader.setdefault(states[key].leader, []).append(key)
        for leader, partitions in by_leader.items():
            unwritten.difference_update(raw_requests.produce(cluster.brokers[leader], partitions))
        return not unwritten

    killed_at = time.monotonic()
    killed.kill()
    wait_until("all partitions have a leader that accepts writes", accept_writes)
    led_at = time.monotonic()
    killed.launch()
    wait_until("all ISRs are full", lambda: are_isrs_full(survivor), ISR_POLL_SECONDS)
    full_at = time.monotonic()
    killed.wait_until_ready()
    cluster.wait_until_whole()
    cluster.next = (cluster.next + 1) % len(cluster.victims)
    return led_at - killed_at, full_at - led_at


def are_isrs_full(broker: Broker) -> bool:
    return all(len(state.isr) == len(state.replicas) for state in partition_states(broker).values())
