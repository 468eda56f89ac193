//! Copies a range of a source into segment objects, several of them at a time, within the node's memory and copy rate.
//! It returns entries only for objects that are in the bucket, and leaves the head to its caller.
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use planted_bugs::planted;
use record::{BatchView, Batches, Offset, Timestamp};
use storage::producer_state::ProducerState;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::object_builder::{CHUNK_BYTES, ObjectBuilder};
use super::open_transactions;
use crate::error::TierError;
use crate::format::{BatchMark, EndState, Entry, Footer, LogFacts, ObjectKind, Purpose};
use crate::head_writer::{Edit, HeadWriter};
use crate::source::Source;
use crate::tier::Tier;

const PUTS_IN_FLIGHT_MAX: usize = 6;
/// A copy that may stop early does so after this many objects or this long, so that its progress reaches the head.
const OBJECTS_MAX: usize = 16;
const DURATION_MAX: Duration = Duration::from_secs(10);
/// An upload first reserves twice its estimated size and this much, so that many small ones fit into the memory.
const ESTIMATE_MARGIN_BYTES: usize = 64 << 10;

pub(super) struct CopyPlan<'a> {
    pub offsets: Range<Offset>,
    /// The copy ends below this offset only if the source has no more batches.
    pub at_least: Offset,
    /// The state at the start, which is brought forward and written into the last object.
    pub state: Option<&'a mut EndState>,
    pub skips_faults: bool,
}

#[derive(Default)]
pub(super) struct Copied {
    pub entries: Vec<Entry>,
    pub last_batch: Option<BatchMark>,
    /// If this is `Some`, the backup must reach this offset. Its last object was not written, so the copy is of no use.
    pub required_end: Option<Offset>,
}

/// Why an object takes no more batches.
#[derive(Eq, PartialEq)]
enum Stop {
    End,
    Fault(Range<Offset>),
    Full,
}

type Put = oneshot::Receiver<Result<(), TierError>>;

pub(super) async fn copy(
    writer: &mut HeadWriter,
    edit: &Edit,
    source: &dyn Source,
    mut plan: CopyPlan<'_>,
) -> Result<Copied, TierError> {
    let (tier, up_to) = (writer.tier.clone(), plan.offsets.end);
    let (mut copied, mut puts, mut unused) = (Copied::default(), VecDeque::new(), Bytes::new());
    let deadline = tier.env.clock.now() + DURATION_MAX;
    let mut estimate = source.size_bytes_from(plan.offsets.start).filter(|_| plan.state.is_some());
    let backup = (edit.head.purpose == Purpose::Backup).then(|| source.facts()).transpose()?;
    loop {
        if puts.len() >= PUTS_IN_FLIGHT_MAX {
            finish(puts.pop_front()).await?;
        }
        let wanted_bytes = estimate.take().map_or(usize::MAX, |bytes| 2 * bytes as usize + ESTIMATE_MARGIN_BYTES);
        let mut memory = tier.reserve_object(wanted_bytes).await;
        let bytes_max = memory.num_permits();
        let mut object = ObjectBuilder::new(copied.entries.last().map_or(plan.offsets.start, |last| last.end));
        let mut visit = |batch: &BatchView<'_>| {
            if let Some(state) = &mut plan.state {
                apply(state, batch, edit.head.purpose);
            }
        };
        let stop = fill(&tier, &mut object, source, &mut unused, up_to, bytes_max, &mut visit).await?;
        if let (Stop::Fault(range), true) = (&stop, object.offsets.is_empty()) {
            if !plan.skips_faults || range.end <= object.offsets.start {
                return Err(TierError::Faulty(range.clone()));
            }
            object.offsets.end = range.end.min(up_to);
            // All uploaded transactions have ended, and the footers have the outcomes. No second marker may ever come.
            if let Some(state) = &mut plan.state {
                state.producers.forget_open_transactions();
                state.open.clear();
            }
        }
        if object.offsets.is_empty() {
            break;
        }
        let has_done_enough = copied.entries.len() + 1 >= OBJECTS_MAX || tier.env.clock.now() >= deadline;
        let required_end = |state: &EndState| open_transactions::required_end(state, object.offsets.end, plan.at_least);
        let may_pause = has_done_enough && plan.state.as_deref().and_then(required_end).is_none();
        let may_stop = object.offsets.end >= plan.at_least && (stop != Stop::Full || may_pause);
        let mut state = plan.state.as_deref_mut().filter(|_| may_stop || stop != Stop::Full);
        copied.last_batch = object.last_batch.or(copied.last_batch);
        drop(memory.split(bytes_max.saturating_sub(object.size_bytes)));
        if let Some(state) = &mut state {
            Box::pin(open_transactions::find_ends(state, source, object.offsets.end)).await?;
        }

        // A salvage takes an object with a state for the end of a valid backup, even if no head has ever named it.
        if let Some((log, state)) = backup.as_ref().zip(state.as_deref()) {
            copied.required_end = open_transactions::required_end(state, object.offsets.end, log.compacted_end);
            match &stop {
                Stop::Fault(range) if !may_stop && !plan.skips_faults => return Err(TierError::Faulty(range.clone())),
                _ if source.facts()?.rewrites != log.rewrites => return Err(TierError::Changed),
                _ if copied.required_end.is_some() => break,
                _ => {}
            }
        }

        let (entry, put) = send(writer, edit, source, object, state, memory)?;
        copied.entries.push(entry);
        puts.push_back(put);
        if may_stop || stop == Stop::End {
            break;
        }
    }
    planted!(EntryBeforeObject => puts.clear());
    while !puts.is_empty() {
        finish(puts.pop_front()).await?;
    }
    Ok(copied)
}

