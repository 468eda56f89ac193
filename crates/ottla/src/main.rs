//! The `ottla` binary: parses the command line, and starts a node or runs a client command.
mod allocator;
mod banner;
mod dev_cluster;
mod logger_names;
mod logging_rate_limiter;
mod quorum_command;
mod server_command;
mod signals;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, CommandFactory, Parser, Subcommand};
use node_config::Profile;

/// A distributed log that speaks Apache Kafka's protocol. Without a command: `ottla dev`.
#[derive(Debug, Parser)]
#[command(name = "ottla", version)]
struct Ottla {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    dev: Dev,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a broker on this machine for development: port 9092 of localhost, data in ./ottla-data
    Dev(Dev),
    /// Start a broker with Kafka's defaults and a server.properties
    Server(Server),
    /// Repair the metadata log of a stopped node
    #[command(subcommand)]
    Quorum(quorum_command::QuorumCommand),
    #[command(flatten)]
    Client(cli::Command),
}

#[derive(Args, Debug)]
struct Dev {
    /// Keep the data in a new temporary directory, and remove it at the end
    #[arg(long)]
    ephemeral: bool,
    /// Start a cluster of this many brokers, each a process that may be killed; data in ./ottla-cluster
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=9))]
    brokers: u16,
    /// The port of the first broker of a cluster
    #[arg(long, default_value_t = dev_cluster::DEFAULT_PORT, requires = "brokers", value_parser = clap::value_parser!(u16).range(1024..=60000))]
    port: u16,
    #[command(flatten)]
    settings: SettingsArgs,
}

#[derive(Args, Debug)]
struct Server {
    /// Kafka's server.properties
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Stop when the parent process ends
    #[arg(long, hide = true)]
    ends_with_parent: bool,
    #[command(flatten)]
    settings: SettingsArgs,
}

#[derive(Args, Debug)]
struct SettingsArgs {
    /// Set a key of Kafka's configuration, whatever the file and the KAFKA_* variables say; may be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
    /// Refuse keys that Kafka does not know, instead of warning
    #[arg(long)]
    strict: bool,
}

fn main() -> ExitCode {
    env::process::disable_huge_pages();
    match cli::completions::print_candidates(Ottla::command, env::process::arguments()) {
        Ok(false) => {}
        Ok(true) => return ExitCode::SUCCESS,
        // Shell completion prints no error, since it would end up in the user's command line.
        Err(_) => return ExitCode::FAILURE,
    }
    let ottla = match Ottla::try_parse_from(env::process::arguments()) {
        Ok(ottla) => ottla,
        Err(error) => {
            let _ = error.print();
            return ExitCode::from(if error.use_stderr() { 2 } else { 0 });
        }
    };
    match ottla.command.unwrap_or(Command::Dev(ottla.dev)) {
        Command::Dev(Dev { ephemeral, brokers, port, settings: SettingsArgs { overrides, strict } }) => match brokers {
            1 => server_command::run(server_command::ServerOptions {
                profile: Profile::Dev,
                file: None,
                overrides,
                strict,
                ephemeral,
                ends_with_parent: false,
            }),
            _ => dev_cluster::run(dev_cluster::Cluster { brokers, port, overrides, strict, ephemeral }),
        },
        Command::Server(Server { config, ends_with_parent, settings: SettingsArgs { overrides, strict } }) => {
            server_command::run(server_command::ServerOptions {
                profile: Profile::Server,
                file: config,
                overrides,
                strict,
                ephemeral: false,
                ends_with_parent,
            })
        }
        Command::Quorum(command) => run_command(async |env, mut console| {
            cli::finish(quorum_command::run(command, env, &mut console).await, console)
        }),
        Command::Client(command) => run_command(async |env, console| cli::run(command, env, console).await),
    }
}

fn run_command(command: impl AsyncFnOnce(env::Env, cli::Console) -> u8) -> ExitCode {
    let runtime = match env::real::Runtime::new(1) {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("ottla: threads cannot be started: {error}");
            return ExitCode::FAILURE;
        }
    };
    let code = runtime.block_on(async {
        let env = server_command::with_tls(env::real::env());
        match cli::Console::standard(&env) {
            Ok(console) => command(env, console).await,
            Err(error) => {
                eprintln!("ottla: the console cannot be opened: {error}");
                1
            }
        }
    });
    runtime.shutdown_in_background();
    ExitCode::from(code)
}
