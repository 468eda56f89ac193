//! The decisions of an election in which the bucket takes part: whether a replica consults the head before it reports
//! its log, how long it waits for that, and what becomes of the log. Nothing here does I/O.
use std::time::Duration;

use env::Instant;
use planted_bugs::planted;
use record::LeaderEpoch;
use tier::format::{Fit, Purpose};

/// The report goes with the next heartbeat, so that an election waits for about 10 s in all.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(8);

/// What is known of a replica of a leaderless partition, without the bucket.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Standing {
    pub purpose: Purpose,
    /// Whether this replica or another one runs, and should have every acknowledged record.
    pub eligible_runs: bool,
    /// Whether this replica is in the ISR or the ELR.
    pub is_listed: bool,
    /// Whether this replica is eligible, and has been in the ISR since the broker started.
    pub is_proven: bool,
    /// Whether the log has records below its high watermark. An unfinished download of a backup has none.
    pub has_committed: bool,
    /// Whether the log is an unfinished or an older copy, or a read of the head has shown that the backup has records which it lacks.
    pub is_behind: bool,
    /// Whether the log has offsets of groups, and is no unfinished copy. Newer ones from the backup could lie beyond the
    /// ends of topics that have gone back too, so that consumers would skip records.
    pub has_group_offsets: bool,
    /// `remote.log.copy.disable`
    pub is_copy_disabled: bool,
}

/// What must precede a log report. Each includes those before it.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Need {
    #[default]
    Nothing,
    /// The head is read, if the store responds in time.
    Read,
    /// The head is claimed, or read if the cluster is not the owner, however long that takes.
    Claim,
}

impl Standing {
    /// An eligible replica that has restarted reads the head too, since its disk may be a copy that nobody has noticed.
    pub fn need(self) -> Need {
        planted!(ReportWithoutHead => return Need::Nothing);
        match self.purpose {
            _ if self.is_proven || self.has_group_offsets => Need::Nothing,
            // A replica that is out of sync catches up from the leader, which is cheaper than a download. The leader
            // also knows whether a late write of a switch-off can still empty the head.
            _ if self.eligible_runs && !self.is_listed => Need::Nothing,
            Purpose::Backup if self.is_behind => Need::Claim,
            _ if self.eligible_runs || self.is_copy_disabled => Need::Read,
            Purpose::Backup if self.has_committed => Need::Read,
            Purpose::Backup | Purpose::Tiered => Need::Claim,
        }
    }
}

/// How far a replica has come in one leader epoch without a leader.
#[derive(Debug, Default)]
pub(super) struct Consultation {
    pub epoch: Option<LeaderEpoch>,
    pub since: Instant,
    pub need: Need,
    pub done: Need,
    pub is_queued: bool,
    pub is_resetting: bool,
    /// Whether the controller may elect this replica by its report, so that the log must not change.
    pub is_reported: bool,
    pub was_reported: bool,
    /// Whether the backup must be downloaded. The replica does not hold up the election of another meanwhile.
    pub is_behind: bool,
    /// Why the last attempt has failed.
    pub problem: Option<String>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Report {
    Log,
    /// No report is sent, so the election waits.
    Withheld,
    /// The log is reported as unknown, so that an earlier report of it no longer counts.
    Unknown,
}

impl Consultation {
    pub fn is_waiting(&self) -> bool {
        !self.is_reported && self.done < self.need
    }

