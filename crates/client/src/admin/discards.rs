//! Lists the records that existing topics have discarded, and plans and observes their restore or purge.
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use env::collections::ColdSort;
use env::join::{BoxedFuture, join_all};
pub use private_api::discards::{Cause, Discarded, PartitionDiscards, Selection};
use private_api::discards::{DescribeDiscards, PurgeDiscards, Retention};
use private_api::tier::{DescribeTier, RestoreState, TierMode, TierState};
use record::TopicPartition;

use super::configs::{self, Resource, ResourceKind};
use super::operation_progress::{Progress, observer};
use super::traffic::some_results;
use super::{PartialResult, config_units, tier_status, topic_status};
use crate::{Error, ErrorKind, Session, Topics, inspect, offset_lookup};

/// The list does without a broker that has not read its first heads by then. A restore needs all, and waits longer.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);
const PURGES_IN_FLIGHT_MAX: usize = 16;
/// An observation names so many of the replicas that wait.
const OBSTACLES_MAX: usize = 3;
/// A leader dates a discard by the store's clock, which it learns late. This is two default leases.
const DATING_ERROR_MS_MAX: i64 = 120_000;

#[derive(Default)]
pub struct Discards {
    /// Ordered by topic and partition.
    pub partitions: Vec<PartitionDiscards>,
    /// The restore that has not ended, with the name of its copy.
    pub running: Option<(Selection, Option<String>)>,
    /// Why brokers are missing.
    pub errors: Vec<Error>,
}

/// What one cause has discarded from a topic.
pub struct TopicDiscards {
    pub topic: String,
    pub partitions: usize,
    pub discarded: Discarded,
}

/// Without a topic, it has only the partitions in which somebody's action can be undone.
pub async fn describe(session: &Session, topic: Option<&str>, selection: Option<Selection>) -> Result<Discards, Error> {
    let mut query = DescribeDiscards { topic: topic.map(str::to_owned), selection, after: None };
    let timeout = if topic.is_some() { session.timeout } else { LIST_TIMEOUT };
    let (results, errors) = some_results(inspect::ask_all_within(session, &query, timeout).await?)?;

    let mut found = Discards { errors, ..Discards::default() };
    for (broker, mut page) in results {
        found.running = found.running.or(page.running.take());
        query.after = None;
        loop {
            found.partitions.append(&mut page.partitions);
            if page.next <= query.after {
                break;
            }
            query.after = page.next;
            page = inspect::ask(session, broker, &query).await?;
        }
    }

    found.partitions.cold_sort_by_key(|it| (it.topic.clone(), it.partition));
    found.partitions.dedup_by(|one, other| (&one.topic, one.partition) == (&other.topic, other.partition));
    Ok(found)
}

/// Lists what somebody's action has discarded from any topic.
pub async fn undoable(session: &Session) -> PartialResult<TopicDiscards> {
    let mut found = describe(session, None, None).await?;
    found.errors.extend(found.partitions.iter().find_map(|partition| partition.obstacle.clone()).map(Error::new));

    let cluster = session.client.metadata(Topics::All).await?;
    let leaderless = cluster.topics.iter().find(|topic| topic.partitions.iter().any(|partition| partition.leader < 0));
    found.errors.extend(
        leaderless
            .map(|it| Error::new(format!("the list lacks the partitions that have no leader, as in {}", it.name))),
    );

    let mut totals = found.totals();
    totals.retain(|total| !total.discarded.cause.is_routine());
    Ok((totals, found.errors))
}

/// Returns `None` if there is no such topic.
pub async fn of_existing(session: &Session, topic: &str) -> Result<Option<Discards>, Error> {
    match topic_status::one(session, topic).await {
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
        Ok(_) => describe(session, Some(topic), None).await.map(Some),
    }
}

impl Discards {
    /// Sums the partitions up by topic and cause, the oldest first.
    pub fn totals(&self) -> Vec<TopicDiscards> {
        let mut totals: BTreeMap<(&str, Cause), TopicDiscards> = BTreeMap::new();
        for PartitionDiscards { topic, discards, .. } in &self.partitions {
            for discarded in discards {
                let new = || TopicDiscards { topic: topic.clone(), partitions: 0, discarded: discarded.clone() };
                let total = totals.entry((topic, discarded.cause)).and_modify(|it| it.discarded.add(discarded));
                total.or_insert_with(new).partitions += 1;
            }
        }

        let mut totals = Vec::from_iter(totals.into_values());
        totals.cold_sort_by_key(|total| total.discarded.discarded_ms);
        totals
    }

