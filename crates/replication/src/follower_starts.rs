//! Tells followers of tiered partitions where to begin. That is the tiered end if the leader's log fits the bucket, so
//! that they copy only the tail. Otherwise it is the leader's local start, so healing never waits for the store.
use std::sync::Arc;
use std::time::Duration;

use private_api::confirmation::ClaimHead;
use private_api::follower_starts::{FollowerStart, PARTITIONS_MAX, ReadFollowerStarts, STATES_BYTES_MAX};
use record::{Batches, LeaderEpoch, Offset, TopicId};
use storage::producer_state::ProducerState;
use storage::{Log, Slice, TieredState};
use tier::format::{BatchMark, Fit, LogFacts};
use tokio::sync::oneshot;

use crate::partition::Location;
use crate::tiering::Tiering;
use crate::{Partition, Replicas};

const STORE_TIMEOUT: Duration = Duration::from_secs(5);

enum InBucket {
    Conflict,
    /// The log fits the bucket, which ends with this state.
    Fits(TieredState),
    /// The bucket has nothing above the local start, lacks records there, or cannot be read.
    Nothing,
}

impl Replicas {
    /// Looks at all partitions of the query at once.
    pub async fn follower_starts(
        &self,
        query: &ReadFollowerStarts,
        tiering: Option<&Arc<Tiering>>,
    ) -> Vec<Option<FollowerStart>> {
        let (image, mut tickets) = (self.image(), Vec::new());
        for &(topic_id, index, epoch) in query.partitions.iter().take(PARTITIONS_MAX) {
            let (sender, ticket) = oneshot::channel();
            tickets.push(ticket);
            let topic_id = TopicId(topic_id);
            let partition = image.topics.by_id(topic_id).and_then(|topic| self.partition(&topic.name, index));
            if let Some((partition, tiering)) = partition.filter(|it| it.topic_id() == topic_id).zip(tiering.cloned()) {
                let spawn = tiering.tier().env.spawn.clone();
                let task = async move { drop(sender.send(start_of(&partition, &tiering, LeaderEpoch(epoch)).await)) };
                spawn.task("follower start", Box::pin(task));
            }
        }
        let (mut starts, mut size_bytes) = (Vec::new(), 0);
        for ticket in tickets {
            let start = ticket.await.ok().flatten();
            size_bytes += start.as_ref().map_or(0, |start| start.state.len());
            starts.push(start);
            if size_bytes > STATES_BYTES_MAX {
                break;
            }
        }
        starts
    }
}

async fn start_of(partition: &Partition, tiering: &Tiering, epoch: LeaderEpoch) -> Option<FollowerStart> {
    let (location, tier) = (partition.location(), tiering.tier());
    partition.ends(Some(epoch)).ok().filter(|_| location.log.is_tiered())?;
    let clock = &tier.env.clock;
    let in_bucket = match tier.bucket.problem() {
        Some(_) => InBucket::Nothing,
        None => tokio::select! { biased;
            found = look_up(partition, &location, tiering, epoch) => found.unwrap_or(InBucket::Nothing),
            () = clock.sleep_until(clock.now() + STORE_TIMEOUT) => InBucket::Nothing,
        },
    };
    let (local, has_conflict) = (location.log.state_at_local_start(), matches!(in_bucket, InBucket::Conflict));
    let state = match in_bucket {
        // The leader's own epochs are the ones with which it will check the follower for divergence.
        InBucket::Fits(state) if state.end > local.end => {
            // There is one copy fewer of the skipped records, so a missing object must not wait for the weekly sweep.
            partition.suspect_objects(local.end..state.end);
            let epochs = location.log.epochs().within(&(local.start..state.end));
            TieredState { start: local.start, epochs, ..state }
        }
        _ => local,
    };
    // A leader's log is not truncated, so all that was read above belongs to one history.
    partition
        .ends(Some(epoch))
        .ok()
        .filter(|_| location.log.is_tiered() && Arc::ptr_eq(&location, &partition.location()))?;
    let mut encoded = Vec::new();
    state.encode(&mut encoded);
    Some(FollowerStart { state: encoded, has_conflict })
}

async fn look_up(
    partition: &Partition,
    location: &Location,
    tiering: &Tiering,
    epoch: LeaderEpoch,
) -> Option<InBucket> {
    // The starts are read before the head, which is then at least as new as the one that has let them move.
    let (log, before, tier) = (&location.log, location.log.ends(), tiering.tier());

    // A late write of a switch-off may still empty the head of a complete log.
    let claim =
        ClaimHead { topic_id: partition.topic_id().0, partition: partition.name().partition, leader_epoch: epoch.0 };
    let is_fenced = before.tiered_start < before.log_start || tiering.claim_head(&claim).await == Ok(true);

    let head = tier.heads.load(partition.tier_key()).await.ok()?.unwrap_or_default();
    let (start, local_start, end) = (before.tiered_start, before.log_start, log.ends().log_end);
    let stored = head.last_batch.filter(|batch| batch.end > local_start && batch.end <= end);
    let local = match stored {
        Some(batch) => Some(first_batch_from(location, batch.end - 1).await?),
        None => None,
    };
    match head.fit(&LogFacts { start, local_start, end, epochs: log.epochs(), ..LogFacts::default() }, local, stored) {
        Fit::Conflict(_) => Some(InBucket::Conflict),
        Fit::Fits if is_fenced && head.covers(local_start) && tier.settings().followers_start_at_tiered_end => {
            // The follower must also get the records that were damaged at their upload, or know that it lacks them.
            let skipped = tier.entries_within(partition.tier_key(), &head, local_start..head.tiered_end, usize::MAX);
            if skipped.await.ok()?.iter().any(|entry| entry.is_faulty) {
                return Some(InBucket::Nothing);
            }
            tier.state_at_tiered_end(partition.tier_key(), &head).await.ok().map(InBucket::Fits)
        }
        Fit::Fits | Fit::Shorter | Fit::CompactedDifferently => Some(InBucket::Nothing),
    }
}

/// The state with which a tiered log continues at `base`, if its local start lies inside the batch that begins there.
pub(crate) fn state_at_split_batch(log: &Log, base: Offset) -> TieredState {
    let later = log.state_at_local_start();
    let mut producers = ProducerState::new(base);
    producers.keep_below(base, &later.producers);
    TieredState { start: later.start.min(base), end: base, epochs: later.epochs, producers }
}

/// The local batch that has this offset, or the next one if there is a gap.
pub(crate) async fn first_batch_from(Location { directory, log }: &Location, offset: Offset) -> Option<BatchMark> {
    // The read has no upper bound, since the batch of a diverged log may end after the bucket's.
    let read = directory.read_cold(log, offset, 1, Offset(i64::MAX), true).await.ok()?.ok()?;
    let Slice::Memory(bytes) = read.slices.first()? else { return None };
    Some(BatchMark::of(&Batches::new(bytes).next()?.ok()?))
}
