//! Handles DescribeProducers, which lists a partition's active producers to find hanging transactions (KIP-664).
use broker_services::required_acl_permissions::{self, On};
use data_plane::request_context::{Call, RequestResult};
use metadata::check_topic_name;
use protocol::ErrorCode;
use protocol::describe_producers_request::DescribeProducersRequestView;
use protocol::describe_producers_response::{
    DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
};

pub async fn handle(call: Call) -> RequestResult {
    let request: DescribeProducersRequestView<'_> = call.request()?;
    let topics = request.topics.iter().map(|topic| {
        let refused = refused(&call, topic.name);
        let partitions = topic.partition_indexes.iter().map(|index| match &refused {
            Some((error, message)) => PartitionResponse {
                partition_index: index,
                error_code: error.code(),
                error_message: Some(message.clone()),
                ..Default::default()
            },
            None => describe(&call, topic.name, index),
        });
        TopicResponse { name: topic.name.to_owned(), partitions: partitions.collect(), ..Default::default() }
    });
    call.reply(&DescribeProducersResponse { topics: topics.collect(), ..Default::default() })
}

/// Returns the error for all partitions of a topic that is invalid, unauthorized or unknown.
fn refused(call: &Call, topic: &str) -> Option<(ErrorCode, String)> {
    if let Err(reason) = check_topic_name(topic) {
        return Some((ErrorCode::InvalidTopicException, reason));
    }
    if let Err(error) = call.check(On::Topic(topic)) {
        return Some((error, required_acl_permissions::message(error).to_owned()));
    }
    let is_known = call.broker.image().topics.by_name(topic).is_some();
    (!is_known)
        .then(|| (ErrorCode::UnknownTopicOrPartition, "This server does not host this topic-partition.".to_owned()))
}

fn describe(call: &Call, topic: &str, index: i32) -> PartitionResponse {
    let mut response = PartitionResponse { partition_index: index, ..Default::default() };
    // Followers have producer state too, so the tool may query any replica.
    match call.broker.partition(topic, index) {
        Err(error) => response.error_code = error.code(),
        Ok(partition) => {
            let producers = partition.log().active_producers().into_iter().map(|(id, producer)| ProducerState {
                producer_id: id.value(),
                producer_epoch: producer.epoch.value().into(),
                last_sequence: producer.last_sequence().value(),
                last_timestamp: producer.last_timestamp.0,
                coordinator_epoch: producer.coordinator_epoch,
                current_txn_start_offset: producer.txn_first_offset.map_or(-1, |offset| offset.0),
                ..Default::default()
            });
            response.active_producers = producers.collect();
        }
    }
    response
}
