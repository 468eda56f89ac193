//! Rejects SASL requests on a connection that is already authenticated or uses no SASL, as Kafka does.
use protocol::ErrorCode;
use protocol::sasl_authenticate_request::SaslAuthenticateRequestView;
use protocol::sasl_authenticate_response::SaslAuthenticateResponse;
use protocol::sasl_handshake_request::SaslHandshakeRequestView;
use protocol::sasl_handshake_response::SaslHandshakeResponse;

use crate::broker_apis::call::{Call, RequestResult};

pub async fn sasl_handshake(call: Call) -> RequestResult {
    let _: SaslHandshakeRequestView<'_> = call.request()?;
    let error_code = ErrorCode::IllegalSaslState.code();
    call.reply(&SaslHandshakeResponse { error_code, ..Default::default() })
}

pub async fn sasl_authenticate(call: Call) -> RequestResult {
    let _: SaslAuthenticateRequestView<'_> = call.request()?;
    call.reply(&SaslAuthenticateResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        error_message: Some("SaslAuthenticate request received after successful authentication".to_owned()),
        ..Default::default()
    })
}
