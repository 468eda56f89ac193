//! Reads the source again and again. A reading becomes a pending recovery point once this cluster has its topics and holds
//! its groups. After the promotion, readings only show whether the source still takes records.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use env::collections::Collect;
use metadata::links::Selection;
use private_api::links::{NamePatterns, Phase, SourceReading, SourceTopic, TakeRecoveryPoint};

use super::point::{PendingPoint, Point, partitions_of};
use super::source_sync::SourceSync;
use super::{Coordinator, RETRY_BACKOFF};

const ATOMIC_INTERVAL: Duration = Duration::from_secs(1);
/// Another product needs several requests for each broker, or even for each group.
const PLAIN_INTERVAL: Duration = Duration::from_secs(5);
const INTERVAL_MIN: Duration = Duration::from_millis(50);
/// The interval stretches to stay below these rates.
const WRITTEN_OFFSETS_PER_SECOND: f64 = 5_000.0;
const READ_OFFSETS_PER_SECOND: f64 = 10_000.0;
const PENDING_MAX: usize = 64;
/// All pending points together have about this many partitions and offsets at most, in some 50 MiB.
const PENDING_WEIGHT_MAX: usize = 500_000;

/// For each topic, the sum of its high watermarks, and when a reading that had it first had ended.
type Stillness = BTreeMap<String, (i128, Instant)>;

impl Coordinator {
    pub(super) async fn read_source(&self) {
        let context = self.context();
        let is_promoted = self.link.phase == Phase::Promoted;
        let base = if self.link.is_atomic() && !is_promoted { ATOMIC_INTERVAL } else { PLAIN_INTERVAL };
        let (mut sync, mut stillness) = (SourceSync::default(), Stillness::new());

        let mut backoff = RETRY_BACKOFF;
        loop {
            let began_at = context.now();
            let interval = match Box::pin(self.take_point(&mut sync, &mut stillness)).await {
                Ok(point) => {
                    backoff = RETRY_BACKOFF;
                    self.queue(point).max(base)
                }
                Err(reason) => {
                    let mut state = self.state.lock();
                    let since = state.source_failure.take().map_or(began_at, |(since, _)| since);
                    state.source_failure = Some((since, reason));
                    backoff = (backoff * 3 / 2).min(base);
                    backoff
                }
            };

            context.sleep(INTERVAL_MIN).await;
            context.sleep_unless(self.reading_wanted.notified(), (began_at + interval).since(context.now())).await;
        }
    }

    async fn take_point(&self, sync: &mut SourceSync, stillness: &mut Stillness) -> Result<Point, String> {
        let context = self.context();
        let cluster = self.link.source.as_ref().ok_or("the link has no source")?;
        let is_mirroring = self.link.phase == Phase::Mirroring;
        let query = TakeRecoveryPoint {
            name: self.name().to_owned(),
            topics: self.link.settings.topics.clone(),
            groups: if is_mirroring { self.link.settings.groups.clone() } else { NamePatterns::default() },
            is_atomic: is_mirroring,
        };

        let (began_at, taken_ms) = (context.now(), context.wall_ms());
        let (armed, earlier) = {
            let state = self.state.lock();
            (state.armed.clone(), state.latest.clone())
        };
        let reading = self.source.read(cluster, &query).await.inspect_err(|_| sync.note_absence())?;
        let still_for = note_stillness(stillness, &reading, began_at, context.now());
        if is_mirroring {
            sync.follow(self, &reading, began_at).await?;
        } else {
            let selection = Selection::of(&query.topics);
            let unlisted = self.topics(&context.image()).into_iter().filter(|(name, (_, linked))| {
                !reading.topics.contains_key(name) && selection.has_topic(name) && linked.promotion.is_some()
            });
            let hidden = self.source.hidden_among(unlisted.map(|(name, _)| name).collect(), &cluster.id).await?;
            self.state.lock().hidden_promoted_topics = hidden;
        }

        let is_same = |name: &String, id: &Option<String>| reading.topics.get(name).is_some_and(|it| it.id == *id);
        let log_starts = (earlier.iter().flat_map(|earlier| &earlier.reading.topics))
            .filter(|(name, topic)| is_same(name, &topic.id))
            .map(|(name, topic)| {
                (name.clone(), topic.partitions.iter().map(|it| it.map_or(0, |it| it.log_start)).collect())
            })
            .collect_map();
        Ok(Point { began_at, taken_ms, reading, log_starts, armed, still_for })
    }

    /// Returns the shortest interval that the size of the link allows.
    fn queue(&self, point: Point) -> Duration {
        let (weight, point) = (point.weight(), Arc::new(point));
        let mut state = self.state.lock();
        state.source_failure = None;
        state.previous = state.latest.replace(point.clone());

        if let Some(previous) = state.previous.clone().filter(|_| self.link.phase == Phase::Promoted) {
            state.grown_topics.retain(|name| point.reading.topics.contains_key(name));
            state.grown_topics.extend(grown_topics(&previous, &point).cloned());
        }

        // The oldest point is the next that the mirrors reach, so the newest gives way.
        if self.link.phase == Phase::Mirroring {
            state.pending.truncate((PENDING_WEIGHT_MAX / weight.max(1)).clamp(2, PENDING_MAX) - 1);
            state.pending.push_back(PendingPoint { point, reached_at: None });
        }
        self.reading_arrived.notify_one();

        let seconds =
            (state.written_offsets as f64 / WRITTEN_OFFSETS_PER_SECOND).max(weight as f64 / READ_OFFSETS_PER_SECOND);
        Duration::from_secs_f64(seconds)
    }
}

fn grown_topics<'a>(previous: &'a Point, latest: &'a Point) -> impl Iterator<Item = &'a String> {
    let has_grown = |name: &String, topic: &SourceTopic| {
        let earlier_end = |index| previous.partition(name, index).map_or(i64::MAX, |it| it.high_watermark);
        partitions_of(topic).any(|(index, it)| it.high_watermark > earlier_end(index))
    };
    latest.reading.topics.iter().filter(move |(name, topic)| has_grown(name, topic)).map(|(name, _)| name)
}

fn note_stillness(
    stillness: &mut Stillness,
    reading: &SourceReading,
    began_at: Instant,
    now: Instant,
) -> BTreeMap<String, Duration> {
    stillness.retain(|name, _| reading.topics.contains_key(name));
    let mut still_for = BTreeMap::new();
    for (name, topic) in &reading.topics {
        let sum = partitions_of(topic).map(|(_, it)| i128::from(it.high_watermark)).sum();
        let known = stillness.entry(name.clone()).or_insert((sum, now));
        if known.0 != sum {
            *known = (sum, now);
        }
        still_for.insert(name.clone(), began_at.since(known.1));
    }
    still_for
}
