//! Describes the changes that requests make to the cluster, for the audit log.
mod admin_operations;
pub(crate) mod broker_changes;
pub(crate) mod controller_changes;
