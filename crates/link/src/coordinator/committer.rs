//! Compares the mirrors with the source's readings. It has the controller change the state of topics, and commits the
//! newest recovery point that all mirrors inside it have reached, together with the offsets of the groups.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use env::collections::Collect;
use metadata::Image;
use planted_bugs::planted;
use private_api::links::{
    FetchState, GroupOffsets, GroupState, LinkUpdate, LinkedTopic, MirrorEnds, Phase, SourceGroup, SourcePartition,
    StopReason, TopicState,
};

use super::point::{CommittedPoint, PendingPoint, Point, StoredPartition, StoredPoint, StoredTopic, partitions_of};
use super::store::Store;
use super::{Coordinator, LinkedTopics, RETRY_BACKOFF, Reports, has_source_gone_back, version_of};
use crate::context::reserved_id;

const POLL_MIN: Duration = Duration::from_millis(20);
const POLL_MAX: Duration = Duration::from_millis(500);
const IDLE_POLL: Duration = Duration::from_secs(2);
/// While neither cluster changes, the leaders are asked about their mirrors only this often.
const IDLE_REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// The stored offsets are read again after this time, since an unclean election may have lost some.
const RELOAD_INTERVAL: Duration = Duration::from_secs(3_600);

/// What one round knows. The image is newer than the points, so it has their topics and groups. The reports are newer still.
struct Round {
    image: Arc<Image>,
    topics: LinkedTopics,
    stored: Arc<StoredPoint>,
    latest: Option<Arc<Point>>,
    previous: Option<Arc<Point>>,
    reports: Arc<Reports>,
    is_atomic: bool,
    /// See [`Round::offsets`].
    has_source_gone_back: bool,
}

impl Coordinator {
    pub(super) async fn commit_points(&self) {
        let context = self.context();
        loop {
            let mut store = self.open_store().await;
            let reload_at = context.now() + RELOAD_INTERVAL;

            let (mut poll, mut last_round) = (POLL_MIN, None);
            while context.now() < reload_at {
                let revision = context.revision();
                let idle_since = last_round.filter(|(seen, _)| *seen == revision).map(|(_, began_at)| began_at);
                let outcome = match idle_since.and_then(|since| self.take_repeated_point(since)) {
                    Some(repeated) => Box::pin(self.commit_again(&mut store, repeated)).await.map(|()| false),
                    None => {
                        let began_at = context.now();
                        let outcome = Box::pin(self.run_round(&mut store)).await;
                        last_round = (outcome == Ok(false)).then_some((revision, began_at));
                        outcome
                    }
                };
                let is_waiting = match outcome {
                    Ok(is_waiting) => is_waiting,
                    Err(reason) => {
                        self.note_obstacle(format!("its offsets cannot be committed: {reason}"));
                        break;
                    }
                };

                poll = if is_waiting { (poll * 3 / 2).min(POLL_MAX) } else { POLL_MIN };
                tokio::select! { biased;
                    () = self.reading_arrived.notified() => {}
                    () = context.until_changed(revision, if is_waiting { poll } else { IDLE_POLL }) => context.sleep(POLL_MIN).await,
                }
            }
            context.sleep(RETRY_BACKOFF).await;
        }
    }

    /// Keeps the reports current for the status, in a phase without points.
    pub(super) async fn watch_mirrors(&self) {
        let (mut poll, mut noted) = (POLL_MIN, BTreeMap::new());
        loop {
            let image = self.context().image();
            let topics = self.topics(&image);
            let reports = self.read_mirrors(&image, &topics).await;
            if self.link.phase == Phase::Promoted {
                let promoted = Box::pin(self.promote_truncated_topics(&image, &topics, &reports)).await;
                let stored = Box::pin(self.note_promotion_offsets(&topics, &reports, &mut noted)).await;
                if let Err(reason) = promoted.and(stored) {
                    self.note_obstacle(reason);
                }
            }

            poll = (poll * 2).min(IDLE_POLL * 2);
            self.context().sleep(poll).await;
        }
    }

    /// Returns the committed point with a later time, if the source has not changed since, and the reports of the round that
    /// began at `reported_at` have left nothing to do. The metadata must be that of the same round.
    fn take_repeated_point(&self, reported_at: Instant) -> Option<CommittedPoint> {
        let mut state = self.state.lock();
        let committed = state.committed.clone()?;
        let is_recent = self.context().now().since(reported_at) < IDLE_REPORT_INTERVAL;
        let is_awaited = state.asked_at.is_some_and(|at| self.context().now().since(at) < IDLE_REPORT_INTERVAL);
        let has_all_topics = state.armed.is_empty() && state.reports.keys().eq(&committed.inside);
        if !is_recent || is_awaited || !has_all_topics || state.obstacle.is_some() || state.waiting_since.is_some() {
            return None;
        }

        let point = state.pending.back()?.point.clone();
        if point.reading != committed.point.reading || point.log_starts != committed.point.log_starts {
            return None;
        }
        state.pending.clear();
        Some(CommittedPoint { point, inside: committed.inside.clone(), reports: committed.reports.clone() })
    }

