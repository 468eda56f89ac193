//! Ends a takeover from Kafka: checks that every node runs Ottla and is alive, and writes the marker. The command then
//! raises the feature levels with UpdateFeatures, which is refused until the marker is there.
//!
//! A node may be stopped and given back at any moment, and its Kafka could not read higher levels. A node whose metadata
//! log has the marker refuses to be given back, so the levels may rise only once every node has replayed the marker.

use env::Instant;
use metadata::ottla_configs::config_record;
use metadata::{Broker, MetadataVersion, OperationState, Resource, ottla_version};
use private_api::admin_messages::{Preview, Response};
use protocol::register_controller_record::RegisterControllerRecord;
use record::BrokerId;

use crate::admin_refusals::refused;
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::{ControllerState, MIN_ISR};
use crate::{brokers, scram_decoy_secret};

pub const LEVELS_ARE_HELD: &str = "No feature level rises during a takeover from Kafka, so that every node can be given \
                                   back. `ottla takeover finish` ends the takeover and raises the levels.";

/// The most nodes that one request may name as gone.
const UNREGISTER_MAX: usize = 1_000;
/// The `metadata.version` of Kafka 3.9, the oldest release that a node can be given back to.
const METADATA_VERSION_FLOOR: i16 = 21;

/// Whether an open takeover forbids raising a feature to this level.
pub fn holds_level(state: &ControllerState, feature: &str, level: i16) -> bool {
    state.image.is_takeover_open() && (feature != MetadataVersion::FEATURE || level > METADATA_VERSION_FLOOR)
}

/// Decides `Operation::FinishTakeover`. Only nodes that were heard from at `alive_since` or later count as alive.
pub fn finish(
    state: &ControllerState,
    unregister: &[i32],
    min_isr: Option<i32>,
    alive_since: Option<Instant>,
) -> Decision<Response> {
    if unregister.len() > UNREGISTER_MAX {
        return Decision::nothing(refused(format!("At most {UNREGISTER_MAX} nodes can be unregistered at once.")));
    }
    let Obstacles { mut lasting, waits } = Obstacles::of(state, unregister, alive_since);
    if let Some(min_isr @ ..1) = min_isr {
        lasting.push(format!("{MIN_ISR} must be at least 1, not {min_isr}."));
    }
    if state.image.metadata_version().level() < METADATA_VERSION_FLOOR && state.image.is_takeover_open() {
        lasting.push(format!(
            "A takeover needs metadata.version {METADATA_VERSION_FLOOR}. Raise it with `kafka-features.sh upgrade \
             --metadata 3.9`."
        ));
    }
    if !lasting.is_empty() || !waits.is_empty() {
        let is_retriable = lasting.is_empty();
        return Decision::nothing(Response::Refused { reasons: [lasting, waits].concat(), is_retriable });
    }
    let (image, mut draft) = (&state.image, ImageDraft::of(&state.image));
    if !image.operations.is_takeover_finished() {
        draft.push(OperationState::takeover_finished_record());
        scram_decoy_secret::add_if_missing(state, &mut draft);
    }
    // The ELR needs a cluster-wide value, and would otherwise get this controller's, which may be below the brokers'.
    if let Some(min_isr) = min_isr.filter(|_| image.configs.value(&Resource::BrokerDefault, MIN_ISR).is_none()) {
        draft.push(config_record(&Resource::BrokerDefault, None, MIN_ISR, Some(&min_isr.to_string())));
    }
    for broker in image.brokers.iter().filter(|it| unregister.contains(&it.id.value()) && is_dead(state, it)) {
        brokers::remove_registration(state, &mut draft, broker.id);
    }
    Decision { draft, response: Response::Accepted(Preview::default()), note: None }
}

/// Why the levels must not rise yet. The marker is at `offset` or before it, and was committed by `committed_at`.
pub fn unconfirmed(state: &ControllerState, unregister: &[i32], offset: i64, committed_at: Instant) -> Vec<String> {
    let Obstacles { lasting, mut waits } = Obstacles::of(state, unregister, Some(committed_at));
    if lasting.is_empty() && waits.is_empty() {
        let lacks_marker = |id: &BrokerId| state.heartbeats.get(id).is_none_or(|heartbeat| heartbeat.offset < offset);
        let behind = state.image.brokers.iter().map(|broker| broker.id).filter(lacks_marker);
        waits.extend(behind.map(|id| format!("Broker {id} has not replayed the newest metadata yet.")));
    }
    [lasting, waits].concat()
}

