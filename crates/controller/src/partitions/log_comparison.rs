//! Chooses a leader by the logs of the replicas, for a partition whose leader has no running successor in the ISR. The
//! metadata alone cannot: a member of the ELR may have come back with an older copy of its disk. This file has the
//! rule and no state; `leaderless` collects the reports and keeps the time.

use std::cmp::Reverse;

use metadata::Replicas;
use metadata::replica_log::ReplicaLog;
use record::BrokerId;

/// A replica on a running broker that has described its log.
#[derive(Clone, Copy)]
pub struct Candidate<'a> {
    pub broker: BrokerId,
    pub log: &'a ReplicaLog,
    /// By the metadata the replica has every acknowledged record: it is in the ISR or the ELR.
    pub is_eligible: bool,
    /// The log is in the directory that the metadata names, and not on a disk that has taken its place.
    pub is_in_place: bool,
}

pub struct LogComparison<'a> {
    /// In the order of the partition's replicas.
    pub candidates: Vec<Candidate<'a>>,
    /// A running broker has not reported yet.
    pub lacks_report: bool,
    /// Every replica is a candidate, and no disk is missing that could have more.
    pub is_complete: bool,
    /// The controller has waited long enough for absent replicas.
    pub is_wait_over: bool,
    pub last_leader: Option<BrokerId>,
}

/// Whether an election may give up acknowledged records.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Unclean {
    Forbidden,
    /// `unclean.leader.election.enable`
    Allowed,
    /// An operator has asked for the election. Even a replica on an empty new disk may lead.
    Requested,
}

#[derive(Clone, Copy)]
pub struct Winner<'a> {
    pub candidate: Candidate<'a>,
    /// The log contains that of an eligible replica which shows no sign of a rollback.
    pub is_clean: bool,
}

impl<'a> LogComparison<'a> {
    /// The eligible replicas that lack records which a newer log has committed.
    pub fn rolled_back(&self) -> Replicas {
        let eligible = self.candidates.iter().filter(|candidate| candidate.is_eligible);
        eligible.filter(|candidate| self.is_behind(candidate.log)).map(|candidate| candidate.broker).collect()
    }

    /// The best of the eligible replicas that show no sign of a rollback.
    pub fn trusted(&self) -> Option<Candidate<'a>> {
        self.best(|candidate| self.is_trusted(candidate))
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
        // A longer log that contains the trusted one wins, in case that was rolled back unnoticed. A log that diverges
        // from it does not, even with a higher epoch: its leader may have written alone (figure 8 of Raft's paper).
        let base = trusted.or_else(|| self.best_untrusted(may_lead))?;
        let candidate = self.best(|candidate| may_lead(candidate) && candidate.log.contains(base.log)).unwrap_or(base);
        Some(Winner { candidate, is_clean: trusted.is_some() })
    }

    fn is_trusted(&self, candidate: &Candidate<'_>) -> bool {
        candidate.is_eligible && candidate.is_in_place && !self.is_behind(candidate.log)
    }

    /// An older log proves nothing: an unclean election may have given up what it had committed.
    fn is_behind(&self, log: &ReplicaLog) -> bool {
        self.candidates.iter().any(|other| other.log.position() > log.position() && other.log.has_committed_beyond(log))
    }

    /// The newest log, unless the last leader has committed records that it lacks.
    fn best_untrusted(&self, may_lead: impl Fn(&Candidate<'_>) -> bool) -> Option<Candidate<'a>> {
        let newest = self.candidates.iter().copied().filter(may_lead).min_by_key(|it| Reverse(it.log.position()))?;
        let last_leader = self.candidates.iter().copied().find(|candidate| Some(candidate.broker) == self.last_leader);
        Some(last_leader.filter(|leader| leader.log.has_committed_beyond(newest.log)).unwrap_or(newest))
    }

    /// Among equal logs an eligible replica wins, and then the first of the assignment.
    fn best(&self, is_wanted: impl Fn(&Candidate<'a>) -> bool) -> Option<Candidate<'a>> {
        let rank =
            |it: &Candidate<'_>| Reverse((!it.log.is_damaged, it.log.position(), it.is_eligible, it.is_in_place));
        self.candidates.iter().copied().filter(is_wanted).min_by_key(rank)
    }
}
