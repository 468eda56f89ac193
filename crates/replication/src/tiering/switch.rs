//! Switches the tiering of a log on and off. Replicas have different local starts, so none is switched off alone:
//!
//! 1. The leader makes the lowest local start of all replicas the partition's start, which the followers adopt.
//! 2. Each replica copies what it lacks from there on, the leader first. Only then does its log cease to be tiered.
//! 3. The leader empties the head once no replica needs the bucket.
//!
//! No step is recorded. Nothing leaves a disk meanwhile, so the next leader comes to the same start.
//!
//! The write of step 3 may take effect long after it was sent, when tiering is on again. So a complete replica deletes
//! nothing until its leader has claimed the head, which finishes or fences that write.
use private_api::confirmation::{ClaimHead, ConfirmRecords};
use private_api::tier::TierMode;
use record::{LeaderEpoch, TopicId};
use tier::format::Purpose;
use tier::{TierError, Uploader};

use super::Tiering;
use super::job::Job;
use super::plan::{NodeFacts, ReplicaFacts, Work};
use crate::damage_reports::id_of;
use crate::peer_connections::PeerConnections;

impl ReplicaFacts<'_> {
    /// Whether the log must become tiered, or cease to be. Neither moves the partition's start.
    pub fn switch(&self) -> Option<bool> {
        if self.policy.wants_tiered_log() {
            return (!self.is_tiered).then_some(true);
        }
        (self.is_switching_off() && self.is_all_local()).then_some(false)
    }

    /// Whether the switch-off needs [`Job::switch_off`].
    pub fn lacks_records_for_switch(&self) -> bool {
        self.is_switching_off() && !self.is_all_local()
    }

    fn is_switching_off(&self) -> bool {
        let NodeFacts { has_permit, is_outage, is_takeover_open, .. } = *self.node;
        match self.policy.mode(self.is_tiered) {
            TierMode::Tiered | TierMode::CopyDisabled | TierMode::Backup => false,
            // Restored metadata may have this config from long ago, and then the cluster is not the owner. During a
            // takeover Kafka deletes its remote records, without which its followers could not copy a tiered log.
            TierMode::SwitchingOff => self.is_tiered && (has_permit || is_outage || is_takeover_open),
            // This replica was down while the configs allowed the deletion. It gives up no record that can still be read.
            TierMode::Suspended => {
                has_permit && (self.is_all_local() || self.remote.is_some_and(|remote| remote.was_switched_off()))
            }
        }
    }

    fn is_all_local(&self) -> bool {
        self.ends.tiered_start >= self.ends.log_start
    }
}

impl Job {
    pub(super) async fn switch_off(&self) -> Result<(), TierError> {
        let ends = self.source.log()?.ends();
        let mut records = self.older_records()?;
        let mut start = ends.tiered_start;
        if self.source.epoch.is_some() {
            let finding = records.search(ends.tiered_start..ends.log_start, true).await;
            start = finding.obstacle.map_or(Ok(finding.start), Err)?;
        } else {
            let (leader, _) = self.source.partition.leader(self.source.replicas.node_and_epoch().0);
            if !records.is_on_leader(leader.ok_or(TierError::Changed)?, start).await {
                return Err(TierError::Changed);
            }
        }

        if start < ends.log_start {
            let advanced = self.source.log()?.advance_log_start(start).await;
            advanced.ok().and_then(Result::ok).ok_or(TierError::Changed)?;
            Box::pin(records.copy_from(start)).await?;
        }

        let ended = self.source.log()?.end_tiering_at(start).await;
        ended.ok().and_then(Result::ok).ok_or(TierError::Changed)?;
        tracing::info!(partition = %self.source.partition.name(), log_start = start.0, "the log is no longer tiered");
        Ok(())
    }

