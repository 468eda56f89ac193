//! The state that decisions are made on: the image as it will be when all proposals are committed, and what this
//! controller remembers beside it for as long as it leads.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use env::Instant;
use metadata::configs::Layers;
use metadata::{Image, PartitionId};
use protocol::{ErrorCode, MetadataRecord};
use record::{BrokerId, Offset, TopicId};

use crate::api_error::ApiError;
use crate::broker_sessions::BrokerSessions;
use crate::decision::SoftStateUpdate;
use crate::log::Quorum;
use crate::options::ControllerOptions;
use crate::partitions::LeaderlessPartitions;

pub struct ControllerState {
    pub image: Image,
    pub registered_at: Registrations,
    pub options: Arc<ControllerOptions>,
    pub rng: Arc<dyn env::Rng>,
    pub sessions: Arc<BrokerSessions>,
    pub quorum: Quorum,
    pub now: Instant,
    /// The time of day, in milliseconds since 1970. It may jump.
    pub wall_ms: i64,
    /// The time by which delegation tokens are removed, or `None` while the cluster time is unknown.
    pub expiry_ms: Option<i64>,
    /// The offset that the first record of the next decision will have.
    pub next_offset: Offset,
    pub heartbeats: BTreeMap<BrokerId, Heartbeat>,
    /// The epoch of a broker and the number of its last AlterPartition.
    pub attempts: BTreeMap<BrokerId, (i64, u64)>,
    /// The reports of a heartbeat count in the decision on that very heartbeat, so deciding adds them here.
    pub leaderless: RefCell<LeaderlessPartitions>,
}

/// The offset of each broker's registration in the log. A broker serves only once it has read its own.
pub type Registrations = BTreeMap<BrokerId, Offset>;

/// The last heartbeat of a broker.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Heartbeat {
    /// The last offset of the log that the broker has read.
    pub offset: i64,
    /// Set if the broker shuts down: it may stop once every other broker has read the log up to here.
    pub shutdown_offset: Option<i64>,
}

/// The configs of a topic that count in decisions about its partitions.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct TopicRules {
    /// `min.insync.replicas`. A partition with fewer replicas needs all of them.
    pub min_isr: usize,
    /// `unclean.leader.election.enable`
    pub is_unclean_allowed: bool,
    /// `durability=relaxed`
    pub is_relaxed: bool,
}

pub const ELIGIBLE_LEADER_REPLICAS: &str = "eligible.leader.replicas.version";

/// Notes the offset of a record that registers a broker.
pub fn note_registration(registered_at: &mut Registrations, record: &MetadataRecord, offset: Offset) {
    match record {
        MetadataRecord::RegisterBroker(record) => drop(registered_at.insert(BrokerId(record.broker_id), offset)),
        MetadataRecord::UnregisterBroker(record) => drop(registered_at.remove(&BrokerId(record.broker_id))),
        _ => {}
    }
}

impl ControllerState {
    /// Remembers what a decision has noted, after its records were proposed. The last record of the log is at `last`.
    pub fn note(&mut self, note: SoftStateUpdate, last: Offset) {
        match note {
            SoftStateUpdate::Attempt { broker, epoch, number } => drop(self.attempts.insert(broker, (epoch, number))),
            SoftStateUpdate::Heartbeat { broker, offset, is_shutting_down } => {
                let shutdown_offset = self.heartbeats.get(&broker).and_then(|heartbeat| heartbeat.shutdown_offset);
                // It is set only once: if each heartbeat moved it on, the others would never reach it (KAFKA-14292).
                let shutdown_offset = is_shutting_down.then(|| shutdown_offset.unwrap_or(last.value()));
                self.heartbeats.insert(broker, Heartbeat { offset, shutdown_offset });
            }
            SoftStateUpdate::SessionEnded { broker } => {
                self.sessions.remove(broker);
                self.heartbeats.remove(&broker);
            }
        }
    }

    /// Checks that a broker names the epoch of its present registration (`ClusterControlManager.checkBrokerEpoch`).
    pub fn check_broker_epoch(&self, broker: BrokerId, epoch: i64) -> Result<(), ApiError> {
        let text = match self.image.brokers.find(broker) {
            Some(known) if known.epoch == epoch => return Ok(()),
            Some(known) => format!("Expected broker epoch {}, but got broker epoch {epoch}", known.epoch),
            None => format!("No broker registration found for broker id {broker}"),
        };
        Err(ApiError::new(ErrorCode::StaleBrokerEpoch, text))
    }

    pub fn is_elr_enabled(&self) -> bool {
        self.image.features.level(ELIGIBLE_LEADER_REPLICAS).unwrap_or(0) > 0
    }

    pub fn layers<'a>(&'a self, topic: &str) -> Layers<'a> {
        Layers::of_topic(&self.image.configs, topic, self.options.node_id, &self.options.broker_configs)
    }

    pub fn topic_rules(&self, id: TopicId) -> Option<TopicRules> {
        let topic = self.image.topics.by_id(id)?;
        let layers = self.layers(&topic.name);
        Some(TopicRules {
            min_isr: usize::try_from(layers.number("min.insync.replicas")).unwrap_or(0),
            is_unclean_allowed: layers.boolean("unclean.leader.election.enable"),
            is_relaxed: layers.value("durability").text() == "relaxed",
        })
    }

    pub fn new_topic_id(&self) -> TopicId {
        loop {
            let mut bytes = [0; 16];
            self.rng.fill(&mut bytes);
            if let Some(id) = TopicId::from_random(bytes) {
                return id;
            }
        }
    }
}

/// Caches the rules of one topic, since partitions are decided on topic by topic.
#[derive(Default)]
pub struct TopicRulesCache(Option<(TopicId, TopicRules)>);

impl TopicRulesCache {
    pub fn of(&mut self, state: &ControllerState, (topic, _): PartitionId) -> Option<TopicRules> {
        if self.0.is_none_or(|(known, _)| known != topic) {
            self.0 = Some((topic, state.topic_rules(topic)?));
        }
        self.0.map(|(_, rules)| rules)
    }
}

#[cfg(test)]
pub mod tests;
