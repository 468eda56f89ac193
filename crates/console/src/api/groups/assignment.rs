//! Compares what the members of a group read with where the group has offsets. A coordinator measures only the latter,
//! so its lag lacks partitions without a commit.
use std::collections::{BTreeMap, BTreeSet};

use client::admin::group_lag::GroupLagDetail;
use client::admin::groups::{self, GroupMember};
use client::admin::topic_status;
use client::offset_lookup::{self, OffsetBounds};
use client::{Error, Session};
use env::collections::Collect;
use record::TopicPartition;

#[derive(Default)]
pub(super) struct Assignment {
    pub members: Vec<GroupMember>,
    /// The assigned partitions without an offset, in the topics that the caller may describe. The bounds are unknown
    /// while a leader is down.
    pub uncommitted: BTreeMap<TopicPartition, Option<OffsetBounds>>,
}

impl Assignment {
    pub async fn of(
        session: &Session,
        GroupLagDetail { group, partitions, .. }: &GroupLagDetail,
    ) -> Result<Self, Error> {
        if group.members == Some(0) {
            return Ok(Assignment::default());
        }
        let described = groups::describe(session, &group.group).await?;
        let mut assigned = partitions_of(&described.members);
        for row in partitions {
            assigned.remove(&TopicPartition::new(row.topic.as_str(), row.partition));
        }
        let uncommitted = if assigned.is_empty() { BTreeMap::new() } else { with_bounds(session, assigned).await? };
        Ok(Assignment { members: described.members, uncommitted })
    }
}

pub(super) fn partitions_of(members: &[GroupMember]) -> BTreeSet<TopicPartition> {
    members.iter().flat_map(|member| &member.partitions).cloned().collect_set()
}

/// The topics that the caller may describe. Asking for a hidden topic by its name would log a denial.
pub(super) async fn visible_topics(session: &Session) -> Result<BTreeSet<String>, Error> {
    Ok(topic_status::all(session).await?.into_iter().map(|topic| topic.name).collect())
}

async fn with_bounds(
    session: &Session,
    mut partitions: BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, Option<OffsetBounds>>, Error> {
    let topics = visible_topics(session).await?;
    partitions.retain(|partition| topics.contains(&*partition.topic));
    let bounds = offset_lookup::bounds(session, &Vec::from_iter(partitions.iter().cloned())).await.unwrap_or_default();
    Ok(partitions.into_iter().map(|partition| (partition.clone(), bounds.get(&partition).copied())).collect())
}
