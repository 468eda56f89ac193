//! What differs in the configs of Kafka 3.9 to 4.3: values that they accepted and Kafka 4.4 does not, and keys of topics
//! and groups that they do not know yet.
use std::borrow::Cow;

use crate::key::{ConfigKey, Rule};
use crate::value::Value;

/// The keys whose range Kafka has narrowed since 3.9, each with its earlier minimum. None of them had a maximum.
const EARLIER_MINIMUMS: [(&str, i64); 5] = [
    ("log.segment.bytes", 14),
    ("metadata.log.segment.bytes", 12),
    ("num.replica.fetchers", 0),
    ("segment.bytes", 14),
    ("share.coordinator.snapshot.update.records.per.snapshot", 0),
];

impl ConfigKey {
    /// This key with the widest range that any release of Kafka since 3.9 has given it.
    pub fn with_widest_range(&self) -> Cow<'_, ConfigKey> {
        match EARLIER_MINIMUMS.iter().find(|(name, _)| *name == self.name) {
            Some((_, least)) => Cow::Owned(ConfigKey { rule: Rule::Between(*least, i64::MAX), ..self.clone() }),
            None => Cow::Borrowed(self),
        }
    }

    /// Parses a value that is in effect already, and that an older release of Kafka may therefore have validated.
    pub fn parse_stored(&self, text: &str) -> Option<Value> {
        self.parse(text).or_else(|_| self.with_widest_range().parse(text)).ok()
    }
}

/// A release of Kafka after 3.9.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct KafkaRelease {
    pub name: &'static str,
    /// The lowest level of `metadata.version` on which no earlier release runs.
    pub first_metadata_version: i16,
}

impl KafkaRelease {
    pub const V4_0: Self = Self { name: "4.0", first_metadata_version: 22 };
    pub const V4_1: Self = Self { name: "4.1", first_metadata_version: 26 };
    const V4_2: Self = Self { name: "4.2", first_metadata_version: 28 };
    const V4_3: Self = Self { name: "4.3", first_metadata_version: 30 };
    const V4_4: Self = Self { name: "4.4", first_metadata_version: 31 };

    /// The release that introduced a topic config, or `None` if Kafka 3.9 has it.
    pub fn of_topic_key(name: &str) -> Option<Self> {
        match name {
            "internal.segment.bytes" => Some(Self::V4_1),
            "errors.deadletterqueue.group.enable"
            | "max.decompressed.message.bytes"
            | "remote.copy.lag.bytes"
            | "remote.copy.lag.ms" => Some(Self::V4_4),
            _ => None,
        }
    }

    /// The release that introduced a group config. Kafka 3.9 does not know groups as config resources.
    pub fn of_group_key(name: &str) -> Self {
        match name {
            "consumer.heartbeat.interval.ms"
            | "consumer.session.timeout.ms"
            | "share.auto.offset.reset"
            | "share.heartbeat.interval.ms"
            | "share.record.lock.duration.ms"
            | "share.session.timeout.ms" => Self::V4_0,
            "share.isolation.level"
            | "streams.heartbeat.interval.ms"
            | "streams.num.standby.replicas"
            | "streams.session.timeout.ms" => Self::V4_1,
            "streams.initial.rebalance.delay.ms" => Self::V4_2,
            "consumer.assignment.interval.ms"
            | "share.assignment.interval.ms"
            | "share.delivery.count.limit"
            | "share.partition.max.record.locks"
            | "share.renew.acknowledge.enable"
            | "streams.assignment.interval.ms" => Self::V4_3,
            _ => Self::V4_4,
        }
    }
}
