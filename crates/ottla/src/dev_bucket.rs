//! The object store of `ottla dev`: a directory within the data directory, so that the two move and vanish together.
use std::path::Path;

use env::Disk;
use node_config::{Config, ConfigErrors, Sources};

pub const DIRECTORY: &str = "bucket";
const URL: &str = "ottla.tier.url";
/// With this lease, uploads resume about 10 s after a restart.
const LEASE_MS: &str = "6000";
/// The URL while the data directory is not known yet.
const PLACEHOLDER: &str = "file:///dev/null";

/// The configs for a store in `data`. There are none if its path cannot be written as a URL.
pub fn settings(data: &Path) -> Vec<(&'static str, String)> {
    let path = std::path::absolute(data.join(DIRECTORY)).ok().and_then(|path| path.to_str().map(str::to_owned));
    path.map_or_else(Vec::new, |path| {
        vec![(URL, format!("file://{path}")), ("ottla.tier.lease.ms", LEASE_MS.to_owned())]
    })
}

/// Loads the configuration of a single node, with this store unless the user has named another one or none. The node
/// creates the directory once it has accepted its data directory.
pub fn load(sources: &Sources<'_>, disk: &dyn Disk) -> Result<Config, ConfigErrors> {
    // As the first variables, the settings yield to all that the user has set.
    let load_with = |settings: Vec<(&str, String)>| {
        let variable =
            |(key, value): (&str, String)| (format!("KAFKA_{}", key.to_uppercase().replace('.', "_")), value);
        let variables: Vec<_> = settings.into_iter().map(variable).chain(sources.variables.iter().cloned()).collect();
        Config::load_from(&Sources { variables: &variables, ..*sources }, Some(disk))
    };
    let config = load_with(vec![(URL, PLACEHOLDER.to_owned())])?;
    if config.tier.as_ref().is_none_or(|tier| tier.store.url != PLACEHOLDER) {
        return Ok(config);
    }
    // Kafka does not start with an unknown directory among its logs, and other nodes cannot share this one.
    let is_own = !config.is_takeover && config.cluster.is_alone(config.node_id);
    load_with(if is_own { settings(&config.log_dirs[0]) } else { Vec::new() })
}
