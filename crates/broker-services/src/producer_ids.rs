//! Hands out producer ids from blocks that the controller allocates, so that they are unique in the cluster (KIP-730).
//! The unused rest of a block is lost when the broker restarts.
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use metadata::Image;
use protocol::ErrorCode;
use protocol::allocate_producer_ids_request::AllocateProducerIdsRequest;
use record::ProducerId;
use tokio::sync::Mutex;

use crate::channels::controller_channel::{ControllerChannel, Purpose};

pub struct ProducerIds {
    controller: Arc<ControllerChannel>,
    /// The unused ids of the current block. The lock is held while the next block is requested.
    block: Mutex<Range<i64>>,
    /// Health names a producer that writes with an id below this one. It is 0 unless a link's source may use such ids.
    watched_end: AtomicI64,
}

impl ProducerIds {
    pub fn new(controller: Arc<ControllerChannel>) -> Self {
        Self { controller, block: Mutex::new(0..0), watched_end: AtomicI64::new(0) }
    }

    pub fn watch_below(&self, end: ProducerId) {
        self.watched_end.store(end.0, Ordering::Relaxed);
    }

    pub fn watched(&self) -> Range<ProducerId> {
        ProducerId(0)..ProducerId(self.watched_end.load(Ordering::Relaxed))
    }

    /// Returns the next producer id, and requests a new block from the controller if necessary.
    pub async fn next(&self, image: &Image, broker_id: i32, broker_epoch: i64) -> Result<ProducerId, ErrorCode> {
        let mut block = self.block.lock().await;

        // The source of a cluster link may use the ids of a block from before the link.
        if block.is_empty() || block.start < image.operations.producer_ids_end_before_links().0 {
            let request = AllocateProducerIdsRequest { broker_id, broker_epoch, ..Default::default() };
            // COORDINATOR_LOAD_IN_PROGRESS makes the client retry, as in Kafka.
            let response = self.controller.call(Purpose::ProducerIds, &request).await;
            let response = response.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
            match ErrorCode::from_code(response.error_code) {
                Some(ErrorCode::None) => {}
                _ => return Err(ErrorCode::CoordinatorLoadInProgress),
            }
            let first = response.producer_id_start;
            *block = first..first.saturating_add(response.producer_id_len.into());
        }
        Ok(ProducerId(block.next().expect("a block has ids")))
    }
}