    /// Fails if this job would take the tiered records out of the head while a replica may lack them on its disk, or may
    /// still delete them there.
    pub(super) async fn require_complete_replicas(&self) -> Result<(), TierError> {
        let begins_backup = self.work.uploads_to.is_some() && self.source.purpose == Purpose::Backup;
        let is_tiered = self.outcome.remote.is_some_and(|remote| remote.is_in_use && remote.purpose == Purpose::Tiered);
        if !is_tiered || !(self.work.empties_head || begins_backup) {
            return Ok(());
        }

        let replicas = &self.source.replicas;
        let id = id_of(self.source.log()?);
        let assignment = replicas.image().topics.partition(id).cloned().ok_or(TierError::Changed)?;
        let query = ConfirmRecords::without_records(id.0.0, id.1, assignment.leader_epoch.0);
        let mut connections = PeerConnections::new("tiering");
        for broker in assignment.replicas.iter().filter(|broker| **broker != replicas.node_and_epoch().0) {
            match connections.ask(replicas, *broker, &query).await.and_then(Option::transpose) {
                // That broker reports it if its copy fails.
                Ok(Some(confirmed)) if confirmed.has_only_tail || confirmed.is_tiered => {
                    return Err(TierError::Changed);
                }
                Ok(_) => {}
                Err(cause) => {
                    return Err(TierError::Source(format!("The objects stay for broker {broker}, which {cause}.")));
                }
            }
        }
        Ok(())
    }

    /// Whether a write of an earlier switch-off may still empty the head. None is sent while a replica has only the tail,
    /// unless by a leader of an earlier release.
    pub(super) fn may_meet_switch_off(&self) -> Result<bool, TierError> {
        let (ends, is_leader) = (self.source.log()?.ends(), self.source.epoch.is_some());
        let is_fenced = self.outcome.is_switch_off_fenced || self.outcome.has_written_head;
        Ok(!is_fenced && (ends.tiered_start >= ends.log_start || self.policy.deletes_remote && is_leader))
    }

    /// Finishes or fences such a write. A later switch-off finds this log tiered, and waits for it.
    pub(super) async fn fence_switch_off(&mut self, kept: &mut Option<Box<Uploader>>) -> Result<(), TierError> {
        match self.source.epoch {
            Some(_) => drop(self.uploader(kept)?.writer.claim().await?),
            None => self.ask_leader_to_claim().await?,
        }
        self.outcome.is_switch_off_fenced = true;
        Ok(())
    }

    async fn ask_leader_to_claim(&self) -> Result<(), TierError> {
        let (replicas, (topic_id, partition)) = (&self.source.replicas, id_of(self.source.log()?));
        let (leader, leader_epoch) = self.source.partition.leader(replicas.node_and_epoch().0);
        let leader = leader.ok_or(TierError::Changed)?;

        let query = ClaimHead { topic_id: topic_id.0, partition, leader_epoch: leader_epoch.0 };
        match PeerConnections::new("tiering").ask(replicas, leader, &query).await.and_then(Option::transpose) {
            // A leader of an earlier release does not know the query.
            Ok(Some(true) | None) => Ok(()),
            Ok(Some(false)) => Err(TierError::Changed),
            Err(cause) => Err(TierError::Source(format!("The local records stay for broker {leader}, which {cause}."))),
        }
    }
}

impl Tiering {
    /// Returns true once a follower may delete or skip its first local records.
    pub async fn claim_head(&self, query: &ClaimHead) -> Result<bool, String> {
        let (job, shared) = {
            let Some(partition) = self.replicas.served((TopicId(query.topic_id), query.partition)) else {
                return Ok(false);
            };
            let schedule = self.schedule.lock();
            let replica = schedule.replicas.get(partition.name()).filter(|replica| {
                replica.partition.topic_id() == partition.topic_id()
                    && replica.epoch == Some(LeaderEpoch(query.leader_epoch))
                    && replica.policy.wants_tiered_log()
            });
            match replica {
                None => return Ok(false),
                Some(replica) if replica.is_switch_off_fenced => return Ok(true),
                Some(replica) => (self.job(replica, Work::default()), replica.uploader.clone()),
            }
        };

        let mut kept = shared.lock().await;
        match async { job.uploader(&mut kept)?.writer.claim().await }.await {
            Ok(_) => Ok(true),
            // The leader reports these failures itself.
            Err(TierError::Changed | TierError::NoPermit(_) | TierError::Fenced(_)) => Ok(false),
            Err(error) => Err(format!("cannot claim the head: {}", error.to_string().trim_end_matches('.'))),
        }
    }
}
