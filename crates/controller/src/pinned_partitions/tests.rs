use private_api::admin_messages::Operation;
use protocol::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::create_topics_request::CreatableTopic;
use protocol::delete_topics_request::DeleteTopicsRequest;
use protocol::private_fields::IS_PLANNED;
use protocol::remove_topic_record::RemoveTopicRecord;
use protocol::{ErrorCode, MetadataRecord, TaggedField, Uuid};

use super::*;
use crate::bootstrap::activation_records;
use crate::controller_result::{Decision, batch_lengths};
use crate::mutation_quota::MutationQuota;
use crate::tests::operated_cluster::{accepted, assert_refused, reassignment};
use crate::tests::test_controller::TestController;
use crate::{partitions, topics};

/// Builds a cluster whose topic `t` has three partitions that the controller has placed on broker 11.
fn cluster() -> TestController {
    let mut world = TestController::with_brokers(1);
    world.create_topic(CreatableTopic {
        name: "t".into(),
        num_partitions: 3,
        replication_factor: 1,
        ..Default::default()
    });
    world.start_broker(12);
    world
}

fn grow(world: &mut TestController, count: i32, broker: Option<i32>) {
    let assignments =
        broker.map(|id| vec![CreatePartitionsAssignment { broker_ids: vec![id], ..Default::default() }; 2]);
    let topics = vec![CreatePartitionsTopic { name: "t".into(), count, assignments, ..Default::default() }];
    let request = CreatePartitionsRequest { topics, ..Default::default() };
    let response = world.execute(topics::create_partitions(&world.state, &request, &MutationQuota::default()));
    assert_eq!(response.results[0].error_code, 0);
}

fn entries(world: &TestController) -> Vec<&str> {
    world.state.image.operations.with_prefix("pin").map(|(key, _)| key).collect()
}

#[test]
fn only_explicit_assignments_are_pinned() {
    let mut world = cluster();
    world.create_assigned("manual", &[&[11], &[12]], 1);
    assert_eq!((world.pins_of("manual"), world.pins_of("t")), ("0-1".into(), "".into()));
    grow(&mut world, 5, Some(12));
    grow(&mut world, 7, None);
    world.reassign_one("t", 0, Some(&[12]));
    let mut planned = reassignment("t", 1, Some(&[11, 12]));
    planned.unknown_tagged_fields.push(TaggedField { tag: IS_PLANNED, value: Default::default() });
    world.execute(partitions::reassign(&world.state, &planned));
    world.execute(partitions::reassign(&world.state, &reassignment("t", 2, Some(&[99]))));
    assert!(world.partition_of("t", 1).is_reassigning());
    assert_eq!(world.pins_of("t"), "0,3-4");
    world.check_read_back();
}

#[test]
fn a_cancelled_reassignment_takes_back_only_its_own_pin() {
    let mut world = cluster();
    (0..2).for_each(|index| world.reassign_one("t", index, Some(&[12])));
    world.reassign_one("t", 0, None);
    assert_eq!(world.pins_of("t"), "1");
    world.set_isr("t", 1, &[11, 12]);
    world.reassign_one("t", 1, Some(&[11]));
    world.reassign_one("t", 1, None);
    assert_eq!(world.pins_of("t"), "1", "the first reassignment has completed");
}

#[test]
fn pins_are_deleted_with_their_topic() {
    let mut world = cluster();
    world.reassign_one("t", 0, Some(&[12]));
    let request = DeleteTopicsRequest { topics: topics::delete_by_name(["t".to_owned()]), ..Default::default() };
    world.execute(topics::delete(&world.state, &request, &MutationQuota::default()));
    assert!(entries(&world).is_empty());

    // A controller of Kafka leaves the entry, and the next one of this release deletes it.
    world.create_assigned("t", &[&[11]], 1);
    let mut draft = ImageDraft::of(&world.state.image);
    draft.push(RemoveTopicRecord { topic_id: Uuid(world.partition_id("t", 0).0.0), ..Default::default() });
    world.execute(Decision { draft, response: (), note: None });
    assert_eq!(entries(&world).len(), 1);
    world.execute(Decision { draft: activation_records(&world.state, false), response: (), note: None });
    assert!(entries(&world).is_empty());
}

#[test]
fn the_largest_request_that_kafka_takes_fits_one_batch_with_its_pins() {
    let mut world = cluster();
    // The topic and its one config take a record each.
    assert_eq!(world.create_assigned("large", &vec![&[11][..]; RECORDS_MAX - 1], 1), ErrorCode::PolicyViolation.code());
    assert_eq!(world.create_assigned("large", &vec![&[11][..]; RECORDS_MAX - 2], 1), 0);
    assert_eq!(world.pins_of("large"), "0-9997");
    let mut records: Vec<_> = world.written.iter().map(|value| MetadataRecord::decode(value).unwrap()).collect();
    assert_eq!(batch_lengths(&records), [RECORDS_MAX + 1]);
    records.push(records[0].clone());
    assert_eq!(batch_lengths(&records), [RECORDS_MAX + 1, 1]);
}

#[test]
fn an_operator_unpins_partitions_or_a_topic() {
    let mut world = cluster();
    world.create_assigned("manual", &[&[11][..]; 4], 1);
    let unpin =
        |topic: &str, partitions: &[i32]| Operation::Unpin { topic: topic.into(), partitions: partitions.to_vec() };
    assert_refused(world.operate(unpin("other", &[])), false, "no topic other");
    assert_refused(world.operate(unpin("manual", &[1, 4])), false, "no partition 4");
    accepted(world.preview_of(unpin("manual", &[0])));
    accepted(world.operate(unpin("manual", &[1])));
    assert_eq!(world.pins_of("manual"), "0,2-3");
    accepted(world.operate(unpin("manual", &[])));
    assert!(entries(&world).is_empty());
}
