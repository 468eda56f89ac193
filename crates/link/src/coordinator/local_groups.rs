//! Keeps the offsets of this cluster's groups from pointing past records that a link removes. That concerns the groups
//! which the link does not copy too, since they would skip the records that take those offsets later.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_services::channels::broker_channel::Purpose;
use broker_services::link_queries::Visibility;
use env::collections::Collect;
use metadata::SHARE_GROUP_STATE_TOPIC;
use metadata::links::Selection;
use private_api::links::{
    GroupOffsets, GroupState, LinkUpdate, LowerShareStates, NamePatterns, TakeRecoveryPoint, TopicState,
    TruncationPurpose,
};

use super::point::StoredPoint;
use super::store::Store;
use super::{Coordinator, LinkedTopics, RETRY_BACKOFF, Reports};
use crate::context::reserved_id;
use crate::served_points;

/// The groups in which the brokers keep the positions of Iceberg tables.
const TABLE_GROUPS: &str = r"ottla\.table\..*";
const LOWERING_WAIT: Duration = Duration::from_secs(5);

/// Log end offsets by topic and partition.
type Ends = BTreeMap<String, BTreeMap<i32, i64>>;

struct Everything;

impl Visibility for Everything {
    fn has_topic(&self, _: &str) -> bool {
        true
    }

    fn has_group(&self, _: &str) -> bool {
        true
    }
}

impl Coordinator {
    /// Loads the groups that the link holds, and the local and promoted ones with offsets in its topics. Returns their ids.
    async fn load_groups(&self, store: &mut Store) -> Result<BTreeSet<String>, String> {
        let groups = NamePatterns { included: vec![".*".to_owned()], excluded: vec![TABLE_GROUPS.to_owned()] };
        let query =
            TakeRecoveryPoint { topics: self.link.settings.topics.clone(), groups, ..TakeRecoveryPoint::default() };
        let reading = Box::pin(served_points::take(self.context(), query, &Everything)).await?;

        let image = self.context().image();
        let is_local =
            |id: &String| image.operations.linked_group(id).is_none_or(|it| it.state == GroupState::Promoted);
        let local = reading.groups.into_iter().filter(|(id, group)| is_local(id) && !group.offsets.is_empty());
        let held = image.operations.groups_of_link(self.name()).filter(|(_, group)| group.state.is_held());
        let ids = held.map(|(id, _)| id.to_owned()).chain(local.map(|(id, _)| id)).collect_set();

        store.groups.retain(|id, _| !ids.contains(id));
        store.load(ids.iter()).await?;
        Ok(ids)
    }

    /// Lowers the groups to the ends of the topics whose truncations these updates end. A failover and a drill remove no
    /// record for which a copied group has an offset, so there only share groups need it.
    pub(super) async fn prepare_truncation_ends(
        &self,
        store: &mut Store,
        updates: &[LinkUpdate],
        topics: &LinkedTopics,
        reports: &Reports,
    ) -> Result<(), String> {
        let mut ends = truncated_ends(updates, reports);
        self.lower_share_groups(&ends).await?;

        ends.retain(|name, _| topics[name].1.state == TopicState::Truncating(TruncationPurpose::Repair));

        // A position in records that return stays. At the log's start, retention could pass it before its group runs.
        let image = self.context().image();
        for (name, ends) in &mut ends {
            for (index, end) in ends {
                let repaired = image.operations.link_repaired_end((topics[name].0.id, *index));
                *end = repaired.map_or(*end, |it| it.equal_end.max(*end));
            }
        }
        self.lower_groups(store, &ends, |_| true).await?;

        // A selected group that the reversal has not held has no offsets from before the lost records, which may be its output.
        let starts_of = |name: &String| {
            let partitions = reports.get(name).into_iter().flatten();
            (name.clone(), partitions.map(|(index, ends)| (*index, ends.log_start)).collect_map())
        };
        let starts = ends.keys().filter(|name| topics[*name].1.rewinds_uncopied_groups).map(starts_of).collect_map();
        let selection = Selection::of(&self.link.settings.groups);
        let is_uncopied = |id: &str| selection.has_group(id) && image.operations.linked_group(id).is_none();
        self.lower_groups(store, &starts, is_uncopied).await
    }

    /// A failover may open topics that a reversal or a repair has truncated, before their records have returned. It must
    /// also work while partitions are offline, so this waits only for a limited time.
    pub(super) async fn lower_groups_after_failover(&self, store: &mut Store, stored: &StoredPoint) {
        let context = self.context();
        let deadline = context.now() + LOWERING_WAIT;
        loop {
            let image = context.image();
            let mut topics = self.topics(&image);
            topics.retain(|name, (_, linked)| {
                linked.state == TopicState::Promoted
                    && linked.promotion.is_some_and(|it| it.is_failover)
                    && stored.topic(name, linked).is_none()
            });
            if topics.is_empty() {
                return;
            }

            let ends = ends_of(topics.keys(), &*self.read_mirrors(&image, &self.topics(&image)).await);
            let has_all = topics.iter().all(|(name, (topic, _))| ends[name].len() == topic.partitions.len());
            let is_late = context.now() >= deadline;
            if has_all || is_late {
                match self.lower_groups(store, &ends, |_| true).await.and(self.lower_share_groups(&ends).await) {
                    Ok(()) => return,
                    Err(reason) if is_late => {
                        return tracing::warn!(
                            link = self.name(),
                            "groups may have offsets beyond their partitions: {reason}"
                        );
                    }
                    Err(_) => {}
                }
            }
            context.sleep(RETRY_BACKOFF).await;
        }
    }

