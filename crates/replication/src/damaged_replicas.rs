//! Has a replica copied again as a whole, if its damage cannot be repaired in place. The broker reports the replica as
//! lost, the controller removes it from the ISR and the ELR, and [`Replicas::apply`] gives it an empty log. The old one
//! stays among the `replaced_logs` until the new one is complete.
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::Env;
use metadata::{Image, Partition as Assignment, directory_id};
use protocol::Uuid;
use record::BrokerId;
use storage::LogDir;

use crate::damage_reports::{id_of, unreadable_ranges};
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
        let mut given_up_bytes = 0;
        for partition in self.all().into_iter().filter(|partition| !partition.is_offline()) {
            let replica = (partition.topic_id(), partition.name().partition);
            let Some(wanted) = image.topics.partition(replica) else { continue };
            if wanted.directory_of(node) == Some(directory_id::LOST) {
                self.has_lost_replicas.store(true, Ordering::Release);
                // Since the replica was reported as lost, its damage has passed, or the others have fallen behind so
                // that it may have to lead. In both cases the controller needs its real directory again.
                if wanted.leader.is_none() || !is_damaged(&partition) {
                    self.placement().assignments().tell(replica, Uuid(partition.directory().id().0));
                } else if wanted.elr.contains(&node) {
                    // The controller did not know of the damage yet.
                    self.placement().assignments().tell(replica, directory_id::LOST);
                }
                continue;
            }
            if given_up == GIVEN_UP_MAX || !self.needs_whole_copy(&partition) {
                continue;
            }
            if self.obstacle_to_copy(&partition, &image, given_up_bytes).is_none() {
                given_up += 1;
                given_up_bytes += partition.log().size_bytes();
                tracing::warn!(
                    partition = %partition.name(),
                    "this replica is corrupt or cannot be read, so it will be refetched from the leader. Its old log \
                     stays until the new one is complete"
                );
                self.placement().assignments().tell(replica, directory_id::LOST);
            }
        }
    }

    fn needs_whole_copy(&self, partition: &Partition) -> bool {
        let log = partition.log();
        if log.has_unknown_end() {
            // A leader with the same damage cannot give this log an end.
            return !self.strays.lacked().has_unknown_end(id_of(&log));
        }

        let is_beyond_repair = log.lasting_read_failure().is_some() || self.repairs().needs_copy(partition);
        is_beyond_repair && self.lacks_more_than_isr(partition) && !self.would_copy_deleted_keys(partition)
    }

    /// If a source's tombstones are damaged, this log may be the only record of which keys they have deleted. That
    /// source must be copied from this log, and not the other way round.
    fn would_copy_deleted_keys(&self, partition: &Partition) -> bool {
        let image = self.image();
        let Some(assignment) = image.topics.partition(id_of(&partition.log())) else { return false };

        // A leader hands over to any member of the ISR before it is copied.
        let sources = if partition.is_leader() { &assignment.isr[..] } else { assignment.leader.as_slice() };
        self.repairs().would_revive_keys(partition, sources)
    }

    /// Why a copy cannot begin now. Copies that are about to begin need `reserved_bytes`.
    fn obstacle_to_copy(&self, partition: &Partition, image: &Image, reserved_bytes: u64) -> Option<&'static str> {
        let (node, _) = self.node_and_epoch();
        let log = partition.log();
        let wanted = image.topics.partition(id_of(&log))?;
        let config = image.topic_config(&partition.name().topic, node, self.broker_configs());
        let is_outside_isr = wanted.leader.is_some() && !wanted.isr.contains(&node);
        if !is_outside_isr && !others_have_all(image, wanted, node, config.min_insync_replicas as usize) {
            let is_needed_follower = wanted.isr.len() == wanted.replicas.len() && !partition.is_leader();
            return Some(match is_needed_follower {
                true => {
                    "the other replicas are fewer than min.insync.replicas. Add a replica, or restart this broker, after \
                     which the partition refuses acks=all until the copy is complete"
                }
                false => "it waits until an intact replica leads and all others are in sync",
            });
        }
        if !self.replaced.has_room_for(id_of(&log)) {
            return Some("its earlier copies were damaged too; move it to another broker");
        }

        let directory = partition.directory();
        let needed_bytes = log.size_bytes() + reserved_bytes + self.replaced.bytes_to_copy(&directory);
        let is_too_full = directory.space().is_some_and(|it| it.lacks(needed_bytes));
        is_too_full.then_some("its disk has no room for a second log; free space, or move it to another broker")
    }

    /// The health notices about a copy that cannot begin, and about a stray that a repair needs.
    pub fn copy_notices(&self) -> Vec<String> {
        let image = self.image();
        let is_replicated =
            |it: &Partition| image.topics.partition(id_of(&it.log())).is_some_and(|it| it.replicas.len() > 1);
        let mut due = self.damaged().into_iter().filter(|it| is_replicated(it) && self.needs_whole_copy(it));
        let blocked = due.find_map(|partition| {
            let obstacle = self.obstacle_to_copy(&partition, &image, 0)?;
            Some(format!("the damaged replica of {} cannot be copied again: {obstacle}", partition.name()))
        });
        blocked.into_iter().chain(self.strays.notice()).chain(self.fetchers.confirmations().notice()).collect()
    }

    /// The health notices about leaders that may have lost their last records: one for each log directory.
    pub fn unknown_end_notices(&self) -> Vec<String> {
        let mut leaders = self.damaged();
        leaders.retain(|partition| partition.is_leader() && partition.log().has_unknown_end());

        let notice = |directory: &LogDir| {
            let mut here = leaders.iter().filter(|partition| partition.directory().id() == directory.id());
            let first = here.next()?;
            let others = match here.count() {
                0 => String::new(),
                count => format!(" (nor do {count} more partitions)"),
            };
            Some(format!(
                "{} takes no writes{others}: acknowledged records from offset {} on may be lost, and no other replica is \
                 known to have them (strays do not count). To give up such records of all logs in {}, create the file \
                 accept-loss there and restart this broker",
                first.name(),
                first.log().ends().log_end,
                directory.path().display()
            ))
        };
        self.directories().online().filter_map(notice).collect()
    }

    /// Returns the health notice about replicas whose reads keep failing with an I/O error.
    pub fn unreadable_notice(&self) -> Option<String> {
        let logs: Vec<_> = self.placement().directories().online().flat_map(LogDir::unreadable_logs).collect();
        let (log, (offset, error)) = logs.iter().find_map(|log| Some((log, log.lasting_read_failure()?)))?;
        let others =
            if logs.len() > 1 { format!(" ({} replicas have such errors)", logs.len()) } else { String::new() };
        Some(format!(
            "{} cannot be read from offset {offset} in {}: {error}{others}; check the disk. If another replica is \
             intact, this one is repaired from it",
            log.name(),
            log.directory().display()
        ))
    }
}

