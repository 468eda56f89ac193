//! Test helpers for streams groups: sample topologies, and the transcript syntax of requests, responses and records.

use std::collections::BTreeMap;

use coordinator::group::{StreamsChange, StreamsHeartbeat};
use protocol::streams_group_describe_response::{Assignment, DescribedGroup};
use protocol::streams_group_heartbeat_request::{
    CopartitionGroup, Endpoint, KeyValue, StreamsGroupHeartbeatRequest, Subtopology, TaskIds, TaskOffset, TopicInfo,
    Topology,
};

use super::formatting::error;

/// Builds a sample topology. `plain` reads topic `t`, `store` adds a state store, `count` adds a repartition topic, and
/// `join` co-partitions two topics.
pub fn topology(name: &str, epoch: i32) -> Topology {
    let reads = |id: &str, topics: &[&str]| Subtopology {
        subtopology_id: id.to_owned(),
        source_topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
        ..Default::default()
    };
    let internal = |name: &str| TopicInfo { name: name.to_owned(), ..Default::default() };
    let subtopologies = match name {
        "plain" => vec![reads("0", &["t"])],
        "store" => vec![Subtopology { state_changelog_topics: vec![internal("s")], ..reads("0", &["t"]) }],
        "count" => vec![
            Subtopology { repartition_sink_topics: vec!["r".to_owned()], ..reads("0", &["t"]) },
            Subtopology {
                repartition_source_topics: vec![internal("r")],
                state_changelog_topics: vec![internal("s")],
                ..reads("1", &[])
            },
        ],
        "join" => {
            let copartitioned = CopartitionGroup { source_topics: vec![0, 1], ..Default::default() };
            vec![Subtopology { copartition_groups: vec![copartitioned], ..reads("0", &["t", "u"]) }]
        }
        other => panic!("no such application: {other}"),
    };
    Topology { epoch, subtopologies, ..Default::default() }
}

/// Builds a heartbeat from transcript fields. `owns=0-0,0-1` lists active tasks and `keeps=` standby tasks; without
/// both, the task lists are null.
pub fn request(fields: &BTreeMap<&str, &str>, words: &[&str]) -> StreamsGroupHeartbeatRequest {
    let text = |name: &str| fields.get(name).map(|text| (*text).to_owned());
    let number = |name: &str, default: i32| fields.get(name).map_or(default, |text| text.parse().expect("a number"));
    let member_epoch = number("epoch", 0);
    let joins = member_epoch == 0;
    let says = joins || fields.contains_key("owns") || fields.contains_key("keeps");
    let tasks = |name: &str| says.then(|| task_ids(fields.get(name).copied().unwrap_or_default()));
    let member_id = text("id").unwrap_or_default();
    let process_id = text("process").unwrap_or_else(|| format!("process of {member_id}"));
    let pairs = |name: &str| {
        let pairs = fields.get(name)?.split(',').map(|pair| pair.split_once(':').expect("key:value"));
        Some(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect::<Vec<_>>())
    };
    let tag = |(key, value)| KeyValue { key, value, ..Default::default() };
    let endpoint = pairs("endpoint").map(|mut pairs| pairs.remove(0));
    let offset = |(task, offset): (String, String)| {
        let (id, partition) = task.split_once('-').expect("subtopology-partition");
        TaskOffset {
            subtopology_id: id.to_owned(),
            partition: partition.parse().expect("a partition"),
            offset: offset.parse().expect("an offset"),
            ..Default::default()
        }
    };
    StreamsGroupHeartbeatRequest {
        group_id: text("group").unwrap_or_else(|| "g".to_owned()),
        member_epoch,
        endpoint_information_epoch: number("endpoints", 0),
        instance_id: text("instance"),
        rack_id: text("rack"),
        rebalance_timeout_ms: number("rebalance", if joins { 60_000 } else { -1 }),
        topology: joins.then(|| topology(fields.get("app").copied().unwrap_or("plain"), number("topology", 0))),
        active_tasks: tasks("owns"),
        standby_tasks: tasks("keeps"),
        warmup_tasks: tasks("warms"),
        process_id: joins.then_some(process_id),
        user_endpoint: endpoint.map(|(host, port)| Endpoint {
            host,
            port: port.parse().expect("a port"),
            ..Default::default()
        }),
        client_tags: pairs("tags").map(|pairs| pairs.into_iter().map(tag).collect()),
        task_offsets: pairs("offsets").map(|pairs| pairs.into_iter().map(offset).collect()),
        task_end_offsets: None,
        shutdown_application: words.contains(&"shutdown"),
        member_id,
        ..Default::default()
    }
}

