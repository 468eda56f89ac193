//! Carries out a failover, and the start and the stop of a drill. None needs the source, and each step can be repeated.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::collections::Collect;
use metadata::{Image, Topic};
use private_api::links::{
    FetchState, LinkUpdate, LinkedTopic, MirrorEnds, Phase, TopicState, TopicVersion, Truncation, TruncationPurpose,
};

use super::local_groups::truncated_ends;
use super::point::StoredPoint;
use super::store::Store;
use super::{Coordinator, LinkedTopics, RETRY_BACKOFF, Reports, version_of};

const POLL_MIN: Duration = Duration::from_millis(20);
const POLL_MAX: Duration = Duration::from_millis(500);
/// How long the end of a drill waits for all of its topics.
const DRILL_STOP_WAIT: Duration = Duration::from_secs(15);

impl Coordinator {
    pub(super) async fn finish_phase(&self) {
        loop {
            let mut store = self.open_store().await;
            if self.link.phase == Phase::Drill {
                return self.watch_mirrors().await;
            }
            match Box::pin(self.run_phase(&mut store)).await {
                Ok(()) => return,
                Err(reason) => self.note_obstacle(reason),
            }
            self.context().sleep(RETRY_BACKOFF).await;
        }
    }

    async fn run_phase(&self, store: &mut Store) -> Result<(), String> {
        let stored = self.state.lock().stored.clone().expect("the store is open");
        if self.link.phase == Phase::StartingDrill && stored.drill_id != self.link.drill_id {
            self.save_groups(store, &stored).await?;
        }

        let mut poll = POLL_MIN;
        while let Err(reason) = self.step_topics(store, &stored).await {
            self.note_obstacle(reason);
            self.context().sleep(poll).await;
            poll = (poll * 5 / 4).min(POLL_MAX);
        }

        if matches!(self.link.phase, Phase::FailingOver | Phase::FailingOverToLatest) {
            self.lower_groups_after_failover(store, &stored).await;
        }
        if self.link.phase == Phase::StoppingDrill && self.link.drill_id != 0 && stored.drill_id == self.link.drill_id {
            self.restore_groups(store).await?;
        }
        self.update(vec![LinkUpdate::EndPhase]).await
    }

    /// Whether the phase ends without the topics that have not removed a drill's records. They follow when they have.
    fn may_end_before_truncations(&self) -> bool {
        match self.link.phase {
            Phase::StoppingDrill => self.context().now().since(self.started_at) >= DRILL_STOP_WAIT,
            phase => phase == Phase::FailingOverToLatest,
        }
    }

    /// Opens the topics that a failover has left behind, once they have removed a drill's records.
    pub(super) async fn promote_truncated_topics(
        &self,
        image: &Image,
        topics: &LinkedTopics,
        reports: &Reports,
    ) -> Result<(), String> {
        let late = topics
            .iter()
            .filter(|(_, (_, linked))| linked.state == TopicState::Truncating(TruncationPurpose::DrillStop));
        let ready = late.filter(|(_, of_topic)| check_truncated(image, of_topic, reports).is_ok());
        let updates: Vec<_> =
            ready.map(|(name, (_, linked))| end_truncation(version_of(name, linked), reports)).collect();

        self.lower_share_groups(&truncated_ends(&updates, reports)).await?;
        self.update(updates).await
    }

    /// Keeps a replica that was down from bringing back what a given-up truncation has removed from the others. `noted` has
    /// the partitions for which this is done.
    pub(super) async fn note_promotion_offsets(
        &self,
        topics: &LinkedTopics,
        reports: &Reports,
        noted: &mut BTreeMap<String, BTreeSet<i32>>,
    ) -> Result<(), String> {
        for (name, (topic, linked)) in topics {
            let has_given_up = linked.promotion.is_some_and(|it| it.given_up_truncation.is_some());
            let Some(reports) = reports.get(name).filter(|_| has_given_up) else { continue };
            let noted = noted.entry(name.clone()).or_default();

            let new_offset = |(index, ends): (&i32, &MirrorEnds)| {
                let offset = ends.promotion_offset.filter(|offset| *offset <= ends.high_watermark)?;
                (!noted.contains(index)).then_some((*index, offset))
            };
            let offsets: BTreeMap<i32, i64> = reports.iter().filter_map(new_offset).collect_map();
            if offsets.is_empty() {
                continue;
            }

            let indexes: Vec<i32> = offsets.keys().copied().collect();
            let is_complete = noted.len() + indexes.len() == topic.partitions.len();
            let topic = version_of(name, linked);
            self.update(vec![LinkUpdate::NotePromotionOffsets { topic, offsets, is_complete }]).await?;
            noted.extend(indexes);
        }
        Ok(())
    }

