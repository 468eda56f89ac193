//! The lifecycle of brokers: registration, heartbeats, fencing, controlled shutdown and unregistration. The rules are
//! those of Kafka's `ClusterControlManager` and `BrokerHeartbeatManager`.

mod fencing;
mod heartbeat;
mod registration;

pub use self::fencing::{remove_registration, suspect, sweep, unregister, unregister_refused};
pub use self::heartbeat::{heartbeat, heartbeat_refused};
pub use self::registration::{OldProcess, register, register_refused};
