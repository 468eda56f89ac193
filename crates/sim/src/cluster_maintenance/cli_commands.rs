//! Runs `ottla` command lines against the simulated cluster, as an administrator would type them.
use std::cell::Cell;
use std::future::poll_fn;
use std::io::{self, Write};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};

use clap::Parser;
use cli::Console;
use env::sim::World;
use serde_json::Value;

use super::hosts::Hosts;

thread_local! {
    /// The running command. Its future is not `Send`, as a task must be, but a simulation never leaves its thread.
    static RUNNING: Cell<Option<Pin<Box<dyn Future<Output = u8>>>>> = const { Cell::new(None) };
}

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: cli::Command,
}

#[derive(Clone, Default)]
struct Output(Arc<Mutex<Vec<u8>>>);

/// Returns the election command that `ottla cluster health` suggests, or the command's output as the error.
pub async fn advised_election(world: &World, hosts: &Hosts) -> Result<String, String> {
    let output = run(world, hosts, "ottla cluster health -o json").await;
    let health: Value = output.lines().find_map(|line| serde_json::from_str(line).ok()).unwrap_or_default();
    health["elections_waiting"]["command"].as_str().map(str::to_owned).ok_or(output)
}

/// Runs a command line against the running brokers, and returns its stdout and stderr.
pub async fn run(world: &World, hosts: &Hosts, line: &str) -> String {
    let brokers: Vec<String> = hosts.serving().into_iter().map(|broker| hosts.address(broker).to_string()).collect();
    let line = format!("{line} -b {}", brokers.join(","));
    let arguments = Arguments::try_parse_from(line.split(' ')).unwrap_or_else(|error| panic!("{line}: {error}"));
    let output = Output::default();
    let (stdout, stderr) = (Box::new(output.clone()), Box::new(output.clone()));
    let console = Console::new(Box::new(io::empty()), stdout, stderr, Box::pin(std::future::pending()));
    RUNNING.set(Some(Box::pin(cli::run(arguments.command, world.env(), console))));
    poll_fn(|context| {
        let mut command = RUNNING.take().expect("a command runs");
        let polled = command.as_mut().poll(context);
        RUNNING.set(polled.is_pending().then_some(command));
        polled
    })
    .await;
    String::from_utf8_lossy(&output.0.lock().unwrap_or_else(PoisonError::into_inner)).trim_end().to_owned()
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
