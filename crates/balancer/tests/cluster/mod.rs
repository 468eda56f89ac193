//! A cluster that exists only as a model: it is built, runs moves as controller and brokers do, and is measured.

pub mod lower_bound;

use balancer::cluster_model::{Broker, ClusterModel, Directory, Partition, Reassignment, Replica, Topic};
use balancer::plan::{Balance, Goals, Move, Plan};
use balancer::planner;

pub const MIB: u64 = 1 << 20;
pub const GIB: u64 = 1 << 30;

#[derive(Clone)]
pub struct Cluster {
    pub model: ClusterModel,
    pub goals: Goals,
    /// Whether all brokers report one file system, whose use no move changes.
    pub shares_file_system: bool,
}

impl Cluster {
    /// Brokers 1 to `brokers`, each with an empty disk of 1,000 GiB.
    pub fn of(brokers: usize) -> Self {
        let goals = Goals { relieve_disks: true, balance: Balance::Off, disk_percent_max: 85, moves_max: usize::MAX };
        let mut cluster = Self { model: ClusterModel::default(), goals, shares_file_system: false };
        for _ in 0..brokers {
            cluster.add_broker().is_new = false;
        }
        cluster
    }

    /// One broker for each letter, which names its rack.
    pub fn in_racks(racks: &str) -> Self {
        let mut cluster = Self::of(racks.len());
        cluster.model.brokers.iter_mut().zip(racks.chars()).for_each(|(broker, rack)| broker.rack = Some(rack.into()));
        cluster
    }

    pub fn add_broker(&mut self) -> &mut Broker {
        let id = self.model.brokers.len() as i32 + 1;
        let directories = vec![directory(0, 1000 * GIB)];
        let broker = Broker { id, is_up: true, is_target: true, is_new: true, directories, ..Broker::default() };
        self.model.brokers.push(broker);
        self.broker(id)
    }

    pub fn broker(&mut self, id: i32) -> &mut Broker {
        &mut self.model.brokers[id as usize - 1]
    }

    /// Adds a topic whose replicas go round `brokers`.
    pub fn add_topic(&mut self, name: &str, partitions: usize, replicas: usize, brokers: &[i32], size_bytes: u64) {
        for first in 0..partitions {
            let replicas: Vec<i32> = brokers.iter().copied().cycle().skip(first).take(replicas).collect();
            self.add_partition(name, &replicas, size_bytes);
        }
    }

    /// Adds a partition to the latest topic, or to a new one if that has another name.
    pub fn add_partition(&mut self, topic: &str, brokers: &[i32], size_bytes: u64) -> &mut Partition {
        let mut index = self.model.partitions.last().map_or(0, |last| last.index + 1);
        if self.model.topics.last().is_none_or(|last| last.name != topic) {
            self.model.topics.push(Topic { name: topic.into(), is_internal: topic.starts_with("__"), min_isr: 2 });
            index = 0;
        }
        let replicas = brokers.iter().map(|&broker| {
            let replica = Replica { broker, directory: self.emptiest(broker), is_in_sync: true, ..Replica::default() };
            self.fill(&replica, size_bytes as i64);
            replica
        });
        let (replicas, leader) = (replicas.collect(), Some(brokers[0]));
        let topic = self.model.topics.len() - 1;
        self.model.partitions.push(Partition { topic, index, replicas, leader, size_bytes, ..Partition::default() });
        self.model.partitions.last_mut().unwrap()
    }

    pub fn drain(&mut self, id: i32) {
        (self.broker(id).is_draining, self.broker(id).is_target) = (true, false);
    }

    /// The broker has been gone for longer than healing waits.
    pub fn lose(&mut self, id: i32) {
        (self.broker(id).is_up, self.broker(id).is_target) = (false, false);
        self.lose_replicas(id);
    }

    pub fn lose_replicas(&mut self, id: i32) {
        for partition in &mut self.model.partitions {
            for replica in partition.replicas.iter_mut().filter(|replica| replica.broker == id) {
                (replica.is_in_sync, replica.is_lost) = (false, true);
            }
            partition.leader = leader(partition);
        }
    }

    pub fn plan(&self) -> Plan {
        planner::plan(&self.model, &self.goals)
    }

    pub fn preview(&self) -> Plan {
        planner::preview(&self.model, &self.goals)
    }

    /// Returns the partition's position in the model.
    pub fn find(&self, planned: &Move) -> usize {
        let topic = self.model.topics.iter().position(|topic| topic.name == planned.topic).unwrap();
        let key = |partition: &Partition| (partition.topic, partition.index);
        self.model.partitions.binary_search_by_key(&(topic, planned.partition), key).unwrap()
    }

    /// Starts the reassignment, and returns the partition's position in the model.
    pub fn begin(&mut self, planned: &Move) -> usize {
        let index = self.find(planned);
        let old = self.model.partitions[index].replicas.clone();
        let new = planned.new_replicas.iter().map(|&broker| {
            let reassignment = Some(Reassignment::Adding { copied_bytes: 0 });
            let adding = Replica { broker, directory: self.emptiest(broker), reassignment, ..Replica::default() };
            old.iter().copied().find(|replica| replica.broker == broker).unwrap_or(adding)
        });
        let leaving = old.iter().filter(|replica| !planned.new_replicas.contains(&replica.broker));
        let leaving = leaving.map(|&replica| Replica { reassignment: Some(Reassignment::Removing), ..replica });
        self.model.partitions[index].replicas = new.chain(leaving).collect();
        index
    }

