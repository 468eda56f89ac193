//! Converts the partition logs of one log directory from Kafka's form to Ottla's (adoption) and back, without copying a
//! segment. docs/format.md says what becomes of each file.
//!
//! Each direction has a survey that writes nothing, a `prepare` step that can be undone, and a `finish` step that can be
//! repeated. The caller holds the directory's lock, keeps both programs out of a half-converted directory, and records
//! the commit point between the two steps. It also converts `meta.properties` and the metadata log. Everything blocks,
//! and what a function has done is durable when it returns.
mod adoption;
mod directory_survey;
mod file_writer;
mod finding;
mod give_back;
mod give_back_plan;
mod give_back_survey;
mod layout;
mod log_staging;
mod log_survey;
mod producer_replay;
mod segment_layout;
mod segment_survey;
mod text_files;
mod transaction_index;

pub use adoption::{finish_adoption, prepare_adoption, undo_adoption};
pub use directory_survey::{KafkaSurvey, SurveyOptions, TieredLog, clean_shutdown_epoch, survey_kafka};
pub use finding::{ConversionError, Finding, FindingKind};
pub use give_back::{finish_give_back, prepare_give_back, undo_give_back};
pub use give_back_survey::{DamagedLogs, DamagedRange, OttlaSurvey, survey_ottla};
pub(crate) use layout::{is_stray_folder, is_transaction_state};

pub use crate::log_dir_layout::JOURNAL;