    async fn commit_again(&self, store: &mut Store, repeated: CommittedPoint) -> Result<(), String> {
        let stored = self.state.lock().stored.clone().expect("the store is open");
        let stored = StoredPoint { taken_ms: Some(repeated.point.taken_ms), ..StoredPoint::clone(&stored) };
        store.commit_time(&stored).await?;

        let mut state = self.state.lock();
        (state.stored, state.written_offsets) = (Some(Arc::new(stored)), 1);
        state.committed = Some(Arc::new(repeated));
        self.point_committed.notify_waiters();
        Ok(())
    }

    /// Returns whether something waits for the mirrors.
    async fn run_round(&self, store: &mut Store) -> Result<bool, String> {
        let (stored, latest, previous) = {
            let state = self.state.lock();
            (state.stored.clone().unwrap_or_default(), state.latest.clone(), state.previous.clone())
        };
        let image = self.context().image();
        let topics = self.topics(&image);
        let reports = self.read_mirrors(&image, &topics).await;
        let (is_atomic, has_source_gone_back) = (self.link.is_atomic(), has_source_gone_back(&topics));
        let round = Round { image, topics, stored, latest, previous, reports, is_atomic, has_source_gone_back };

        // A refused update is planned again from the next image.
        let epochs = round.topics.keys().filter_map(|name| round.new_source_epochs(name));
        let states = round.topics.iter().filter_map(|(name, (_, linked))| round.next_state(name, linked));
        let mut updates: Vec<_> = epochs.chain(states).collect();
        Box::pin(super::source_sync::add_configs(self, &mut updates, &round.topics)).await;
        self.prepare_truncation_ends(store, &updates, &round.topics, &round.reports).await?;
        if !updates.is_empty()
            && let Err(reason) = self.update(updates).await
        {
            self.note_obstacle(reason);
        }
        self.arm(&round);

        if let Some(point) = self.choose_point(&round) {
            self.commit(store, &round, point).await?;
        }
        let is_moving = |linked: &LinkedTopic| matches!(linked.state, TopicState::Copying | TopicState::Truncating(_));
        let has_unreached = self.state.lock().pending.iter().any(|pending| pending.reached_at.is_none());
        Ok(!self.link.is_paused && (has_unreached || round.topics.values().any(|(_, linked)| is_moving(linked))))
    }

    /// A topic may join a point that is read after all its leaders have begun to limit their last stable offsets.
    fn arm(&self, round: &Round) {
        let is_ready =
            |name: &String, linked: &LinkedTopic| linked.state == TopicState::Mirror && round.has_all_reports(name);
        let ready =
            round.topics.iter().filter(|(name, (_, linked))| is_ready(name, linked) && !round.stored.has(name, linked));
        let armed = ready.map(|(name, (_, linked))| (name.clone(), linked.version)).collect_map();

        let mut state = self.state.lock();
        if armed.iter().any(|(name, version)| state.armed.get(name) != Some(version)) {
            self.reading_wanted.notify_one();
        }
        state.armed = armed;
    }

    /// Returns the newest point that may be committed, and forgets those before it.
    fn choose_point(&self, round: &Round) -> Option<Arc<Point>> {
        let (latest, now) = (round.latest.as_ref()?, self.context().now());
        let mut state = self.state.lock();
        let is_known = |pending: &PendingPoint| pending.point.began_at <= latest.began_at;

        let mut obstacle = None;
        state.pending.retain_mut(|pending| {
            if !is_known(pending) {
                return true;
            }
            let verdict = round.check_usable(&pending.point, latest).map(|()| round.check_reached(&pending.point));
            match verdict {
                Ok(Ok(())) => drop(pending.reached_at.get_or_insert(now)),
                Ok(Err(ref reason)) | Err(ref reason) => {
                    pending.reached_at = None;
                    obstacle.get_or_insert_with(|| reason.clone());
                }
            }
            verdict.is_ok()
        });
        state.obstacle = obstacle;

        // Only a reading from after the mirrors' fetches shows that those got nothing which was compacted beyond the point.
        let is_confirmed = |pending: &PendingPoint| {
            pending.reached_at.is_some_and(|at| at <= latest.began_at || !round.is_compacted(&pending.point))
        };
        let chosen = state.pending.iter().rposition(is_confirmed)?;
        state.pending.drain(..=chosen).next_back().map(|pending| pending.point)
    }

