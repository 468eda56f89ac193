use std::collections::BTreeMap;

use metadata::ottla_version;
use private_api::admin_messages::Operation;
use private_api::links::{
    Acl, GroupState, LINKS_MAX, Link, LinkSettings, LinkUpdate, LinkedTopic, NamePatterns, PARTITIONS_MAX, Phase,
    SourceCluster, SourcePromotion, StopReason, TopicRepair, TopicShape, TopicState, TopicVersion, Truncation,
    TruncationPurpose,
};
use protocol::ErrorCode;
use protocol::broker_registration_request::Feature;
use protocol::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::delete_topics_request::DeleteTopicsRequest;
use record::{BrokerId, TopicId};

use super::*;
use crate::brokers::{self, OldProcess};
use crate::controller_state::tests::CLUSTER;
use crate::mutation_quota::MutationQuota;
use crate::tests::operated_cluster::{accepted, assert_refused};
use crate::tests::test_controller::{TestController, registration};
use crate::topics;

const LINK: &str = "east";
const SOURCE_EPOCH: i32 = 40;
const SOURCE_CEILING: i64 = 1 << 60;

fn settings(topics: &str) -> LinkSettings {
    let patterns = |pattern: &str| NamePatterns { included: vec![pattern.to_owned()], excluded: Vec::new() };
    LinkSettings { topics: patterns(topics), groups: patterns(".*"), ..LinkSettings::default() }
}

fn source() -> SourceCluster {
    SourceCluster {
        id: "the-source".to_owned(),
        is_atomic: true,
        producer_id_ceiling: SOURCE_CEILING,
        ..SourceCluster::default()
    }
}

fn creation(settings: LinkSettings) -> LinkChange {
    LinkChange::Create { settings, source: source(), accepts_shared_producer_ids: false }
}

fn change_link(world: &mut TestController, name: &str, change: LinkChange) -> Response {
    world.operate(Operation::Link { name: name.to_owned(), change: Box::new(change) })
}

fn run(world: &mut TestController, change: LinkChange) -> Response {
    change_link(world, LINK, change)
}

/// Sends one update as the coordinator, and returns why it has failed, or an empty text.
fn update(world: &mut TestController, update: LinkUpdate) -> String {
    let version = link(world).version;
    accepted(run(world, LinkChange::Update { version, updates: vec![update] }))
}

fn shape(partitions: i32, retention_ms: &str) -> TopicShape {
    let configs = [("retention.ms", retention_ms), ("min.insync.replicas", "3")];
    let configs = configs.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    TopicShape { partitions, configs, source_epoch: SOURCE_EPOCH }
}

fn new_mirror(name: &str, partitions: i32, source_id: Option<TopicId>) -> LinkUpdate {
    LinkUpdate::CreateTopic {
        promotion_epoch: None,
        failover_offsets: Default::default(),
        name: name.to_owned(),
        shape: shape(partitions, "1000"),
        source_id: source_id.map(|id| id.to_string()),
        replication_factor: 3,
        is_limited: true,
        is_new: true,
    }
}

/// A cluster whose link mirrors the topics `a` and `b`, of two partitions each, and holds the group `g`.
fn mirroring() -> TestController {
    let mut world = TestController::with_brokers(3);
    accepted(run(&mut world, creation(settings(".*"))));
    let hold = LinkUpdate::SetGroup { id: "g".to_owned(), state: Some(GroupState::Held) };
    for step in [new_mirror("a", 2, None), new_mirror("b", 2, None), hold] {
        assert_eq!(update(&mut world, step), "");
    }
    world
}

fn link(world: &TestController) -> Link {
    world.state.image.operations.link(LINK).expect("the link exists")
}

fn linked(world: &TestController, topic: &str) -> LinkedTopic {
    world.state.image.linked_topic_by_name(topic).expect("the topic is linked").1
}

fn seen(world: &TestController, topic: &str) -> TopicVersion {
    TopicVersion { name: topic.to_owned(), version: linked(world, topic).version }
}

fn group_state(world: &TestController) -> Option<GroupState> {
    world.state.image.operations.linked_group("g").map(|group| group.state)
}

