//! Small clusters in any state, each drawn from a seed.

use balancer::cluster_model::Mobility;
use balancer::plan::Balance;

use crate::cluster::{Cluster, GIB, MIB, Random, directory};

pub fn random_cluster(seed: u64) -> Cluster {
    let random = &mut Random(seed);
    let brokers = 3 + random.below(6);
    let racks = random.below(5);
    let mut cluster = Cluster::of(brokers as usize);
    cluster.shares_file_system = random.below(8) == 0;
    let has_unequal_disks = !cluster.shares_file_system && random.below(2) == 0;
    for broker in &mut cluster.model.brokers {
        broker.rack = (racks > 0).then(|| format!("rack-{}", random.below(racks)));
        if has_unequal_disks {
            let count = 1 + random.below(3);
            let capacities: Vec<u64> = (0..count).map(|_| (100 + random.below(400)) * GIB).collect();
            broker.directories = capacities.into_iter().map(|size| directory(random.below(size), size)).collect();
        }
    }

    let old_brokers = brokers - random.below(3).min(brokers - 3);
    for topic in 0..1 + random.below(5) {
        let size_max = [1, MIB, 5 * GIB, 40 * GIB][random.below(4) as usize];
        let replicas = 1 + random.below(3) as usize;
        for _ in 0..1 + random.below(12) {
            let mut ids: Vec<i32> = (1..=old_brokers as i32).collect();
            shuffle(&mut ids, random);
            let partition = cluster.add_partition(&format!("topic-{topic}"), &ids[..replicas], random.below(size_max));
            partition.write_rate = random.below(1 + size_max / 4000);
            partition.read_rate = random.below(1 + size_max / 2000);
            partition.mobility = match random.below(20) {
                0 => Mobility::Pinned,
                1 => Mobility::RecentlyMoved,
                2 => Mobility::Cancelled,
                _ => Mobility::Free,
            };
            if random.below(10) == 0 {
                partition.excluded_targets.push(1 + random.below(brokers) as i32);
            }
        }
    }

    for id in 1..=brokers as i32 {
        cluster.broker(id).is_new = id > old_brokers as i32;
        match random.below(16) {
            0 => cluster.lose(id),
            1 => cluster.lose_replicas(id),
            2 | 3 => cluster.drain(id),
            4 => cluster.broker(id).is_target = false,
            _ => {}
        }
    }
    cluster.goals.balance = [Balance::Off, Balance::NewBrokers, Balance::All, Balance::All][random.below(4) as usize];
    cluster
}

pub fn shuffle<T>(items: &mut [T], random: &mut Random) {
    for end in (1..items.len()).rev() {
        items.swap(end, random.below(end as u64 + 1) as usize);
    }
}
