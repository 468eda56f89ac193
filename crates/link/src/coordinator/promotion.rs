//! Judges by a new recovery point whether a promotion would leave anything behind at the source.
use std::collections::BTreeSet;
use std::time::Duration;

use broker_services::channels::broker_channel::Purpose;
use env::collections::Collect;
use metadata::Topic;
use private_api::links::{
    FetchState, LinkChange, LinkedTopic, Phase, PlanPromotion, PromotionPlan, SkipMirrorGap, SourceRole, TopicState,
};

use super::point::{CommittedPoint, partitions_of};
use super::source_sync::Unmirrored;
use super::{Coordinator, LinkedTopics, SHARE_GROUP_REASON, has_source_gone_back, version_of};

/// A topic that has had no record for this long has no busy producer.
const STILL_FOR: Duration = Duration::from_secs(3);
const OBSTACLES_MAX: usize = 20;

impl Coordinator {
    pub async fn plan_promotion(&self, query: &PlanPromotion) -> Result<PromotionPlan, String> {
        let (name, is_whole) = (self.name(), query.topics.is_empty() && query.groups.is_empty());
        let nothing = LinkChange::Promote { topics: Vec::new(), groups: Vec::new(), is_whole };
        let mut plan = PromotionPlan { change: nothing, obstacles: Vec::new(), warnings: Vec::new() };
        match self.link.phase {
            Phase::Mirroring => {}
            Phase::Promoted => return Ok(plan),
            phase => return Err(format!("the link {name} is not mirroring, but {}", phase.name())),
        }

        let fresh = match self.fresh_point().await {
            Ok(fresh) => fresh,
            Err(reason) => {
                plan.obstacles.push(format!("The link has no current recovery point, because {reason}."));
                return Ok(plan);
            }
        };
        let image = self.context().image();
        let topics = self.topics(&image);
        let groups = image.operations.groups_of_link(name).map(|(id, it)| (id.to_owned(), it.state)).collect_map();
        if let Some(unknown) = query.topics.iter().find(|topic| !topics.contains_key(*topic)) {
            return Err(format!("the link {name} has no topic {unknown:.249}"));
        }
        if let Some(unknown) = query.groups.iter().find(|group| !groups.contains_key(*group)) {
            return Err(format!("the link {name} has no group {unknown:.200}"));
        }

        let is_chosen = |name: &String| is_whole || query.topics.contains(name);
        let chosen: Vec<_> =
            topics.iter().filter(|(name, (_, it))| is_chosen(name) && it.state != TopicState::Promoted).collect();
        for (name, (topic, linked)) in &chosen {
            // A broker of the source that is starting may list no topic, although it lists the other brokers.
            let is_lacking = !fresh.point.reading.topics.contains_key(*name);
            let is_in_doubt = linked.state == TopicState::Copying || fresh.point.reading.topics.is_empty();
            if is_lacking && is_whole && is_in_doubt && linked.state.is_fetched() {
                plan.obstacles
                    .push(format!("The source does not list {name}. If it has deleted it, name it with --topic."));
            } else if is_lacking {
                plan.warnings
                    .push(format!("The source has no topic {name}. Its mirror opens with the records that it has."));
            }
            plan.obstacles.extend(self.check_topic(&fresh, topic, linked, query, &mut plan.warnings).await.err());
        }

        // A topic's groups move with it, unless they have offsets in a topic that stays, which they may still read there.
        // The link may select that only later.
        let stays = |name: &&String| {
            !is_chosen(name) && topics.get(*name).is_none_or(|(_, it)| it.state != TopicState::Promoted)
        };
        let mut opened = BTreeSet::new();
        for id in groups.iter().filter(|(_, state)| state.is_held()).map(|(id, _)| id) {
            let read = || fresh.point.reading.groups.get(id).into_iter().flat_map(|group| group.offsets.keys());
            let (is_named, staying) = (is_whole || query.groups.contains(id), read().find(stays));
            if !is_named && !read().any(is_chosen) {
                continue;
            }

            plan.warnings.extend(staying.map(|topic| match is_named {
                true => format!("The group {id:.200} also has offsets in {topic}, which are no longer copied."),
                false => {
                    format!("The group {id:.200} stays held, because it also has offsets in {topic}. --group opens it.")
                }
            }));
            opened.extend((is_named || staying.is_none()).then_some(id));
        }
        plan.obstacles.extend(opened.iter().filter_map(|id| check_group(&fresh, &topics, id).err()));

        if !opened.is_empty() && self.link.is_atomic() && has_source_gone_back(&topics) {
            plan.warnings
                .push("Since the source has lost records, no offset of these groups has fallen with it.".to_owned());
        }
        plan.warnings.extend(opened.iter().filter_map(|id| missing_offset(&fresh, id)));

        // A demoted partition is final only without such records.
        let reading = &fresh.point.reading;
        let is_writable = |name: &&String| reading.topics.get(*name).is_some_and(|it| it.role == SourceRole::Writable);
        let writable: Vec<String> = chosen.iter().map(|(name, _)| *name).filter(is_writable).cloned().collect();
        if !writable.is_empty() && plan.obstacles.is_empty() {
            plan.obstacles.extend(Box::pin(self.source.check_replicated(&writable, reading)).await.err());
        }

        // Nobody would report afterwards what was left behind.
        if is_whole {
            let state = self.state.lock();
            plan.obstacles.extend(state.unmirrored.omissions(name));

            // The reversal of a switchover would set these records aside unasked.
            plan.obstacles.extend(self.writes_on_both_sides(&state, &topics, SourceRole::Demoted));
        } else {
            let reads_chosen = |id: &String| reading.groups.get(id).is_some_and(|it| it.offsets.keys().any(is_chosen));
            let Unmirrored { mut topics, mut groups, .. } = self.state.lock().unmirrored.clone();
            let share_groups = groups.extract_if(.., |_, reason| reason == SHARE_GROUP_REASON).collect_map();
            topics.retain(|name, _| chosen.iter().any(|(chosen, _)| *chosen == name));
            groups.retain(|id, _| query.groups.contains(id) || reads_chosen(id));

            // The source does not tell which topics a share group reads.
            plan.warnings.splice(..0, Unmirrored { groups: share_groups, ..Unmirrored::default() }.omissions(name));
            plan.obstacles.extend(Unmirrored { topics, groups, ..Unmirrored::default() }.omissions(name));
        }
        if let Some(cluster) = self.link.source.as_ref().filter(|_| plan.obstacles.is_empty()) {
            let found = Box::pin(self.source.find_unmirrored_schemas(&self.link.settings, cluster)).await;
            let obstacle =
                found.unwrap_or_else(|reason| Some(format!("cannot look for its source's schemas: {reason}")));
            plan.obstacles.extend(obstacle.map(|obstacle| format!("the link {name} {obstacle}")));
        }
        if is_whole && plan.obstacles.is_empty() {
            match self.source.check_no_hidden_name(&self.link.settings, reading).await {
                Ok(warning) => plan.warnings.splice(..0, warning).for_each(drop),
                Err(text) => plan.obstacles.push(text),
            }
        }
        plan.obstacles.truncate(OBSTACLES_MAX);
        plan.warnings.truncate(OBSTACLES_MAX);

        let topics = chosen.iter().map(|(name, (_, linked))| version_of(name, linked)).collect();
        plan.change = LinkChange::Promote { topics, groups: opened.into_iter().cloned().collect(), is_whole };
        Ok(plan)
    }

