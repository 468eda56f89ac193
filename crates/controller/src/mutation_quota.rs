//! Limits how many partitions a client may create or delete. A change takes its partitions from the allowance once it
//! is known to be valid. The code that made the allowance counts them.

use std::sync::Arc;

use protocol::ErrorCode;

use crate::api_error::ApiError;

#[derive(Clone, Default)]
pub struct MutationQuota(Option<Arc<dyn Fn(usize) -> bool + Send + Sync>>);

impl MutationQuota {
    /// `take` gets a number of partitions, and returns whether the client may change as many.
    pub fn new(take: impl Fn(usize) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(take)))
    }

    pub(crate) fn take(&self, partitions: usize) -> Result<(), ApiError> {
        match self.0.as_ref().is_none_or(|take| take(partitions)) {
            true => Ok(()),
            false => Err(ErrorCode::ThrottlingQuotaExceeded.into()),
        }
    }
}
