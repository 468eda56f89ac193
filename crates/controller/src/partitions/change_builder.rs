//! Turns a wanted change of a partition into its record (`PartitionChangeBuilder`): completes a reassignment, keeps the
//! replicas that may lead without a loss, elects, and counts epochs. No other code chooses leaders and in-sync sets.

use metadata::{Directories, MetadataVersion, Partition, PartitionId, Replicas};
use protocol::Uuid;
use protocol::partition_change_record::PartitionChangeRecord;
use record::BrokerId;

use super::log_comparison::{LogComparison, Unclean, Winner};

/// How to find a leader when the present one cannot stay.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Election {
    /// Elects a replica that has every acknowledged record.
    #[default]
    Online,
    /// Elects like `Online`, but tries the first replica before the present leader.
    Preferred,
    /// Elects any replica, if none that has every acknowledged record can lead.
    Unclean,
    /// Elects like `Unclean`, because an operator has asked for it.
    UncleanOnRequest,
}

/// The rules that a change follows.
pub struct ChangeRules<'a> {
    /// The logs of the replicas, for an election without a running member of the ISR. `None` if they cannot be compared.
    pub comparison: &'a dyn Fn() -> Option<LogComparison<'a>>,
    pub version: MetadataVersion,
    /// `eligible.leader.replicas.version` is 1 (KIP-966).
    pub is_elr_enabled: bool,
    /// `min.insync.replicas`. A partition with fewer replicas needs all of them.
    pub min_isr: usize,
    /// Whether a broker's replica could lead now: the broker serves, and so does the replica's directory.
    pub can_lead: &'a dyn Fn(BrokerId) -> bool,
    /// The directory of a new replica on this broker.
    pub default_directory: &'a dyn Fn(BrokerId) -> Uuid,
}

/// A wanted change of a partition.
pub struct ChangeBuilder<'a> {
    before: &'a Partition,
    pub isr: Replicas,
    pub replicas: Replicas,
    pub adding: Replicas,
    pub removing: Replicas,
    pub is_recovering: bool,
    pub election: Election,
    /// This broker has ended uncleanly, and may lack records that it had.
    pub lost: Option<BrokerId>,
    /// This broker has moved its replica to that directory.
    pub moved: Option<(BrokerId, Uuid)>,
    /// The new leader has reported its log in that directory, which the metadata may not know yet.
    elected_in: Option<(BrokerId, Uuid)>,
}

impl<'a> ChangeBuilder<'a> {
    /// Begins with an unchanged partition. Even so a record may follow, if an election is due or a reassignment complete.
    pub fn of(before: &'a Partition) -> Self {
        Self {
            before,
            isr: before.isr.clone(),
            replicas: before.replicas.clone(),
            adding: before.adding.clone(),
            removing: before.removing.clone(),
            is_recovering: before.is_recovering,
            election: Election::Online,
            lost: None,
            moved: None,
            elected_in: None,
        }
    }

    /// The record of this change, if anything changes.
    pub fn into_record(
        mut self,
        (topic, index): PartitionId,
        rules: &ChangeRules<'_>,
    ) -> Option<PartitionChangeRecord> {
        let before = self.before;
        self.complete_reassignment();
        let mut elr = self.eligible(rules);
        // A restarted broker is in no ISR that has a leader, so these members have kept running.
        let has_running_isr = before.leader.is_some() && self.isr.iter().any(|broker| (rules.can_lead)(*broker));
        let (leader, is_clean) = match if has_running_isr { None } else { (rules.comparison)() } {
            Some(comparison) => self.elect_by_logs(&comparison, &mut elr),
            None => self.elect(&elr, rules),
        };
        let elects = leader != before.leader;
        if let (true, Some(leader)) = (elects, leader) {
            if !is_clean {
                // Records that only other replicas have are given up: these replicas follow the new leader from now on.
                self.is_recovering = true;
                elr.clear();
                self.isr = Replicas::from_slice(&[leader]);
            } else if !self.isr.contains(&leader) {
                elr.retain(|eligible| *eligible != leader);
                self.isr = Replicas::from_slice(&[leader]);
                if self.is_safe(rules) {
                    elr.clear();
                }
            }
        }
        if !rules.is_elr_enabled {
            if self.isr.is_empty() {
                // Without the feature only the in-sync set tells who has every record, so its last member stays in it.
                self.isr = before.isr.clone();
            }
            if leader.is_some() {
                elr.clear();
            }
        }
        // A removed replica must not go on to follow in this epoch. Levels before 3.6 begin an epoch whenever the
        // in-sync set shrinks.
        let loses = |old: &Replicas, new: &Replicas| !old.iter().all(|broker| new.contains(broker));
        let begins_epoch = elects
            || loses(&before.replicas, &self.replicas)
            || !rules.version.keeps_leader_epoch_on_shrink() && loses(&before.isr, &self.isr);
        let last_known_elr = match (begins_epoch, leader) {
            _ if !rules.is_elr_enabled => before.last_known_elr.clone(),
            (true, None) if before.last_known_elr.is_empty() => before.leader.into_iter().collect(),
            (true, Some(_)) => Replicas::new(),
            _ => before.last_known_elr.clone(),
        };
        let after = Partition {
            directories: self.directories(rules),
            replicas: self.replicas,
            isr: self.isr,
            elr,
            last_known_elr,
            adding: self.adding,
            removing: self.removing,
            leader,
            is_recovering: self.is_recovering,
            leader_epoch: before.leader_epoch,
            partition_epoch: before.partition_epoch,
            lossy_epoch: before.lossy_epoch,
        };
        before.change_to(&after, topic, index, begins_epoch)
    }

