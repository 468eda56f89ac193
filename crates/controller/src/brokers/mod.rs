//! The life of a broker as the controller sees it: it registers, sends heartbeats, serves, falls silent, shuts down,
//! and is unregistered. The rules are those of Kafka's `ClusterControlManager` and `BrokerHeartbeatManager`.

mod fencing;
mod heartbeat;
mod registration;

pub use self::fencing::{suspect, sweep, unregister, unregister_refused};
pub use self::heartbeat::{heartbeat, heartbeat_refused};
pub use self::registration::{OldProcess, register, register_refused};
