"""Three brokers in the place of one. When a suite kills or stops its broker, it hits one of the three, each time the next.

The others go on meanwhile, so the clients should notice little.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from .asking import metadata
from .broker import free_port

BROKERS = 3
# How long a killed broker stays away.
AWAY_SECONDS = 3
IN_SYNC_SECONDS_MAX = 120
IN_SYNC_LOOK_SECONDS = 0.1


def replicated(brokers):
    """Properties by which every broker has every partition, and one broker may be away."""
    return {
        "default.replication.factor": str(brokers),
        "min.insync.replicas": str(brokers - 1),
        "offsets.topic.replication.factor": str(brokers),
        "transaction.state.log.min.isr": str(brokers - 1),
        "transaction.state.log.num.partitions": "8",
        "transaction.state.log.replication.factor": str(brokers),
    }


REPLICATED = replicated(BROKERS)


class Further:
    """One more listener for each broker, if `listeners.further` names one: at `localhost`, on a port of its own."""

    def __init__(self, shared):
        self.name = shared.pop("listeners.further", None)
        self.places = []

    def with_own(self, listeners):
        if self.name is None:
            return {"listeners": listeners}
        self.places.append(f"localhost:{free_port()}")
        place = f",{self.name}://{self.places[-1]}"
        return {"listeners": listeners + place, "advertised.listeners": "PLAINTEXT://{bootstrap}" + place}


class Cluster:
    def __init__(self, make, home: Path, properties, brokers_only=0):
        """`make(home, properties, port)` gives one broker. `brokers_only` further ones are no controllers."""
        ports = [free_port() for _ in range(BROKERS)]
        controllers = [free_port() for _ in range(BROKERS)]
        voters = ",".join(f"{node}@127.0.0.1:{port}" for node, port in enumerate(controllers))
        shared = REPLICATED | {"controller.quorum.voters": voters} | (properties or {})
        self.further = Further(shared)
        self.brokers = []
        for node, (port, controller) in enumerate(zip(ports, controllers)):
            listeners = f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}"
            own = {"node.id": str(node)} | self.further.with_own(listeners)
            self.brokers.append(make(home / f"broker-{node}", shared | own, port))
        for node in range(BROKERS, BROKERS + brokers_only):
            own = {"node.id": str(node), "process.roles": "broker"} | self.further.with_own("PLAINTEXT://{bootstrap}")
            self.brokers.append(make(home / f"broker-{node}", shared | own, free_port()))
        self.victims = self.brokers
        self.prepare(home)

    def prepare(self, home):
        self.bootstrap = ",".join(broker.bootstrap for broker in self.brokers)
        self.name, self.http = self.brokers[0].name, self.brokers[0].http
        self.data = home
        self.next = 0

    @property
    def process(self):
        return self.brokers[0].process

    def start(self):
        # Launch all first: no broker is ready before there is a majority.
        for broker in self.brokers:
            broker.launch()
        for broker in self.brokers:
            broker.wait_until_ready()
        self.wait_until_whole()

    def kill_and_restart(self):
        self.restart_one(lambda broker: broker.kill())

    def stop_and_restart(self):
        self.restart_one(lambda broker: broker.stop())

    def restart_one(self, end):
        end(self.victims[self.next])
        time.sleep(AWAY_SECONDS)
        self.start_victim()

    def victim(self):
        """The node id of the broker that is killed or stopped next."""
        return self.brokers.index(self.victims[self.next])

    def kill_victim(self):
        self.victims[self.next].kill()

    def start_victim(self):
        """Starts the victim again. The next broker becomes the victim."""
        self.victims[self.next].start()
        self.next = (self.next + 1) % len(self.victims)
        self.wait_until_whole()

    def wait_until_whole(self):
        """Waits until every broker knows all others and has all records. Only then may the next one be away."""
        deadline = time.monotonic() + IN_SYNC_SECONDS_MAX
        while late := [place for broker in self.brokers for place in amiss(broker, len(self.brokers))]:
            if time.monotonic() > deadline:
                raise RuntimeError(f"not whole after {IN_SYNC_SECONDS_MAX} s: {late[:5]}")
            time.sleep(IN_SYNC_LOOK_SECONDS)

    def kill(self):
        for broker in self.brokers:
            if broker.process and broker.process.poll() is None:
                broker.kill()

    def stop(self):
        """Returns the worst exit code, or None if a broker had to be killed. All stop together: a broker of Kafka asks the active
        controller for leave, and waits for minutes if the controllers have no majority any more."""
        with ThreadPoolExecutor(BROKERS) as pool:
            return worst(list(pool.map(lambda broker: broker.stop(), self.brokers)))


class MixedCluster(Cluster):
    """Brokers of two products. The first one is the only controller, and only the others are killed."""

    def __init__(self, makers, home: Path, properties):
        """Each of `makers` makes one broker, as in `Cluster`."""
        shared = replicated(len(makers)) | (properties or {})
        self.further = Further(shared)
        own = self.further.with_own("PLAINTEXT://{bootstrap},CONTROLLER://{controller}")
        self.brokers = [makers[0](home / "broker-0", shared | own, free_port())]
        for node, make in enumerate(makers[1:], 1):
            port = free_port()
            of_broker = {
                "controller.quorum.voters": f"0@{self.brokers[0].controller}",
                "node.id": str(node),
                "process.roles": "broker",
            } | self.further.with_own("PLAINTEXT://{bootstrap}")
            self.brokers.append(make(home / f"broker-{node}", shared | of_broker, port))
        self.victims = self.brokers[1:]
        self.prepare(home)
        judged = next((broker for broker in self.brokers if broker.http), self.brokers[0])
        self.name, self.http = judged.name, judged.http

    def stop(self):
        """Stops the controller last."""
        return worst([broker.stop() for broker in reversed(self.brokers)])


def worst(codes):
    return None if None in codes else max(codes, key=abs)


def amiss(broker, brokers_max):
    """Names missing brokers, or replicas missing in in-sync sets, by this broker's metadata."""
    try:
        brokers, topics = metadata(broker)
    except TimeoutError:
        return ["no response"]
    late = [] if brokers == brokers_max else [f"{brokers} brokers"]
    return late + [f"{topic}-{partition}" for topic, partitions in topics.items()
                   for partition, replicas, in_sync in partitions if set(replicas) != set(in_sync)]
