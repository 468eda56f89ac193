//! Finds the records below a tiered replica's local start on the other disks, and copies them in front of its log. The
//! sources are those of a repair: the other replicas in any role, the bucket, and strays.
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use record::{BatchView, Batches, BrokerId, Offset};
use storage::producer_state::AbortedTransaction;
use storage::{Log, LogChunk, UncommittedTransaction};
use tier::format::LogFacts;
use tier::{SourceFuture, Tier, TierError};

use super::sources::{Response, Source, SourceVersion, Sources, Wanted, sources_of};
use crate::damage_reports::id_of;
use crate::{Partition, Replicas};

/// A copy begins without knowing its size if the store takes longer.
const SIZE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct OlderRecords<'a> {
    tier: &'a Tier,
    replicas: &'a Replicas,
    partition: &'a Partition,
    log: Arc<Log>,
    sources: Sources,
    /// The source that had the last chunk comes first.
    order: Vec<Source>,
}

/// What a search of the disks has found.
pub(crate) struct Finding {
    /// The lowest offset that some disk has, or the end of those that were searched.
    pub start: Offset,
    /// Why a disk that may have lower ones cannot be asked.
    pub obstacle: Option<TierError>,
}

struct Copy<'a> {
    records: tokio::sync::Mutex<OlderRecords<'a>>,
    facts: LogFacts,
    /// Where the first chunk came from. A compacted copy cannot be mixed with any other.
    origin: (Source, SourceVersion),
    /// The transactions that overlap the last chunk.
    uncommitted: Mutex<Vec<UncommittedTransaction>>,
}

impl<'a> OlderRecords<'a> {
    pub fn new(tier: &'a Tier, replicas: &'a Replicas, partition: &'a Partition) -> Result<Self, TierError> {
        let log = partition.log();
        let offsets = log.ends().tiered_start..log.ends().log_start;
        let mut order = sources_of(&Wanted { replicas, partition, log: &log, offsets }).ok_or(TierError::Changed)?;

        // The store may hang, so it is asked last.
        order.retain(|source| matches!(source, Source::Broker(_) | Source::Strays(_)));
        order.push(Source::Bucket);
        Ok(Self { tier, replicas, partition, log, sources: Sources::of_older_records(&tier.env), order })
    }

    pub fn without_bucket(mut self) -> Self {
        self.order.retain(|source| *source != Source::Bucket);
        self
    }

    /// Searches all disks for these offsets. With `must_lead_up`, a log outside the ISR counts only if it has the last one.
    pub async fn search(&mut self, offsets: Range<Offset>, must_lead_up: bool) -> Finding {
        let image = self.replicas.image();
        let isr = image.topics.partition(id_of(&self.log)).map_or(&[][..], |assignment| &assignment.isr[..]);
        let mut finding = Finding { start: offsets.end, obstacle: None };
        for source in self.order.clone().into_iter().filter(|source| *source != Source::Bucket) {
            let mut found = self.first_offset(source, offsets.start..finding.start).await;
            let is_in_sync = matches!(source, Source::Broker(id) if isr.contains(&id));
            if let (Ok(Some(first)), true) = (found.clone(), must_lead_up && !is_in_sync) {
                found = self.first_offset(source, offsets.end - 1..offsets.end).await.map(|last| last.map(|_| first));
            }

            match found {
                Ok(first) => finding.start = first.unwrap_or(finding.start),
                Err(obstacle) => finding.obstacle = Some(obstacle),
            }
        }
        finding.obstacle.take_if(|_| finding.start <= offsets.start);
        finding
    }

    /// Whether the leader has this offset on its disk. Kafka cannot be asked, and never waits for a copy.
    pub async fn is_on_leader(&mut self, leader: BrokerId, offset: Offset) -> bool {
        matches!(self.ask(Source::Broker(leader), offset).await, Response::Found(..) | Response::Unsupported)
    }

    /// Makes `start` the local start, if it is lower.
    pub async fn copy_from(mut self, start: Offset) -> Result<(), TierError> {
        let Self { tier, partition, .. } = self;
        let local_start = self.log.ends().log_start;
        if start >= local_start {
            return Ok(());
        }

        let (LogChunk { removal_horizon, .. }, origin) = self.chunk_at(start).await?;
        let size_bytes = tokio::select! { biased;
            size_bytes = Box::pin(uploaded_bytes(tier, partition, start..local_start)) => size_bytes.unwrap_or(0),
            () = tier.env.clock.sleep_until(tier.env.clock.now() + SIZE_TIMEOUT) => 0,
        };
        let end = self.log.high_watermark_learned().max(local_start);
        let facts = LogFacts { start, local_start: start, end, size_bytes, removal_horizon, ..LogFacts::default() };

        let copy = Copy { records: self.into(), facts, origin, uncommitted: Mutex::default() };
        partition.extend_log(&tier.env, start, &copy).await
    }

    async fn first_offset(&mut self, source: Source, mut offsets: Range<Offset>) -> Result<Option<Offset>, TierError> {
        while !offsets.is_empty() {
            match self.ask(source, offsets.start).await {
                Response::Found(..) => return Ok(Some(offsets.start)),
                Response::Lacking { end } => offsets.start = end.max(offsets.start.next()),
                Response::Unavailable(cause) => return Err(unavailable(source, &cause)),
                Response::Unsupported => break,
            }
        }
        Ok(None)
    }

