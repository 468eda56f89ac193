//! The handlers that describe and manage the logs of partitions.
pub(crate) mod delete_records;
pub(crate) mod describe_producers;
pub(crate) mod list_offsets;
pub(crate) mod log_dirs;
pub(crate) mod offset_for_leader_epoch;
