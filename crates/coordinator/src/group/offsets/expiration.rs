//! Expires unused offsets, and deletes groups that have neither members nor offsets.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use record::TopicId;

use crate::runtime::{Now, Step};

use super::kept_offsets::{is_kept, may_return};
use super::{OffsetAndMetadata, PartitionOffsets, tombstone};
use crate::group::classic::{ClassicGroup, ClassicState};
use crate::group::{Groups, Timer};

/// The expiration scan yields after this many records, so that requests are served in between.
const RECORDS_MAX: usize = 1000;
const CONTINUE_DELAY: Duration = Duration::from_millis(1);

/// The time from which an offset's retention is counted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum UnusedSince {
    Commit,
    /// Retention starts when the group became empty, at this time if it is known.
    Empty(Option<i64>),
}

impl<T> Groups<T> {
    /// Scans the groups for expired offsets, until all are done or `RECORDS_MAX` records are written.
    pub fn expire(&mut self, now: Now, step: &mut Step<Self>) {
        step.set_non_atomic();
        let from = self.expired_up_to.take().map_or(Bound::Unbounded, Bound::Excluded);
        let mut next = self.first_group(from);
        while let Some(group_id) = next.cloned() {
            self.expire_group(&group_id, now.expiry_ms, step);
            if step.records().len() >= RECORDS_MAX {
                self.expired_up_to = Some(group_id);
                break;
            }
            next = self.first_group(Bound::Excluded(group_id));
        }
        let pause = if self.expired_up_to.is_some() { CONTINUE_DELAY } else { self.config.retention_check_interval };
        self.timers.set(Timer::Expiry, now.at + pause);
    }

    /// The first group id of any group type after `from`.
    fn first_group(&self, from: Bound<Arc<str>>) -> Option<&Arc<str>> {
        let streams = self.streams.first_after(from.clone());
        let range = (from, Bound::Unbounded);
        let classic = self.groups.range::<Arc<str>, _>(range.clone()).next().map(|(group_id, _)| group_id);
        let consumer = self.consumers.range::<Arc<str>, _>(range).next().map(|(group_id, _)| group_id);
        classic.into_iter().chain(consumer).chain(streams).min()
    }

    fn expire_group(&self, group_id: &Arc<str>, now_ms: i64, step: &mut Step<Self>) {
        // Consumer and streams groups always know their subscriptions, so offsets of all other topics can expire.
        let consumers = self.consumers.get(group_id).map(|group| group.members.is_empty());
        let assigned = consumers.or_else(|| self.streams.get(group_id).map(|group| group.members.is_empty()));
        let (since, is_empty) = match (self.find(group_id), assigned) {
            (Some(group), _) => (group.offsets_unused_since(), group.state == ClassicState::Empty),
            (None, Some(is_empty)) => (Some(UnusedSince::Commit), is_empty),
            (None, None) => return,
        };
        let mut all_expired = true;
        if let Some(topics) = self.offsets.of_group(group_id) {
            let Some(since) = since else { return };
            let retention = self.held_retention.unwrap_or(self.config.retention);
            let retention_ms = if is_table_group(group_id) { 0 } else { retention.as_millis() as i64 };
            if now_ms.saturating_sub(self.link_retention_start_ms(group_id)) < retention_ms {
                return;
            }
            for (topic, partitions) in topics {
                let subscribed = self.is_subscribed_to(group_id, topic);
                for (&index, found) in partitions {
                    let awaits_restore =
                        is_kept(topic) && found.committed.iter().any(|it| may_return(it.topic_id, &self.image));
                    if !subscribed && !awaits_restore && found.has_expired(since, now_ms, retention_ms) {
                        step.record(tombstone(group_id, topic, index));
                    } else {
                        all_expired = false;
                    }
                }
            }
        }
        if all_expired && is_empty {
            self.delete_group(group_id, step);
        }
    }
}

/// Whether the group is one in which the table writers of earlier releases have shown their lag. Nothing commits to it any
/// more, so its lag would grow and raise alerts.
fn is_table_group(group_id: &str) -> bool {
    group_id.strip_prefix("ottla.table.").is_some_and(|topic_id| topic_id.parse::<TopicId>().is_ok())
}

impl<T> ClassicGroup<T> {
    /// When the retention of this group's offsets starts, or `None` if no offset may expire in the current state.
    fn offsets_unused_since(&self) -> Option<UnusedSince> {
        match self.state {
            _ if self.protocol_type.is_none() => Some(UnusedSince::Commit), // A simple group.
            ClassicState::Empty => Some(UnusedSince::Empty(self.state_since_ms)),
            ClassicState::Stable if self.uses_consumer_protocol() && self.knows_subscribed_topics() => {
                Some(UnusedSince::Commit)
            }
            ClassicState::Stable | ClassicState::PreparingRebalance { .. } | ClassicState::CompletingRebalance => None,
        }
    }
}

impl PartitionOffsets {
    /// No offset expires while a transactional offset is pending, because the tombstone would delete that one too.
    fn has_expired(&self, since: UnusedSince, now_ms: i64, retention_ms: i64) -> bool {
        let committed = self.committed.as_ref().filter(|_| self.pending.is_empty());
        committed.is_some_and(|committed| committed.has_expired(since, now_ms, retention_ms))
    }
}

impl OffsetAndMetadata {
    fn has_expired(&self, since: UnusedSince, now_ms: i64, retention_ms: i64) -> bool {
        if let Some(expire_ms) = self.expire_ms {
            return now_ms >= expire_ms;
        }
        let since_ms = match since {
            UnusedSince::Commit | UnusedSince::Empty(None) => self.commit_ms,
            UnusedSince::Empty(Some(since_ms)) => since_ms,
        };
        now_ms.saturating_sub(since_ms) >= retention_ms
    }
}
