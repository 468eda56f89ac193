"""The configuration keys of classic, consumer, share and streams groups act on members, and those of offsets on commits."""

import struct

from nodes import expect, expect_equal, run
from raw_client import GROUP, GROUPS, Member, start

OFFSET_METADATA_TOO_LARGE, INVALID_SESSION_TIMEOUT, UNSUPPORTED_VERSION, INVALID_CONFIG = 12, 26, 35, 40
MEMBER_ID_REQUIRED, GROUP_MAX_SIZE_REACHED, UNSUPPORTED_ASSIGNOR = 79, 81, 112
MISSING_CLIENT_TAGS = 6
NO_DELAYS = {"group.initial.rebalance.delay.ms": 0, "group.streams.initial.rebalance.delay.ms": 0}


def start_groups(cluster, keys):
    client = start(cluster, NO_DELAYS | keys)
    client.create_topic("changelog", [1])
    client.wait_for_coordinator(GROUPS)
    return client


def by_kind(keys):
    """Pairs the kind of group that each key is about with its value."""
    return [(key.removeprefix("group.").split(".")[0], value) for key, value in keys.items()]


def alter_groups(client, configs):
    """Sets each config for the group that is named after its kind."""
    for key, value in configs.items():
        client.alter(GROUP, key.split(".")[0], {key: value})


def listed(client, group):
    return next(found for found in client.ask("ListGroups", 5, {})["groups"] if found["groupId"] == group)


def join_classic(client, group, version=3, session_ms=60_000):
    """Version 3 joins at once. Version 4 only gets a member id."""
    subscription = struct.pack(">hih7si", 0, 1, 7, b"letters", -1)
    return client.ask("JoinGroup", version, {
        "groupId": group, "sessionTimeoutMs": session_ms, "rebalanceTimeoutMs": 60_000, "protocolType": "consumer",
        "protocols": [{"name": "range", "metadata": subscription}]})


def expect_heartbeat_intervals(cluster, keys):
    for kind, ms in by_kind(keys):
        expect_equal(Member(cluster[1], kind, kind).join()["heartbeatIntervalMs"], ms, f"the heartbeat interval of a {kind} group")


def members_are_told_the_heartbeat_interval(cluster):
    keys = {"group.consumer.heartbeat.interval.ms": 5001, "group.share.heartbeat.interval.ms": 5002,
            "group.streams.heartbeat.interval.ms": 5003}
    client = start_groups(cluster, keys)
    expect_heartbeat_intervals(cluster, keys)
    configs = {"consumer.heartbeat.interval.ms": 6001, "share.heartbeat.interval.ms": 6002, "streams.heartbeat.interval.ms": 6003}
    alter_groups(client, configs)
    expect_heartbeat_intervals(cluster, configs)


def group_configs_are_accepted_only_within_the_bounds(cluster):
    bounds = {
        "consumer.assignment.interval.ms": {"group.consumer.min.assignment.interval.ms": 11, "group.consumer.max.assignment.interval.ms": 2001},
        "consumer.heartbeat.interval.ms": {"group.consumer.min.heartbeat.interval.ms": 101, "group.consumer.max.heartbeat.interval.ms": 6001},
        "consumer.session.timeout.ms": {"group.consumer.min.session.timeout.ms": 7001, "group.consumer.max.session.timeout.ms": 70_001},
        "share.assignment.interval.ms": {"group.share.min.assignment.interval.ms": 12, "group.share.max.assignment.interval.ms": 2002},
        "share.delivery.count.limit": {"group.share.min.delivery.count.limit": 4, "group.share.max.delivery.count.limit": 17},
        "share.heartbeat.interval.ms": {"group.share.min.heartbeat.interval.ms": 102, "group.share.max.heartbeat.interval.ms": 6002},
        "share.partition.max.record.locks": {"group.share.min.partition.max.record.locks": 150, "group.share.max.partition.max.record.locks": 5000},
        "share.record.lock.duration.ms": {"group.share.min.record.lock.duration.ms": 1500, "group.share.max.record.lock.duration.ms": 40_000},
        "share.session.timeout.ms": {"group.share.min.session.timeout.ms": 7002, "group.share.max.session.timeout.ms": 70_002},
        "streams.assignment.interval.ms": {"group.streams.min.assignment.interval.ms": 13, "group.streams.max.assignment.interval.ms": 2003},
        "streams.heartbeat.interval.ms": {"group.streams.min.heartbeat.interval.ms": 103, "group.streams.max.heartbeat.interval.ms": 6003},
        "streams.num.standby.replicas": {"group.streams.max.standby.replicas": 7},
        "streams.session.timeout.ms": {"group.streams.min.session.timeout.ms": 7003, "group.streams.max.session.timeout.ms": 70_003},
    }
    client = start(cluster, {key: value for keys in bounds.values() for key, value in keys.items()})
    for config, keys in bounds.items():
        for key, bound in keys.items():
            beyond = bound - 1 if ".min." in key else bound + 1
            errors = [client.try_to_alter(GROUP, key, {config: value}) for value in (bound, beyond)]
            expect_equal(errors, [0, INVALID_CONFIG], f"the errors of {config} at and beyond {key}")


