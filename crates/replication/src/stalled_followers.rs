//! Finds followers that have stopped fetching while records wait for them, and has them removed from the ISR early.
//! Only partitions whose high watermark is waiting are checked, so an idle broker does no work here.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::Env;
use protocol::Uuid;
use record::BrokerId;

use crate::alter_partition::PartitionQueue;
use crate::leader::STALL_CHECKS;
use crate::{Partition, Replicas};

/// The stalls of one follower are logged at most this often.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// Checks the partitions in `waiting` for stalled followers, until `Replicas` is dropped.
pub(crate) async fn watch(env: Env, replicas: Weak<Replicas>, waiting: Arc<PartitionQueue>, timeout: Duration) {
    let mut logged_at = BTreeMap::new();
    loop {
        waiting.pushed().await;
        env.clock.sleep_until(env.clock.now() + timeout / STALL_CHECKS).await;
        let Some(replicas) = replicas.upgrade() else { return };
        let (now, isr_checks) = (env.clock.now(), replicas.isr_checks());
        let mut stalled = BTreeSet::new();
        for partition in waiting.take_all() {
            let is_stalling = is_stalling_here(&replicas, &partition);
            let Some(check) = partition.with_leader(|leader| leader.check_stalls(is_stalling, now)) else { continue };
            if check.is_waiting {
                waiting.push(&partition);
            }
            if check.has_stalled_member {
                isr_checks.push(&partition);
            }
            stalled.extend(check.stalled);
        }
        for follower in stalled {
            if logged_at.get(&follower).is_none_or(|at| now.since(*at) >= LOG_EVERY) {
                logged_at.insert(follower, now);
                tracing::warn!(
                    %follower, timeout_ms = timeout.as_millis() as u64,
                    "records wait for a follower that has stopped fetching: it leaves the ISR where enough others remain"
                );
            }
            remove_everywhere(&env, &replicas, follower, timeout);
        }
    }
}

/// Removes a follower that has stopped fetching altogether from the ISRs of idle partitions too. Otherwise a producer
/// would wait for the full stall timeout again in each of them.
fn remove_everywhere(env: &Env, replicas: &Replicas, follower: BrokerId, timeout: Duration) {
    let (all, now, isr_checks) = (replicas.all(), env.clock.now(), replicas.isr_checks());
    let mut fetched_at =
        all.iter().filter_map(|partition| partition.with_leader(|leader| leader.fetched_at(follower))?).peekable();
    if fetched_at.peek().is_none() || fetched_at.any(|at| now.since(at) < timeout) {
        return;
    }
    for partition in all.iter().filter(|partition| !is_stalling_here(replicas, partition)) {
        if partition.with_leader(|leader| leader.mark_stalled(follower)) == Some(true) {
            // Only a Fetch that the leader notes ends the stall, so the partition must not stay idle in its session.
            partition.purgatory().changed();
            isr_checks.push(partition);
        }
    }
}

fn is_stalling_here(replicas: &Replicas, partition: &Partition) -> bool {
    replicas.placement().failing_disks().is_stalling_here(Uuid(partition.directory().id().0))
}
