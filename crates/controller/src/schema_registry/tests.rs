use metadata::schema_registry::{RECOVERY_ID_GAP, records_after_recovery};
use metadata::{ottla_version, takeover};
use private_api::admin_messages::Operation;
use protocol::alter_configs_request::{self, AlterConfigsRequest};
use protocol::broker_registration_request::Feature;
use protocol::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::delete_topics_request::DeleteTopicsRequest;
use protocol::{ErrorCode, MetadataRecord};
use record::BrokerId;

use super::*;
use crate::brokers::{self, OldProcess};
use crate::mutation_quota::MutationQuota;
use crate::tests::operated_cluster::{accepted, assert_refused};
use crate::tests::test_controller::{TestController, registration};
use crate::topics;

const REMEDY: &str = "`ottla schema release`";

/// A cluster with the compacted topic `s` on three brokers.
fn cluster() -> TestController {
    let mut world = TestController::with_brokers(3);
    create(&mut world, "s", &[&[11, 12, 13]]);
    world
}

fn claimed() -> TestController {
    let mut world = cluster();
    accepted(claim(&mut world, "s"));
    world
}

fn create(world: &mut TestController, topic: &str, replicas: &[&[i32]]) {
    assert_eq!(world.create_assigned(topic, replicas, 2), 0);
    assert_eq!(alter(world, topic, CLEANUP_POLICY, Some("compact")), None);
}

/// Sets or deletes a config, and returns the message of a refusal.
fn alter(world: &mut TestController, topic: &str, name: &str, value: Option<&str>) -> Option<String> {
    let (config_operation, value) = (value.is_none().into(), value.map(str::to_owned));
    let configs = vec![AlterableConfig { name: name.to_owned(), config_operation, value, ..Default::default() }];
    match with_configs(&world.state, topic, configs) {
        Ok(draft) => world.execute(Decision { draft, response: None, note: None }),
        Err(refusal) => Some(format!("{refusal:?}")),
    }
}

fn delete(world: &mut TestController, topic: &str) -> Option<String> {
    let request = DeleteTopicsRequest { topics: topics::delete_by_name([topic.to_owned()]), ..Default::default() };
    world.execute(topics::delete(&world.state, &request, &MutationQuota::default())).responses.remove(0).error_message
}

fn run(world: &mut TestController, operation: RegistryOperation) -> Response {
    world.operate(Operation::Registry(operation))
}

fn claim(world: &mut TestController, topic: &str) -> Response {
    run(world, RegistryOperation::Claim { topic: topic.to_owned(), marks: SchemaIdMarks::new() })
}

fn id_of(world: &TestController, topic: &str) -> String {
    world.partition_id(topic, 0).0.to_string()
}

fn claim_empty(world: &mut TestController, leader_epoch: i32) -> Response {
    let topic_id = id_of(world, "s");
    run(world, RegistryOperation::ClaimEmpty { topic_id, leader_epoch })
}

fn reserve(world: &mut TestController, topic: &str, context: &str, id: i32) -> Response {
    let topic_id = id_of(world, topic);
    run(world, RegistryOperation::Reserve { topic_id, context: context.to_owned(), id })
}

fn raise(world: &mut TestController, marks: SchemaIdMarks) -> Response {
    let topic_id = id_of(world, "s");
    run(world, RegistryOperation::RaiseMarks { topic_id, marks })
}

fn highest(world: &TestController) -> [i32; 2] {
    [".", ".other"].map(|context| world.state.image.operations.highest_schema_id(context))
}

#[test]
fn an_id_is_granted_once_and_only_to_the_owner() {
    let mut world = cluster();
    assert_refused(reserve(&mut world, "s", ".", 1), false, "`ottla schema claim`");
    accepted(claim(&mut world, "s"));
    accepted(reserve(&mut world, "s", ".", 5));
    for id in [-1, 4, 5] {
        assert_eq!(reserve(&mut world, "s", ".", id), Response::SchemaIdTaken { highest: 5 });
    }
    accepted(reserve(&mut world, "s", ".other", 1));
    create(&mut world, "t", &[&[11, 12, 13]]);
    assert_refused(reserve(&mut world, "t", ".", 6), false, "does not own the topic 't'");
    assert_eq!(highest(&world), [5, 1]);
    world.check_read_back();
}

