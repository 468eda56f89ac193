//! Loads a node's configuration for the server and for the commands that work on its directories. It recognises the file
//! that Strimzi generates, and gives the config providers their way to Kubernetes.
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use config_keys::InvalidValue;
use config_keys::providers::{Host, KubernetesApi, ObjectData, ObjectName};
use env::real::{Disk, Runtime};
use env::sync::Mutex;
use node_config::strimzi::SYSTEM_PROPERTIES;
use node_config::{Config, Profile, Sources};

use crate::dev_bucket;
use crate::server_command::with_providers;

pub const TAKEOVER: &str = "ottla.takeover=true";
/// A larger configuration file is refused.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The sources of a configuration, as they were read once.
pub struct ConfigSources {
    pub profile: Profile,
    pub file: Option<(PathBuf, Vec<u8>)>,
    pub variables: Vec<(String, String)>,
    pub overrides: Vec<String>,
    pub strict: bool,
    pub ephemeral: bool,
    kubernetes: PodApi,
}

impl ConfigSources {
    pub fn read(profile: Profile, path: Option<&Path>, overrides: Vec<String>) -> Result<ConfigSources, String> {
        let read = |path: &Path| match env::disk::read_file(&Disk, path, FILE_BYTES_MAX) {
            Ok(bytes) => Ok((path.to_owned(), bytes)),
            Err(error) => Err(format!("{}: {error}", path.display())),
        };
        let (file, variables, kubernetes) = (path.map(read).transpose()?, env::process::variables(), PodApi::default());
        let mut sources = Self { profile, file, variables, overrides, strict: false, ephemeral: false, kubernetes };

        if let Some(of_strimzi) = path.and_then(|path| strimzi::pod_files::overrides(&Disk, path)) {
            sources.profile = Profile::Strimzi;
            sources.overrides.splice(..0, of_strimzi);
            sources.add_system_properties();
        }
        Ok(sources)
    }

    /// Strimzi's start script adds these to the options of the JVM, where they may name a JAAS file or a proxy.
    fn add_system_properties(&mut self) {
        let options = ["KAFKA_OPTS", SYSTEM_PROPERTIES].map(|name| self.variable(name).unwrap_or_default()).join(" ");
        self.variables.retain(|(name, _)| name != "KAFKA_OPTS");
        self.variables.push(("KAFKA_OPTS".to_owned(), options));
    }

    pub fn variable(&self, name: &str) -> Option<&str> {
        Host::new(None, &self.variables).variable(name)
    }

    /// Calls `load` with these sources, and with the host on which their placeholders are resolved.
    pub fn with<T>(&self, load: impl FnOnce(&Sources<'_>, Host<'_>) -> T) -> T {
        let file = self.file.as_ref().map(|(path, bytes)| (path.display().to_string(), bytes));
        let sources = Sources {
            profile: self.profile,
            file: file.as_ref().map(|(name, bytes)| (name.as_str(), bytes.as_slice())),
            variables: &self.variables,
            overrides: &self.overrides,
            strict: self.strict,
            ephemeral: self.ephemeral,
        };
        load(&sources, Host { kubernetes: Some(&self.kubernetes), ..Host::new(Some(&Disk), &self.variables) })
    }

    /// Loads the configuration, and logs its warnings.
    pub fn load(&self) -> Result<Config, String> {
        let config = self.load_quietly()?;
        config.notes.iter().for_each(|note| tracing::warn!("{note}"));
        Ok(config)
    }

    /// Under Strimzi, only the volumes say whether the node takes over. Until then, what a takeover allows must load.
    pub fn load_before_start(&mut self) -> Result<Config, String> {
        if self.profile != Profile::Strimzi {
            return self.load();
        }

        self.overrides.push(TAKEOVER.to_owned());
        let config = self.load_quietly();
        self.overrides.pop();
        Ok(Config { is_takeover: false, ..config? })
    }

    fn load_quietly(&self) -> Result<Config, String> {
        let loaded = self.with(|sources, host| match self.profile {
            Profile::Dev => dev_bucket::load(sources, &Disk),
            Profile::Server | Profile::Strimzi => Config::load_on(sources, host),
        });
        loaded.map_err(|errors| errors.to_string())
    }
}

/// Reads each object once, so that a certificate and its key are of the same version.
#[derive(Default)]
struct PodApi(Mutex<BTreeMap<ObjectName, Result<ObjectData, InvalidValue>>>);

impl KubernetesApi for PodApi {
    fn read(&self, object: &ObjectName) -> Result<ObjectData, InvalidValue> {
        self.0.lock().entry(object.clone()).or_insert_with(|| read_blocking(object.clone())).clone()
    }
}

/// The request has a thread of its own, since a configuration is loaded both before and within other runtimes.
fn read_blocking(object: ObjectName) -> Result<ObjectData, InvalidValue> {
    let failed = |error: &dyn std::fmt::Display| InvalidValue {
        rule: format!("cannot be read without a thread: {error}"),
        remedy: "raise the limit on processes".to_owned(),
    };
    let runtime = Runtime::new(1).map_err(|error| failed(&error))?;

    let (env, (sender, outcome)) = (with_providers(runtime.env()), std::sync::mpsc::channel());
    let request =
        async move { drop(sender.send(strimzi::read_object(&env, &env::process::variables(), &object).await)) };
    runtime.env().spawn.task("Kubernetes API", Box::pin(request));
    let outcome = outcome.recv();

    runtime.shutdown_in_background();
    outcome.map_err(|error| failed(&error))?
}
