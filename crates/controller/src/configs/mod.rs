//! Handles AlterConfigs and IncrementalAlterConfigs, by the rules of Kafka's `ConfigurationControlManager`. Each
//! resource is altered atomically, and independently of the others. The forwarding broker has already run the checks in
//! [`broker_validation`].

mod alter_config_ops;
pub mod broker_validation;
mod min_isr_change;
mod retention_change;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use env::collections::{ColdSort, Collect};
use metadata::configs::{check_client_metrics, check_group};
use metadata::ottla_configs::config_record;
use metadata::{Image, Overrides, Resource, Topic, operation_state};
use protocol::alter_configs_request::AlterConfigsRequest;
use protocol::alter_configs_response::{AlterConfigsResourceResponse as Altered, AlterConfigsResponse};
use protocol::incremental_alter_configs_request::{AlterConfigsResource, IncrementalAlterConfigsRequest};
use protocol::incremental_alter_configs_response::{
    AlterConfigsResourceResponse as IncrementallyAltered, IncrementalAlterConfigsResponse,
};
use protocol::{ErrorCode, HashOrder};
use record::BrokerId;

use self::alter_config_ops::{Operation, changed_list};
use crate::api_error::ApiError;
use crate::balancing_keys::CLUSTER_WIDE_KEYS;
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::{ControllerState, MIN_ISR};
use crate::topics::check_topic_name;
use crate::{durability_changes, kafka_compatibility, links, registry_topic, scram_decoy_secret, tiered_topics};

/// The maximum length of a config value: Java's `Short.MAX_VALUE`, counted in UTF-16 code units.
const VALUE_LENGTH_MAX: usize = 32_767;
const CORDONED_DIRECTORIES: &str = "cordoned.log.dirs";

/// Where a request comes from, which determines whether a broker has validated the broker configs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RequestOrigin {
    /// A broker has validated the request and forwarded it.
    Broker,
    /// A client has sent the request directly to the controller, so no broker has validated it.
    Client,
}

/// New config values by name. `None` deletes a config.
type Changes = BTreeMap<String, Option<String>>;

// Builds the response that fails every resource of an IncrementalAlterConfigs request.

pub fn alter_incrementally_refused(
    request: &IncrementalAlterConfigsRequest,
    code: ErrorCode,
) -> IncrementalAlterConfigsResponse {
    let responses = request
        .resources
        .iter()
        .map(|resource| incrementally_altered(resource.resource_type, &resource.resource_name, Err(code.into())));
    IncrementalAlterConfigsResponse { responses: responses.collect(), ..Default::default() }
}

fn incrementally_altered(resource_type: i8, name: &str, outcome: Result<(), ApiError>) -> IncrementallyAltered {
    let (error_code, error_message) = parts(outcome);
    IncrementallyAltered {
        error_code,
        error_message,
        resource_type,
        resource_name: name.to_owned(),
        ..Default::default()
    }
}

fn parts(outcome: Result<(), ApiError>) -> (i16, Option<String>) {
    match outcome {
        Ok(()) => (ErrorCode::None.code(), None),
        Err(error) => (error.code.code(), error.message),
    }
}

pub fn alter_incrementally(
    state: &ControllerState,
    request: &IncrementalAlterConfigsRequest,
    sender: RequestOrigin,
) -> Decision<IncrementalAlterConfigsResponse> {
    let repeated = repeated(request.resources.iter().map(|r| (r.resource_type, &*r.resource_name)));
    let mut updater = ConfigUpdater::new(state, sender);
    let mut responses = Vec::new();
    for wanted in &request.resources {
        let key = (wanted.resource_type, &*wanted.resource_name);
        let outcome = resource_of(key, &repeated).and_then(|resource| {
            let changes = incremental_changes(state, &resource, wanted)?;
            updater.alter(&resource, changes, &[])
        });
        responses.push(incrementally_altered(wanted.resource_type, &wanted.resource_name, outcome));
    }
    let draft = if request.validate_only { ImageDraft::default() } else { updater.finish() };
    Decision { draft, response: IncrementalAlterConfigsResponse { responses, ..Default::default() }, note: None }
}

