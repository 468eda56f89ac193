//! The leader's handling of Fetch requests. It responds with records, a diverging epoch or a snapshot id, and advances
//! the high watermark from the followers' fetch offsets.
use std::time::Duration;

use env::Instant;
use planted_bugs::planted;
use protocol::ErrorCode;
use record::{LeaderEpoch, Offset};

use super::leader_state::DelayedFetch;
use super::{Anomaly, Effect, EpochState, RaftStateMachine, Token};
use crate::kraft::log_offsets_and_epochs::FetchValidation;
use crate::kraft::message::{Fetch, FetchOutcome, QuorumResponse, ResponseBody};
use crate::kraft::replica::ReplicaKey;

/// The error for a follower whose high watermark shows that the leader lacks committed records. Kafka's leaders never
/// send this code for the metadata log, and its followers only log it.
pub const LEADER_LACKS_COMMITTED: ErrorCode = ErrorCode::OffsetOutOfRange;

/// The upper limit on a fetch's `max_wait_ms`.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// The maximum number of delayed fetches. Further fetches get an immediate response.
const DELAYED_FETCHES_MAX: usize = 10_000;
/// A fetch with an epoch that is further ahead causes no election, so that one request cannot use up the epochs.
const FORGOTTEN_EPOCHS_MAX: i32 = 1000;

impl RaftStateMachine {
    /// Checks that this replica is the leader of `epoch` (Kafka's `validateLeaderOnlyRequest`).
    pub(super) fn check_leads(&self, epoch: LeaderEpoch) -> ErrorCode {
        match () {
            () if epoch < self.epoch => ErrorCode::FencedLeaderEpoch,
            () if epoch > self.epoch => ErrorCode::UnknownLeaderEpoch,
            () if !matches!(self.state, EpochState::Leader(_)) => ErrorCode::NotLeaderOrFollower,
            () if self.is_stopping => ErrorCode::BrokerNotAvailable,
            () => ErrorCode::None,
        }
    }

    pub(super) fn fetch(&mut self, token: Token, from: ReplicaKey, epoch: LeaderEpoch, fetch: Fetch, now: Instant) {
        if fetch.wait_ms_max < 0 || fetch.offset.is_none() || fetch.last_epoch.is_none() || fetch.last_epoch > epoch {
            return self.respond(token, self.response_for(from, ErrorCode::InvalidRequest, ResponseBody::Nothing));
        }
        if from.id.is_none() && (self.is_log_empty() || self.recovers_epoch()) {
            // The sender may be recovering its epoch, and this replica cannot vouch for its own.
            return self.respond_with_error(token, ErrorCode::BrokerNotAvailable);
        }
        let error = self.check_leads(epoch);
        if error != ErrorCode::None {
            self.respond(token, self.response_for(from, error, ResponseBody::Nothing));
            if self.is_overtaken_by(epoch, fetch) {
                self.become_unattached(epoch, None, now);
            }
            return;
        }
        let response = self.serve(from, fetch, now);
        let EpochState::Leader(leading) = &mut self.state else { unreachable!("a fetch does not end a leadership") };
        let has_records = fetch.offset < self.log.end;
        let has_news = match fetch.known_high_watermark() {
            Some(known) => leading.high_watermark > Some(known),
            None => leading.has_advanced_for(from),
        };
        let is_valid = matches!(
            &response,
            QuorumResponse::Partition { body: ResponseBody::Fetched { found: FetchOutcome::Records { .. }, .. }, .. }
        );
        if !is_valid
            || has_records
            || has_news
            || fetch.wait_ms_max == 0
            || leading.delayed.len() >= DELAYED_FETCHES_MAX
        {
            self.respond(token, response);
            return;
        }
        let until = now + Duration::from_millis(fetch.wait_ms_max as u64).min(WAIT_MAX);
        leading.delayed.push(DelayedFetch { token, from, fetch, until });
    }

    /// Whether a replica is in a later epoch than this leader, without records of it. The voters that began that epoch may
    /// have been restored from older copies, and the replica follows nobody until there is an election above it.
    fn is_overtaken_by(&self, epoch: LeaderEpoch, fetch: Fetch) -> bool {
        let is_ahead = (1..=FORGOTTEN_EPOCHS_MAX).contains(&epoch.0.saturating_sub(self.epoch.0));
        is_ahead && fetch.last_epoch <= self.epoch && matches!(self.state, EpochState::Leader(_))
    }

