"""Groups of Kafka Streams clients, whose coordinator assigns tasks (KIP-1071), request by request."""

import time

import coverage
from admin_scenes import until
from connection import attempts
from scenes import create, until_led

LOADS = {14, 15, 16}
GROUP = 32


def info(name, partitions=0, **configs):
    entries = [{"key": key.replace("_", "."), "value": value} for key, value in configs.items()]
    return {"name": name, "partitions": partitions, "replicationFactor": 1, "topicConfigs": entries}


def subtopology(name, sources=(), repartitioned=(), sinks=(), changelogs=(), copartitioned=()):
    return {"subtopologyId": name, "sourceTopics": list(sources), "sourceTopicRegex": [],
            "stateChangelogTopics": list(changelogs), "repartitionSinkTopics": list(sinks),
            "repartitionSourceTopics": list(repartitioned), "copartitionGroups": list(copartitioned)}


class Application:
    """A streams group. Each heartbeat is a line of the transcript."""

    def __init__(self, scene, version, group, topology):
        self.scene, self.version, self.group, self.topology = scene, version, group, topology

    def at_once(self, **more):
        """Configures the group so that it assigns at once."""
        configs = {"streams.initial.rebalance.delay.ms": "0", "streams.assignment.interval.ms": "0"} | more
        with self.scene.connect() as connection:
            answer = connection.ask("IncrementalAlterConfigs", 1, {"resources": [
                {"resourceType": GROUP, "resourceName": self.group, "configs": [
                    {"name": name, "configOperation": 0, "value": value} for name, value in configs.items()]}]})
            assert answer["responses"][0]["errorCode"] == 0, answer
            time.sleep(0.2)

    def beat(self, label, member="AAAAAAAAAAAAAAAAAAAAAQ", epoch=0, owns=None, **more):
        """`owns` has active tasks by subtopology. With None the heartbeat has no tasks."""
        tasks = owns and [{"subtopologyId": name, "partitions": partitions} for name, partitions in owns.items()]
        joins = {"rebalanceTimeoutMs": 120_000, "topology": self.topology, "processId": f"process of {member}",
                 "clientTags": [], "activeTasks": [], "standbyTasks": [], "warmupTasks": []}
        says = {"activeTasks": tasks or [], "standbyTasks": [], "warmupTasks": []}
        body = {"groupId": self.group, "memberId": member, "memberEpoch": epoch}
        body |= joins if epoch == 0 else {} if owns is None else says
        return self.scene.ask(f"v{self.version} {label}", "StreamsGroupHeartbeat", self.version, body | more)

    def describe(self, label, *groups, **more):
        self.scene.ask(f"v{self.version} {label}", "StreamsGroupDescribe", self.version,
                       {"groupIds": list(groups or [self.group])} | more)


def ready(scene, group):
    with scene.connect() as connection:
        for _ in attempts():  # Kafka makes the offsets topic first.
            answer = connection.ask("StreamsGroupDescribe", 0, {"groupIds": [group]})
            found = connection.ask("FindCoordinator", 4, {"keyType": 0, "coordinatorKeys": [group]})
            if found["coordinators"][0]["errorCode"] == 0 and answer["groups"][0]["errorCode"] not in LOADS:
                break
            time.sleep(0.02)
    coverage.forget("StreamsGroupDescribe", 0, LOADS)


def until_made(scene, *topics):
    with scene.connect() as connection:
        for topic in topics:
            until_led(connection, topic, 0)


