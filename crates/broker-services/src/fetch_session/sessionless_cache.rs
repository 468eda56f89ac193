//! The partitions of a connection's last Fetch without a session. Such a client, like librdkafka, names the same
//! partitions in every request, so the next Fetch reads only those that differ or have news. The client cannot tell.
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use env::sync::Mutex;

use super::partitions::SessionPartitions;

#[derive(Default)]
pub(crate) struct SessionlessCache(Mutex<Option<CachedPartitions>>);

struct CachedPartitions {
    partitions: Arc<Mutex<SessionPartitions>>,
    /// How many partitions this cache adds to `total`.
    capacity: usize,
    total: Arc<AtomicUsize>,
}

impl SessionlessCache {
    /// Removes and returns the cached partitions, or returns none.
    pub(super) fn take(&self) -> Arc<Mutex<SessionPartitions>> {
        self.0.lock().take().map_or_else(Arc::default, |cached| cached.partitions.clone())
    }

    /// Keeps the partitions, unless all connections together would then have more than `total_max`.
    pub(super) fn keep(&self, partitions: &Arc<Mutex<SessionPartitions>>, total: &Arc<AtomicUsize>, total_max: usize) {
        let capacity = partitions.lock().capacity();
        let fits = total.fetch_add(capacity, Ordering::Relaxed) + capacity <= total_max;
        let cached = CachedPartitions { partitions: partitions.clone(), capacity, total: total.clone() };
        *self.0.lock() = fits.then_some(cached);
    }
}

impl Drop for CachedPartitions {
    fn drop(&mut self) {
        self.total.fetch_sub(self.capacity, Ordering::Relaxed);
    }
}

impl std::fmt::Debug for SessionlessCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SessionlessCache")
    }
}