fn task_ids(words: &str) -> Vec<TaskIds> {
    let tasks = words.split(',').filter(|word| !word.is_empty()).map(|word| {
        let (id, partition) = word.split_once('-').expect("subtopology-partition");
        let partitions = vec![partition.parse().expect("a partition")];
        TaskIds { subtopology_id: id.to_owned(), partitions, ..Default::default() }
    });
    tasks.collect()
}

/// Formats tasks as `0-0,1 1-0`.
fn tasks<'t>(lists: impl IntoIterator<Item = (&'t String, &'t Vec<i32>)>) -> String {
    let lists = lists.into_iter().map(|(id, partitions)| {
        let partitions: Vec<String> = partitions.iter().map(i32::to_string).collect();
        format!("{id}-{}", partitions.join(","))
    });
    lists.collect::<Vec<_>>().join(" ")
}

/// Formats the tasks of each role, omitting empty roles.
fn of_roles(active: String, standby: String, warmup: String) -> String {
    let replicas = [("standby", standby), ("warmup", warmup)].into_iter().filter(|(_, tasks)| !tasks.is_empty());
    let replicas = replicas.map(|(role, tasks)| format!(" {role} {tasks}"));
    format!("[{active}{}]", replicas.collect::<String>())
}

pub fn heartbeat(heartbeat: &StreamsHeartbeat) -> String {
    let response = &heartbeat.response;
    let code = error(response.error_code);
    if response.error_code != 0 {
        return format!("StreamsGroupHeartbeat {code} {:?}", response.error_message.as_deref().unwrap_or_default());
    }
    let of = |lists: &Option<Vec<protocol::streams_group_heartbeat_response::TaskIds>>| {
        lists.as_ref().map(|lists| tasks(lists.iter().map(|ids| (&ids.subtopology_id, &ids.partitions))))
    };
    let [active, standby, warmup] = [&response.active_tasks, &response.standby_tasks, &response.warmup_tasks].map(of);
    let assigned = active.zip(standby).zip(warmup);
    let assigned = assigned.map(|((active, standby), warmup)| format!(" tasks={}", of_roles(active, standby, warmup)));
    let statuses = response.status.iter().flatten().map(|status| format!(" {}", status.status_code));
    let missing = heartbeat.missing_topics.iter().map(|topic| format!(" {}={}", topic.name, topic.num_partitions));
    let endpoints = response.partitions_by_user_endpoint.iter().flatten().map(|endpoint| {
        let of = |topics: &[protocol::streams_group_heartbeat_response::TopicPartition]| {
            tasks(topics.iter().map(|topic| (&topic.topic, &topic.partitions)))
        };
        let (active, standby) = (of(&endpoint.active_partitions), of(&endpoint.standby_partitions));
        format!(
            " {}:{}{}",
            endpoint.user_endpoint.host,
            endpoint.user_endpoint.port,
            of_roles(active, standby, String::new())
        )
    });
    let listed = |name: &str, list: String| if list.is_empty() { list } else { format!(" {name}:{list}") };
    format!(
        "StreamsGroupHeartbeat {code} {} epoch={}{}{}{}{}",
        response.member_id,
        response.member_epoch,
        assigned.unwrap_or_default(),
        listed("status", statuses.collect()),
        listed("make", missing.collect()),
        listed("endpoints", endpoints.collect()),
    )
}

