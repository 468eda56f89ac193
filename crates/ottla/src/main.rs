//! The `ottla` binary: parses the command line, and starts a node or runs a client command.
mod allocator;
mod banner;
mod config_loading;
mod dev_bucket;
mod dev_cluster;
mod dev_ports;
mod init_command;
mod log_output;
mod logger_names;
mod logging_rate_limiter;
mod quorum_command;
mod ready_line;
mod restore_command;
mod server_command;
mod service_manager;
mod signals;
mod strimzi_start;
mod takeover_command;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, CommandFactory, Parser, Subcommand};
use node_config::Profile;

use crate::dev_ports::{DEFAULT_PORT, Reservation};
use crate::server_command::{ServerOptions, Supervision};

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
    /// Replace the nodes of a running Apache Kafka cluster one by one, or give them back
    #[command(subcommand)]
    Takeover(takeover_command::TakeoverCommand),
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
    /// The port of the first broker, from which the other ports follow (9092); with 0, every listener gets a free port
    #[arg(long, value_parser = dev_ports::parse)]
    port: Option<u16>,
    /// Print one line of JSON with the addresses to stdout when the brokers are ready
    #[arg(long)]
    ready_json: bool,
    /// Stop when stdin is closed, as it is when the program at the other end of a pipe ends
    #[arg(long)]
    stop_with_stdin: bool,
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
    kerberos::use_java_krb5_conf();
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
        Command::Dev(dev) => run_dev(dev),
        Command::Server(Server { config, ends_with_parent, settings: SettingsArgs { overrides, strict } }) => {
            server_command::run(ServerOptions {
                profile: Profile::Server,
                file: config,
                overrides,
                strict,
                ephemeral: false,
                supervision: Supervision { ends_with_parent, ..Supervision::default() },
            })
        }
        Command::Quorum(command) => run_command(async |env, mut console| {
            cli::finish(quorum_command::run(command, env, &mut console).await, console)
        }),
        Command::Takeover(command) => run_command(async |env, mut console| {
            cli::finish(takeover_command::run(command, env, &mut console).await, console)
        }),
        Command::Client(cli::Command::Cluster(cli::ClusterCommand::Init(init))) => {
            run_command(async |env, mut console| cli::finish(init_command::run(&init, &env, &mut console), console))
        }
        Command::Client(cli::Command::Cluster(cli::ClusterCommand::Restore(restore))) => {
            run_command(async |env, mut console| {
                cli::finish(Box::pin(restore_command::run(restore, env, &mut console)).await, console)
            })
        }
        Command::Client(command @ cli::Command::Bench(cli::BenchCommand::Run(_))) => {
            // Its many clients need sockets and threads. It leaves half of the cores, since brokers may share the machine.
            let _ = env::process::raise_open_files_limit();
            let threads = env::real::cores() / 2;
            run_command_on(threads, async |env, console| cli::run(command, env, console).await)
        }
        Command::Client(command) => run_command(async |env, console| cli::run(command, env, console).await),
    }
}

fn run_dev(dev: Dev) -> ExitCode {
    let Dev { ephemeral, brokers, port, ready_json, stop_with_stdin, settings: SettingsArgs { overrides, strict } } =
        dev;
    let supervision = Supervision { ready_json, stop_with_stdin, ends_with_parent: false };
    // A single broker without --port takes its listeners from the defaults and the variables.
    let first_port = port.or((brokers > 1).then_some(DEFAULT_PORT));
    let reservation = match first_port.map(|port| Reservation::new(port, brokers)).transpose() {
        Ok(reservation) => reservation,
        Err(error) => {
            eprintln!("ottla: no free ports can be reserved: {error}");
            return ExitCode::FAILURE;
        }
    };
    let ports = reservation.as_ref().map_or(&[][..], |reservation| &reservation.brokers);
    if brokers > 1 {
        return dev_cluster::run(dev_cluster::Cluster { ports, overrides, strict, ephemeral, supervision });
    }
    // The user's overrides come last, so that they take precedence.
    let overrides = ports.iter().flat_map(|ports| ports.settings(false)).chain(overrides).collect();
    server_command::run(ServerOptions { profile: Profile::Dev, file: None, overrides, strict, ephemeral, supervision })
}

fn run_command(command: impl AsyncFnOnce(env::Env, cli::Console) -> u8) -> ExitCode {
    run_command_on(1, command)
}

fn run_command_on(task_threads: usize, command: impl AsyncFnOnce(env::Env, cli::Console) -> u8) -> ExitCode {
    let runtime = match env::real::Runtime::new(task_threads) {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("ottla: threads cannot be started: {error}");
            return ExitCode::FAILURE;
        }
    };
    let code = runtime.block_on(async {
        let env = server_command::with_providers(env::real::env());
        match cli::Console::standard(&env) {
            Ok(mut console) => {
                connect_as_pod(&env, &mut console);
                command(env, console).await
            }
            Err(error) => {
                eprintln!("ottla: the console cannot be opened: {error}");
                1
            }
        }
    });

    // A shutdown would drop the tasks one by one, and those that still run would log the end of the others as errors.
    std::mem::forget(runtime);
    ExitCode::from(code)
}

/// In a pod of Strimzi's, a command connects as the pod's node does, unless it is given other credentials.
fn connect_as_pod(env: &env::Env, console: &mut cli::Console) {
    const VARIABLE: &str = "KAFKA_COMMAND_CONFIG";
    if console.variables.iter().all(|(name, _)| name != VARIABLE)
        && let Some(path) = strimzi::pod_files::command_config(&*env.disk)
    {
        console.variables.push((VARIABLE.to_owned(), path.display().to_string()));
    }
}
