//! Refuses partitions and replicas that a node's memory cannot hold. The limits are in the nodes' registrations, so a
//! new controller has them at once. Kafka has no such limits, and leaves them to a `CreateTopicPolicy`.

use std::collections::BTreeMap;

use metadata::partition_limits::{CLUSTER_PARTITIONS_MAX, REPLICAS_MAX};
use metadata::{Image, Replicas};
use protocol::ErrorCode;
use record::BrokerId;

use crate::api_error::ApiError;
use crate::controller_state::ControllerState;

/// An internal topic may have this many partitions whatever the limits, so that groups and transactions work in a full
/// cluster. The bound keeps a client from exhausting the memory under such a name.
const INTERNAL_PARTITIONS_MAX: usize = 200;

/// Checks the new partitions of a topic. `image` includes what the same request has created so far.
pub fn check_new_partitions(
    state: &ControllerState,
    image: &Image,
    topic: &str,
    assignments: &[Replicas],
) -> Result<(), ApiError> {
    let present = image.topics.by_name(topic).map_or(0, |topic| topic.partitions.len());
    if metadata::is_internal(topic) && present + assignments.len() <= INTERNAL_PARTITIONS_MAX {
        return Ok(());
    }
    check_new_replicas(image, topic, assignments.iter().flatten().copied())?;
    // A fenced broker counts too, since it loads the metadata when it returns.
    let nodes = image.brokers.iter().map(|broker| broker.id).chain(state.quorum.voters.iter().copied());
    let lowest = nodes.filter_map(|node| Some((image.cluster_partitions_max(node)?, node))).min();
    let (held, added) = (image.topics.partitions_count(), assignments.len());
    match lowest {
        Some((limit, node)) if held + added > limit => Err(violation(format!(
            "Topic '{topic}' needs {added} more partition(s), but the cluster has {held}, and node {node} can hold the \
             metadata of at most {limit} ({CLUSTER_PARTITIONS_MAX}). Use fewer partitions, delete topics, or restart \
             node {node} with more memory or a higher limit."
        ))),
        _ => Ok(()),
    }
}

/// Checks that each broker can take one more replica for each time that `brokers` names it.
pub fn check_new_replicas(image: &Image, topic: &str, brokers: impl Iterator<Item = BrokerId>) -> Result<(), ApiError> {
    let mut counts: BTreeMap<BrokerId, usize> = BTreeMap::new();
    brokers.for_each(|broker| *counts.entry(broker).or_default() += 1);
    for (broker, added) in counts {
        let held = image.topics.replica_count(broker);
        if let Some(limit) = image.replicas_max(broker).filter(|limit| held + added > *limit) {
            return Err(violation(format!(
                "Topic '{topic}' needs {added} more replica(s) on broker {broker}, which has {held} and can hold at \
                 most {limit} ({REPLICAS_MAX}). Use fewer partitions, delete topics, add brokers, or restart broker \
                 {broker} with more memory or a higher limit."
            )));
        }
    }
    Ok(())
}

fn violation(text: String) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, text)
}
