"""The steps of docs/migration.md on a cluster under load, each followed by every check."""

import json
import time

import node_logs
from administration import Administration
from applications import Applications
from broker_client import BrokerClient
from kafka_nodes import KAFKA, OTTLA, eventually, expect, expect_equal, wait_until
from nodes import SET_ASIDE
from replicas import expect_equal_replicas
from security import ADMIN, Plaintext, write_properties

# The kinds of group of each release. Share groups are a preview in 4.1, which the cluster turns on.
GROUP_KINDS = {"3.9": ("classic",), "4.0": ("classic", "consumer"), "4.1": ("classic", "consumer", "share"),
               "4.4": ("classic", "consumer", "share", "streams")}
KEYS = {
    # Within a minute the logs are compacted, the internal ones too, and the metadata log has snapshots and several segments.
    "log.cleaner.backoff.ms": 5000,
    "log.roll.ms": 15_000,
    "metadata.log.max.record.bytes.between.snapshots": 8192,
    "metadata.log.segment.ms": 10_000,
    # Kafka deletes a snapshot by its age, and the log up to the next one. As with the defaults, the history outlasts a node's restart.
    "metadata.log.max.snapshot.interval.ms": 5000,
    "metadata.max.retention.ms": 90_000,
}
# With the defaults, JVMs on a busy machine lose their sessions, and elect one controller after another.
LONG_TIMEOUTS = {"broker.session.timeout.ms": 18_000, "controller.quorum.fetch.timeout.ms": 6000}
SHARE_KEYS = {"share.coordinator.state.topic.num.partitions": 3}
WAIT_SECONDS_MAX = 180
# A node that stalls for 2 s leaves its ISRs, also just after `wait` has returned. A `wait` that returns too early would look the same
# at every step, so a run may have fewer stalls than steps.
STALLS_MAX = 2
# The exit code of `check` if something blocks, and the findings that a stall causes.
BLOCKED, FINDINGS_OF_A_STALL = 10, {"offline-partitions", "under-replicated", "voter-down"}
ELECTION_ATTEMPTS_MAX = 5


def abridged(error):
    """An error of Kafka may quote a whole request before it names the exception."""
    return error if len(error) <= 600 else f"{error[:250]} ... {error[-350:]}"


