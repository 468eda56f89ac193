//! Builds the record for a partition change, like Kafka's `PartitionChangeBuilder`: completes reassignments, maintains
//! the ELR, elects the leader and bumps epochs. All changes of leader and ISR go through it.

use metadata::{Directories, MetadataVersion, Partition, PartitionId, Replicas};
use planted_bugs::planted;
use protocol::Uuid;
use protocol::partition_change_record::PartitionChangeRecord;
use record::BrokerId;

use super::log_based_election::{LogComparison, Unclean, Winner};

/// How to elect a leader when the current one cannot stay.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Election {
    /// Elects a replica that has every acknowledged record.
    #[default]
    Online,
    /// Like `Online`, but tries the preferred replica before the current leader.
    Preferred,
    /// Elects any replica if no replica with every acknowledged record is available.
    Unclean,
    /// Like `Unclean`, but explicitly requested through ElectLeaders.
    UncleanOnRequest,
}

/// The configs and cluster state that a partition change depends on.
pub struct ChangeRules<'a> {
    /// Returns the replicas' log reports for an election without a live ISR member, if they can be compared.
    pub comparison: &'a dyn Fn() -> Option<LogComparison<'a>>,
    pub version: MetadataVersion,
    /// Whether `eligible.leader.replicas.version` is 1 (KIP-966).
    pub is_elr_enabled: bool,
    /// `min.insync.replicas`. It is capped by the partition's number of replicas.
    pub min_isr: usize,
    /// Whether a broker's replica could lead now: the broker is active, and the replica's log directory is online.
    pub can_lead: &'a dyn Fn(BrokerId) -> bool,
    /// Whether a broker has reported that its replica cannot read some records.
    pub is_damaged: &'a dyn Fn(BrokerId) -> bool,
    /// Whether a broker's replica is known to be intact, and may take over from a damaged one.
    pub is_intact: &'a dyn Fn(BrokerId) -> bool,
    /// Whether a broker's replica may have records that none of these others can read.
    pub has_more_than: &'a dyn Fn(BrokerId, &[BrokerId]) -> bool,
    /// Whether a broker is about to be stopped, so that it is elected only if no other replica can be.
    pub is_in_maintenance: &'a dyn Fn(BrokerId) -> bool,
    /// Whether the partition's reassignment is one that the controller looks after.
    pub is_own_move: &'a dyn Fn() -> bool,
    /// Returns the log directory for a new replica on a broker.
    pub default_directory: &'a dyn Fn(BrokerId) -> Uuid,
}

/// The requested state of a partition, from which the change record is built.
pub struct ChangeBuilder<'a> {
    before: &'a Partition,
    pub isr: Replicas,
    pub replicas: Replicas,
    pub adding: Replicas,
    pub removing: Replicas,
    pub is_recovering: bool,
    pub election: Election,
    /// A broker that had an unclean shutdown and may have lost records.
    pub lost: Option<BrokerId>,
    /// A broker that has moved its replica, and the new log directory.
    pub moved: Option<(BrokerId, Uuid)>,
    /// The new leader and the log directory that it reported, which may not be in the metadata yet.
    elected_in: Option<(BrokerId, Uuid)>,
}

impl<'a> ChangeBuilder<'a> {
    /// Starts from the partition's current state. Even without changes a record may result, if an election is due or a
    /// reassignment can complete.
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

