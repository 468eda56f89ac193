//! Protects elections from a voter that was restored from an older copy of its disk, and has unknowingly lost committed
//! records. Until it has caught up with a leader, every newly started voter compares the logs of all voters, and votes
//! only for a candidate with the most complete one. It waits a limited time for absent voters.
use std::time::Duration;

use env::Instant;
use record::{BrokerId, LeaderEpoch, OffsetAndEpoch};

use super::voter_probes::Target;
use super::{EpochState, RaftStateMachine};
use crate::kraft::message::{Identity, LogReport};

#[derive(Debug)]
pub(super) struct StartupLogCheck {
    /// The epoch that was found on disk at startup.
    epoch: LeaderEpoch,
    /// When another voter first responded. The wait for absent voters starts then, as no election was possible before.
    contact_at: Option<Instant>,
    /// Whether the wait for absent voters is over, so that only the responding ones are compared.
    has_timed_out: bool,
    /// Whether this replica has the most complete log, and has scheduled its candidacy.
    is_scheduled: bool,
}

/// How many epochs an election skips if some voters are absent. A restored replica may have forgotten a vote, and two
/// leaders in one epoch would write different records at the same offsets, which fetches cannot detect.
const EPOCHS_SKIPPED: i32 = 100;

impl StartupLogCheck {
    pub fn new(epoch: LeaderEpoch) -> Self {
        Self { epoch, contact_at: None, has_timed_out: false, is_scheduled: false }
    }
}

impl RaftStateMachine {
    /// The state of this replica's log, for a controller that probes it.
    pub(super) fn log_report(&self) -> LogReport {
        LogReport {
            last: self.log.last(),
            is_electable: !self.is_log_empty()
                && !self.is_suspect
                && self.voters.may_lead(self.config.own.key, self.committed),
            is_starting: self.start_check.is_some(),
            has_leader: self.has_live_leader(),
        }
    }

    /// Whether this replica must withhold its vote, for now, from a candidate whose log ends at `last`.
    pub(super) fn withholds_vote(&self, last: OffsetAndEpoch) -> bool {
        let Some(check) = &self.start_check else { return false };
        let Some(probes) = self.active_probes() else { return true };
        // A restored disk may predate the quorum's growth, so even a sole voter probes each configured address once.
        let is_only = self.voters.latest().is_only(self.config.own.key);
        let is_pending = is_only && probes.targets.iter().any(|target| target.responds.is_none());
        let is_waiting = !check.has_timed_out && !self.unheard_voters().is_empty();
        is_pending || is_waiting || self.reports().any(|(_, report)| report.is_electable && report.last > last)
    }

    /// Whether the other voters have given up waiting for this one, as the skipped epochs show.
    pub(super) fn has_missed_the_wait(&self) -> bool {
        self.start_check.is_some() && self.epoch.0 - self.log.last_epoch().0 > EPOCHS_SKIPPED / 2
    }

    /// The absent voters whose logs this replica is waiting to compare.
    pub(super) fn awaited_voters(&self) -> Vec<BrokerId> {
        let is_waiting =
            self.start_check.as_ref().is_some_and(|check| check.contact_at.is_some() && !check.has_timed_out);
        if is_waiting { self.unheard_voters() } else { Vec::new() }
    }

    fn unheard_voters(&self) -> Vec<BrokerId> {
        let Some(probes) = self.active_probes() else { return Vec::new() };
        // Kafka's voters neither report their logs nor wait, so beside them a wait would only prolong the outage.
        // During a takeover an absent voter may be one of them, which a node cannot tell once it is down.
        if self.config.replaces_voter || self.responses().any(|identity| identity.is_kafka_follower) {
            return Vec::new();
        }
        let others = self.voters.latest().iter().map(|voter| voter.key.id).filter(|id| !self.is_own(*id));
        others.filter(|id| probes.targets.iter().all(|target| target.node() != Some(*id))).collect()
    }

    /// The probe responses to compare: all of them during the wait, and afterwards only those of reachable nodes.
    fn responses(&self) -> impl Iterator<Item = &Identity> {
        let has_timed_out = self.start_check.as_ref().is_some_and(|check| check.has_timed_out);
        let counts = move |target: &&Target| !has_timed_out || target.responds == Some(true);
        let targets = self.active_probes().into_iter().flat_map(|probes| &probes.targets);
        targets.filter(counts).filter_map(|target| target.identity.as_ref())
    }