    async fn lower_groups(
        &self,
        store: &mut Store,
        ends: &Ends,
        is_chosen: impl Fn(&str) -> bool,
    ) -> Result<(), String> {
        if ends.is_empty() {
            return Ok(());
        }

        let mut wanted = BTreeMap::new();
        for id in self.load_groups(store).await?.into_iter().filter(|id| is_chosen(id)) {
            let mut offsets = store.groups[&id].clone();
            for (topic, partitions) in &mut offsets {
                for (index, (offset, _)) in partitions {
                    let end = ends.get(topic).and_then(|ends| ends.get(index));
                    *offset = end.map_or(*offset, |end| *end.min(offset));
                }
            }
            wanted.insert(id, offsets);
        }
        store.commit(wanted).await.map(drop)
    }

    pub(super) async fn lower_share_groups(&self, ends: &Ends) -> Result<(), String> {
        let (context, image) = (self.context(), self.context().image());
        let Some(states) = image.topics.by_name(SHARE_GROUP_STATE_TOPIC).filter(|_| !ends.is_empty()) else {
            return Ok(());
        };

        let query = LowerShareStates { ends: ends.clone() };
        let mut lowered = BTreeSet::new();
        for leader in states.partitions.iter().filter_map(|(_, partition)| partition.leader).collect_set() {
            lowered.extend(Box::pin(context.ask(leader, Purpose::LinkCoordinator, &query)).await?);
        }
        match states.partitions.iter().find(|(index, _)| !lowered.contains(index)) {
            Some((index, _)) => {
                Err(format!("the share groups of {SHARE_GROUP_STATE_TOPIC}-{index} have no coordinator"))
            }
            None => Ok(()),
        }
    }

    /// The reserved group that keeps a group's offsets during a drill.
    fn saved_id(&self, id: &str) -> String {
        format!("{}.drill.{id}", reserved_id(self.name()))
    }

    /// The same transaction notes the drill, so that a successor cannot save offsets that the drill has changed.
    pub(super) async fn save_groups(&self, store: &mut Store, stored: &StoredPoint) -> Result<(), String> {
        let ids = self.load_groups(store).await?;
        let mut wanted = ids.iter().map(|id| (self.saved_id(id), store.groups[id].clone())).collect_map();
        store.load(wanted.keys()).await?;

        let noted = StoredPoint { drill_id: self.link.drill_id, ..stored.clone() };
        wanted.insert(reserved_id(self.name()), noted.to_offsets());
        store.commit(wanted).await.map(drop)
    }

    /// A group that was first used in the drill has no saved offsets, and so loses those in the link's topics.
    pub(super) async fn restore_groups(&self, store: &mut Store) -> Result<(), String> {
        let ids = self.load_groups(store).await?;
        let saved_ids: Vec<String> = ids.iter().map(|id| self.saved_id(id)).collect();
        store.load(saved_ids.iter()).await?;

        let topics = self.topics(&self.context().image());
        let is_drilled = |topic: &String| topics.get(topic).is_some_and(|(_, it)| it.state != TopicState::Promoted);
        let mut wanted = BTreeMap::new();
        for (id, saved_id) in ids.into_iter().zip(&saved_ids) {
            let mut offsets: GroupOffsets = store.groups[saved_id].clone();
            offsets.retain(|topic, _| is_drilled(topic));

            // A group's coordinator may take a consumer's commit until it learns of the hold, so the saved offsets are
            // written even if they seem to be there.
            for (topic, partitions) in store.groups.get_mut(&id).into_iter().flatten() {
                match is_drilled(topic) {
                    true => partitions.values_mut().for_each(|(offset, _)| *offset = i64::MIN),
                    false => drop(offsets.insert(topic.clone(), partitions.clone())),
                }
            }
            wanted.insert(id, offsets);
        }
        store.commit(wanted).await.map(drop)
    }
}

/// The ends of the topics whose truncations these updates end.
pub(super) fn truncated_ends(updates: &[LinkUpdate], reports: &Reports) -> Ends {
    let truncated = updates.iter().filter_map(|update| match update {
        LinkUpdate::EndTruncation { topic, .. } => Some(&topic.name),
        _ => None,
    });
    ends_of(truncated, reports)
}

/// Where the mirrored records of these topics end, as far as their leaders have said.
fn ends_of<'a>(names: impl Iterator<Item = &'a String>, reports: &Reports) -> Ends {
    let of_topic = |name: &String| {
        let partitions = reports.get(name).into_iter().flatten();
        partitions.map(|(index, ends)| (*index, ends.promotion_offset.unwrap_or(ends.log_end))).collect_map()
    };
    names.map(|name| (name.clone(), of_topic(name))).collect_map()
}
