//! Drops old records from the page cache after catch-up has copied them, so that they do not displace the recent
//! records that consumers read.
use record::Offset;

use crate::Partition;

/// Follows the sequential copy of one log, on the leader or on the follower.
#[derive(Clone, Debug, Default)]
pub(crate) struct ColdPages {
    /// The end offset and the size of the previous stride. Its eviction lags by one stride, since pages that are still
    /// being sent or written back cannot be dropped.
    previous: Option<(Offset, u64)>,
    stride_bytes: u64,
}

const STRIDE_BYTES: u64 = 16 << 20;

impl ColdPages {
    pub const NEW: Self = Self { previous: None, stride_bytes: 0 };

    /// Notes that `bytes` from the offset `from` were copied.
    pub fn copied(&mut self, partition: &Partition, from: Offset, bytes: u64) {
        if self.stride_bytes >= STRIDE_BYTES
            && let Some((end, size_bytes)) = self.previous.replace((from, std::mem::take(&mut self.stride_bytes)))
        {
            partition.directory().evict_cached(&partition.log(), end, size_bytes);
        }
        self.stride_bytes += bytes;
    }
}
