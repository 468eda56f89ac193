//! The options with which a command connects to its cluster, and parsers of argument values that several commands
//! share.
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use client::{Address, ConnectionOptions, SecuritySettings, Session};
use config_keys::{Unit, refuse_ambiguous, with_suffix};
use env::Env;

use crate::command_config::{CommandConfig, RegistrySettings, read_file};
use crate::command_error::Failure;
use crate::standard_streams::Console;

pub const DEFAULT_BOOTSTRAP: &str = "localhost:9092";

/// Options of every command that contacts a cluster.
#[derive(Args, Clone, Debug)]
pub struct ConnectionArgs {
    /// Bootstrap servers, as comma-separated host:port [default: KAFKA_BOOTSTRAP_SERVERS, else bootstrap.servers of --command-config, else localhost:9092]
    #[arg(short, long, value_name = "HOST:PORT", visible_alias = "bootstrap", aliases = ["bootstrap-servers", "brokers"])]
    bootstrap_server: Option<String>,

    /// File of client properties, such as security.protocol and sasl.jaas.config [default: KAFKA_COMMAND_CONFIG]
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,

    /// Timeout of requests and their retries, such as 10s
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = duration)]
    timeout: Duration,
}

/// The options with their defaults applied and the command config read.
pub struct ConnectionSettings {
    pub bootstrap: Vec<Address>,
    /// The PEM file with the CAs that the command trusts, if they are in one.
    pub ca_file: Option<PathBuf>,
    pub options: ConnectionOptions,
    pub security: SecuritySettings,
    pub rack: Option<String>,
    pub registry: Result<RegistrySettings, Failure>,
}

impl ConnectionArgs {
    pub fn session(&self, env: &Env, console: &mut Console) -> Result<Session, Failure> {
        let ConnectionSettings { bootstrap, options, security, .. } = self.settings(env, console)?;
        Ok(Session::new(security.secure(env), bootstrap, options))
    }

    /// Returns a session with a second cluster. It takes only the timeout from these options, so that the credentials of
    /// one cluster are never sent to the other.
    pub fn other_session(
        &self,
        bootstrap: Vec<Address>,
        command_config: Option<&Path>,
        env: &Env,
        console: &mut Console,
    ) -> Result<Session, Failure> {
        let security = read_command_config(command_config, env, console)?.security;
        Ok(Session::new(security.secure(env), bootstrap, self.options()))
    }

    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Whether the user has said which cluster to contact, or how.
    pub fn names_cluster(&self, console: &Console) -> bool {
        let has_variable = console.variables.iter().any(|(name, _)| name == "KAFKA_BOOTSTRAP_SERVERS");
        self.bootstrap_server.is_some() || self.command_config.is_some() || has_variable
    }

    pub fn settings(&self, env: &Env, console: &mut Console) -> Result<ConnectionSettings, Failure> {
        let of_variable = || console.variables.iter().find(|(name, _)| name == "KAFKA_COMMAND_CONFIG");
        let file = self.command_config.clone().or_else(|| of_variable().map(|(_, file)| file.into()));
        let CommandConfig { bootstrap: of_file, ca_file, security, rack, registry } =
            read_command_config(file.as_deref(), env, console)?;

        let variable = console.variables.iter().find(|(name, _)| name == "KAFKA_BOOTSTRAP_SERVERS");
        let (text, whence) = match (&self.bootstrap_server, variable) {
            (Some(text), _) => (text.clone(), "--bootstrap-server"),
            (None, Some((_, text))) => (text.clone(), "KAFKA_BOOTSTRAP_SERVERS"),
            (None, None) => (of_file?.unwrap_or_else(|| DEFAULT_BOOTSTRAP.to_owned()), "bootstrap.servers"),
        };
        let bootstrap = Address::parse_list(&text).map_err(|bad| Failure::usage(format!("{whence}: {bad}")))?;
        Ok(ConnectionSettings { bootstrap, ca_file, options: self.options(), security, rack, registry })
    }

    fn options(&self) -> ConnectionOptions {
        ConnectionOptions {
            client_id: concat!("ottla-cli/", env!("CARGO_PKG_VERSION")).to_owned(),
            connect_timeout: self.timeout.min(Duration::from_secs(10)),
            request_timeout: self.timeout,
            ..ConnectionOptions::default()
        }
    }
}

fn read_command_config(file: Option<&Path>, env: &Env, console: &mut Console) -> Result<CommandConfig, Failure> {
    let mut warnings = Vec::new();
    let read = read_file(env, file, &console.variables, &mut warnings);
    warnings.into_iter().for_each(|warning| console.warn_once(warning));
    read
}

/// Returns a clap parser for an enum of another crate, which cannot derive `ValueEnum`.
pub fn one_of<T: Copy + Send + Sync + 'static, const N: usize>(
    all: [T; N],
    name: fn(T) -> &'static str,
) -> impl TypedValueParser<Value = T> {
    let by_name = move |text: String| all.into_iter().find(|value| name(*value).eq_ignore_ascii_case(&text));
    PossibleValuesParser::new(all.map(name)).map(move |text| by_name(text).expect("clap has validated the value"))
}

/// Parses a duration such as `500ms`, `10s`, `2m`, `1.5h` or `3d`, with the units of configs.
pub fn duration(text: &str) -> Result<Duration, String> {
    refuse_ambiguous(text, Unit::Milliseconds).map_err(|invalid| invalid.to_string())?;
    let ms = with_suffix(text, Unit::Milliseconds).map(|ms| Duration::from_millis(ms.unsigned_abs()));
    ms.ok_or_else(|| format!("`{text}` is not a duration such as 500ms, 10s, 5m, 2h or 7d"))
}

/// Parses a size such as `1000` or `64KiB`, with the units of configs.
pub fn size_in(allowed: RangeInclusive<u32>) -> impl Fn(&str) -> Result<u32, String> + Clone {
    move |text| {
        let bytes = text.parse().ok().or_else(|| u32::try_from(with_suffix(text, Unit::Bytes)?).ok());
        bytes.filter(|bytes| allowed.contains(bytes)).ok_or_else(|| {
            format!("`{text}` is not a size such as 1000 or 64KiB, from {} to {} bytes", allowed.start(), allowed.end())
        })
    }
}
