//! The led partitions that the next periodic ISR check visits. A partition enters when its log, its ISR or a follower's
//! offset changes, and stays while a follower lacks records. So the check costs nothing for idle partitions.
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use env::sync::Mutex;

use crate::Partition;

#[derive(Default)]
pub(crate) struct LagChecks(Mutex<Vec<Weak<Partition>>>);

/// One partition's means to enter the [`LagChecks`].
pub(crate) struct LagCheck {
    checks: Arc<LagChecks>,
    partition: Weak<Partition>,
    is_queued: AtomicBool,
}

impl LagChecks {
    pub fn attach(self: &Arc<Self>, partition: &Arc<Partition>) {
        let (checks, is_queued) = (self.clone(), AtomicBool::new(false));
        partition.lag_check.get_or_init(|| LagCheck { checks, partition: Arc::downgrade(partition), is_queued });
    }

    /// Returns the queued partitions. Any change from now on queues a partition again.
    pub fn take(&self) -> Vec<Arc<Partition>> {
        let queued = std::mem::take(&mut *self.0.lock());
        let partitions: Vec<Arc<Partition>> = queued.iter().filter_map(Weak::upgrade).collect();
        for check in partitions.iter().filter_map(|partition| partition.lag_check.get()) {
            check.is_queued.store(false, Ordering::Relaxed);
        }
        partitions
    }
}

impl Partition {
    /// Must be called after the change, whose lock orders it with the check that clears the flag.
    pub(crate) fn queue_lag_check(&self) {
        if let Some(check) = self.lag_check.get()
            && !check.is_queued.load(Ordering::Relaxed)
            && !check.is_queued.swap(true, Ordering::Relaxed)
        {
            check.checks.0.lock().push(check.partition.clone());
        }
    }
}