    async fn commit(&self, store: &mut Store, round: &Round, point: Arc<Point>) -> Result<(), String> {
        let inside: BTreeSet<String> = round.inside(&point).map(|(name, _)| name.clone()).collect_set();
        let stored = round.advanced(&point, &inside);

        // The offsets of a group that the source has lost may expire here, so they are loaded again if it returns.
        let reserved = reserved_id(self.name());
        let is_held = |id: &String| {
            round
                .image
                .operations
                .linked_group(id)
                .is_some_and(|it| it.link == self.name() && it.state == GroupState::Held)
        };
        store.groups.retain(|id, _| *id == reserved || is_held(id));
        let held: Vec<_> = point.reading.groups.iter().filter(|(id, _)| is_held(id)).collect();
        store.load(held.iter().map(|(id, _)| *id)).await?;

        let offsets_of = |(id, group): (&String, &SourceGroup)| {
            (id.clone(), round.offsets(&point, &inside, group, &store.groups[id]))
        };
        let mut wanted: BTreeMap<String, GroupOffsets> = held.into_iter().map(offsets_of).collect_map();
        wanted.insert(reserved, stored.to_offsets());
        let written_offsets = store.commit(wanted).await?;

        self.publish(stored);
        let mut state = self.state.lock();
        state.written_offsets = written_offsets;
        state.committed = Some(Arc::new(CommittedPoint { point, inside, reports: round.reports.clone() }));
        self.point_committed.notify_waiters();
        Ok(())
    }
}

impl Round {
    fn ends(&self, topic: &str, index: i32) -> Option<&MirrorEnds> {
        self.reports.get(topic)?.get(&index)
    }

    fn has_all_reports(&self, name: &str) -> bool {
        self.reports.get(name).is_some_and(|reports| reports.len() == self.topics[name].0.partitions.len())
    }

    fn new_source_epochs(&self, name: &str) -> Option<LinkUpdate> {
        let (topic, linked) = self.topics.get(name).filter(|(_, linked)| linked.state.is_fetched())?;
        let reported = self.reports.get(name)?.iter().filter_map(|(index, ends)| Some((*index, ends.source_epoch?)));
        let mut epochs: BTreeMap<i32, i32> = reported.collect_map();
        epochs.first_key_value()?;

        let stored = self.image.operations.link_source_epochs(topic.id);
        epochs.retain(|index, epoch| stored.get(index) != Some(epoch));
        (!epochs.is_empty()).then(|| LinkUpdate::NoteSourceEpochs { topic: version_of(name, linked), epochs })
    }

    fn next_state(&self, name: &str, linked: &LinkedTopic) -> Option<LinkUpdate> {
        let topic = version_of(name, linked);
        if matches!(linked.state, TopicState::Truncating(_)) {
            let is_done = super::failover::check_truncated(&self.image, &self.topics[name], &self.reports).is_ok();
            return is_done.then(|| super::failover::end_truncation(topic, &self.reports));
        }

        if let Some(reason) = self.stop_reason(name, linked).filter(|_| linked.state.is_fetched()) {
            let in_point_ms = self.stored.taken_ms.filter(|_| self.stored.topic(name, linked).is_some());
            return Some(LinkUpdate::Stop { topic, reason, since_ms: in_point_ms.unwrap_or(0).max(linked.since_ms) });
        }

        let mut reports = self.reports.get(name).into_iter().flat_map(BTreeMap::values);
        if reports.any(|ends| ends.awaits_unverified_mark) {
            return Some(LinkUpdate::NoteUnverified(topic));
        }

        let has_reached = |point: &Arc<Point>| {
            let Some(found) = point.topic(name, linked) else { return false };
            let is_reached = |(index, it): (i32, &Option<SourcePartition>)| {
                it.is_some_and(|it| {
                    self.ends(name, index).is_some_and(|ends| self.has_records(ends, it.high_watermark))
                })
            };
            (0..).zip(&found.partitions).all(is_reached)
        };
        let is_caught_up =
            linked.state == TopicState::Copying && self.latest.iter().chain(&self.previous).any(has_reached);
        is_caught_up.then_some(LinkUpdate::NoteCaughtUp(topic))
    }