    /// The time of the first action that can be undone, or else of the first expiry. Another partition may have begun to
    /// discard its records before that, and still be writing its head.
    pub fn default_since_ms(&self) -> Option<i64> {
        let all = self.partitions.iter().flat_map(|partition| &partition.discards);
        let undoable = all.filter(|it| !it.cause.is_routine() || it.cause == Cause::Expired && it.offsets > 0);

        // A partition that had no head when the brokers' files lowered the retention knows only the wrong one.
        let lowered = undoable.clone().find(|it| it.cause == Cause::RetentionLowered).and_then(|it| it.retention);
        let is_routine = |it: &Discarded| it.cause.is_routine() && (lowered.is_none() || it.retention == lowered);
        let (_, first_ms) = undoable.map(|it| (is_routine(it), it.discarded_ms)).min()?;
        Some(self.partitions.iter().filter_map(|it| it.unlisted_since_ms).fold(first_ms, i64::min))
    }

    /// The offsets that will stay missing above the restored starts.
    pub fn inner_gaps(&self) -> impl Iterator<Item = &Range<i64>> {
        self.partitions.iter().flat_map(|it| it.gaps.iter().filter(|gap| gap.start >= it.restored.start))
    }

    /// The first planned offsets of each partition whose objects the store has lost by the time of a later plan.
    pub fn lost_since(&self, later: &Self) -> Vec<(i32, Range<i64>)> {
        let first_lost = |planned: &PartitionDiscards| {
            let index = later.partitions.binary_search_by_key(&planned.partition, |it| it.partition).ok()?;

            // The empty batches that a restore writes for a gap may differ from it by a part of a batch.
            let was_known = |lost: &Range<i64>| {
                planned.lost_offsets.iter().any(|it| it.start <= lost.start && lost.end <= it.end)
                    || planned.gaps.iter().any(|gap| gap.start < lost.end && lost.start < gap.end)
            };

            let Range { start, end } = planned.restored;
            let mut lost = later.partitions[index].lost_offsets.iter().map(|it| it.start.max(start)..it.end.min(end));
            Some((planned.partition, lost.find(|lost| !lost.is_empty() && !was_known(lost))?))
        };
        self.partitions.iter().filter_map(first_lost).collect()
    }

    /// The partitions of the restored topic that start above this plan or end below it, with the first offsets that they lack.
    pub async fn missing(&self, session: &Session, topic: &str) -> Result<Vec<(i32, Range<i64>)>, Error> {
        let planned = Vec::from_iter(self.partitions.iter().filter(|it| !it.restored.is_empty()));
        let names = Vec::from_iter(planned.iter().map(|it| TopicPartition::new(topic, it.partition)));
        let starts = offset_lookup::at(session, &names, offset_lookup::EARLIEST).await?;
        let ends = offset_lookup::at(session, &names, offset_lookup::LATEST).await?;

        let mut missing = Vec::new();
        for (PartitionDiscards { partition, restored, gaps, .. }, name) in planned.into_iter().zip(&names) {
            // A copy ends before a gap that no records follow.
            let end = gaps.iter().find(|gap| gap.end == restored.end).map_or(restored.end, |gap| gap.start);
            let lacked = [restored.start..starts[name], ends[name].max(restored.start)..end];
            missing.extend(lacked.into_iter().find(|offsets| !offsets.is_empty()).map(|offsets| (*partition, offsets)));
        }
        Ok(missing)
    }

    /// Whether somebody's action is dated shortly before this time, and so may really have followed it.
    pub fn has_change_just_before(&self, time_ms: i64) -> bool {
        let shortly_before = time_ms.saturating_sub(DATING_ERROR_MS_MAX)..time_ms;
        let mut all = self.partitions.iter().flat_map(|partition| &partition.discards);
        all.any(|it| !it.cause.is_routine() && shortly_before.contains(&it.discarded_ms))
    }

    pub fn nothing_to_restore(&self, topic: &str) -> Error {
        let has = |cause| self.totals().iter().any(|total| total.discarded.cause == cause);
        let hint = if has(Cause::Conflict) {
            "`--discarded-only --as NAME` restores the records that have lost a conflict"
        } else if has(Cause::Compacted) {
            "`--since=-1d --as NAME -c min.compaction.lag.ms=30d` restores values that compaction has removed"
        } else {
            "`ottla topic restore` lists what the bucket still has"
        };
        Error::not_found(format!("the bucket has no records that could return to {topic}")).hint(hint)
    }

    /// Fails unless the leader of each of the topic's partitions has described it.
    pub async fn require_all(&self, session: &Session, topic: &str) -> Result<(), Error> {
        for partition in topic_status::one(session, topic).await?.partitions {
            let found = self.partitions.binary_search_by_key(&partition.index, |it| it.partition).ok();
            let obstacle = match found.map(|index| &self.partitions[index].obstacle) {
                Some(None) => continue,
                Some(Some(obstacle)) => obstacle,
                None => "It has no leader that responds, and `ottla cluster health` says why.",
            };
            return Err(Error::new(format!("{topic}-{}: {obstacle}", partition.index)));
        }
        Ok(())
    }
}

