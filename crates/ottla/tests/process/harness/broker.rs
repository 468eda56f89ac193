//! A node that has begun to listen for clients.
use std::net::SocketAddr;
use std::ops::Deref;
use std::process::Command;

use super::{ExitResult, NodeProcess, Signal, TestDir, address_after, ottla};

pub struct Broker {
    process: NodeProcess,
    /// The address of the first listener.
    pub address: SocketAddr,
}

/// Arguments of a broker on a free port of 127.0.0.1, without HTTP, with its data in `ottla-data`.
pub const QUIET: &[&str] = &["--override", "listeners=PLAINTEXT://127.0.0.1:0", "--override", "ottla.http.listener="];

impl Broker {
    #[track_caller]
    pub fn start(home: &TestDir) -> Broker {
        Self::start_with(home, QUIET)
    }

    #[track_caller]
    pub fn start_with(home: &TestDir, arguments: &[&str]) -> Broker {
        Self::spawn(ottla(home, arguments))
    }

    #[track_caller]
    pub fn spawn(command: Command) -> Broker {
        Self::spawn_with(command, "PLAINTEXT")
    }

    /// Starts a broker whose first listener has this name.
    #[track_caller]
    pub fn spawn_with(command: Command, listener: &str) -> Broker {
        let process = NodeProcess::spawn(command);
        let listening = format!("listening on {listener}://");
        let address = address_after(&process.err.wait_for(&listening), &listening);
        Broker { process, address }
    }

    #[track_caller]
    pub fn ended(self) -> ExitResult {
        self.process.ended()
    }

    #[track_caller]
    pub fn stop(self, signal: Signal) -> ExitResult {
        self.process.stop(signal)
    }

    pub fn kill(self) {
        self.process.kill();
    }
}

impl Deref for Broker {
    type Target = NodeProcess;

    fn deref(&self) -> &NodeProcess {
        &self.process
    }
}
