//! The configuration of a broker: Kafka's `server.properties`, `KAFKA_` variables, `--override`, and the defaults
//! beneath them, checked as a whole and brought into types. The caller passes in the file, the variables, and
//! the disk with the files to which they refer.
mod access;
mod classes;
mod cluster;
mod given;
mod image_secrets;
mod jaas_file;
mod listeners;
pub(crate) mod open_listeners;
mod page;
mod per_ip;
mod problem;
mod profile;
mod rules;
mod security;
mod settings;
mod typed;
mod variables;

#[cfg(test)]
mod source_tests;
#[cfg(test)]
mod tests;

use env::Disk;
use providers::Host;

use given::Given;

pub use access::AccessConfig;
pub use cluster::{ClusterConfig, QuorumConfig, Voter};
pub(crate) use listeners::dynamic;
pub use listeners::{Endpoint, Listener, SecurityProtocol};
pub use page::configuration_page;
pub(crate) use per_ip::per_ip_overrides;
pub use problem::{ConfigErrors, Problem};
pub use profile::{DEVIATIONS, Deviation, Profile};
pub(crate) use rules::SHARE_GROUP_BOUNDS;
pub use security::{ListenerSecurity, OwnCredentials, OwnLogin, SaslConfig, TokenConfig};
pub use settings::{Setting, Settings, Source};
pub use typed::{
    Config, FetchConfig, HttpListener, LogConfig, NetworkConfig, OffsetsConfig, QuotaConfig, ReplicationConfig,
    TopicDefaults,
};

/// Where settings come from, the weakest first; the profile is beneath all of them.
#[derive(Clone, Copy, Debug)]
pub struct Sources<'a> {
    pub profile: Profile,
    /// The name of the file, and its content.
    pub file: Option<(&'a str, &'a [u8])>,
    /// All environment variables of the process. `CLUSTER_ID` and those that begin with `KAFKA_` set keys.
    pub variables: &'a [(String, String)],
    /// Texts of the form `key=value`.
    pub overrides: &'a [String],
    /// Whether unknown keys are problems, and not only warnings.
    pub strict: bool,
    /// Whether the data is removed when the node stops.
    pub ephemeral: bool,
}

impl Config {
    /// Like [`Config::load_from`], on a machine without any of the files to which a configuration may refer.
    pub fn load(sources: &Sources<'_>) -> Result<Config, ConfigErrors> {
        Config::load_from(sources, None)
    }

    /// Reads all sources, or says everything that is wrong with them. `disk` has the files of config providers, the JAAS
    /// file, and the secrets of Kafka's images.
    pub fn load_from(sources: &Sources<'_>, disk: Option<&dyn Disk>) -> Result<Config, ConfigErrors> {
        let host = Host { disk, variables: sources.variables };
        let mut settings = Settings::defaults(sources.file.map_or("", |(name, _)| name));
        let Given { mut problems, mut notes, .. } = Given::gather(sources, host, &mut settings);
        problems.extend(classes::refused(&settings));
        if !problems.is_empty() {
            return Err(ConfigErrors { problems });
        }
        settings.jaas_file = jaas_file::read(host, &mut notes);
        let unsupported_classes = classes::unsupported(&settings);
        let completed = image_secrets::add(host, &settings, &mut notes);
        let loaded = completed.and_then(|completed| typed::config(sources, completed)).or_else(|problems| {
            // Earlier releases ignored the images' variables, so a configuration that is complete without them must start.
            let Ok(config) = typed::config(sources, settings.clone()) else { return Err(problems) };
            let ignored = "the variables that name files in /etc/kafka/secrets are ignored";
            notes.extend(problems.iter().map(|problem| format!("{ignored}: {problem}")));
            Ok(config)
        });
        match loaded {
            Ok(mut config) => {
                notes.append(&mut config.notes);
                Ok(Config { notes, unsupported_classes, ..config })
            }
            Err(mut problems) => {
                jaas_file::mention(&settings, &mut problems);
                problems.extend(unsupported_classes);
                Err(ConfigErrors { problems })
            }
        }
    }

    /// The configuration of `ottla dev` for tests: one listener on 127.0.0.1, and no HTTP. With port 0 the system
    /// chooses a free port.
    pub fn for_tests(log_dir: &str, port: u16) -> Config {
        Config::for_tests_at(log_dir, "127.0.0.1", port)
    }

    /// Like [`Config::for_tests`], on another address of this machine.
    pub fn for_tests_at(log_dir: &str, host: &str, port: u16) -> Config {
        let overrides = [
            format!("listeners=PLAINTEXT://{host}:{port}"),
            format!("log.dirs={log_dir}"),
            "ottla.http.listener=".to_owned(),
        ];
        let sources = Sources {
            profile: Profile::Dev,
            file: None,
            variables: &[],
            overrides: &overrides,
            strict: true,
            ephemeral: false,
        };
        Config::load(&sources).unwrap_or_else(|errors| panic!("{errors}"))
    }
}
