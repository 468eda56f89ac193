//! What a node knows about who owns the bucket. Every write and delete needs the permit, which expires unless the node
//! keeps finding its cluster's token in the bucket. The permit only limits harm: the fence is the conditional write.
use std::sync::Arc;

use env::sync::Mutex;
use env::{Clock, Instant};

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Ownership {
    /// The text says what the node waits for.
    Unknown(String),
    Owner {
        generation: u32,
        until: Instant,
    },
    /// The text has the cause and the remedy.
    NotOwner(String),
}

pub struct Permit {
    clock: Arc<dyn Clock>,
    ownership: Mutex<Ownership>,
    store_time: Mutex<Option<(i64, Instant)>>,
}

impl Permit {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let unknown = Ownership::Unknown("This node has not read the owner of the bucket yet.".to_owned());
        Self { clock, ownership: Mutex::new(unknown), store_time: Mutex::default() }
    }

    pub fn set(&self, ownership: Ownership) {
        *self.ownership.lock() = ownership;
    }

    /// An expired permit counts as unknown ownership.
    pub fn ownership(&self) -> Ownership {
        let ownership = self.ownership.lock().clone();
        match ownership {
            Ownership::Owner { until, .. } if until <= self.clock.now() => Ownership::Unknown(
                "This node could not confirm in time that its cluster still owns the bucket.".to_owned(),
            ),
            ownership => ownership,
        }
    }

    /// The generation in which this node may write now, or the reason why it may not.
    pub fn generation(&self) -> Result<u32, String> {
        match self.ownership() {
            Ownership::Owner { generation, .. } => Ok(generation),
            Ownership::Unknown(reason) | Ownership::NotOwner(reason) => Err(reason),
        }
    }

    /// Notes that the store's clock has reached `modified_ms` by now.
    pub fn saw_store_time(&self, modified_ms: i64) {
        *self.store_time.lock() = Some((modified_ms, self.clock.now()));
    }

    /// The time by the store's clock, carried forward by the monotonic clock. It may be behind, but never ahead.
    pub fn store_time_ms(&self) -> Option<i64> {
        let (modified_ms, at) = (*self.store_time.lock())?;
        Some(modified_ms.saturating_add(self.clock.now().since(at).as_millis() as i64))
    }

    /// The time by which remote data expires: the earlier of the store's and the cluster's, if both are known.
    pub fn expiry_ms(&self) -> Option<i64> {
        Some(self.store_time_ms()?.min(self.clock.expiry_ms()?))
    }
}