/// Fills an object, first with the `unused` batches of the last read.
async fn fill(
    tier: &Tier,
    object: &mut ObjectBuilder,
    source: &dyn Source,
    unused: &mut Bytes,
    up_to: Offset,
    bytes_max: usize,
    visit: &mut (dyn FnMut(&BatchView<'_>) + Send),
) -> Result<Stop, TierError> {
    loop {
        if unused.is_empty() && object.offsets.end < up_to {
            *unused = match source.read(object.offsets.end..up_to, CHUNK_BYTES.min(bytes_max)).await {
                Err(TierError::Faulty(range)) => return Ok(Stop::Fault(range)),
                bytes => bytes?,
            };
            tier.throttle_copy(unused.len()).await;
        }
        if unused.is_empty() {
            return Ok(Stop::End);
        }
        if object.add(unused, up_to, bytes_max, visit)? {
            return Ok(Stop::Full);
        }
        env::yield_now().await;
    }
}

/// Uploads one object with these batches, or a faulty one if there are none. The source gives only its transactions.
pub(super) async fn put_object(
    writer: &mut HeadWriter,
    edit: &Edit,
    source: &dyn Source,
    (offsets, mut batches): (Range<Offset>, Bytes),
    state: Option<&mut EndState>,
) -> Result<Entry, TierError> {
    let memory = writer.tier.reserve_object(usize::MAX).await;
    let mut object = ObjectBuilder::new(offsets.start);
    while !batches.is_empty() {
        object.add(&mut batches, offsets.end, usize::MAX, &mut |_| ())?;
    }
    object.offsets.end = offsets.end;

    let (entry, put) = send(writer, edit, source, object, state, memory)?;
    finish(Some(put)).await.map(|()| entry)
}

/// Completes an object and starts its PUT. That runs in a task of its own, which frees the memory whatever we wait for.
fn send(
    writer: &mut HeadWriter,
    edit: &Edit,
    source: &dyn Source,
    mut object: ObjectBuilder,
    state: Option<&mut EndState>,
    memory: OwnedSemaphorePermit,
) -> Result<(Entry, Put), TierError> {
    object.close_chunk();
    let (tier, key, end) = (writer.tier.clone(), writer.key, object.offsets.end);
    let mut footer = Footer { chunks: object.chunks, aborted: source.aborted(object.offsets.clone())? };
    planted!(AbortedByMarker => footer.aborted.retain(|aborted| aborted.last_offset < end));
    let max_timestamp = footer.chunks.iter().map(|chunk| chunk.max_timestamp).max().unwrap_or(Timestamp::NONE);
    let age_from_ms = if max_timestamp.0 >= 0 { max_timestamp.0 } else { tier.store_time_ms()? };
    tier.generation()?;
    let id = writer.new_id(edit, object.offsets.start, ObjectKind::Segment);
    let footer = footer.encode(key, &id);
    let state = state.map(|state| {
        state.epochs.truncate_from_start(edit.head.log_start);
        // This moves the state's end, and forgets the transactions that have ended.
        state.producers.log_start_moved(end);
        state.producers.remove_expired(tier.env.clock.now(), tier.settings().producer_expiration);
        // Our own timers begin again with each leader, so they alone might never expire a producer.
        if let Some(ids) = source.producer_ids() {
            state.producers.remove_idle_unless(&|id| ids.contains(&id));
        }

        // A head has version 2 only once all brokers read that.
        match edit.head.tracked_since {
            None if !state.open.is_empty() => EndState { open: Default::default(), ..state.clone() }.encode(key, &id),
            _ => state.encode(key, &id),
        }
    });
    let entry = Entry {
        id,
        end,
        size_bytes: object.size_bytes as u64,
        max_timestamp,
        age_from_ms,
        level: 0,
        is_faulty: object.size_bytes == 0,
        is_merged: false,
        footer_bytes: footer.len() as u32,
        state_bytes: state.as_ref().map_or(0, |state| state.len() as u32),
        object_count: 1,
    };
    object.body.push(footer);
    object.body.extend(state);
    let ((sender, put), request) = (oneshot::channel(), tier.bucket.put(&key.object(&id), object.body));
    let task = async move {
        tier.counters.copy_requests.fetch_add(1, Relaxed);
        let outcome = request.await;
        drop(memory);
        match outcome {
            Ok(()) => tier.counters.copy_bytes.fetch_add(entry.size_bytes, Relaxed),
            Err(_) => tier.counters.copy_errors.fetch_add(1, Relaxed),
        };
        drop(sender.send(outcome.map_err(TierError::Store)));
    };
    writer.tier.env.spawn.task("tier upload", Box::pin(task));
    Ok((entry, put))
}

async fn finish(put: Option<Put>) -> Result<(), TierError> {
    match put {
        Some(put) => put.await.unwrap_or(Err(TierError::Changed)),
        None => Ok(()),
    }
}

pub(crate) fn apply(state: &mut EndState, batch: &BatchView<'_>, purpose: Purpose) {
    if batch.next_offset() <= state.producers.end() {
        return;
    }
    state.epochs.assign(batch.partition_leader_epoch(), batch.base_offset().max(state.producers.end()));
    open_transactions::apply(state, batch);
    match purpose {
        Purpose::Backup => state.producers.apply_nothing(batch.next_offset()),
        Purpose::Tiered => _ = state.producers.apply(batch, batch.body()),
    }
}

/// Computes the state at `end` from the source alone, for a head that has no usable one.
pub(super) async fn rebuild_state(source: &dyn Source, log: &LogFacts, end: Offset) -> Result<EndState, TierError> {
    let mut state = EndState::default();
    if log.purpose == Purpose::Tiered {
        let known = source.producers_at_local_start().await?.filter(|known| known.end() <= end);
        state.producers = known.unwrap_or_else(|| ProducerState::new(log.local_start.min(end)));
        let mut offset = log.local_start;
        while offset < end {
            let bytes = match source.read(offset..end, CHUNK_BYTES).await {
                Err(TierError::Faulty(range)) if range.end > offset => {
                    state.producers.forget_open_transactions();
                    state.open.clear();
                    offset = range.end;
                    continue;
                }
                bytes => bytes?,
            };
            let before = offset;
            for batch in Batches::new(&bytes).flatten() {
                apply(&mut state, &batch, log.purpose);
                offset = batch.next_offset();
            }
            if offset <= before {
                break;
            }
            env::yield_now().await;
        }
    }
    state.producers.log_start_moved(end);
    state.epochs = log.epochs.within(&(log.start..end));
    Ok(state)
}
