//! The metadata records of format 1, which Ottla used before it adopted Kafka's, and the error of decoding them.

use std::fmt;
use std::sync::Arc;

use metadata::{Broker, Limit, Partition, QuotaEntity, Resource, ScramCredential, ScramKey};
use protocol::Uuid;
use record::{BrokerId, ProducerId, TopicId};

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Record {
    /// A broker registration, which replaces any earlier one of that broker.
    Broker(Broker),
    /// A broker's online log directories. Implicitly, a partition's only replica loses the leadership when its
    /// directory goes offline, and regains it when the directory returns.
    BrokerDirectories {
        broker: BrokerId,
        epoch: i64,
        directories: Vec<Uuid>,
    },
    BrokerFenced {
        broker: BrokerId,
        epoch: i64,
        fenced: bool,
    },
    BrokerRemoved(BrokerId),
    /// Sets a client quota, or removes it if the limit is `None`.
    ClientQuota {
        entity: QuotaEntity,
        key: String,
        limit: Option<Limit>,
    },
    /// Sets a config, or removes it if the value is `None`.
    Config {
        resource: Resource,
        name: String,
        value: Option<String>,
    },
    /// Sets a feature level. Level 0 disables the feature.
    Feature {
        name: String,
        level: i16,
    },
    /// The broker has restarted, so all partitions that it leads get a new leader epoch.
    LeadershipRenewed(BrokerId),
    /// The next broker epoch to assign. Snapshots contain this record so that epochs of removed brokers are not reused.
    NextBrokerEpoch(i64),
    NextProducerId(ProducerId),
    /// Creates a partition, or replaces its whole state.
    Partition {
        topic: TopicId,
        index: i32,
        partition: Partition,
    },
    /// Sets a user's SCRAM credential, or removes it if it is `None`.
    ScramCredential {
        key: ScramKey,
        credential: Option<ScramCredential>,
    },
    Topic {
        id: TopicId,
        name: Arc<str>,
    },
    /// Removes a topic with its partitions and configs.
    TopicRemoved(TopicId),
}

/// Why the metadata records in a Raft log entry cannot be decoded.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum DecodeError {
    Malformed(&'static str),
    /// A newer Ottla wrote the record.
    Newer {
        kind: u16,
        version: u16,
    },
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DecodeError::Malformed(what) => write!(f, "a metadata record is malformed: {what}"),
            DecodeError::Newer { kind, version } => write!(
                f,
                "a metadata record of kind {kind}, version {version} was written by a newer Ottla than this one"
            ),
        }
    }
}

impl std::error::Error for DecodeError {}
