//! Sets the records aside that a leader has deleted before this broker could tell it the earlier retention.
use std::collections::{BTreeMap, BTreeSet};

use env::spawn::run_blocking;
use metadata::PartitionId;
use record::Offset;
use storage::PrefixBackup;

use crate::damage_reports::id_of;
use crate::{Partition, Replicas};

#[derive(Default)]
pub(super) struct DeletedPrefixes {
    /// The replicas whose leader knew the hold in an earlier pass, and so has named its last log start offset since.
    with_leader: BTreeSet<PartitionId>,
    /// The backups that have failed.
    unfinished: BTreeMap<PartitionId, PrefixBackup>,
}

impl DeletedPrefixes {
    /// Makes one pass over the replicas. Returns whether none is guarded any more.
    pub async fn save_all(&mut self, replicas: &Replicas) -> bool {
        let mut is_complete = true;
        let mut notice = None;
        for partition in replicas.all() {
            let Some(start) = partition.guarded_log_start() else { continue };
            if !has_informed_leader(replicas, &partition, start) || self.with_leader.insert(id_of(&partition.log())) {
                is_complete = false;
                continue;
            }

            match self.save(replicas, &partition, start).await {
                Ok(saved_end) => is_complete &= partition.release_log_start(saved_end),
                Err(cause) => {
                    notice = Some(format!(
                        "the leader of {} has deleted the records below offset {start}, perhaps by a retention that has \
                         gone back. This broker keeps them until it can set them aside, but {cause}. Enlarge the \
                         disk; to give them up instead, lower the retention of the topic",
                        partition.name()
                    ));
                }
            }
        }

        let before = std::mem::replace(&mut replicas.rollback.0.lock().backup_notice, notice.clone());
        if let (None, Some(notice)) = (before, &notice) {
            tracing::warn!("{notice}");
        }
        is_complete && notice.is_none()
    }

    /// Returns the offset below which the records are set aside.
    async fn save(&mut self, replicas: &Replicas, partition: &Partition, end: Offset) -> Result<Offset, String> {
        let log = partition.log();
        let id = id_of(&log);
        if end <= log.ends().log_start || log.has_expired_below(end).await.unwrap_or(false) {
            return Ok(end);
        }

        let env = &replicas.env;
        let resumed = self.unfinished.remove(&id).filter(|backup| backup.is_of(&log));
        let mut backup = resumed.unwrap_or_else(|| PrefixBackup::below(log, end));
        loop {
            let began = env.clock.now();
            let step = run_blocking(&*env.spawn, "prefix backup", move || (backup.advance(), backup));
            let outcome;
            (outcome, backup) = step.await.map_err(|_| "the broker is stopping")?;

            match outcome {
                Ok(true) => return Ok(backup.end()),
                Ok(false) => env.clock.sleep_until(env.clock.now() + env.clock.now().since(began)).await,
                Err(error) => {
                    self.unfinished.insert(id, backup);
                    return Err(error.to_string());
                }
            }
        }
    }
}

/// Whether the replica leads and knows where its bucket starts, or has fetched from a leader that knows the hold.
fn has_informed_leader(replicas: &Replicas, partition: &Partition, named_start: Offset) -> bool {
    let image = replicas.image();
    let node = replicas.node_and_epoch().0;
    let Some(assignment) = image.topics.partition(id_of(&partition.log())) else { return false };

    let has_fetched = assignment.isr.contains(&node) || named_start > Offset::ZERO || partition.has_leader_start();
    assignment.leader.is_some_and(|leader| match leader == node {
        true => !partition.awaits_bucket_start(),
        false => has_fetched && replicas.knows_holds(leader),
    })
}