fn epochs(world: &TestController, topic: &str) -> [i32; 2] {
    [0, 1].map(|index| world.partition_of(topic, index).leader_epoch.0)
}

fn truncation(world: &TestController, topic: &str, index: i32) -> Option<Truncation> {
    world.state.image.operations.link_truncation(world.partition_id(topic, index))
}

fn promote(world: &mut TestController, topics: &[&str], groups: &[&str], is_whole: bool) -> Response {
    let topics = topics.iter().map(|topic| seen(world, topic)).collect();
    let groups = groups.iter().map(|group| (*group).to_owned()).collect();
    run(world, LinkChange::Promote { topics, groups, is_whole })
}

fn fail_over(world: &mut TestController, topic: &str, truncations: &[(i32, Truncation)]) -> String {
    let (topic, truncations) = (seen(world, topic), truncations.iter().copied().collect());
    update(world, LinkUpdate::FailOverTopic { topic, truncations, point_ms: None })
}

fn end_truncation(world: &mut TestController, topic: &str) -> String {
    let topic = seen(world, topic);
    update(world, LinkUpdate::EndTruncation { topic, ends: Default::default(), configs: Default::default() })
}

fn stop(world: &mut TestController, topic: &str) {
    let (topic, reason) = (seen(world, topic), StopReason::new("It differs.".to_owned(), false));
    assert_eq!(update(world, LinkUpdate::Stop { topic, reason, since_ms: 1 }), "");
}

fn repair_of(world: &TestController, topic: &str, index: i32) -> TopicRepair {
    let truncations = BTreeMap::from([(index, Truncation::To(5))]);
    TopicRepair {
        equal_ends: Default::default(),
        topic: seen(world, topic),
        truncations,
        copies_again: false,
        source_id: None,
        source_epoch: SOURCE_EPOCH,
        since_ms: 1,
        is_limited: true,
        skips_start: false,
        promotion: Some(SourcePromotion {
            has_lost_records: false,
            epoch: SOURCE_EPOCH,
            is_unverified: false,
            offsets: BTreeMap::from([(index, 5)]),
        }),
    }
}

fn delete_topic(world: &mut TestController, topic: &str) -> i16 {
    let request = DeleteTopicsRequest { topics: topics::delete_by_name([topic.to_owned()]), ..Default::default() };
    world.execute(topics::delete(&world.state, &request, &MutationQuota::default())).responses[0].error_code
}

fn add_partition(world: &mut TestController, topic: &str) -> i16 {
    let wanted = CreatePartitionsTopic { name: topic.to_owned(), count: 3, assignments: None, ..Default::default() };
    let request = CreatePartitionsRequest { topics: vec![wanted], ..Default::default() };
    world.execute(topics::create_partitions(&world.state, &request, &MutationQuota::default())).results[0].error_code
}

#[test]
fn a_creation_is_repeatable_and_skips_the_producer_ids_of_the_source() {
    let mut world = TestController::with_brokers(3);
    let before = world.state.image.next_producer_id.value();
    accepted(run(&mut world, creation(settings(".*"))));
    assert!(world.state.image.next_producer_id.value() > SOURCE_CEILING);
    assert_eq!(link(&world).local_producer_ids_end, before);

    accepted(run(&mut world, creation(settings(".*"))));
    assert!(world.written.is_empty());
    assert_refused(run(&mut world, creation(settings("other"))), false, "`ottla link alter`");
    world.check_read_back();
}

#[test]
fn clusters_that_draw_the_same_random_distance_do_not_count_through_the_same_producer_ids() {
    let [first, second] = [1 << 40, (1 << 40) + 60_000].map(|wall_ms| {
        let mut world = TestController::with_brokers(3);
        world.state.wall_ms = wall_ms;
        let source = SourceCluster { producer_id_ceiling: 0, ..source() };
        let settings = settings(".*");
        accepted(run(&mut world, LinkChange::Create { settings, source, accepts_shared_producer_ids: false }));
        world.state.image.next_producer_id.value()
    });
    assert!((1_000_000..1 << 32).contains(&(second - first)), "{first} and {second}");
}