fn incremental_changes(
    state: &ControllerState,
    resource: &Resource,
    wanted: &AlterConfigsResource,
) -> Result<Changes, ApiError> {
    let order = HashOrder::grown(wanted.configs.len());
    let mut configs: Vec<_> = wanted.configs.iter().collect();
    configs.cold_sort_by_key(|config| order.place(&config.name)); // Kafka reports the first failure in hash map order.
    let mut changes = Changes::new();
    for config in configs {
        let Some(operation) = Operation::of(config.config_operation) else {
            // Kafka does not handle this case, and returns no message.
            return Err(ErrorCode::UnknownServerError.into());
        };
        let value = match operation {
            Operation::Set => config.value.clone(),
            Operation::Delete => None,
            Operation::Append | Operation::Subtract => {
                let given = config.value.as_deref().unwrap_or_default();
                let changed = changed_list(&state.image, resource, &config.name, operation, given);
                Some(changed.ok_or_else(|| {
                    let (operation, name) = (operation.name(), &config.name);
                    let text = format!("Can't {operation} to key {name} because its type is not LIST.");
                    ApiError::new(ErrorCode::InvalidConfig, text)
                })?)
            }
        };
        changes.insert(config.name.clone(), value);
    }
    Ok(changes)
}

// Builds the response that fails every resource of an AlterConfigs request.

pub fn alter_refused(request: &AlterConfigsRequest, code: ErrorCode) -> AlterConfigsResponse {
    let responses = request
        .resources
        .iter()
        .map(|resource| altered(resource.resource_type, &resource.resource_name, Err(code.into())));
    AlterConfigsResponse { responses: responses.collect(), ..Default::default() }
}

fn altered(resource_type: i8, name: &str, outcome: Result<(), ApiError>) -> Altered {
    let (error_code, error_message) = parts(outcome);
    Altered { error_code, error_message, resource_type, resource_name: name.to_owned(), ..Default::default() }
}

pub fn alter_legacy(
    state: &ControllerState,
    request: &AlterConfigsRequest,
    sender: RequestOrigin,
) -> Decision<AlterConfigsResponse> {
    let repeated = repeated(request.resources.iter().map(|r| (r.resource_type, &*r.resource_name)));
    let mut updater = ConfigUpdater::new(state, sender);
    let mut responses = Vec::new();
    for wanted in &request.resources {
        let key = (wanted.resource_type, &*wanted.resource_name);
        let outcome = resource_of(key, &repeated).and_then(|resource| {
            let changes: Changes =
                wanted.configs.iter().map(|config| (config.name.clone(), config.value.clone())).collect_map();
            let present = state.image.configs.of(&resource).into_iter().flat_map(Overrides::iter);
            let dropped = present.map(|(name, _)| name.to_owned()).filter(|name| !changes.contains_key(name));
            // Tools that predate IncrementalAlterConfigs send only the keys they know, and must not switch healing on or off.
            let is_broker = wanted.resource_type == Resource::BROKER_TYPE;
            let dropped: Vec<String> = dropped.filter(|name| !(is_broker && name.starts_with("ottla."))).collect();
            updater.alter(&resource, changes, &dropped)
        });
        responses.push(altered(wanted.resource_type, &wanted.resource_name, outcome));
    }
    let draft = if request.validate_only { ImageDraft::default() } else { updater.finish() };
    Decision { draft, response: AlterConfigsResponse { responses, ..Default::default() }, note: None }
}

// Returns the resources that appear more than once in a request.

fn repeated<'a>(resources: impl Iterator<Item = (i8, &'a str)>) -> BTreeSet<(i8, &'a str)> {
    let mut seen = BTreeSet::new();
    resources.filter(|resource| !seen.insert(*resource)).collect_set()
}

fn resource_of(key: (i8, &str), repeated: &BTreeSet<(i8, &str)>) -> Result<Resource, ApiError> {
    let invalid = |text: &str| ApiError::new(ErrorCode::InvalidRequest, text);
    match key {
        key if repeated.contains(&key) => Err(invalid("Duplicate resource.")),
        (Resource::BROKER_TYPE, name) => match name.parse::<i32>() {
            _ if name.is_empty() => Ok(Resource::BrokerDefault),
            Err(_) => Err(invalid("Unable to parse broker name as a base 10 number.")),
            Ok(..0) => Err(invalid("Invalid negative broker ID.")),
            Ok(id) => Ok(Resource::Broker(BrokerId(id))),
        },
        (other, name) => Resource::of(other, name)
            .ok_or_else(|| ApiError::new(ErrorCode::UnsupportedVersion, format!("Unknown resource type {other}."))),
    }
}

/// Refuses the names under which the controller stores its own state.
fn check_config_name(name: &str) -> Result<(), ApiError> {
    if name.starts_with(operation_state::PREFIX) {
        let text = format!(
            "{name} is not a configuration: the controller stores its state under this name. Use `ottla broker`, \
             `ottla cluster balance` or `ottla partition`."
        );
        return Err(ApiError::new(ErrorCode::InvalidConfig, text));
    }
    scram_decoy_secret::check_config_name(name)
}

