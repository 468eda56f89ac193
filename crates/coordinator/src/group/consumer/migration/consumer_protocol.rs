//! Decodes subscriptions and encodes assignments for classic members, like Kafka's `ConsumerProtocol`.

use std::collections::BTreeSet;

use bytes::Bytes;
use metadata::Image;
use protocol::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, ConsumerProtocolAssignmentView, TopicPartition,
};
use protocol::consumer_protocol_subscription::ConsumerProtocolSubscriptionView;
use protocol::{Message, Uuid, decode_with_version, encode_with_version};
use record::TopicId;

use crate::group::consumer::member::{Partitions, by_topic};

pub(super) struct Subscription {
    pub topics: Vec<String>,
    /// The member's owned partitions of existing topics. Old clients revoke everything first, and report none.
    pub owned: Partitions,
    pub rack_id: Option<String>,
}

impl Subscription {
    pub fn read(metadata: &[u8], image: &Image) -> Option<Subscription> {
        let (_, read) = decode_with_version::<ConsumerProtocolSubscriptionView<'_>>(metadata).ok()?;
        let owned = read.owned_partitions.iter().map(|topic| (topic.topic, topic.partitions.iter().collect()));
        Some(Subscription {
            topics: read.topics.iter().map(str::to_owned).collect(),
            owned: by_id(owned, image),
            rack_id: read.rack_id.filter(|rack_id| !rack_id.is_empty()).map(str::to_owned),
        })
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum UnreadableAssignment {
    /// A client-side assignor has added user data, which the coordinator could not preserve.
    HasUserData,
    Malformed,
}

/// Decodes an assignment, which is empty for a member that has never synced.
pub(super) fn read_assignment(assignment: &[u8], image: &Image) -> Result<Partitions, UnreadableAssignment> {
    if assignment.is_empty() {
        return Ok(Partitions::new());
    }
    let read = decode_with_version::<ConsumerProtocolAssignmentView<'_>>(assignment);
    let (_, read) = read.map_err(|_| UnreadableAssignment::Malformed)?;
    if read.user_data.is_some_and(|user_data| !user_data.is_empty()) {
        return Err(UnreadableAssignment::HasUserData);
    }
    let assigned = read.assigned_partitions.iter().map(|topic| (topic.topic, topic.partitions.iter().collect()));
    Ok(by_id(assigned, image))
}

/// Encodes an assignment in the version of the member's subscription.
pub(super) fn write_assignment<'p>(
    partitions: impl IntoIterator<Item = &'p (Uuid, i32)>,
    subscription: &[u8],
    image: &Image,
) -> Bytes {
    let topics = by_topic(partitions).into_iter().filter_map(|(topic_id, partitions)| {
        let topic = image.topics.by_id(TopicId(topic_id.0))?.name.to_string();
        Some(TopicPartition { topic, partitions, ..Default::default() })
    });
    let assignment = ConsumerProtocolAssignment { assigned_partitions: topics.collect(), ..Default::default() };
    let version = subscription.first_chunk().map_or(0, |version| i16::from_be_bytes(*version));
    let versions = ConsumerProtocolAssignment::VERSIONS;
    let version = version.clamp(*versions.start(), *versions.end());
    encode_with_version(&assignment, version).expect("existing topics can be encoded").into()
}

fn by_id<'t>(topics: impl Iterator<Item = (&'t str, BTreeSet<i32>)>, image: &Image) -> Partitions {
    let known = topics.filter_map(|(name, partitions)| Some((Uuid(image.topics.by_name(name)?.id.0), partitions)));
    known.flat_map(|(topic_id, partitions)| partitions.into_iter().map(move |index| (topic_id, index))).collect()
}
