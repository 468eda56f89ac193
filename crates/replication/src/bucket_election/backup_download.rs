//! Fills the log of a replica without a leader from the backup of its compacted partition.
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use env::sync::Mutex;
use record::{Batches, LeaderEpoch, Offset, Timestamp};
use tier::format::Head;
use tier::reader::BackupStream;
use tier::{Tier, TierError};
use tokio::sync::Semaphore;

use super::head_consultation::{begin_reset, failed, last_epoch};
use crate::partition::{FetchPosition, FollowerError};
use crate::{Partition, background_work};

/// The most downloads that append to one log directory at the same time.
const TURNS: usize = 2;
const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// A download appends at most this much in one turn, and then waits until it is durable.
const STEP_BYTES_MAX: usize = 4 << 20;
/// The partition is offline meanwhile, so a download leaves the volume to producers only after a step that took this long.
const SLOW_STEP: Duration = Duration::from_millis(80);

/// What the downloads into one log directory share.
pub(super) struct DirectoryDownloads {
    /// A download keeps its turn until what it has appended is durable.
    turns: Semaphore,
    /// How much the running downloads have yet to append.
    reserved_bytes: Mutex<u64>,
}

/// The space that one download still needs.
struct Reservation<'a> {
    downloads: &'a DirectoryDownloads,
    size_bytes: u64,
}

impl Default for DirectoryDownloads {
    fn default() -> Self {
        Self { turns: Semaphore::new(TURNS), reserved_bytes: Mutex::new(0) }
    }
}

impl DirectoryDownloads {
    /// A download that does not fit would fill the disk for all other topics, and would begin again without end.
    fn reserve(&self, replica: &Partition, size_bytes: u64) -> Result<Reservation<'_>, TierError> {
        let (directory, log) = (replica.directory(), replica.log());
        let added_bytes = size_bytes.saturating_sub(if log.is_unfinished_copy() { log.size_bytes() } else { 0 });
        let space = directory.space_after_appends();

        let mut reserved_bytes = self.reserved_bytes.lock();
        if space.is_some_and(|space| space.lacks(directory.settings().free_bytes_min + *reserved_bytes + added_bytes)) {
            return Err(TierError::Source(format!(
                "The log directory {} has no space for the backup of {} MiB, so free space there.",
                directory.path().display(),
                size_bytes.div_ceil(1 << 20)
            )));
        }

        *reserved_bytes += size_bytes;
        Ok(Reservation { downloads: self, size_bytes })
    }
}

impl Reservation<'_> {
    fn release(&mut self, bytes: u64) {
        let bytes = bytes.min(self.size_bytes);
        self.size_bytes -= bytes;
        *self.downloads.reserved_bytes.lock() -= bytes;
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.release(self.size_bytes);
    }
}

/// The high watermark rises only once the whole backup is durable, so an interrupted download begins again.
pub(super) async fn download(
    tier: &Arc<Tier>,
    replica: &Partition,
    head: &Head,
    position: &FetchPosition,
    sets_aside: bool,
    downloads: &DirectoryDownloads,
) -> Result<(), TierError> {
    let (mut reservation, turns) = (downloads.reserve(replica, head.size_bytes())?, &downloads.turns);
    let (key, epoch, clock) = (replica.tier_key(), position.leader_epoch, &tier.env.clock);
    let mut stream = BackupStream::start(tier, key, head);
    let mut next = stream.next().await?;
    // The log start may lie inside the first batch.
    let first = next.as_ref().and_then(|chunk| Some(Batches::new(&chunk.bytes).next()?.ok()?.base_offset()));
    let start = first.unwrap_or(head.log_start).min(head.log_start);
    if position.from > Offset::ZERO || start > Offset::ZERO {
        begin_reset(replica, position)?;
        replica.empty_for_download(position, start, sets_aside).await.map_err(failed)?;
        replica.log().forget_copied_compaction();
        replica.with_election(|election| election.consultation.is_resetting = false);
    }

    // A backup does not say which tombstones and markers its log had removed.
    while !(replica.log().replace_removal_horizon(head.tiered_end) & replica.log().begin_copy_epoch(epoch)) {
        replica.position(epoch).ok_or(TierError::Changed)?;
        clock.sleep_until(clock.now() + SYNC_POLL_INTERVAL).await;
    }

    let mut step = None;
    while let Some(part) = next {
        let (_, began, step_bytes) = match &mut step {
            Some(step) => step,
            None => step.insert((turns.acquire().await.expect("this semaphore is never closed"), clock.now(), 0)),
        };
        replica.wait_for_space(part.bytes.len()).await.map_err(|error| failed(FollowerError::of_no_space(error)))?;
        if replica.with_election(|election| election.consultation.is_reported) {
            return Err(TierError::Changed);
        }

        replica.append_from_backup(epoch, &part.bytes, Timestamp(clock.wall_ms())).map_err(failed)?;
        reservation.release(part.bytes.len() as u64);
        *step_bytes += part.bytes.len();
        let from = part.offsets.end;
        drop(part);

        // No download waits for the stream during its turn, since others may have the memory and wait for that turn.
        let mut following = pin!(stream.next());
        let arrived = poll_fn(|context| Poll::Ready(following.as_mut().poll(context))).await;
        if !matches!(&arrived, Poll::Ready(Ok(Some(part))) if *step_bytes + part.bytes.len() <= STEP_BYTES_MAX) {
            while !replica.is_safe_up_to(replica.log().ends().log_end) {
                replica.position(epoch).ok_or(TierError::Changed)?;
                clock.sleep_until(clock.now() + SYNC_POLL_INTERVAL).await;
            }
            if clock.now().since(*began) >= SLOW_STEP {
                background_work::pace(&**clock, &replica.directory(), *step_bytes as u64, *began).await;
            }
            step = None;
        }
        next = if let Poll::Ready(next) = arrived { next? } else { following.await? };

        let to = next.as_ref().map_or(head.tiered_end, |next| next.offsets.start);
        if from < to {
            tracing::error!(
                partition = %replica.name(), %from, %to,
                "an earlier release has left damaged records out of the backup, so deleted keys may come back"
            );
        }
    }

    let end = replica.log().ends().log_end;
    // The next heartbeat must not report the log before its lost markers are known.
    begin_reset(replica, position)?;
    replica.finish_backup(epoch, end, head.log_start).map_err(failed)?;
    replica.log().end_copy_epoch();

    // The controller elects in an epoch above those of the reported logs.
    let next = LeaderEpoch(epoch.max(last_epoch(&replica.log())).0.saturating_add(1));
    replica.with_election(|election| election.download_epochs = Some((epoch, next)));
    Ok(())
}