    /// Takes each topic one step further. Fails with what the phase waits for.
    async fn step_topics(&self, store: &mut Store, stored: &StoredPoint) -> Result<(), String> {
        let image = self.context().image();
        let topics = self.topics(&image);
        let reports = self.read_mirrors(&image, &topics).await;

        let mut updates = Vec::new();
        let mut obstacle = None;
        for (name, of_topic @ (topic, linked)) in &topics {
            let version = version_of(name, linked);
            match linked.state {
                TopicState::Promoted | TopicState::Drill | TopicState::Demoted => continue,
                TopicState::Truncating(_) => match check_truncated(&image, of_topic, &reports) {
                    Ok(()) => updates.push(end_truncation(version, &reports)),
                    Err(_) if linked.state.has_records_of_drill() && self.may_end_before_truncations() => continue,
                    Err(reason) => obstacle = Some(reason),
                },
                _ if self.link.phase == Phase::StoppingDrill => continue,
                _ => {
                    let point_ms = stored.taken_ms.filter(|_| stored.has(name, linked));
                    let truncations = cuts(stored, topic, linked);
                    updates.push(LinkUpdate::FailOverTopic { topic: version, truncations, point_ms });
                }
            }
            obstacle.get_or_insert_with(|| format!("the controller has yet to change {name}"));
        }

        self.prepare_truncation_ends(store, &updates, &topics, &reports).await?;
        self.update(updates).await?;
        obstacle.map_or(Ok(()), Err)
    }
}

/// No commit marker at or beyond the point may stay, since its transaction may lack another. A topic outside of the
/// point keeps everything, which its `read_committed` consumers may have read. So do all topics without a point.
fn cuts(stored: &StoredPoint, topic: &Topic, linked: &LinkedTopic) -> BTreeMap<i32, Truncation> {
    let of_topic = stored.topic(&topic.name, linked);
    let end_of = |index: i32| of_topic.and_then(|it| it.partitions.get(&index)).map_or(0, |it| it.high_watermark);

    let indexes = topic
        .partitions
        .iter()
        .map(|(index, _)| index)
        .filter(|_| linked.is_limited && stored.taken_ms.is_some() && stored.has(&topic.name, linked));
    indexes.map(|index| (index, Truncation::AtCommitFrom(end_of(index)))).collect_map()
}

pub(super) fn end_truncation(topic: TopicVersion, reports: &Reports) -> LinkUpdate {
    let ends = reports.get(&topic.name).into_iter().flatten().map(|(index, ends)| (*index, ends.log_end)).collect_map();
    LinkUpdate::EndTruncation { topic, ends, configs: BTreeMap::new() }
}

/// Fails unless every replica that could be elected has applied the topic's truncations.
pub(super) fn check_truncated(
    image: &Image,
    (topic, linked): &(Arc<Topic>, LinkedTopic),
    reports: &Reports,
) -> Result<(), String> {
    let truncates_all = linked.state == TopicState::Truncating(TruncationPurpose::DrillStop);
    for (index, _) in topic.partitions.iter() {
        let name = &topic.name;
        let reason = match reports.get(&**name).and_then(|reports| reports.get(&index)).map(|ends| &ends.fetch_state) {
            Some(FetchState::Ok) => continue,
            Some(FetchState::Waiting(reason)) => reason.as_str(),
            Some(_) => "its followers have not applied its truncation, or its ISR is too small",
            // Only the leader knows the log start offset, to which the groups go back.
            None if linked.rewinds_uncopied_groups
                && linked.state == TopicState::Truncating(TruncationPurpose::Repair) =>
            {
                return Err(format!("{name}-{index} has no leader"));
            }
            None => "no leader has applied its truncation",
        };
        if truncates_all || image.operations.link_truncation((topic.id, index)).is_some() {
            return Err(format!("{name}-{index} waits, because {reason}"));
        }
    }
    Ok(())
}
