//! Handles DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets. The group coordinator
//! validates each request, and the share coordinators store the offsets.
use std::collections::{BTreeMap, BTreeSet};

use broker_services::required_acl_permissions::{self, On};
use broker_services::share::persister::StateSummary;
use coordinator::group::{ShareGroupRequest, ShareGroupResponse, ShareInitialization, SharePartitions};
use data_plane::request_context::{Call, RequestResult};
use env::collections::Collect;
use protocol::alter_share_group_offsets_request::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestView};
use protocol::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponse, AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use protocol::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestView;
use protocol::delete_share_group_offsets_response::{
    DeleteShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponseTopic,
};
use protocol::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestView,
};
use protocol::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup,
    DescribeShareGroupOffsetsResponsePartition, DescribeShareGroupOffsetsResponseTopic,
};
use protocol::{ErrorCode, Uuid, View};
use record::{Offset, TopicId};

/// Returns the error message for an error code. As in Kafka, these APIs send a message with every error.
fn message(error: ErrorCode) -> Option<String> {
    Some(match error {
        ErrorCode::InvalidGroupId => "The group id is invalid.".to_owned(),
        ErrorCode::NonEmptyGroup => "The group is not empty.".to_owned(),
        _ => format!("The group could not be read or changed: {}.", error.name()),
    })
}

pub async fn describe(call: Call) -> RequestResult {
    let request = call.request::<DescribeShareGroupOffsetsRequestView<'_>>()?.to_message();
    let mut list = call.list(|groups| DescribeShareGroupOffsetsResponse { groups, ..Default::default() });
    for group in request.groups {
        let lack = match call.serves_share_groups() {
            true => call.check(On::Group(&group.group_id)).err(),
            false => Some(ErrorCode::UnsupportedVersion),
        };
        let described = match lack {
            None => describe_group(&call, group).await,
            Some(error) => failed_group(group.group_id, error, None),
        };
        list.push(described).await?;
    }
    call.reply_with_list(list)
}

fn failed_group(group_id: String, error: ErrorCode, text: Option<String>) -> DescribeShareGroupOffsetsResponseGroup {
    let (error_code, error_message) = (error.code(), text);
    DescribeShareGroupOffsetsResponseGroup { group_id, error_code, error_message, ..Default::default() }
}

/// The share coordinator's state summary for each partition, or `None` if there is none.
type Summaries = BTreeMap<(Uuid, i32), Option<StateSummary>>;

async fn describe_group(
    call: &Call,
    group: DescribeShareGroupOffsetsRequestGroup,
) -> DescribeShareGroupOffsetsResponseGroup {
    let image = call.broker.image();
    let group_id = group.group_id;
    let (mut asked, mut unknown) = (SharePartitions::new(), Vec::new());
    match group.topics {
        Some(topics) => {
            for topic in topics {
                let known = image.topics.by_name(&topic.topic_name);
                match (call.check(On::Topic(&topic.topic_name)), known) {
                    (Err(error), _) => unknown.push(without_offsets(topic.topic_name, &topic.partitions, Some(error))),
                    (Ok(()), Some(known)) => asked.entry(Uuid(known.id.0)).or_default().extend(topic.partitions),
                    (Ok(()), None) => unknown.push(without_offsets(topic.topic_name, &topic.partitions, None)),
                }
            }
        }
        None => {
            match call
                .send_to_share_group(&group_id, ShareGroupRequest::Partitions { group_id: group_id.clone() })
                .await
            {
                ShareGroupResponse::Partitions(partitions) => {
                    asked = partitions;
                    asked.retain(|topic_id, _| {
                        let topic = image.topics.by_id(TopicId(topic_id.0));
                        topic.is_none_or(|topic| call.may(On::Topic(&topic.name)))
                    });
                }
                ShareGroupResponse::Refused(error) => {
                    return failed_group(group_id, error, message(error));
                }
                other => panic!("the coordinator's response is for another request type: {other:?}"),
            }
        }
    }
    let summaries = summaries(call, &group_id, &asked).await;
    let name = |topic_id: Uuid| Some(image.topics.by_id(TopicId(topic_id.0))?.name.to_string());
    let counted = summaries.iter().filter(|(_, summary)| summary.is_some_and(|summary| lag(&summary, 0).is_some()));
    let ends = counted.filter_map(|((topic_id, index), _)| Some((name(*topic_id)?, *index)));
    let ends = call.broker.latest_offsets.find(ends.collect::<Vec<_>>()).await;
    let mut topics = Vec::with_capacity(asked.len() + unknown.len());
    for (topic_id, indexes) in asked {
        let Some(topic_name) = name(topic_id) else { continue }; // The topic was deleted meanwhile.
        let partitions = indexes.into_iter().map(|index| {
            let end = ends.get(&(topic_name.clone(), index)).copied();
            describe_partition(index, summaries[&(topic_id, index)], end)
        });
        let partitions = partitions.collect();
        topics.push(DescribeShareGroupOffsetsResponseTopic { topic_name, topic_id, partitions, ..Default::default() });
    }
    topics.extend(unknown);
    DescribeShareGroupOffsetsResponseGroup { group_id, topics, ..Default::default() }
}

