//! The configuration of a broker: Kafka's `server.properties`, `KAFKA_` variables, `--override`, and the defaults
//! beneath them, checked as a whole and brought into types. Reads no file and no variable itself: the caller passes
//! them in.
mod access;
mod cluster;
mod given;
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

#[cfg(test)]
mod tests;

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
    /// All environment variables of the process. Only `CLUSTER_ID` and those that begin with `KAFKA_` count.
    pub variables: &'a [(String, String)],
    /// Texts of the form `key=value`.
    pub overrides: &'a [String],
    /// Whether unknown keys are problems, and not only warnings.
    pub strict: bool,
    /// Whether the data is removed when the node stops.
    pub ephemeral: bool,
}

impl Config {
    /// Reads all sources, or says everything that is wrong with them.
    pub fn load(sources: &Sources<'_>) -> Result<Config, ConfigErrors> {
        let mut settings = Settings::defaults(sources.file.map_or("", |(name, _)| name));
        let mut given = given::Given::gather(sources, &mut settings);
        if given.problems.is_empty() {
            match typed::config(sources, settings) {
                Ok(mut config) => {
                    given.notes.append(&mut config.notes);
                    return Ok(Config { notes: given.notes, ..config });
                }
                Err(problems) => given.problems = problems,
            }
        }
        Err(ConfigErrors { problems: given.problems })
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
