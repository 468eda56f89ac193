//! Test helpers that start controllers and send them brokers' requests.

mod quorum;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use controller::{
    ControllerHandle, ControllerOptions, ControllerTimeouts, OldProcess, Placement, SnapshotPolicy, TokenOptions,
    TopicDefaults,
};
use env::Env;
use metadata::Update;
use metadata::configs::BrokerConfigs;
use protocol::Uuid;
use protocol::allocate_producer_ids_request::AllocateProducerIdsRequest;
use protocol::allocate_producer_ids_response::AllocateProducerIdsResponse;
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::broker_heartbeat_response::BrokerHeartbeatResponse;
use protocol::broker_registration_request::{BrokerRegistrationRequest, Feature, Listener};
use record::BrokerId;

pub use self::quorum::Quorum;

pub const NODE: BrokerId = BrokerId(1);
pub const CLUSTER: &str = "Ottla-test-cluster-ids";

pub fn options(partitions: i32) -> ControllerOptions {
    ControllerOptions {
        node_id: NODE,
        is_controller: true,
        may_link: false,
        defaults: TopicDefaults { partitions, replication_factor: 1, delete_enabled: true },
        placement: Placement::RackAware,
        broker_configs: BrokerConfigs::default(),
        check_broker: Arc::new(|_, _, _| Ok(())),
        features: vec![
            ("metadata.version", 7..=33),
            ("eligible.leader.replicas.version", 0..=1),
            ("group.version", 0..=1),
            ("share.version", 0..=2),
            ("streams.version", 0..=1),
            ("transaction.version", 0..=2),
        ],
        bootstrap_records: Vec::new(),
        // Make sessions practically endless, since tests send no regular heartbeats.
        times: ControllerTimeouts { session_max: Duration::from_secs(1 << 20), ..ControllerTimeouts::default() },
        tokens: TokenOptions::default(),
        snapshots: SnapshotPolicy { after_bytes: 64 * 1024, after: None },
        requests_max: 100,
    }
}

pub type Updates = Arc<Mutex<Vec<Update>>>;

/// Starts a controller, which stays inactive until the test elects it.
pub fn follow(env: &Env, quorum: &Quorum, options: ControllerOptions) -> (ControllerHandle, Updates) {
    let (log, events) = quorum.join(env, options.node_id);
    let updates = Updates::default();
    let seen = updates.clone();
    let on_update = Box::new(move |update: &Update| seen.lock().unwrap().push(update.clone()));
    (controller::start(env, log, events, options, on_update), updates)
}

/// Starts the controller of a single-node cluster, and registers and unfences its broker.
pub async fn start(env: &Env, quorum: &Quorum, options: ControllerOptions) -> (ControllerHandle, Updates) {
    let (handle, updates) = follow(env, quorum, options);
    quorum.elect(NODE);
    let mut incarnation = [0; 16];
    env.rng.fill(&mut incarnation);
    // The broker restarts on the same host, so its old process has certainly ended.
    let response = handle.register_broker(registration(NODE, incarnation, -1), OldProcess::Dead).await;
    let epoch = response.broker_epoch;
    assert!(!heartbeat(&handle, NODE, epoch).await.is_fenced);
    (handle, updates)
}

pub fn registration(broker: BrokerId, incarnation: [u8; 16], previous_broker_epoch: i64) -> BrokerRegistrationRequest {
    let feature = |name: &str, levels: std::ops::RangeInclusive<i16>| Feature {
        name: name.into(),
        min_supported_version: *levels.start(),
        max_supported_version: *levels.end(),
        ..Default::default()
    };
    BrokerRegistrationRequest {
        broker_id: broker.value(),
        cluster_id: CLUSTER.into(),
        incarnation_id: Uuid(incarnation),
        listeners: vec![Listener {
            name: "PLAINTEXT".into(),
            host: "localhost".into(),
            port: 9092,
            security_protocol: 0,
            ..Default::default()
        }],
        features: vec![
            feature("metadata.version", 7..=33),
            feature("eligible.leader.replicas.version", 0..=1),
            feature("group.version", 0..=1),
            feature("share.version", 0..=2),
            feature("streams.version", 0..=1),
            feature("transaction.version", 0..=2),
            feature("kraft.version", 0..=1),
        ],
        log_dirs: vec![directory(broker)],
        previous_broker_epoch,
        ..Default::default()
    }
}

pub fn directory(broker: BrokerId) -> Uuid {
    Uuid([6 + broker.value() as u8; 16])
}

/// Sends the heartbeat of a broker that has caught up with the metadata log and wants to be unfenced.
pub async fn heartbeat(handle: &ControllerHandle, broker: BrokerId, broker_epoch: i64) -> BrokerHeartbeatResponse {
    let request = BrokerHeartbeatRequest {
        broker_id: broker.value(),
        broker_epoch,
        current_metadata_offset: handle.image().position.offset.value() - 1,
        cordoned_log_dirs: Some(Vec::new()),
        ..Default::default()
    };
    handle.broker_heartbeat(request).await
}

pub async fn allocate(handle: &ControllerHandle) -> AllocateProducerIdsResponse {
    let broker_epoch = handle.image().brokers.find(NODE).expect("it has registered").epoch;
    let request = AllocateProducerIdsRequest { broker_id: NODE.value(), broker_epoch, ..Default::default() };
    handle.allocate_producer_ids(request).await
}