    async fn chunk_at(&mut self, offset: Offset) -> Result<(LogChunk, (Source, SourceVersion)), TierError> {
        let (mut obstacle, local_start) = (None, self.log.ends().log_start);
        for (index, source) in self.order.clone().into_iter().enumerate() {
            match self.ask(source, offset).await {
                // A stray never gets the marker.
                Response::Found(chunk, _) if awaits_marker(&chunk, local_start) => {
                    obstacle = obstacle.or(Some(unavailable(source, "has yet to get the marker of a transaction")));
                }
                Response::Found(chunk, version) if chunk.offsets.end > offset => {
                    self.order[..=index].rotate_right(1);
                    return Ok((chunk, (source, version)));
                }
                Response::Unavailable(cause) => obstacle = obstacle.or(Some(unavailable(source, &cause))),
                Response::Found(..) | Response::Lacking { .. } | Response::Unsupported => {}
            }
        }
        Err(obstacle.unwrap_or(TierError::Source(format!(
            "No copy of the older records has offset {offset}, so repair that range or trim the topic past it."
        ))))
    }

    /// Records of another history count as lacking, and so does all that follows them.
    async fn ask(&mut self, source: Source, offset: Offset) -> Response {
        let Self { replicas, partition, log, sources, .. } = self;
        let response = sources.ask(source, &Wanted { replicas, partition, log, offsets: offset..offset.next() }).await;
        let Response::Found(mut chunk, version) = response else { return response };

        let (epochs, log_end) = (log.epochs(), log.ends().log_end);
        let restored = replicas.image().operations.restored_partition(id_of(log)).filter(|_| source != Source::Bucket);
        let fits = |batch: &BatchView<'_>| {
            let (epoch, last) = (batch.partition_leader_epoch(), batch.last_offset());
            let is_skipped_tail = restored.is_some_and(|(of_restore, end)| last >= end && epoch < of_restore);
            !(offset..log_end).contains(&last)
                || epoch.is_none()
                || epochs.epoch_for(last).map_or(!is_skipped_tail, |own| own == epoch)
        };

        let batches = || Batches::new(&chunk.batches).map_while(Result::ok);
        let Some(end) = batches().find(|batch| !fits(batch)).map(|batch| batch.base_offset()) else {
            return Response::Found(chunk, version);
        };
        let common_bytes = batches().take_while(fits).map(|batch| batch.size_bytes()).sum();
        if !batches().take_while(fits).any(|batch| batch.next_offset() > offset) {
            return Response::Lacking { end: Offset(i64::MAX) };
        }

        chunk.batches.truncate(common_bytes);
        chunk.offsets.end = end;
        Response::Found(chunk, version)
    }
}

/// Whether a transaction with records in this chunk and below `end` is open at the source.
fn awaits_marker(chunk: &LogChunk, end: Offset) -> bool {
    chunk.uncommitted.iter().any(|it| it.marker == Offset(i64::MAX) && it.first_offset < chunk.offsets.end.min(end))
}

impl Copy<'_> {
    async fn read_batches(&self, mut offsets: Range<Offset>) -> Result<Bytes, TierError> {
        let mut records = self.records.lock().await;
        while !offsets.is_empty() {
            let (chunk, origin) = records.chunk_at(offsets.start).await?;
            if origin != self.origin && chunk.removal_horizon.max(self.facts.removal_horizon) > self.facts.start {
                return Err(TierError::Changed);
            }

            let mut positions = 0..0;
            for batch in Batches::new(&chunk.batches) {
                // A broken batch must not pass for a gap that compaction has left.
                let batch = batch.map_err(|error| unavailable(origin.0, &format!("has sent a bad batch: {error}")))?;
                positions.start += if batch.next_offset() <= offsets.start { batch.size_bytes() } else { 0 };
                positions.end += if batch.next_offset() <= offsets.end { batch.size_bytes() } else { 0 };
            }
            if !positions.is_empty() {
                *self.uncommitted.lock() = chunk.uncommitted;
                return Ok(chunk.batches.slice(positions));
            }
            offsets.start = chunk.offsets.end;
        }
        Ok(Bytes::new())
    }
}

impl tier::Source for Copy<'_> {
    fn facts(&self) -> Result<LogFacts, TierError> {
        Ok(self.facts.clone())
    }

    fn read(&self, offsets: Range<Offset>, _bytes_max: usize) -> SourceFuture<'_, Bytes> {
        Box::pin(self.read_batches(offsets))
    }

    fn aborted(&self, offsets: Range<Offset>) -> Result<Vec<AbortedTransaction>, TierError> {
        let decided = |&UncommittedTransaction { producer_id, first_offset, marker }| match marker {
            // The source has yet to get the marker.
            Offset(i64::MAX) => Err(TierError::Changed),
            _ => Ok(AbortedTransaction {
                producer_id,
                first_offset,
                last_offset: marker,
                last_stable_offset: marker.next(),
            }),
        };
        let uncommitted = self.uncommitted.lock();
        uncommitted
            .iter()
            .filter(|it| it.first_offset < offsets.end && offsets.start <= it.marker)
            .map(decided)
            .collect()
    }
}

/// The size of the objects that lie wholly within these offsets.
async fn uploaded_bytes(tier: &Tier, partition: &Partition, offsets: Range<Offset>) -> Option<u64> {
    let head = tier.heads.load(partition.tier_key()).await.ok()??;
    let entries = tier.entries_within(partition.tier_key(), &head, offsets.clone(), usize::MAX).await.ok()?;
    Some(entries.iter().filter(|it| offsets.start <= it.start() && it.end <= offsets.end).map(|it| it.size_bytes).sum())
}

fn unavailable(source: Source, cause: &str) -> TierError {
    TierError::Source(format!("The older records may be with {source}, which {cause}."))
}
