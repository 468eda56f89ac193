//! Share groups (KIP-932) on a broker: share partitions, share sessions, the share coordinator, and its persister.
pub mod coordinator;
pub mod latest_offsets;
pub mod partitions;
pub mod persister;
pub mod sessions;
