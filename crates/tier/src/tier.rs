//! What all partitions of a node share: the bucket, the permit, the caches, and the memory and rate of uploads.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use arc_swap::ArcSwap;
use env::sync::Mutex;
use env::{Env, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::TierError;
use crate::format::{Entry, PartitionKey};
use crate::heads::Heads;
use crate::{Bucket, Permit, Reader, TierSettings};

const OBJECT_BYTES_MAX: usize = 16 << 20;
/// Garbage waits for this many leases, so that readers with an older head still find it.
const GARBAGE_LEASES: u32 = 10;

pub struct Tier {
    pub env: Env,
    pub bucket: Bucket,
    pub permit: Arc<Permit>,
    pub heads: Heads,
    pub reader: Reader,
    pub counters: UploadCounters,
    settings: ArcSwap<TierSettings>,
    /// One permit for each byte of half of `buffer_bytes_max`.
    upload_memory: Arc<Semaphore>,
    /// The most batches that an object has, in bytes, unless a single batch is larger.
    pub(crate) object_bytes_max: usize,
    /// Only the simulation has a lower limit than [`crate::format::HEAD_ITEMS_MAX`].
    pub(crate) head_items_max: usize,
    /// The time until which earlier uploads have used up the copy rate.
    copy_rate_used_until: Mutex<Instant>,
    /// The delete delay before it was last lowered, and the time until which that still applies.
    earlier_delete_delay: Mutex<(Duration, Instant)>,
    /// The lost objects that a partition's last restore on this node has replaced by empty batches, which its head no longer shows.
    pub(crate) lost_at_restore: Mutex<BTreeMap<PartitionKey, Vec<Entry>>>,
}

/// Totals since the node started.
#[derive(Debug, Default)]
pub struct UploadCounters {
    /// The bytes of batches in the objects that were written.
    pub copy_bytes: AtomicU64,
    pub copy_requests: AtomicU64,
    pub copy_errors: AtomicU64,
    pub copy_throttle_ms: AtomicU64,
    pub delete_requests: AtomicU64,
    pub delete_errors: AtomicU64,
    pub head_writes: AtomicU64,
    /// How often a sweep has found an object missing, and how often it has uploaded one again.
    pub missing_objects: AtomicU64,
    pub repaired_objects: AtomicU64,
}

impl Tier {
    pub fn new(env: &Env, bucket: Bucket, settings: TierSettings) -> Arc<Tier> {
        let upload_bytes = (settings.buffer_bytes_max / 2).clamp(1, Semaphore::MAX_PERMITS);
        Arc::new(Tier {
            env: env.clone(),
            permit: Arc::new(Permit::new(env.clock.clone())),
            heads: Heads::new(bucket.clone()),
            reader: Reader::new(env, bucket.clone(), &settings),
            bucket,
            counters: UploadCounters::default(),
            settings: ArcSwap::from_pointee(settings),
            upload_memory: Arc::new(Semaphore::new(upload_bytes)),
            object_bytes_max: upload_bytes.min(OBJECT_BYTES_MAX),
            #[cfg(feature = "sim")]
            head_items_max: crate::simulated_store::HEAD_ITEMS_LIMIT.get(),
            #[cfg(not(feature = "sim"))]
            head_items_max: crate::format::HEAD_ITEMS_MAX,
            copy_rate_used_until: Mutex::default(),
            earlier_delete_delay: Mutex::default(),
            lost_at_restore: Mutex::default(),
        })
    }

    pub fn settings(&self) -> Arc<TierSettings> {
        self.settings.load_full()
    }

    pub fn configure(&self, settings: TierSettings) {
        if settings.copy_bytes_per_second_max != self.settings().copy_bytes_per_second_max {
            *self.copy_rate_used_until.lock() = Instant::default();
        }
        if settings.delete_delay < self.settings().delete_delay {
            let earlier = (self.delete_delay(), self.env.clock.now() + settings.lease.saturating_mul(GARBAGE_LEASES));
            *self.earlier_delete_delay.lock() = earlier;
        }
        self.settings.store(Arc::new(settings));
    }

    /// The generation in which this node may write or delete right now.
    pub(crate) fn generation(&self) -> Result<u32, TierError> {
        self.permit.generation().map_err(TierError::NoPermit)
    }

    pub(crate) fn store_time_ms(&self) -> Result<i64, TierError> {
        let unknown = || TierError::NoPermit("This node has not read the time of the store yet.".to_owned());
        self.permit.store_time_ms().ok_or_else(unknown)
    }

    /// When objects may be deleted that become garbage now.
    pub(crate) fn garbage_due_ms(&self) -> Result<i64, TierError> {
        self.store_time_after(self.settings().lease.saturating_mul(GARBAGE_LEASES))
    }

    /// When objects may be deleted that must wait for the delete delay, but cannot do so as a discard.
    pub(crate) fn delayed_due_ms(&self) -> Result<i64, TierError> {
        Ok(self.garbage_due_ms()?.saturating_add(self.delete_delay_ms()))
    }

    /// `ottla.tier.delete.delay.ms`. A lower value applies only after ten leases, since it may be a mistake too.
    pub fn delete_delay_ms(&self) -> i64 {
        i64::try_from(self.delete_delay().as_millis()).unwrap_or(i64::MAX)
    }

    fn delete_delay(&self) -> Duration {
        let (earlier, until) = *self.earlier_delete_delay.lock();
        let configured = self.settings().delete_delay;
        if self.env.clock.now() < until { configured.max(earlier) } else { configured }
    }

    /// What was discarded up to this time has waited for the delete delay, by both the store's and the cluster's clock.
    pub fn delete_cutoff_ms(&self) -> Option<i64> {
        Some(self.permit.expiry_ms()?.saturating_sub(self.delete_delay_ms()))
    }

    fn store_time_after(&self, delay: Duration) -> Result<i64, TierError> {
        Ok(self.store_time_ms()?.saturating_add(i64::try_from(delay.as_millis()).unwrap_or(i64::MAX)))
    }

    /// Waits for the memory of one object. Partitions get it in the order in which they ask.
    pub(crate) async fn reserve_object(&self, size_bytes: usize) -> OwnedSemaphorePermit {
        let memory = self.upload_memory.clone().acquire_many_owned(size_bytes.min(self.object_bytes_max) as u32);
        memory.await.expect("nobody closes the semaphore")
    }

    /// Waits until the copy rate allows more, and charges `bytes` to it. It notices a new rate within a second.
    pub(crate) async fn throttle_copy(&self, bytes: usize) {
        loop {
            let (now, rate) = (self.env.clock.now(), self.settings().copy_bytes_per_second_max.max(1));
            let until = {
                let mut used_until = self.copy_rate_used_until.lock();
                if *used_until <= now {
                    *used_until = now + Duration::from_nanos((bytes as u64).saturating_mul(1_000_000_000) / rate);
                    return;
                }
                (now + Duration::from_secs(1)).min(*used_until)
            };
            self.counters.copy_throttle_ms.fetch_add(until.since(now).as_millis() as u64, Relaxed);
            self.env.clock.sleep_until(until).await;
        }
    }
}
