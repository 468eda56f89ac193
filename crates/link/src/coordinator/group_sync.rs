//! Holds the source's groups that have offsets in the link's topics, and names those whose offsets the link cannot copy.
use std::collections::BTreeMap;

use broker_services::future_combinators::before;
use env::collections::Collect;
use metadata::Image;
use metadata::links::Selection;
use private_api::links::{GROUPS_MAX, GroupOffsets, GroupState, LinkUpdate, SourceGroup, SourceReading, TopicState};

use super::source_sync::{METADATA_WAIT, SEARCH_TIMEOUT, lagging_metadata};
use super::{Coordinator, LinkedTopics, store};
use crate::task::concurrently;

/// How many missing groups are looked for after one reading.
const LOST_GROUPS_MAX: usize = 100;

pub(crate) const SHARE_GROUP_REASON: &str = "share groups are not copied, and would begin at the end here; give them \
                                             share.auto.offset.reset=earliest or start offsets here, and exclude them with --exclude-groups";

type Changes = Vec<(String, GroupState)>;
type Omissions = BTreeMap<String, String>;

/// `omitted` has the reason for each group that is left out. Those are tried again when that `is_due`.
pub(super) async fn follow(
    coordinator: &Coordinator,
    reading: &SourceReading,
    is_due: bool,
    omitted: &mut Omissions,
) -> Result<(), String> {
    let (context, image) = (coordinator.context(), coordinator.context().image());
    let known = image.operations.groups_of_link(coordinator.name()).map(|(id, it)| (id, it.state)).collect_map();

    let mut changes = find_lost_and_returned(coordinator, reading, &known, is_due).await?;
    omitted.retain(|id, reason| reason == SHARE_GROUP_REASON || !is_due && reading.groups.contains_key(id));

    // A listing that fails leaves the share groups of the last one.
    let selection = Selection::of(&coordinator.link.settings.groups);
    let listing = Box::pin(coordinator.source.share_groups(&selection));
    if is_due && let Some(Ok(ids)) = before(&*context.broker.env.clock, context.now() + SEARCH_TIMEOUT, listing).await {
        omitted.clear();
        omitted.extend(ids.into_iter().map(|id| (id, SHARE_GROUP_REASON.to_owned())));
    }
    changes.extend(find_new(coordinator, reading, &known, is_due, omitted).await?);

    let updates = changes.iter().map(|(id, state)| LinkUpdate::SetGroup { id: id.clone(), state: Some(*state) });
    let refusals = context.update(coordinator.name(), coordinator.link.version, updates.collect()).await?;
    omitted.extend(changes.iter().zip(refusals).filter_map(|((id, _), refusal)| Some((id.clone(), refusal?))));

    let has_all = |image: &Image| {
        let is_applied = |id, state| image.operations.linked_group(id).is_some_and(|group| group.state == state);
        changes.iter().all(|(id, state)| omitted.contains_key(id) || is_applied(id, *state))
    };
    context.until(has_all, METADATA_WAIT).await.then_some(()).ok_or_else(lagging_metadata)
}

async fn find_lost_and_returned(
    coordinator: &Coordinator,
    reading: &SourceReading,
    known: &BTreeMap<&str, GroupState>,
    is_due: bool,
) -> Result<Changes, String> {
    let ids = |state: GroupState, is_listed: bool| {
        let found =
            known.iter().filter(move |(id, it)| **it == state && reading.groups.contains_key(**id) == is_listed);
        found.map(|(id, _)| id.to_string())
    };

    // A listing also lacks the groups that have no coordinator for now, and those that the link may not describe.
    let missing: Vec<String> = ids(GroupState::Held, false).take(LOST_GROUPS_MAX).collect();
    let confirmations = concurrently(missing.iter().map(|id| coordinator.source.check_group_is_gone(id)));
    confirmations.await.into_iter().collect::<Result<(), String>>()?;

    if is_due {
        forget_expired(coordinator, ids(GroupState::Expiring, false).collect()).await?;
    }
    let returned = ids(GroupState::Expiring, true).map(|id| (id, GroupState::Held));
    Ok(returned.chain(missing.into_iter().map(|id| (id, GroupState::Expiring))).collect())
}

