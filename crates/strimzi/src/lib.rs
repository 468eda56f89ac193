//! What a node does in a pod of the Strimzi operator, in the place of the scripts, the Java agent and the config provider
//! of Strimzi's own image (docs/strimzi.md). `node-config/strimzi` has the rules for the configuration.
mod broker_state;
mod kubernetes_api;
mod metadata_move;
pub mod pod_files;
mod volumes;

pub use broker_state::BrokerState;
pub use kubernetes_api::read_object;
pub use volumes::{VolumeState, prepare_volumes};
