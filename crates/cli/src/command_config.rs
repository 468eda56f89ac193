//! Reads the properties file of `--command-config`, and turns what is wrong with it into usage errors.
use std::path::{Path, PathBuf};

use client::SecuritySettings;
use client_config::ClientConfig;
pub use client_config::RegistrySettings;
use env::Env;

use crate::command_error::Failure;

/// A [`ClientConfig`] with the errors of a command.
pub struct CommandConfig {
    pub bootstrap: Result<Option<String>, Failure>,
    pub ca_file: Option<PathBuf>,
    pub security: SecuritySettings,
    pub rack: Option<String>,
    pub registry: Result<RegistrySettings, Failure>,
}

/// Returns the settings in `file`, or the defaults without one. Adds warnings about the file to `warnings`.
pub fn read_file(
    env: &Env,
    file: Option<&Path>,
    variables: &[(String, String)],
    warnings: &mut Vec<String>,
) -> Result<CommandConfig, Failure> {
    let ClientConfig { bootstrap, ca_file, security, rack, registry } = match file {
        Some(file) => client_config::read_file(env, file, variables, warnings).map_err(Failure::usage)?,
        None => ClientConfig::default(),
    };
    let bootstrap = bootstrap.map_err(Failure::usage);
    let registry = registry.map_err(Failure::usage);
    Ok(CommandConfig { bootstrap, ca_file, security, rack, registry })
}