    fn stop_reason(&self, name: &str, linked: &LinkedTopic) -> Option<StopReason> {
        let found = self.latest.as_ref().filter(|latest| latest.topic(name, linked).is_some());
        self.reports.get(name)?.iter().find_map(|(index, ends)| {
            if let FetchState::Stopped(reason) = &ends.fetch_state {
                return Some(reason.clone());
            }

            // The source has ended the transaction, and the mirror has all offsets at which its marker can have been.
            let (source, open) = (found?.partition(name, *index)?, ends.first_undecided_offset?);
            let has_lost_marker = ends.fetch_state == FetchState::Ok
                && ends.log_end >= source.high_watermark
                && source.last_stable_offset > open.max(source.log_start);
            let text = format!(
                "Partition {index} has a transaction open at offset {open}, whose marker the source no longer has."
            );
            has_lost_marker.then_some(StopReason::new(text, true))
        })
    }

    /// An Ottla source always has a batch at its end, so there an empty response is only a slow one.
    fn has_records(&self, ends: &MirrorEnds, end: i64) -> bool {
        match ends.fetch_state {
            FetchState::Ok | FetchState::EndsInGap(_) if ends.high_watermark >= end => true,
            FetchState::EndsInGap(gap_end) => !self.is_atomic && gap_end >= end && ends.high_watermark == ends.log_end,
            _ => false,
        }
    }