def streams_groups(scene):
    ready(scene, "sg-0")
    for version in (0, 1):
        source, repartitioned, changelog = (f"sg-{version}-{name}" for name in ("in", "again", "store"))
        subtopologies = [
            subtopology("0", [source], sinks=[repartitioned]),
            subtopology("1", repartitioned=[info(repartitioned)], changelogs=[info(changelog, cleanup_policy="compact")])]
        group = Application(scene, version, f"sg-{version}", {"epoch": 3, "subtopologies": subtopologies})
        group.at_once()
        beat, describe = group.beat, group.describe

        describe("described before it is there")
        beat("no group", groupId="")
        beat("no member", member="")
        beat("no instance", instanceId="")
        beat("no rack", rackId="")
        beat("no time to rebalance", rebalanceTimeoutMs=-1)
        beat("no topology", topology=None)
        beat("tasks at the beginning", activeTasks=[{"subtopologyId": "0", "partitions": [0]}])
        beat("a pattern", topology={"epoch": 3, "subtopologies": [subtopologies[0] | {"sourceTopicRegex": ["sg.*"]}]})
        beat("a changelog of three", topology={"epoch": 3, "subtopologies": [
            subtopology("0", [source], changelogs=[info(changelog, 3)])]})
        beat("an internal topic", topology={"epoch": 3, "subtopologies": [subtopology("0", ["__consumer_offsets"])]})
        beat("a topic of no name", topology={"epoch": 3, "subtopologies": [subtopology("0", ["a b"])]})
        beat("an epoch below all", epoch=-3)
        beat("away without an instance", epoch=-2)
        beat("a topology later", epoch=1, topology=group.topology)
        beat("some tasks, not all", epoch=1, activeTasks=[])
        beat("nobody there yet", epoch=4)

        create(scene, source, 2)
        beat("joins", rackId="r", clientTags=[{"key": "zone", "value": "z"}])
        until_made(scene, repartitioned, changelog)
        time.sleep(0.5)  # Kafka's coordinator learns of the topics a little later.
        joined = beat("joins again", userEndpoint={"host": "here", "port": 7000})
        epoch = joined["memberEpoch"]
        beat("is still there", epoch=epoch)
        beat("knows where all are", epoch=epoch, endpointInformationEpoch=joined["endpointInformationEpoch"])
        beat("an epoch more", epoch=epoch + 1)
        beat("a task that there is not", epoch=epoch, owns={"0": [2]})
        beat("a subtopology that there is not", epoch=epoch, owns={"2": [0]})
        beat("offsets", epoch=epoch, taskOffsets=[{"subtopologyId": "1", "partition": 0, "offset": 7}],
             taskEndOffsets=[{"subtopologyId": "1", "partition": 0, "offset": 9}])
        beat("offsets twice", epoch=epoch, taskOffsets=2 * [{"subtopologyId": "1", "partition": 0, "offset": 7}])
        beat("another member", member="AAAAAAAAAAAAAAAAAAAAAg", epoch=epoch)
        describe("described", group.group, "never-was", "", includeAuthorizedOperations=True)
        if version:
            describe("described with its topology", includeTopologyDescription=True)

        other = "AAAAAAAAAAAAAAAAAAAABA"
        beat("an older application", member=other, topology={"epoch": 2, "subtopologies": []})
        beat("leaves", member=other, epoch=-1)
        beat("another topology of the same epoch", member=other, topology={"epoch": 3, "subtopologies": subtopologies[:1]})
        beat("a newer application", member=other, topology={"epoch": 4, "subtopologies": subtopologies})
        scene.ask(f"v{version} a consumer of the old protocol", "JoinGroup", 5, {
            "groupId": group.group, "sessionTimeoutMs": 120_000, "rebalanceTimeoutMs": 120_000, "memberId": "",
            "protocolType": "consumer", "protocols": [{"name": "range", "metadata": b""}]})
        scene.ask(f"v{version} a consumer", "ConsumerGroupHeartbeat", 0, {
            "groupId": group.group, "memberId": "m", "memberEpoch": 0, "rebalanceTimeoutMs": 120_000,
            "subscribedTopicNames": [source], "topicPartitions": []})
        scene.ask(f"v{version} deleted with a member", "DeleteGroups", 2, {"groupsNames": [group.group]})
        beat("wants all to end", epoch=epoch, shutdownApplication=True)
        beat("leaves last", epoch=-1)
        beat("leaves again", epoch=-1)
        describe("described when empty")
        scene.ask(f"v{version} listed", "ListGroups", 5, {"statesFilter": [], "typesFilter": ["Streams"]})
        scene.ask(f"v{version} deleted", "DeleteGroups", 2, {"groupsNames": [group.group]})
    scene.ask("a description without a plugin", "StreamsGroupTopologyDescriptionUpdate", 0, {
        "groupId": "sg-0", "memberId": "m", "topologyEpoch": 1, "topologyDescription": {"subtopologies": [], "globalStores": []}})


