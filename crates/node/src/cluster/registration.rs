//! Builds the registration requests of brokers and controllers, and keeps a controller registered (KIP-919, Kafka's
//! `ControllerRegistrationManager`). Tools look up controllers' addresses there, and a feature level is only accepted
//! if every registered controller supports it.
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use broker_services::channels::controller_channel::{ControllerChannel, Purpose};
use broker_services::features::FEATURES;
use broker_services::logging_rate_limit::LogLimit;
use controller::ControllerHandle;
use env::collections::ColdSort;
use env::{Backoff, Env};
use metadata::{Controllers, MetadataVersion, ottla_version, partition_limits};
use node_config::Config;
use protocol::broker_registration_request::{self, BrokerRegistrationRequest};
use protocol::controller_registration_request::{ControllerRegistrationRequest, Feature, Listener};
use protocol::{ErrorCode, Uuid};
use record::BrokerId;
use storage::LogDirs;

use crate::disks::log_dirs;
use crate::settings::partition_limits::PartitionLimits;
use crate::settings::stated_configs;

/// The backoff between checks of whether this controller is registered. It doubles after each check.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(2));

pub(crate) fn controller_request(
    env: &Env,
    config: &Config,
    is_taking_over: bool,
    limits: PartitionLimits,
    endpoints: Vec<metadata::Endpoint>,
) -> ControllerRegistrationRequest {
    let listener = |endpoint: metadata::Endpoint| Listener {
        name: endpoint.listener,
        host: endpoint.host,
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
        ..Default::default()
    };
    let feature = |(name, levels): (String, RangeInclusive<i16>)| Feature {
        name,
        min_supported_version: *levels.start(),
        max_supported_version: *levels.end(),
        ..Default::default()
    };
    let release = (ottla_version::FEATURE.to_owned(), ottla_version::LEVELS);
    let roles = (!config.cluster.is_broker).then(|| Controllers::WITHOUT_BROKER_FEATURE.to_owned());
    let stated = [limits.of_controller()].into_iter().chain(roles);
    ControllerRegistrationRequest {
        controller_id: config.node_id,
        incarnation_id: Uuid(random_id(env)),
        listeners: endpoints.into_iter().map(listener).collect(),
        features: features(is_taking_over, stated).chain([release]).map(feature).collect(),
        ..Default::default()
    }
}

/// Registers this controller whenever the metadata lacks a registration with its current incarnation id.
pub(crate) async fn keep_controller_registered(
    env: Env,
    controller: ControllerHandle,
    to_controller: Arc<ControllerChannel>,
    request: ControllerRegistrationRequest,
) {
    let (mut backoff, warnings) = (BACKOFF.first(), LogLimit::default());
    loop {
        let image = controller.image();
        let is_begun = image.features.level(MetadataVersion::FEATURE).is_some();
        let known = image.controllers.find(BrokerId(request.controller_id));
        let is_known = known.is_some_and(|known| known.incarnation_id == request.incarnation_id);
        if is_begun && image.metadata_version().has_controller_registration() && !is_known {
            match to_controller.call(Purpose::Registration, &request).await {
                Ok(answer) => match ErrorCode::from_code(answer.error_code).unwrap_or(ErrorCode::UnknownServerError) {
                    ErrorCode::None => {}
                    error if error.is_retriable() || warnings.allow(env.clock.now()).is_none() => {
                        tracing::debug!(%error, "this controller is not registered yet");
                    }
                    error => tracing::warn!(
                        %error,
                        "the active controller refuses to register this controller, so tools cannot find it"
                    ),
                },
                Err(error) => tracing::debug!(%error, "this controller is not registered yet"),
            }
        }
        env.clock.sleep_until(env.clock.now() + backoff).await;
        backoff = BACKOFF.after(backoff);
    }
}

/// Builds the BrokerRegistration request of this process, with a new incarnation id.
pub(crate) fn broker_request(
    env: &Env,
    config: &Config,
    is_taking_over: bool,
    limits: PartitionLimits,
    cluster_id: &str,
    endpoints: Vec<metadata::Endpoint>,
    directories: &LogDirs,
) -> BrokerRegistrationRequest {
    let listener = |endpoint: metadata::Endpoint| broker_registration_request::Listener {
        name: endpoint.listener,
        host: endpoint.host,
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
        ..Default::default()
    };
    let feature = |(name, levels): (String, RangeInclusive<i16>)| broker_registration_request::Feature {
        name,
        min_supported_version: *levels.start(),
        max_supported_version: *levels.end(),
        ..Default::default()
    };
    let mut log_dirs = log_dirs::online_ids(directories);
    log_dirs.cold_sort();
    BrokerRegistrationRequest {
        broker_id: config.node_id,
        cluster_id: cluster_id.to_owned(),
        incarnation_id: Uuid(random_id(env)),
        listeners: endpoints.into_iter().map(listener).collect(),
        features: features(is_taking_over, limits.of_broker().into_iter().chain(stated_configs::feature_names(config)))
            .map(feature)
            .collect(),
        rack: config.rack.clone(),
        log_dirs,
        ..Default::default()
    }
}

/// The features that this node supports, those that state its limits and configs, and the one that says that it takes over.
fn features(
    is_taking_over: bool,
    stated: impl IntoIterator<Item = String>,
) -> impl Iterator<Item = (String, RangeInclusive<i16>)> {
    let takeover = is_taking_over.then(|| (metadata::takeover::FEATURE.to_owned(), metadata::takeover::LEVELS));
    let supported = FEATURES.iter().map(|feature| (feature.name.to_owned(), feature.versions.clone()));
    supported.chain(stated.into_iter().map(|name| (name, partition_limits::LEVELS))).chain(takeover)
}

fn random_id(env: &Env) -> [u8; 16] {
    let mut bytes = [0; 16];
    env.rng.fill(&mut bytes);
    bytes
}