#[test]
fn wrong_settings_and_too_many_links_are_refused() {
    let mut world = TestController::with_brokers(3);
    let with_config = |key: &str, value: &str| LinkSettings {
        topic_configs: [(key.to_owned(), value.to_owned())].into(),
        ..settings(".*")
    };
    for (wrong, reason) in [
        (settings("("), "not a regular expression"),
        (with_config("retention.ms", "1"), "takes retention.ms from its source"),
        (with_config("no.such.key", "1"), "no topic config"),
        (with_config("min.insync.replicas", "many"), "not a value of"),
        (LinkSettings { replication_factor: Some(0), ..settings(".*") }, "at least 1"),
    ] {
        assert_refused(run(&mut world, creation(wrong)), false, reason);
    }
    assert_refused(change_link(&mut world, "a.b", creation(settings(".*"))), false, "The name of a link");
    let itself = SourceCluster { id: CLUSTER.to_owned(), ..source() };
    assert_refused(
        run(
            &mut world,
            LinkChange::Create { settings: settings(".*"), source: itself, accepts_shared_producer_ids: false },
        ),
        false,
        "itself",
    );
    assert!(!world.state.image.operations.has_link_state());

    let further = LinkChange::Create { settings: settings(".*"), source: source(), accepts_shared_producer_ids: true };
    for number in 0..LINKS_MAX {
        accepted(change_link(&mut world, &format!("link-{number}"), further.clone()));
    }
    assert_refused(run(&mut world, creation(settings(".*"))), false, "Delete one first");
}

#[test]
fn a_link_and_a_node_of_an_earlier_release_exclude_each_other() {
    let mut world = TestController::with_brokers(3);
    let earlier = ottla_version::LINKS - 1;
    world.start_broker_of(14, earlier);
    assert_refused(run(&mut world, creation(settings(".*"))), false, "14");
    world.start_broker(14);
    accepted(run(&mut world, creation(settings(".*"))));

    let mut request = registration(BrokerId(15), 1, -1);
    let name = ottla_version::FEATURE.to_owned();
    request.features.push(Feature { name, max_supported_version: earlier, ..Default::default() });
    let response = world.execute(brokers::register(&world.state, &request, OldProcess::Dead));
    assert_eq!(response.error_code, ErrorCode::UnsupportedVersion.code());

    accepted(run(&mut world, LinkChange::Delete { deletes_mirrors: false }));
    world.start_broker_of(15, earlier);
}

#[test]
fn a_mirror_keeps_the_id_of_its_source_unless_that_was_used_here() {
    let mut world = mirroring();
    let id = TopicId([0x41; 16]);
    assert_eq!(update(&mut world, new_mirror("c", 1, Some(id))), "");
    assert_eq!(world.partition_id("c", 0).0, id);
    assert_eq!(update(&mut world, new_mirror("d", 1, Some(id))), "");
    assert_ne!(world.partition_id("d", 0).0, id);

    accepted(run(&mut world, LinkChange::Alter { settings: settings("[ab]"), deletes_mirrors: true }));
    assert_eq!(update(&mut world, new_mirror("c", 1, Some(id))), "");
    assert_ne!(world.partition_id("c", 0).0, id);
    world.check_read_back();
}

#[test]
fn each_update_fails_alone_and_all_fail_after_a_change_of_the_link() {
    let mut world = mirroring();
    assert_eq!(world.create_assigned("local", &[&[11]], 1), 0);
    let version = link(&world).version;
    let updates =
        vec![new_mirror("local", 1, None), new_mirror("wide", PARTITIONS_MAX as i32, None), new_mirror("c", 1, None)];
    let outcomes = accepted(run(&mut world, LinkChange::Update { version, updates }));
    let [existing, wide, ""] = outcomes.split('\n').collect::<Vec<_>>()[..] else { panic!("{outcomes}") };
    assert!(existing.contains("exists") && wide.contains("Exclude some topics"), "{outcomes}");
    assert!(world.state.image.linked_topic_by_name("local").is_none());
    assert_eq!(linked(&world, "c").state, TopicState::Mirror);

    accepted(run(&mut world, LinkChange::Pause));
    let updates = vec![new_mirror("d", 1, None)];
    assert_refused(run(&mut world, LinkChange::Update { version, updates }), false, "has changed");
}