def streams_topics(scene):
    """The topics that an application needs, and errors about existing ones."""
    ready(scene, "st")
    create(scene, "st-two", 2)
    create(scene, "st-three", 3)
    create(scene, "st-small-store", 1)

    def fits(label, *subtopologies):
        application = Application(scene, 1, f"st {label}", {"epoch": 0, "subtopologies": list(subtopologies)})
        application.at_once()
        application.beat(label)
        application.beat(f"{label}, leaves", epoch=-1)

    joined = [{"sourceTopics": [0, 1], "sourceTopicRegex": [], "repartitionSourceTopics": []}]
    mixed = [{"sourceTopics": [0], "sourceTopicRegex": [], "repartitionSourceTopics": [0]}]
    fits("a source that there is not", subtopology("0", ["st-never"]))
    fits("four sources that there are not", subtopology("0", ["st-a", "st-b", "st-c", "st-d"]))
    fits("joined topics of unequal size", subtopology("0", ["st-two", "st-three"], copartitioned=joined))
    fits("a store of another size", subtopology("0", ["st-two"], changelogs=[info("st-small-store")]))
    fits("a repartition topic that does not fit", subtopology("0", ["st-two"], sinks=["st-five"]), subtopology(
        "1", ["st-two"], repartitioned=[info("st-five", 5)], copartitioned=mixed))
    fits("a repartition topic that nobody writes", subtopology("0", ["st-two"], repartitioned=[info("st-unwritten")]))
    fits("repartition topics in a circle", subtopology("0", repartitioned=[info("st-x")], sinks=["st-y"]),
         subtopology("1", repartitioned=[info("st-y")], sinks=["st-x"]))
    fits("nothing to read", subtopology("0", changelogs=[info("st-idle-store")]))


def streams_tasks(scene):
    """One member gives up tasks, and the other one gets them once the first has confirmed that."""
    create(scene, "sr-in", 4)
    ready(scene, "sr")
    group = Application(scene, 1, "sr", {"epoch": 0, "subtopologies": [subtopology("0", ["sr-in"])]})
    group.at_once()
    first, second = "AAAAAAAAAAAAAAAAAAAAAQ", "AAAAAAAAAAAAAAAAAAAAAg"
    epoch = group.beat("first joins")["memberEpoch"]
    new = group.beat("second joins", second)["memberEpoch"]
    told = group.beat("first is told to give up", first, epoch, {"0": [0, 1, 2, 3]})
    kept = told["activeTasks"][0]["partitions"]
    group.beat("second still waits", second, new)
    group.beat("first has not given up yet", first, epoch, {"0": [0, 1, 2, 3]})
    done = group.beat("first has given up", first, epoch, {"0": kept})["memberEpoch"]
    group.beat("second gets them", second, new)
    group.beat("first lost that answer", first, epoch, {"0": kept})
    group.beat("first says too much", first, epoch, {"0": [0, 1, 2, 3]})
    group.beat("first goes on", first, done)
    group.beat("second leaves", second, -1)
    group.beat("first gets all", first, done)
    group.beat("first leaves", first, -1)


def streams_instances(scene):
    """Static members that are away for a while, come back under another id, and are fenced."""
    create(scene, "si-in", 2)
    ready(scene, "si")
    group = Application(scene, 1, "si", {"epoch": 0, "subtopologies": [subtopology("0", ["si-in"])]})
    group.at_once()
    first, second = "AAAAAAAAAAAAAAAAAAAAAQ", "AAAAAAAAAAAAAAAAAAAAAg"
    epoch = group.beat("joins", first, instanceId="i", processId="p")["memberEpoch"]
    group.beat("the same instance twice", second, instanceId="i", processId="p")
    group.beat("an unknown instance", first, epoch, instanceId="j")
    group.beat("away", first, -2, instanceId="i")
    group.describe("described while it is away")
    back = group.beat("back", second, instanceId="i", processId="p")["memberEpoch"]
    group.beat("the one before", first, epoch, instanceId="i")
    group.beat("goes on", second, back, instanceId="i")
    group.beat("leaves", second, -1, instanceId="i")


def streams_waiting(scene):
    """A new group waits for further members, and lacks client tags by which standby tasks are spread."""
    create(scene, "sw-in", 1)
    ready(scene, "sw")
    group = Application(scene, 1, "sw", {"epoch": 0, "subtopologies": [subtopology("0", ["sw-in"])]})
    # The delay must outlast the first two heartbeats, and the first one waits for the disk.
    group.at_once(**{"streams.initial.rebalance.delay.ms": "3000", "streams.rack.aware.assignment.tags": "zone,rack"})
    epoch = group.beat("joins", clientTags=[{"key": "zone", "value": "z"}])["memberEpoch"]
    group.beat("waits", epoch=epoch)
    until(scene, "StreamsGroupDescribe", 1, {"groupIds": ["sw"]}, lambda found: found["groups"][0]["assignmentEpoch"] > epoch)
    group.beat("has waited", epoch=epoch)
    group.version = 0
    group.beat("is not told of tags", epoch=epoch + 1)
    group.beat("leaves", epoch=-1)


SCENES = [streams_groups, streams_topics, streams_tasks, streams_instances, streams_waiting]
