//! Loads a share partition's state from the share coordinator, and applies `share.auto.offset.reset` if needed.
use std::time::Duration;

use controller::ControllerHandle;
use coordinator::share_partition::{RecordState, SharePartition, StateBatch};
use env::Env;
use metadata::configs::OffsetReset;
use protocol::ErrorCode;
use record::{Offset, Timestamp};

use super::share_partition::LeaderSharePartition;
use super::{persistence, settings};
use crate::error_codes;
use crate::future_combinators::before;
use crate::share::persister::{self, SharePersister};

/// The longest search for the first offset by time, which may have to wait for the bucket.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);

pub async fn load(
    env: &Env,
    controller: &ControllerHandle,
    persister: &SharePersister,
    led: &LeaderSharePartition,
) -> Result<SharePartition, ErrorCode> {
    let state =
        persister.read(persistence::key_of(led), led.leader_epoch.0).await.map_err(persistence::client_error)?;
    let start = match state.start_offset {
        Some(start) => start,
        None => {
            let reset = settings::offset_reset(&controller.image(), &led.key.group_id);
            first_offset(env, led, reset).await?
        }
    };
    let batches: Option<Vec<StateBatch>> = state.batches.iter().map(read_batch).collect();
    let loaded = batches.and_then(|batches| SharePartition::load(state.state_epoch, start, &batches).ok());
    loaded.ok_or(ErrorCode::UnknownServerError)
}

fn read_batch(read: &persister::StateBatch) -> Option<StateBatch> {
    let offsets = read.first_offset..Offset(read.last_offset.0.checked_add(1)?);
    Some(StateBatch { offsets, state: RecordState::of_code(read.delivery_state)?, deliveries: read.delivery_count })
}

async fn first_offset(env: &Env, led: &LeaderSharePartition, reset: OffsetReset) -> Result<Offset, ErrorCode> {
    let ends = led.partition.ends(Some(led.leader_epoch)).map_err(|error| error_codes::of_read(&error))?;
    match reset {
        OffsetReset::Earliest => Ok(ends.log_start),
        // A new leader's high watermark may still be behind that of the previous leader.
        _ if !ends.is_high_watermark_current() => Err(ErrorCode::OffsetNotAvailable),
        OffsetReset::Latest => Ok(ends.high_watermark),
        OffsetReset::Before(duration) => {
            let before_ms = i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
            let since = Timestamp(env.clock.wall_ms().saturating_sub(before_ms));
            let found = led.partition.offset_for_timestamp(since, ends.high_watermark);
            let found = before(&*env.clock, env.clock.now() + SEARCH_TIMEOUT, Box::pin(found)).await;
            let found = found.ok_or(ErrorCode::OffsetNotAvailable)?.map_err(|error| error_codes::of_read(&error))?;
            found.map(|found| found.offset).ok_or(ErrorCode::OffsetNotAvailable)
        }
    }
}
