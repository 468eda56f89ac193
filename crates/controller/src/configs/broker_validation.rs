//! The checks that a broker runs on AlterConfigs and IncrementalAlterConfigs before it forwards them to the controller:
//! the form of the request, and dynamic broker configs. The rules and messages are those of Kafka's
//! `ConfigAdminManager`.

use std::collections::{BTreeMap, BTreeSet};

use config_keys::broker_key;
use env::collections::ColdSort;
use metadata::{Image, Overrides, Resource};
use protocol::alter_configs_request::AlterConfigsRequest;
use protocol::alter_configs_response::AlterConfigsResourceResponse as Altered;
use protocol::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use protocol::incremental_alter_configs_response::AlterConfigsResourceResponse as IncrementallyAltered;
use protocol::{ErrorCode, HashOrder};
use record::BrokerId;

use super::alter_config_ops::{Operation, changed_list};
use super::{altered, check_config_name, incrementally_altered, repeated};
use crate::api_error::ApiError;
use crate::kafka_compatibility;
use crate::startup_config::CheckBroker;

/// Validates config changes on the broker that received the request.
pub struct BrokerValidator<'a> {
    pub node_id: BrokerId,
    pub image: &'a Image,
    pub check_broker: &'a CheckBroker,
}

/// A config change in a request: its name, operation code and value.
type RequestedConfig<'r> = (&'r str, i8, Option<&'r str>);

impl BrokerValidator<'_> {
    /// Removes invalid resources from an IncrementalAlterConfigs request, and returns their error responses.
    pub fn refuse_incremental(&self, request: &mut IncrementalAlterConfigsRequest) -> Vec<IncrementallyAltered> {
        let outcomes = self.outcomes(request.resources.iter().map(|resource| {
            let configs = resource.configs.iter();
            let configs = configs.map(|config| (&*config.name, config.config_operation, config.value.as_deref()));
            ((resource.resource_type, &*resource.resource_name), configs.collect())
        }));
        let mut outcomes = outcomes.into_iter();
        let mut refused = Vec::new();
        request.resources.retain(|resource| {
            let outcome = outcomes.next().expect("each resource has an outcome");
            let is_kept = outcome.is_ok();
            if !is_kept {
                refused.push(incrementally_altered(resource.resource_type, &resource.resource_name, outcome));
            }
            is_kept
        });
        refused
    }

    /// Does for AlterConfigs what [`Self::refuse_incremental`] does for IncrementalAlterConfigs.
    pub fn refuse_legacy(&self, request: &mut AlterConfigsRequest) -> Vec<Altered> {
        let outcomes = self.outcomes(request.resources.iter().map(|resource| {
            let set = Operation::Set as i8;
            let configs = resource.configs.iter().map(|config| (&*config.name, set, config.value.as_deref()));
            // Also validate the configs that AlterConfigs deletes by omission, since that could expose a listener.
            let stored = Resource::of(resource.resource_type, &resource.resource_name);
            let stored = stored.and_then(|stored| self.image.configs.of(&stored)).into_iter().flat_map(Overrides::iter);
            let deleted = stored.map(|(name, _)| name).filter(|name| {
                name.starts_with("listener") && resource.configs.iter().all(|config| config.name != *name)
            });
            let deleted = deleted.map(|name| (name, Operation::Delete as i8, None));
            ((resource.resource_type, &*resource.resource_name), configs.chain(deleted).collect())
        }));
        let mut outcomes = outcomes.into_iter();
        let mut refused = Vec::new();
        request.resources.retain(|resource| {
            let outcome = outcomes.next().expect("each resource has an outcome");
            let is_kept = outcome.is_ok();
            if !is_kept {
                refused.push(altered(resource.resource_type, &resource.resource_name, outcome));
            }
            is_kept
        });
        refused
    }

    fn outcomes<'r>(
        &self,
        resources: impl Iterator<Item = ((i8, &'r str), Vec<RequestedConfig<'r>>)> + Clone,
    ) -> Vec<Result<(), ApiError>> {
        let repeated = repeated(resources.clone().map(|(key, _)| key));
        let check = |(key, configs): (_, Vec<RequestedConfig<'r>>)| match repeated.contains(&key) {
            true => Err(invalid("Each resource must appear at most once.")),
            false => self.check(key, &configs),
        };
        resources.map(check).collect()
    }

    fn check(
        &self,
        (resource_type, resource_name): (i8, &str),
        configs: &[RequestedConfig<'_>],
    ) -> Result<(), ApiError> {
        let mut names = BTreeSet::new();
        if !configs.iter().all(|(name, ..)| names.insert(*name)) {
            return Err(invalid("Error due to duplicate config keys"));
        }
        let is_null =
            |(_, operation, value): &&RequestedConfig<'_>| value.is_none() && *operation != Operation::Delete as i8;
        let nulls: Vec<&str> = configs.iter().filter(is_null).map(|(name, ..)| *name).collect();
        if !nulls.is_empty() {
            return Err(invalid(format!("Null value not supported for : {}", nulls.join(", "))));
        }
        if resource_type == Resource::BROKER_TYPE && !resource_name.is_empty() {
            match resource_name.parse::<i32>() {
                Err(_) => return Err(invalid(format!("Node id must be an integer, but it is: {resource_name}"))),
                Ok(id) if id != self.node_id.value() => {
                    let expected = self.node_id;
                    return Err(invalid(format!("Unexpected broker id, expected {expected}, but received {id}")));
                }
                Ok(_) => {}
            }
        }
        match Resource::of(resource_type, resource_name) {
            None => Err(invalid(format!("Unknown resource type {resource_type}"))),
            Some(resource @ (Resource::Broker(_) | Resource::BrokerDefault)) => self.check_broker(&resource, configs),
            Some(_) => Ok(()),
        }
    }

    fn check_broker(&self, resource: &Resource, configs: &[RequestedConfig<'_>]) -> Result<(), ApiError> {
        let mut changes: BTreeMap<&str, Option<String>> = BTreeMap::new();
        for (name, operation, value) in configs {
            // Reserved names are refused on the broker too, since a Kafka controller would accept them.
            check_config_name(name)?;
            let Some(operation) = Operation::of(*operation) else {
                return Err(invalid(format!("Unknown operations type {operation}")));
            };
            let value = match operation {
                Operation::Set => value.map(str::to_owned),
                Operation::Delete => None,
                Operation::Append | Operation::Subtract => {
                    if broker_key(name).is_none() {
                        let text = format!("Unknown config name: {name}");
                        return Err(ApiError::new(ErrorCode::InvalidConfig, text));
                    }
                    let given = value.unwrap_or_default();
                    let changed = changed_list(self.image, resource, name, operation, given);
                    Some(changed.ok_or_else(|| {
                        let operation = operation.name().to_lowercase();
                        let text = format!("Config value {operation} is not allowed for config key: {name}");
                        ApiError::new(ErrorCode::InvalidConfig, text)
                    })?)
                }
            };
            changes.insert(name, value);
        }
        let order = HashOrder::grown(changes.len());
        let mut asked: Vec<_> = changes.iter().map(|(name, value)| (*name, value.as_deref())).collect();
        asked.cold_sort_by_key(|(name, _)| order.place(name));
        let checked = (self.check_broker)(self.image, &asked, *resource == Resource::BrokerDefault);
        checked.map_err(|(code, text)| ApiError::new(code, text))?;
        // The active controller may be Kafka's, which accepts any broker config.
        let mut set = asked.iter().filter(|(_, value)| value.is_some());
        set.try_for_each(|(name, _)| kafka_compatibility::check_config(self.image, resource, name))
    }
}

fn invalid(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, text)
}