async fn summaries(call: &Call, group_id: &str, asked: &SharePartitions) -> Summaries {
    let image = call.broker.image();
    let mut summaries = Summaries::new();
    let persister = &call.broker.share_persister;
    let partitions = asked.iter().flat_map(|(topic_id, indexes)| indexes.iter().map(|index| (*topic_id, *index)));
    let exists = |topic_id: Uuid, index| {
        image.topics.by_id(TopicId(topic_id.0)).is_some_and(|topic| topic.partitions.find(index).is_some())
    };
    let (there, gone): (Vec<_>, Vec<_>) = partitions.partition(|(topic_id, index)| exists(*topic_id, *index));
    summaries.extend(gone.into_iter().map(|partition| (partition, None)));
    let found = persister.each(group_id, there, |share| persister.read_summary(share));
    summaries.extend(found.await.into_iter().map(|(partition, summary)| (partition, summary.ok())));
    summaries
}

/// Returns the share partition's lag, or `None` if its start offset or delivery complete count is unknown.
fn lag(summary: &StateSummary, end: i64) -> Option<i64> {
    let start = summary.start_offset?.0;
    (summary.delivery_complete_count != -1).then(|| end - start - i64::from(summary.delivery_complete_count))
}

/// Describes one partition. As in OffsetFetch, an unknown offset is not an error.
fn describe_partition(
    partition_index: i32,
    summary: Option<StateSummary>,
    end: Option<Result<Offset, ErrorCode>>,
) -> DescribeShareGroupOffsetsResponsePartition {
    let summary = summary.unwrap_or_default();
    match end {
        Some(Err(error)) => DescribeShareGroupOffsetsResponsePartition {
            partition_index,
            error_code: error.code(),
            error_message: Some(format!("The end of the partition could not be found: {}.", error.name())),
            ..Default::default()
        },
        end => DescribeShareGroupOffsetsResponsePartition {
            partition_index,
            start_offset: summary.start_offset.unwrap_or(Offset::NONE).0,
            leader_epoch: summary.leader_epoch,
            lag: end.and_then(Result::ok).and_then(|end| lag(&summary, end.0)).unwrap_or(-1),
            ..Default::default()
        },
    }
}

/// Builds the response entry for a topic that does not exist or that the client may not describe.
fn without_offsets(
    topic_name: String,
    partitions: &[i32],
    lack: Option<ErrorCode>,
) -> DescribeShareGroupOffsetsResponseTopic {
    let partition = |partition_index: &i32| match lack {
        None => describe_partition(*partition_index, None, None),
        Some(error) => DescribeShareGroupOffsetsResponsePartition {
            partition_index: *partition_index,
            start_offset: Offset::NONE.0,
            lag: -1,
            error_code: error.code(),
            error_message: Some(required_acl_permissions::message(error).to_owned()),
            ..Default::default()
        },
    };
    let partitions = partitions.iter().map(partition).collect();
    DescribeShareGroupOffsetsResponseTopic { topic_name, partitions, ..Default::default() }
}

pub async fn alter(call: Call) -> RequestResult {
    let mut request = call.request::<AlterShareGroupOffsetsRequestView<'_>>()?.to_message();
    let group_id = request.group_id.clone();
    let lack = if call.serves_share_groups() { call.check(On::Group(&group_id)).err() } else { None };
    let refused = if lack.is_none() { refuse_topics(&call, &mut request) } else { Vec::new() };
    let answered = match lack {
        _ if !call.serves_share_groups() => Err(ErrorCode::UnsupportedVersion),
        Some(error) => Err(error),
        None if group_id.is_empty() => Err(ErrorCode::InvalidGroupId),
        None => match call.send_to_share_group(&group_id, ShareGroupRequest::AlterOffsets(request)).await {
            ShareGroupResponse::AlterOffsets(response, initialization) => Ok((response, initialization)),
            ShareGroupResponse::Refused(error) => Err(error),
            other => panic!("the coordinator's response is for another request type: {other:?}"),
        },
    };
    let response = match answered {
        Ok((response, initialization)) => {
            let mut response = initialize(&call, response, initialization).await;
            response.responses.splice(0..0, refused);
            response
        }
        Err(error) => AlterShareGroupOffsetsResponse {
            error_code: error.code(),
            error_message: match error {
                ErrorCode::GroupIdNotFound => Some(format!("Group {group_id} is not a share group.")),
                _ => message(error),
            },
            ..Default::default()
        },
    };
    call.reply(&response)
}

