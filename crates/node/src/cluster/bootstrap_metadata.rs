//! Reads the bootstrap metadata that Kafka's `kafka-storage.sh format` has written for a new cluster: the initial
//! voters, the feature levels and the SCRAM credentials.
use std::path::Path;

use broker_services::features::FEATURES;
use env::Env;
use node_config::Config;
use protocol::MetadataRecord;
use quorum::kraft::{self, InitialVoter};

use crate::start_error::StartError;

#[derive(Default)]
pub(crate) struct BootstrapMetadata {
    /// The initial voters of the quorum. Empty if the format tool was not given any.
    pub founders: Vec<InitialVoter>,
    pub first_records: Vec<MetadataRecord>,
}

impl BootstrapMetadata {
    /// Reads the metadata directory. The result is empty if the tool has written nothing, or the cluster already
    /// exists.
    pub fn read(env: &Env, config: &Config, directory: &Path) -> Result<BootstrapMetadata, StartError> {
        if !config.cluster.is_controller {
            return Ok(BootstrapMetadata::default());
        }
        let refused = |reason: String| {
            let directory = directory.display();
            StartError(format!(
                "{directory}: the bootstrap metadata of kafka-storage.sh format cannot be used: {reason}"
            ))
        };
        let log = directory.join(quorum::DIRECTORY);
        let found = kraft::BootstrapCheckpoint::read(&*env.disk, directory, &log)
            .map_err(|error| refused(error.to_string()))?;
        let listener = config.cluster.controller_listener();
        let mut founders = Vec::new();
        for voter in found.voters.iter() {
            let id = voter.key.id;
            let address = voter.endpoints.of(&listener).cloned();
            let address = address.ok_or_else(|| refused(format!("controller {id} has no listener {listener}")))?;
            founders.push(InitialVoter { id, address });
        }
        let decode = |value: &bytes::Bytes| MetadataRecord::decode(value).map_err(|error| refused(error.to_string()));
        let first_records: Vec<MetadataRecord> = found.records.iter().map(decode).collect::<Result<_, _>>()?;
        first_records.iter().find_map(unknown).map_or(Ok(()), |reason| Err(refused(reason)))?;
        Ok(BootstrapMetadata { founders, first_records })
    }
}

/// Returns an error message if the record sets a feature level that this build does not support.
fn unknown(record: &MetadataRecord) -> Option<String> {
    let MetadataRecord::FeatureLevel(record) = record else { return None };
    let known = FEATURES.iter().find(|feature| feature.name == record.name);
    let newest = known.map_or(0, |feature| *feature.versions.end());
    (!known.is_some_and(|feature| feature.versions.contains(&record.feature_level))).then(|| {
        format!(
            "{} is to have level {}, and this build of Ottla knows it up to {newest}; see --release-version and --feature",
            record.name, record.feature_level
        )
    })
}