/// Whether a stored config has a key or value that only another release of Kafka accepts. It stays as it is, and must
/// not fail the changes of other keys.
fn is_left_by_kafka(resource: &Resource, name: &str, value: &str) -> bool {
    let key = match resource {
        Resource::Topic(_) => config_keys::topic_key(name),
        Resource::Group(_) => config_keys::group_keys().iter().find(|key| key.name == name),
        Resource::Broker(_) | Resource::BrokerDefault | Resource::ClientMetrics(_) => return false,
    };
    key.is_none_or(|key| key.parse(value).is_err())
}

/// The topics that may inherit a config of these resources.
pub fn topics_affected_by<'a>(image: &'a Image, resources: &BTreeSet<Resource>) -> Vec<&'a Arc<Topic>> {
    match resources.iter().any(|resource| !matches!(resource, Resource::Topic(_))) {
        true => image.topics.iter().collect(),
        false => resources.iter().filter_map(|topic| image.topics.by_name(&topic.name())).collect(),
    }
}

struct ConfigUpdater<'m> {
    state: &'m ControllerState,
    draft: ImageDraft,
    sender: RequestOrigin,
    /// The resources whose `min.insync.replicas` is set or deleted.
    min_isr_changed: BTreeSet<Resource>,
    /// The resources whose `durability` or `log.durability` is set or deleted.
    durability_changed: BTreeSet<Resource>,
    /// The resources whose retention or cleanup policy is set or deleted.
    retention_changed: BTreeSet<Resource>,
}

impl<'m> ConfigUpdater<'m> {
    fn new(state: &'m ControllerState, sender: RequestOrigin) -> Self {
        let (min_isr_changed, durability_changed, retention_changed) = Default::default();
        Self {
            state,
            draft: ImageDraft::of(&state.image),
            sender,
            min_isr_changed,
            durability_changed,
            retention_changed,
        }
    }

    fn finish(mut self) -> ImageDraft {
        retention_change::add_entries(self.state, &mut self.draft, &self.retention_changed);
        let draft = min_isr_change::with_elr_changes(self.state, self.draft, &self.min_isr_changed);
        durability_changes::with_entries(self.state, draft, &self.durability_changed)
    }

    fn alter(&mut self, resource: &Resource, changes: Changes, dropped: &[String]) -> Result<(), ApiError> {
        let present = self.state.image.configs.of(resource).cloned().unwrap_or_default();
        // Broker configs are written even if unchanged, so that the broker reloads files (KAFKA-14136).
        let is_broker = matches!(resource, Resource::Broker(_) | Resource::BrokerDefault);
        let changes: Changes = changes
            .into_iter()
            .filter(|(name, value)| is_broker || present.value(name) != value.as_deref())
            .collect_map();
        let all = || changes.iter().map(|(name, value)| (&**name, value.as_deref()));
        let all = || all().chain(dropped.iter().map(|name| (&**name, None)));
        all().try_for_each(|(name, value)| self.check_one(resource, &present, name, value))?;
        let unchanged = present.iter().filter(|(name, _)| !all().any(|(changed, _)| changed == *name));
        let unchanged = unchanged.filter(|(name, value)| !is_left_by_kafka(resource, name, value));
        let resulting: Overrides = unchanged.chain(all().filter_map(|(name, value)| Some((name, value?)))).collect();
        self.check(resource, &resulting)?;
        if is_broker && all().any(|(name, _)| tiered_topics::is_inherited(name)) {
            tiered_topics::check_defaults(self.state, self.draft.image(), resource, &resulting)?;
        }
        if let Resource::Topic(topic) = resource {
            all().try_for_each(|(name, value)| registry_topic::check_config(&self.state.image, topic, name, value))?;
            all().try_for_each(|(name, _)| links::check_config(&self.state.image, topic, name))?;
        }
        let mut set = all().filter(|(_, value)| value.is_some());
        set.try_for_each(|(name, _)| kafka_compatibility::check_config(&self.state.image, resource, name))?;
        if !self.draft.has_capacity_for(all().count()) {
            let text = "Excessively large number of configs per request.";
            return Err(ApiError::new(ErrorCode::PolicyViolation, text));
        }
        let topic = match resource {
            Resource::Topic(name) => self.state.image.topics.by_name(name).map(|topic| topic.id),
            _ => None,
        };
        let records = || all().map(|(name, value)| config_record(resource, topic, name, value));
        let changes_durability =
            all().any(|(name, _)| [durability_changes::TOPIC_KEY, durability_changes::BROKER_KEY].contains(&name));
        if changes_durability && self.state.image.is_takeover_open() {
            let mut trial = ImageDraft::of(self.draft.image());
            records().for_each(|record| trial.push(record));
            durability_changes::check_during_takeover(self.state, trial.image(), resource)?;
        }
        records().for_each(|record| self.draft.push(record));
        if all().any(|(name, _)| name == MIN_ISR) {
            self.min_isr_changed.insert(resource.clone());
        }
        if all().any(|(name, _)| retention_change::is_of_retention(name)) {
            self.retention_changed.insert(resource.clone());
        }
        if changes_durability {
            self.durability_changed.insert(resource.clone());
        }
        Ok(())
    }

