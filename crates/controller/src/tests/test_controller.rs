//! A test controller whose records are committed at once, after a check that they can be encoded and replayed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use metadata::{Image, Loader};
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::broker_registration_request::{BrokerRegistrationRequest, Feature, Listener};
use protocol::{MetadataRecord, Uuid};
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use crate::balancing::Balancing;
use crate::bootstrap::activation_records;
use crate::controller_result::Decision;
use crate::controller_state::tests::{CLUSTER, state};
use crate::controller_state::{ControllerState, note_registration};

pub struct TestController {
    pub state: ControllerState,
    pub balancing: Balancing,
    pub loader: Loader,
    /// The encoded records of the last operation.
    pub written: Vec<Bytes>,
}

impl TestController {
    /// Creates a cluster that has only its bootstrap records.
    pub fn new() -> Self {
        Self::formatted(Vec::new())
    }

    /// Like [`Self::new`], with the records that Kafka's format tool has written.
    pub fn formatted(records: Vec<MetadataRecord>) -> Self {
        let mut world = Self::unformatted();
        Arc::get_mut(&mut world.state.options).expect("nothing shares them").bootstrap_records = records;
        let draft = activation_records(&world.state, false);
        world.execute(Decision { draft, response: (), note: None });
        world
    }

    /// Creates a controller whose log is empty.
    pub fn unformatted() -> Self {
        let state = state(Image::default());
        let balancing = Balancing::new(state.now, state.wall_ms);
        Self { state, balancing, loader: Loader::default(), written: Vec::new() }
    }

    pub fn execute<A>(&mut self, decision: Decision<A>) -> A {
        let Decision { draft, response, note } = decision;
        let version = self.state.image.metadata_version();
        if !draft.records().is_empty() {
            let (records, image) = draft.finish().expect("a decision fits the image that it was made on");
            let encode = |record: &MetadataRecord| record.encode(version.version_of(record)).expect("it has a version");
            self.written = records.iter().map(encode).map(Bytes::from).collect();
            for record in &records {
                note_registration(&mut self.state.registered_at, record, self.state.next_offset);
                self.state.next_offset = self.state.next_offset.next();
            }
            self.state.image = image;
            self.state.note_records(&records);
            self.balancing.note_records(&records, self.state.now);
        } else {
            self.written.clear();
        }
        for value in &self.written {
            self.loader.load(value).expect("what was written fits where it is read back");
        }
        self.loader.advance(OffsetAndEpoch { offset: self.state.next_offset, epoch: LeaderEpoch(1) });
        if let Some(note) = note {
            self.state.note(note, Offset(self.state.next_offset.value() - 1));
        }
        response
    }

    pub fn pass(&mut self, time: Duration) {
        self.state.now = self.state.now + time;
    }

    /// Asserts that the image replayed from the encoded records equals the controller's own image.
    pub fn check_read_back(&self) {
        let records = |image: &Image| metadata::batches(image.clone()).flatten().collect::<Vec<Bytes>>();
        assert_eq!(records(&self.state.image), records(self.loader.image()));
    }
}

/// The two log directories of a broker.
pub fn directories(broker: BrokerId) -> Vec<Uuid> {
    let id = |directory: u8| Uuid([broker.value() as u8 * 10 + directory; 16]);
    vec![id(0), id(1)]
}

pub fn registration(broker: BrokerId, incarnation: u64, previous_broker_epoch: i64) -> BrokerRegistrationRequest {
    let feature = |name: &str, min_supported_version, max_supported_version| Feature {
        name: name.into(),
        min_supported_version,
        max_supported_version,
        ..Default::default()
    };
    let mut incarnation_id = [1; 16];
    incarnation_id[..8].copy_from_slice(&incarnation.to_be_bytes());
    BrokerRegistrationRequest {
        broker_id: broker.value(),
        cluster_id: CLUSTER.into(),
        incarnation_id: Uuid(incarnation_id),
        listeners: vec![Listener {
            name: "PLAINTEXT".into(),
            host: format!("broker-{broker}"),
            port: 9092,
            security_protocol: 0,
            ..Default::default()
        }],
        features: vec![
            feature("metadata.version", 7, 33),
            feature("eligible.leader.replicas.version", 0, 1),
            feature("group.version", 0, 1),
            feature("share.version", 0, 2),
            feature("streams.version", 0, 1),
            feature("transaction.version", 0, 2),
            feature("kraft.version", 0, 1),
        ],
        log_dirs: directories(broker),
        rack: None,
        previous_broker_epoch,
        ..Default::default()
    }
}

/// The heartbeat of a broker that has caught up with the metadata log and wants to be unfenced.
pub fn heartbeat(world: &TestController, broker: BrokerId) -> BrokerHeartbeatRequest {
    BrokerHeartbeatRequest {
        broker_id: broker.value(),
        broker_epoch: world.state.image.brokers.find(broker).map_or(-1, |known| known.epoch),
        current_metadata_offset: world.state.next_offset.value() - 1,
        cordoned_log_dirs: Some(Vec::new()),
        ..Default::default()
    }
}
