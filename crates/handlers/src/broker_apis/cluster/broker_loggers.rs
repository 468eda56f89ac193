//! Handles BROKER_LOGGER resources in DescribeConfigs and IncrementalAlterConfigs, which are local to this node. The
//! rules and error messages are those of Kafka's `ConfigHelper` and `ConfigAdminManager`.
use std::collections::BTreeSet;

use broker_services::required_acl_permissions::{self, On};
use broker_services::runtime_log_levels::{Level, Loggers, ROOT, exists};
use metadata::Resource;
use metadata::configs::ConfigSelection;
use protocol::ErrorCode;
use protocol::describe_configs_response::DescribeConfigsResourceResult;
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::incremental_alter_configs_response::AlterConfigsResourceResponse;
use record::BrokerId;

/// The code of Kafka's config source `DYNAMIC_BROKER_LOGGER_CONFIG`.
const OF_LOGGER: i8 = 6;

// The codes of Kafka's `AlterConfigOp.OpType`.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

type Refusal = (ErrorCode, String);

pub fn describe(
    loggers: &Loggers,
    own: BrokerId,
    name: &str,
    asked: &ConfigSelection<'_>,
) -> Result<Vec<DescribeConfigsResourceResult>, Refusal> {
    let invalid = |text: String| Err((ErrorCode::InvalidRequest, text));
    match name.parse::<i32>() {
        Ok(id) if id == own.0 => {}
        Ok(id) => return invalid(format!("Unexpected broker id, expected {own} but received {id}")),
        Err(_) if name.is_empty() => return invalid("Broker id must not be empty".to_owned()),
        Err(_) => return invalid(format!("Broker id must be an integer, but it is: {name}")),
    }
    let levels = loggers.levels().into_iter().filter(|(logger, _)| asked.wants(logger));
    let configs = levels.map(|(logger, level)| DescribeConfigsResourceResult {
        name: logger.to_owned(),
        value: Some(level.name().to_owned()),
        config_source: OF_LOGGER,
        documentation: Some(String::new()), // Kafka sends an empty string even if no documentation was requested.
        ..Default::default()
    });
    Ok(configs.collect())
}

fn is_logger(resource: &AlterConfigsResource) -> bool {
    resource.resource_type == Resource::BROKER_LOGGER_TYPE
}

/// Applies the logger changes and removes them from the request, leaving the other resources for the controller.
pub fn alter_all(
    levels: &Loggers,
    own: BrokerId,
    request: &mut IncrementalAlterConfigsRequest,
    authorize: impl Fn(On<'_>) -> Result<(), ErrorCode>,
) -> Vec<AlterConfigsResourceResponse> {
    let (loggers, others): (Vec<_>, Vec<_>) = std::mem::take(&mut request.resources).into_iter().partition(is_logger);
    request.resources = others;
    let repeated = |wanted: &AlterConfigsResource| {
        loggers.iter().filter(|other| other.resource_name == wanted.resource_name).count() > 1
    };
    let of_loggers = loggers.iter().map(|wanted| {
        let outcome = match repeated(wanted) {
            true => Err((ErrorCode::InvalidRequest, "Each resource must appear at most once.".to_owned())),
            false => alter(levels, own, wanted, request.validate_only, &authorize),
        };
        let (error, text) = outcome.err().map_or((ErrorCode::None, None), |(error, text)| (error, Some(text)));
        AlterConfigsResourceResponse {
            error_code: error.code(),
            error_message: text,
            resource_type: wanted.resource_type,
            resource_name: wanted.resource_name.clone(),
            ..Default::default()
        }
    });
    of_loggers.collect()
}

fn alter(
    loggers: &Loggers,
    own: BrokerId,
    wanted: &AlterConfigsResource,
    validate_only: bool,
    authorize: impl Fn(On<'_>) -> Result<(), ErrorCode>,
) -> Result<(), Refusal> {
    let invalid = |text: String| Err((ErrorCode::InvalidRequest, text));
    let mut names = BTreeSet::new();
    if !wanted.configs.iter().all(|config| names.insert(&*config.name)) {
        return invalid("Error due to duplicate config keys".to_owned());
    }
    let is_missing = |config: &&AlterableConfig| config.value.is_none() && config.config_operation != DELETE;
    let missing: Vec<&str> = wanted.configs.iter().filter(is_missing).map(|config| &*config.name).collect();
    if !missing.is_empty() {
        return invalid(format!("Null value not supported for : {}", missing.join(", ")));
    }
    authorize(On::Cluster).map_err(|error| (error, required_acl_permissions::message(error).to_owned()))?;
    let name = &wanted.resource_name;
    match name.parse::<i32>() {
        Ok(id) if id == own.0 => {}
        Ok(id) => return invalid(format!("Unexpected node id. Expected {own}, but received {id}")),
        Err(_) => return invalid(format!("Node id must be an integer, but it is: {name}")),
    }
    let changes: Result<Vec<_>, Refusal> = wanted.configs.iter().map(change).collect();
    let changes = changes?;
    if !validate_only && !changes.is_empty() {
        loggers.alter(&changes);
    }
    Ok(())
}

fn change(config: &AlterableConfig) -> Result<(&str, Option<Level>), Refusal> {
    let name = &*config.name;
    let forbidden = |operation: &str| {
        let text = format!("{operation} operation is not allowed for the BROKER_LOGGER resource");
        Err((ErrorCode::InvalidRequest, text))
    };
    match config.config_operation {
        SET | DELETE if !exists(name) => Err((ErrorCode::InvalidConfig, format!("Logger {name} does not exist!"))),
        SET => {
            let level = config.value.as_deref().unwrap_or_default();
            let unknown = || {
                let valid = Level::ALL.map(Level::name).join(", ");
                let text = format!(
                    "Cannot set the log level of {name} to {level} as it is not a supported log level. Valid log levels \
                     are {valid}"
                );
                (ErrorCode::InvalidConfig, text)
            };
            Ok((name, Some(level.parse().map_err(|()| unknown())?)))
        }
        DELETE if name == ROOT => {
            let text = "Removing the log level of the root logger is not allowed";
            Err((ErrorCode::InvalidRequest, text.to_owned()))
        }
        DELETE => Ok((name, None)),
        APPEND => forbidden("APPEND"),
        SUBTRACT => forbidden("SUBTRACT"),
        other => Err((ErrorCode::InvalidRequest, format!("Unknown operation type {other}"))),
    }
}
