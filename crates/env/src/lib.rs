//! A node's access to the operating system: clock, random numbers, disk, network, TLS, tasks and threads. Each is a
//! trait with a real implementation (`real`) and a simulated one (`sim`, a feature), so that a whole cluster can run in
//! one deterministic process. Other crates must not use these resources directly; `cargo xtask tidy` checks that.
#[cfg(not(unix))]
compile_error!("Ottla needs Linux, or macOS for development. On Windows, use WSL 2 or the container image.");

pub mod aws;
mod backoff;
pub mod buffer;
pub mod child_process;
pub mod clock;
pub mod collections;
pub mod counters;
pub mod disk;
pub mod join;
pub mod net;
pub mod objects;
mod os;
pub mod process;
#[cfg(feature = "race-search")]
mod race_search;
pub mod real;
pub mod rng;
#[cfg(feature = "sim")]
pub mod sim;
pub mod spawn;
pub mod sync;
pub mod tls;

use std::sync::Arc;

pub use backoff::Backoff;
pub use buffer::AlignedBuffer;
pub use clock::{Clock, ClusterTime, Instant};
pub use disk::{Disk, File, OpenOptions};
pub use net::{Connection, ListenOptions, Listener, Net};
pub use objects::{ObjectStores, Objects};
pub use rng::Rng;
pub use spawn::{Next, Spawn, Worker, WorkerHandle, one_shot_worker, run_blocking, yield_now};
pub use tls::{Tls, TlsClient, TlsServer};

pub type BoxFuture<T> = std::pin::Pin<Box<dyn Future<Output = T> + Send>>;

/// The clock, disk, network and other system resources of one node. Clones are cheap and share them.
#[derive(Clone)]
pub struct Env {
    pub clock: Arc<dyn Clock>,
    pub disk: Arc<dyn Disk>,
    pub net: Arc<dyn Net>,
    pub rng: Arc<dyn Rng>,
    pub spawn: Arc<dyn Spawn>,
    /// The TLS implementation, if the binary provides one.
    pub tls: Option<Arc<dyn Tls>>,
    /// The object stores other than directories, if the binary provides them.
    pub stores: Option<Arc<dyn ObjectStores>>,
}
