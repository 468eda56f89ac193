//! Rejects SaslHandshake and SaslAuthenticate outside of an authentication.
use broker_services::channels::local_controller::ControllerResult;
use protocol::sasl_authenticate_request::SaslAuthenticateRequestView;
use protocol::sasl_handshake_request::SaslHandshakeRequestView;

use super::request_context::ControllerCall;
use crate::sasl_errors;

pub async fn sasl_handshake(call: ControllerCall) -> ControllerResult {
    let _: SaslHandshakeRequestView<'_> = call.request()?;
    call.reply(&sasl_errors::handshake())
}

pub async fn sasl_authenticate(call: ControllerCall) -> ControllerResult {
    let _: SaslAuthenticateRequestView<'_> = call.request()?;
    call.reply(&sasl_errors::authenticate())
}