#[test]
fn only_the_link_changes_a_mirror_until_its_promotion() {
    let mut world = mirroring();
    let violation = ErrorCode::PolicyViolation.code();
    assert_eq!([add_partition(&mut world, "a"), delete_topic(&mut world, "a")], [violation; 2]);
    assert!(check_config(&world.state.image, "a", "retention.ms").is_err());
    assert!(check_config(&world.state.image, "a", "min.insync.replicas").is_ok());

    let topic = seen(&world, "b");
    assert_eq!(update(&mut world, LinkUpdate::ReshapeTopic { topic: topic.clone(), shape: shape(4, "2000") }), "");
    assert_eq!(world.state.image.topics.by_name("b").unwrap().partitions.len(), 4);
    assert_eq!(seen(&world, "b"), topic);

    accepted(promote(&mut world, &["a"], &[], false));
    let id = world.partition_id("a", 0).0;
    assert!(check_config(&world.state.image, "a", "retention.ms").is_ok());
    assert_eq!([add_partition(&mut world, "a"), delete_topic(&mut world, "a")], [0; 2]);
    assert_eq!(world.state.image.operations.linked_topic(id), None);
    world.check_read_back();
}

#[test]
fn a_promotion_raises_the_epochs_far_above_those_of_the_source() {
    let mut world = mirroring();
    assert_refused(promote(&mut world, &["a"], &["g"], true), false, "has just begun to mirror b");
    assert_refused(promote(&mut world, &["a", "b"], &[], true), false, "has just begun to mirror g");
    assert_eq!(epochs(&world, "a"), [0; 2]);

    accepted(promote(&mut world, &["a"], &[], false));
    assert_eq!((link(&world).phase, group_state(&world)), (Phase::Mirroring, Some(GroupState::Held)));
    accepted(promote(&mut world, &["a", "b"], &["g"], true));
    assert_eq!((link(&world).phase, group_state(&world)), (Phase::Promoted, Some(GroupState::Promoted)));
    let epoch = SOURCE_EPOCH + 65_536;
    assert_eq!([epochs(&world, "a"), epochs(&world, "b")], [[epoch; 2]; 2]);

    // Leaders need the promotion's epoch for as long as the topic has mirrored records.
    accepted(run(&mut world, LinkChange::Delete { deletes_mirrors: false }));
    let promotion = linked(&world, "a").promotion.unwrap();
    assert_eq!((promotion.epoch, promotion.is_failover, group_state(&world)), (epoch, false, None));
    world.check_read_back();
}

#[test]
fn a_promotion_that_was_planned_before_a_mirror_stopped_is_refused() {
    let mut world = mirroring();
    let topics = vec![seen(&world, "a")];
    stop(&mut world, "a");
    let planned = LinkChange::Promote { topics, groups: Vec::new(), is_whole: false };
    assert_refused(run(&mut world, planned), false, "is now in the state stopped");
}

#[test]
fn a_failover_truncates_and_then_opens_topics_and_last_the_groups() {
    let mut world = mirroring();
    assert!(fail_over(&mut world, "a", &[]).contains("does not wait for a failover"));
    accepted(run(&mut world, LinkChange::FailOver { keeps_latest: false }));
    assert!(update(&mut world, new_mirror("c", 1, None)).contains("a failover has not ended"));

    let at_commit = Truncation::AtCommitFrom(7);
    assert!(fail_over(&mut world, "a", &[(2, at_commit)]).contains("has no partition 2"));
    assert_eq!(fail_over(&mut world, "a", &[(1, at_commit)]), "");
    assert_eq!(fail_over(&mut world, "b", &[]), "");
    assert_eq!([0, 1].map(|index| truncation(&world, "a", index)), [None, Some(at_commit)]);
    assert_eq!((epochs(&world, "a"), world.partition_of("a", 1).lossy_epoch.0), ([0, 1], 1));
    assert!(update(&mut world, LinkUpdate::EndPhase).contains("The topic a is not ready"));
    assert_eq!(group_state(&world), Some(GroupState::Held));

    assert_eq!(end_truncation(&mut world, "a"), "");
    assert_eq!(truncation(&world, "a", 1), None);
    assert!(linked(&world, "a").promotion.unwrap().is_failover);
    assert_eq!(update(&mut world, LinkUpdate::EndPhase), "");
    assert_eq!((link(&world).phase, group_state(&world)), (Phase::Promoted, Some(GroupState::Promoted)));
    world.check_read_back();
}

