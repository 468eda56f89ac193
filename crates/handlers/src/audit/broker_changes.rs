//! Describes, for the audit log, the administrative changes that a broker makes without the controller. The normal
//! traffic of producers and group members is not audited.
use broker_services::Broker;
use data_plane::resource_descriptions::Subjects;
use metadata::Resource;
use protocol::alter_replica_log_dirs_request::AlterReplicaLogDirsRequestView;
use protocol::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestView;
use protocol::delete_groups_request::DeleteGroupsRequestView;
use protocol::delete_records_request::DeleteRecordsRequestView;
use protocol::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestView;
use protocol::incremental_alter_configs_request::IncrementalAlterConfigsRequestView;
use protocol::leave_group_request::{LeaveGroupRequestView, MemberIdentityView};
use protocol::offset_commit_request::OffsetCommitRequestView;
use protocol::offset_delete_request::OffsetDeleteRequestView;
use protocol::write_txn_markers_request::WriteTxnMarkersRequestView;
use protocol::{ApiKey, RequestFrame, View};
use record::TopicId;

/// Returns what the request changes, or `None` if it is not an audited request.
pub(crate) fn changes_at_broker(broker: &Broker, frame: &RequestFrame<'_>) -> Option<Subjects> {
    let (version, body) = (frame.api_version, frame.body);
    let subjects = match frame.api_key {
        ApiKey::AlterReplicaLogDirs => Subjects::of(frame, |request: AlterReplicaLogDirsRequestView<'_>| {
            let topics = request.dirs.iter().flat_map(|dir| dir.topics.iter().map(move |topic| (dir.path, topic)));
            let moves = topics.flat_map(|(path, topic)| {
                topic.partitions.iter().map(move |index| format!("partition {}-{index} to {path}", topic.name))
            });
            moves.collect()
        }),
        ApiKey::AlterShareGroupOffsets => Subjects::of(frame, |request: AlterShareGroupOffsetsRequestView<'_>| {
            let offsets = request.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(move |one| (topic.topic_name, one.partition_index, one.start_offset))
            });
            offsets.map(|(topic, index, offset)| new_offset(request.group_id, topic, index, offset)).collect()
        }),
        ApiKey::DeleteGroups => Subjects::of(frame, |request: DeleteGroupsRequestView<'_>| {
            request.groups_names.iter().map(|group| format!("group {group}")).collect()
        }),
        ApiKey::DeleteRecords => Subjects::of(frame, |request: DeleteRecordsRequestView<'_>| {
            let partitions = request.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(move |one| (topic.name, one.partition_index, one.offset))
            });
            partitions
                .map(|(topic, index, offset)| format!("partition {topic}-{index} before offset {offset}"))
                .collect()
        }),
        ApiKey::DeleteShareGroupOffsets => Subjects::of(frame, |request: DeleteShareGroupOffsetsRequestView<'_>| {
            request.topics.iter().map(|one| format!("group {} topic {}", request.group_id, one.topic_name)).collect()
        }),
        ApiKey::IncrementalAlterConfigs => log_levels(View::decode(version, body).ok()?),
        ApiKey::LeaveGroup => removed_members(View::decode(version, body).ok()?),
        ApiKey::OffsetCommit => altered_offsets(broker, View::decode(version, body).ok()?)?,
        ApiKey::OffsetDelete => Subjects::of(frame, |request: OffsetDeleteRequestView<'_>| {
            let partitions = request
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(move |one| (topic.name, one.partition_index)));
            partitions.map(|(topic, index)| format!("group {} partition {topic}-{index}", request.group_id)).collect()
        }),
        // Transaction coordinators, Kafka's too, use such a client id. Their routine markers are not audited.
        ApiKey::WriteTxnMarkers if !frame.client_id.is_some_and(|id| id.starts_with("broker-")) => {
            ended_transactions(View::decode(version, body).ok()?)
        }
        _ => return None,
    };
    Some(subjects).filter(|subjects| !subjects.0.is_empty())
}

fn new_offset(group: &str, topic: &str, index: i32, offset: i64) -> String {
    format!("group {group} partition {topic}-{index} to offset {offset}")
}

/// Returns the offsets that an admin client commits. Such a commit has no generation id or member epoch.
fn altered_offsets(broker: &Broker, request: OffsetCommitRequestView<'_>) -> Option<Subjects> {
    if request.generation_id_or_member_epoch >= 0 {
        return None;
    }
    let (image, group) = (broker.image(), request.group_id);
    let offsets = request.topics.iter().flat_map(|topic| {
        let name = match image.topics.by_id(TopicId(topic.topic_id.0)) {
            Some(known) => known.name.to_string(),
            None if topic.name.is_empty() => topic.topic_id.to_string(),
            None => topic.name.to_owned(),
        };
        topic.partitions.iter().map(move |one| new_offset(group, &name, one.partition_index, one.committed_offset))
    });
    Some(offsets.collect())
}

/// Returns the loggers whose level is changed. All other config changes are audited on the controller.
fn log_levels(request: IncrementalAlterConfigsRequestView<'_>) -> Subjects {
    let loggers = request.resources.iter().filter(|one| one.resource_type == Resource::BROKER_LOGGER_TYPE);
    loggers.flat_map(|one| one.configs).map(|config| format!("logger {}", config.name)).collect()
}

/// Returns the members that an admin client removes. It sends no member id, or else its default leave reason.
fn removed_members(request: LeaveGroupRequestView<'_>) -> Subjects {
    let is_removed = |member: &MemberIdentityView<'_>| {
        member.member_id.is_empty() || member.reason == Some("member was removed by an admin")
    };
    let names = request.members.iter().filter(is_removed).map(|one| one.group_instance_id.unwrap_or(one.member_id));
    names.map(|member| format!("group {} member {member}", request.group_id)).collect()
}

fn ended_transactions(request: WriteTxnMarkersRequestView<'_>) -> Subjects {
    let ended = request.markers.iter().flat_map(|marker| {
        let (outcome, producer) = (if marker.transaction_result { "commit" } else { "abort" }, marker.producer_id);
        marker.topics.iter().flat_map(move |topic| {
            let partitions = topic.partition_indexes.iter();
            partitions.map(move |index| format!("{outcome} of producer {producer} on partition {}-{index}", topic.name))
        })
    });
    ended.collect()
}