pub(crate) fn is_damaged(partition: &Partition) -> bool {
    !unreadable_ranges(&partition.log()).is_empty()
}

/// Replicas that a reassignment adds, and offline ones during it, are not waited for, since the reassignment may itself
/// wait for this repair.
fn others_have_all(image: &Image, wanted: &Assignment, node: BrokerId, in_sync_min: usize) -> bool {
    let is_awaited = |replica: BrokerId| {
        let is_away = wanted.is_reassigning() && image.is_offline(wanted, replica);
        wanted.isr.contains(&replica) || !(wanted.adding.contains(&replica) || is_away)
    };
    let others = wanted.replicas.iter().filter(|replica| **replica != node && is_awaited(**replica));
    let in_sync = others.clone().filter(|replica| wanted.isr.contains(replica)).count();
    in_sync > 0 && in_sync >= in_sync_min && in_sync == others.count()
}

/// Whether this corrupt replica may be replaced: it is marked as lost, and is not the leader or in the ISR or ELR.
pub(crate) fn is_given_up(partition: &Partition, wanted: &Assignment, node: BrokerId) -> bool {
    wanted.directory_of(node) == Some(directory_id::LOST)
        && wanted.leader.is_some_and(|leader| leader != node)
        && !wanted.isr.contains(&node)
        && !wanted.elr.contains(&node)
        && is_damaged(partition)
}