    async fn check_topic(
        &self,
        fresh: &CommittedPoint,
        topic: &Topic,
        linked: &LinkedTopic,
        wanted: &PlanPromotion,
        warnings: &mut Vec<String>,
    ) -> Result<(), String> {
        let (link, name) = (self.name(), &*topic.name);
        // The mirror is all that is left of a topic that the source has deleted.
        let Some(found) = fresh.point.reading.topics.get(name) else { return Ok(()) };
        if let TopicState::Stopped(reason) = &linked.state {
            return Err(format!(
                "The topic {name} has stopped. {} Run `ottla link repair {link} {name}`.",
                reason.text
            ));
        }
        if !fresh.inside.contains(name) {
            return Err(format!("The first copy of {name} has not caught up."));
        }
        if let Some(cause) = self.context().image().needs_verification(&self.link, topic, linked) {
            let cause = cause.predicate();
            return Err(format!("The mirror {name} {cause}. Run `ottla link verify {link} --deep --topic {name}`."));
        }

        let is_final = partitions_of(found).all(|(_, partition)| partition.is_final);
        let is_demoted = found.role == SourceRole::Demoted;
        if !is_final && (is_demoted || fresh.point.still_for[name] < STILL_FOR) {
            return Err(format!(
                "The source has had records or markers for {name} within 3 s. Stop or move its producers."
            ));
        }

        for (index, source) in partitions_of(found) {
            if source.last_stable_offset < source.high_watermark {
                return Err(format!(
                    "{name}-{index} has a transaction open at the source, at offset {}.",
                    source.last_stable_offset
                ));
            }

            let ends = fresh.reports.get(name).and_then(|reports| reports.get(&index));
            let ends = ends.ok_or_else(|| format!("{name}-{index} has no leader here."))?;
            if ends.is_damaged {
                return Err(format!(
                    "{name}-{index} has damaged records here. Unless another replica repairs them, run \
                     `ottla link repair {link} {name} --copy-again`."
                ));
            }
            if ends.fetch_state == FetchState::EndsInGap(source.high_watermark) && ends.log_end < source.high_watermark
            {
                if wanted.previews_gap {
                    let (from, end) = (ends.log_end, source.high_watermark);
                    warnings.push(format!("{name}-{index} skips the offsets {from} to {end}, which have no batch."));
                    continue;
                }
                let leader =
                    topic.partitions.find(index).and_then(|partition| partition.leader).filter(|_| wanted.accepts_gap);
                let query = SkipMirrorGap {
                    name: link.to_owned(),
                    topic: name.to_owned(),
                    partition: index,
                    end: source.high_watermark,
                };
                if let Some(leader) = leader {
                    self.context().ask(leader, Purpose::LinkCoordinator, &query).await?;
                }
                return Err(format!(
                    "The source has no batch for the last offsets of {name}-{index}. --accept-gap skips them."
                ));
            }
            if ends.has_unexplained_start {
                return Err(format!("{name}-{index} starts later here than at the source, which is being checked."));
            }
            if (ends.high_watermark, ends.log_end) != (source.high_watermark, source.high_watermark) {
                return Err(format!(
                    "{name}-{index} ends at {} here, and at {} at the source.",
                    ends.log_end, source.high_watermark
                ));
            }
        }
        Ok(())
    }
}

