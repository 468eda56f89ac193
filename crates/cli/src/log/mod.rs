//! `ottla log` inspects a data directory while no broker runs on it. It only reads, so it also works on a copy and on a
//! read-only file system.
mod dump;
mod stray_logs;
mod verify;

use clap::Subcommand;
use env::{Env, Next, Worker};
use tokio::sync::mpsc;

use crate::command_error::Failure;
use crate::standard_streams::Console;

#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Print the contents of log files, indexes, the journal, checkpoints and the metadata log
    Dump(dump::Dump),
    /// Check every file of data directories and report damage
    Verify(verify::Verify),
}

pub async fn run(command: LogCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        LogCommand::Dump(dump) => dump::run(dump, env, console).await,
        LogCommand::Verify(verify) => verify::run(verify, env, console).await,
    }
}

/// The most results of a background job that may be queued for printing.
const QUEUED_RESULTS_MAX: usize = 1024;

/// Runs `job`, which does blocking disk I/O, on its own thread. Passes its results to `take` until the job ends or the
/// user presses Ctrl-C.
async fn on_a_thread<T: Send + 'static>(
    env: &Env,
    console: &mut Console,
    job: impl FnOnce(&mpsc::Sender<T>) + Send + 'static,
    mut take: impl FnMut(&mut Console, T) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let (sender, mut said) = mpsc::channel(QUEUED_RESULTS_MAX);
    let _worker = env.spawn.worker("log", Box::new(OneShotWorker { job: Some((job, sender)) }));
    let mut interrupted = console.interrupted();
    loop {
        tokio::select! {
            biased;
            next = said.recv() => match next {
                Some(next) => take(console, next)?,
                None => return Ok(()),
            },
            () = interrupted.as_mut() => return Err(Failure::interrupted()),
        }
    }
}

struct OneShotWorker<J, T> {
    job: Option<(J, mpsc::Sender<T>)>,
}

impl<J: FnOnce(&mpsc::Sender<T>) + Send, T: Send> Worker for OneShotWorker<J, T> {
    fn step(&mut self) -> Next {
        if let Some((job, sender)) = self.job.take() {
            job(&sender);
        }
        Next::Stop
    }
}
