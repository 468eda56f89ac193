//! The world as it is: the kernel's clock, files and sockets, threads, tokio.
mod clock;
mod disk;
mod net;
mod resolver;
mod rng;
mod spawn;
mod syscalls;

use std::io;
use std::sync::Arc;

use tokio::runtime::Handle;

pub use clock::Clock;
pub use disk::Disk;
pub use net::Net;
pub use rng::Rng;
pub use spawn::Spawn;

use crate::Env;

/// Threads that run tasks. Dropping it ends the tasks, but not the workers, which stop themselves.
pub struct Runtime {
    /// This field comes first, so that it is dropped before the tasks are.
    shutdown: spawn::ShutdownGuard,
    tokio: tokio::runtime::Runtime,
}

impl Runtime {
    /// `worker_threads` run tasks, at least one. No commit is faster than a hand-over between busy threads, so a broker uses
    /// fewer threads than it has cores.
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

    /// Ends without waiting for threads that are blocked in the kernel, such as by the look-up of a name.
    pub fn shutdown_in_background(self) {
        drop(self.shutdown);
        self.tokio.shutdown_background();
    }
}

/// The world of the runtime in whose task this is called.
pub fn env() -> Env {
    env_of(Handle::current())
}

/// Threads that can run at once: the machine's cores, or what the process may use of them.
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
    }
}
