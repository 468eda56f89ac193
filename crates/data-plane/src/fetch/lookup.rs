//! Authorizes the partitions of a Fetch and finds their replicas. Consecutive partitions of a topic share one lookup
//! and one authorization.
use std::sync::Arc;

use broker_services::fetch_session::{PartitionKey, TopicKey};
use broker_services::required_acl_permissions::On;
use metadata::{Image, Topic};
use protocol::ErrorCode;
use record::TopicId;
use replication::Partition;

use crate::request_context::Call;

pub struct PartitionLookup<'a> {
    call: &'a Call,
    image: &'a Image,
    /// A follower is authorized once for the cluster, and a consumer for each topic.
    of_follower: Option<Result<(), ErrorCode>>,
    last: Option<FoundTopic<'a>>,
}

struct FoundTopic<'a> {
    key: TopicKey,
    topic: &'a Topic,
    allowed: Result<(), ErrorCode>,
}

impl<'a> PartitionLookup<'a> {
    pub fn new(call: &'a Call, image: &'a Image, of_follower: Option<Result<(), ErrorCode>>) -> Self {
        Self { call, image, of_follower, last: None }
    }

    /// `was_called` is the name that a fetch session has cached for the topic id. Authorization comes first, so that
    /// errors do not reveal whether a topic exists. Topic ids are unguessable.
    pub fn find(&mut self, key: &PartitionKey, was_called: &mut Option<Arc<str>>) -> Result<Arc<Partition>, ErrorCode> {
        if self.last.as_ref().is_none_or(|last| last.key != key.topic) {
            let found = match &key.topic {
                TopicKey::Id(id) => self.image.topics.by_id(TopicId(id.0)),
                TopicKey::Name(name) => self.image.topics.by_name(name),
            };
            self.last =
                found.map(|topic| FoundTopic { key: key.topic.clone(), topic, allowed: self.check(&topic.name) });
        }
        let Some(FoundTopic { topic, allowed, .. }) = self.last else {
            return Err(self.of_missing(key, was_called.as_deref()));
        };
        was_called.get_or_insert_with(|| topic.name.clone());
        allowed.and_then(|()| self.call.broker.partition_of(topic, key.partition))
    }

    fn check(&self, topic: &str) -> Result<(), ErrorCode> {
        self.of_follower.unwrap_or_else(|| self.call.check(On::Topic(topic)))
    }

    /// Returns the error for a topic that does not exist. As in Kafka, a session looks the topic up by its cached name,
    /// so a recreated topic yields INCONSISTENT_TOPIC_ID.
    fn of_missing(&self, key: &PartitionKey, was_called: Option<&str>) -> ErrorCode {
        let name = match (&key.topic, was_called) {
            (TopicKey::Name(name), _) => &**name,
            (TopicKey::Id(_), Some(name)) => name,
            (TopicKey::Id(_), None) => {
                return self.of_follower.and_then(Result::err).unwrap_or(ErrorCode::UnknownTopicId);
            }
        };
        self.check(name).err().unwrap_or_else(|| match self.image.topics.by_name(name) {
            Some(topic) if topic.partitions.find(key.partition).is_some() => ErrorCode::InconsistentTopicId,
            _ => ErrorCode::UnknownTopicOrPartition,
        })
    }
}
