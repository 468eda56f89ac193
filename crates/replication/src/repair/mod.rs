//! Repairs the faulty ranges of this broker's replicas from the other replicas and the bucket, whatever their roles are.
//! One task repairs one segment at a time, and the damaged partitions take turns. It decides nothing about the ISR.
mod attempt;
mod bad_block_searches;
mod damaged_bytes;
mod older_records;
mod replica_reads;
mod source_selection;
mod sources;
mod status;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::collections::{ColdSort, Collect};
use env::{Env, Instant};
use storage::LogDir;

use self::attempt::{Attempt, Outcome};
pub(crate) use self::damaged_bytes::{
    save_before_deletion, set_damage_aside, set_damage_aside_for_move, set_restored_batches_aside,
};
pub(crate) use self::older_records::OlderRecords;
pub(crate) use self::replica_reads::HAS_DELETED;
use self::sources::Sources;
pub(crate) use self::sources::require_no_copy;
pub use self::status::Repairs;
use crate::damage_reports::id_of;
use crate::log_dir_placement::Replica;
use crate::{Partition, Replicas};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The least time between two rounds over the damaged partitions.
const ROUND_PAUSE: Duration = Duration::from_millis(10);
/// A partition's turn ends after this many of its segments, or with the first that is repaired.
const ATTEMPTS_MAX: usize = 16;

pub(crate) async fn run(env: Env, replicas: Weak<Replicas>) {
    let mut sources = Sources::of_faulty_ranges(&env);
    let mut due_at = env.clock.now() + CHECK_INTERVAL;
    loop {
        env.clock.sleep_until(due_at.max(env.clock.now() + ROUND_PAUSE)).await;
        let Some(replicas) = replicas.upgrade() else { return };
        due_at = env.clock.now() + CHECK_INTERVAL;

        replicas.repairs().bad_block_searches.start_next(&env, &replicas);

        let damaged = replicas.to_repair();
        replicas.repairs().retain(&damaged);
        if damaged.is_empty() {
            sources.disconnect();
        }
        for partition in damaged.values() {
            let next = Box::pin(take_turn(&env, &replicas, partition, &mut sources)).await;
            due_at = next.map_or(due_at, |next| next.min(due_at));
        }
    }
}

/// Returns when the partition wants its next turn.
async fn take_turn(env: &Env, replicas: &Replicas, partition: &Partition, sources: &mut Sources) -> Option<Instant> {
    let repairs = replicas.repairs();
    let mut segments = repairs.plan(&partition.log());
    segments.cold_sort_by_key(|(segment, status)| (status.due_at, segment.base_offset()));

    for (index, (segment, status)) in segments.into_iter().enumerate() {
        let now = env.clock.now();
        if status.due_at > now || index == ATTEMPTS_MAX {
            return Some(status.due_at);
        }

        let consent = repairs.consent(segment.log(), now);
        let (key_scans, with_deleted_keys, conflicts) = Default::default();
        let mut attempt = Attempt {
            env,
            replicas,
            partition,
            sources,
            segment,
            status,
            consent,
            key_scans,
            with_deleted_keys,
            conflicts,
            leader_epoch: partition.leader_epoch(),
        };
        let outcome = attempt.run().await;
        repairs.record(&attempt.segment, attempt.status);
        if outcome == Outcome::Repaired {
            break;
        }
    }
    repairs.due_at(&partition.log())
}

impl Replicas {
    fn to_repair(&self) -> BTreeMap<Replica, Arc<Partition>> {
        let open = self.directories().online().filter(|directory| !directory.is_closed());
        let served = open.flat_map(LogDir::logs_with_unreadable_records).filter_map(|log| {
            let partition = self.partition(&log.name().topic, log.name().partition)?;
            Arc::ptr_eq(&partition.log(), &log).then(|| (id_of(&log), partition))
        });
        served.collect_map()
    }
}
