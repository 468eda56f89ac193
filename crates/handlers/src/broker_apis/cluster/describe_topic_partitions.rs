//! Handles the paginated DescribeTopicPartitions (KIP-966), like Kafka's `DescribeTopicPartitionsRequestHandler`.
use std::collections::BTreeSet;

use broker_services::authorizer::OPERATIONS_OMITTED;
use broker_services::required_acl_permissions::On;
use data_plane::request_context::{Call, RequestResult};
use env::collections::Collect;
use metadata::{Image, Partition, Topic};
use protocol::describe_topic_partitions_request::DescribeTopicPartitionsRequestView;
use protocol::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponse, DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
};
use protocol::{ErrorCode, Uuid};
use record::BrokerId;

pub async fn handle(call: Call) -> RequestResult {
    let request: DescribeTopicPartitionsRequestView<'_> = call.request()?;
    let cursor = request.cursor.map(|cursor| (cursor.topic_name, cursor.partition_index));
    let image = call.broker.image();
    let asked: BTreeSet<&str> = request.topics.iter().map(|topic| topic.name).collect_set();
    let is_stray = |(topic, partition): (&str, i32)| partition < 0 || !asked.is_empty() && !asked.contains(topic);
    if cursor.is_some_and(is_stray) {
        // The response has one entry for each topic entry in the request, including duplicates.
        let topics = request.topics.iter().map(|topic| refused(topic.name, ErrorCode::InvalidRequest)).collect();
        return call.reply(&DescribeTopicPartitionsResponse { topics, ..Default::default() });
    }
    let from = cursor.map_or("", |(topic, _)| topic);
    let mut refused_topics = Vec::new();
    let names: Vec<&str> = match asked.is_empty() {
        true => {
            let names = image.topics.iter_from(from).map(|topic| &*topic.name);
            names.filter(|name| call.may(On::Topic(name))).collect()
        }
        false => {
            let mut names: Vec<&str> = asked.into_iter().filter(|name| *name >= from).collect();
            names.retain(|name| {
                let lack = call.check(On::Topic(name)).err();
                refused_topics.extend(lack.map(|error| refused(name, error)));
                lack.is_none()
            });
            names
        }
    };
    let limit = (request.response_partition_limit.max(1) as usize).min(call.broker.settings.request_partitions_max);
    let mut response = page(&call, &image, &names, cursor, limit);
    response.topics.extend(refused_topics);
    call.reply(&response)
}

fn page(
    call: &Call,
    image: &Image,
    names: &[&str],
    cursor: Option<(&str, i32)>,
    limit: usize,
) -> DescribeTopicPartitionsResponse {
    let mut response = DescribeTopicPartitionsResponse::default();
    let mut left = limit;
    for name in names {
        let first = cursor.filter(|(topic, _)| topic == name).map_or(0, |(_, partition)| partition);
        if left == 0 {
            response.next_cursor = Some(next(name, first));
            return response;
        }
        let Some(topic) = image.topics.by_name(name) else {
            response.topics.push(missing(call, name));
            continue;
        };
        let described = describe(call, image, topic, first, left);
        // The sum overflows as in Kafka: a cursor far beyond the last partition yields a negative next cursor.
        let end = first.wrapping_add(left as i32).min(topic.partitions.len() as i32);
        left -= described.partitions.len();
        response.topics.push(described);
        if end < topic.partitions.len() as i32 {
            response.next_cursor = Some(next(name, end));
            return response;
        }
    }
    response
}

fn next(topic: &str, partition: i32) -> Cursor {
    Cursor { topic_name: topic.to_owned(), partition_index: partition, ..Default::default() }
}

fn missing(call: &Call, name: &str) -> DescribeTopicPartitionsResponseTopic {
    let error = match metadata::check_topic_name(name) {
        Ok(()) => ErrorCode::UnknownTopicOrPartition,
        Err(_) => ErrorCode::InvalidTopicException,
    };
    DescribeTopicPartitionsResponseTopic {
        is_internal: metadata::is_internal(name),
        topic_authorized_operations: call.operations(On::Topic(name)),
        ..refused(name, error)
    }
}

fn refused(name: &str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        error_code: error.code(),
        name: Some(name.to_owned()),
        topic_authorized_operations: OPERATIONS_OMITTED,
        ..Default::default()
    }
}

fn describe(
    call: &Call,
    image: &Image,
    topic: &Topic,
    first: i32,
    limit: usize,
) -> DescribeTopicPartitionsResponseTopic {
    let partitions = topic.partitions.iter().skip(first as usize).take(limit);
    let partitions = partitions.map(|(index, partition)| describe_partition(image, index, partition));
    DescribeTopicPartitionsResponseTopic {
        name: Some(topic.name.to_string()),
        topic_id: Uuid(topic.id.0),
        is_internal: topic.is_internal(),
        partitions: partitions.collect(),
        topic_authorized_operations: call.operations(On::Topic(&topic.name)),
        ..Default::default()
    }
}

fn describe_partition(image: &Image, index: i32, partition: &Partition) -> DescribeTopicPartitionsResponsePartition {
    let ids = |nodes: &[BrokerId]| nodes.iter().map(|node| node.0).collect::<Vec<i32>>();
    let is_offline = |node: &&BrokerId| image.is_offline(partition, **node);
    let leader = partition.leader.filter(|leader| !is_offline(&leader));
    DescribeTopicPartitionsResponsePartition {
        partition_index: index,
        leader_id: leader.map_or(-1, |leader| leader.0),
        leader_epoch: partition.leader_epoch.0,
        replica_nodes: ids(&partition.replicas),
        isr_nodes: ids(&partition.isr),
        eligible_leader_replicas: Some(ids(&partition.elr)),
        last_known_elr: Some(ids(&partition.last_known_elr)),
        offline_replicas: partition.replicas.iter().filter(is_offline).map(|node| node.0).collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_elr_is_described_beside_the_isr() {
        let [one, two, three] = [1, 2, 3].map(BrokerId);
        let partition = Partition {
            replicas: [one, two, three].into_iter().collect(),
            isr: [one].into_iter().collect(),
            elr: [two].into_iter().collect(),
            last_known_elr: [three].into_iter().collect(),
            leader: Some(one),
            ..Default::default()
        };
        let described = describe_partition(&Image::default(), 5, &partition);
        assert_eq!(described.isr_nodes, [1]);
        assert_eq!((described.eligible_leader_replicas, described.last_known_elr), (Some(vec![2]), Some(vec![3])));
        assert_eq!(described.offline_replicas, [1, 2, 3], "no broker is registered");
        assert_eq!(described.leader_id, -1, "its leader is offline");
    }
}
