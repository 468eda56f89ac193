//! Reports to the rebalance log why a classic group rebalances, and how many partitions its leader has moved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use private_api::rebalances::CauseKind;
use protocol::consumer_protocol_assignment::ConsumerProtocolAssignmentView;
use protocol::decode_with_version;
use protocol::join_group_request::JoinGroupRequest;

use super::GroupContext;
use super::group::subscribed_topics;
use crate::group::rebalances::member_cause;

/// Subscriptions and assignments are decoded while the shard is locked, and a client chooses their size. Beyond this
/// size, which holds the old and the new assignment of about 100,000 partitions, they are not compared.
const DECODED_BYTES_MAX: usize = 1 << 20;

impl<T> GroupContext<'_, T> {
    /// Records a cause that concerns a current member. A rebalance must be under way, or start in this operation.
    pub fn note_cause(&mut self, kind: CauseKind, member_id: &str, reason: Option<&str>) {
        let Some(member) = self.group.members.get(member_id) else { return };
        let client = (member.client_id.as_str(), member.client_host.as_str());
        let cause = member_cause(kind, member_id, member.instance_id.as_deref(), client, reason);
        self.rebalances.record(&self.group.id, vec![cause], None);
    }

    /// Records the JoinGroup of a current member, unless it merely follows a rebalance that is under way.
    pub fn note_rejoin(&mut self, request: &JoinGroupRequest) {
        let topics = |metadata: &Bytes| {
            (metadata.len() <= DECODED_BYTES_MAX).then(|| subscribed_topics(metadata))?.map(BTreeSet::from_iter)
        };
        let before = self.group.members[request.member_id.as_str()].protocols.first().map(|it| topics(&it.metadata));
        let after = request.protocols.first().map(|it| topics(&it.metadata));
        if self.group.uses_consumer_protocol() && before != after {
            self.note_cause(CauseKind::SubscriptionChanged, &request.member_id, request.reason.as_deref());
        } else if !self.group.state.is_preparing() {
            self.note_cause(CauseKind::MemberRejoined, &request.member_id, request.reason.as_deref());
        }
    }

    /// Counts the partitions that `assignments` give to members which did not have them.
    pub fn note_assignments(&mut self, assignments: &BTreeMap<Arc<str>, Bytes>) {
        let pairs = self.group.members.values().map(|member| {
            (&member.assignment[..], assignments.get(&member.id).map_or(&[][..], |assignment| assignment))
        });
        let size_bytes: usize = pairs.clone().map(|(before, after)| before.len() + after.len()).sum();
        let is_counted = self.group.uses_consumer_protocol() && size_bytes <= DECODED_BYTES_MAX;
        let moved = if is_counted { pairs.map(|(before, after)| count_new(before, after)).sum() } else { None };
        self.rebalances.add_moved(&self.group.id, moved);
    }
}

/// Counts the partitions that only `after` has. Returns `None` if an assignment is malformed.
fn count_new(before: &[u8], after: &[u8]) -> Option<usize> {
    let before = partitions_of(before)?;
    let count = |(topic, indexes): (&str, BTreeSet<i32>)| {
        before.get(topic).map_or(indexes.len(), |before| indexes.difference(before).count())
    };
    Some(partitions_of(after)?.into_iter().map(count).sum())
}

fn partitions_of(assignment: &[u8]) -> Option<BTreeMap<&str, BTreeSet<i32>>> {
    if assignment.is_empty() {
        return Some(BTreeMap::new());
    }
    let (_, decoded) = decode_with_version::<ConsumerProtocolAssignmentView<'_>>(assignment).ok()?;
    let mut topics: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for topic in decoded.assigned_partitions.iter() {
        topics.entry(topic.topic).or_default().extend(topic.partitions.iter());
    }
    Some(topics)
}

#[cfg(test)]
mod tests {
    use protocol::consumer_protocol_assignment::{ConsumerProtocolAssignment, TopicPartition};

    use super::*;

    fn assignment(topics: &[(&str, &[i32])]) -> Vec<u8> {
        let topic = |(name, indexes): &(&str, &[i32])| TopicPartition {
            topic: (*name).to_owned(),
            partitions: indexes.to_vec(),
            ..Default::default()
        };
        let assigned_partitions = topics.iter().map(topic).collect();
        protocol::encode_with_version(&ConsumerProtocolAssignment { assigned_partitions, ..Default::default() }, 0)
            .unwrap()
    }

    #[test]
    fn only_partitions_that_a_member_did_not_have_count_as_moved() {
        let (before, after) =
            (assignment(&[("a", &[0, 1]), ("b", &[0])]), assignment(&[("a", &[2, 1]), ("c", &[0, 0])]));
        assert_eq!([count_new(&before, &after), count_new(&[], &before), count_new(&before, &[])], [2, 3, 0].map(Some));
        assert_eq!(count_new(&before, b"not an assignment"), None);
    }
}