/// librdkafka commits no offset for a partition from which it has read nothing, and producers may be first after the promotion.
fn missing_offset(fresh: &CommittedPoint, id: &str) -> Option<String> {
    let reading = &fresh.point.reading;
    let (name, index) = reading.groups.get(id)?.offsets.iter().find_map(|(name, offsets)| {
        let mut indexes = 0..reading.topics.get(name)?.partitions.len() as i32;
        Some((name, indexes.find(|index| !offsets.contains_key(index))?))
    })?;
    Some(format!(
        "The group {id:.200} has no offset for {name}-{index}. With auto.offset.reset=latest it skips what is written there \
         before it joins, unless you commit one at the source."
    ))
}

fn check_group(fresh: &CommittedPoint, topics: &LinkedTopics, id: &str) -> Result<(), String> {
    let Some(group) = fresh.point.reading.groups.get(id) else { return Ok(()) };
    if group.is_active {
        return Err(format!("The group {id:.200} has members at the source. Stop or move them."));
    }
    if group.is_unstable {
        return Err(format!("The group {id:.200} has offsets in an open transaction at the source."));
    }

    // Its offsets in a topic that is still being copied are not the source's yet.
    let is_behind = |name: &&String| {
        topics.get(*name).is_some_and(|(_, it)| it.state.is_fetched()) && !fresh.inside.contains(*name)
    };
    match group.offsets.keys().find(is_behind) {
        Some(name) => Err(format!("The group {id:.200} reads {name}, whose first copy has not caught up.")),
        None => Ok(()),
    }
}
