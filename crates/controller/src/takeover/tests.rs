use std::time::Duration;

use metadata::MetadataVersion;
use private_api::admin_messages::Operation;
use protocol::broker_registration_request::Feature;
use protocol::controller_registration_request::{self, ControllerRegistrationRequest};
use protocol::feature_level_record::FeatureLevelRecord;
use protocol::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};

use super::*;
use crate::brokers::OldProcess;
use crate::controller_state::ELIGIBLE_LEADER_REPLICAS;
use crate::tests::operated_cluster::{accepted, assert_refused};
use crate::tests::test_controller::{TestController, registration};
use crate::{controllers, features};

/// A cluster that Kafka 3.9 has created, whose brokers 11 to 13 have been replaced.
fn taken_over() -> TestController {
    let mut world = TestController::unformatted();
    world.state.quorum.kraft_version = 0;
    let mut draft = ImageDraft::of(&world.state.image);
    draft.push(FeatureLevelRecord { name: MetadataVersion::FEATURE.into(), feature_level: 21, ..Default::default() });
    world.execute(Decision { draft, response: (), note: None });
    (11..=13).for_each(|broker| start_ottla(&mut world, broker));
    world.create_assigned("t", &[&[11, 12, 13]], 2);
    world
}

fn start_ottla(world: &mut TestController, broker: i32) {
    let mut request = registration(BrokerId(broker), world.state.next_offset.value() as u64, -1);
    for (name, max_supported_version) in [(ottla_version::FEATURE, 2), (metadata::takeover::FEATURE, 1)] {
        request.features.push(Feature { name: name.into(), max_supported_version, ..Default::default() });
    }
    assert_eq!(world.execute(brokers::register(&world.state, &request, OldProcess::Dead)).error_code, 0);
    world.send_heartbeat(broker, false);
}

/// Registers a broker of Kafka 3.9, and returns whether the controller has accepted it.
fn start_kafka(world: &mut TestController, broker: i32) -> bool {
    let mut request = registration(BrokerId(broker), world.state.next_offset.value() as u64, -1);
    request.features.truncate(1);
    request.features[0].max_supported_version = 21;
    let is_accepted = world.execute(brokers::register(&world.state, &request, OldProcess::Dead)).error_code == 0;
    world.send_heartbeat(broker, false);
    is_accepted
}

fn register_kafka_controller(world: &mut TestController, controller_id: i32) {
    let feature = controller_registration_request::Feature {
        name: MetadataVersion::FEATURE.into(),
        max_supported_version: 21,
        ..Default::default()
    };
    let request = ControllerRegistrationRequest { controller_id, features: vec![feature], ..Default::default() };
    world.execute(controllers::register(&world.state, &request));
}

fn finishing(unregister: &[i32]) -> Operation {
    Operation::FinishTakeover { unregister: unregister.to_vec(), min_insync_replicas: Some(2) }
}

/// Raises `metadata.version` and enables the ELR. Returns the message of a refusal.
fn raise(world: &mut TestController) -> Option<String> {
    let update = |(feature, max_version_level): (&str, i16)| FeatureUpdateKey {
        feature: feature.into(),
        max_version_level,
        upgrade_type: 1,
        ..Default::default()
    };
    let feature_updates = [(MetadataVersion::FEATURE, 33), (ELIGIBLE_LEADER_REPLICAS, 1)].map(update).into();
    let request = UpdateFeaturesRequest { feature_updates, ..Default::default() };
    world.execute(features::update(&world.state, &request, 2)).error_message
}

#[test]
fn levels_rise_only_after_the_marker_and_keep_the_min_isr_of_the_brokers() {
    let mut world = taken_over();
    assert!(raise(&mut world).is_some_and(|refusal| refusal.contains("`ottla takeover finish`")));
    accepted(world.preview_of(finishing(&[])));
    assert!(world.state.image.is_takeover_open());
    accepted(world.operate(finishing(&[])));
    accepted(world.operate(finishing(&[])));
    assert!(world.written.is_empty(), "a repetition writes nothing");
    assert_eq!(raise(&mut world), None);
    assert_eq!(world.state.image.configs.value(&Resource::BrokerDefault, MIN_ISR), Some("2"));
    world.check_read_back();
    assert!(!start_kafka(&mut world, 14), "Kafka 3.9 cannot read the metadata any more");
}

