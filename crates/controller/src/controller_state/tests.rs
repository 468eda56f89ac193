//! Builds a controller state for unit tests.

use std::time::Duration;

use metadata::configs::BrokerConfigs;

use super::*;
use crate::startup_config::{ControllerTimeouts, Placement, SnapshotPolicy, TokenOptions, TopicDefaults};

/// A seeded random number generator (SplitMix64).
pub struct SeededRng(pub std::sync::atomic::AtomicU64);

impl env::Rng for SeededRng {
    fn fill(&self, bytes: &mut [u8]) {
        for part in bytes.chunks_mut(8) {
            let seed = self.0.fetch_add(0x9e37_79b9_7f4a_7c15, std::sync::atomic::Ordering::Relaxed);
            let mixed = (seed ^ seed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
            part.copy_from_slice(&(mixed ^ mixed >> 31).to_le_bytes()[..part.len()]);
        }
    }
}

pub const CLUSTER: &str = "Ottla-test-cluster-ids";
pub const SESSION: Duration = Duration::from_secs(9);

/// The state of a controller that has just become active.
pub fn state(image: Image) -> ControllerState {
    let options = ControllerOptions {
        node_id: BrokerId(1),
        is_controller: true,
        may_link: false,
        defaults: TopicDefaults { partitions: 1, replication_factor: 1, delete_enabled: true },
        placement: Placement::RackAware,
        broker_configs: BrokerConfigs::default(),
        check_broker: Arc::new(|_, _, _| Ok(())),
        features: vec![(metadata::MetadataVersion::FEATURE, 7..=33), (ELIGIBLE_LEADER_REPLICAS, 0..=1)],
        bootstrap_records: Vec::new(),
        times: ControllerTimeouts::default(),
        tokens: TokenOptions::default(),
        snapshots: SnapshotPolicy::default(),
        requests_max: 1,
    };
    let sessions = Arc::new(BrokerSessions::new(SESSION));
    sessions.begin(&image, Instant(0));
    let mut absences = Absences::default();
    absences.observe(&image.brokers, Instant(0));
    ControllerState {
        absences,
        image,
        registered_at: Registrations::new(),
        lease_timer: Cell::default(),
        options: Arc::new(options),
        rng: Arc::new(SeededRng(1.into())),
        sessions,
        quorum: Quorum {
            cluster_id: CLUSTER.into(),
            voters: vec![BrokerId(1)],
            caught_up_at: Vec::new(),
            kraft_version: 1,
            blocking_upgrade: Vec::new(),
        },
        now: Instant(0),
        wall_ms: 0,
        expiry_ms: None,
        next_offset: Offset(100),
        heartbeats: BTreeMap::new(),
        attempts: BTreeMap::new(),
        leaderless: RefCell::default(),
        damage: RefCell::default(),
    }
}
