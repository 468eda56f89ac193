//! The key of a share partition: group id, topic id and partition. This is Kafka's `SharePartitionKey`.
use std::fmt;
use std::sync::Arc;

use protocol::Uuid;

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct ShareKey {
    pub group_id: Arc<str>,
    pub topic_id: Uuid,
    pub partition: i32,
}

/// Formats the coordinator key for FindCoordinator. Its hash selects the partition of `__share_group_state`.
impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group_id, self.topic_id, self.partition)
    }
}

impl ShareKey {
    /// Parses a coordinator key from right to left, because the group id may contain colons.
    pub fn parse(name: &str) -> Option<ShareKey> {
        let name = name.trim_end_matches(':'); // Java's `String.split` drops trailing empty parts.
        let (rest, partition) = name.rsplit_once(':')?;
        let (group_id, topic_id) = rest.rsplit_once(':')?;
        if group_id.trim().is_empty() {
            return None;
        }
        Some(ShareKey {
            group_id: group_id.into(),
            topic_id: topic_id.parse().ok()?,
            partition: partition.parse().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_from_their_end() {
        let topic_id = Uuid(7u128.to_be_bytes());
        for group_id in ["orders", "orders:eu:1", ":", "größe"] {
            let share = ShareKey { group_id: group_id.into(), topic_id, partition: 12 };
            assert_eq!(ShareKey::parse(&share.to_string()), Some(share));
        }
        for name in
            ["", "::", "orders", "orders:1", &format!(" :{topic_id}:1"), &format!("orders:{topic_id}:x"), "a:b:1"]
        {
            assert_eq!(ShareKey::parse(name), None, "{name:?}");
        }
    }
}
