"""Clients register and read schemas on all brokers while the topic `_schemas` moves, and brokers and disks fail."""

import itertools
import threading
import time

from api import TOPIC, Registry, avro_record, compact, ottla, registry_of, submission
from faulty_disk import FaultyDisk
from nodes import Cluster, expect, expect_equal, run, wait_until

# Between two faults, each broker that works must acknowledge this many schemas.
SCHEMAS_PER_STEP = 5


class Load:
    """Has a thread for each broker. It registers a new schema there, and at once reads it from the others."""

    def __init__(self, registries: dict[int, Registry]) -> None:
        self.registries, self.is_done = registries, False
        # The subject, version, id and text of each schema, by the broker that has acknowledged it.
        self.acknowledged: dict[int, list[tuple[str, int, int, str]]] = {broker: [] for broker in registries}
        self.problems: list[str] = []
        self.threads = [threading.Thread(target=self.work, args=[broker]) for broker in registries]
        for thread in self.threads:
            thread.start()

    def work(self, broker: int) -> None:
        for number in itertools.count():
            time.sleep(0.1)
            if self.is_done:
                return
            # All brokers compete for the versions of the same subjects.
            subject, text = f"subject-{number % 3}", compact(avro_record("R", {"name": f"f{broker}_{number}", "type": "int", "default": 0}))
            status, entry = self.registries[broker].call("POST", f"/subjects/{subject}/versions", submission(text))
            if status == 200:
                self.acknowledged[broker].append((subject, entry["version"], entry["id"], text))
                for other, target in itertools.product(self.registries, (f"/schemas/ids/{entry['id']}", f"/subjects/{subject}/versions/latest")):
                    status, found = self.registries[other].call("GET", target)
                    is_right = status == 200 and (found["version"] >= entry["version"] if "latest" in target else found["schema"] == text)
                    if not is_right and 0 < status < 500:
                        self.problems.append(f"after broker {broker} had acknowledged {entry}, {target} on broker {other} gave {found}")
            elif 0 < status < 500:
                self.problems.append(f"broker {broker} has refused a schema: {entry}")

    def goes_on(self, when: str, without: int | None = None) -> None:
        began, wanted = time.monotonic(), {broker: len(done) + SCHEMAS_PER_STEP for broker, done in self.acknowledged.items() if broker != without}
        wait_until(lambda: self.problems or all(len(self.acknowledged[broker]) >= count for broker, count in wanted.items()),
                   f"all brokers register schemas {when}")
        expect(not self.problems, f"{when}: {self.problems[:2]}")
        print(f"# {when}: {time.monotonic() - began:.1f} s", flush=True)

    def finish(self) -> list[tuple[str, int, int, str]]:
        self.is_done = True
        for thread in self.threads:
            thread.join()
        expect(not self.problems, f"{self.problems[:2]}")
        return [entry for entries in self.acknowledged.values() for entry in entries]


def versions(registry: Registry) -> list[tuple[str, int, int, str]]:
    found: list[tuple[str, int, int, str]] = []
    while page := registry.get(f"/schemas?offset={len(found)}&limit=500"):
        found += [(entry["subject"], entry["version"], entry["id"], entry["schema"]) for entry in page]
    return found


def no_id_is_lost_or_given_twice(cluster: Cluster) -> None:
    def leader() -> int:
        return wait_until(lambda: [broker for broker, _ in cluster.partitions(TOPIC) if broker > 0], "the topic has a leader")[0]

    def elects(broker: int) -> bool:
        cluster.ottla("partition", "elect", TOPIC)
        return leader() == broker

    def wait_until_in_sync() -> None:
        wait_until(lambda: [isr for _, isr in cluster.partitions(TOPIC)] == [[1, 2, 3]], "all replicas are in sync")

    registries = {broker: registry_of(cluster[broker]) for broker in cluster.brokers}
    cluster.start_all()
    load = Load(registries)
    load.goes_on("at first")
    for replicas in ([broker for broker in registries if broker != leader()], cluster.brokers):
        ottla(cluster, "partition", "move", TOPIC, "--to", ",".join(map(str, replicas)), "--force", "--yes")
        load.goes_on(f"after a move to {replicas}")

    for node_id in cluster.first_nodes:
        wait_until_in_sync()
        cluster.stop(node_id)
        cluster[node_id].start().wait_until_ready()
        load.goes_on(f"after a restart of node {node_id}")

    wait_until_in_sync()
    killed = leader()
    cluster.kill(killed)
    load.goes_on("while the leader is dead", without=killed)
    disk = FaultyDisk(cluster[killed])
    cluster[killed].start().wait_until_ready()
    for fault in ("is_stuck", "is_full"):
        wait_until_in_sync()
        replicas = sorted(cluster.brokers, key=lambda broker: broker != killed)
        ottla(cluster, "partition", "move", TOPIC, "--to", ",".join(map(str, replicas)), "--force", "--yes")
        wait_until(lambda: elects(killed), "the broker with the faulty disk leads")
        setattr(disk, fault, True)
        load.goes_on(f"while the leader's disk {fault.replace('_', ' ')}", without=killed)
        disk.repair()
        load.goes_on("after the repair")

    acknowledged = load.finish()
    stored = versions(registries[1])
    expect_equal(sorted(set(acknowledged) - set(stored)), [], "the acknowledged schemas that are missing")
    expect_equal(len({entry[2] for entry in stored}), len(stored), "the number of ids, of which each schema needs its own")
    for broker, registry in registries.items():
        expect_equal(versions(registry), stored, f"the schemas of broker {broker}")
        expect_equal(registry.get("/ottla/problems"), [], f"the records that broker {broker} ignores")
    print(f"# {len(acknowledged)} schemas were acknowledged and {len(stored)} stored, with ids up to {max(entry[2] for entry in stored)}")


if __name__ == "__main__":
    run(no_id_is_lost_or_given_twice, all_need=["separate"])
