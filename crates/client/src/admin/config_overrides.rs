//! Reads the dynamic configs that are set on many resources at once, without defaults and inherited values.
use std::collections::BTreeMap;

use env::collections::Collect;
use protocol::ErrorCode;
use protocol::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use protocol::list_config_resources_request::ListConfigResourcesRequest;

use super::configs::{Resource, ResourceKind};
use crate::{CallError, Error, Session};

/// The most resources in one request. The response has all keys of each, some 2 kB for a topic.
const RESOURCES_PER_REQUEST: usize = 500;

/// The configs that are set on a resource itself. A broker does not reveal the value of a sensitive one.
pub type Overrides = BTreeMap<String, Option<String>>;

/// Returns the overrides of each resource. A topic that does not exist, or no longer does, is left out.
pub async fn describe(session: &Session, resources: &[Resource]) -> Result<BTreeMap<Resource, Overrides>, Error> {
    // Only a broker itself describes its configs.
    let share_request = |one: &Resource, next: &Resource| one.kind == next.kind && one.kind != ResourceKind::Broker;
    let mut overrides = BTreeMap::new();
    for batch in resources.chunk_by(share_request).flat_map(|batch| batch.chunks(RESOURCES_PER_REQUEST)) {
        let asked = |resource: &Resource| DescribeConfigsResource {
            resource_type: resource.kind as i8,
            resource_name: resource.name.clone(),
            configuration_keys: None,
            ..Default::default()
        };
        let request = DescribeConfigsRequest { resources: batch.iter().map(asked).collect(), ..Default::default() };
        let response = batch[0].connect(session).await?.call_within(&request, 1..=4, session.timeout).await?;
        let mut results: BTreeMap<_, _> =
            response.results.into_iter().map(|it| (it.resource_name.clone(), it)).collect_map();
        for resource in batch {
            let result = results.remove(&resource.name);
            let result = result.ok_or_else(|| Error::new(format!("the broker's response lacks {resource}")))?;
            if result.error_code == ErrorCode::UnknownTopicOrPartition.code() {
                continue;
            }
            Error::check(&resource.to_string(), result.error_code, result.error_message.as_deref())?;
            let own = result.configs.into_iter().filter(|config| config.config_source == resource.own_source());
            overrides
                .insert(resource.clone(), own.map(|it| (it.name, it.value.filter(|_| !it.is_sensitive))).collect());
        }
    }
    Ok(overrides)
}

/// Returns the groups or client metrics subscriptions that have configs, or `None` if the broker is older than Kafka 4.1
/// and cannot list them (KIP-1142).
pub async fn resources(session: &Session, kind: ResourceKind) -> Result<Option<Vec<Resource>>, Error> {
    let request = ListConfigResourcesRequest { resource_types: vec![kind as i8], ..Default::default() };
    let response = match session.call_any(&request, 1..=1).await {
        Err(CallError::Unsupported { .. }) => return Ok(None),
        response => response?,
    };
    Error::check(&format!("the {} configs", kind.name()), response.error_code, None)?;
    Ok(Some(response.config_resources.into_iter().map(|it| Resource { kind, name: it.resource_name }).collect()))
}