/// The configs that a restored topic gets.
pub struct RestoredConfigs {
    pub changes: BTreeMap<String, String>,
    present: BTreeMap<String, String>,
}

impl RestoredConfigs {
    /// Returns to the configs from before `first`, but shortens no retention. The `given` ones win, and may have units.
    pub async fn plan(
        session: &Session,
        topic: &str,
        first: Option<&Discarded>,
        given: &[(String, String)],
    ) -> Result<Self, Error> {
        let resource = Resource { kind: ResourceKind::Topic, name: topic.to_owned() };
        let mut planned = Self { changes: BTreeMap::new(), present: BTreeMap::new() };
        let entries = configs::describe(session, &resource, None).await?;
        planned.present.extend(entries.into_iter().filter_map(|entry| Some((entry.key, entry.value?))));

        if let Some(first) = first {
            planned.return_to(first);
        }
        for (key, text) in given {
            planned.set(key, &config_units::without_unit(ResourceKind::Topic, key, text)?);
        }

        if !planned.is_tiered() && !planned.is_backed_up() {
            let what = "the records can return only to a topic that is tiered, or compacted and backed up";
            return Err(Error::invalid_argument(what).hint("change that config after the restore"));
        }
        Ok(planned)
    }

    fn return_to(&mut self, first: &Discarded) {
        // A head of an earlier release does not know the retention.
        let unlimited = Retention { deletes: !first.is_compacted, ms: -1, bytes: -1 };
        let mut earlier = first.retention.unwrap_or(unlimited);

        if first.is_compacted && !self.is_tiered() {
            if !earlier.deletes {
                self.set("cleanup.policy", "compact");
            } else if !self.has_policy("compact") {
                self.set("cleanup.policy", "compact,delete");
            }
            if !self.is_backed_up() {
                self.set("ottla.backup", "true");
            }
        } else if !self.is_tiered() {
            if self.has_policy("compact") {
                // A retention that has had no effect must not begin to delete the present keys.
                earlier.deletes &= self.has_policy("delete");
                self.set("cleanup.policy", "delete");
            }
            self.set("remote.storage.enable", "true");
            self.set("remote.log.delete.on.disable", "false");
        }

        let earlier = if earlier.deletes { earlier } else { unlimited };
        for (key, limit) in [("retention.ms", earlier.ms), ("retention.bytes", earlier.bytes)] {
            if self.limit(key).is_some_and(|present| limit < 0 || limit > present) {
                self.set(key, &limit.to_string());
            }
        }
    }

    fn set(&mut self, key: &str, value: &str) {
        match self.present.get(key).is_some_and(|present| present == value) {
            true => self.changes.remove(key),
            false => self.changes.insert(key.to_owned(), value.to_owned()),
        };
    }

    fn value(&self, key: &str) -> &str {
        self.changes.get(key).or(self.present.get(key)).map_or("", |value| value.trim())
    }

    fn has_policy(&self, policy: &str) -> bool {
        self.value("cleanup.policy").contains(policy)
    }

    fn is_tiered(&self) -> bool {
        self.value("remote.storage.enable").eq_ignore_ascii_case("true")
    }

    pub fn is_backed_up(&self) -> bool {
        self.has_policy("compact") && !self.value("ottla.backup").eq_ignore_ascii_case("false")
    }

    /// Whether the topic is not compacted now, and will be.
    pub fn begins_compaction(&self) -> bool {
        self.has_policy("compact") && self.present.get("cleanup.policy").is_some_and(|it| !it.contains("compact"))
    }

    /// The value of a retention limit that will apply.
    pub fn limit(&self, key: &str) -> Option<i64> {
        self.value(key).parse().ok().filter(|limit| *limit >= 0 && self.has_policy("delete"))
    }
}