    /// Validates one config, independently of the others.
    fn check_one(
        &self,
        resource: &Resource,
        present: &Overrides,
        name: &str,
        value: Option<&str>,
    ) -> Result<(), ApiError> {
        let invalid = |text: &str| Err(ApiError::new(ErrorCode::InvalidConfig, text));
        check_config_name(name)?;
        let is_elr_enabled = self.state.is_elr_enabled();
        match (resource, name, value) {
            (Resource::Broker(_), name, Some(_)) if CLUSTER_WIDE_KEYS.contains(&name) => {
                invalid(&format!("{name} applies to the whole cluster. Set it as the default of all brokers."))
            }
            (Resource::Broker(_), MIN_ISR, _) if is_elr_enabled => {
                invalid("Broker-level min.insync.replicas cannot be altered while ELR is enabled.")
            }
            (Resource::BrokerDefault, MIN_ISR, None) if is_elr_enabled => {
                invalid("Cluster-level min.insync.replicas cannot be removed while ELR is enabled.")
            }
            (Resource::Broker(_) | Resource::BrokerDefault, CORDONED_DIRECTORIES, value) => {
                if !self.state.image.metadata_version().has_cordoned_directories() {
                    return invalid(
                        "The cordoned.log.dirs configuration value cannot be set because it requires metadata.version >= \
                         4.3-IV0",
                    );
                }
                // Only the broker knows its log directories, so a request that bypasses it may only uncordon.
                let paths = |text: Option<&str>| -> BTreeSet<String> {
                    text.into_iter().flat_map(|text| text.split(',')).map(|path| path.trim().to_owned()).collect_set()
                };
                let wanted = paths(value.filter(|value| !value.trim().is_empty()));
                match self.sender == RequestOrigin::Client && !wanted.is_subset(&paths(present.value(name))) {
                    true => invalid(
                        "When updating cordoned.log.dirs via controllers,  the new value must be a subset of the current \
                         configuration value.",
                    ),
                    false => Ok(()),
                }
            }
            (_, _, Some(value)) if value.encode_utf16().count() > VALUE_LENGTH_MAX => invalid(&format!(
                "The configuration value cannot be added because it exceeds the maximum value size of {VALUE_LENGTH_MAX} \
                 bytes."
            )),
            _ => Ok(()),
        }
    }

    /// Checks that the resource exists, and validates its resulting configs (`ControllerConfigurationValidator`).
    fn check(&self, resource: &Resource, resulting: &Overrides) -> Result<(), ApiError> {
        let invalid = |text: &str| Err(ApiError::new(ErrorCode::InvalidRequest, text));
        let state = self.state;
        match resource {
            Resource::Topic(topic) if topic.is_empty() => invalid("Default topic resources are not allowed."),
            Resource::Topic(topic) => {
                check_topic_name(topic)?;
                tiered_topics::check_topic(state, self.draft.image(), topic, resulting)?;
                match state.image.topics.by_name(topic) {
                    Some(_) => Ok(()),
                    None => {
                        let text = format!("The topic '{topic}' does not exist.");
                        Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, text))
                    }
                }
            }
            Resource::BrokerDefault => Ok(()),
            Resource::Broker(id) => {
                let (brokers, controllers) = (&state.image.brokers, &state.image.controllers);
                let is_known = brokers.find(*id).is_some() || controllers.find(*id).is_some();
                match is_known || state.quorum.voters.contains(id) {
                    true => Ok(()),
                    false => {
                        let text = format!("No node with id {id} found.");
                        Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, text))
                    }
                }
            }
            Resource::ClientMetrics(name) if name.is_empty() => invalid("Subscription name can't be empty"),
            Resource::ClientMetrics(_) => {
                check_client_metrics(resulting).map_err(|(code, text)| ApiError::new(code, text))
            }
            Resource::Group(name) if name.is_empty() => invalid("Default group resources are not allowed."),
            Resource::Group(_) => {
                let checked = check_group(resulting, &state.layers(""));
                checked.map_err(|error| ApiError::new(ErrorCode::InvalidConfig, error))
            }
        }
    }
}