    /// Drops the replicas to be removed, once all added ones are in sync
    /// (`PartitionReassignmentReplicas.maybeCompleteReassignment`).
    fn complete_reassignment(&mut self) {
        if self.adding.is_empty() && self.removing.is_empty() {
            return;
        }
        let stays = |broker: &BrokerId| !self.removing.contains(broker);
        let isr: Replicas = self.isr.iter().copied().filter(stays).collect();
        let replicas: Replicas = self.replicas.iter().copied().filter(stays).collect();
        let are_in_sync = |brokers: &Replicas| brokers.iter().all(|broker| isr.contains(broker));
        // If the partition gets fewer replicas, all of them must be in sync: otherwise it would be safer as it is.
        let is_complete =
            are_in_sync(&self.adding) && (self.adding.len() >= self.removing.len() || are_in_sync(&replicas));
        if !is_complete || !self.removing.is_empty() && isr.is_empty() {
            return;
        }
        (self.isr, self.replicas) = (isr, replicas);
        self.adding.clear();
        self.removing.clear();
    }

    /// Whether enough replicas are in sync for records to be acknowledged. Leaders use the same rule
    /// (`Partition.effectiveMinIsr`).
    fn is_safe(&self, rules: &ChangeRules<'_>) -> bool {
        self.isr.len() >= rules.min_isr.min(self.replicas.len())
    }

    /// The replicas that have every acknowledged record without being in sync. While the in-sync set is below its
    /// minimum nothing is acknowledged, so replicas that have left it since then have missed nothing.
    fn eligible(&self, rules: &ChangeRules<'_>) -> Replicas {
        let may_lack = |broker: &BrokerId| self.lost == Some(*broker) || !self.replicas.contains(broker);
        if !rules.is_elr_enabled {
            // The feature was switched off after the partition last changed. Without these replicas, nobody could lead it.
            return self.before.elr.iter().copied().filter(|broker| !may_lack(broker)).collect();
        }
        if self.is_safe(rules) {
            return Replicas::new();
        }
        let all = self.before.elr.iter().chain(&self.before.isr).copied();
        let mut elr: Replicas = all.filter(|broker| !self.isr.contains(broker) && !may_lack(broker)).collect();
        elr.sort_unstable();
        elr.dedup();
        elr
    }

    /// Returns the leader that the replicas' logs allow, and whether its election loses no record. Replicas that prove to
    /// be rolled back leave the ELR, since the replica that shows it may stop again.
    fn elect_by_logs(&mut self, comparison: &LogComparison<'_>, elr: &mut Replicas) -> (Option<BrokerId>, bool) {
        let rolled_back = comparison.rolled_back();
        elr.retain(|eligible| !rolled_back.contains(eligible));
        let winner = comparison.winner(match self.election {
            Election::Online | Election::Preferred => Unclean::Forbidden,
            Election::Unclean => Unclean::Allowed,
            Election::UncleanOnRequest => Unclean::Requested,
        });
        // The reports are of the replicas before this change, which may remove one.
        let Some(Winner { candidate, is_clean }) = winner.filter(|it| self.replicas.contains(&it.candidate.broker))
        else {
            return (None, true);
        };
        self.elected_in = Some((candidate.broker, candidate.log.directory));
        (Some(candidate.broker), is_clean)
    }

    /// Returns the leader by the metadata alone, as Kafka elects it, and whether its election loses no record.
    fn elect(&self, elr: &Replicas, rules: &ChangeRules<'_>) -> (Option<BrokerId>, bool) {
        let has_everything = |broker: &BrokerId| match self.isr.is_empty() {
            true => elr.contains(broker),
            false => self.isr.contains(broker),
        };
        let can_lead = |broker: &BrokerId| has_everything(broker) && (rules.can_lead)(*broker);
        let preferred = self.replicas.first().filter(|_| self.election == Election::Preferred);
        let mut candidates = preferred.into_iter().chain(&self.before.leader).chain(&self.replicas);
        if let Some(leader) = candidates.find(|broker| can_lead(broker)) {
            return (Some(*leader), true);
        }
        // No replica has every record. The last leader has the most.
        if let (true, true, [last]) =
            (rules.is_elr_enabled, self.isr.is_empty() && elr.is_empty(), &self.before.last_known_elr[..])
            && (rules.can_lead)(*last)
        {
            return (Some(*last), false);
        }
        let any = self.replicas.iter().copied().find(|broker| (rules.can_lead)(*broker));
        (any.filter(|_| matches!(self.election, Election::Unclean | Election::UncleanOnRequest)), false)
    }

    fn directories(&self, rules: &ChangeRules<'_>) -> Directories {
        if !rules.version.has_directories() {
            return self.before.directories.clone();
        }
        let directory = |broker: &BrokerId| match self.moved.iter().chain(&self.elected_in).find(|(it, _)| it == broker)
        {
            Some((_, directory)) => *directory,
            None => self.before.directory_of(*broker).unwrap_or_else(|| (rules.default_directory)(*broker)),
        };
        self.replicas.iter().map(directory).collect()
    }
}