pub fn described(groups: &[DescribedGroup]) -> String {
    let groups = groups.iter().map(|group| {
        let of = |assignment: &Assignment| {
            let lists = [&assignment.active_tasks, &assignment.standby_tasks, &assignment.warmup_tasks];
            let [active, standby, warmup] =
                lists.map(|lists| tasks(lists.iter().map(|ids| (&ids.subtopology_id, &ids.partitions))));
            of_roles(active, standby, warmup)
        };
        let members = group.members.iter().map(|member| {
            let (has, shall) = (of(&member.assignment), of(&member.target_assignment));
            format!("{} epoch={} has={has} shall={shall}", member.member_id, member.member_epoch)
        });
        let subtopologies = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
        let subtopologies = subtopologies.map(|one| {
            let internal = one.repartition_source_topics.iter().chain(&one.state_changelog_topics);
            let internal = internal.map(|topic| format!(" {}={}", topic.name, topic.partitions));
            format!("{}: {}{}", one.subtopology_id, one.source_topics.join(","), internal.collect::<String>())
        });
        format!(
            "{} {} {} epoch={} assignment_epoch={} topology=[{}] members=[{}]",
            group.group_id,
            error(group.error_code),
            group.group_state,
            group.group_epoch,
            group.assignment_epoch,
            subtopologies.collect::<Vec<_>>().join("; "),
            members.collect::<Vec<_>>().join(", ")
        )
    });
    format!("StreamsGroupDescribe {}", groups.collect::<Vec<_>>().join("; "))
}

pub fn change(group_id: &str, change: &StreamsChange) -> String {
    let what = match change {
        StreamsChange::Group(Some(value)) => {
            format!("epoch={} validated_topology={}", value.epoch, value.validated_topology_epoch)
        }
        StreamsChange::Group(None) => "deleted".to_owned(),
        StreamsChange::Member { member_id, value: Some(value) } => {
            let instance = value.instance_id.as_deref().map(|id| format!("({id})")).unwrap_or_default();
            format!("member {member_id}{instance} of {:?} topology={}", value.process_id, value.topology_epoch)
        }
        StreamsChange::Member { member_id, value: None } => format!("member {member_id} deleted"),
        StreamsChange::Progress { member_id, value: Some(value) } => {
            let of = |lists: &[protocol::streams_group_current_member_assignment_value::TaskIds]| {
                tasks(lists.iter().map(|ids| (&ids.subtopology_id, &ids.partitions)))
            };
            let has = of_roles(of(&value.active_tasks), of(&value.standby_tasks), of(&value.warmup_tasks));
            let revoking = of_roles(
                of(&value.active_tasks_pending_revocation),
                of(&value.standby_tasks_pending_revocation),
                of(&value.warmup_tasks_pending_revocation),
            );
            format!(
                "member {member_id} at epoch={} previous={} state={} has={has} revoking={revoking}",
                value.member_epoch, value.previous_member_epoch, value.state
            )
        }
        StreamsChange::Progress { member_id, value: None } => format!("member {member_id} is nowhere"),
        StreamsChange::Target { member_id, value: Some(value) } => {
            let of = |lists: &[protocol::streams_group_target_assignment_member_value::TaskIds]| {
                tasks(lists.iter().map(|ids| (&ids.subtopology_id, &ids.partitions)))
            };
            let target = of_roles(of(&value.active_tasks), of(&value.standby_tasks), of(&value.warmup_tasks));
            format!("target of {member_id} {target}")
        }
        StreamsChange::Target { member_id, value: None } => format!("target of {member_id} deleted"),
        StreamsChange::TargetEpoch(Some(value)) => {
            format!("assignment_epoch={} at={}", value.assignment_epoch, value.assignment_timestamp)
        }
        StreamsChange::TargetEpoch(None) => "assignment deleted".to_owned(),
        StreamsChange::Topology(Some(value)) => {
            format!("topology epoch={} subtopologies={}", value.epoch, value.subtopologies.len())
        }
        StreamsChange::Topology(None) => "topology deleted".to_owned(),
    };
    format!("log: streams group {group_id} {what}")
}
