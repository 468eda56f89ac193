//! The controller mutation quota (KIP-599), which limits how many partitions a client may create or delete. A change is
//! charged only after it has been validated. The caller does the accounting.

use std::sync::Arc;

use protocol::ErrorCode;

use crate::api_error::ApiError;

#[derive(Clone, Default)]
pub struct MutationQuota(Option<Arc<dyn Fn(usize) -> bool + Send + Sync>>);

impl MutationQuota {
    /// Creates a quota. `take` charges a number of partitions, and returns whether the quota allows it.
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