class Operator:
    """Runs the commands of a takeover, and checks the cluster and the logs of its nodes. It knows nothing of applications."""

    def __init__(self, cluster, security):
        node_logs.check_the_rules()
        self.cluster, self.security, self.began = cluster, security, time.monotonic()
        self.command_config = write_properties(cluster.home / "admin.properties", self.security.java(ADMIN))
        # The nodes whose present process has followed a SIGKILL.
        self.recovering = set()
        self.has_killed = False
        self.remarked_errors = set()
        self.stalls = 0

    def remark(self, text):
        print(f"# {time.monotonic() - self.began:5.1f} s: {text}", flush=True)

    def client(self, broker=None):
        running = (node for node in self.cluster.running() if node.is_broker)
        return BrokerClient(self.cluster[broker] if broker else next(running), self.security)

    def command(self, *words, seconds=WAIT_SECONDS_MAX, exit_codes=(0,)):
        """Runs `ottla takeover WORDS`, which must end with one of `exit_codes`, and returns its JSON."""
        done = self.cluster.ottla("takeover", *words, "--command-config", self.command_config, "-o", "json", via=self.cluster.brokers,
                                  seconds=seconds)
        for node in self.cluster.all_nodes():
            node.expect_running()
        expect(done.returncode in exit_codes,
               f"`takeover {words[0]}` has exited with {done.returncode}: {done.stderr[-900:]} {done.stdout[:1500]}")
        return json.loads(done.stdout)

    def status(self):
        """The status at a moment when every node responds. It cannot tell the program of a stalled node."""
        def ready():
            status = self.command("status")
            expect(status["ready"], f"`status` waits for {status['waits_for']}")
            return status

        return eventually(ready)

    def check(self, *words):
        """Runs `ottla takeover check`, in which nothing may block."""
        while not (report := self.command("check", *words, exit_codes=(0, BLOCKED)))["ok"]:
            blocking = [finding for finding in report["findings"] if finding["grade"] == "blocks"]
            expect(all(finding["code"] in FINDINGS_OF_A_STALL for finding in blocking), f"`check` has found {blocking}")
            self.wait_after_stall(f"`check` has found {blocking}")

    def wait_after_stall(self, symptom):
        self.stalls += 1
        expect(self.stalls <= STALLS_MAX, f"the cluster was not whole after `wait` {self.stalls} times, the last time because {symptom}")
        self.remark(f"a node may have stalled, because {symptom}")
        self.command("wait", "--elect")

    def active_controller(self):
        def ask():
            with self.client() as client:
                return client.quorum()

        return self.cluster[wait_until(ask, "there is an active controller")["leaderId"]]

    def stop(self, node):
        node.stop_cleanly()
        self.expect_clean_logs(node)
        self.recovering.discard(node.id)

    def settle(self):
        """Checks that the cluster is whole when `wait` returns, and that each broker leads its partitions."""
        self.command("wait", "--elect")
        while symptom := next(self.unsettled_partitions(), None):
            self.wait_after_stall(symptom)
        with self.client() as client:
            voters = wait_until(client.quorum, "there is an active controller")["currentVoters"]
        expect_equal(sorted(voter["replicaId"] for voter in voters), self.cluster.voters, "the voters")
        kinds = {node["id"]: node["kind"] for node in self.status()["nodes"]}
        # The command may have no certificate for the controllers' listener, and only Ottla's brokers tell it what the controllers run.
        sees_controllers = not self.security.hides_controllers or any(self.cluster[broker].program == OTTLA for broker in self.cluster.brokers)
        expected = {node.id: node.program if node.is_broker or sees_controllers else "unknown" for node in self.cluster.all_nodes()}
        expect_equal(kinds, expected, "the kinds of node that `status` shows")

    def unsettled_partitions(self):
        """Describes each partition that lacks its preferred leader or a replica in the metadata of some broker."""
        for broker in self.cluster.brokers:
            with self.client(broker) as client:
                partitions = client.partitions()
            for place, partition in partitions.items():
                replicas = partition["replicaNodes"]
                if (partition["leaderId"], sorted(partition["isrNodes"]), partition["offlineReplicas"]) != (replicas[0], sorted(replicas), []):
                    yield f"{client.name} describes {place} as {partition}"

    def expect_clean_logs(self, *nodes):
        """Checks the logs of Kafka. The teardown checks those of Ottla."""
        for node in (node for node in nodes if node.program == KAFKA):
            faults, others = node_logs.errors(node.log())
            for error in others:
                if (node.id, error) not in self.remarked_errors:
                    self.remarked_errors.add((node.id, error))
                    self.remark(f"{node.program} on node {node.id} has logged {abridged(error)}")
            expect(not faults, f"{node.program} on node {node.id} has logged {len(faults)} faults: {list(map(abridged, faults[:3]))}")
            if node.id not in self.recovering:
                expect_equal(node_logs.recoveries(node)[:3], [], f"what Kafka has recovered on node {node.id}")