#[test]
fn marks_only_rise_and_outlive_the_topic() {
    let mut world = claimed();
    accepted(raise(&mut world, [(".".to_owned(), 9)].into()));
    accepted(raise(&mut world, [(".".to_owned(), 3), (".other".to_owned(), 4)].into()));
    assert!(accepted(run(&mut world, RegistryOperation::Release)).contains("Another registry"));
    assert_refused(reserve(&mut world, "s", ".", 10), false, "does not own");
    assert_eq!(delete(&mut world, "s"), None);
    create(&mut world, "s", &[&[11, 12, 13]]);
    let marks = [(".".to_owned(), 2), (".other".to_owned(), 7)].into();
    accepted(run(&mut world, RegistryOperation::Claim { topic: "s".to_owned(), marks }));
    assert_eq!(highest(&world), [9, 7]);
}

#[test]
fn contexts_are_bounded_and_the_floor_makes_room() {
    let mut world = claimed();
    assert_refused(reserve(&mut world, "s", &"c".repeat(CONTEXT_BYTES_MAX + 1), 1), false, "not 256");
    accepted(raise(&mut world, (0..CONTEXTS_MAX).map(|index| (format!(".c{index}"), 1)).collect()));
    assert_refused(reserve(&mut world, "s", ".", 1), false, "at most 1000 contexts");
    accepted(reserve(&mut world, "s", ".c0", 50));
    for id in [10, 3] {
        accepted(run(&mut world, RegistryOperation::RaiseFloor { id }));
    }
    assert_refused(run(&mut world, RegistryOperation::RaiseFloor { id: i32::MAX }), false, "must be from 1 to");
    assert_eq!(reserve(&mut world, "s", ".c0", 11), Response::SchemaIdTaken { highest: 50 });
    assert_eq!(reserve(&mut world, "s", ".", 10), Response::SchemaIdTaken { highest: 10 });
    accepted(reserve(&mut world, "s", ".", 11));
}

#[test]
fn a_quorum_recovery_skips_ids_in_known_and_unknown_contexts() {
    let mut world = claimed();
    accepted(reserve(&mut world, "s", ".", 7));
    let mut draft = ImageDraft::of(&world.state.image);
    records_after_recovery(&world.state.image).into_iter().for_each(|record| draft.push(MetadataRecord::from(record)));
    world.execute(Decision { draft, response: (), note: None });
    assert_eq!(highest(&world), [7 + RECOVERY_ID_GAP, RECOVERY_ID_GAP]);
}

#[test]
fn only_one_topic_with_one_compacted_partition_is_claimed() {
    let mut world = cluster();
    assert_refused(claim(&mut world, "none"), false, "does not exist");
    create(&mut world, "wide", &[&[11, 12], &[12, 13]]);
    assert_refused(claim(&mut world, "wide"), false, "has 2 partitions");
    for policy in [None, Some("compact,delete")] {
        assert_eq!(alter(&mut world, "s", CLEANUP_POLICY, policy), None);
        assert_refused(claim(&mut world, "s"), false, "Set its config cleanup.policy to compact");
    }
    create(&mut world, "t", &[&[11, 12, 13]]);
    accepted(claim(&mut world, "t"));
    accepted(claim(&mut world, "t"));
    assert!(world.written.is_empty());
    assert_refused(claim(&mut world, "s"), false, "already owns the topic 't'");
}

#[test]
fn a_broker_claims_neither_as_a_deposed_leader_nor_after_a_release() {
    let mut world = cluster();
    assert_refused(claim_empty(&mut world, 7), true, "has changed");
    accepted(claim_empty(&mut world, 0));
    accepted(run(&mut world, RegistryOperation::Release));
    assert_refused(claim_empty(&mut world, 0), false, "`ottla schema claim`");
    accepted(claim(&mut world, "s"));
    assert_eq!(world.state.image.operations.registry_released(), None);
}

