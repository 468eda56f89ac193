//! An Ottla KRaft replica that runs inside the test process, with real sockets, clock and files.
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use connections::Address;
use env::real::Runtime;
use protocol::MetadataRecord;
use protocol::config_record::ConfigRecord;
use protocol::describe_quorum_request::{DescribeQuorumRequest, PartitionData, TopicData};
use protocol::feature_level_record::FeatureLevelRecord;
use protocol::no_op_record::NoOpRecord;
use quorum::kraft::{Members, Quorum, RequestContext, Settings, Timing};
use record::BrokerId;

use super::jvm::Kafka;
use crate::kraft::event_listener::{Observed, follow};
use crate::kraft::server::{LISTENER, listen, serve};

/// The timeout for every wait in these tests. It is generous enough for an overloaded host.
const LONGEST: Duration = Duration::from_secs(60);

pub struct Node {
    quorum: Quorum,
    seen: Arc<Mutex<Observed>>,
    runtime: Runtime,
}

pub fn address(port: u16) -> Address {
    Address::new("127.0.0.1", port)
}

fn encoded(record: impl Into<MetadataRecord>) -> Bytes {
    record.into().encode(0).expect("it fits").into()
}

pub fn no_op() -> Bytes {
    encoded(NoOpRecord::default())
}

/// A record that sets `metadata.version` to that of Kafka 4.4.
pub fn metadata_version() -> Bytes {
    encoded(FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level: 33, ..Default::default() })
}

/// A record that sets a cluster-wide broker config.
pub fn config(name: &str, value: &str) -> Bytes {
    let (name, value) = (name.to_owned(), Some(value.to_owned()));
    encoded(ConfigRecord { resource_type: 4, name, value, ..Default::default() })
}

impl Node {
    pub fn start(directory: &Path, id: i32, port: u16, members: Members, change: impl FnOnce(&mut Settings)) -> Node {
        let runtime = Runtime::new(4).unwrap();
        let env = runtime.env();
        let mut settings = Settings {
            node_id: BrokerId(id),
            endpoints: vec![(LISTENER.to_owned(), address(port))],
            listener: LISTENER.to_owned(),
            is_controller: true,
            joins: true,
            replaces_voter: false,
            static_voters: Vec::new(),
            members,
            cluster_id: None,
            timing: Timing::default(),
        };
        change(&mut settings);
        let metadata = directory.join(format!("ottla-{id}"));
        let listener = runtime.block_on(async { listen(&env, ([127, 0, 0, 1], port).into()) });
        let (quorum, events) = runtime.block_on(Quorum::open(&env, &metadata, settings)).unwrap();
        runtime.block_on(async { serve(&env, &quorum, listener) });
        let seen: Arc<Mutex<Observed>> = Arc::default();
        env.spawn.task("follow", Box::pin(follow(events, seen.clone())));
        Node { quorum, seen, runtime }
    }

    pub fn quorum(&self) -> &Quorum {
        &self.quorum
    }

    pub fn leads(&self) -> bool {
        self.seen.lock().unwrap().leading.is_some()
    }

    /// Resigns if this node leads, once a majority has its whole log. It can win any election in which Kafka is slow.
    pub fn resign_if_leading(&self) {
        let role = self.quorum.role();
        if role.leads && role.committed == role.log_end {
            self.quorum.resign(role.epoch);
        }
    }

    /// Writes one batch, and waits until it is committed.
    pub fn write(&self, records: Vec<Bytes>) {
        let (epoch, _) = self.seen.lock().unwrap().leading.expect("it leads");
        let proposal = self.quorum.propose(epoch, self.quorum.role().log_end, records).unwrap();
        self.runtime.block_on(proposal.committed()).unwrap();
    }

    /// Takes a snapshot of all committed records.
    pub fn take_snapshot(&mut self) {
        let end = self.quorum.role().committed;
        self.until("everything is seen", |node| node.seen.lock().unwrap().end.offset == end);
        let (end, values) = {
            let seen = self.seen.lock().unwrap();
            (seen.end, seen.values.clone())
        };
        self.quorum.take_snapshot(end, Box::new(values.into_iter()));
    }

    /// Whether any committed record satisfies the predicate.
    pub fn has(&self, is_it: impl Fn(&MetadataRecord) -> bool) -> bool {
        let seen = self.seen.lock().unwrap();
        seen.values.iter().any(|value| is_it(&MetadataRecord::decode(value).expect("it was checked")))
    }

    /// The log end offset of each voter and observer, by node id. Empty if this node is not the leader.
    pub fn ends(&self) -> BTreeMap<i32, i64> {
        let partition = PartitionData { partition_index: 0, ..Default::default() };
        let topic = TopicData {
            topic_name: "__cluster_metadata".to_owned(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
        let response = self.quorum.describe_quorum(&request, RequestContext { listener: LISTENER, version: 2 });
        let partition = &response.topics[0].partitions[0];
        let replicas = partition.current_voters.iter().chain(&partition.observers);
        replicas.map(|replica| (replica.replica_id, replica.log_end_offset)).collect()
    }

    pub fn until(&mut self, what: &str, is_so: impl FnMut(&Node) -> bool) {
        self.until_with(&mut [], what, is_so);
    }

    /// Waits until the condition `is_so` holds, and asserts that the given Kafka nodes keep running meanwhile.
    pub fn until_with(&mut self, kafkas: &mut [&mut Kafka], what: &str, mut is_so: impl FnMut(&Node) -> bool) {
        let begun = Instant::now();
        while !is_so(self) {
            kafkas.iter_mut().for_each(|kafka| kafka.assert_runs());
            if begun.elapsed() > LONGEST {
                let words: Vec<String> = kafkas.iter().map(|kafka| kafka.log_tail()).collect();
                panic!(
                    "{what}: not within a minute. {:?} {:?}\n{}",
                    self.quorum.role(),
                    self.ends(),
                    words.join("\n\n")
                );
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        println!("{what}: after {:?}", begun.elapsed());
    }
}
