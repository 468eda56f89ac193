//! The records of format 1. Nobody writes them any more.

use std::fmt;
use std::sync::Arc;

use metadata::{Broker, Limit, Partition, QuotaEntity, Resource, ScramCredential, ScramKey};
use protocol::Uuid;
use record::{BrokerId, ProducerId, TopicId};

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Record {
    /// A registration; replaces the broker's earlier one.
    Broker(Broker),
    /// The log directories of a broker that serve. A single replica loses its leadership when its directory goes
    /// offline, and gets it back with the directory; no other record says so.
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
    /// A limit of `None` removes the quota.
    ClientQuota {
        entity: QuotaEntity,
        key: String,
        limit: Option<Limit>,
    },
    /// A value of `None` removes the config.
    Config {
        resource: Resource,
        name: String,
        value: Option<String>,
    },
    /// Level 0 switches the feature off.
    Feature {
        name: String,
        level: i16,
    },
    /// The broker has started anew: all partitions that it leads begin a new leader epoch.
    LeadershipRenewed(BrokerId),
    /// The next epoch that a broker gets. Only snapshots have this record: epochs of removed brokers are not given again.
    NextBrokerEpoch(i64),
    NextProducerId(ProducerId),
    /// Creates a partition, or replaces it whole.
    Partition {
        topic: TopicId,
        index: i32,
        partition: Partition,
    },
    /// A credential of `None` removes the user's.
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

/// Why this broker cannot read an entry.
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