    /// Builds the PartitionChangeRecord, or returns `None` if nothing changes.
    pub fn into_record(
        mut self,
        (topic, index): PartitionId,
        rules: &ChangeRules<'_>,
    ) -> Option<PartitionChangeRecord> {
        let before = self.before;
        self.complete_reassignment(rules);
        let mut elr = self.eligible(rules);
        // While the partition has a leader, a restarted broker is removed from its ISR. So the live ISR members have
        // not restarted, and their logs need not be compared.
        let has_running_isr = before.leader.is_some() && self.isr.iter().any(|broker| (rules.can_lead)(*broker));
        let (leader, is_clean) = match if has_running_isr { None } else { (rules.comparison)() } {
            Some(comparison) => self.elect_by_logs(&comparison, &mut elr),
            None => self.elect(&elr, rules),
        };
        let elects = leader != before.leader;
        if let (true, Some(leader)) = (elects, leader) {
            if !is_clean {
                // An unclean election discards the records that only other replicas have, so the ELR is void.
                self.is_recovering = true;
                elr.clear();
                self.isr = Replicas::from(&[leader]);
            } else if !self.isr.contains(&leader) {
                elr.retain(|eligible| *eligible != leader);
                self.isr = Replicas::from(&[leader]);
                if self.is_safe(rules) {
                    elr.clear();
                }
            }
        }
        if !rules.is_elr_enabled {
            if self.isr.is_empty() {
                // Without ELR, only the ISR shows who has every record, so its last member stays in it.
                self.isr = before.isr.clone();
            }
            if leader.is_some() {
                elr.clear();
            }
        }
        // Bump the leader epoch when a replica is removed, so that it stops fetching. Metadata versions before 3.6 also
        // bump it when the ISR shrinks.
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
            is_reset_by_recovery: before.is_reset_by_recovery,
        };
        before.change_to(&after, topic, index, begins_epoch)
    }

    /// Drops the removing replicas once all adding replicas are in the ISR (`maybeCompleteReassignment`).
    fn complete_reassignment(&mut self, rules: &ChangeRules<'_>) {
        if self.adding.is_empty() && self.removing.is_empty() {
            return;
        }
        let stays = |broker: &BrokerId| !self.removing.contains(broker);
        let isr: Replicas = self.isr.iter().copied().filter(stays).collect();
        let replicas: Replicas = self.replicas.iter().copied().filter(stays).collect();
        let are_in_sync = |brokers: &Replicas| brokers.iter().all(|broker| isr.contains(broker));
        // When the replication factor decreases, all remaining replicas must be in the ISR, to keep durability.
        let is_complete =
            are_in_sync(&self.adding) && (self.adding.len() >= self.removing.len() || are_in_sync(&replicas));
        if !is_complete || !self.removing.is_empty() && isr.is_empty() {
            return;
        }
        // The remaining replicas are repaired from the old one first. A broker that is away keeps its log as a stray.
        if self.removing.iter().any(|broker| (rules.can_lead)(*broker) && (rules.has_more_than)(*broker, &isr)) {
            return;
        }
        // Kafka completes even if the ISR falls below its minimum. The controller's own moves wait, as long as the old
        // replica has every acknowledged record.
        let has_records =
            |broker| [&self.isr, &self.before.isr, &self.before.elr].iter().any(|set| set.contains(broker));
        let weakens = isr.len() < rules.min_isr.min(replicas.len()) && self.removing.iter().any(has_records);
        let must_wait = weakens && (rules.is_own_move)();
        planted!(CompleteBelowMinIsr => let must_wait = false);
        if must_wait {
            return;
        }
        (self.isr, self.replicas) = (isr, replicas);
        self.adding.clear();
        self.removing.clear();
    }

    /// Whether the ISR is at least at its minimum size. Leaders use the same rule (`Partition.effectiveMinIsr`).
    fn is_safe(&self, rules: &ChangeRules<'_>) -> bool {
        self.isr.len() >= rules.min_isr.min(self.replicas.len())
    }

    /// Computes the ELR: the replicas outside the ISR that have every acknowledged record. Nothing is acknowledged
    /// while the ISR is below its minimum, so replicas that leave it then miss nothing.
    fn eligible(&self, rules: &ChangeRules<'_>) -> Replicas {
        let may_lack = |broker: &BrokerId| self.lost == Some(*broker) || !self.replicas.contains(broker);
        if !rules.is_elr_enabled {
            // ELR was disabled after the partition last changed. Keep its ELR, or no replica could be elected.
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

    /// Elects by comparing the replicas' logs. Returns the leader and whether the election is clean. Replicas whose
    /// disk was rolled back are removed from the ELR now, since the replica that proves it may go offline again.
    fn elect_by_logs(&mut self, comparison: &LogComparison<'_>, elr: &mut Replicas) -> (Option<BrokerId>, bool) {
        let rolled_back = comparison.rolled_back();
        elr.retain(|eligible| !rolled_back.contains(eligible));
        let winner = comparison.winner(match self.election {
            Election::Online | Election::Preferred => Unclean::Forbidden,
            Election::Unclean => Unclean::Allowed,
            Election::UncleanOnRequest => Unclean::Requested,
        });
        // The logs were reported for the replicas from before this change, which may remove the winning replica.
        let Some(Winner { candidate, is_clean }) = winner.filter(|it| self.replicas.contains(&it.candidate.broker))
        else {
            return (None, true);
        };
        self.elected_in = Some((candidate.broker, candidate.log.directory));
        (Some(candidate.broker), is_clean)
    }

    /// Elects from the metadata alone, as Kafka does. Returns the leader and whether the election is clean.
    fn elect(&self, elr: &Replicas, rules: &ChangeRules<'_>) -> (Option<BrokerId>, bool) {
        let has_everything = |broker: &BrokerId| match self.isr.is_empty() {
            true => elr.contains(broker),
            false => self.isr.contains(broker),
        };
        let is_electable = |broker: &BrokerId| has_everything(broker) && (rules.can_lead)(*broker);
        // A replica that joins the ISR with this record takes over only at the leader's next heartbeat. Brokers take the
        // election of one from outside the last ISR for a possible loss of records.
        let is_joining = |broker: &BrokerId| self.isr.contains(broker) && !self.before.isr.contains(broker);
        let takes_over = |broker: &BrokerId| is_electable(broker) && !is_joining(broker) && (rules.is_intact)(*broker);
        let has_intact = || self.replicas.iter().any(takes_over);
        let is_leader_damaged = || self.before.leader.is_some_and(rules.is_damaged);
        let yields = |broker: &BrokerId| (rules.is_damaged)(*broker) || is_joining(broker) && is_leader_damaged();
        let can_lead = |broker: &BrokerId| is_electable(broker) && !(yields(broker) && has_intact());

        let preferred = self.replicas.first().filter(|_| self.election == Election::Preferred);
        let stays = |broker: &&BrokerId| !(rules.is_in_maintenance)(**broker);
        let first = preferred.filter(stays).into_iter().chain(&self.before.leader);
        let mut candidates = first.chain(self.replicas.iter().filter(stays)).chain(&self.replicas);
        if let Some(leader) = candidates.find(|broker| can_lead(broker)) {
            return (Some(*leader), true);
        }
        // The ISR and the ELR are empty, so fall back to the last known leader, which has the most records.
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