/// Removes the topics that the client may not read from the request, and returns their error entries.
fn refuse_topics(call: &Call, request: &mut AlterShareGroupOffsetsRequest) -> Vec<AlterShareGroupOffsetsResponseTopic> {
    let image = call.broker.image();
    let mut refused = Vec::new();
    request.topics.retain(|topic| {
        let Err(error) = call.check(On::Topic(&topic.topic_name)) else { return true };
        let known = image.topics.by_name(&topic.topic_name);
        let partitions = topic.partitions.iter().map(|partition| AlterShareGroupOffsetsResponsePartition {
            partition_index: partition.partition_index,
            error_code: error.code(),
            error_message: Some(required_acl_permissions::message(error).to_owned()),
            ..Default::default()
        });
        refused.push(AlterShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name.clone(),
            topic_id: known.map_or(Uuid::ZERO, |known| Uuid(known.id.0)),
            partitions: partitions.collect(),
            ..Default::default()
        });
        false
    });
    refused
}

/// Writes the new start offsets to the share coordinators, and then notifies the group coordinator.
async fn initialize(
    call: &Call,
    mut response: AlterShareGroupOffsetsResponse,
    initialization: ShareInitialization,
) -> AlterShareGroupOffsetsResponse {
    let failed = call.broker.share_persister.initialize_all(&initialization).await;
    if failed.is_empty() {
        call.broker.groups.share_initialized(&initialization);
        return response;
    }
    for topic in &mut response.responses {
        for partition in &mut topic.partitions {
            if let Some(error) = failed.get(&(topic.topic_id, partition.partition_index)) {
                (partition.error_code, partition.error_message) = (error.code(), message(*error));
            }
        }
    }
    response
}

pub async fn delete(call: Call) -> RequestResult {
    let mut request = call.request::<DeleteShareGroupOffsetsRequestView<'_>>()?.to_message();
    let group_id = request.group_id.clone();
    let lack = if call.serves_share_groups() { call.check(On::Group(&group_id)).err() } else { None };
    let mut hidden = Vec::new();
    request.topics.retain(|topic| {
        let lack = lack.is_none().then(|| call.check(On::Topic(&topic.topic_name)).err()).flatten();
        hidden.extend(lack.map(|error| DeleteShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name.clone(),
            error_code: error.code(),
            error_message: Some(required_acl_permissions::message(error).to_owned()),
            ..Default::default()
        }));
        lack.is_none()
    });
    let begun = match lack {
        _ if !call.serves_share_groups() => Err(ErrorCode::UnsupportedVersion),
        Some(error) => Err(error),
        None if group_id.is_empty() => Err(ErrorCode::InvalidGroupId),
        None => match call.send_to_share_group(&group_id, ShareGroupRequest::DeleteOffsets(request)).await {
            ShareGroupResponse::DeleteOffsets(partitions, refused) => Ok((partitions, refused)),
            ShareGroupResponse::Refused(error) => Err(error),
            other => panic!("the coordinator's response is for another request type: {other:?}"),
        },
    };
    let ended = match begun {
        Ok((partitions, refused)) => forget(&call, &group_id, partitions, refused).await,
        Err(error) => Err(error),
    };
    call.reply(&match ended {
        Ok(responses) => {
            hidden.extend(responses);
            DeleteShareGroupOffsetsResponse { responses: hidden, ..Default::default() }
        }
        Err(error) => DeleteShareGroupOffsetsResponse {
            error_code: error.code(),
            error_message: match error {
                ErrorCode::GroupIdNotFound => Some(format!("Group {group_id} not found.")),
                _ => message(error),
            },
            ..Default::default()
        },
    })
}

/// Deletes the share state at the share coordinators, and then removes the topics from the group's metadata.
async fn forget(
    call: &Call,
    group_id: &str,
    partitions: SharePartitions,
    refused: Vec<DeleteShareGroupOffsetsResponseTopic>,
) -> Result<Vec<DeleteShareGroupOffsetsResponseTopic>, ErrorCode> {
    let failed = call.broker.share_persister.delete_all(group_id, &partitions).await;
    let image = call.broker.image();
    let of_topic = |topic_id: &Uuid| {
        let of_topic = failed.range((*topic_id, i32::MIN)..=(*topic_id, i32::MAX)).next();
        let error = of_topic.map_or(ErrorCode::None, |(_, error)| *error);
        let known = image.topics.by_id(TopicId(topic_id.0));
        DeleteShareGroupOffsetsResponseTopic {
            topic_name: known.map(|topic| topic.name.to_string()).unwrap_or_default(),
            topic_id: *topic_id,
            error_code: error.code(),
            error_message: (error != ErrorCode::None).then(|| message(error)).flatten(),
            ..Default::default()
        }
    };
    let (mut responses, failed): (Vec<_>, Vec<_>) =
        partitions.keys().map(of_topic).partition(|topic| topic.error_code == 0);
    if !responses.is_empty() {
        let topics: BTreeSet<Uuid> = responses.iter().map(|topic| topic.topic_id).collect_set();
        let deleted = ShareGroupRequest::OffsetsDeleted { group_id: group_id.to_owned(), topics };
        if let ShareGroupResponse::Refused(error) = call.send_to_share_group(group_id, deleted).await {
            return Err(error);
        }
    }
    responses.extend(refused);
    responses.extend(failed);
    Ok(responses)
}
