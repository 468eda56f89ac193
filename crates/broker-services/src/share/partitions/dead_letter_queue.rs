//! Writes the records that a share group gives up on to its dead letter queue topic (KIP-1191), like Kafka's
//! `ShareGroupDLQStateManager`. If that write fails, the record is archived all the same.
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use controller::ControllerHandle;
use coordinator::share_partition::{DeadLetterCause, DeadLetters};
use env::{Backoff, Env};
use metadata::{Image, Resource, Topic};
use protocol::create_topics_request::CreateTopicsRequest;
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::{ErrorCode, Records, Uuid};
use record::{BatchBuilder, BrokerId, Compression, Offset, Timestamp};

use super::dead_letter_payloads::OriginalRecords;
use super::share_partition::LeaderSharePartition;
use crate::auto_topic_creation::creatable_topic;
use crate::channels::broker_channel::{BrokerChannel, Purpose};
use crate::channels::controller_channel::ControllerChannel;
use crate::request_sender::Requester;

pub struct DeadLetterQueue {
    pub env: Env,
    pub node_id: BrokerId,
    pub controller: ControllerHandle,
    pub broker_channel: Arc<BrokerChannel>,
    pub controller_channel: Arc<ControllerChannel>,
    pub settings: DeadLetterSettings,
}

/// The static broker configs for dead letter queues. Dynamic broker configs override them.
#[derive(Clone, Debug)]
pub struct DeadLetterSettings {
    /// `errors.deadletterqueue.auto.create.topics.enable`
    pub creates_topics: bool,
    /// `errors.deadletterqueue.topic.name.prefix`
    pub prefix: String,
}

#[derive(Debug)]
enum DeadLetterError {
    /// The group's dead letter topic does not exist, or is not enabled as a dead letter queue.
    NoTopic(&'static str),
    /// A broker has returned an error that is not retriable.
    Refused(ErrorCode),
    Retriable,
    TooLarge,
}

const TRIES_MAX: u32 = 5;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
const TIMEOUT_MS: i32 = 30_000;
/// The maximum number of records in a batch. It is halved while the topic rejects the batch as too large.
const RECORDS_MAX: i64 = 500;
/// The Produce versions that identify topics by id.
const PRODUCE: std::ops::RangeInclusive<i16> = 13..=13;
const CREATE_TOPICS: i16 = 5;

/// Returns the name of the dead letter queue topic that is configured for a group.
pub fn topic_of<'i>(image: &'i Image, group_id: &str) -> Option<&'i str> {
    let named = image.configs.value(&Resource::Group(group_id.into()), "errors.deadletterqueue.topic.name");
    named.map(str::trim).filter(|name| !name.is_empty())
}

impl DeadLetterQueue {
    /// Writes the dead letter records, and returns when they are written or the retries are exhausted.
    pub async fn write_dead_letters(&self, led: &LeaderSharePartition, letters: &DeadLetters) {
        let (mut next, mut records_max, mut tries) = (letters.offsets.start, RECORDS_MAX, 0);
        while next < letters.offsets.end {
            let end = Offset((next.0 + records_max).min(letters.offsets.end.0));
            let error = match self.write(led, letters, next..end).await {
                Ok(()) => {
                    (next, tries) = (end, 0);
                    continue;
                }
                Err(DeadLetterError::TooLarge) if end.0 - next.0 > 1 => {
                    records_max = (end.0 - next.0) / 2;
                    continue;
                }
                Err(error) => error,
            };
            tries += 1;
            if !matches!(error, DeadLetterError::Retriable) || tries >= TRIES_MAX {
                let (group, partition) = (&led.key.group_id, led.partition.name());
                let offsets = format!("{next}-{}", letters.offsets.end.0 - 1);
                tracing::error!(%group, %partition, offsets, %error, "records were archived without a dead letter record");
                return;
            }
            let pause = BACKOFF.delay(tries - 1);
            self.env.clock.sleep_until(self.env.clock.now() + pause).await;
        }
    }

