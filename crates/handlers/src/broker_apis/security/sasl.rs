//! Rejects SaslHandshake and SaslAuthenticate outside of an authentication.
use data_plane::request_context::{Call, RequestResult};
use protocol::sasl_authenticate_request::SaslAuthenticateRequestView;
use protocol::sasl_handshake_request::SaslHandshakeRequestView;

use crate::sasl_errors;

pub async fn sasl_handshake(call: Call) -> RequestResult {
    let _: SaslHandshakeRequestView<'_> = call.request()?;
    call.reply(&sasl_errors::handshake())
}

pub async fn sasl_authenticate(call: Call) -> RequestResult {
    let _: SaslAuthenticateRequestView<'_> = call.request()?;
    call.reply(&sasl_errors::authenticate())
}
