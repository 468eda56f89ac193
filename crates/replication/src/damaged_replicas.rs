//! Repairs replicas that are corrupt or cannot be read. If all other replicas are in sync, the broker reports its replica as lost, the controller
//! removes it from the ISR, and [`Replicas::apply`] recreates it empty to be refetched from the leader. Otherwise the
//! replica stays and serves its readable records.
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::Env;
use metadata::{Image, Partition as Assignment, directory_id};
use protocol::Uuid;
use record::BrokerId;
use storage::LogDir;

use crate::partition::Partition;
use crate::replica_manager::Replicas;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The maximum number of corrupt replicas that one check reports as lost: a bad disk may have corrupted all, and each
/// must be refetched in full.
const GIVEN_UP_MAX: usize = 8;

pub(crate) async fn check_periodically(env: Env, replicas: Weak<Replicas>) {
    loop {
        env.clock.sleep_until(env.clock.now() + CHECK_INTERVAL).await;
        let Some(replicas) = replicas.upgrade() else { return };
        replicas.give_up_damaged();
        replicas.placement().directories().online().for_each(LogDir::probe_failed_reads);
    }
}

impl Replicas {
    /// Reports corrupt replicas to the controller by assigning them to the `LOST` directory.
    pub fn give_up_damaged(&self) {
        let has_damage = |directory: &LogDir| directory.faulty_ranges() > 0 || !directory.unreadable_logs().is_empty();
        let has_lost = self.has_lost_replicas.swap(false, Ordering::AcqRel);
        if !has_lost && !self.placement().directories().online().any(has_damage) {
            return;
        }
        let (image, (node, _)) = (self.image(), self.node_and_epoch());
        let mut given_up = 0;
        for partition in self.all().into_iter().filter(|partition| !partition.is_offline()) {
            let replica = (partition.topic_id(), partition.name().partition);
            let Some(wanted) = image.topics.partition(replica) else { continue };
            if wanted.directory_of(node) == Some(directory_id::LOST) {
                self.has_lost_replicas.store(true, Ordering::Release);
                // Since the replica was reported as lost, its damage has passed, or the others have fallen behind so
                // that it may have to lead. In both cases the controller needs its real directory again.
                if wanted.leader.is_none() || !is_damaged(&partition) {
                    self.placement().assignments().tell(replica, Uuid(partition.directory().id().0));
                }
                continue;
            }
            if !is_damaged(&partition) {
                continue;
            }
            let config = image.topic_config(&partition.name().topic, node, self.broker_configs());
            if given_up < GIVEN_UP_MAX && others_have_all(&image, wanted, node, config.min_insync_replicas as usize) {
                given_up += 1;
                tracing::warn!(
                    partition = %partition.name(),
                    "this replica is corrupt or cannot be read, and the others are in sync, so it will be deleted and refetched \
                     from the leader"
                );
                self.placement().assignments().tell(replica, directory_id::LOST);
            }
        }
    }

    /// Returns the health notice about replicas whose reads keep failing with an I/O error.
    pub fn unreadable_notice(&self) -> Option<String> {
        let logs: Vec<_> = self.placement().directories().online().flat_map(LogDir::unreadable_logs).collect();
        let (log, (offset, error)) = logs.iter().find_map(|log| Some((log, log.lasting_read_failure()?)))?;
        let others =
            if logs.len() > 1 { format!(" ({} replicas have such errors)", logs.len()) } else { String::new() };
        Some(format!(
            "{} cannot be read from offset {offset} in {}: {error}{others}; check the disk. The replica is copied again \
             once all others are in sync",
            log.name(),
            log.directory().display()
        ))
    }
}

fn is_damaged(partition: &Partition) -> bool {
    let log = partition.log();
    !log.faulty_ranges().is_empty() || log.lasting_read_failure().is_some()
}

/// Replicas that a reassignment adds, and offline ones during it, are not waited for: the new ones cannot copy
/// past the damage while this replica leads, so the reassignment would never end.
fn others_have_all(image: &Image, wanted: &Assignment, node: BrokerId, in_sync_min: usize) -> bool {
    let is_awaited = |replica: BrokerId| {
        let is_away = wanted.is_reassigning() && image.is_offline(wanted, replica);
        wanted.isr.contains(&replica) || !(wanted.adding.contains(&replica) || is_away)
    };
    let others = wanted.replicas.iter().filter(|replica| **replica != node && is_awaited(**replica));
    let in_sync = others.clone().filter(|replica| wanted.isr.contains(replica)).count();
    in_sync > 0 && in_sync >= in_sync_min && in_sync == others.count()
}

/// Whether this corrupt replica may be deleted: it is marked as lost, and is neither the leader nor in the ISR or ELR.
pub(crate) fn is_given_up(partition: &Partition, wanted: &Assignment, node: BrokerId) -> bool {
    wanted.directory_of(node) == Some(directory_id::LOST)
        && wanted.leader.is_some_and(|leader| leader != node)
        && !wanted.isr.contains(&node)
        && !wanted.elr.contains(&node)
        && is_damaged(partition)
}
