//! Compares what a link copies beside records: topics, partition counts, configs, group offsets and ACLs.
use broker_services::link_queries::Visibility;
use private_api::links::{GroupOffsets, GroupState, LinkComparison, Phase};

use super::point::CommittedPoint;
use super::{Coordinator, store};
use crate::context::some_of;
use crate::source::catalog;

/// How many differences are named.
const DIFFERENCES_MAX: usize = 1_000;

impl Coordinator {
    pub async fn compare(&self, caller: &dyn Visibility) -> Result<LinkComparison, String> {
        let mut comparison = LinkComparison::default();
        let fresh = match self.link.phase {
            Phase::Mirroring => self.fresh_point().await,
            phase => Err(format!("the link is {}", phase.name())),
        };
        let fresh = match fresh {
            Ok(fresh) => fresh,
            Err(reason) if self.link.is_fetching() => return Err(format!("it has no new recovery point: {reason}")),
            Err(reason) => {
                comparison.not_compared.push(format!("Configs, group offsets and ACLs, because {reason}."));
                return Ok(comparison);
            }
        };

        comparison.differences = self.state.lock().unmirrored.sentences(self.name());
        match self.source.check_no_hidden_name(&self.link.settings, &fresh.point.reading).await {
            Ok(warning) => comparison.not_compared.extend(warning),
            Err(text) => comparison.differences.push(text),
        }
        self.compare_topics(&fresh, caller, &mut comparison).await?;
        self.compare_groups(&fresh, caller, &mut comparison).await?;
        self.compare_acls(&mut comparison).await;
        comparison.differences.truncate(DIFFERENCES_MAX);
        Ok(comparison)
    }

    async fn compare_topics(
        &self,
        fresh: &CommittedPoint,
        caller: &dyn Visibility,
        comparison: &mut LinkComparison,
    ) -> Result<(), String> {
        let image = self.context().image();
        let mut topics = self.topics(&image);
        topics.retain(|name, (_, it)| {
            it.state.is_fetched() && caller.has_topic(name) && fresh.point.topic(name, it).is_some()
        });

        for (name, configs) in self.source.topic_configs(&topics.keys().collect::<Vec<_>>()).await? {
            let Some((topic, _)) = topics.get(&name) else { continue };
            let (here, there) = (topic.partitions.len(), fresh.point.reading.topics[&name].partitions.len());
            if here != there {
                comparison
                    .differences
                    .push(format!("The topic {name} has {here} partitions here, and {there} at the source."));
            }

            match configs.as_ref().map(|configs| catalog::differing_keys(&image, &name, configs)) {
                Ok(keys) if keys.is_empty() => {}
                Ok(keys) => comparison.differences.push(format!("The topic {name} differs in {}.", some_of(keys))),
                Err(reason) => comparison.not_compared.push(format!("The configs of {name}: {reason}.")),
            }
        }
        Ok(())
    }

    async fn compare_groups(
        &self,
        fresh: &CommittedPoint,
        caller: &dyn Visibility,
        comparison: &mut LinkComparison,
    ) -> Result<(), String> {
        let image = self.context().image();
        let is_held = |id: &str| image.operations.linked_group(id).is_some_and(|group| group.state == GroupState::Held);
        let held = fresh.point.reading.groups.iter().filter(|(id, _)| is_held(id) && caller.has_group(id));
        let (active, idle): (Vec<_>, Vec<_>) = held.partition(|(_, group)| group.is_active || group.is_unstable);
        if !active.is_empty() {
            let names = some_of(active.iter().map(|(id, _)| id));
            comparison
                .not_compared
                .push(format!("The offsets of the groups {names}, which are running at the source."));
        }

        let inside = |offsets: &GroupOffsets| {
            let mut offsets = offsets.clone();
            offsets.retain(|topic, partitions| fresh.inside.contains(topic) && !partitions.is_empty());
            offsets
        };
        let local = store::read_groups(self.context(), idle.iter().map(|(id, _)| id.to_string()).collect()).await?;

        // A consumer without a group may have committed since the point, so a difference counts only if it is no newer.
        let newest = self.state.lock().latest.clone();
        for (id, group) in &idle {
            let has_moved = newest.as_ref().is_some_and(|newest| newest.reading.groups.get(*id) != Some(group));
            if !has_moved && local[*id].as_ref().map(inside).unwrap_or_default() != inside(&group.offsets) {
                comparison.differences.push(format!("The group {id:.200} has other offsets than at the source."));
            }
        }
        comparison.groups = idle.len();
        Ok(())
    }

    async fn compare_acls(&self, comparison: &mut LinkComparison) {
        if !self.link.settings.copies_acls || self.link.has_promoted {
            return comparison.not_compared.push("The ACLs, which the link does not copy.".to_owned());
        }

        let local = catalog::local_acls(&self.context().image());
        match self.source.acls().await {
            Ok(acls) if acls == local => {}
            Ok(acls) => {
                let count = acls.symmetric_difference(&local).count();
                comparison.differences.push(format!("{count} ACLs exist in only one of the clusters."));
            }
            Err(reason) => comparison.not_compared.push(format!("The ACLs: {reason}.")),
        }
    }
}
