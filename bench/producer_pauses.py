"""Measures the pause of producers with default settings when a broker that leads their partitions gets SIGKILL.

The pause is the longest time between two acknowledgements of one partition. Nothing is subtracted from it, so it includes
the interval between two records and `linger.ms`: an undisturbed producer has pauses of 10 to 20 ms.

In every other kill the producers write to all brokers. In the rest they write only to the one that is killed, so that the
others are idle, and their followers wait in delayed Fetches.

Each kill has a new librdkafka producer, since its reconnect backoff remembers the kills of the last ten seconds. Java's producer
stays, so that its JVM is warm.
"""

import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack

import raw_requests
from harness.cache import Cache
from harness.cluster import BROKERS, Cluster
from local_cluster import create_topic, delete_topic
from programs import ROOT

CLIENTS = ("librdkafka", "java")
# Each broker leads one partition, and follows the others.
PARTITIONS = BROKERS
INTERVAL_MS = 5
# Before a kill the clients write undisturbed for longer than their backoffs after the last change of leaders.
STEADY_SECONDS = 0.3
WARM_UP_SECONDS = 2
# The measurement goes on for this long after the producers have resumed, in case they pause again.
RESUMED_SECONDS = 0.1


class PacedProducer:
    """The process of `paced_producer.py` or `PacedProducer.java`."""

    def __init__(self, client: str, cache: Cache, bootstrap: str, topic: str) -> None:
        if client == "java":
            # Without its second compiler the JVM takes less CPU time from the brokers.
            command = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{cache.with_jars('clients')}/*",
                       f"-Dlog4j2.configurationFile={ROOT}/tests-clients/java/log4j2.properties", f"{ROOT}/bench/PacedProducer.java"]
        elif client == "librdkafka":
            command = [sys.executable, f"{ROOT}/bench/paced_producer.py"]
        else:
            raise ValueError(f"{client!r} is not one of {CLIENTS}")
        self.client = client
        self.process = subprocess.Popen([*command, bootstrap, topic, str(INTERVAL_MS)],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def take_longest_pause(self, partitions: Iterable[int]) -> float:
        """Writes to these partitions from now on, and waits until each has acknowledged a new record.

        Returns the longest pause since the last call.
        """
        assert self.process.stdin and self.process.stdout
        print(*partitions, file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        if not line:
            raise RuntimeError(f"the {self.client} producer has exited with {self.process.wait()}")
        return float(line)

    def close(self) -> None:
        if self.process.poll() is None:
            self.process.kill()
            self.process.communicate()


def producer_pauses(cluster: Cluster, cache: Cache, kills: int, clients: Sequence[str] = CLIENTS,
                    say: Callable[[str], None] = lambda _: None) -> dict[str, list[float]]:
    """Returns each client's pause in seconds for each kill. Every third kill hits the active controller."""
    topic = f"pauses-{uuid.uuid4().hex[:8]}"
    create_topic(cluster, topic, PARTITIONS)
    pauses: dict[str, list[float]] = {client: [] for client in clients}
    with ExitStack() as cleanup:
        producers: dict[str, PacedProducer] = {}

        def longest_pauses(partitions: Sequence[int], more_seconds: float) -> list[float]:
            until_writing = [producer.take_longest_pause(partitions) for producer in producers.values()]
            time.sleep(more_seconds)
            return [max(pause, producer.take_longest_pause(partitions)) for pause, producer in zip(until_writing, producers.values())]

        for kill in range(kills):
            for client in clients:
                if client in producers and client == "librdkafka":
                    producers[client].close()
                elif client in producers:
                    continue
                producers[client] = PacedProducer(client, cache, cluster.bootstrap, topic)
                cleanup.callback(producers[client].close)
            raw_requests.elect_preferred_leaders(cluster.brokers[0], topic)
            controller = raw_requests.active_controller(cluster.brokers[0])
            victim = (controller + kill + 1) % BROKERS
            states = raw_requests.partition_states(cluster.brokers[0], topic)
            led = [index for (_, index), state in states.items() if state.leader == victim]
            if not led:
                raise RuntimeError(f"broker {victim} leads no partition of {topic}")
            written = led if kill % 2 else range(PARTITIONS)
            longest_pauses(written, STEADY_SECONDS if kill else WARM_UP_SECONDS)
            cluster.brokers[victim].kill()
            for client, pause in zip(clients, longest_pauses(written, RESUMED_SECONDS)):
                pauses[client].append(pause)
            figures = ", ".join(f"{client} {found[-1] * 1000:.0f} ms" for client, found in pauses.items())
            say(f"broker {victim}{', the active controller' * (victim == controller)}, {len(written)} written: {figures}")
            cluster.brokers[victim].start()
            cluster.wait_until_whole()
    delete_topic(cluster, topic)
    return pauses