    /// Decides what the next heartbeat says. A limited wait counts from `progress_at` if that is later than its start.
    pub fn report(&mut self, need: Need, progress_at: Instant, now: Instant) -> Report {
        let is_over = need == Need::Read && (self.is_reported || self.since.max(progress_at) + WAIT_MAX <= now);
        self.need = need;
        self.is_reported = !self.is_resetting && (self.done >= need || is_over);
        self.was_reported |= self.is_reported;
        match (self.is_reported, self.was_reported || self.is_behind) {
            (true, _) => Report::Log,
            (false, true) => Report::Unknown,
            (false, false) => Report::Withheld,
        }
    }
}

/// How a log compares with a head that has records for the same purpose.
#[derive(Clone, Debug)]
pub(crate) struct Comparison {
    pub fit: Fit,
    /// Whether the bucket is known to have every record on this disk, or in a backup the one that supersedes it.
    pub is_contained: bool,
    /// The leader epochs of the last records.
    pub log_epoch: LeaderEpoch,
    pub head_epoch: LeaderEpoch,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Action {
    /// The log continues the bucket's records.
    Continue,
    /// The log stays as it is, and is in conflict with the head if it is elected.
    Keep,
    Replace {
        sets_aside: bool,
    },
}

impl Comparison {
    pub(super) fn action(&self, is_owner: bool) -> Action {
        match self.fit {
            Fit::Fits => Action::Continue,
            // The log's last records are newer than all in the bucket, which has deleted its own at those offsets.
            Fit::Shorter if !self.head_epoch.is_none() && self.log_epoch > self.head_epoch => Action::Keep,
            Fit::Shorter => Action::Replace { sets_aside: !self.is_contained },
            Fit::Conflict(_) if is_owner && self.head_epoch > self.log_epoch => Action::Replace { sets_aside: true },
            Fit::Conflict(_) | Fit::CompactedDifferently => Action::Keep,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replica_that_may_lack_uploaded_records_waits_without_limit() {
        let (tiered, backup) = (Standing::default(), Standing { purpose: Purpose::Backup, ..Standing::default() });
        let eligible = Standing { eligible_runs: true, is_listed: true, ..backup };
        for (standing, need) in [
            (tiered, Need::Claim),
            (Standing { has_committed: true, ..tiered }, Need::Claim),
            (Standing { is_copy_disabled: true, ..tiered }, Need::Read),
            (Standing { eligible_runs: true, ..tiered }, Need::Nothing),
            (Standing { eligible_runs: true, is_listed: true, ..tiered }, Need::Read),
            (Standing { eligible_runs: true, is_proven: true, ..tiered }, Need::Nothing),
            (backup, Need::Claim),
            (Standing { has_committed: true, ..backup }, Need::Read),
            (Standing { has_committed: true, is_behind: true, ..backup }, Need::Claim),
            (Standing { eligible_runs: true, is_behind: true, ..backup }, Need::Nothing),
            (Standing { has_group_offsets: true, is_behind: true, ..backup }, Need::Nothing),
            (eligible, Need::Read),
            (Standing { is_behind: true, ..eligible }, Need::Claim),
            (Standing { is_proven: true, ..eligible }, Need::Nothing),
        ] {
            assert_eq!(standing.need(), need, "{standing:?}");
        }
    }

    #[test]
    fn a_report_without_a_claim_counts_only_while_an_eligible_replica_runs() {
        let at = |seconds| Instant::default() + Duration::from_secs(seconds);
        let mut consultation = Consultation::default();
        for (second, progress, need, done, report) in [
            (7, 0, Need::Read, Need::Nothing, Report::Withheld),
            (8, 5, Need::Read, Need::Nothing, Report::Withheld),
            (13, 5, Need::Read, Need::Nothing, Report::Log),
            (14, 14, Need::Read, Need::Nothing, Report::Log),
            (900, 0, Need::Claim, Need::Nothing, Report::Unknown),
            (901, 0, Need::Claim, Need::Read, Report::Unknown),
            (902, 0, Need::Claim, Need::Claim, Report::Log),
        ] {
            consultation.done = done;
            assert_eq!(consultation.report(need, at(progress), at(second)), report, "second {second}");
        }
        let mut resetting = Consultation { is_resetting: true, ..Consultation::default() };
        assert_eq!(resetting.report(Need::Read, at(0), at(60)), Report::Withheld);
    }

    #[test]
    fn a_log_gives_way_only_to_a_continuation_or_to_a_later_history_of_the_owner() {
        let conflict = || Fit::Conflict(String::new());
        for (fit, is_contained, log_epoch, is_owner, action) in [
            (Fit::Fits, false, 5, true, Action::Continue),
            (Fit::Shorter, true, 5, false, Action::Replace { sets_aside: false }),
            (Fit::Shorter, true, -1, true, Action::Replace { sets_aside: false }),
            (Fit::Shorter, false, 4, true, Action::Replace { sets_aside: true }),
            (Fit::Shorter, false, 6, true, Action::Keep),
            (conflict(), false, 4, true, Action::Replace { sets_aside: true }),
            (conflict(), false, 4, false, Action::Keep),
            (conflict(), false, 5, true, Action::Keep),
        ] {
            let comparison =
                Comparison { fit, is_contained, log_epoch: LeaderEpoch(log_epoch), head_epoch: LeaderEpoch(5) };
            assert_eq!(comparison.action(is_owner), action, "{comparison:?}");
        }
    }
}
