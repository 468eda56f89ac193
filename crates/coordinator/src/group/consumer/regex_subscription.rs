//! Regex subscriptions. Matching a regex against all topics is too slow to do inside the state machine, so the server
//! does it asynchronously, and the result is written as a record.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::runtime::{Now, Step};
use env::collections::Collect;
use metadata::Image;
use protocol::consumer_group_regular_expression_value::ConsumerGroupRegularExpressionValue;

use super::ConsumerGroup;
use super::record::ConsumerChange;
use super::record_helpers::GroupDraft;
use crate::group::modern::hash_topics;
use crate::group::{Groups, VisibleTopics};

/// The minimum time between two resolutions of a group's regexes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// The subscription regexes of a group that must be matched against the topics in `image`.
#[derive(Clone, Debug)]
pub struct UnresolvedPatterns {
    pub group_id: Arc<str>,
    pub patterns: Vec<String>,
    /// The topics that the client whose heartbeat triggered the resolution is authorized to see.
    pub visible_topics: VisibleTopics,
    pub image: Arc<Image>,
}

/// The topic names that each regex matches.
pub type PatternMatches = BTreeMap<String, BTreeSet<String>>;

impl ConsumerGroup {
    pub(super) fn used_patterns(&self) -> BTreeSet<&str> {
        self.counts.patterns.keys().map(|pattern| &**pattern).collect_set()
    }
}

impl<T> Groups<T> {
    /// Schedules a regex resolution after a heartbeat if a regex is unresolved or topics have changed.
    pub(super) fn maybe_resolve_patterns(
        &mut self,
        group_id: &Arc<str>,
        is_unresolved: bool,
        has_matched: bool,
        visible_topics: &VisibleTopics,
        now: Now,
    ) {
        let is_outdated = has_matched && self.outdated.contains(group_id);
        if !is_unresolved && !is_outdated {
            return;
        }
        let rests = self.resolved_at.get(group_id).is_some_and(|at| now.at < *at + REFRESH_INTERVAL);
        if !(rests && has_matched) {
            self.resolved_at.insert(group_id.clone(), now.at);
            self.outdated.remove(group_id);
            self.unresolved.insert(group_id.clone(), visible_topics.clone());
        }
    }

    pub fn take_unresolved_patterns(&mut self) -> Vec<UnresolvedPatterns> {
        let groups = std::mem::take(&mut self.unresolved).into_iter().filter_map(|(group_id, visible_topics)| {
            let patterns = self.consumers.get(&group_id)?.used_patterns();
            let patterns = patterns.into_iter().map(str::to_owned).collect();
            Some(UnresolvedPatterns { group_id, patterns, visible_topics, image: self.image.clone() })
        });
        groups.collect()
    }

    /// Has a group's regexes resolved again after a later heartbeat, since there is no memory for what they match.
    pub fn postpone_patterns(&mut self, group_id: &str) {
        if self.consumers.contains_key(group_id) {
            self.outdated.insert(group_id.into());
        }
    }

    /// Writes the resolved regexes. In the meantime the group may have been deleted or have changed its regexes.
    pub fn patterns_resolved(&mut self, group_id: &str, matched: &PatternMatches, now: Now, step: &mut Step<Self>) {
        self.begin_operation(now);
        let Some(group) = self.consumers.get(group_id) else { return };
        let mut draft = GroupDraft::of(group_id, Some(group));
        let (used, mut has_news) = (group.used_patterns(), false);
        for (pattern, topics) in matched.iter().filter(|(pattern, _)| used.contains(pattern.as_str())) {
            let known = group.patterns.get(pattern.as_str()).map(|resolved| &resolved.topics);
            let is_same = known.is_some_and(|known| known.iter().map(|topic| &**topic).eq(topics.iter()));
            if is_same {
                continue;
            }
            has_news |= known.is_some() || !topics.is_empty();
            let value = ConsumerGroupRegularExpressionValue {
                topics: topics.iter().cloned().collect(),
                version: self.image.position.offset.0,
                timestamp: now.wall_ms,
                ..Default::default()
            };
            draft.write(ConsumerChange::Pattern { pattern: pattern.clone(), value: Some(value) });
        }
        if has_news {
            draft.write_group(draft.epoch + 1, hash_topics(draft.subscribed_topics(), &self.image));
        }
        draft.commit(step);
    }
}
