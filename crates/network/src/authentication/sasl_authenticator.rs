//! The state machine of SASL authentication, like Kafka's `SaslServerAuthenticator`: an optional ApiVersions, then
//! SaslHandshake, then the mechanism's messages in SaslAuthenticate requests (raw after handshake version 0).
use env::Instant;
use protocol::api_versions_response::ApiVersionsResponse;
use protocol::metadata_request::MetadataRequestView;
use protocol::metadata_response::{MetadataResponse, MetadataResponseTopic};
use protocol::sasl_authenticate_request::SaslAuthenticateRequestView;
use protocol::sasl_authenticate_response::SaslAuthenticateResponse;
use protocol::sasl_handshake_request::SaslHandshakeRequestView;
use protocol::sasl_handshake_response::SaslHandshakeResponse;
use protocol::{ApiKey, ErrorCode, Message, RequestFrame, View};
use security::Principal;
use security::sasl::{Authenticated, AuthenticationAttempt, Mechanism, SaslServer, SaslStep};

use super::failure::AuthenticationFailure;
use super::sasl_context::SaslContext;
use crate::audit_events::truncated;
use crate::response_sender::Reply;

pub(crate) struct SaslAuthenticator {
    state: SaslState,
    mechanism: Option<Mechanism>,
    /// The connection's principal during re-authentication, which must not change it.
    principal: Option<Principal>,
    attempt: AuthenticationAttempt,
}

enum SaslState {
    AwaitsHandshake {
        /// Whether ApiVersions has been answered successfully, after which it may not be sent again.
        has_api_versions: bool,
    },
    /// The mechanism's messages are being exchanged. If `is_bare`, they are raw tokens without a request header.
    AwaitsMessage {
        exchange: SaslServer,
        is_bare: bool,
    },
    /// The client is re-authenticating with a different mechanism than before, which is not allowed.
    MechanismChanged,
    Finished,
}

/// What the connection must do after the authenticator has processed a frame.
pub(crate) enum NextAction {
    /// The frame is an ApiVersions request, which the listener's service must handle.
    Versions,
    Respond(Reply),
    Proven {
        answer: Reply,
        proven: Authenticated,
        ends: Instant,
    },
    /// Close the connection, after sending the response if there is one. The reason is for the log.
    Refused {
        answer: Option<Reply>,
        reason: String,
    },
}

impl NextAction {
    fn closed(reason: impl Into<String>) -> Self {
        NextAction::Refused { answer: None, reason: reason.into() }
    }
}

impl SaslAuthenticator {
    pub fn first() -> Self {
        let state = SaslState::AwaitsHandshake { has_api_versions: false };
        Self { state, mechanism: None, principal: None, attempt: AuthenticationAttempt::default() }
    }

    /// Starts the re-authentication of a client that has authenticated with this mechanism and principal.
    pub fn again(mechanism: Mechanism, principal: Principal) -> Self {
        let state = SaslState::AwaitsHandshake { has_api_versions: true };
        Self {
            state,
            mechanism: Some(mechanism),
            principal: Some(principal),
            attempt: AuthenticationAttempt::default(),
        }
    }

    /// Returns the mechanism of a completed authentication.
    pub fn mechanism(&self) -> Mechanism {
        self.mechanism.expect("a completed authentication has a mechanism")
    }

    /// Whether the client has sent a user name or a token.
    pub fn has_attempt(&self) -> bool {
        self.attempt != AuthenticationAttempt::default()
    }

    /// Describes the failure of this authentication. A rejected token takes precedence over `reason`.
    pub fn failure(&self, reason: String) -> AuthenticationFailure {
        let AuthenticationAttempt { user, token_error } = &self.attempt;
        AuthenticationFailure {
            mechanism: self.mechanism.map_or("SASL", Mechanism::name),
            user: user.as_deref().map(truncated),
            reason: token_error.as_ref().map_or(reason, |error| format!("a token is refused: {error}")),
        }
    }

    pub fn api_versions_sent(&mut self, has_failed: bool) {
        self.state = SaslState::AwaitsHandshake { has_api_versions: !has_failed };
    }

    /// Processes the client's next frame, which is passed without its length prefix.
    pub fn take(&mut self, frame: &[u8], sasl: &SaslContext) -> NextAction {
        match std::mem::replace(&mut self.state, SaslState::Finished) {
            SaslState::AwaitsHandshake { has_api_versions } => self.begin(frame, has_api_versions, sasl),
            SaslState::AwaitsMessage { exchange, is_bare: true } => self.exchange_message(exchange, frame, sasl, None),
            SaslState::AwaitsMessage { exchange, is_bare: false } => {
                let request = match RequestFrame::parse(frame) {
                    Ok(request) if is_served(&request, ApiKey::SaslAuthenticate) => request,
                    Ok(request) => {
                        let reason = format!("unexpected {:?} request during SASL authentication", request.api_key);
                        return NextAction::Refused { answer: illegal_state(&request), reason };
                    }
                    Err(error) => return NextAction::closed(error.to_string()),
                };
                match SaslAuthenticateRequestView::decode(request.api_version, request.body) {
                    Ok(message) => self.exchange_message(exchange, message.auth_bytes, sasl, Some(&request)),
                    Err(error) => NextAction::closed(format!("the client's SaslAuthenticate cannot be read: {error}")),
                }
            }
            SaslState::MechanismChanged => NextAction::closed("the client has changed its SASL mechanism"),
            SaslState::Finished => NextAction::closed("SASL authentication has already ended"),
        }
    }

