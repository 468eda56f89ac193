//! Copies another registry into Ottla's, with equal ids and versions. [`Contents`] reads both registries, [`CopyPlan`]
//! compares them before anything is written, and [`Importer`] makes the changes in the mode IMPORT.
mod contents;
mod importer;
mod plan;
mod settings;

pub use contents::{Contents, StoredVersion};
pub use importer::Importer;
pub use plan::{CopyPlan, Step};
pub use settings::{Scope, Settings};
