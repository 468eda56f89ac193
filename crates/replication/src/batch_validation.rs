//! Validates produced batches without blocking the thread. Most batches are validated at once. One that decompresses to
//! a large size is validated in steps, between which other tasks run.
use std::pin::Pin;

use record::{Decompressor, Timestamp};
use storage::batch_validation::{Origin, Rules, Step, ValidateError, Validated, Validation};
use tokio::sync::Semaphore;

/// Limits how many large compressed batches this node validates at a time.
pub(crate) struct DecompressionPermits(Semaphore);

/// Only this many large batches are decompressed at a time, since zstd may need a window of 128 MiB for each.
const PERMITS: usize = 2;

impl Default for DecompressionPermits {
    fn default() -> Self {
        Self(Semaphore::new(PERMITS))
    }
}

pub(crate) enum ValidationProgress<'a> {
    Now(Validated),
    Later(Pin<Box<dyn Future<Output = Result<Validated, ValidateError>> + Send + 'a>>),
}

/// Validates a batch. A small batch is done on return, without an allocation or a permit.
pub(crate) fn validated<'a>(
    permits: &'a DecompressionPermits,
    bytes: &'a [u8],
    rules: &Rules,
    origin: Origin,
    now: Timestamp,
    decompressor: &'a mut Decompressor,
) -> Result<ValidationProgress<'a>, ValidateError> {
    let mut validation = Validation::new(bytes, rules, origin, now, decompressor)?;
    if let Step::Done(batch) = validation.step()? {
        return Ok(ValidationProgress::Now(batch));
    }
    let rules = *rules;
    Ok(ValidationProgress::Later(Box::pin(async move {
        let Ok(turn) = permits.0.try_acquire() else {
            // While the batch waits for a permit, its decompression window is freed. Validation then starts again.
            let decompressor = validation.into_decompressor();
            *decompressor = Decompressor::new();
            let _turn = permits.0.acquire().await.expect("the semaphore is never closed");
            return rest(Validation::new(bytes, &rules, origin, now, decompressor)?).await;
        };
        let batch = rest(validation).await;
        drop(turn);
        batch
    })))
}

async fn rest(mut validation: Validation<'_>) -> Result<Validated, ValidateError> {
    loop {
        env::yield_now().await;
        if let Step::Done(batch) = validation.step()? {
            return Ok(batch);
        }
    }
}
