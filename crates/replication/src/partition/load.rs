//! Counts a replica's bytes for the load reports and the metrics. What clients write and read is load. What followers
//! copy is not: otherwise every move would make its partition look busy, and call for the next move.
use std::sync::atomic::{AtomicBool, Ordering};

use env::counters::Counter;
use env::sync::Mutex;
use planted_bugs::planted;
use record::BrokerId;

use super::Partition;

#[derive(Default)]
pub(crate) struct PartitionLoad {
    pub written_bytes: Counter,
    pub read_bytes: Counter,
    /// Whether a reassignment is adding this replica.
    is_incoming: AtomicBool,
    /// Whether `adding` has members. It spares other partitions' fetches the lock.
    has_adding: AtomicBool,
    adding: Mutex<metadata::Replicas>,
}

impl PartitionLoad {
    pub fn note_reassignment(&self, assignment: &metadata::Partition, node: BrokerId) {
        self.adding.lock().clone_from(&assignment.adding);
        self.has_adding.store(!assignment.adding.is_empty(), Ordering::Relaxed);
        self.is_incoming.store(assignment.adding.contains(&node), Ordering::Relaxed);
    }
}

impl Partition {
    pub(super) fn count_produced(&self, bytes: u64) {
        self.traffic.bytes_in.add(bytes);
        self.load.written_bytes.add(bytes);
    }

    pub fn count_consumed(&self, bytes: u64) {
        if bytes > 0 {
            self.traffic.bytes_out.add(bytes);
            self.load.read_bytes.add(bytes);
        }
    }

    pub fn count_sent_to_follower(&self, follower: BrokerId, bytes: u64) {
        self.traffic.replication_bytes_out.add(bytes);
        if self.load.has_adding.load(Ordering::Relaxed) && self.load.adding.lock().contains(&follower) {
            self.traffic.reassignment_bytes_out.add(bytes);
            planted!(CountCatchUpAsLoad => {
                self.load.written_bytes.add(bytes);
                self.load.read_bytes.add(bytes);
            });
        }
    }

    pub(super) fn count_fetched_from_leader(&self, bytes: u64) {
        self.traffic.replication_bytes_in.add(bytes);
        if self.load.is_incoming.load(Ordering::Relaxed) {
            self.traffic.reassignment_bytes_in.add(bytes);
        }
    }
}