/// Observes a restore until every replica has the records, or for a copy until every leader has copied them.
pub async fn restore_progress(session: &Session, topic: &str, is_copy: bool) -> Result<Progress, Error> {
    let session = &observer(session).await?;
    // A follower may have to begin again until it is in the ISR, so its state is read after that.
    let partitions = topic_status::one(session, topic).await?.partitions;
    let query = DescribeTier { topic: Some(topic.to_owned()), with_followers: true, ..DescribeTier::default() };
    let replicas = Box::pin(tier_status::describe(session, query)).await?.replicas;

    let (mut left, mut obstacles) = (0, Vec::new());
    for partition in partitions {
        let brokers = if is_copy { &[partition.leader][..] } else { &partition.replicas[..] };
        for &broker in brokers {
            let found =
                replicas.binary_search_by_key(&(partition.index, broker), |it| (it.status.partition, it.broker));
            let reason = match found.map(|index| &replicas[index].status) {
                Ok(status) if status.restore == Some(RestoreState::Done) && (status.is_leader || !is_copy) => {
                    match partition.isr.contains(&broker) {
                        true => continue,
                        false => Some("It has yet to join the ISR."),
                    }
                }
                Ok(status) if status.is_leader && status.state == TierState::Conflict => {
                    return Ok(Progress::Unfinished(format!(
                        "{topic}-{}: Nothing returns while the log is in conflict with the bucket. {} Then repeat the command, or \
                         give the restore up with --cancel.",
                        partition.index,
                        status.reason.as_deref().unwrap_or_default()
                    )));
                }
                Ok(status) => status.reason.as_deref().filter(|_| status.restore == Some(RestoreState::Failing)),
                Err(_) if broker < 0 => Some("It has no leader."),
                Err(_) => (!partition.isr.contains(&broker))
                    .then_some("Start that broker, repair its disk, or move the replica."),
            };
            left += 1;
            obstacles.extend(reason.map(|reason| format!("{topic}-{} on broker {broker}: {reason}", partition.index)));
        }
    }

    obstacles.truncate(OBSTACLES_MAX);
    Ok(if left == 0 { Progress::Done } else { Progress::Running { left, bytes_left: 0, obstacles } })
}

/// Waits until the leaders of so many partitions have the configs of a backup, so that their retention waits for that.
pub async fn await_backups(session: &Session, topic: &str, partitions: usize) -> Result<(), Error> {
    let deadline = session.deadline();
    loop {
        let query = DescribeTier { topic: Some(topic.to_owned()), ..DescribeTier::default() };
        let replicas = Box::pin(tier_status::describe(session, query)).await?.replicas;
        if replicas.iter().filter(|it| it.status.is_leader && it.status.mode == TierMode::Backup).count() >= partitions
        {
            return Ok(());
        }
        if !session.backoff(deadline).await {
            let error = Error::new(format!("not all leaders of {topic} have begun its backup"));
            return Err(error.hint("`ottla tier status` says why; then repeat the command"));
        }
    }
}

/// Waits until all replicas are in the ISR. An absent follower would keep its records in a gap of the restore. The restored
/// records of a compacted topic would also not show it where it has diverged, or which tombstones it has missed.
pub async fn await_replicas(session: &Session, topic: &str) -> Result<(), Error> {
    let deadline = session.deadline();
    loop {
        let partitions = topic_status::one(session, topic).await?.partitions;
        let absent =
            partitions.iter().find_map(|it| Some((it.index, it.replicas.iter().find(|id| !it.isr.contains(id))?)));
        let Some((index, broker)) = absent else { return Ok(()) };

        if !session.backoff(deadline).await {
            let error = Error::new(format!(
                "the configs are set, but the records cannot return while broker {broker} is outside the ISR of {topic}-{index}"
            ));
            return Err(error
                .hint("start that broker or move the replica, and repeat the command; `--as NAME` works without it"));
        }
    }
}

/// Purges all partitions of a topic. Returns how many objects are left that nothing explains.
pub async fn purge(session: &Session, topic: &str, with_unexplained: bool) -> Result<u64, Error> {
    let mut unexplained = 0;
    for partitions in topic_status::one(session, topic).await?.partitions.chunks(PURGES_IN_FLIGHT_MAX) {
        let mut purges: Vec<BoxedFuture<'_, Result<u32, Error>>> = Vec::new();
        for partition in partitions {
            let query = PurgeDiscards { topic: topic.to_owned(), partition: partition.index, with_unexplained };
            purges.push(Box::pin(async move { inspect::ask(session, partition.leader, &query).await }));
        }
        for purged in join_all(purges).await {
            unexplained += u64::from(
                purged.map_err(|error| error.hint("the purge is not complete; remove the cause, and repeat it"))?,
            );
        }
    }
    Ok(unexplained)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_time_reaches_the_records_that_a_lowered_retention_has_taken_as_expired() {
        let partition = |cause, discarded_ms, ms| {
            let retention = Some(Retention { deletes: true, ms, bytes: -1 });
            let discarded = Discarded {
                cause,
                is_compacted: false,
                offsets: 1,
                size_bytes: 1,
                discarded_ms,
                until_ms: 0,
                retention,
            };
            PartitionDiscards { discards: vec![discarded], ..Default::default() }
        };

        for (retention_of_expired, expected_ms) in [(5, 100), (9000, 200)] {
            let partitions = vec![
                partition(Cause::Expired, 100, retention_of_expired),
                partition(Cause::RetentionLowered, 200, 9000),
            ];
            assert_eq!(Discards { partitions, ..Discards::default() }.default_since_ms(), Some(expected_ms));
        }
    }
}
