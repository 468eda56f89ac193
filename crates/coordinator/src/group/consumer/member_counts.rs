//! Counts how many members of a consumer group hold each partition, subscribe to each topic or regex, and prefer each
//! assignor. With these counts, a member can join or get a partition without a pass over all other members.

use std::borrow::Borrow;
use std::sync::Arc;

use metadata::PersistentMap;
use protocol::consumer_group_member_metadata_value::ConsumerGroupMemberMetadataValue;

use super::assignor::Assignor;
use super::member::{CurrentAssignment, Partition, pattern_of};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct MemberCounts {
    pub holders: Counts<Partition>,
    pub topics: Counts<Arc<str>>,
    pub patterns: Counts<Arc<str>>,
    pub assignors: Counts<Assignor>,
}

impl MemberCounts {
    /// Adds a member's subscription with `by` 1, or takes it away with -1.
    pub fn count_subscription(&mut self, metadata: &ConsumerGroupMemberMetadataValue, by: isize) {
        metadata.subscribed_topic_names.iter().for_each(|topic| self.topics.add(topic.as_str().into(), by));
        pattern_of(metadata).into_iter().for_each(|pattern| self.patterns.add(pattern.into(), by));
        let assignor = metadata.server_assignor.as_deref().and_then(Assignor::by_name);
        assignor.into_iter().for_each(|assignor| self.assignors.add(assignor, by));
    }

    /// Counts the partitions that a member has gained or released.
    pub fn count_assignment(&mut self, before: &CurrentAssignment, after: &CurrentAssignment) {
        before.held().filter(|partition| !after.holds(partition)).for_each(|gone| self.holders.add(*gone, -1));
        after.held().filter(|partition| !before.holds(partition)).for_each(|new| self.holders.add(*new, 1));
    }
}

/// A multiset that is cheap to clone.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Counts<K>(PersistentMap<K, usize>);

impl<K> Default for Counts<K> {
    fn default() -> Self {
        Self(PersistentMap::default())
    }
}

impl<K: Clone + Ord> Counts<K> {
    pub fn of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.0.get(key).copied().unwrap_or(0)
    }

    /// The keys whose count is not 0, in order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.0.keys()
    }

    fn add(&mut self, key: K, by: isize) {
        match self.of(&key).checked_add_signed(by).expect("only what was counted is taken away") {
            0 => self.0.remove(&key),
            count => self.0.insert(key, count),
        };
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use protocol::Uuid;

    use super::super::ConsumerGroup;
    use super::super::record::ConsumerChange;
    use super::*;

    /// A record of one of three members, chosen by the bits of a number. As in a compacted log, any order is possible.
    fn change(bits: u64) -> ConsumerChange {
        let (member_id, has) = (format!("member-{}", (bits >> 32) % 3), |bit: u32| bits >> (40 + bit) & 1 == 1);
        let partitions = |first: u32| (0..3).filter(move |at| has(first + at)).map(|at| ((Uuid::ZERO, at as i32), 1));
        if has(0) {
            let (assigned, revoking) = (partitions(3).collect(), partitions(6).collect());
            let value = (has(1) || has(2)).then(|| CurrentAssignment { assigned, revoking, ..Default::default() });
            return ConsumerChange::Progress { member_id, value: value.map(|current| current.to_record()) };
        }
        let metadata = ConsumerGroupMemberMetadataValue {
            subscribed_topic_names: (3..6).filter(|bit| has(*bit)).map(|bit| format!("topic-{bit}")).collect(),
            subscribed_topic_regex: has(6).then(|| if has(7) { "t.*" } else { "" }.to_owned()),
            server_assignor: has(8).then(|| if has(9) { "range" } else { "uniform" }.to_owned()),
            ..Default::default()
        };
        ConsumerChange::Member { member_id, value: (has(1) || has(2)).then_some(metadata) }
    }

    #[test]
    fn the_counts_agree_with_a_pass_over_all_members() {
        let (mut group, mut bits) = (ConsumerGroup::default(), 1u64);
        for _ in 0..1_000 {
            bits = bits.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            group.apply(&change(bits));
            let members = || group.members.values();
            let topics: BTreeSet<&str> = members().flat_map(|member| group.topics_of(member)).collect();
            assert_eq!(group.subscribed_topics(), topics);
            assert_eq!(group.used_patterns(), members().filter_map(|member| member.pattern()).collect());
            let votes = members().filter(|member| member.metadata.server_assignor.as_deref() == Some("range"));
            assert_eq!(group.counts.assignors.of(&Assignor::Range), votes.count());
            for partition in (0..3).map(|index| (Uuid::ZERO, index)) {
                let mut others = group.members.iter().filter(|(id, _)| &***id != "member-0");
                let is_taken = others.any(|(_, member)| member.current.holds(&partition));
                assert_eq!(group.is_taken(&partition, "member-0"), is_taken);
            }
        }
    }
}
