//! Converts all directories of a stopped node in place, from Kafka's files to Ottla's and back. `storage::kafka_logs`
//! converts the partition logs of one directory, and this module orders the steps (docs/format.md). Everything blocks.
//!
//! Each direction has one commit point, a rename of `meta.properties` in the metadata directory. Before it, the old
//! program's files are complete and the work can be undone. After it, the new program's are, and the rest needs no space.
mod adoption;
mod file_owner;
mod give_back;
mod kafka_survey;
mod metadata_summary;
mod node_directories;
mod quorum_state;
mod refusal;
mod set_aside;

pub use adoption::Adoption;
pub use file_owner::unwritable_file;
pub use give_back::{DamagedRecords, GiveBackOptions, GiveBackOutcome, GiveBackReport, give_back, is_way_back_open};
pub use kafka_survey::{Size, Survey, survey};
pub use node_directories::{Owner, is_taking_over, owner};
pub use refusal::{Refusal, Refusals, permission_remedy};
