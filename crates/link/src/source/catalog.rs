//! The topic configs and the ACLs of a source, and their local counterparts.
use std::collections::{BTreeMap, BTreeSet};

use client::CallError;
use env::collections::Collect;
use metadata::{Image, Resource, ResourceType};
use private_api::links::{Acl, COPIED_CONFIGS};
use protocol::describe_acls_request::DescribeAclsRequest;
use protocol::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use protocol::describe_configs_response::DescribeConfigsResult;

use super::{REQUEST_TIMEOUT, Source};
use crate::context::check_code;

pub(crate) type Configs = BTreeMap<String, String>;

pub(crate) const TIERING_KEY: &str = "remote.storage.enable";
const TOPICS_PER_REQUEST: usize = 1_000;
/// Kafka before 3.6 has this key in place of `message.timestamp.before.max.ms` and `message.timestamp.after.max.ms`.
const OLD_TIMESTAMP_KEY: &str = "message.timestamp.difference.max.ms";
/// The code that matches every value in a filter of ACLs.
const ANY: i8 = 1;

impl Source {
    /// Returns the effective values of the copied configs of each topic, or why the source does not tell them.
    pub async fn topic_configs(&self, topics: &[&String]) -> Result<BTreeMap<String, Result<Configs, String>>, String> {
        let keys: Vec<&str> = COPIED_CONFIGS.into_iter().chain([OLD_TIMESTAMP_KEY]).collect();
        let configs_of = |result: DescribeConfigsResult| {
            let outcome = check_code("its configs at the source, which need DescribeConfigs", result.error_code);
            (result.resource_name.clone(), outcome.map(|()| copied_configs(result)))
        };
        Ok(self.describe_configs(topics, &keys).await?.into_iter().map(configs_of).collect_map())
    }

    pub async fn tiered_topics(&self, topics: &[&String]) -> Result<Vec<String>, String> {
        let mut results = self.describe_configs(topics, &[TIERING_KEY]).await?;
        results.retain(|result| {
            result.configs.iter().any(|it| it.name == TIERING_KEY && it.value.as_deref() == Some("true"))
        });
        Ok(results.into_iter().map(|result| result.resource_name).collect())
    }

    async fn describe_configs(&self, topics: &[&String], keys: &[&str]) -> Result<Vec<DescribeConfigsResult>, String> {
        let failed = |error: CallError| self.describe(&error);
        let resource_of = |name: &&String| DescribeConfigsResource {
            resource_type: Resource::TOPIC_TYPE,
            resource_name: name.to_string(),
            configuration_keys: Some(keys.iter().map(|key| key.to_string()).collect()),
            ..Default::default()
        };

        let mut results = Vec::new();
        for topics in topics.chunks(TOPICS_PER_REQUEST) {
            let connection = self.client().await?.any().await.map_err(failed)?;
            let request =
                DescribeConfigsRequest { resources: topics.iter().map(resource_of).collect(), ..Default::default() };
            results.extend(connection.call_within(&request, 1..=4, REQUEST_TIMEOUT).await.map_err(failed)?.results);
        }
        Ok(results)
    }

    pub async fn acls(&self) -> Result<BTreeSet<Acl>, String> {
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
            ..Default::default()
        };
        let failed = |error: CallError| self.describe(&error);
        let connection = self.client().await?.any().await.map_err(failed)?;
        let response = connection.call_within(&request, 1..=3, REQUEST_TIMEOUT).await.map_err(failed)?;
        check_code("the source's ACLs, which need an authorizer and Describe on the cluster", response.error_code)?;

        let acls = response.resources.iter().flat_map(|resource| {
            resource.acls.iter().map(|acl| Acl {
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.clone(),
                pattern_type: resource.pattern_type,
                principal: acl.principal.clone(),
                host: acl.host.clone(),
                operation: acl.operation,
                permission_type: acl.permission_type,
            })
        });
        Ok(acls.filter(is_copied).collect_set())
    }
}

/// The `delete.retention.ms` of a compacted topic.
pub(crate) fn tombstone_lifetime_ms(configs: &Configs) -> Option<i64> {
    configs.get("cleanup.policy").filter(|policy| policy.contains("compact"))?;
    configs.get("delete.retention.ms")?.parse().ok()
}

/// A value that Ottla would refuse is left out, and the local default applies.
fn copied_configs(result: DescribeConfigsResult) -> Configs {
    let mut configs: Configs = result.configs.into_iter().filter_map(|it| Some((it.name, it.value?))).collect_map();
    if let Some(difference) = configs.remove(OLD_TIMESTAMP_KEY) {
        for key in ["message.timestamp.after.max.ms", "message.timestamp.before.max.ms"] {
            configs.entry(key.to_owned()).or_insert_with(|| difference.clone());
        }
    }

    let is_valid = |key: &str, value: &str| config_keys::topic_key(key).is_some_and(|known| known.parse(value).is_ok());
    configs.retain(|key, value| COPIED_CONFIGS.contains(&key.as_str()) && is_valid(key, value));
    configs
}

/// The keys in which a mirror differs from its source's configs.
pub(crate) fn differing_keys<'a>(image: &Image, topic: &str, configs: &'a Configs) -> Vec<&'a String> {
    let resource = Resource::topic(topic);
    let differing = configs.iter().filter(|(key, value)| image.configs.value(&resource, key) != Some(value));
    differing.map(|(key, _)| key).collect()
}

/// The local ACLs that a link keeps equal to its source's.
pub(crate) fn local_acls(image: &Image) -> BTreeSet<Acl> {
    let acls = image.acls.iter().map(|acl| Acl {
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
    });
    acls.filter(is_copied).collect_set()
}

fn is_copied(acl: &Acl) -> bool {
    ResourceType::of(acl.resource_type).is_some_and(|kind| kind != ResourceType::Cluster)
}

pub(crate) fn acl_name(acl: &Acl) -> String {
    format!("{:.200} on {:.249}", acl.principal, acl.resource_name)
}
