//! Keeps the offsets of this cluster's groups from pointing past records that a link removes. That concerns the groups
//! which the link does not copy too, since they would skip the records that take those offsets later.
use std::collections::{BTreeMap, BTreeSet};

use broker_services::link_queries::Visibility;
use env::collections::Collect;
use private_api::links::{GroupOffsets, NamePatterns, TakeRecoveryPoint, TopicState};

use super::point::StoredPoint;
use super::store::Store;
use super::{Coordinator, Reports};
use crate::context::reserved_id;
use crate::served_points;

/// The groups in which the brokers keep the positions of Iceberg tables.
const TABLE_GROUPS: &str = r"ottla\.table\..*";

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
    /// Loads the groups that the link holds, and the local ones with offsets in its topics. Returns their ids.
    async fn load_groups(&self, store: &mut Store) -> Result<BTreeSet<String>, String> {
        let groups = NamePatterns { included: vec![".*".to_owned()], excluded: vec![TABLE_GROUPS.to_owned()] };
        let query =
            TakeRecoveryPoint { topics: self.link.settings.topics.clone(), groups, ..TakeRecoveryPoint::default() };
        let reading = Box::pin(served_points::take(self.context(), query, &Everything)).await?;

        let image = self.context().image();
        let is_local = |id: &String| image.operations.linked_group(id).is_none();
        let local = reading.groups.into_iter().filter(|(id, group)| is_local(id) && !group.offsets.is_empty());
        let held = image.operations.groups_of_link(self.name()).filter(|(_, group)| group.state.is_held());
        let ids = held.map(|(id, _)| id.to_owned()).chain(local.map(|(id, _)| id)).collect_set();

        store.groups.retain(|id, _| !ids.contains(id));
        store.load(ids.iter()).await?;
        Ok(ids)
    }

    /// Lowers all offsets in these topics to the ends at which their truncations have left them.
    pub(super) async fn lower_groups(
        &self,
        store: &mut Store,
        topics: &[&String],
        reports: &Reports,
    ) -> Result<(), String> {
        let mut wanted = BTreeMap::new();
        for id in self.load_groups(store).await? {
            let mut offsets = store.groups[&id].clone();
            for (topic, partitions) in offsets.iter_mut().filter(|(topic, _)| topics.contains(topic)) {
                for (index, (offset, _)) in partitions {
                    let ends = reports.get(topic).and_then(|reports| reports.get(index));
                    *offset = ends.map_or(*offset, |ends| ends.log_end.min(*offset));
                }
            }
            wanted.insert(id, offsets);
        }
        store.commit(wanted).await.map(drop)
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