    pub fn finish(&mut self, index: usize) {
        let mut partition = std::mem::take(&mut self.model.partitions[index]);
        partition.replicas.retain_mut(|replica| match replica.reassignment.take() {
            Some(Reassignment::Adding { .. }) => {
                self.fill(replica, partition.size_bytes as i64);
                replica.is_in_sync = true;
                true
            }
            Some(Reassignment::Removing) => {
                self.fill(replica, -(partition.size_bytes as i64));
                false
            }
            None => true,
        });
        partition.leader = leader(&partition);
        self.model.partitions[index] = partition;
    }

    /// Runs whole plans until one is empty, and returns their moves.
    pub fn settle(&mut self) -> Vec<Move> {
        let mut moves = Vec::new();
        for _ in 0..20 {
            let plan = self.plan();
            if plan.moves.is_empty() {
                return moves;
            }
            let begun: Vec<usize> = plan.moves.iter().map(|planned| self.begin(planned)).collect();
            begun.into_iter().for_each(|index| self.finish(index));
            moves.extend(plan.moves);
        }
        panic!("the cluster never comes to rest");
    }

    /// For each broker, the sum of what `amount` returns for its replicas and their positions.
    pub fn sums(&self, amount: impl Fn(&Partition, usize) -> u64) -> Vec<u64> {
        let mut sums = vec![0; self.model.brokers.len()];
        for partition in &self.model.partitions {
            for (position, replica) in partition.replicas.iter().enumerate() {
                sums[replica.broker as usize - 1] += amount(partition, position);
            }
        }
        sums
    }

    pub fn replica_counts(&self) -> Vec<u64> {
        self.sums(|_, _| 1)
    }

    pub fn leader_counts(&self) -> Vec<u64> {
        self.sums(|_, position| u64::from(position == 0))
    }

    pub fn bytes(&self) -> Vec<u64> {
        self.sums(|partition, _| partition.size_bytes)
    }

    fn emptiest(&self, broker: i32) -> Option<u16> {
        let directories = self.model.brokers[broker as usize - 1].directories.iter().zip(0..);
        let targets = directories.filter(|(directory, _)| directory.is_target);
        targets.max_by_key(|(directory, _)| directory.free_bytes).map(|(_, index)| index)
    }

    fn fill(&mut self, replica: &Replica, bytes: i64) {
        if let Some(index) = replica.directory.filter(|_| !self.shares_file_system) {
            let directory = &mut self.broker(replica.broker).directories[usize::from(index)];
            directory.used_bytes = directory.used_bytes.saturating_add_signed(bytes);
            directory.free_bytes = directory.free_bytes.saturating_add_signed(-bytes);
        }
    }
}

pub fn directory(used_bytes: u64, capacity: u64) -> Directory {
    Directory { used_bytes, free_bytes: capacity - used_bytes, expected_bytes: 0, is_target: true }
}

pub fn bytes_of(moves: &[Move]) -> u64 {
    moves.iter().map(|planned| planned.bytes).sum()
}

fn leader(partition: &Partition) -> Option<i32> {
    partition.replicas.iter().find(|replica| replica.is_in_sync).map(|replica| replica.broker)
}

/// SplitMix64, so that a seed names one cluster.
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }
}

/// A cluster in three racks with replication factor 3, as it grows by creating topics. Their partitions differ in size
/// by a factor of 3 within a topic, and of 64 between topics. `skew_percent` of the topics use only the first half of
/// the brokers, as if they were created before the others joined.
pub fn grown_cluster(brokers: usize, topics: usize, partitions: usize, skew_percent: u64, seed: u64) -> Cluster {
    let random = &mut Random(seed);
    let mut cluster = Cluster::in_racks(&"abc".repeat(brokers.div_ceil(3))[..brokers]);
    // The disks end up about a sixth full.
    let size_max = 200 * GIB * brokers as u64 / (topics * partitions) as u64;
    let mut next = [0; 2];
    for topic in 0..topics {
        let is_skewed = (topic as u64 * 37 % 100) < skew_percent;
        let used = if is_skewed { brokers / 2 } else { brokers };
        let (name, mean) = (format!("topic-{topic}"), size_max >> random.below(7));
        for _ in 0..partitions {
            let first = &mut next[usize::from(is_skewed)];
            *first += 1;
            // The stride keeps the replicas in different racks, and varies which brokers share partitions.
            let stride = 1 + 3 * (topic % (used / 9).max(1));
            let replicas = [0, 1, 2].map(|replica| ((*first + replica * stride) % used) as i32 + 1);
            let size = mean / 2 + random.below(mean);
            let partition = cluster.add_partition(&name, &replicas, size);
            (partition.write_rate, partition.read_rate) = (size / 10_000, size / 5_000);
        }
    }
    cluster
}
