//! The steps before a node starts under Strimzi. The user changes only the image, so the volumes and the controllers say
//! whether the node takes over from Kafka.
use std::time::Duration;

use env::Env;
use node_config::{Config, Profile};
use strimzi::{BrokerState, VolumeState};
use takeover::conversion::{self, Owner};

use crate::config_loading::ConfigSources;

/// How long an empty broker waits for a controller to respond. Its start then goes on, and logs what it waits for.
const BROKER_WAIT_MAX: Duration = Duration::from_secs(30);
const BACKOFF: Duration = Duration::from_secs(1);

/// Returns whether the node needs `ottla.takeover=true`.
pub async fn prepare(env: &Env, sources: &ConfigSources, config: &Config, state: &BrokerState) -> Result<bool, String> {
    state.serve(env, config)?;

    let (file, _) = sources.file.as_ref().expect("Strimzi is recognised by its file");
    let cluster = sources.variable("KAFKA_CLUSTER_NAME");
    if let Err(error) = strimzi::pod_files::write_command_config(&*env.disk, file, config, cluster) {
        tracing::warn!(%error, "commands in this pod need -b and --command-config, since their file cannot be written");
    }
    if sources.variable("STRIMZI_JMX_ENABLED") == Some("true") {
        tracing::warn!("jmxOptions has no effect, since Ottla has no JMX; set metricsConfig, and scrape the pods");
    }

    let prepare = {
        let (env, responsive) = (env.clone(), Box::pin(node::without_stuck(env, config)).await);
        move || strimzi::prepare_volumes(&env, &responsive)
    };
    match env::run_blocking(&*env.spawn, "volumes", prepare).await?? {
        VolumeState::Empty => joins_takeover(env, config).await,
        VolumeState::InTakeover => Ok(true),
        VolumeState::Ottla => Ok(false),
    }
}

/// A controller asks only once, since those of a new cluster wait for each other.
async fn joins_takeover(env: &Env, config: &Config) -> Result<bool, String> {
    if config.cluster.is_alone(config.node_id) {
        return Ok(false);
    }

    let deadline = env.clock.now() + BROKER_WAIT_MAX;
    loop {
        match node::takeover_check::has_static_quorum(env, config).await.map_err(|error| error.to_string())? {
            Some(is_static) => return Ok(is_static),
            None if config.cluster.is_controller || env.clock.now() >= deadline => return Ok(false),
            None => env.clock.sleep_until(env.clock.now() + BACKOFF).await,
        }
    }
}

/// The remedies of an adoption speak of starting Kafka, which under Strimzi takes another image.
pub fn with_way_back(env: &Env, config: &Config, reason: String) -> String {
    match config.profile == Profile::Strimzi && conversion::owner(env, config) == Owner::Kafka {
        true => format!("{reason}\nTo start Kafka here again, take the way back of docs/strimzi.md."),
        false => reason,
    }
}
