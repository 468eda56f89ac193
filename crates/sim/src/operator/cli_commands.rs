//! Runs `ottla` command lines against the simulated cluster, as an administrator would type them.
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, Write};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Context;

use clap::Parser;
use cli::Console;
use env::sim::World;
use serde_json::Value;

use super::hosts::Hosts;

/// A command that ends with its exit code.
type RunningCommand = Pin<Box<dyn Future<Output = u8>>>;

thread_local! {
    /// The running commands. Their futures are not `Send`, as a task must be, but a simulation never leaves its thread.
    static RUNNING: RefCell<BTreeMap<u64, RunningCommand>> = const { RefCell::new(BTreeMap::new()) };
    static STARTED: Cell<u64> = const { Cell::new(0) };
}

/// The key of a command in [`RUNNING`]. Dropping it kills the command.
struct Process(u64);

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: cli::Command,
}

#[derive(Clone, Default)]
struct Output(Arc<Mutex<Vec<u8>>>);

/// Returns the election command that `ottla cluster health` suggests, or the command's output as the error.
pub async fn advised_election(world: &World, hosts: &Hosts) -> Result<String, String> {
    let output = run(world, hosts, "ottla cluster health -o json").await.unwrap_or_else(|output| output);
    let health: Value = output.lines().find_map(|line| serde_json::from_str(line).ok()).unwrap_or_default();
    health["elections_waiting"]["command"].as_str().map(str::to_owned).ok_or(output)
}

/// Runs a command line against the running brokers, and returns its stdout and stderr, as an error if it has failed.
pub async fn run(world: &World, hosts: &Hosts, line: &str) -> Result<String, String> {
    run_with_reply(world, hosts, line, None).await
}

/// Like [`run`], but the command may ask a question, which gets this line as its reply.
pub async fn run_at_terminal(world: &World, hosts: &Hosts, line: &str, reply: &'static str) -> Result<String, String> {
    run_with_reply(world, hosts, line, Some(reply)).await
}

async fn run_with_reply(
    world: &World,
    hosts: &Hosts,
    line: &str,
    reply: Option<&'static str>,
) -> Result<String, String> {
    let brokers: Vec<String> =
        hosts.bootstrap_servers().into_iter().map(|broker| hosts.address(broker).to_string()).collect();
    let line = format!("{line} -b {}", brokers.join(","));
    let arguments = Arguments::try_parse_from(line.split(' ')).unwrap_or_else(|error| panic!("{line}: {error}"));
    let output = Output::default();
    let (stdout, stderr) = (Box::new(output.clone()), Box::new(output.clone()));
    let stdin = Box::new(reply.unwrap_or_default().as_bytes());
    let mut console = Console::new(stdin, stdout, stderr, Box::pin(std::future::pending()));
    console.input_is_terminal = reply.is_some();

    let process = Process(STARTED.replace(STARTED.get() + 1));
    RUNNING.with_borrow_mut(|running| {
        running.insert(process.0, Box::pin(cli::run(arguments.command, hosts.secure(&world.env()), console)))
    });
    let poll = |context: &mut Context<'_>| {
        RUNNING.with_borrow_mut(|running| running.get_mut(&process.0).expect("it runs").as_mut().poll(context))
    };
    let exit_code = poll_fn(poll).await;
    let text = String::from_utf8_lossy(&output.0.lock().unwrap_or_else(PoisonError::into_inner)).trim_end().to_owned();
    if exit_code == 0 { Ok(text) } else { Err(text) }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(RUNNING.with_borrow_mut(|running| running.remove(&self.0)));
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
