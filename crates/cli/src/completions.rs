//! `ottla completions` prints the script with which a shell completes commands, options, and the names of existing topics,
//! groups and transactional ids. At each Tab the shell runs `ottla` (`answer`), which has one second to ask the cluster.
use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::time::Duration;

use clap::{Args, ValueEnum};
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate};
use clap_complete::env::{CompleteEnv, Shells};
use client::admin::{groups, topics, transactions};
use client::{Address, ConnectionOptions, Error, Session};
use env::{BoxFuture, Env};

use crate::console::Console;
use crate::failure::Failure;
use crate::login::secured;

#[derive(Args, Debug)]
pub struct Completions {
    /// Shell that reads the script, for example: source <(ottla completions bash)
    #[arg(value_enum)]
    shell: Shell,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
enum Shell {
    Bash,
    Fish,
    Zsh,
}

/// A shell sets this variable when it wants candidates, not a command.
const VARIABLE: &str = "COMPLETE";
/// Longest wait for the cluster after somebody has pressed Tab.
const TIME_MAX: Duration = Duration::from_secs(1);

pub fn run(completions: &Completions, console: &mut Console) -> Result<(), Failure> {
    let name = match completions.shell {
        Shell::Bash => "bash",
        Shell::Fish => "fish",
        Shell::Zsh => "zsh",
    };
    let shells = Shells::builtins();
    let shell = shells.completer(name).expect("clap_complete knows these");
    let mut script = Vec::new();
    shell.write_registration(VARIABLE, "ottla", "ottla", "ottla", &mut script)?;
    console.write(&script)
}

/// Answers a shell that asks for candidates. False if the process was started to run a command.
pub fn answer(command: fn() -> clap::Command, arguments: Vec<OsString>) -> Result<bool, clap::Error> {
    CompleteEnv::with_factory(command).var(VARIABLE).try_complete(arguments, Some(Path::new(".")))
}

/// The names that a cluster can complete.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Names {
    Groups,
    Topics,
    TransactionalIds,
}

pub(crate) fn topics() -> ArgValueCompleter {
    ArgValueCompleter::new(|start: &OsStr| candidates(Names::Topics, start))
}

pub(crate) fn groups() -> ArgValueCompleter {
    ArgValueCompleter::new(|start: &OsStr| candidates(Names::Groups, start))
}

pub(crate) fn transactional_ids() -> ArgValueCompleter {
    ArgValueCompleter::new(|start: &OsStr| candidates(Names::TransactionalIds, start))
}

/// Any failure yields no names, since a shell that waits for Tab has no place for an error.
fn candidates(names: Names, start: &OsStr) -> Vec<CompletionCandidate> {
    let Some(start) = start.to_str() else { return Vec::new() };
    let (bootstrap, Ok(runtime)) = (bootstrap(), env::real::Runtime::new(1)) else { return Vec::new() };
    let found = runtime.block_on(async {
        let env = env::real::env();
        match written(&["--command-config"], "KAFKA_COMMAND_CONFIG") {
            // This environment has no TLS, so names from a cluster that needs it are not completed.
            Some(file) => match secured(&env, Path::new(&file), &env::process::variables(), &mut Vec::new()) {
                Ok(env) => live(env, &bootstrap, names).await,
                Err(_) => Vec::new(),
            },
            None => live(env, &bootstrap, names).await,
        }
    });
    found.into_iter().filter(|name| name.starts_with(start)).map(CompletionCandidate::new).collect()
}

fn bootstrap() -> String {
    let names = ["--bootstrap-server", "-b", "--bootstrap", "--bootstrap-servers"];
    written(&names, "KAFKA_BOOTSTRAP_SERVERS").unwrap_or_else(|| "localhost:9092".to_owned())
}

/// The value that the command would use: that of the option if the line has it already, else that of the variable.
fn written(names: &[&str], variable: &str) -> Option<String> {
    let words: Vec<String> =
        env::process::arguments().into_iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let option = words.windows(2).find(|pair| names.contains(&pair[0].as_str())).map(|pair| pair[1].clone());
    let joined = || words.iter().find_map(|word| word.strip_prefix(names[0])?.strip_prefix('=').map(str::to_owned));
    let of_variable = || env::process::variables().into_iter().find(|(name, _)| name == variable);
    option.or_else(joined).or_else(|| of_variable().map(|(_, value)| value))
}

/// The names that exist now; none if the cluster does not answer in time.
pub async fn live(env: Env, bootstrap: &str, names: Names) -> Vec<String> {
    let Ok(addresses) = Address::parse_list(bootstrap) else { return Vec::new() };
    let options =
        ConnectionOptions { connect_timeout: TIME_MAX, request_timeout: TIME_MAX, ..ConnectionOptions::default() };
    let session = Session::new(env.clone(), addresses, options);
    let deadline = env.clock.now() + TIME_MAX;
    let asked: BoxFuture<Result<Vec<String>, Error>> = Box::pin(async move {
        Ok(match names {
            Names::Groups => groups::list(&session).await?.into_iter().map(|listing| listing.group).collect(),
            Names::Topics => topics::list(&session, false).await?.into_iter().map(|listing| listing.topic).collect(),
            Names::TransactionalIds => transactions::ids(&session).await?,
        })
    });
    tokio::select! {
        biased;
        found = asked => found.unwrap_or_default(),
        () = env.clock.sleep_until(deadline) => Vec::new(),
    }
}