#[test]
fn a_failover_to_the_latest_records_overtakes_one_that_waits_for_a_truncation() {
    let mut world = mirroring();
    accepted(run(&mut world, LinkChange::FailOver { keeps_latest: false }));
    assert_eq!(fail_over(&mut world, "a", &[(0, Truncation::AtCommitFrom(7))]), "");

    accepted(run(&mut world, LinkChange::FailOver { keeps_latest: true }));
    assert_eq!(["a", "b"].map(|topic| linked(&world, topic).state), [TopicState::Promoted, TopicState::Promoted]);
    assert_eq!(truncation(&world, "a", 0), None);
}

#[test]
fn a_drill_opens_everything_and_its_end_makes_mirrors_again() {
    let mut world = mirroring();
    accepted(run(&mut world, LinkChange::StartDrill));
    assert_eq!([fail_over(&mut world, "a", &[]), fail_over(&mut world, "b", &[])], ["", ""]);
    assert_eq!(update(&mut world, LinkUpdate::EndPhase), "");
    assert_eq!((linked(&world, "a").state, group_state(&world)), (TopicState::Drill, Some(GroupState::Drill)));
    assert_refused(promote(&mut world, &["a"], &[], false), false, "`ottla link drill stop east`");

    let in_drill = epochs(&world, "a");
    accepted(run(&mut world, LinkChange::StopDrill));
    assert_eq!(linked(&world, "a").state, TopicState::Truncating(TruncationPurpose::DrillStop));
    assert_eq!((epochs(&world, "a"), group_state(&world)), (in_drill.map(|epoch| epoch + 1), Some(GroupState::Held)));

    assert_eq!([end_truncation(&mut world, "a"), end_truncation(&mut world, "b")], ["", ""]);
    assert_eq!(update(&mut world, LinkUpdate::EndPhase), "");
    let after = linked(&world, "a");
    assert_eq!((link(&world).phase, after.state, after.promotion), (Phase::Mirroring, TopicState::Mirror, None));
    world.check_read_back();
}

#[test]
fn only_a_stopped_mirror_is_repaired_and_it_then_copies_outside_of_earlier_points() {
    let mut world = mirroring();
    let early = repair_of(&world, "a", 0);
    assert_refused(run(&mut world, LinkChange::Repair(vec![early])), false, "nothing to repair");
    stop(&mut world, "a");
    assert_refused(run(&mut world, LinkChange::StartDrill), false, "a drill needs mirrors");

    let (copy_id, repair) = (linked(&world, "a").copy_id, repair_of(&world, "a", 0));
    accepted(run(&mut world, LinkChange::Repair(vec![repair])));
    assert_eq!(truncation(&world, "a", 0), Some(Truncation::To(5)));
    assert_eq!(end_truncation(&mut world, "a"), "");
    assert_eq!(linked(&world, "a").state, TopicState::Copying);
    assert!(linked(&world, "a").copy_id > copy_id);
}

#[test]
fn mirrors_are_deleted_only_with_consent_and_promoted_topics_never() {
    let mut world = mirroring();
    accepted(promote(&mut world, &["a"], &[], false));
    let narrower = LinkChange::Alter { settings: settings("c"), deletes_mirrors: false };
    assert_refused(run(&mut world, narrower), false, "not promoted: b.");
    assert_refused(run(&mut world, LinkChange::Delete { deletes_mirrors: false }), false, "not promoted: b.");

    assert!(accepted(run(&mut world, LinkChange::Delete { deletes_mirrors: true })).contains("their records: b."));
    assert_eq!(["a", "b"].map(|topic| world.state.image.topics.by_name(topic).is_some()), [true, false]);
    assert!(!world.state.image.operations.has_links());
    world.check_read_back();
}

