//! Chooses a leader by comparing the replicas' logs, for a partition with no live ISR member. The metadata alone is not
//! enough, because an ELR member may have restarted from an older copy of its disk. This file is stateless;
//! `leaderless_log_reports` collects the reports and tracks the wait.

use std::cmp::Reverse;

use metadata::Replicas;
use metadata::replica_log_comparison::ReplicaLog;
use planted_bugs::planted;
use record::{BrokerId, LeaderEpoch};

/// A replica on a live broker that has reported its log.
#[derive(Clone, Copy)]
pub struct Candidate<'a> {
    pub broker: BrokerId,
    pub log: &'a ReplicaLog,
    /// Whether the replica is in the ISR or the ELR, and so should have every acknowledged record.
    pub is_eligible: bool,
    /// Whether the log is in the directory that the metadata names, and not on a replacement disk.
    pub is_in_place: bool,
    /// Whether the log may have lost its last records. As a leader it takes no writes until an operator accepts that.
    pub has_unknown_end: bool,
    /// Whether its log directory is known to have come back from an older copy.
    pub is_older_copy: bool,
}

pub struct LogComparison<'a> {
    /// The replicas that have reported, in assignment order.
    pub candidates: Vec<Candidate<'a>>,
    pub reports: ReportState,
    pub last_leader: Option<BrokerId>,
    /// Whether the cluster has the ELR feature. Without it only the last leader is ever eligible.
    pub has_elr: bool,
    /// The latest leader epoch whose election may have discarded committed records.
    pub lossy_epoch: LeaderEpoch,
    /// Whether records were acknowledged with `durability=relaxed`, so that a mere crash makes a replica ineligible.
    pub is_relaxed: bool,
}

/// Which replicas have reported their logs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ReportState {
    /// A live broker with a replica has not reported yet.
    Pending,
    /// All live brokers have reported, but a broker or an original disk is missing that could hold more records.
    Waiting,
    /// Like `Waiting`, but `ottla.leader.election.wait.ms` has passed.
    WaitOver,
    /// Every replica has reported, and no disk is missing.
    Complete,
}

/// Whether an election may lose acknowledged records.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Unclean {
    Forbidden,
    /// The topic has `unclean.leader.election.enable=true`.
    Allowed,
    /// An administrator has requested an unclean election. Even a replica on an empty new disk may lead.
    Requested,
}

#[derive(Clone, Copy)]
pub struct Winner<'a> {
    pub candidate: Candidate<'a>,
    /// Whether the winner's log contains the log of an ISR or ELR member that shows no sign of a disk rollback.
    pub is_clean: bool,
}

impl<'a> LogComparison<'a> {
    /// The ISR or ELR members that lack committed records of a newer log, so their disks must have been rolled back.
    pub fn rolled_back(&self) -> Replicas {
        let eligible = self.candidates.iter().filter(|candidate| candidate.is_eligible);
        eligible.filter(|candidate| self.is_behind(candidate.log)).map(|candidate| candidate.broker).collect()
    }