    /// Validates a fetch, records the follower's progress, and builds the response.
    fn serve(&mut self, from: ReplicaKey, fetch: Fetch, now: Instant) -> QuorumResponse {
        let found = match self.log.validate_fetch(fetch.offset, fetch.last_epoch) {
            FetchValidation::Valid => FetchOutcome::Records { from: fetch.offset },
            FetchValidation::Diverges(end) => FetchOutcome::Diverges(end),
            FetchValidation::NeedsSnapshot(id) => FetchOutcome::Snapshot(id),
        };
        let knows = fetch.known_high_watermark().unwrap_or(Offset::ZERO);
        let keeps = match found {
            FetchOutcome::Records { .. } => fetch.offset,
            FetchOutcome::Diverges(end) => end.offset,
            FetchOutcome::Snapshot(id) => id.offset,
        };
        if keeps < knows {
            // The fetch is rejected, since a Kafka follower crashes when told to truncate committed records.
            self.report_anomaly(Anomaly::FollowerKnowsMore { from, committed: knows, keeps });
            return QuorumResponse::Error(LEADER_LACKS_COMMITTED);
        }
        if matches!(found, FetchOutcome::Snapshot(id) if self.damaged_snapshot == Some(id)) {
            return QuorumResponse::Error(ErrorCode::UnknownServerError);
        }
        let log_end = self.log.end;
        if let (FetchOutcome::Records { from: offset }, EpochState::Leader(leading)) = (found, &mut self.state)
            && !from.id.is_none()
            && leading.fetched(from, offset, log_end, now)
        {
            self.high_watermark_moved(now);
        }
        if matches!(&self.state, EpochState::Leader(leading) if leading.is_voter_id_shared(from.id)) {
            self.report_anomaly(Anomaly::VoterIdShared { id: from.id });
        }
        self.response_for(from, ErrorCode::None, self.fetched(found))
    }

    fn fetched(&self, found: FetchOutcome) -> ResponseBody {
        let EpochState::Leader(leading) = &self.state else { unreachable!("only a leader is fetched from") };
        ResponseBody::Fetched { log_start: self.log.start, high_watermark: leading.high_watermark, found }
    }

    /// The response to a valid fetch at `offset`. The request handler adds any records that exist.
    pub(super) fn empty_fetch_response(&self, to: ReplicaKey, offset: Offset) -> QuorumResponse {
        self.response_for(to, ErrorCode::None, self.fetched(FetchOutcome::Records { from: offset }))
    }

    /// Completes the delayed fetches after the leader has appended records.
    pub(super) fn log_grew(&mut self, now: Instant) {
        planted!(LeaderCountsUnsynced in self => self.log.durable_end = self.log.end);
        self.complete_delayed_fetches(now);
        // The append may have changed the voters, and so the high watermark.
        self.own_end_moved(now);
    }

    /// Recomputes the high watermark after the leader's own log was synced, or the voter set has changed.
    pub(super) fn own_end_moved(&mut self, now: Instant) {
        planted!(CommitOldEpochs in self => if let EpochState::Leader(leading) = &mut self.state {
            leading.epoch_start = Offset(-1);
        });
        if let EpochState::Leader(leading) = &mut self.state
            && leading.own_end(self.log.durable_end)
        {
            self.high_watermark_moved(now);
        }
    }

    fn high_watermark_moved(&mut self, now: Instant) {
        let EpochState::Leader(leading) = &self.state else { return };
        let Some(high_watermark) = leading.high_watermark else { return };
        self.learn_committed(high_watermark);
        self.change_committed(high_watermark);
        self.complete_delayed_fetches(now);
    }

    /// Advances this replica's high watermark to `end`, and notifies the consumers of committed records.
    pub(super) fn learn_committed(&mut self, end: Offset) {
        assert!(end <= self.log.end, "the high watermark is within the log");
        if end > self.committed {
            self.committed = end;
            self.effects.push(Effect::Committed { end });
            self.note_membership();
        }
    }

    /// Completes all delayed fetches, because there are new records or the high watermark has advanced.
    fn complete_delayed_fetches(&mut self, now: Instant) {
        let EpochState::Leader(leading) = &mut self.state else { return };
        for delayed in std::mem::take(&mut leading.delayed) {
            // The follower's progress was already recorded when its fetch arrived.
            let fit = self.log.validate_fetch(delayed.fetch.offset, delayed.fetch.last_epoch);
            let response = match fit {
                FetchValidation::Valid => self.empty_fetch_response(delayed.from, delayed.fetch.offset),
                FetchValidation::Diverges(_) | FetchValidation::NeedsSnapshot(_) => {
                    self.serve(delayed.from, delayed.fetch, now)
                }
            };
            self.respond(delayed.token, response);
        }
    }
}
