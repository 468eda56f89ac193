//! Tests that the controller writes nothing that an older release of Kafka cannot read while the cluster may go back to
//! it, and that it works with the configs that such a release has left.

use bytes::Bytes;
use metadata::ottla_configs::config_record;
use metadata::{Image, MetadataVersion, Operation, OperationState, Resource, ottla_version, takeover};
use protocol::create_acls_request::{AclCreation, CreateAclsRequest};
use protocol::create_topics_request::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use protocol::feature_level_record::FeatureLevelRecord;
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::register_broker_record::{BrokerFeature, RegisterBrokerRecord};
use protocol::topic_record::TopicRecord;
use protocol::user_scram_credential_record::UserScramCredentialRecord;
use protocol::{ErrorCode, MetadataRecord, Uuid};

use super::random_scenarios;
use super::test_controller::TestController;
use crate::bootstrap::activation_records;
use crate::configs::{self, RequestOrigin};
use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;
use crate::controller_state::tests::state;
use crate::mutation_quota::MutationQuota;
use crate::{BrokerValidator, acls, topics};

const KAFKA: &[&str] = &[];
const TAKING_OVER: &[&str] = &[ottla_version::FEATURE, takeover::FEATURE];
const OTTLA: &[&str] = &[ottla_version::FEATURE];

/// A cluster with the topic `t`, and one broker that has registered these features.
fn cluster(feature_level: i16, features: &[&str], more: Vec<MetadataRecord>) -> ControllerState {
    let mut draft = ImageDraft::of(&Image::default());
    draft.push(FeatureLevelRecord { name: MetadataVersion::FEATURE.into(), feature_level, ..Default::default() });
    let features = features.iter().map(|name| BrokerFeature { name: (*name).into(), ..Default::default() }).collect();
    draft.push(RegisterBrokerRecord { features, fenced: false, ..Default::default() });
    draft.push(TopicRecord { name: "t".into(), topic_id: Uuid([1; 16]), ..Default::default() });
    more.into_iter().for_each(|record| draft.push(record));
    state(draft.image().clone())
}

/// The request that sets a config, or deletes it if it has no value.
fn request(resource: &Resource, name: &str, value: Option<&str>) -> IncrementalAlterConfigsRequest {
    let (name, config_operation, value) = (name.into(), value.is_none().into(), value.map(str::to_owned));
    let resources = vec![AlterConfigsResource {
        resource_type: resource.type_code(),
        resource_name: resource.name(),
        configs: vec![AlterableConfig { name, config_operation, value, ..Default::default() }],
        ..Default::default()
    }];
    IncrementalAlterConfigsRequest { resources, ..Default::default() }
}

/// Returns the controller's error message for that request.
fn alter(state: &ControllerState, resource: &Resource, name: &str, value: Option<&str>) -> Option<String> {
    let decision = configs::alter_incrementally(state, &request(resource, name, value), RequestOrigin::Broker);
    let error = decision.response.responses[0].error_message.clone();
    assert_eq!(decision.draft.records().is_empty(), error.is_some(), "{error:?}");
    error
}

#[test]
fn a_config_is_refused_while_a_release_without_it_may_read_the_metadata() {
    let (topic, group) = (Resource::topic("t"), Resource::Group("g".into()));
    for (resource, name, value, release, last_level_without) in [
        (&group, "consumer.session.timeout.ms", "50000", "4.0", 21),
        (&group, "share.isolation.level", "read_committed", "4.1", 25),
        (&group, "streams.initial.rebalance.delay.ms", "0", "4.2", 27),
        (&group, "share.delivery.count.limit", "3", "4.3", 29),
        (&topic, "max.decompressed.message.bytes", "1000", "4.4", 30),
    ] {
        let set = |level, features, more| alter(&cluster(level, features, more), resource, name, Some(value));
        for features in [KAFKA, TAKING_OVER] {
            let error = set(last_level_without, features, vec![]).expect("it is refused");
            assert!(error.starts_with(&format!("{name} needs Kafka {release} or later")), "{error}");
            assert_eq!(set(last_level_without + 1, features, vec![]), None);
        }
        assert_eq!(set(21, OTTLA, vec![]), None);
        assert_eq!(set(21, TAKING_OVER, vec![OperationState::takeover_finished_record().into()]), None);
    }
}

#[test]
fn a_config_of_ottla_is_not_added_while_kafka_3_9_may_run() {
    for (resource, topic, name, [old, new]) in [
        (Resource::BrokerDefault, None, "ottla.heal.after.ms", ["-1", "1000"]),
        (Resource::topic("t"), Some(record::TopicId([1; 16])), "durability", ["flush", "relaxed"]),
    ] {
        let set = |level, features, more| alter(&cluster(level, features, more), &resource, name, Some(new));
        for features in [KAFKA, TAKING_OVER] {
            let error = set(21, features, vec![]).expect("it is refused");
            assert!(error.starts_with(&format!("{name} would keep kafka-configs.sh")), "{error}");
            assert_eq!(set(22, features, vec![]), None);
        }
        assert_eq!(set(21, OTTLA, vec![]), None);
        assert_eq!(set(21, TAKING_OVER, vec![OperationState::takeover_finished_record().into()]), None);
        let stored = cluster(21, TAKING_OVER, vec![config_record(&resource, topic, name, Some(old)).into()]);
        assert_eq!([Some(new), None].map(|value| alter(&stored, &resource, name, value)), [None, None]);
    }
}

