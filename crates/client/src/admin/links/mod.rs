//! The operator's side of cluster links: their status, and the plans of changes. The brokers read the other cluster, and
//! the controller decides each change.
mod batch_comparison;
pub mod changes;
pub mod check;
mod key_comparison;
mod mirror_reader;
pub mod promotion;
mod query_routing;
pub mod registry_claim;
pub mod repair;
pub mod reversal;
mod status;
mod topic_access;
pub mod truncation_plan;
pub mod verification;

pub use self::topic_access::check_topics_visible;
pub use status::{describe, find, find_with_promotion_offsets, no_such_link, stored};