    fn begin(&mut self, frame: &[u8], has_api_versions: bool, sasl: &SaslContext) -> NextAction {
        let request = match RequestFrame::parse(frame) {
            Ok(request) => request,
            Err(error) => return NextAction::closed(error.to_string()),
        };
        match request.api_key {
            ApiKey::ApiVersions if !has_api_versions => return NextAction::Versions,
            ApiKey::SaslHandshake if is_served(&request, ApiKey::SaslHandshake) => {}
            other => {
                return NextAction::closed(format!("unexpected {other:?} request before SASL authentication"));
            }
        }
        let asked = match SaslHandshakeRequestView::decode(request.api_version, request.body) {
            Ok(asked) => asked.mechanism,
            Err(error) => return NextAction::closed(format!("the client's SaslHandshake cannot be read: {error}")),
        };
        let served = &sasl.settings.mechanisms;
        let response = SaslHandshakeResponse {
            mechanisms: served.iter().map(|mechanism| mechanism.name().to_owned()).collect(),
            ..Default::default()
        };
        let Some(mechanism) = served.iter().copied().find(|mechanism| mechanism.name() == asked) else {
            let error_code = ErrorCode::UnsupportedSaslMechanism.code();
            let answer = reply(&request, &SaslHandshakeResponse { error_code, ..response });
            return NextAction::Refused {
                answer,
                reason: format!("the mechanism {:?} is not enabled", truncated(asked)),
            };
        };
        self.state = match self.mechanism.replace(mechanism) {
            Some(before) if before != mechanism => SaslState::MechanismChanged,
            _ => SaslState::AwaitsMessage { exchange: SaslServer::new(mechanism), is_bare: request.api_version == 0 },
        };
        reply(&request, &response)
            .map_or_else(|| NextAction::closed("the response cannot be encoded"), NextAction::Respond)
    }

    /// Processes one message of the mechanism. If `request` is `None`, the response is a raw token without a header.
    fn exchange_message(
        &mut self,
        mut exchange: SaslServer,
        message: &[u8],
        sasl: &SaslContext,
        request: Option<&RequestFrame<'_>>,
    ) -> NextAction {
        let answer = |response: SaslAuthenticateResponse| match request {
            Some(request) => reply(request, &response),
            None => Some(bare(&response.auth_bytes)),
        };
        let unwritten = || NextAction::closed("the response cannot be encoded");
        let step = match (exchange.evaluate(message, &sasl.judge()), &self.principal) {
            (SaslStep::Authenticated { authenticated: proven, .. }, Some(before)) if proven.principal != *before => {
                SaslStep::Failed(format!(
                    "This connection is that of {before} and cannot become that of {}",
                    proven.principal
                ))
            }
            (step, _) => step,
        };
        self.attempt.clone_from(exchange.attempt());
        match step {
            SaslStep::Challenge(bytes) => {
                self.state = SaslState::AwaitsMessage { exchange, is_bare: request.is_none() };
                let auth_bytes = bytes.into();
                answer(SaslAuthenticateResponse { auth_bytes, ..Default::default() })
                    .map_or_else(unwritten, NextAction::Respond)
            }
            SaslStep::Authenticated { response: bytes, authenticated: proven } => {
                let (lifetime_ms, ends) = sasl.lifetime(exchange.mechanism(), &proven);
                // SaslAuthenticate version 0 has no session lifetime field.
                let has_lifetime = request.is_some_and(|request| request.api_version > 0);
                let (auth_bytes, session_lifetime_ms) = (bytes.into(), if has_lifetime { lifetime_ms } else { 0 });
                let response = SaslAuthenticateResponse { auth_bytes, session_lifetime_ms, ..Default::default() };
                answer(response).map_or_else(unwritten, |answer| NextAction::Proven { answer, proven, ends })
            }
            SaslStep::Failed(text) => {
                let response = SaslAuthenticateResponse {
                    error_code: ErrorCode::SaslAuthenticationFailed.code(),
                    error_message: Some(text.clone()),
                    ..Default::default()
                };
                NextAction::Refused { answer: request.and_then(|request| reply(request, &response)), reason: text }
            }
        }
    }
}

/// Builds an ILLEGAL_SASL_STATE response. Only ApiVersions and Metadata, which clients send first, get one.
fn illegal_state(request: &RequestFrame<'_>) -> Option<Reply> {
    let error_code = ErrorCode::IllegalSaslState.code();
    if !request.api_key.stable_versions().contains(&request.api_version) {
        return None;
    }
    match request.api_key {
        ApiKey::ApiVersions => reply(request, &ApiVersionsResponse { error_code, ..Default::default() }),
        ApiKey::Metadata => {
            let asked = MetadataRequestView::decode(request.api_version, request.body).ok()?;
            let topics = asked.topics.unwrap_or_default().iter().map(|topic| MetadataResponseTopic {
                error_code,
                name: Some(topic.name.unwrap_or_default().to_owned()),
                topic_id: topic.topic_id,
                ..Default::default()
            });
            let topics = topics.collect();
            let error_code = if request.api_version >= 13 { error_code } else { 0 };
            reply(request, &MetadataResponse { topics, error_code, ..Default::default() })
        }
        _ => None,
    }
}

fn is_served(request: &RequestFrame<'_>, api_key: ApiKey) -> bool {
    request.api_key == api_key && api_key.stable_versions().contains(&request.api_version)
}

fn reply<M: Message>(request: &RequestFrame<'_>, response: &M) -> Option<Reply> {
    let frame = protocol::encode_response(response, request.api_key, request.api_version, request.correlation_id);
    frame.ok().map(Reply::from_bytes)
}

fn bare(message: &[u8]) -> Reply {
    let length = (message.len() as u32).to_be_bytes();
    Reply::from_bytes([&length[..], message].concat())
}
