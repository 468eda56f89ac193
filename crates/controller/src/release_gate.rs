//! Keeps healing, balancing and their commands off while a node runs Kafka or an older release. Such a broker reports no
//! load, and such a controller would ignore drains and the maintenance lease once it is elected. They also
//! stay off until a takeover from Kafka is finished, because they need stored state.

use record::BrokerId;

use crate::controller_state::ControllerState;

pub const OPERATIONS_ARE_HELD: &str = "A takeover from Kafka is open, and Ottla stores no state of its own in the \
                                   metadata until `ottla takeover finish` has ended it.";

/// The brokers, fenced or not, and the voters that run Kafka or an older release, ordered by id.
pub fn older_nodes(state: &ControllerState) -> Vec<BrokerId> {
    state.image.nodes_without_balancing(other_voters(state))
}

/// This controller needs no registration to know its own release, and has none if it has no listener.
fn other_voters(state: &ControllerState) -> impl Iterator<Item = BrokerId> {
    state.quorum.voters.iter().copied().filter(|id| *id != state.options.node_id)
}

/// A voter that has not told its release yet, as while a new cluster starts.
pub fn unregistered_voter(state: &ControllerState) -> Option<BrokerId> {
    other_voters(state)
        .find(|id| state.image.controllers.find(*id).is_none() && state.image.brokers.find(*id).is_none())
}

/// Returns the reason, with the remedy, if a node would not protect the schema registry's topic. A broker that is being
/// drained counts too, since it may still lead that topic.
pub fn check_schema_registry(state: &ControllerState) -> Result<(), String> {
    check_none(&state.image.nodes_without_schema_registry(other_voters(state)))
}

/// Returns the reason, with the remedy, why tiered storage, backups and tables must wait.
pub fn check_tiering(state: &ControllerState) -> Result<(), String> {
    state.image.check_tiering(other_voters(state))
}

/// Returns the reason, with the remedy, if a node would not know that a topic id can return.
pub fn check_topic_restores(state: &ControllerState) -> Result<(), String> {
    check_tiering(state)?;
    check_none(&state.image.nodes_without_topic_restores(other_voters(state)))
}

/// Returns the reason, with the remedy, if a broker might ignore that a topic demands schemas, or that its table has
/// partitions or a retention.
pub fn check_validation_and_partitioning(state: &ControllerState) -> Result<(), String> {
    if state.image.is_takeover_open() {
        return Err(OPERATIONS_ARE_HELD.to_owned());
    }
    check_none(&state.image.nodes_without_validation_and_partitioning(other_voters(state)))
}

/// Returns the reason, with the remedy, if a node would not know the rules of a cluster link.
pub fn check_links(state: &ControllerState) -> Result<(), String> {
    if state.image.is_takeover_open() {
        return Err(OPERATIONS_ARE_HELD.to_owned());
    }
    check_none(&state.image.nodes_without_links(other_voters(state)))
}

/// Returns the reason, with the remedy, if a takeover is open or a node runs Kafka or an older release. Brokers that are
/// being drained do not count, nor do those in `leaving`, since that is how an operator gets rid of them.
pub fn check(state: &ControllerState, leaving: &[BrokerId]) -> Result<(), String> {
    if state.image.is_takeover_open() {
        return Err(OPERATIONS_ARE_HELD.to_owned());
    }
    let mut nodes = older_nodes(state);
    nodes.retain(|id| !leaving.contains(id) && state.image.operations.drain_of(*id).is_none());
    check_none(&nodes)
}

fn check_none(nodes: &[BrokerId]) -> Result<(), String> {
    let ids: Vec<String> = nodes.iter().map(BrokerId::to_string).collect();
    match &ids[..] {
        [] => Ok(()),
        [id] => Err(format!(
            "Node {id} runs Kafka or an older release of Ottla. Upgrade it, or take it out of the cluster."
        )),
        ids => Err(format!(
            "Nodes {} run Kafka or an older release of Ottla. Upgrade them, or take them out of the cluster.",
            ids.join(", ")
        )),
    }
}
