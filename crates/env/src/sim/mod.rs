//! The simulated world: a disk that loses what was not synced, a network that delays and cuts, a clock that jumps, and
//! one thread that runs every node of a cluster. Nothing in it reads the machine: one seed gives one history.
mod clock;
pub mod disk;
mod event_queue;
mod host;
mod net;
mod random;
mod settings;
mod thread;
mod world;

pub use disk::Disk;
pub use host::Host;
pub use random::SeededRng;
pub use settings::{Settings, Trace};
pub use world::{Report, World, simulate};