/// Returns the groups to hold. A group that is open here is an omission if it cannot go on where it is at the source.
async fn find_new(
    coordinator: &Coordinator,
    reading: &SourceReading,
    known: &BTreeMap<&str, GroupState>,
    is_due: bool,
    omitted: &mut Omissions,
) -> Result<Changes, String> {
    let topics = coordinator.topics(&coordinator.context().image());
    let reads_mirror = |group: &SourceGroup| {
        group.offsets.keys().any(|name| topics.get(name).is_some_and(|(_, it)| it.state != TopicState::Promoted))
    };
    let may_have_moved = |id: &String, group: &SourceGroup| match known.get(id.as_str()) {
        Some(state) => *state == GroupState::Promoted,
        None => !reads_mirror(group) && group.offsets.keys().any(|name| topics.contains_key(name)),
    };
    let candidates = || reading.groups.iter().filter(|(id, _)| !omitted.contains_key(*id));
    let new = candidates().filter(|(id, group)| !known.contains_key(id.as_str()) && reads_mirror(group));
    let moved = candidates().filter(|(id, group)| is_due && may_have_moved(id, group));
    let (new, moved): (Vec<_>, Vec<_>) =
        (new.map(|(id, _)| id.clone()).collect(), moved.map(|(id, _)| id.clone()).collect());

    // The recovery point does not wait for groups that the link no longer copies.
    let mut found = store::read_groups(coordinator.context(), new).await?;
    match store::read_groups(coordinator.context(), moved.clone()).await {
        Ok(of_moved) => found.extend(of_moved),
        Err(reason) => omitted.extend(moved.into_iter().map(|id| (id, format!("they cannot be compared: {reason}")))),
    }

    let (mut changes, room) = (Changes::new(), GROUPS_MAX.saturating_sub(known.len()));
    for (id, local) in found {
        let (group, is_promoted) = (&reading.groups[&id], known.contains_key(id.as_str()));
        let reason = match local {
            None if !is_promoted && changes.len() < room => {
                changes.push((id, GroupState::Held));
                continue;
            }
            None if !is_promoted => format!("a link can have {GROUPS_MAX} groups; exclude some with `ottla link alter`"),
            Some(_) if !is_promoted && reads_mirror(group) => {
                "a group of that name exists here; delete it, or exclude it with `ottla link alter`".to_owned()
            }
            _ if is_ahead(group, local.as_ref(), &topics) => {
                "it is open here, and has higher offsets at the source; set them with `ottla group seek`, or exclude it \
                 with `ottla link alter`"
                    .to_owned()
            }
            _ => continue,
        };
        omitted.insert(id, reason);
    }
    Ok(changes)
}

fn is_ahead(source: &SourceGroup, local: Option<&GroupOffsets>, topics: &LinkedTopics) -> bool {
    source.offsets.iter().filter(|(name, _)| topics.contains_key(*name)).any(|(name, partitions)| {
        let local_offset = |index| local?.get(name)?.get(index).map(|(offset, _)| offset);
        partitions.iter().any(|(index, (offset, _))| Some(offset) > local_offset(index))
    })
}

/// Gives up the groups that the source has lost, once their offsets have expired here too. Each call looks at some.
async fn forget_expired(coordinator: &Coordinator, mut lost: Vec<String>) -> Result<(), String> {
    if lost.len() > LOST_GROUPS_MAX {
        let first = coordinator.context().broker.env.rng.next_u64() % lost.len() as u64;
        lost.rotate_left(first as usize);
        lost.truncate(LOST_GROUPS_MAX);
    }

    let local = store::read_groups(coordinator.context(), lost).await?;
    let expired = local.into_iter().filter(|(_, offsets)| offsets.is_none());
    coordinator.update(expired.map(|(id, _)| LinkUpdate::SetGroup { id, state: None }).collect()).await
}