    /// The best ISR or ELR member that shows no sign of a disk rollback.
    pub fn trusted(&self) -> Option<Candidate<'a>> {
        self.best(|candidate| self.is_trusted(candidate))
    }

    /// The highest leader epoch in any reported log.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.candidates.iter().map(|candidate| candidate.log.position().0).max()
    }

    /// Chooses the leader, or returns `None` if the partition must wait. The tests have a table of all cases.
    pub fn winner(&self, unclean: Unclean) -> Option<Winner<'a>> {
        // An eligible replica whose process has kept running cannot be a restored copy, so no other report matters.
        let is_proven = |it: &Candidate<'_>| self.is_trusted(it) && it.log.kept_running && !it.log.is_damaged;
        if let Some(candidate) = self.best(is_proven) {
            return Some(Winner { candidate, is_clean: true });
        }
        let trusted = self.trusted();
        let is_due = match self.reports {
            ReportState::Pending => false,
            ReportState::Waiting => unclean != Unclean::Forbidden,
            ReportState::WaitOver => unclean != Unclean::Forbidden || trusted.is_some(),
            ReportState::Complete => true,
        };
        if !is_due {
            return None;
        }
        // A longer log that contains the base wins, in case the base's disk was rolled back unnoticed. A diverging log
        // does not, even with a higher epoch, since its leader may never have replicated it (figure 8 of the Raft
        // paper).
        let base = trusted.or_else(|| self.best_untrusted(unclean))?;
        let candidate = self.best(|it| self.may_lead(it, unclean) && it.log.contains(base.log)).unwrap_or(base);

        if trusted.is_none() && unclean == Unclean::Forbidden && self.hides_loss(&candidate) {
            return None;
        }
        Some(Winner { candidate, is_clean: trusted.is_some() })
    }

    /// Whether records are known to be lost that no log need have, so that writes go on only with an operator's
    /// consent. A log with an unknown end takes no writes without that.
    fn hides_loss(&self, winner: &Candidate<'_>) -> bool {
        // If no other replica was eligible either, the last leader may have acknowledged records alone.
        let may_have_led_alone = self.has_elr && !self.is_relaxed;
        let last_leader = self.candidates.iter().find(|it| Some(it.broker) == self.last_leader);
        let has_lost_end = last_leader.is_some_and(|it| it.has_unknown_end || it.is_older_copy && may_have_led_alone);

        !winner.has_unknown_end && (winner.is_older_copy || has_lost_end)
    }

    /// An empty log on a replacement disk leads only if an administrator has given up on the original disk.
    fn may_lead(&self, candidate: &Candidate<'_>, unclean: Unclean) -> bool {
        let is_empty_replacement = !candidate.is_in_place && candidate.log.end.0 == 0;
        !is_empty_replacement || unclean == Unclean::Requested || self.reports == ReportState::Complete
    }

    fn is_trusted(&self, candidate: &Candidate<'_>) -> bool {
        candidate.is_eligible && candidate.is_in_place && !candidate.has_unknown_end && !self.is_behind(candidate.log)
    }

    /// Whether a newer log has committed records that `log` lacks. Older logs are ignored, since an unclean election
    /// may have discarded their records.
    fn is_behind(&self, log: &ReplicaLog) -> bool {
        self.candidates.iter().any(|other| other.log.position() > log.position() && other.log.has_committed_beyond(log))
    }

    /// Chooses between the newest log and the last leader's, when no replica is trusted. A leader can commit records of
    /// earlier epochs without writing one of its own, so a log with a higher epoch may lack them. But the last leader
    /// may also be back with an old copy, whose records an unclean election has discarded since.
    fn best_untrusted(&self, unclean: Unclean) -> Option<Candidate<'a>> {
        let electable = self.candidates.iter().copied().filter(|it| self.may_lead(it, unclean));
        let newest = electable.min_by_key(|it| Reverse(it.log.position()))?;
        let last_leader = self.candidates.iter().copied().find(|it| Some(it.broker) == self.last_leader);
        let Some(leader) = last_leader.filter(|it| self.may_have_committed_beyond(it, newest.log)) else {
            return Some(newest);
        };
        let predates_loss = |it: &Candidate<'_>| it.log.position().0 < self.lossy_epoch;
        planted!(OldCopyBeatsUncleanElection => return Some(leader));
        if !predates_loss(&leader) {
            // No election since the leader's last record can have discarded what it has committed.
            Some(leader)
        } else if !predates_loss(&newest) {
            // The newest log continues the history that the election chose.
            Some(newest)
        } else if self.is_relaxed {
            // Here the last leader has most likely just crashed.
            Some(leader)
        } else {
            // Both logs predate the election, so nothing shows which one it chose. Either may have acknowledged records.
            (unclean != Unclean::Forbidden).then_some(newest)
        }
    }

    /// Whether the last leader's log may have committed records that `newest` lacks, and shows no sign of a rollback.
    ///
    /// A crash can lose the high watermark that would prove this. On a relaxed topic a crash is also the usual reason
    /// why nobody is eligible, so there an intact log needs no proof.
    fn may_have_committed_beyond(&self, leader: &Candidate<'_>, newest: &ReplicaLog) -> bool {
        let has_only_crashed = self.is_relaxed && leader.is_in_place && !leader.log.is_damaged;
        (leader.log.has_committed_beyond(newest) || has_only_crashed) && !self.is_behind(leader.log)
    }

    /// Picks the best log. Among equal logs, an ISR or ELR member wins, then the first in assignment order.
    fn best(&self, is_wanted: impl Fn(&Candidate<'a>) -> bool) -> Option<Candidate<'a>> {
        let rank = |it: &Candidate<'_>| {
            Reverse((!it.log.is_damaged, it.log.position(), it.is_eligible, it.is_in_place, !it.is_older_copy))
        };
        self.candidates.iter().copied().filter(is_wanted).min_by_key(rank)
    }
}

#[cfg(test)]
mod tests;