#[test]
fn a_claim_names_the_nodes_to_upgrade() {
    let mut world = cluster();
    world.start_broker_of(14, 2);
    world.start_voter(2, 2);
    assert_refused(claim(&mut world, "s"), false, "Nodes 2, 14 run");
    world.start_broker(14);
    world.start_voter(2, *ottla_version::LEVELS.end());
    accepted(claim(&mut world, "s"));
}

#[test]
fn a_claim_waits_for_a_voter_that_has_not_registered_yet() {
    let mut world = cluster();
    world.state.quorum.voters.extend([BrokerId(7)]);
    assert_refused(claim(&mut world, "s"), true, "Controller 7 has not registered");
    world.start_voter(7, *ottla_version::LEVELS.end());
    accepted(claim(&mut world, "s"));
}

#[test]
fn nothing_is_granted_while_a_takeover_is_open() {
    let mut world = claimed();
    let mut request = registration(BrokerId(14), 1, -1);
    request.features.push(Feature { name: takeover::FEATURE.into(), max_supported_version: 1, ..Default::default() });
    assert_eq!(world.execute(brokers::register(&world.state, &request, OldProcess::Dead)).error_code, 0);
    assert_refused(reserve(&mut world, "s", ".", 1), false, "takeover");
    assert_refused(claim(&mut world, "s"), false, "takeover");
    assert!(records_after_recovery(&world.state.image).is_empty());
}

#[test]
fn the_configs_of_the_owned_topic_cannot_be_weakened() {
    let mut world = cluster();
    assert_eq!(alter(&mut world, "s", "min.insync.replicas", None), None);
    accepted(claim(&mut world, "s"));
    create(&mut world, "t", &[&[11, 12, 13]]);
    for (key, pinned, weak) in [
        ("cleanup.policy", "compact", "compact,delete"),
        ("delete.retention.ms", "86400000", "1000"),
        ("durability", "flush", "relaxed"),
        ("min.insync.replicas", "2", "1"),
        ("unclean.leader.election.enable", "false", "true"),
    ] {
        for value in [Some(weak), None] {
            assert!(alter(&mut world, "s", key, value).is_some_and(|text| text.contains(REMEDY)), "{key} {value:?}");
            assert_eq!(alter(&mut world, "t", key, value), None);
        }
        assert_eq!(world.state.image.configs.value(&Resource::topic("s"), key), Some(pinned));
    }
    assert_eq!(alter(&mut world, "s", "min.insync.replicas", Some("3")), None);
    assert_eq!(alter(&mut world, "s", "segment.ms", Some("60000")), None);
    let (resource_type, resource_name) = (Resource::TOPIC_TYPE, "s".to_owned());
    let emptied = alter_configs_request::AlterConfigsResource { resource_type, resource_name, ..Default::default() };
    let request = AlterConfigsRequest { resources: vec![emptied], ..Default::default() };
    let response = configs::alter_legacy(&world.state, &request, RequestOrigin::Broker).response;
    assert_eq!(response.responses[0].error_code, ErrorCode::PolicyViolation.code());
}

#[test]
fn the_owned_topic_neither_grows_nor_is_deleted_until_its_release() {
    let mut world = claimed();
    let grow = |world: &mut TestController| {
        let topics =
            vec![CreatePartitionsTopic { name: "s".to_owned(), count: 2, assignments: None, ..Default::default() }];
        let request = CreatePartitionsRequest { topics, ..Default::default() };
        let decision = topics::create_partitions(&world.state, &request, &MutationQuota::default());
        world.execute(decision).results.remove(0).error_message
    };
    assert!(grow(&mut world).is_some_and(|text| text.contains(REMEDY)));
    assert!(delete(&mut world, "s").is_some_and(|text| text.contains(REMEDY)));
    accepted(run(&mut world, RegistryOperation::Release));
    assert_eq!((grow(&mut world), delete(&mut world, "s")), (None, None));
}
