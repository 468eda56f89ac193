//! A controller whose log commits at once. Every record is read back from its bytes, strictly.

use std::time::Duration;

use bytes::Bytes;
use metadata::{Image, Loader};
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::broker_registration_request::{BrokerRegistrationRequest, Feature, Listener};
use protocol::{MetadataRecord, Uuid};
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use crate::bootstrap::first_records;
use crate::controller_state::tests::{CLUSTER, machine};
use crate::controller_state::{Machine, note_registration};
use crate::decision::Decision;

pub struct World {
    pub machine: Machine,
    pub loader: Loader,
    /// The values of the records of the last decision.
    pub written: Vec<Bytes>,
}

impl World {
    /// A fresh cluster with its first records.
    pub fn new() -> Self {
        let mut world = Self { machine: machine(Image::default()), loader: Loader::default(), written: Vec::new() };
        let draft = first_records(&world.machine, false);
        world.carry_out(Decision { draft, answer: (), note: None });
        world
    }

    pub fn carry_out<A>(&mut self, decision: Decision<A>) -> A {
        let Decision { draft, answer, note } = decision;
        let version = self.machine.image.metadata_version();
        if !draft.records().is_empty() {
            let (records, image) = draft.finish().expect("a decision fits the image that it was made on");
            let encode = |record: &MetadataRecord| record.encode(version.version_of(record)).expect("it has a version");
            self.written = records.iter().map(encode).map(Bytes::from).collect();
            for record in &records {
                note_registration(&mut self.machine.registered_at, record, self.machine.next_offset);
                self.machine.next_offset = self.machine.next_offset.next();
            }
            self.machine.image = image;
        } else {
            self.written.clear();
        }
        for value in &self.written {
            self.loader.load(value).expect("what was written fits where it is read back");
        }
        self.loader.advance(OffsetAndEpoch { offset: self.machine.next_offset, epoch: LeaderEpoch(1) });
        if let Some(note) = note {
            self.machine.note(note, Offset(self.machine.next_offset.value() - 1));
        }
        answer
    }

    pub fn pass(&mut self, time: Duration) {
        self.machine.now = self.machine.now + time;
    }

    /// Asserts that the image that was read back equals the one that decisions are made on.
    pub fn check_read_back(&self) {
        let records = |image: &Image| metadata::batches(image.clone()).flatten().collect::<Vec<Bytes>>();
        assert_eq!(records(&self.machine.image), records(self.loader.image()));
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

/// The heartbeat of a broker that has read the whole log and wants to serve.
pub fn heartbeat(world: &World, broker: BrokerId) -> BrokerHeartbeatRequest {
    BrokerHeartbeatRequest {
        broker_id: broker.value(),
        broker_epoch: world.machine.image.brokers.find(broker).map_or(-1, |known| known.epoch),
        current_metadata_offset: world.machine.next_offset.value() - 1,
        cordoned_log_dirs: Some(Vec::new()),
        ..Default::default()
    }
}
