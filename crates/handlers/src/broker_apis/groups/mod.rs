//! The handlers for classic, consumer and streams groups, and for committed offsets.
pub(crate) mod classic_groups;
pub(crate) mod consumer_groups;
pub(crate) mod group_admin;
pub(crate) mod offsets;
pub(crate) mod streams_groups;
