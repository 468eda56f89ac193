//! Shares the proxy's memory, and the one thread of all HTTP connections, among requests.
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::response::{Outcome, Refusal, code};

/// A request with a record of Kafka's default `message.max.bytes` always fits.
const MEMORY_BYTES_MIN: usize = 8 << 20;
/// What a record takes beside its bytes, with its outcome.
pub(super) const RECORD_OVERHEAD_BYTES: usize = 384;
/// A task lets the others run after it has converted this much.
const TURN_BYTES: usize = 64 << 10;

#[derive(Clone)]
pub(super) struct Memory {
    free: Arc<Semaphore>,
    pub bytes_max: usize,
}

/// Dropping it frees the memory.
pub(super) struct Charge {
    memory: Memory,
    permit: Option<OwnedSemaphorePermit>,
}

struct ChargedBytes(Vec<u8>, Charge);

/// Counts the work that a task has done since the others last ran.
#[derive(Default)]
pub(super) struct Turn(usize);

impl Memory {
    pub fn new(bytes_max: usize) -> Memory {
        let bytes_max = bytes_max.clamp(MEMORY_BYTES_MIN, 1 << 30);
        Memory { free: Arc::new(Semaphore::new(bytes_max)), bytes_max }
    }

    pub fn charge(&self) -> Charge {
        Charge { memory: self.clone(), permit: None }
    }
}

impl Charge {
    pub fn bytes(&self) -> usize {
        self.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }

    /// It never waits, since requests that each hold some memory could wait for one another. A failure changes nothing.
    pub fn resize(&mut self, bytes: usize) -> Outcome<()> {
        if bytes > self.memory.bytes_max {
            let message = "The request needs more memory than the REST proxy has. Send fewer or smaller records.";
            return Err(Refusal::new(code::TOO_LARGE, message));
        }
        let busy = |_| Refusal::new(code::BUSY, "Other requests use the memory of the REST proxy. Try again.");
        let missing = bytes.saturating_sub(self.bytes()) as u32;
        let more = self.memory.free.clone().try_acquire_many_owned(missing).map_err(busy)?;
        match &mut self.permit {
            Some(permit) => permit.merge(more),
            None => self.permit = Some(more),
        }
        self.shrink(bytes);
        Ok(())
    }

    /// Charges fetched records, or their JSON. The charge has a cap, so that both fit beside the buffers of idle
    /// instances however large a record is: a consumer could otherwise never pass that record.
    pub fn resize_for_poll(&mut self, bytes: usize) -> Outcome<()> {
        self.resize(bytes.min(self.memory.bytes_max / 8 * 3))
    }

    pub fn shrink(&mut self, bytes_max: usize) {
        if let Some(permit) = &mut self.permit {
            drop(permit.split(permit.num_permits().saturating_sub(bytes_max)));
        }
    }

    /// Whether more than a quarter of the memory is in use.
    pub fn is_memory_scarce(&self) -> bool {
        self.memory.free.available_permits() < self.memory.bytes_max / 4 * 3
    }

    /// Keeps the charge until the socket has taken `bytes`.
    pub fn until_sent(self, bytes: Vec<u8>) -> Bytes {
        let mut charged = ChargedBytes(bytes, self);
        charged.1.shrink(charged.0.len());
        Bytes::from_owner(charged)
    }
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Turn {
    pub async fn spend(&mut self, record_bytes: usize) {
        self.0 += record_bytes + RECORD_OVERHEAD_BYTES;
        std::future::poll_fn(|context| {
            if self.0 < TURN_BYTES {
                return Poll::Ready(());
            }
            self.0 = 0;
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_charge_that_cannot_grow_keeps_what_it_has() {
        let memory = Memory::new(MEMORY_BYTES_MIN);
        let (mut first, mut second) = (memory.charge(), memory.charge());
        first.resize(5 << 20).unwrap();
        second.resize_for_poll(100 << 20).unwrap();
        assert_eq!(first.resize(6 << 20).unwrap_err().code, code::BUSY);
        assert_eq!((first.bytes(), second.bytes(), memory.free.available_permits()), (5 << 20, 3 << 20, 0));
        first.resize(1 << 20).unwrap();
        assert!(first.is_memory_scarce());
        drop(second);
        assert!(!first.is_memory_scarce());
    }
}
