//! The deterministic simulator: disks that lose unsynced data, a network with delays and partitions, clocks that jump,
//! and a single thread that runs all nodes of a cluster. The same seed always produces the same run.
mod bandwidth;
mod clock;
pub mod disk;
mod event_queue;
mod host;
mod net;
mod random;
mod settings;
mod simulator_event_loop;
mod thread;

pub use disk::Disk;
pub use host::Host;
pub use random::SeededRng;
pub use settings::{Settings, Trace};
pub use simulator_event_loop::{Report, World, simulate};
