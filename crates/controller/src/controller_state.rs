//! The state of the active controller: the image including uncommitted records, and state that is not persisted.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use env::Instant;
use metadata::configs::Layers;
use metadata::{Image, PartitionId};
use protocol::{ErrorCode, MetadataRecord};
use record::{BrokerId, Offset, TopicId};

use crate::absences::Absences;
use crate::api_error::ApiError;
use crate::broker_sessions::BrokerSessions;
use crate::controller_result::SoftStateUpdate;
use crate::metadata_log_interface::Quorum;
use crate::partitions::{DamageReports, LeaderlessPartitions};
use crate::startup_config::ControllerOptions;

pub struct ControllerState {
    pub image: Image,
    pub registered_at: Registrations,
    pub absences: Absences,
    pub lease_timer: Cell<Option<LeaseTimer>>,
    pub options: Arc<ControllerOptions>,
    pub rng: Arc<dyn env::Rng>,
    pub sessions: Arc<BrokerSessions>,
    pub quorum: Quorum,
    pub now: Instant,
    /// Wall-clock time in milliseconds since the Unix epoch. It may jump.
    pub wall_ms: i64,
    /// The wall-clock time by which expired delegation tokens are removed, or `None` while the nodes' clocks have not
    /// agreed on the time.
    pub expiry_ms: Option<i64>,
    /// The offset that the next proposed record will get.
    pub next_offset: Offset,
    pub heartbeats: BTreeMap<BrokerId, Heartbeat>,
    /// For each broker, its epoch and the sequence number of its latest AlterPartition request.
    pub attempts: BTreeMap<BrokerId, (i64, u64)>,
    /// The replica log reports for leaderless partitions. It is a `RefCell` because a heartbeat's reports are added
    /// while that heartbeat is handled.
    pub leaderless: RefCell<LeaderlessPartitions>,
    pub damage: RefCell<DamageReports>,
}

/// The offset of each broker's registration record. A broker is unfenced only once it has replayed its own.
pub type Registrations = BTreeMap<BrokerId, Offset>;

/// What the controller keeps from a broker's latest heartbeat.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Heartbeat {
    /// The highest metadata offset that the broker has replayed.
    pub offset: i64,
    /// Set during controlled shutdown: the broker may stop once all other brokers have reached this metadata offset.
    pub shutdown_offset: Option<i64>,
}

/// What the controller has observed of the present maintenance lease. A new controller begins its times again, which
/// only makes the lease longer.
#[derive(Clone, Copy, Debug)]
pub struct LeaseTimer {
    /// Identifies the grant or renewal that the times belong to.
    pub granted_at_offset: i64,
    pub expires_at: Instant,
    pub warn_at: Instant,
    /// When this controller first saw a later process of the holder. Only what it hears after that is of that process.
    pub restarted_at: Option<Instant>,
    /// Whether the holder was a voter when it stopped. With a new disk it leaves the quorum, and then joins it again.
    pub was_voter: bool,
}

/// The topic configs that affect leader elections and ISR changes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct TopicRules {
    /// `min.insync.replicas`. It is capped by a partition's number of replicas.
    pub min_isr: usize,
    /// `unclean.leader.election.enable`
    pub is_unclean_allowed: bool,
}

pub const MIN_ISR: &str = "min.insync.replicas";
pub const ELIGIBLE_LEADER_REPLICAS: &str = "eligible.leader.replicas.version";

/// Updates the registration offsets if the record registers or unregisters a broker.
pub fn note_registration(registered_at: &mut Registrations, record: &MetadataRecord, offset: Offset) {
    match record {
        MetadataRecord::RegisterBroker(record) => drop(registered_at.insert(BrokerId(record.broker_id), offset)),
        MetadataRecord::UnregisterBroker(record) => drop(registered_at.remove(&BrokerId(record.broker_id))),
        _ => {}
    }
}

impl ControllerState {
    /// A copy for the planner's thread. It shares the image, and lacks the log reports, which only elections need.
    pub fn copy_for_planner(&self) -> Box<Self> {
        Box::new(Self {
            image: self.image.clone(),
            registered_at: self.registered_at.clone(),
            absences: self.absences.clone(),
            lease_timer: self.lease_timer.clone(),
            options: self.options.clone(),
            rng: self.rng.clone(),
            sessions: self.sessions.clone(),
            quorum: self.quorum.clone(),
            heartbeats: self.heartbeats.clone(),
            attempts: self.attempts.clone(),
            leaderless: RefCell::default(),
            damage: self.damage.clone(),
            ..*self
        })
    }

    /// Takes note of proposed records, which the image has already.
    pub fn note_records(&mut self, records: &[MetadataRecord]) {
        if records.iter().any(Absences::is_affected_by) {
            self.absences.observe(&self.image.brokers, self.now);
        }
        self.leaderless.get_mut().note_records(records, &self.image);
    }

    /// Applies an operation's in-memory update after its proposal. `last` is the offset of the log's last record.
    pub fn note(&mut self, note: SoftStateUpdate, last: Offset) {
        match note {
            SoftStateUpdate::Attempt { broker, epoch, number } => drop(self.attempts.insert(broker, (epoch, number))),
            SoftStateUpdate::Heartbeat { broker, offset, is_shutting_down } => {
                let shutdown_offset = self.heartbeats.get(&broker).and_then(|heartbeat| heartbeat.shutdown_offset);
                // Keep the first shutdown offset: other brokers might never reach a moving one (KAFKA-14292).
                let shutdown_offset = is_shutting_down.then(|| shutdown_offset.unwrap_or(last.value()));
                self.heartbeats.insert(broker, Heartbeat { offset, shutdown_offset });
            }
            SoftStateUpdate::SessionEnded { broker } => {
                self.sessions.remove(broker);
                self.heartbeats.remove(&broker);
            }
        }
    }

    /// Checks that `epoch` is the broker's current epoch (`ClusterControlManager.checkBrokerEpoch`).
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

/// Caches the configs of the last topic, since partitions are processed topic by topic.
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
