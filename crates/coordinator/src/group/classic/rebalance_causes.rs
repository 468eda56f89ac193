//! Reports to the rebalance log why a classic group rebalances, and how many partitions its leader has moved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use inspection::rebalances::CauseKind;
use protocol::consumer_protocol_assignment::ConsumerProtocolAssignmentView;
use protocol::decode_with_version;
use protocol::join_group_request::JoinGroupRequest;

use super::GroupContext;
use super::group::subscribed_topics;
use crate::group::rebalances::member_cause;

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
        let topics = |metadata: &Bytes| subscribed_topics(metadata).map(BTreeSet::from_iter);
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
        let moved = self.group.members.values().map(|member| {
            let after = assignments.get(&member.id).map_or(&[][..], |assignment| assignment);
            Some(partitions_of(after)?.difference(&partitions_of(&member.assignment)?).count())
        });
        let moved = if self.group.uses_consumer_protocol() { moved.sum() } else { None };
        self.rebalances.add_moved(&self.group.id, moved);
    }
}

/// Decodes an assignment of the consumer protocol. Returns `None` if it is malformed.
fn partitions_of(assignment: &[u8]) -> Option<BTreeSet<(&str, i32)>> {
    if assignment.is_empty() {
        return Some(BTreeSet::new());
    }
    let (_, decoded) = decode_with_version::<ConsumerProtocolAssignmentView<'_>>(assignment).ok()?;
    let topics = decoded.assigned_partitions.iter();
    Some(topics.flat_map(|topic| topic.partitions.iter().map(move |index| (topic.topic, index))).collect())
}
