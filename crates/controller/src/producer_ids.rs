//! Allocates blocks of producer ids (`ProducerIdControlManager`). No block is allocated twice, so two producers never
//! share an id. Ids that a broker does not use are not reclaimed.

use protocol::ErrorCode;
use protocol::allocate_producer_ids_request::AllocateProducerIdsRequest;
use protocol::allocate_producer_ids_response::AllocateProducerIdsResponse;
use protocol::producer_ids_record::ProducerIdsRecord;
use record::BrokerId;

use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::ControllerState;

/// Kafka's `ProducerIdsBlock.PRODUCER_ID_BLOCK_SIZE`.
const BLOCK_IDS: i32 = 1000;

pub fn allocate_refused(_: &AllocateProducerIdsRequest, code: ErrorCode) -> AllocateProducerIdsResponse {
    AllocateProducerIdsResponse { error_code: code.code(), ..Default::default() }
}

pub fn allocate(
    state: &ControllerState,
    request: &AllocateProducerIdsRequest,
) -> Decision<AllocateProducerIdsResponse> {
    if let Err(error) = state.check_broker_epoch(BrokerId(request.broker_id), request.broker_epoch) {
        return Decision::nothing(allocate_refused(request, error.code));
    }
    let first = state.image.next_producer_id.value();
    let Some(next_producer_id) = first.checked_add(BLOCK_IDS.into()) else {
        return Decision::nothing(allocate_refused(request, ErrorCode::UnknownServerError));
    };
    let mut draft = ImageDraft::of(&state.image);
    draft.push(ProducerIdsRecord {
        broker_id: request.broker_id,
        broker_epoch: request.broker_epoch,
        next_producer_id,
        ..Default::default()
    });
    let response =
        AllocateProducerIdsResponse { producer_id_start: first, producer_id_len: BLOCK_IDS, ..Default::default() };
    Decision { draft, response, note: None }
}