    /// The log reports in the probe responses. Kafka's nodes and older Ottla releases send one only as leaders.
    fn reports(&self) -> impl Iterator<Item = (Option<BrokerId>, LogReport)> {
        self.responses().filter_map(|identity| Some((identity.own.map(|own| own.id), identity.log?)))
    }

    /// Starts the wait for absent voters when a Vote request arrives, even if this replica's probes all fail.
    pub(super) fn note_candidate(&mut self, now: Instant) {
        if let Some(check) = &mut self.start_check {
            check.contact_at.get_or_insert(now);
            self.probes.iter_mut().for_each(|probes| probes.next_at = probes.next_at.min(now));
        }
    }

    /// Restarts the comparison of logs, because the leader was lost before this replica had caught up.
    pub(super) fn restart_check(&mut self) {
        self.start_check = self.start_check.take().map(|check| StartupLogCheck::new(check.epoch));
    }

    /// Whether to probe at the fast rate. A replica that has reached no other voter for a long time slows down.
    pub(super) fn start_check_is_urgent(&self, now: Instant) -> bool {
        let is_early =
            self.active_probes().is_none_or(|probes| now < probes.began_at + self.config.timing.start_wait());
        self.start_check.as_ref().is_some_and(|check| check.contact_at.is_some() || is_early)
    }

    /// Handles the timeouts of the log comparison, and schedules an election. Returns when to call this again.
    pub(super) fn advance_start_check(&mut self, now: Instant) -> Instant {
        let has_contact = self.responses().next().is_some();
        let is_probing = self.active_probes().is_some() && !self.has_live_leader();
        let wait = self.config.timing.start_wait();
        let Some(check) = self.start_check.as_mut().filter(|_| is_probing) else { return Instant::NEVER };
        if has_contact {
            check.contact_at.get_or_insert(now);
        }
        let Some(contact_at) = check.contact_at else { return Instant::NEVER };
        // The voter with the best log may be unable to win, for example in a partition. After `end_at`, plain Raft
        // decides.
        let (timeout_at, end_at) = (contact_at + wait, contact_at + wait * 3 / 2);
        if now >= end_at {
            self.start_check = None;
            return Instant::NEVER;
        }
        let times_out = now >= timeout_at && !std::mem::replace(&mut check.has_timed_out, true);
        let epoch = LeaderEpoch(check.epoch.0.saturating_add(EPOCHS_SKIPPED));
        // A voter that has lost its log counts as absent, since the epochs that it has seen are unknown.
        let has_lost_its_log = |(id, report): (Option<BrokerId>, LogReport)| {
            !report.is_electable && id.is_some_and(|id| self.voters.latest().get(id).is_some())
        };
        let lacks_voter =
            if self.unheard_voters().is_empty() { self.reports().any(has_lost_its_log) } else { times_out };
        let is_led = self.reports().any(|(_, report)| report.has_leader);
        if lacks_voter && self.log_report().is_electable && !is_led && self.epoch < epoch {
            self.become_unattached(epoch, None, now);
        }
        self.schedule_election(now);
        if now < timeout_at { timeout_at } else { end_at }
    }

    /// Schedules an early election if all voters have just started, so that there is no leader to wait for. Voters with
    /// equally complete logs are staggered by node id.
    fn schedule_election(&mut self, now: Instant) {
        let is_leaderless = |identity: &Identity| {
            identity.log.is_some_and(|report| !report.has_leader && (report.is_starting || !report.is_electable))
        };
        let is_due = self.start_check.as_ref().is_some_and(|check| !check.is_scheduled);
        if !is_due || !self.may_campaign() || !self.responses().all(is_leaderless) {
            return;
        }
        let (own, last) = (Some(self.config.own.key.id), self.log.last());
        let before = self.reports().filter(|(id, report)| report.is_electable && report.last == last && *id < own);
        // The delay gives the other voters time to probe this one first.
        let delay: Duration = self.config.timing.discovery_interval * (2 + 4 * before.count() as u32);
        match &mut self.state {
            EpochState::Unattached { until } | EpochState::Resigned { until, .. } => *until = now + delay,
            EpochState::Follower(follower) => follower.until = now + delay,
            _ => {}
        }
        self.start_check.iter_mut().for_each(|check| check.is_scheduled = true);
    }
}
