//! The production implementation of `Env`: the kernel's clock, files and sockets, OS threads, and tokio.
mod busy_wait;
mod clock;
mod disk;
mod inline_polls;
mod net;
mod resolver;
mod rng;
mod spawn;
mod wake_signal;

use std::io;
use std::sync::Arc;

use tokio::runtime::Handle;

pub use clock::Clock;
pub use disk::Disk;
pub use net::Net;
pub use rng::Rng;
pub use spawn::Spawn;

use crate::Env;

/// The tokio runtime. Dropping it cancels all tasks, but not the worker threads, which stop themselves.
pub struct Runtime {
    /// This field comes first, so that its drop signals the shutdown before tokio drops the tasks.
    shutdown: spawn::ShutdownGuard,
    tokio: tokio::runtime::Runtime,
}

impl Runtime {
    /// Starts `worker_threads` tokio threads, at least one. Hand-offs between busy threads add to the commit latency,
    /// so a broker uses fewer threads than it has cores.
    pub fn new(worker_threads: usize) -> io::Result<Self> {
        let tokio = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(worker_threads.max(1))
            .thread_name("tasks")
            .enable_all()
            .build()?;
        Ok(Self { shutdown: spawn::ShutdownGuard::default(), tokio })
    }

    pub fn env(&self) -> Env {
        let handle = self.tokio.handle();
        Env { spawn: Arc::new(Spawn::guarded(handle.clone(), &self.shutdown)), ..env_of(handle.clone()) }
    }

    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.tokio.block_on(future)
    }

    /// Shuts down without waiting for threads that are blocked in the kernel, for example in a DNS lookup.
    pub fn shutdown_in_background(self) {
        drop(self.shutdown);
        self.tokio.shutdown_background();
    }
}

/// The `Env` of the tokio runtime that runs the calling task.
pub fn env() -> Env {
    env_of(Handle::current())
}

/// The number of CPU cores that this process may use.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get())
}

fn env_of(handle: Handle) -> Env {
    Env {
        clock: Arc::new(Clock),
        disk: Arc::new(Disk),
        net: Arc::new(Net::new(handle.clone())),
        rng: Arc::new(Rng),
        spawn: Arc::new(Spawn::new(handle)),
        tls: None,
        stores: None,
    }
}
