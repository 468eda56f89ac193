//! Ids for idempotent producers, handed out one by one from blocks of the controller's, so that no two nodes ever give the
//! same (KIP-730). A block is gone with the process that held it.
use std::ops::Range;
use std::sync::Arc;

use protocol::ErrorCode;
use protocol::allocate_producer_ids_request::AllocateProducerIdsRequest;
use record::ProducerId;
use tokio::sync::Mutex;

use crate::channels::controller_channel::{ControllerChannel, Purpose};

pub struct ProducerIds {
    controller: Arc<ControllerChannel>,
    /// The rest of the block. Locked while the next one is asked for: requests that come meanwhile wait for the same
    /// block.
    block: Mutex<Range<i64>>,
}

impl ProducerIds {
    pub fn new(controller: Arc<ControllerChannel>) -> Self {
        Self { controller, block: Mutex::new(0..0) }
    }

    /// The next id, for a broker in this epoch of its registration.
    pub async fn next(&self, broker_id: i32, broker_epoch: i64) -> Result<ProducerId, ErrorCode> {
        let mut block = self.block.lock().await;
        if block.is_empty() {
            let request = AllocateProducerIdsRequest { broker_id, broker_epoch, ..Default::default() };
            // A client that cannot be answered now comes again, as with Kafka.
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
