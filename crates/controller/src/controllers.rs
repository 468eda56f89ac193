//! Handles ControllerRegistration and UnregisterController, which track the controllers' endpoints and supported
//! features (KIP-919, KIP-1312).

use protocol::ErrorCode;
use protocol::controller_registration_request::ControllerRegistrationRequest;
use protocol::controller_registration_response::ControllerRegistrationResponse;
use protocol::register_controller_record::{ControllerEndpoint, ControllerFeature, RegisterControllerRecord};
use protocol::unregister_controller_record::UnregisterControllerRecord;
use protocol::unregister_controller_request::UnregisterControllerRequest;
use protocol::unregister_controller_response::UnregisterControllerResponse;
use record::BrokerId;

use crate::api_error::ApiError;
use crate::controller_result::{Decision, ImageDraft};
use crate::controller_state::ControllerState;

pub fn register_refused(_: &ControllerRegistrationRequest, code: ErrorCode) -> ControllerRegistrationResponse {
    ControllerRegistrationResponse { error_code: code.code(), ..Default::default() }
}

pub fn register(
    state: &ControllerState,
    request: &ControllerRegistrationRequest,
) -> Decision<ControllerRegistrationResponse> {
    if !state.image.metadata_version().has_controller_registration() {
        return Decision::nothing(register_refused(request, ErrorCode::UnsupportedVersion));
    }
    let levels = request.features.iter().map(|it| (&*it.name, it.max_supported_version));
    if let Err(error) = crate::links::check_registration(&state.image, levels) {
        let response = register_refused(request, error.code);
        return Decision::nothing(ControllerRegistrationResponse { error_message: error.message, ..response });
    }

    let endpoints = request.listeners.iter().map(|listener| ControllerEndpoint {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
        security_protocol: listener.security_protocol,
        ..Default::default()
    });
    let features = request.features.iter().map(|feature| ControllerFeature {
        name: feature.name.clone(),
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
        ..Default::default()
    });
    let mut draft = ImageDraft::of(&state.image);
    draft.push(RegisterControllerRecord {
        controller_id: request.controller_id,
        incarnation_id: request.incarnation_id,
        zk_migration_ready: false,
        end_points: endpoints.collect(),
        features: features.collect(),
        ..Default::default()
    });
    Decision { draft, response: ControllerRegistrationResponse::default(), note: None }
}

pub fn unregister_refused(_: &UnregisterControllerRequest, code: ErrorCode) -> UnregisterControllerResponse {
    refused(code.into())
}

fn refused(error: ApiError) -> UnregisterControllerResponse {
    UnregisterControllerResponse { error_code: error.code.code(), error_message: error.message, ..Default::default() }
}

pub fn unregister(
    state: &ControllerState,
    request: &UnregisterControllerRequest,
) -> Decision<UnregisterControllerResponse> {
    match check(state, BrokerId(request.controller_id)) {
        Err(error) => Decision::nothing(refused(error)),
        Ok(()) => {
            let mut draft = ImageDraft::of(&state.image);
            draft.push(UnregisterControllerRecord { controller_id: request.controller_id, ..Default::default() });
            Decision { draft, response: UnregisterControllerResponse::default(), note: None }
        }
    }
}

fn check(state: &ControllerState, id: BrokerId) -> Result<(), ApiError> {
    if id == state.options.node_id {
        let text = "Controller cannot unregister itself while it is active.";
        return Err(ApiError::new(ErrorCode::InvalidRequest, text));
    }
    if !state.image.metadata_version().has_controller_unregistration() {
        let text = "The current MetadataVersion is too old to support controller unregistration.";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
    }
    match state.image.controllers.find(id) {
        Some(_) => Ok(()),
        None => {
            let text = format!("Controller ID {id} is not currently registered.");
            Err(ApiError::new(ErrorCode::ControllerIdNotRegistered, text))
        }
    }
}
