//! Checks batches without keeping a thread from all others: most of them at once, and one that inflates in steps,
//! between which others run. Few of these are checked at a time, since each holds its codec's window. Knows no
//! partition.
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

use record::{Decompressor, Timestamp};
use storage::validate::{Origin, Rules, Step, ValidateError, Validated, Validation};
use tokio::sync::Semaphore;

/// The turns of this node's batches that inflate.
pub(crate) struct DecompressionPermits(Semaphore);

/// Few batches inflate at a time: zstd may ask for a window of 128 MiB.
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

/// Checks a batch. A small one is done when this returns, and was neither boxed nor counted.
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
            // A batch that waits for its turn holds no window, and begins anew.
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
        yield_now().await;
        if let Step::Done(batch) = validation.step()? {
            return Ok(batch);
        }
    }
}

async fn yield_now() {
    let mut has_let = false;
    poll_fn(|context| {
        if has_let {
            return Poll::Ready(());
        }
        has_let = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
