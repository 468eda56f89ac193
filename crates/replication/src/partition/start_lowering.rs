//! Gives a replica back records from below its start, while it leads or follows. Both operations return once the change is
//! durable, and may be dropped and repeated. After [`TierError::Changed`] the caller repeats them.
use std::sync::Arc;
use std::time::Duration;

use env::disk::WRITEBACK_WINDOW_BYTES;
use env::spawn::run_blocking;
use env::{Backoff, Env};
use record::{Batches, Offset};
use storage::leader_epochs::LeaderEpochs;
use storage::{ExtensionError, ExtensionSource, LogExtension};
use tier::{Source, TierError};

use super::{Location, Partition, Role};
use crate::background_work;

const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));
/// One wait for checkpoints or for the high watermark ends after about half a minute.
const POLLS_MAX: u32 = 36;

impl Partition {
    /// Lowers the start of a tiered partition, whose bucket must have the records from there on. Their leader epochs
    /// stay unknown, as are those below any log start.
    pub async fn lower_tiered_start(&self, env: &Env, start: Offset) -> Result<(), TierError> {
        let location = self.location();
        let log = &location.log;
        if start < log.ends().tiered_start
            && (self.may_restart_log() || !log.lower_tiered_start(start, &LeaderEpochs::default()))
        {
            return Err(TierError::Changed);
        }

        self.poll(env, &location, || log.has_durable_start()).await?;
        if log.ends().tiered_start <= start { Ok(()) } else { Err(TierError::Changed) }
    }

    /// Puts the source's records from `start` on in front of the local ones. If the source ends below the local start,
    /// the offsets between the two are given up. A compacted log also reads it up to its removal horizon.
    pub async fn extend_log(&self, env: &Env, start: Offset, source: &dyn Source) -> Result<(), TierError> {
        let location = self.location();
        let log = &location.log;
        if start < log.ends().log_start {
            // A compaction would make the extension begin again.
            let _pause = log.pause_cleaner();
            self.poll(env, &location, || !self.may_restart_log() && LogExtension::prepare(log)).await?;
            Box::pin(extend(env, &location, start, source)).await?;
            tracing::info!(partition = %self.name, local_start = start.0, "the log has got older records back");
        }

        self.poll(env, &location, || log.has_durable_start()).await?;
        if log.ends().log_start <= start { Ok(()) } else { Err(TierError::Changed) }
    }

    /// An empty follower restarts at the base offset of its first batch, which may lie below its end.
    fn may_restart_log(&self) -> bool {
        let Role::Follower(follower) = &*self.role.lock() else { return false };
        let ends = self.log().ends();
        ends.tiered_start == ends.log_end && follower.leader_high_watermark != Some(ends.log_end)
    }

    async fn poll(&self, env: &Env, location: &Arc<Location>, holds: impl Fn() -> bool) -> Result<(), TierError> {
        for count in 0..POLLS_MAX {
            if self.is_offline() || !Arc::ptr_eq(location, &self.location()) {
                break;
            }
            if holds() {
                return Ok(());
            }
            pause(env, count).await;
        }
        Err(TierError::Changed)
    }
}

async fn extend(env: &Env, location: &Location, start: Offset, source: &dyn Source) -> Result<(), TierError> {
    let facts = source.facts()?;
    let described = ExtensionSource {
        offsets: start..facts.end,
        size_bytes: facts.size_bytes,
        removal_horizon: facts.removal_horizon,
    };
    let log = location.log.clone();
    let mut extension = step(env, location, move || LogExtension::begin(&log, described)).await?;

    while !extension.wanted().is_empty() {
        let wanted = extension.wanted();
        let batches = source.read(wanted.clone(), WRITEBACK_WINDOW_BYTES as usize).await?;
        if batches.is_empty() {
            break;
        }
        let end = Batches::new(&batches).map_while(Result::ok).last().map_or(wanted.start, |it| it.next_offset());
        let aborted = source.aborted(wanted.start..end)?;
        extension = step(env, location, move || extension.add(&batches, &aborted).map(|()| extension)).await?;
    }

    let mut has_more = true;
    while has_more {
        (has_more, extension) = step(env, location, move || Ok((extension.add_own()?, extension))).await?;
    }

    for count in 0..POLLS_MAX {
        let unfinished = step(env, location, move || Ok((!extension.finish()?).then_some(extension))).await?;
        let Some(unfinished) = unfinished else { return Ok(()) };
        extension = unfinished;
        pause(env, count).await;
    }
    Err(TierError::Changed)
}

/// Runs work that blocks on the disk, and then leaves the volume to producers.
async fn step<T: Send + 'static>(
    env: &Env,
    Location { directory, .. }: &Location,
    work: impl FnOnce() -> Result<T, ExtensionError> + Send + 'static,
) -> Result<T, TierError> {
    let began = env.clock.now();
    let result = run_blocking(&*env.spawn, "log extension", work).await.map_err(|_| TierError::Changed)?;
    background_work::pace(&*env.clock, directory, WRITEBACK_WINDOW_BYTES, began).await;

    result.map_err(|error| match error {
        ExtensionError::Changed => TierError::Changed,
        ExtensionError::Failed(cause) => {
            TierError::Source(format!("The older records cannot be added, since {cause}."))
        }
        ExtensionError::NoSpace => TierError::Source(format!(
            "The log directory {} has no space for the older records, so free space there.",
            directory.path().display()
        )),
    })
}

async fn pause(env: &Env, count: u32) {
    env.clock.sleep_until(env.clock.now() + POLL_BACKOFF.delay(count)).await;
}
