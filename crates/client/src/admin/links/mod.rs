//! The operator's side of cluster links: their status, and the plans of changes. The brokers read the other cluster, and
//! the controller decides each change.
mod status;

pub use status::describe;