    async fn write(
        &self,
        led: &LeaderSharePartition,
        letters: &DeadLetters,
        offsets: std::ops::Range<Offset>,
    ) -> Result<(), DeadLetterError> {
        let image = self.controller.image();
        let topic = self.find(&image, &led.key.group_id).await?;
        let partition = led.key.partition % i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX).max(1);
        let leader =
            topic.partitions.find(partition).and_then(|found| found.leader).ok_or(DeadLetterError::Retriable)?;
        let copies = image.configs.value(&group(led), "errors.deadletterqueue.copy.record.enable");
        let originals = match copies.is_some_and(|text| text.trim().eq_ignore_ascii_case("true")) {
            true => OriginalRecords::read(&led.partition, &offsets).await,
            false => OriginalRecords::default(),
        };
        let batch = self.batch(led, letters, offsets, &originals);
        self.produce(leader, topic, partition, batch).await
    }

    /// Finds and validates the group's dead letter topic. A missing topic is created if that is allowed.
    async fn find<'i>(&self, image: &'i Image, group_id: &str) -> Result<&'i Arc<Topic>, DeadLetterError> {
        let refused = |why| Err(DeadLetterError::NoTopic(why));
        let Some(name) = topic_of(image, group_id) else { return refused("the group names none") };
        let dynamic = |key: &str| image.configs.dynamic_broker_value(self.node_id, key).map(str::trim);
        let prefix = dynamic("errors.deadletterqueue.topic.name.prefix").unwrap_or(&self.settings.prefix);
        if name.starts_with("__") || !name.starts_with(prefix) {
            return refused("its name is internal or lacks the required prefix");
        }
        if let Some(topic) = image.topics.by_name(name) {
            let allows = image.configs.value(&Resource::topic(name), "errors.deadletterqueue.group.enable");
            let is_allowed = allows.is_some_and(|text| text.trim().eq_ignore_ascii_case("true"));
            return if is_allowed { Ok(topic) } else { refused("it lacks errors.deadletterqueue.group.enable=true") };
        }
        let creates = dynamic("errors.deadletterqueue.auto.create.topics.enable")
            .map_or(self.settings.creates_topics, |text| text.eq_ignore_ascii_case("true"));
        if !creates {
            return refused("it does not exist");
        }
        self.create(name).await?;
        Err(DeadLetterError::Retriable)
    }

    async fn create(&self, name: &str) -> Result<(), DeadLetterError> {
        let configs = [("errors.deadletterqueue.group.enable", "true"), ("message.timestamp.type", "CreateTime")];
        let topic = creatable_topic(name, -1, -1, &configs.map(|(key, value)| (key, value.to_owned())));
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, ..Default::default() };
        let answer = self.controller_channel.submit(&request, CREATE_TOPICS, None, &Requester::local()).await;
        let (response, _) = answer.map_err(|_| DeadLetterError::Retriable)?;
        match response.topics.first().and_then(|topic| ErrorCode::from_code(topic.error_code)) {
            Some(ErrorCode::None | ErrorCode::ThrottlingQuotaExceeded | ErrorCode::TopicAlreadyExists) => Ok(()),
            error => Err(DeadLetterError::Refused(error.unwrap_or(ErrorCode::UnknownServerError))),
        }
    }

    fn batch(
        &self,
        led: &LeaderSharePartition,
        letters: &DeadLetters,
        offsets: std::ops::Range<Offset>,
        originals: &OriginalRecords,
    ) -> Vec<u8> {
        let now = Timestamp(self.env.clock.wall_ms());
        let name = led.partition.name();
        let (partition, deliveries) = (led.key.partition.to_string(), letters.deliveries.to_string());
        let cause = match letters.cause {
            DeadLetterCause::DeliveriesExceeded => "The record was delivered as often as the group allows.",
            DeadLetterCause::Rejected => "A consumer has rejected the record.",
        };
        let mut batch = BatchBuilder::new(Compression::None);
        for offset in offsets.start.0..offsets.end.0 {
            let text = offset.to_string();
            let headers: [(&str, &str); 6] = [
                ("__dlq.errors.topic", &name.topic),
                ("__dlq.errors.partition", &partition),
                ("__dlq.errors.offset", &text),
                ("__dlq.errors.group", &led.key.group_id),
                ("__dlq.errors.delivery.count", &deliveries),
                ("__dlq.errors.message", cause),
            ];
            let headers = headers.map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())));
            let (key, value) = originals.of(Offset(offset));
            batch.append_with_headers(now, key, value, &headers);
        }
        batch.build()
    }

    async fn produce(
        &self,
        leader: BrokerId,
        topic: &Topic,
        partition: i32,
        batch: Vec<u8>,
    ) -> Result<(), DeadLetterError> {
        let data = PartitionProduceData {
            index: partition,
            records: Some(Records::InMemory(Bytes::from(batch))),
            ..Default::default()
        };
        let data = TopicProduceData { topic_id: Uuid(topic.id.0), partition_data: vec![data], ..Default::default() };
        let request = ProduceRequest { acks: -1, timeout_ms: TIMEOUT_MS, topic_data: vec![data], ..Default::default() };
        let answer = self.broker_channel.call(leader, Purpose::DeadLetters, &request, PRODUCE).await;
        let response = answer.map_err(|_| DeadLetterError::Retriable)?;
        let answered = response.responses.first().and_then(|topic| topic.partition_responses.first());
        match answered.and_then(|answered| ErrorCode::from_code(answered.error_code)) {
            Some(ErrorCode::None) => Ok(()),
            Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) => Err(DeadLetterError::TooLarge),
            Some(ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicId) => Err(DeadLetterError::Retriable),
            error => Err(DeadLetterError::Refused(error.unwrap_or(ErrorCode::UnknownServerError))),
        }
    }
}

fn group(led: &LeaderSharePartition) -> Resource {
    Resource::Group((&*led.key.group_id).into())
}

impl fmt::Display for DeadLetterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DeadLetterError::NoTopic(why) => write!(f, "there is no topic for them: {why}"),
            DeadLetterError::Retriable => f.write_str("no broker could accept them"),
            DeadLetterError::Refused(error) => write!(f, "the broker returned {error:?}"),
            DeadLetterError::TooLarge => f.write_str("a single record is too large for the topic"),
        }
    }
}
