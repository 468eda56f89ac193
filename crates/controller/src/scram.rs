//! Handles AlterUserScramCredentials, with the rules and messages of Kafka's `ScramControlManager`.

use std::collections::BTreeMap;

use env::collections::Collect;
use metadata::{ScramCredential, ScramMechanism};
use protocol::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::alter_user_scram_credentials_response::{
    AlterUserScramCredentialsResponse, AlterUserScramCredentialsResult,
};
use protocol::remove_user_scram_credential_record::RemoveUserScramCredentialRecord;
use protocol::{ErrorCode, MetadataRecord};
use security::sasl::ScramHash;

use crate::api_error::ApiError;
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::ControllerState;
use crate::scram_decoy_secret;

/// Kafka's `ScramMechanism.minIterations`, which both mechanisms share.
const ITERATIONS_MIN: i32 = 4096;
/// Kafka's `ScramControlManager.MAX_ITERATIONS`.
const ITERATIONS_MAX: i32 = 16384;

pub fn alter_refused(request: &AlterUserScramCredentialsRequest, code: ErrorCode) -> AlterUserScramCredentialsResponse {
    let users = request.deletions.iter().map(|deletion| &deletion.name);
    let users = users.chain(request.upsertions.iter().map(|upsertion| &upsertion.name));
    response(users.map(|user| (&**user, Err(code.into()))).collect_map())
}

/// The outcome for each user: a record, or an error.
type Outcomes<'r> = BTreeMap<&'r str, Result<MetadataRecord, ApiError>>;

pub fn alter(
    state: &ControllerState,
    request: &AlterUserScramCredentialsRequest,
) -> Decision<AlterUserScramCredentialsResponse> {
    let is_supported = || match state.image.metadata_version().has_scram() {
        true => Ok(()),
        false => {
            Err(ApiError::new(ErrorCode::UnsupportedVersion, "The current metadata.version does not support SCRAM"))
        }
    };
    let mut outcomes = Outcomes::new();
    for wanted in &request.deletions {
        add(&mut outcomes, &wanted.name, || is_supported().and_then(|()| delete(state, wanted)));
    }
    for wanted in &request.upsertions {
        add(&mut outcomes, &wanted.name, || is_supported().and_then(|()| upsert(wanted)));
    }
    let mut draft = ImageDraft::of(&state.image);
    let records = || outcomes.values().filter_map(|outcome| outcome.as_ref().ok());
    if !draft.has_capacity_for(records().count()) {
        return Decision::nothing(alter_refused(request, ErrorCode::PolicyViolation));
    }
    records().for_each(|record| draft.push(record.clone()));
    scram_decoy_secret::add_if_missing(state, &mut draft);
    Decision { draft, response: response(outcomes), note: None }
}

/// Records the result for a user. The user's first error is kept, and a second change turns a success into an error.
fn add<'r>(outcomes: &mut Outcomes<'r>, user: &'r str, outcome: impl FnOnce() -> Result<MetadataRecord, ApiError>) {
    let outcome = match outcomes.get(user) {
        None => outcome(),
        Some(Err(_)) => return,
        Some(Ok(_)) => {
            let text = "A user credential cannot be altered twice in the same request";
            Err(ApiError::new(ErrorCode::DuplicateResource, text))
        }
    };
    outcomes.insert(user, outcome);
}

fn response(outcomes: Outcomes<'_>) -> AlterUserScramCredentialsResponse {
    let results = outcomes.into_iter().map(|(user, outcome)| {
        let error = outcome.err();
        AlterUserScramCredentialsResult {
            user: user.to_owned(),
            error_code: error.as_ref().map_or(ErrorCode::None, |error| error.code).code(),
            error_message: error.and_then(|error| error.message),
            ..Default::default()
        }
    });
    AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}

fn mechanism(user: &str, code: i8) -> Result<ScramMechanism, ApiError> {
    if user.is_empty() {
        return Err(unacceptable("Username must not be empty"));
    }
    let unknown = || ApiError::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism");
    ScramMechanism::of(code).ok_or_else(unknown)
}

fn unacceptable(text: &str) -> ApiError {
    ApiError::new(ErrorCode::UnacceptableCredential, text)
}

fn delete(state: &ControllerState, wanted: &ScramCredentialDeletion) -> Result<MetadataRecord, ApiError> {
    let key = (wanted.name.clone(), mechanism(&wanted.name, wanted.mechanism)?);
    if state.image.scram.find(&key).is_none() {
        let text = "Attempt to delete a user credential that does not exist";
        return Err(ApiError::new(ErrorCode::ResourceNotFound, text));
    }
    let (name, mechanism) = key;
    Ok(RemoveUserScramCredentialRecord { name, mechanism: mechanism.code(), ..Default::default() }.into())
}

fn upsert(wanted: &ScramCredentialUpsertion) -> Result<MetadataRecord, ApiError> {
    let mechanism = mechanism(&wanted.name, wanted.mechanism)?;
    match wanted.iterations {
        ..ITERATIONS_MIN => return Err(unacceptable("Too few iterations")),
        ITERATIONS_MIN..=ITERATIONS_MAX => {}
        _ => return Err(unacceptable("Too many iterations")),
    }
    if wanted.salted_password.is_empty() {
        // Java rejects an empty HMAC key, and Kafka does not handle that exception.
        return Err(ErrorCode::UnknownServerError.into());
    }
    let hash = match mechanism {
        ScramMechanism::Sha256 => ScramHash::Sha256,
        ScramMechanism::Sha512 => ScramHash::Sha512,
    };
    let (stored_key, server_key) = hash.stored_and_server_key(&wanted.salted_password);
    let credential = ScramCredential {
        salt: wanted.salt.clone(),
        stored_key: stored_key.into(),
        server_key: server_key.into(),
        iterations: wanted.iterations,
    };
    Ok(credential.to_record(&(wanted.name.clone(), mechanism)).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(text: &str) -> Vec<u8> {
        (0..text.len() / 2).map(|at| u8::from_str_radix(&text[2 * at..2 * at + 2], 16).unwrap()).collect()
    }

    /// RFC 7677, section 3: user `user`, password `pencil`, 4096 iterations. The salted password and both keys were computed
    /// with Python's `hashlib.pbkdf2_hmac` and `hmac`, and prove the signatures of the RFC.
    #[test]
    fn keys_are_those_of_the_rfc() {
        let wanted = ScramCredentialUpsertion {
            name: "user".into(),
            mechanism: 1,
            iterations: 4096,
            salt: bytes::Bytes::from_static(b"salt"),
            salted_password: hex("c4a49510323ab4f952cac1fa99441939e78ea74d6be81ddf7096e87513dc615d").into(),
            ..Default::default()
        };
        let Ok(MetadataRecord::UserScramCredential(credential)) = upsert(&wanted) else { panic!("it is no upsertion") };
        assert_eq!(credential.stored_key, hex("586e5df283e6dceb5c3e791d8b8528ec191e664045ce971792e2e6b5bb13e2a6"));
        assert_eq!(credential.server_key, hex("c1f3cbc1c13a9d35a14c0990eed97629ea225863e566a4314ab99f3f00e5d9d5"));
    }
}