/// Whether a controller's registration was left behind by Kafka. It cannot be removed below `metadata.version` 33, so
/// it must not keep the cluster from getting there.
pub fn is_left_behind(state: &ControllerState, controller: &RegisterControllerRecord) -> bool {
    state.image.operations.is_takeover_finished()
        && !runs_ottla(controller)
        && !state.quorum.voters.contains(&BrokerId(controller.controller_id))
}

fn runs_ottla(controller: &RegisterControllerRecord) -> bool {
    controller.features.iter().any(|feature| feature.name == ottla_version::FEATURE)
}

fn is_dead(state: &ControllerState, broker: &Broker) -> bool {
    broker.fenced && !state.sessions.is_live(broker.id, broker.epoch, state.now)
}

/// The reasons not to finish, each a sentence with its remedy.
#[derive(Default)]
struct Obstacles {
    lasting: Vec<String>,
    /// These may pass without the operator's help.
    waits: Vec<String>,
}

impl Obstacles {
    fn of(state: &ControllerState, unregister: &[i32], alive_since: Option<Instant>) -> Obstacles {
        let mut obstacles = Obstacles::default();
        for broker in state.image.brokers.iter() {
            obstacles.check_broker(state, broker, unregister.contains(&broker.id.value()), alive_since);
        }
        for voter in state.quorum.voters.iter().filter(|id| **id != state.options.node_id) {
            obstacles.check_voter(state, *voter, alive_since);
        }
        let observers = state.image.controllers.iter().filter(|(id, _)| !state.quorum.voters.contains(id));
        for (id, _) in observers.filter(|(id, it)| !runs_ottla(it) && !unregister.contains(&id.value())) {
            obstacles.lasting.push(format!(
                "Controller {id} is registered as Kafka's, and is no voter. Replace it, or if it is gone for good, add \
                 --unregister {id}."
            ));
        }
        obstacles
    }

    fn check_broker(&mut self, state: &ControllerState, broker: &Broker, is_named: bool, alive_since: Option<Instant>) {
        let (id, replicas) = (broker.id, state.image.topics.replica_count(broker.id));
        let is_kafka = !broker.features.contains_key(ottla_version::FEATURE);
        let heartbeat_at = state.sessions.last_heartbeat_at(id);
        if is_dead(state, broker) {
            let remedy = match replicas {
                0 if is_named => return,
                0 => format!("add --unregister {id}"),
                _ => format!(
                    "move its {replicas} replica(s) away with `ottla partition move`, and then add --unregister {id}"
                ),
            };
            let reasons = if is_kafka || is_named { &mut self.lasting } else { &mut self.waits };
            reasons.push(format!("Broker {id} is down. Start Ottla on it, or if it is gone for good, {remedy}."));
        } else if is_kafka {
            self.lasting.push(format!("Broker {id} runs Kafka. Replace it first."));
        } else if !broker.is_active() || heartbeat_at.is_none_or(|at| alive_since.is_some_and(|since| at < since)) {
            self.waits.push(format!("Broker {id} is starting or stopping, or sends no heartbeats."));
        }
    }

    fn check_voter(&mut self, state: &ControllerState, id: BrokerId, alive_since: Option<Instant>) {
        let caught_up_at = state.quorum.caught_up_at.iter().find(|(voter, _)| *voter == id).map(|(_, at)| *at);
        let is_recent = |at: Instant| alive_since.map_or(state.now < at + state.sessions.max, |since| at >= since);
        let is_kafka = state.image.controllers.find(id).map(|controller| !runs_ottla(controller));
        if !caught_up_at.is_some_and(is_recent) {
            let removal = match state.quorum.kraft_version {
                0 => ", with an empty directory if its own is lost".to_owned(),
                _ => format!(
                    ", or if it is gone for good, run `ottla cluster voter remove {id}` and add --unregister {id}"
                ),
            };
            let reasons = if is_kafka == Some(true) { &mut self.lasting } else { &mut self.waits };
            reasons.push(format!("Voter {id} is down or has not caught up. Start Ottla on it{removal}."));
        } else if is_kafka == Some(true) {
            self.lasting.push(format!("Voter {id} runs Kafka. Replace it first."));
        } else if is_kafka.is_none() {
            self.waits.push(format!("Voter {id} has not registered yet, so nothing shows that it runs Ottla."));
        }
    }
}

#[cfg(test)]
mod tests;
