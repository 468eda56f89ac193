//! The error of an API request: a status, Kafka's name of the error, a sentence, and a remedy.
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use client::registry::RegistryError;
use client::{ErrorKind, Hint};
use protocol::ErrorCode;
use serde::Serialize;

/// Why a request, or a part of it, has failed.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
#[cfg_attr(feature = "openapi", derive(schemars::JsonSchema))]
pub struct ApiError {
    /// The HTTP status.
    pub status: u16,
    /// Kafka's name of the error, such as `TOPIC_AUTHORIZATION_FAILED`, if a broker has returned one.
    pub error: Option<&'static str>,
    pub message: String,
    /// What the user can do about it.
    pub remedy: Option<String>,
}

impl ApiError {
    pub fn new(status: StatusCode, message: impl Into<String>) -> ApiError {
        ApiError { status: status.as_u16(), error: None, message: message.into(), remedy: None }
    }

    pub fn invalid(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn not_found(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::NOT_FOUND, message)
    }

    /// The request is valid, but the state of the cluster does not allow it now.
    pub fn conflict(message: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::CONFLICT, message)
    }

    pub fn remedy(self, remedy: impl Into<String>) -> ApiError {
        ApiError { remedy: Some(remedy.into()), ..self }
    }
}

impl From<client::Error> for ApiError {
    fn from(error: client::Error) -> ApiError {
        let status = match (error.kind, error.code) {
            (ErrorKind::InvalidArgument, _) => StatusCode::BAD_REQUEST,
            (ErrorKind::NotAuthorized, _) => StatusCode::FORBIDDEN,
            (ErrorKind::NotFound, _) => StatusCode::NOT_FOUND,
            (ErrorKind::Unreachable, _) => StatusCode::SERVICE_UNAVAILABLE,
            (_, Some(ErrorCode::ThrottlingQuotaExceeded)) => StatusCode::TOO_MANY_REQUESTS,
            (_, Some(ErrorCode::UnknownServerError)) => StatusCode::BAD_GATEWAY,
            (_, Some(code)) if code.name().starts_with("INVALID_") => StatusCode::BAD_REQUEST,
            (_, Some(code)) if code.is_retriable() => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::CONFLICT,
        };
        let remedy = match error.hint {
            _ if status == StatusCode::FORBIDDEN => Some("ask an administrator for the ACL".to_owned()),
            Some(Hint::CheckBootstrapServers | Hint::CheckSecuritySettings) => {
                Some("`ottla cluster health` shows which brokers are down".to_owned())
            }
            Some(Hint::LowerReplicationFactor) => Some("each replica needs a broker of its own".to_owned()),
            Some(Hint::Text(text)) => Some(text),
            Some(Hint::UpgradeCluster) => Some("all nodes must run this release or a later one".to_owned()),
            // The other hints name flags and commands.
            _ => None,
        };
        ApiError { status: status.as_u16(), error: error.code.map(ErrorCode::name), message: error.message, remedy }
    }
}

impl From<client::CallError> for ApiError {
    fn from(error: client::CallError) -> ApiError {
        client::Error::from(error).into()
    }
}

impl From<RegistryError> for ApiError {
    fn from(error: RegistryError) -> ApiError {
        // The first three digits of the registry's code are its HTTP status.
        let status = error.code.map(|code| if code >= 10_000 { code / 100 } else { code });
        let is_invalid = status == Some(422) && !matches!(error.code, Some(42205 | 42206));
        let error = ApiError::from(client::Error::from(error));
        if is_invalid { ApiError { status: StatusCode::BAD_REQUEST.as_u16(), ..error } } else { error }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        (status, crate::json_response(&self)).into_response()
    }
}
