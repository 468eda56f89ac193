//! Admin operations, as functions of a [`Session`](crate::Session). Their results serialize to the JSON that the commands
//! print. A destructive operation has two steps, a plan that can be shown to the user and its execution.
pub mod acls;
pub mod balancing;
pub mod blocking_transactions;
pub mod broker_removal;
pub mod brokers;
pub mod change_risks;
pub mod checklist;
pub mod client_addresses;
pub mod clients;
pub mod cluster;
pub mod committed_offsets;
pub mod config_overrides;
pub mod config_units;
pub mod configs;
pub mod delete_records;
pub mod deleted_topics;
pub mod discards;
pub mod elections;
pub mod group_lag;
pub mod groups;
pub mod health;
mod health_causes;
pub mod health_effects;
pub mod health_problems;
pub mod health_summary;
pub mod history;
mod latest_rows_query;
pub mod links;
mod log_dir_usage;
pub mod log_dirs;
mod log_end_offsets;
pub mod maintenance;
pub mod move_health;
pub mod node_health;
pub mod offset_reset;
pub mod open_transactions;
pub mod operation_progress;
pub mod overview;
pub mod partition_health;
pub mod partition_moves;
pub mod partitions;
pub mod permissions;
pub mod quorum;
pub mod quotas;
pub mod reassignments;
pub mod schema_registry;
mod setting_readers;
mod share_groups;
mod streams_groups;
pub mod table_readers;
pub mod tables;
pub mod takeover;
pub mod tier_ownership;
pub mod tier_status;
pub mod tier_verification;
pub mod topic_layouts;
pub mod topic_repair;
pub mod topic_status;
pub mod topics;
pub mod traffic;
mod transaction_health;
pub mod transactions;
pub mod transactions_in_doubt;
pub mod users;
pub mod verification;

use crate::Error;

/// The outcome of an operation on several resources: the results of those that succeeded, and the errors of the others.
pub type PartialResult<T> = Result<(Vec<T>, Vec<Error>), Error>;

/// The longest string in Kafka's protocol.
pub const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// Fails if the name of `what` is empty, or too long for a request.
fn check_name(what: &str, name: &str) -> Result<(), Error> {
    match name.len() {
        1..=STRING_BYTES_MAX => Ok(()),
        length => {
            Err(Error::invalid_argument(format!("{what} must have from 1 to {STRING_BYTES_MAX} bytes, not {length}")))
        }
    }
}