/// A former source, whose topics `a` and `b` are demoted, and whose topic `local` is not.
fn demoted() -> TestController {
    let mut world = TestController::with_brokers(3);
    for topic in ["a", "b", "local"] {
        assert_eq!(world.create_assigned(topic, &[&[11, 12, 13]], 2), 0);
    }
    accepted(run(&mut world, LinkChange::Demote { settings: Some(settings("[ab]")), rebootstraps: true }));
    world
}

#[test]
fn an_undone_demotion_leaves_no_state() {
    let mut world = demoted();
    assert_eq!(linked(&world, "a").state, TopicState::Demoted);
    assert!(world.state.image.linked_topic_by_name("local").is_none());
    assert!(world.state.image.operations.rebootstrap_until_ms().is_some());
    assert_refused(run(&mut world, LinkChange::Delete { deletes_mirrors: true }), false, "this cluster is demoted");

    accepted(run(&mut world, LinkChange::UndoDemotion));
    assert!(!world.state.image.operations.has_link_state());
}

#[test]
fn a_reversal_mirrors_what_the_other_cluster_has_promoted_and_stops_the_rest() {
    let mut world = demoted();
    let topics = vec![repair_of(&world, "a", 0)];
    let reversal = LinkChange::Reverse { source: source(), topics, groups: vec!["g".to_owned()] };
    accepted(run(&mut world, reversal.clone()));
    assert_eq!((link(&world).phase, group_state(&world)), (Phase::Mirroring, Some(GroupState::Held)));
    assert_eq!((truncation(&world, "a", 0), linked(&world, "b").state.name()), (Some(Truncation::To(5)), "stopped"));
    assert!(world.state.image.next_producer_id.value() > SOURCE_CEILING);

    accepted(run(&mut world, reversal));
    assert!(world.written.is_empty());
    world.check_read_back();
}

#[test]
fn a_failover_right_after_a_reversal_passes_the_other_cluster_s_epochs_and_keeps_its_clients() {
    let mut world = demoted();
    let topics = vec![repair_of(&world, "a", 0)];
    accepted(run(&mut world, LinkChange::Reverse { source: source(), topics, groups: Vec::new() }));
    assert!(world.state.image.operations.rebootstrap_until_ms().is_some());

    accepted(run(&mut world, LinkChange::FailOver { keeps_latest: true }));
    assert_eq!(world.state.image.operations.rebootstrap_until_ms(), None);
    assert!(linked(&world, "a").promotion.unwrap().epoch > SOURCE_EPOCH + 60_000);
}

#[test]
fn a_standby_copies_acls_also_after_the_promotion_of_a_topic_but_never_those_of_the_cluster() {
    const TOPIC: i8 = 2;
    const CLUSTER_RESOURCE: i8 = 4;
    let read_of = |resource_type, name: &str| Acl {
        resource_type,
        resource_name: name.to_owned(),
        pattern_type: 3,
        principal: "User:reader".to_owned(),
        host: "*".to_owned(),
        operation: 3,
        permission_type: 3,
    };
    let mut world = mirroring();
    assert!(update(&mut world, LinkUpdate::CreateAcl(read_of(TOPIC, "a"))).contains("copies no ACLs"));

    let with_acls = LinkSettings { copies_acls: true, ..settings(".*") };
    accepted(run(&mut world, LinkChange::Alter { settings: with_acls.clone(), deletes_mirrors: false }));
    assert_refused(change_link(&mut world, "west", creation(with_acls)), false, "copies ACLs already");
    for step in [LinkUpdate::CreateAcl, LinkUpdate::DeleteAcl] {
        assert_eq!((update(&mut world, step(read_of(TOPIC, "a"))), world.written.len()), (String::new(), 1));
        assert!(update(&mut world, step(read_of(CLUSTER_RESOURCE, "kafka-cluster"))).contains("are local"));
    }

    accepted(promote(&mut world, &["a"], &[], false));
    assert_eq!(update(&mut world, LinkUpdate::CreateAcl(read_of(TOPIC, "a"))), "", "its source runs Ottla");
}