    fn inside<'a>(&'a self, point: &'a Point) -> impl Iterator<Item = (&'a String, &'a LinkedTopic)> {
        let is_inside = |name: &String, linked: &LinkedTopic| {
            let is_member = self.stored.has(name, linked) || point.armed.get(name) == Some(&linked.version);
            is_member && point.topic(name, linked).is_some()
        };
        self.topics
            .iter()
            .map(|(name, (_, linked))| (name, linked))
            .filter(move |(name, linked)| is_inside(name, linked))
    }

    fn partitions_inside<'a>(
        &'a self,
        point: &'a Point,
    ) -> impl Iterator<Item = (&'a String, i32, Option<&'a SourcePartition>)> {
        self.inside(point).flat_map(|(name, _)| {
            (0..).zip(&point.reading.topics[name].partitions).map(move |(index, it)| (name, index, it.as_ref()))
        })
    }

    fn is_compacted(&self, point: &Point) -> bool {
        let now_compacted = |name, index| self.latest.as_ref()?.partition(name, index)?.compacted_end;
        self.partitions_inside(point).any(|(name, index, _)| now_compacted(name, index).is_some())
    }

    /// Fails if the mirrors can never have exactly the records of this point.
    fn check_usable(&self, point: &Point, latest: &Point) -> Result<(), String> {
        for (name, index, source) in self.partitions_inside(point) {
            let source = source.ok_or_else(|| format!("{name}-{index} has no leader at the source"))?;
            let stored = self.stored.topic(name, &self.topics[name].1).and_then(|topic| topic.partitions.get(&index));
            if stored.is_some_and(|stored| stored.high_watermark > source.high_watermark) {
                return Err(format!("{name}-{index} is shorter at the source than it was"));
            }

            if self.ends(name, index).and_then(|ends| ends.skipped_end).is_some_and(|end| end > source.log_start) {
                return Err(format!("the source deletes records of {name}-{index} before they are mirrored"));
            }

            // A failover aborts the transactions that are open at the point, so their values must have replaced none.
            let compacted_end = latest.partition(name, index).and_then(|now| now.compacted_end);
            if compacted_end.is_some_and(|end| end > source.last_stable_offset) {
                return Err(format!("the source compacts {name}-{index} before the mirror has caught up"));
            }
        }
        Ok(())
    }

    fn check_reached(&self, point: &Point) -> Result<(), String> {
        planted!(CommitPointBeforeMirrors => return Ok(()));
        for (name, index, source) in self.partitions_inside(point) {
            let end = source.map_or(i64::MAX, |source| source.high_watermark);
            let ends = self.ends(name, index).ok_or_else(|| format!("{name}-{index} has no leader here"))?;
            match &ends.fetch_state {
                FetchState::Waiting(reason) => return Err(format!("{name}-{index} waits, because {reason}")),
                FetchState::Unchecked | FetchState::Stopped(_) => {
                    return Err(format!("{name}-{index} is not being fetched"));
                }
                _ if !self.has_records(ends, end) => {
                    return Err(format!("{name}-{index} is {} offsets behind", end - ends.high_watermark));
                }
                _ => {}
            }

            // Another product shows a transaction's offsets before all of its markers are written.
            if let Some(open) = ends.first_unstable_offset.filter(|open| !self.is_atomic && *open < end) {
                return Err(format!("{name}-{index} has a transaction open at offset {open}"));
            }
        }
        Ok(())
    }

    /// The stored point after this one. A topic outside of it keeps what it had, until it is copied again.
    fn advanced(&self, point: &Point, inside: &BTreeSet<String>) -> StoredPoint {
        let topic_of = |(name, (_, linked)): (&String, &(Arc<metadata::Topic>, LinkedTopic))| {
            if self.stored.has(name, linked) && !point.reading.topics.contains_key(name) {
                return Some((name.clone(), self.whole_mirror(name, linked)));
            }
            // It becomes a mirror again with the same copy id, and would pass for a member of this point.
            if linked.state.has_records_of_drill() {
                return None;
            }
            if !inside.contains(name) {
                return Some((name.clone(), self.stored.topic(name, linked)?.clone()));
            }
            let partitions = partitions_of(&point.reading.topics[name]).map(|(index, it)| {
                let log_start =
                    point.log_starts.get(name).and_then(|starts| starts.get(index as usize)).copied().unwrap_or(0);
                (
                    index,
                    StoredPartition {
                        log_start,
                        last_stable_offset: it.last_stable_offset,
                        high_watermark: it.high_watermark,
                    },
                )
            });
            Some((name.clone(), StoredTopic { copy_id: linked.copy_id, partitions: partitions.collect_map() }))
        };

        let topics = self.topics.iter().filter_map(topic_of).collect_map();
        StoredPoint { taken_ms: Some(point.taken_ms), drill_id: self.stored.drill_id, topics }
    }

    /// The source has deleted the topic before this point, so all commits in its mirror lie before the point too.
    fn whole_mirror(&self, name: &str, linked: &LinkedTopic) -> StoredTopic {
        let mut partitions = self.stored.topic(name, linked).map(|it| it.partitions.clone()).unwrap_or_default();
        for (index, ends) in self.reports.get(name).into_iter().flatten() {
            let high_watermark = ends.high_watermark;
            let last_stable_offset = ends.first_unstable_offset.unwrap_or(high_watermark).min(high_watermark);
            if partitions.get(index).is_none_or(|known| known.high_watermark < high_watermark) {
                partitions.insert(*index, StoredPartition { log_start: 0, last_stable_offset, high_watermark });
            }
        }
        StoredTopic { copy_id: linked.copy_id, partitions }
    }

    /// The offsets that a group is to have. Outside of the point, none lies beyond the records that were mirrored.
    ///
    /// If a mirror has stopped because its source has gone back, the source's offsets may be of another history. Then
    /// those in a stopped mirror stay, and on a standby no others fall, since it keeps the output of their records.
    fn offsets(
        &self,
        point: &Point,
        inside: &BTreeSet<String>,
        group: &SourceGroup,
        stored: &GroupOffsets,
    ) -> GroupOffsets {
        let is_followed = |name: &String| {
            let linked = self.topics.get(name).map(|(_, linked)| linked);
            let is_frozen = |it: &LinkedTopic| self.has_source_gone_back && matches!(it.state, TopicState::Stopped(_));
            linked.is_some_and(|it| point.topic(name, it).is_some() && !is_frozen(it))
        };
        let mut offsets = stored.clone();
        offsets.retain(|name, _| !is_followed(name) && self.image.topics.by_name(name).is_some());

        for (name, partitions) in group.offsets.iter().filter(|(name, _)| is_followed(name)) {
            let entry_of = |index: i32, (offset, metadata): &(i64, String)| match self.ends(name, index) {
                Some(_) if inside.contains(name) => Some((*offset, metadata.clone())),
                Some(ends) => {
                    Some((ends.promotion_offset.unwrap_or(ends.high_watermark).min(*offset), metadata.clone()))
                }
                None => stored.get(name)?.get(&index).cloned(),
            };
            let entries = partitions.iter().filter_map(|(index, entry)| Some((*index, entry_of(*index, entry)?)));
            offsets.insert(name.clone(), entries.collect_map());
        }

        // A mirror that has stopped for another reason would not notice that its source has gone back.
        let may_be_old =
            |name: &String| self.has_source_gone_back || matches!(self.topics[name].1.state, TopicState::Stopped(_));
        for (name, partitions) in
            stored.iter().filter(|(name, _)| self.is_atomic && is_followed(name) && may_be_old(name))
        {
            for (index, entry) in partitions {
                let wanted = offsets.entry(name.clone()).or_default().entry(*index).or_insert_with(|| entry.clone());
                if wanted.0 < entry.0 {
                    wanted.clone_from(entry);
                }
            }
        }
        offsets
    }
}
