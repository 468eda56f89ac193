//! The least bytes that any plan must copy, computed without the planner.

use super::Cluster;

/// The bound for rebuilding and draining what must leave, and, with `is_balanced`, for bringing the bytes of each
/// target within a tenth of the mean. It assumes equal disks, and ignores racks, counts and that partitions are whole,
/// so the true minimum can only be higher.
pub fn bytes_min(cluster: &Cluster, is_balanced: bool) -> u64 {
    let bytes = cluster.bytes();
    let of = |is_target: bool| {
        let brokers = bytes.iter().zip(&cluster.model.brokers);
        brokers.filter(move |(_, broker)| broker.is_target == is_target).map(|(&bytes, _)| bytes)
    };
    let leaving: u64 = of(false).sum();
    if !is_balanced {
        return leaving;
    }
    let mean = bytes.iter().sum::<u64>() / of(true).count() as u64;
    let surplus: u64 = of(true).map(|bytes| bytes.saturating_sub(mean + mean / 10)).sum();
    let deficit: u64 = of(true).map(|bytes| (mean - mean / 10).saturating_sub(bytes)).sum();
    deficit.max(leaving + surplus)
}