#[test]
fn a_cluster_below_the_level_of_kafka_3_9_may_rise_to_that_and_must() {
    let mut world = taken_over();
    let mut draft = ImageDraft::of(&world.state.image);
    draft.push(FeatureLevelRecord { name: MetadataVersion::FEATURE.into(), feature_level: 17, ..Default::default() });
    world.execute(Decision { draft, response: (), note: None });
    assert_refused(world.operate(finishing(&[])), false, "--metadata 3.9");
    assert_eq!([21, 22].map(|level| holds_level(&world.state, MetadataVersion::FEATURE, level)), [false, true]);
}

#[test]
fn an_open_takeover_stores_no_operation_state() {
    let mut world = taken_over();
    start_ottla(&mut world, 14);
    world.reassign_one("t", 0, Some(&[11, 12, 14]));
    let held = [
        Operation::Balance { bytes_max: None },
        Operation::Drain { brokers: vec![13], remove: true, force: true },
        Operation::BeginMaintenance { broker: 11, force: true },
    ];
    held.into_iter().for_each(|operation| assert_refused(world.operate(operation), false, "ottla takeover finish"));
    assert_eq!(world.state.image.operations, OperationState::default());

    accepted(world.operate(finishing(&[])));
    accepted(world.preview_of(Operation::BeginMaintenance { broker: 14, force: true }));
    assert_eq!(world.state.image.operations.with_prefix("").count(), 1, "no broker counts as new");
    world.create_assigned("later", &[&[11]], 1);
    assert_eq!(world.pins_of("later"), "0");
}

#[test]
fn every_broker_and_voter_must_run_ottla_and_be_alive() {
    let mut world = taken_over();
    assert!(start_kafka(&mut world, 13));
    assert_refused(world.operate(finishing(&[13])), false, "Broker 13 runs Kafka");
    world.kill_broker(13);
    assert_refused(world.operate(finishing(&[13])), false, "move its 1 replica(s) away");
    start_ottla(&mut world, 13);

    // Broker 13 has just been stopped, and its session has not expired yet.
    world.pass(Duration::from_secs(1));
    [11, 12].into_iter().for_each(|broker| world.send_heartbeat(broker, false));
    assert_refused(world.operate(finishing(&[])), true, "Broker 13");
    world.start_voter(2, 2);
    world.pass_with_heartbeats(Duration::from_secs(1));
    assert_refused(world.operate(finishing(&[])), true, "Voter 2 is down");
    world.start_voter(2, 2);
    register_kafka_controller(&mut world, 2);
    assert_refused(world.operate(finishing(&[2])), false, "Voter 2 runs Kafka");
    assert!(world.state.image.is_takeover_open());
}

#[test]
fn dead_registrations_hold_nothing_back_once_they_are_named() {
    let mut world = taken_over();
    start_kafka(&mut world, 14);
    world.kill_broker(14);
    register_kafka_controller(&mut world, 7);
    assert_refused(world.operate(finishing(&[7])), false, "--unregister 14");
    assert_refused(world.operate(finishing(&[14])), false, "--unregister 7");
    accepted(world.operate(finishing(&[7, 14])));
    assert!(world.state.image.brokers.find(BrokerId(14)).is_none());
    assert_eq!(raise(&mut world), None);
}

#[test]
fn a_node_that_was_given_back_just_before_the_marker_runs_on_at_the_old_levels() {
    let mut world = taken_over();
    accepted(world.operate(finishing(&[])));
    let (offset, committed_at) = (world.state.next_offset.value() - 1, world.state.now);
    [11, 12].into_iter().for_each(|broker| world.send_heartbeat(broker, false));
    let reasons = |world: &TestController| unconfirmed(&world.state, &[], offset, committed_at).concat();
    assert_eq!(reasons(&world), "Broker 13 has not replayed the newest metadata yet.");
    assert!(start_kafka(&mut world, 13));
    assert!(reasons(&world).contains("Broker 13 runs Kafka") && raise(&mut world).is_some());
    start_ottla(&mut world, 13);
    assert_eq!((reasons(&world), raise(&mut world)), (String::new(), None));
}
