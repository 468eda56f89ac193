//! The parts of `takeover::check` that need a node's own components: its keystores, its credentials and its memory
//! budget. A node that is about to replace Kafka runs the check here, before it changes a file.
use env::Env;
use kerberos::TrustPaths;
use node_config::Config;
use takeover::check::{self, HostFacts, KerberosListener};
use takeover::conversion::{self, Owner};

use crate::auth::connection_security::{ListenerSecurities, OutboundEnvs};
use crate::auth::renewable_credentials::RenewableCredentials;
use crate::settings::component_settings;
use crate::settings::memory_budget::MemoryBudget;
use crate::start_error::StartError;

/// The environments whose connections have a node's credentials for brokers and for controllers.
pub struct NodeCredentials {
    pub to_brokers: Env,
    pub to_controllers: Env,
}

/// Loads what a start with this configuration would load, and opens no port and no directory.
pub async fn inspect_host(
    env: &Env,
    config: &Config,
    memory_bytes: u64,
    open_files_max: u64,
) -> (HostFacts, Option<NodeCredentials>) {
    let credentials = RenewableCredentials::new();
    let listeners = ListenerSecurities::open(env, config, &credentials).await;
    let outbound = OutboundEnvs::open(env, config, &credentials).await;
    let memory = MemoryBudget::of(config, memory_bytes);
    let (limits, fitting) = (memory.partition_limits(config), memory.fit(config));
    let storage = component_settings::settings(&fitting, &memory, open_files_max);
    let facts = HostFacts {
        storage: storage.on_volume(crate::disks::log_dirs::smallest_volume_bytes(env, config)),
        replicas_max: limits.replicas_max,
        cluster_partitions_max: limits.cluster_partitions_max,
        request_bytes_max: fitting.network.request_bytes_max,
        security_errors: listeners.as_ref().err().or(outbound.as_ref().err()).iter().map(ToString::to_string).collect(),
        certificate_warnings: credentials.notices(env.clock.wall_ms()),
        kerberos_listeners: Box::pin(kerberos_listeners(env, config)).await,
    };
    (
        facts,
        outbound.ok().map(|OutboundEnvs { to_brokers, to_controllers }| NodeCredentials { to_brokers, to_controllers }),
    )
}

/// A listener whose library or `krb5.conf` cannot be used is left out, since it is among the `security_errors`.
async fn kerberos_listeners(env: &Env, config: &Config) -> Vec<KerberosListener> {
    let mut listeners = Vec::new();
    for (name, security) in &config.security {
        if let Some(kerberos) = security.sasl.as_ref().and_then(|sasl| sasl.kerberos.as_ref())
            && let Ok(paths) = TrustPaths::read(env, &kerberos.principal).await
        {
            listeners.push(KerberosListener { name: name.clone(), rules: kerberos.rules.clone(), paths });
        }
    }
    listeners
}

/// Refuses the first start of a node with `ottla.takeover=true` if something blocks. A node that has begun to convert
/// or to use its directories is never refused, since Kafka could not run in its place.
pub(crate) async fn before_start(env: &Env, config: &Config) -> Result<(), StartError> {
    if !config.is_takeover || !matches!(conversion::owner(env, config), Owner::Kafka | Owner::Nobody) {
        return Ok(());
    }
    let outbound = OutboundEnvs::open(env, config, &RenewableCredentials::new()).await?;
    let obstacles = Box::pin(check::obstacles_at_start(env, outbound.to_controllers, config)).await;
    if obstacles.is_empty() {
        return Ok(());
    }
    let lines: String = obstacles.iter().map(|finding| format!("\n  {finding}")).collect();
    Err(StartError(format!(
        "this node cannot replace Kafka, and has changed no file (see `ottla takeover check`):{lines}"
    )))
}

/// Asks the controllers with this node's credentials; see [`check::has_static_quorum`].
pub async fn has_static_quorum(env: &Env, config: &Config) -> Result<Option<bool>, StartError> {
    let outbound = OutboundEnvs::open(env, config, &RenewableCredentials::new()).await?;
    Ok(Box::pin(check::has_static_quorum(env, outbound.to_controllers, config)).await)
}
