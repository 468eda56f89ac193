//! One partition of a link, for as long as this broker leads it in one epoch and its topic keeps its state.
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use env::sync::Mutex;
use metadata::Topic;
use private_api::links::{FetchState, LinkedTopic, MirrorEnds, TopicState};
use record::{LeaderEpoch, Offset, Timestamp, TopicId};
use replication::Partition;

use super::start_check::LateStart;
use crate::context::Context;

/// A producer that is refused retries within this time.
const PRODUCER_WAITS_FOR: Duration = Duration::from_secs(60);

pub(super) struct Mirror {
    pub replica: Arc<Partition>,
    pub epoch: LeaderEpoch,
    pub rules: Arc<TopicRules>,
    pub progress: Mutex<Progress>,
}

pub(super) struct Progress {
    fetch_state: FetchState,
    /// The mirror had all that its source had at this time.
    pub caught_up_ms: i64,
    /// When the last absence of the link has ended, as far as this leader knows.
    pub resumed_ms: i64,
    /// See [`MirrorEnds::awaits_unverified_mark`]. The mark changes the topic's rules, which begins another mirror.
    pub awaits_unverified_mark: bool,
    /// The last stable offset of the recovery point, once this leader has heard of that.
    pub point_offset: Offset,
    /// Whether `caught_up_ms` includes what the coordinator knows.
    pub has_heard_of_point: bool,
    /// It is `Offset::NONE` until the source has told it.
    pub source_log_start: Offset,
    /// The last late start that retention was found to explain.
    pub explained_start: Option<LateStart>,
    pub skipped_end: Option<Offset>,
    /// The source's leader epoch of the last batch, once that was appended or found to be equal.
    pub source_epoch: Option<LeaderEpoch>,
    pub source_compaction: Option<SourceCompaction>,
    refused_producer_at: Option<Instant>,
}

/// What the source itself has said about the topic's configs.
#[derive(Clone, Copy)]
pub(super) struct SourceCompaction {
    pub told_ms: i64,
    /// It is `None` if the topic is not compacted.
    pub delete_retention_ms: Option<i64>,
}

#[derive(PartialEq)]
pub(super) struct TopicRules {
    pub id: TopicId,
    pub name: Arc<str>,
    pub linked: LinkedTopic,
    pub is_compacted: bool,
    pub delete_retention_ms: i64,
    /// Each is `None` if it deletes nothing.
    pub retention_ms: Option<i64>,
    pub retention_bytes: Option<u64>,
}

impl TopicRules {
    pub fn of_link(context: &Context, link: &str) -> Vec<Arc<TopicRules>> {
        let (image, broker) = (context.image(), &context.broker);
        let rules_of = |(topic, linked): (&Arc<Topic>, LinkedTopic)| {
            let config = image.topic_config(&topic.name, broker.node_id, broker.replicas.broker_configs());
            Arc::new(TopicRules {
                id: topic.id,
                name: topic.name.clone(),
                linked,
                is_compacted: config.cleanup.compact,
                delete_retention_ms: config.delete_retention_ms,
                retention_ms: config.retention_ms.filter(|_| config.cleanup.delete),
                retention_bytes: config.retention_bytes.filter(|_| config.cleanup.delete),
            })
        };
        image.topics_of_link(link).map(rules_of).collect()
    }

    /// Whether the log start offset moves only on purpose.
    pub fn has_unlimited_retention(&self) -> bool {
        self.retention_ms.is_none() && self.retention_bytes.is_none()
    }
}

impl Mirror {
    pub fn new(replica: Arc<Partition>, epoch: LeaderEpoch, rules: Arc<TopicRules>, now_ms: i64) -> Self {
        let progress = Progress {
            fetch_state: FetchState::Unchecked,
            caught_up_ms: rules.linked.since_ms,
            resumed_ms: now_ms,
            awaits_unverified_mark: false,
            point_offset: Offset::ZERO,
            has_heard_of_point: false,
            source_log_start: Offset::NONE,
            explained_start: None,
            skipped_end: None,
            source_epoch: None,
            source_compaction: None,
            refused_producer_at: None,
        };
        Self { replica, epoch, rules, progress: Mutex::new(progress) }
    }

    pub fn index(&self) -> i32 {
        self.replica.name().partition
    }

    /// A mirror that has stopped stays so until the controller changes its topic.
    pub fn set_fetch_state(&self, fetch_state: FetchState) {
        let mut progress = self.progress.lock();
        if !matches!(progress.fetch_state, FetchState::Stopped(_)) {
            progress.fetch_state = fetch_state;
        }
    }

    pub fn fetch_state(&self) -> FetchState {
        self.progress.lock().fetch_state.clone()
    }

    pub fn note_caught_up(&self, at_ms: i64) {
        let mut progress = self.progress.lock();
        progress.caught_up_ms = progress.caught_up_ms.max(at_ms);
    }

    pub fn unexplained_start(&self) -> Option<LateStart> {
        let own = self.replica.log().ends().tiered_start;
        let progress = self.progress.lock();
        let source = progress.source_log_start;

        let is_late = !source.is_none() && source < own && !self.rules.linked.has_skipped_start;
        let is_explained = progress.explained_start.is_some_and(|known| own <= known.own && known.source <= source);
        (is_late && !is_explained).then_some(LateStart { own, source })
    }

    pub fn report(&self, now: Instant) -> Option<MirrorEnds> {
        // The ends are read before the transactions, so every marker below them has been applied to those.
        let ends = self.replica.ends(Some(self.epoch)).ok()?;
        let log = self.replica.log();
        let fetch_state = match self.rules.linked.state {
            TopicState::Truncating(_) if self.replica.is_replicated_whole() => FetchState::Ok,
            _ => self.fetch_state(),
        };

        let has_unexplained_start = self.unexplained_start().is_some();
        let mut progress = self.progress.lock();
        if self.replica.take_refused_producer() {
            progress.refused_producer_at = Some(now);
        }
        Some(MirrorEnds {
            leader_epoch: self.epoch.0,
            high_watermark: ends.high_watermark.0,
            log_end: ends.log_end.0,
            first_unstable_offset: log.first_unstable_offset().map(|offset| offset.0),
            first_undecided_offset: log.first_undecided_offset().map(|offset| offset.0),
            promotion_offset: log.promotion_offset().map(|offset| offset.0),
            skipped_end: progress.skipped_end.map(|offset| offset.0),
            source_epoch: progress.source_epoch.map(|epoch| epoch.0),
            fetch_state,
            has_unexplained_start,
            awaits_unverified_mark: progress.awaits_unverified_mark,
            log_start: if matches!(self.rules.linked.state, TopicState::Truncating(_)) { ends.log_start.0 } else { 0 },
            is_damaged: log.has_faulty_offsets() || log.lasting_read_failure().is_some(),
            has_waiting_producer: progress.refused_producer_at.is_some_and(|at| now.since(at) < PRODUCER_WAITS_FOR),
        })
    }

    pub fn skip_gap(&self, end: i64, now_ms: i64) -> Result<(), String> {
        if self.fetch_state() != FetchState::EndsInGap(end) {
            return Err("the source has batches for these offsets".to_owned());
        }

        let from = self.replica.log().ends().log_end;
        if from < Offset(end) {
            let skipped = self.replica.skip_mirrored(self.epoch, from, Offset(end), Timestamp(now_ms));
            skipped.map_err(|error| broker_services::error_codes::of_append(&error).name())?;
        }
        Ok(())
    }
}
