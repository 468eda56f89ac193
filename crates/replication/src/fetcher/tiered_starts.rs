//! Lets followers of tiered partitions skip the records that the bucket has. Such a follower leaves its fetcher's
//! requests while a task of its own asks the leader for a start, since the leader may have to wait for the store.
//! Kafka does not know that query, so its follower reads the start from the copy of Kafka's remote records.
use std::collections::BTreeMap;
use std::time::Duration;

use connections::Connection;
use planted_bugs::planted;
use private_api::follower_starts::{FollowerStart, PARTITIONS_MAX, ReadFollowerStarts};
use record::Offset;
use storage::TieredState;
use tier::TierError;
use tier::format::Purpose;
use tier::reader::ReadCounts;

use super::truncation::Asked;
use super::{Fetcher, PartitionKey, key_of};

/// It exceeds the time for which the leader waits for the store.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Whether a follower has asked for a start in its leader epoch.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) enum StartQuery {
    Done,
    #[default]
    NotSent,
    Pending,
}

/// The followers of one leader that wait for a start.
#[derive(Default)]
pub(super) struct StartQueue {
    waiting: BTreeMap<PartitionKey, Asked>,
    has_task: bool,
}

impl Fetcher {
    /// Whether this follower is empty, far behind, and has not asked yet whether it can skip records.
    pub(super) fn may_skip_records(&self, Asked { partition, position }: &Asked, high_watermark: Offset) -> bool {
        let Some(tier) = partition.tier() else { return false };
        position.log_start == position.from
            && position.from < high_watermark
            && tier.settings().followers_start_at_tiered_end
            && !self.follows_kafka()
            && self.partitions().in_epoch(key_of(partition), position.leader_epoch).is_some_and(|it| {
                it.start_query == StartQuery::NotSent && it.standing.is_tiered && !it.standing.is_in_isr
            })
    }

    fn follows_kafka(&self) -> bool {
        self.common.cluster.load().brokers.runs_kafka(self.leader)
    }

    /// The leader must have found no divergence at this position.
    pub(super) fn ask_for_start(&self, asked: Asked) {
        count(&asked, |counts| counts.start_requests += 1);
        let key = key_of(&asked.partition);
        self.lanes.change(key, asked.position.leader_epoch, |followed| followed.start_query = StartQuery::Pending);
        let mut queue = self.lanes.starts.lock();
        queue.waiting.insert(key, asked);
        if !std::mem::replace(&mut queue.has_task, true) {
            drop(queue);
            self.common.env.spawn.task("follower starts", Box::pin(self.clone().ask_for_starts()));
        }
    }

    async fn ask_for_starts(self) {
        let mut connection = None;
        loop {
            let all: Vec<Asked> = {
                let mut queue = self.lanes.starts.lock();
                queue.has_task = !queue.waiting.is_empty();
                std::iter::from_fn(|| queue.waiting.pop_first()).take(PARTITIONS_MAX).map(|(_, asked)| asked).collect()
            };
            if all.is_empty() {
                return;
            }
            if self.follows_kafka() {
                for asked in all {
                    match Box::pin(start_in_bucket(&asked)).await {
                        Ok(state) => self.begin_with(asked, state, false),
                        Err(reason) => self.fail_query(&asked, &reason),
                    }
                }
                continue;
            }
            let starts = match self.query(&mut connection, &all).await {
                Ok(starts) if !starts.is_empty() => starts,
                failed => {
                    let reason = failed.err().unwrap_or_else(|| "its response is empty".to_owned());
                    all.iter().for_each(|asked| self.fail_query(asked, &reason));
                    continue;
                }
            };
            let mut all = all.into_iter();
            for (start, asked) in starts.into_iter().zip(all.by_ref()) {
                self.begin_at(asked, start);
            }
            let mut queue = self.lanes.starts.lock();
            for asked in all {
                queue.waiting.entry(key_of(&asked.partition)).or_insert(asked);
            }
        }
    }