class Procedure(Operator):
    """Starts Kafka and the applications. `shape` has the further arguments of `KafkaCluster.configure`."""

    def __init__(self, cluster, release, security=Plaintext, timeouts=LONG_TIMEOUTS, **shape):
        kinds = GROUP_KINDS[release]
        cluster.configure(release, directory_count=2, keys=KEYS | (SHARE_KEYS if "share" in kinds else {}) | timeouts, **shape)
        super().__init__(cluster, security(cluster))
        cluster.keys |= self.security.keys
        cluster.format(*self.security.format_arguments, *(["--feature", "share.version=1"] if release == "4.1" else []))
        cluster.start_kafka()
        # The pairs of the broker's and the active controller's program through which the metadata was changed.
        self.changed_through = set()
        self.administration = Administration(cluster, self.security)
        self.applications = Applications(cluster, self.security, self.administration.admit_applications())
        self.applications.start_groups(*kinds)
        self.applications.wait_for_progress()
        with self.client() as client:
            self.levels = client.levels()
        self.change_metadata()
        self.remark(f"Kafka {release} runs at {self.levels}")

    def take_over(self, is_empty=False, disturb=None):
        """Replaces the nodes in the order that `status` gives: in place, or with empty directories."""
        def replace(node):
            if is_empty:
                node.wipe_data()
            node.start_ottla()

        self.check()
        for _ in self.cluster.all_nodes():
            node = self.cluster[self.status()["next"]]
            expect_equal(node.program, KAFKA, f"the program of node {node.id}, which `status` names as the next")
            self.check("--config", node.config)
            self.step(node, replace, disturb)
        status = self.status()
        expect_equal((status["state"], status["next"], status["way_back_open"]), ("open", None, True), "the status after the last node")
        expect_equal_replicas(self.cluster, self.security, is_quiet=False)

    def give_back(self, disturb=None):
        def replace(node):
            node.give_back(*(["--set-aside", node.home / "set-aside"] if self.has_killed else []))
            node.start_kafka()

        self.each_node(replace, disturb)
        expect_equal(self.status()["state"], "not-started", "the state after the way back")
        programs = (KAFKA, OTTLA)
        expect_equal(self.changed_through, {(broker, controller) for broker in programs for controller in programs},
                     "the pairs of a broker and a controller through which the metadata was changed")

    def each_node(self, replace, disturb=None):
        """Goes through the brokers, and then through the controllers, the active one last."""
        left = self.cluster.all_nodes()
        while left:
            active = self.active_controller()
            left.sort(key=lambda node: (node is active, node.is_controller))
            self.step(left.pop(0), replace, disturb)

    def step(self, node, replace, disturb=None):
        """Stops a node, and lets `replace` start it. `disturb` is called once it runs."""
        old_program = node.program
        self.applications.before_step()
        self.command("wait", "--node", node.id)
        self.stop(node)
        replace(node)
        if disturb:
            node.wait_until_ready()
            disturb(self)
        self.settle()
        self.applications.after_step()
        self.change_metadata()
        # The first broker of the other program must have met an active controller of the old one, whoever has won the elections.
        attempts = 0
        while (node.program, old_program) not in self.changed_through and node.is_broker:
            attempts += 1
            expect(attempts <= ELECTION_ATTEMPTS_MAX, f"no controller of {old_program} stays active during a change of the metadata")
            active = self.active_controller()
            if active.program != old_program:
                self.command("wait", "--node", active.id)
                self.stop(active)
                wait_until(lambda stopped=active: self.active_controller() is not stopped, "another controller is active")
                active.start()
                self.settle()
            self.change_metadata()
        self.expect_levels()
        self.expect_clean_logs(*self.cluster.all_nodes())
        self.remark(f"node {node.id} has gone from {old_program} to {node.program}; the active controller is {self.active_controller().id}")

    def change_metadata(self):
        """Changes the metadata through a broker of each program that runs."""
        for program, broker in {self.cluster[broker].program: broker for broker in self.cluster.brokers}.items():
            active = self.active_controller()
            self.administration.change_through(broker)
            if self.active_controller() is active:
                self.changed_through.add((program, active.program))

    def expect_levels(self):
        for broker in self.cluster.brokers:
            with self.client(broker) as client:
                expect_equal(client.levels(), self.levels, f"the feature levels on {client.name}")

    def kill_active_controller(self):
        """The applications must go on without it. Then it runs the same program again."""
        # The node that has just started may not be in every ISR yet, so some partitions have one replica for a moment, or none.
        self.has_killed = True
        self.cluster.expect_errors(*SET_ASIDE)
        node = self.active_controller()
        node.kill()
        self.expect_clean_logs(node)
        self.remark(f"{node.program} on node {node.id}, the active controller, is killed")
        self.applications.wait_for_progress()
        if node.program == KAFKA:
            expect(node.start_ottla().wait_for_exit() != 0, "Ottla has started on the directories of a killed Kafka")
            expect("clean" in node.log(), f"Ottla does not say that Kafka must be stopped cleanly: {node.log()[-400:]}")
            self.recovering.add(node.id)
            node.start_kafka().wait_until_ready()
            expect(node_logs.recoveries(node), "the check of Kafka's log does not find its recovery after a SIGKILL")
        else:
            node.start()

    def end(self):
        self.remark(self.applications.finish())
        self.administration.expect_last_round()
        self.expect_clean_logs(*self.cluster.all_nodes())
