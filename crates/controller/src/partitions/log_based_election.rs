//! Chooses a leader by comparing the replicas' logs, for a partition with no live ISR member. The metadata alone is not
//! enough, because an ELR member may have restarted from an older copy of its disk. This file is stateless;
//! `replica_log_reports` collects the reports and tracks the wait.

use std::cmp::Reverse;

use metadata::Replicas;
use metadata::replica_log_comparison::ReplicaLog;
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
}

pub struct LogComparison<'a> {
    /// The replicas that have reported, in assignment order.
    pub candidates: Vec<Candidate<'a>>,
    /// Whether a live broker with a replica has not reported yet.
    pub lacks_report: bool,
    /// Whether every replica has reported, and no original disk is missing that could hold more records.
    pub is_complete: bool,
    /// Whether `ottla.leader.election.wait.ms` has passed while waiting for offline replicas.
    pub is_wait_over: bool,
    pub last_leader: Option<BrokerId>,
    /// Whether the topic has `durability=relaxed`, so that a mere crash makes a replica ineligible.
    pub is_relaxed: bool,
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

    pub fn winner(&self, unclean: Unclean) -> Option<Winner<'a>> {
        let is_proven = |candidate: &Candidate<'_>| candidate.log.kept_running && !candidate.log.is_damaged;
        if let Some(candidate) = self.best(|candidate| self.is_trusted(candidate) && is_proven(candidate)) {
            return Some(Winner { candidate, is_clean: true });
        }
        let trusted = self.trusted();
        let is_due = self.is_complete || unclean != Unclean::Forbidden || self.is_wait_over && trusted.is_some();
        if self.lacks_report || !is_due {
            return None;
        }
        let may_lead = |candidate: &Candidate<'_>| {
            candidate.is_in_place || candidate.log.end.0 > 0 || unclean == Unclean::Requested || self.is_complete
        };
        // A longer log that contains the best ISR or ELR member's log wins, in case that member's disk was rolled back
        // unnoticed. A diverging log does not, even with a higher epoch, since its leader may never have replicated it
        // (figure 8 of the Raft paper).
        let base = trusted.or_else(|| self.best_untrusted(may_lead))?;
        let candidate = self.best(|candidate| may_lead(candidate) && candidate.log.contains(base.log)).unwrap_or(base);
        Some(Winner { candidate, is_clean: trusted.is_some() })
    }

    fn is_trusted(&self, candidate: &Candidate<'_>) -> bool {
        candidate.is_eligible && candidate.is_in_place && !self.is_behind(candidate.log)
    }

    /// Whether a newer log has committed records that `log` lacks. Older logs are ignored, since an unclean election
    /// may have discarded their records.
    fn is_behind(&self, log: &ReplicaLog) -> bool {
        self.candidates.iter().any(|other| other.log.position() > log.position() && other.log.has_committed_beyond(log))
    }

    /// Picks the newest log, or the last leader's if that has committed records which the newest lacks. If each has
    /// committed records that the other lacks, the newer ones have replaced the older in an unclean election.
    ///
    /// A crash can lose the high watermark that would prove this. On a relaxed topic a crash is also the usual reason
    /// why nobody is eligible, so there the last leader's log counts unless it shows a sign of a rollback.
    fn best_untrusted(&self, may_lead: impl Fn(&Candidate<'_>) -> bool) -> Option<Candidate<'a>> {
        let newest = self.candidates.iter().copied().filter(may_lead).min_by_key(|it| Reverse(it.log.position()))?;
        let last_leader = self.candidates.iter().copied().find(|candidate| Some(candidate.broker) == self.last_leader);
        let has_only_crashed = |leader: &Candidate<'_>| {
            self.is_relaxed && leader.is_in_place && !leader.log.is_damaged && !self.is_behind(leader.log)
        };
        let has_committed =
            |leader: &Candidate<'_>| leader.log.has_committed_beyond(newest.log) && !self.is_behind(leader.log);
        Some(last_leader.filter(|leader| has_committed(leader) || has_only_crashed(leader)).unwrap_or(newest))
    }

    /// Picks the best log. Among equal logs, an ISR or ELR member wins, then the first in assignment order.
    fn best(&self, is_wanted: impl Fn(&Candidate<'a>) -> bool) -> Option<Candidate<'a>> {
        let rank =
            |it: &Candidate<'_>| Reverse((!it.log.is_damaged, it.log.position(), it.is_eligible, it.is_in_place));
        self.candidates.iter().copied().filter(is_wanted).min_by_key(rank)
    }
}