    async fn query(&self, kept: &mut Option<Connection>, all: &[Asked]) -> Result<Vec<Option<FollowerStart>>, String> {
        let connection = match kept.take() {
            Some(connection) => connection,
            None => self.connect_as("-starts").await.ok_or("it cannot be reached")?,
        };
        let named = |Asked { partition, position }: &Asked| {
            (partition.topic_id().0, partition.name().partition, position.leader_epoch.0)
        };
        let query = ReadFollowerStarts { partitions: all.iter().map(named).collect() };
        let starts = connections::queries::ask(&connection, self.leader.0, &query, TIMEOUT).await;
        *kept = starts.is_ok().then_some(connection);
        starts.map_err(|error| error.to_string())
    }

    fn begin_at(&self, asked: Asked, start: Option<FollowerStart>) {
        let decoded = start.and_then(|start| Some((TieredState::decode(&mut &start.state[..])?, start.has_conflict)));

        // A leader without epochs for this log's records cannot check them for divergence.
        let (from, has_epoch) = (asked.position.from, asked.position.last_epoch.is_some());
        let replaces_log =
            |state: &TieredState| state.end == from && state.start < from && state.epochs.is_empty() && has_epoch;
        match decoded {
            Some((state, has_conflict)) if state.end > from || replaces_log(&state) => {
                self.begin_with(asked, state, has_conflict)
            }
            Some(_) => self.end_query(&asked, Some("it names no offset above this log's end")),
            None => self.fail_query(&asked, "it names no offset"),
        }
    }

    /// Resets the log in a task of its own, so that a slow disk delays no other partition.
    fn begin_with(&self, asked: Asked, state: TieredState, has_conflict: bool) {
        planted!(StartWithoutProducers => let state = {
            TieredState { producers: storage::producer_state::ProducerState::new(state.end), ..state }
        });
        tracing::info!(
            partition = %asked.partition.name(), log_end = asked.position.from.0, local_start = state.end.0, has_conflict,
            "this replica skips the records that its leader has moved to tiered storage"
        );
        let fetcher = self.clone();
        let reset = async move {
            if let Err(error) = asked.partition.begin_at_tiered(&asked.position, state, has_conflict).await {
                count(&asked, |counts| counts.start_errors += 1);
                fetcher.failed(&asked, &error);
            }
            fetcher.end_query(&asked, None);
        };
        self.common.env.spawn.task("log truncation", Box::pin(reset));
    }

    fn fail_query(&self, asked: &Asked, reason: &str) {
        count(asked, |counts| counts.start_errors += 1);
        self.end_query(asked, Some(reason));
    }

    /// Lets the partition be fetched again. Without a start it copies what the leader's disk has, or is refused again.
    fn end_query(&self, asked: &Asked, failure: Option<&str>) {
        if let Some(reason) = failure {
            self.delay_for(asked, format!("broker {} does not say where to begin: {reason}", self.leader));
        }
        let (key, epoch) = (key_of(&asked.partition), asked.position.leader_epoch);
        self.lanes.change(key, epoch, |followed| followed.start_query = StartQuery::Done);
    }
}

fn count(Asked { partition, .. }: &Asked, add: fn(&mut ReadCounts)) {
    if let Some(tier) = partition.tier() {
        tier.reader.counters.count(partition.topic_id(), &add);
    }
}

/// The state at the end of the copy. Kafka's own tiered storage reaches that far, so the replica can be given back.
async fn start_in_bucket(Asked { partition, position }: &Asked) -> Result<TieredState, String> {
    let (tier, key) =
        (partition.tier().ok_or("it runs Kafka, and this broker has no ottla.tier.url")?, partition.tier_key());
    let unreadable = |error: TierError| format!("it runs Kafka, and the bucket cannot be read. {error}");
    let head = tier.heads.load(key).await.map_err(unreadable)?;
    let head = head.filter(|head| head.purpose == Purpose::Tiered && head.tiered_end > position.from).ok_or(
        "it runs Kafka, and has tiered records that the bucket lacks. Set remote.log.copy.disable=true on the topic, and \
         run `ottla takeover copy-tier`",
    )?;
    let mut state = tier.state_at_tiered_end(key, &head).await.map_err(unreadable)?;
    state.start = state.start.max(position.log_start).min(state.end);
    Ok(state)
}
