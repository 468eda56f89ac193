//! Fences a broker whose session has expired or whose process has died, and handles UnregisterBroker.

use protocol::ErrorCode;
use protocol::broker_registration_change_record::BrokerRegistrationChangeRecord;
use protocol::unregister_broker_record::UnregisterBrokerRecord;
use protocol::unregister_broker_request::UnregisterBrokerRequest;
use protocol::unregister_broker_response::UnregisterBrokerResponse;
use record::BrokerId;

use crate::api_error::ApiError;
use crate::controller_result::{Decision, ImageDraft, RECORDS_MAX, SoftStateUpdate, TaskOutcome, too_many_records};
use crate::controller_state::ControllerState;
use crate::new_brokers::forget_broker;
use crate::partitions::{ShutdownKind, leave};

/// Fences a broker: moves its leaderships to other brokers, and removes it from every ISR.
pub fn fence(state: &ControllerState, draft: &mut ImageDraft, id: BrokerId) {
    let Some(broker) = state.image.brokers.find(id) else { return };
    // An already fenced broker may still be the last member of an ISR, from before ELR was enabled.
    leave(state, draft, id, ShutdownKind::Clean, |_| true);
    if broker.fenced {
        return;
    }
    draft.push(BrokerRegistrationChangeRecord {
        broker_id: id.value(),
        broker_epoch: broker.epoch,
        fenced: 1,
        ..Default::default()
    });
}

/// Fences one broker whose session has expired. Only one is taken, since the next must see the updated partitions.
pub fn sweep(state: &ControllerState) -> Decision<TaskOutcome> {
    match state.sessions.next_to_end() {
        None => Decision::nothing(TaskOutcome::Done),
        Some((_, end)) if state.now < end => Decision::nothing(TaskOutcome::At(end)),
        Some((broker, _)) => {
            if state.image.brokers.find(broker).is_some_and(|known| !known.fenced) {
                tracing::warn!(%broker, "the broker is fenced: its session has timed out");
            }
            end_session(state, broker)
        }
    }
}

/// Fences a broker at once, because its process seems to have died. A false alarm moves leaders, but loses no record.
pub fn suspect(state: &ControllerState, broker: BrokerId, epoch: i64) -> Decision<()> {
    if state.image.brokers.find(broker).is_none_or(|known| known.epoch != epoch) {
        return Decision::nothing(());
    }
    let Decision { draft, note, .. } = end_session(state, broker);
    if !draft.records().is_empty() {
        tracing::warn!(%broker, "the broker is fenced: its process is gone");
    }
    Decision { draft, response: (), note }
}

fn end_session(state: &ControllerState, broker: BrokerId) -> Decision<TaskOutcome> {
    let mut draft = ImageDraft::of(&state.image);
    fence(state, &mut draft, broker);
    Decision { draft, response: TaskOutcome::Again, note: Some(SoftStateUpdate::SessionEnded { broker }) }
}

pub fn unregister_refused(_: &UnregisterBrokerRequest, code: ErrorCode) -> UnregisterBrokerResponse {
    refused(code.into())
}

fn refused(error: ApiError) -> UnregisterBrokerResponse {
    UnregisterBrokerResponse { error_code: error.code.code(), error_message: error.message, ..Default::default() }
}

/// Handles UnregisterBroker. A partition whose only complete replica is on that broker stays offline: the broker
/// remains in the ELR until another registers with its id, which counts as an unclean shutdown.
pub fn unregister(state: &ControllerState, request: &UnregisterBrokerRequest) -> Decision<UnregisterBrokerResponse> {
    let id = BrokerId(request.broker_id);
    if state.image.brokers.find(id).is_none() {
        let text = format!("Broker ID {id} is not currently registered");
        return Decision::nothing(refused(ApiError::new(ErrorCode::BrokerIdNotRegistered, text)));
    }
    let mut draft = ImageDraft::of(&state.image);
    remove_registration(state, &mut draft, id);
    if draft.records().len() > RECORDS_MAX {
        return Decision::nothing(refused(too_many_records()));
    }
    Decision {
        draft,
        response: UnregisterBrokerResponse::default(),
        note: Some(SoftStateUpdate::SessionEnded { broker: id }),
    }
}

pub fn remove_registration(state: &ControllerState, draft: &mut ImageDraft, id: BrokerId) {
    let Some(broker) = state.image.brokers.find(id) else { return };
    leave(state, draft, id, ShutdownKind::Unregistered, |_| true);
    draft.push(UnregisterBrokerRecord { broker_id: id.value(), broker_epoch: broker.epoch, ..Default::default() });
    forget_broker(draft, id);
}
