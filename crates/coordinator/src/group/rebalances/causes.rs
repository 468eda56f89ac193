//! Builds the causes of rebalances. The texts that come from clients are truncated, so that a cause has a bounded size.

use metadata::{Delta, Image};
use private_api::rebalances::{CauseKind, CauseMember, RebalanceCause};

/// Clients truncate their reason to this length too (KIP-800).
const TEXT_BYTES_MAX: usize = 255;

fn truncated(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

/// A cause that concerns one member. `client` is its client id and host.
pub(crate) fn member_cause(
    kind: CauseKind,
    member_id: &str,
    instance_id: Option<&str>,
    (client_id, host): (&str, &str),
    reason: Option<&str>,
) -> RebalanceCause {
    let member = CauseMember {
        id: truncated(member_id),
        instance_id: instance_id.map(truncated),
        client_id: truncated(client_id),
        host: truncated(host),
    };
    let reason = reason.filter(|reason| !reason.is_empty()).map(truncated);
    RebalanceCause { kind, member: Some(member), topic: None, reason }
}

pub(crate) fn other_cause(reason: &str) -> RebalanceCause {
    RebalanceCause { reason: Some(truncated(reason)), ..Default::default() }
}

pub(super) fn topic_cause(kind: CauseKind, topic: &str) -> RebalanceCause {
    RebalanceCause { kind, topic: Some(topic.to_owned()), ..Default::default() }
}

/// Lists the topics that `delta` has deleted, created or given more partitions.
pub fn topic_changes(before: &Image, after: &Image, delta: &Delta) -> Vec<RebalanceCause> {
    let deleted = delta.topics_deleted.iter().map(|topic| topic_cause(CauseKind::TopicDeleted, &topic.name));
    let added = delta.partitions.iter().filter_map(|&(topic_id, index)| {
        let count_before = before.topics.by_id(topic_id).map_or(0, |topic| topic.partitions.len());
        // Each topic is reported once, for the first of its new partitions.
        let topic = after.topics.by_id(topic_id).filter(|_| usize::try_from(index) == Ok(count_before))?;
        Some(topic_cause(if index == 0 { CauseKind::TopicCreated } else { CauseKind::PartitionsAdded }, &topic.name))
    });
    deleted.chain(added).collect()
}