def full_groups_refuse_further_members(cluster):
    keys = {"group.consumer.max.size": 2, "group.share.max.size": 3, "group.streams.max.size": 4}
    client = start_groups(cluster, keys | {"group.max.size": 1})
    for kind, size in by_kind(keys):
        errors = [Member(cluster[1], kind, kind, number).heartbeat()["errorCode"] for number in range(size + 1)]
        expect_equal(errors, [0] * size + [GROUP_MAX_SIZE_REACHED], f"the errors of joining a {kind} group")
    errors = [join_classic(client, "classic", version)["errorCode"] for version in (3, 4)]
    expect_equal(errors, [0, GROUP_MAX_SIZE_REACHED], "the errors of joining a classic group")


def classic_members_choose_a_session_timeout_within_the_bounds(cluster):
    client = start_groups(cluster, {"group.min.session.timeout.ms": 2000, "group.max.session.timeout.ms": 9000})
    errors = [join_classic(client, "classic", 4, ms)["errorCode"] for ms in (1999, 2000, 9000, 9001)]
    expect_equal(errors, [INVALID_SESSION_TIMEOUT, MEMBER_ID_REQUIRED, MEMBER_ID_REQUIRED, INVALID_SESSION_TIMEOUT], "the errors")


def only_the_listed_protocols_are_served(cluster):
    for served, refused in (("consumer", "streams"), ("streams", "consumer")):
        start_groups(cluster, {"group.coordinator.rebalance.protocols": f"classic,{served}"})
        errors = [Member(cluster[1], kind, kind).heartbeat()["errorCode"] for kind in (served, refused)]
        expect_equal(errors, [0, UNSUPPORTED_VERSION], f"the errors of a {served} and a {refused} group")
        cluster.kill(1)
        cluster[1].wipe_data()


def only_the_listed_assignors_are_used(cluster):
    client = start_groups(cluster, {"group.consumer.assignors": "range"})
    member = Member(cluster[1], "consumer", "consumer")
    expect_equal(member.heartbeat(serverAssignor="uniform")["errorCode"], UNSUPPORTED_ASSIGNOR, "the error of asking for uniform")
    member.join()
    expect_equal(client.ask("ConsumerGroupDescribe", 1, {"groupIds": ["consumer"]})["groups"][0]["assignorName"], "range", "the assignor")


def groups_change_their_protocol_as_the_migration_policy_allows(cluster):
    for policy, expected in {"upgrade": (True, False), "downgrade": (False, True), "disabled": (False, False)}.items():
        client = start_groups(cluster, {"group.consumer.migration.policy": policy})
        joined = join_classic(client, "up")
        assignment = {"memberId": joined["memberId"], "assignment": struct.pack(">hii", 0, 0, -1)}
        client.ask("SyncGroup", 3, {"groupId": "up", "generationId": 1, "memberId": joined["memberId"], "assignments": [assignment]})
        Member(cluster[1], "consumer", "up").heartbeat()

        member = Member(cluster[1], "consumer", "down")
        member.join()
        join_classic(client, "down")
        member.heartbeat(memberEpoch=-1)
        changed = (listed(client, "up")["groupType"] == "consumer", listed(client, "down")["groupType"] == "classic")
        expect_equal(changed, expected, f"whether groups were upgraded and downgraded under the policy {policy}")
        cluster.kill(1)
        cluster[1].wipe_data()


def streams_tasks_get_their_standby_replicas(cluster):
    client = start_groups(cluster, {"group.streams.num.standby.replicas": 1, "group.streams.assignment.interval.ms": 0})
    client.alter(GROUP, "careful", {"streams.num.standby.replicas": 2})
    for group, expected in {"streams": 1, "careful": 2}.items():
        for number in range(4):
            Member(cluster[1], "streams", group, number).join()
        members = client.ask("StreamsGroupDescribe", 0, {"groupIds": [group]})["groups"][0]["members"]
        expect_equal(sum(bool(member["targetAssignment"]["standbyTasks"]) for member in members), expected, f"the standbys of {group}")


def streams_members_are_told_their_settings_and_the_tags_that_they_lack(cluster):
    client = start_groups(cluster, {"group.streams.acceptable.recovery.lag": 123, "group.streams.task.offset.interval.ms": 23_456,
                                    "group.streams.rack.aware.assignment.tags": "zone,rack"})
    client.alter(GROUP, "global", {"streams.rack.aware.assignment.tags": "region,zone"})
    for group, missing in {"streams": "[rack]", "global": "[region]"}.items():
        response = Member(cluster[1], "streams", group).join(clientTags=[{"key": "zone", "value": "a"}])
        expect_equal((response["acceptableRecoveryLag"], response["taskOffsetIntervalMs"]), (123, 23_456), "the settings")
        told = [status["statusDetail"] for status in response["status"] if status["statusCode"] == MISSING_CLIENT_TAGS]
        expect(any(missing in detail for detail in told), f"the member of {group} is not told that it lacks {missing}: {told}")


def the_metadata_of_an_offset_is_limited(cluster):
    client = start_groups(cluster, {"offset.metadata.max.bytes": 17})
    expect_equal([client.commit_offset("group", "x" * size) for size in (17, 18)], [0, OFFSET_METADATA_TOO_LARGE], "the errors")


if __name__ == "__main__":
    run(
        groups_change_their_protocol_as_the_migration_policy_allows,
        only_the_listed_protocols_are_served,
        only_the_listed_assignors_are_used,
        members_are_told_the_heartbeat_interval,
        group_configs_are_accepted_only_within_the_bounds,
        full_groups_refuse_further_members,
        classic_members_choose_a_session_timeout_within_the_bounds,
        streams_tasks_get_their_standby_replicas,
        streams_members_are_told_their_settings_and_the_tags_that_they_lack,
        the_metadata_of_an_offset_is_limited,
        side_by_side=10,
    )
