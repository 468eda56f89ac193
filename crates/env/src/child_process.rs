//! Starts and stops child processes of this program. Like `process`, this module has no simulated counterpart.
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{self, Command};

/// A child process. It has its own process group, so that Ctrl-C does not reach it.
pub struct Child {
    process: process::Child,
    handle: Handle,
}

/// Sends signals to a child process while another task waits for its exit.
#[derive(Clone, Copy, Debug)]
pub struct Handle(Pid);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ChildExit {
    Code(i32),
    /// The process was terminated by a signal.
    Killed,
}

/// Runs this executable with `arguments`, and appends its output to a file. Must be called in a tokio task.
pub fn start(arguments: &[String], output: &Path) -> io::Result<Child> {
    let output = std::fs::OpenOptions::new().create(true).append(true).open(output)?;
    let process = Command::new(std::env::current_exe()?)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output)
        .process_group(0)
        .spawn()?;
    let id = process.id().and_then(|id| Pid::from_raw(id as i32));
    let handle = Handle(id.ok_or_else(|| io::Error::other("the child process exited immediately"))?);
    Ok(Child { process, handle })
}

/// Makes this process get a SIGTERM when its parent ends, or on Linux the parent's thread that has started it.
pub fn end_with_parent() -> io::Result<()> {
    crate::os::end_with_parent()
}

impl Child {
    pub fn handle(&self) -> Handle {
        self.handle
    }

    pub async fn ended(mut self) -> io::Result<ChildExit> {
        Ok(of_status(self.process.wait().await?))
    }
}

impl Handle {
    pub fn id(self) -> i32 {
        self.0.as_raw_nonzero().get()
    }

    /// Sends SIGTERM to the child process. Does nothing if it has already exited.
    pub fn terminate(self) {
        let _ = kill_process(self.0, Signal::TERM);
    }

    pub fn kill(self) {
        let _ = kill_process(self.0, Signal::KILL);
    }
}

fn of_status(status: ExitStatus) -> ChildExit {
    match (status.code(), status.signal()) {
        (Some(code), _) => ChildExit::Code(code),
        _ => ChildExit::Killed,
    }
}
