//! The entries of the operation state that mark new brokers. A registration writes them, and balancing deletes them.

use metadata::{Broker, Drain, Image, OperationState};
use protocol::config_record::ConfigRecord;
use record::BrokerId;

use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;
use crate::release_gate;

const NEW: &str = OperationState::NEW_BROKER_PREFIX;

/// The brokers that were added to the cluster and have not got their share yet.
pub fn new_brokers(image: &Image) -> impl Iterator<Item = BrokerId> {
    image.operations.with_prefix(NEW).filter_map(|(id, _)| id.parse().ok().map(BrokerId))
}

pub fn new_broker_record(broker: BrokerId, is_new: bool) -> ConfigRecord {
    OperationState::record(&format!("{NEW}{broker}"), is_new.then_some("true"))
}

/// Marks a broker whose id is not registered as new, and deletes what is left of an earlier broker with that id.
pub fn note_first_registration(state: &ControllerState, draft: &mut ImageDraft, broker: &Broker) {
    forget_broker(draft, broker.id);
    let mut registered = state.image.clone();
    registered.brokers.insert(broker.clone());
    let runs_this_release = !registered.nodes_without_balancing([]).contains(&broker.id);
    if state.image.topics.partitions_count() > 0 && runs_this_release && release_gate::check(state, &[]).is_ok() {
        draft.push(new_broker_record(broker.id, true));
        // The broker is compared as if it had no vote yet, so that no number of added brokers outvotes the cluster.
        let mut without_vote = ImageDraft::of(&registered);
        without_vote.push(OperationState::differing_record(broker.id, true));
        if without_vote.image().config_mismatches().iter().any(|it| it.broker == broker.id && it.is_outvoted) {
            draft.push(OperationState::differing_record(broker.id, true));
        }
    }
}

/// Deletes the entries of a broker that is unregistered.
pub fn forget_broker(draft: &mut ImageDraft, broker: BrokerId) {
    if draft.image().operations.drain_of(broker).is_some() {
        draft.push(Drain::record(broker, None));
    }
    if draft.image().operations.is_new_broker(broker) {
        draft.push(new_broker_record(broker, false));
    }
}