#[test]
fn a_broker_does_not_forward_a_config_of_ottla_to_a_controller_of_kafka_3_9() {
    let refusals = |level, name, value| {
        let state = cluster(level, TAKING_OVER, vec![]);
        let validator =
            BrokerValidator { node_id: record::BrokerId(0), image: &state.image, check_broker: &|_, _, _| Ok(()) };
        validator.refuse_incremental(&mut request(&Resource::BrokerDefault, name, value)).len()
    };
    let own = "ottla.heal.after.ms";
    assert_eq!([refusals(21, own, Some("-1")), refusals(21, own, None), refusals(22, own, Some("-1"))], [1, 0, 0]);
    assert_eq!(refusals(21, "log.retention.ms", Some("-1")), 0);
}

#[test]
fn new_topics_and_acls_are_held_to_the_oldest_release_too() {
    let (name, value) = ("errors.deadletterqueue.group.enable".into(), Some("true".into()));
    let configs = vec![CreatableTopicConfig { name, value, ..Default::default() }];
    let topic =
        CreatableTopic { name: "new".into(), num_partitions: 1, replication_factor: 1, configs, ..Default::default() };
    let new_topic = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let acl = AclCreation {
        resource_type: 5,
        resource_name: "payments".into(),
        resource_pattern_type: 3,
        principal: "User:a".into(),
        host: "*".into(),
        operation: Operation::TwoPhaseCommit as i8,
        permission_type: 3,
        ..Default::default()
    };
    let new_acl = CreateAclsRequest { creations: vec![acl], ..Default::default() };
    let errors = |level| {
        let state = cluster(level, TAKING_OVER, vec![]);
        let of_topic = topics::create(&state, &new_topic, &MutationQuota::default()).response.topics[0].error_code;
        [of_topic, acls::create(&state, &new_acl).response.results[0].error_code]
    };
    assert_eq!(errors(25), [ErrorCode::InvalidConfig.code(), ErrorCode::InvalidRequest.code()]);
    assert_eq!(errors(33), [0, 0]);
}

#[test]
fn configs_that_only_another_release_accepts_stay_and_let_other_keys_change() {
    let (topic, group) = (Resource::topic("t"), Resource::Group("g".into()));
    let left = [
        (&topic, "message.downconversion.enable", "false"),
        (&topic, "message.format.version", "3.0-IV1"),
        (&topic, "segment.bytes", "2000"),
        (&group, "consumer.assignor.offload.enable", "false"),
    ];
    let records = left.map(|(resource, name, value)| config_record(resource, None, name, Some(value)).into());
    let state = cluster(30, TAKING_OVER, records.into());
    assert_eq!(alter(&state, &topic, "retention.ms", Some("1000")), None);
    assert_eq!(alter(&state, &group, "consumer.session.timeout.ms", Some("50000")), None);
    for (resource, name, _) in left {
        assert!(alter(&state, resource, name, Some("1000")).is_some(), "{name} cannot be set");
        assert_eq!(alter(&state, resource, name, None), None, "{name} can be deleted");
    }
    assert_eq!(state.image.topic_config("t", record::BrokerId(0), &Default::default()).segment_bytes, 2000);
}

#[test]
fn a_controller_that_becomes_active_beside_kafka_writes_nothing() {
    let user = UserScramCredentialRecord { name: "alice".into(), mechanism: 1, ..Default::default() };
    for level in 21..=MetadataVersion::NEWEST.level() {
        for features in [KAFKA, TAKING_OVER] {
            let draft = activation_records(&cluster(level, features, vec![user.clone().into()]), false);
            assert_eq!(draft.records(), [], "at metadata.version {level}");
        }
    }
}

/// Asserts that the oldest release of Kafka for the image's `metadata.version` reads these records at that level.
pub fn check_record_versions(image: &Image, values: &[Bytes]) {
    let level = image.metadata_version().level();
    for value in values {
        let record = MetadataRecord::decode(value).expect("it was just written");
        // A record begins with three varints: the version of the frame, the type, and the record's version.
        let since = match (&record, value[2]) {
            (MetadataRecord::UnregisterController(_), _) => 33,
            (MetadataRecord::RegisterBroker(_), 4..) | (MetadataRecord::BrokerRegistrationChange(_), 3..) => 30,
            (MetadataRecord::ClearElr(_), _) => 23,
            (MetadataRecord::Partition(_) | MetadataRecord::PartitionChange(_), 2..) => 23,
            _ => 21,
        };
        assert!(level >= since, "version {} at metadata.version {level}: {record:?}", value[2]);
    }
}

#[test]
fn the_log_and_the_snapshot_have_only_the_records_of_their_metadata_version() {
    for feature_level in 21..=MetadataVersion::NEWEST.level() {
        let level = FeatureLevelRecord { name: MetadataVersion::FEATURE.into(), feature_level, ..Default::default() };
        for seed in 0..10 {
            let world = TestController::formatted(vec![level.clone().into()]);
            let image = random_scenarios::run_in(world, seed, None).state.image;
            check_record_versions(&image, &metadata::batches(image.clone()).flatten().collect::<Vec<_>>());
            assert_eq!(image.metadata_version().level(), feature_level);
        }
    }
}
