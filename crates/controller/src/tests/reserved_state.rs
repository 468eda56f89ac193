//! Tests that only a new cluster is marked as created, and that config requests leave Ottla's own state alone.

use std::sync::Arc;

use metadata::{Image, MetadataVersion, OperationState, Resource};
use protocol::ErrorCode;
use protocol::alter_configs_request::{AlterConfigsRequest, AlterConfigsResource, AlterableConfig};
use protocol::feature_level_record::FeatureLevelRecord;

use super::test_controller::TestController;
use crate::bootstrap::activation_records;
use crate::configs::{self, RequestOrigin};
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::tests::state;

/// Replaces the cluster-wide broker configs with the old AlterConfigs, and returns the error code.
fn replace_defaults(world: &mut TestController, configs: &[(&str, &str)]) -> i16 {
    let configs = [("min.insync.replicas", "1")].iter().chain(configs).map(|(name, value)| AlterableConfig {
        name: (*name).to_owned(),
        value: Some((*value).to_owned()),
        ..Default::default()
    });
    let resource =
        AlterConfigsResource { resource_type: Resource::BROKER_TYPE, configs: configs.collect(), ..Default::default() };
    let request = AlterConfigsRequest { resources: vec![resource], ..Default::default() };
    world.execute(configs::alter_legacy(&world.state, &request, RequestOrigin::Client)).responses[0].error_code
}

#[test]
fn a_cluster_that_the_format_tool_of_kafka_has_prepared_is_marked_as_created() {
    let mut state = state(Image::default());
    let level = FeatureLevelRecord { name: MetadataVersion::FEATURE.into(), feature_level: 7, ..Default::default() };
    Arc::get_mut(&mut state.options).expect("nothing shares them").bootstrap_records = vec![level.into()];
    assert!(activation_records(&state, false).image().operations.is_created_with_balancing());
}

#[test]
fn a_cluster_that_already_has_feature_levels_is_not_marked_as_created() {
    let mut world = TestController::new();
    assert!(world.state.image.operations.is_created_with_balancing());
    let mut draft = ImageDraft::of(&world.state.image);
    draft.push(OperationState::record("created", None));
    world.execute(Decision { draft, response: (), note: None });
    world.execute(Decision { draft: activation_records(&world.state, false), response: (), note: None });
    assert!(!world.state.image.operations.is_created_with_balancing());
}

#[test]
fn the_old_alter_configs_keeps_the_keys_of_ottla_that_it_does_not_name() {
    let mut world = TestController::new();
    assert_eq!(replace_defaults(&mut world, &[("ottla.heal.after.ms", "-1"), ("log.retention.ms", "5")]), 0);
    assert_eq!(replace_defaults(&mut world, &[]), 0);
    let value = |name| world.state.image.configs.value(&Resource::BrokerDefault, name);
    assert_eq!((value("ottla.heal.after.ms"), value("log.retention.ms")), (Some("-1"), None));
    assert!(world.state.image.operations.is_created_with_balancing());
}

#[test]
fn no_client_writes_the_operation_state() {
    let mut world = TestController::new();
    assert_eq!(replace_defaults(&mut world, &[("ottla.state.drain.1", "remove")]), ErrorCode::InvalidConfig.code());
    assert!(world.written.is_empty());
}
