//! The random secret from which all nodes derive the same fake SCRAM salts for unknown users. Only a cluster with SCRAM
//! credentials gets one, and no client can read or change it.

use metadata::ottla_configs::config_record;
use metadata::{Resource, ScramCredentials};
use protocol::ErrorCode;

use crate::api_error::ApiError;
use crate::controller_result::ImageDraft;
use crate::controller_state::ControllerState;
use crate::kafka_compatibility;

/// Adds a record with a new secret if the image has SCRAM credentials but no secret. A cluster that may go back to Kafka
/// gets none: `kafka-configs.sh` of Kafka 3.9 cannot alter the brokers' defaults once they have a key that it does not know.
pub fn add_if_missing(state: &ControllerState, draft: &mut ImageDraft) {
    let scram = &draft.image().scram;
    if scram.decoy_secret().is_none()
        && scram.iter().next().is_some()
        && !kafka_compatibility::is_required(draft.image())
    {
        let mut bytes = [0; 32];
        state.rng.fill(&mut bytes);
        let secret = bytes.map(|byte| format!("{byte:02x}")).concat();
        draft.push(config_record(&Resource::BrokerDefault, None, ScramCredentials::DECOY_SECRET, Some(&secret)));
    }
}

/// Refuses a request that would set or remove the secret.
pub fn check_config_name(name: &str) -> Result<(), ApiError> {
    match name == ScramCredentials::DECOY_SECRET {
        true => Err(ApiError::new(ErrorCode::InvalidConfig, format!("{name} is internal and cannot be altered."))),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use metadata::Image;
    use protocol::feature_level_record::FeatureLevelRecord;
    use protocol::user_scram_credential_record::UserScramCredentialRecord;

    use super::*;
    use crate::bootstrap::activation_records;
    use crate::controller_state::tests::state;

    #[test]
    fn a_controller_that_finds_credentials_without_a_secret_writes_one_once() {
        let mut older = ImageDraft::of(&Image::default());
        older.push(FeatureLevelRecord { name: "metadata.version".into(), feature_level: 21, ..Default::default() });
        assert!(activation_records(&state(older.image().clone()), false).records().is_empty());
        older.push(UserScramCredentialRecord { name: "alice".into(), mechanism: 1, ..Default::default() });
        let first = activation_records(&state(older.image().clone()), false);
        assert_eq!(first.image().scram.decoy_secret().map(str::len), Some(64));
        assert!(activation_records(&state(first.image().clone()), false).records().is_empty());
    }
}
