//! Resets the offsets of a consumer group or a share group that has no members.
use std::collections::BTreeMap;

use record::TopicPartition;
use serde::Serialize;

use super::groups::{self, stop_members_hint};
use super::{committed_offsets, share_groups, topics};
use crate::offset_lookup::{self, OffsetSpec, Offsets};
use crate::{Error, ErrorKind, Hint, Session, partition_name};

/// The offset to commit for each partition. `None` deletes the committed offset.
pub type TargetOffsets = BTreeMap<TopicPartition, Option<i64>>;

pub enum ResetTarget<'a> {
    Offsets(TargetOffsets),
    /// Resets all `partitions` of `topics` to the same position. If `topics` is empty, it resets all that have
    /// committed offsets.
    Position {
        to: OffsetSpec,
        topics: &'a [String],
        partitions: &'a [i32],
    },
}

/// A partition with the group's current and new offset, and the lag after the reset.
#[derive(Serialize)]
pub struct OffsetChange {
    pub topic: String,
    pub partition: i32,
    pub old: Option<i64>,
    pub new: Option<i64>,
    #[serde(rename = "move")]
    pub distance: Option<i64>,
    pub lag: Option<i64>,
}

pub struct ResetPlan {
    group: String,
    is_share: bool,
    pub changes: Vec<OffsetChange>,
    /// The new offsets of only those partitions that the reset affects.
    pub goals: TargetOffsets,
    /// The current offsets of the affected partitions, with which the reset can be undone.
    pub undo: TargetOffsets,
}

/// Checks that a group has no members, unless this is a dry run. Returns its type, or `None` if the reset will create it.
pub async fn check_group(
    session: &Session,
    name: &str,
    may_create: bool,
    dry_run: bool,
) -> Result<Option<&'static str>, Error> {
    match groups::describe(session, name).await {
        Ok(group) if group.members.is_empty() || dry_run => Ok(Some(group.kind)),
        Ok(_) => {
            let error = Error::new(format!("group {name} has members, so its offsets cannot be moved"));
            Err(error.hint(stop_members_hint(session, name).await?))
        }
        Err(error) if error.kind == ErrorKind::NotFound && may_create => Ok(None),
        Err(error) if error.kind == ErrorKind::NotFound => Err(error.hint(Hint::NameTopic)),
        Err(error) => Err(error),
    }
}

/// Plans a reset. `kind` is the group's type, as [`check_group`] returns it.
pub async fn plan(
    session: &Session,
    group: &str,
    kind: Option<&str>,
    target: ResetTarget<'_>,
) -> Result<ResetPlan, Error> {
    let is_share = kind == Some(share_groups::KIND);
    let (known, mut old): (Vec<TopicPartition>, Offsets) = match kind {
        None => Default::default(),
        Some(_) if is_share => (share_groups::progress(session, group).await?.into_keys().collect(), Offsets::new()),
        Some(_) => {
            let committed = committed_offsets::fetch(session, group, None).await?;
            (committed.keys().cloned().collect(), committed)
        }
    };
    let partitions = match &target {
        ResetTarget::Offsets(goals) => topics::with_leader(session, goals.keys()).await?,
        ResetTarget::Position { topics: [], .. } => topics::with_leader(session, known.iter()).await?,
        ResetTarget::Position { topics, partitions, .. } => {
            topics::select_partitions(session, topics, partitions).await?
        }
    };
    let bounds = offset_lookup::bounds(session, &partitions).await?;
    let mut goals = match target {
        ResetTarget::Offsets(goals) => goals,
        ResetTarget::Position { to, .. } => {
            let offsets = offset_lookup::resolve(session, &partitions, to, &bounds).await?;
            offsets.into_iter().map(|(partition, offset)| (partition, Some(offset))).collect()
        }
    };
    if let Some((missing, _)) = goals.iter().find(|(partition, goal)| goal.is_some() && !bounds.contains_key(partition))
    {
        return Err(
            Error::not_found(format!("there is no partition {}", partition_name(missing))).hint(Hint::ListTopics)
        );
    }
    if is_share {
        old = share_groups::positions(session, group, &bounds).await?;
    }
    let changes = goals.iter().map(|(partition, &new)| {
        let old = old.get(partition).copied();
        let distance = old.zip(new).map(|(old, new)| new - old);
        let lag = bounds.get(partition).zip(new).map(|(bounds, new)| (bounds.end - new).max(0));
        OffsetChange { topic: partition.topic.to_string(), partition: partition.partition, old, new, distance, lag }
    });
    let changes = changes.collect();
    // A share group also has state for records after its start offset, which a reset to that same offset clears.
    goals.retain(|partition, goal| old.get(partition).copied() != *goal || is_share && goal.is_some());
    let undo = goals.keys().map(|partition| (partition.clone(), old.get(partition).copied())).collect();
    Ok(ResetPlan { group: group.to_owned(), is_share, changes, goals, undo })
}

pub async fn execute(session: &Session, ResetPlan { group, is_share, goals, .. }: &ResetPlan) -> Result<(), Error> {
    if *is_share {
        return share_groups::seek(session, group, goals).await;
    }
    let offsets = goals.iter().filter_map(|(partition, goal)| Some((partition.clone(), (*goal)?))).collect();
    // This commit has no member id and no generation, so a group with members rejects it.
    if !committed_offsets::commit(session, group, "", -1, &offsets).await? {
        let error = Error::new(format!("group {group} has members; nothing was moved"));
        return Err(error.hint(stop_members_hint(session, group).await?));
    }
    let deleted: Vec<_> = goals.keys().filter(|partition| !offsets.contains_key(partition)).cloned().collect();
    committed_offsets::delete(session, group, &deleted).await
}
