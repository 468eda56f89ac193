//! The proxy's responses, and its errors with Confluent's codes.
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use client::registry::RegistryError;
use client::{ErrorKind, Hint};
use protocol::ErrorCode;
use schemas::json::quoted;
use serde_json::Value;

pub(super) const JSON: &str = "application/json";
pub(super) const V2: &str = "application/vnd.kafka.v2+json";

/// The values of `error_code`. The first three digits are the HTTP status.
pub(super) mod code {
    pub const BAD_REQUEST: u32 = 400;
    pub const BAD_KAFKA_REQUEST: u32 = 40002;
    pub const NOT_AUTHORIZED: u32 = 40301;
    pub const NOT_FOUND: u32 = 404;
    pub const NO_TOPIC: u32 = 40401;
    pub const NO_PARTITION: u32 = 40402;
    pub const NO_INSTANCE: u32 = 40403;
    pub const V3_NO_TOPIC_OR_PARTITION: u32 = 40403;
    pub const WRONG_METHOD: u32 = 405;
    pub const WRONG_FORMAT: u32 = 40601;
    pub const TIMEOUT: u32 = 408;
    pub const NAME_TAKEN: u32 = 40902;
    pub const ILLEGAL_STATE: u32 = 40903;
    pub const TOO_LARGE: u32 = 413;
    pub const WRONG_MEDIA_TYPE: u32 = 415;
    pub const INVALID: u32 = 422;
    pub const NO_KEY_SCHEMA: u32 = 42201;
    pub const NO_VALUE_SCHEMA: u32 = 42202;
    pub const CONVERSION: u32 = 42203;
    pub const INVALID_CONFIG: u32 = 42204;
    pub const INVALID_SCHEMA: u32 = 42205;
    pub const BUSY: u32 = 429;
    pub const KAFKA: u32 = 50002;
    pub const KAFKA_RETRIABLE: u32 = 50003;
}

pub(super) type Outcome<T> = Result<T, Refusal>;

#[derive(Clone, Debug)]
pub(super) struct Refusal {
    pub code: u32,
    pub message: String,
}

impl Refusal {
    pub fn new(code: u32, message: impl Into<String>) -> Refusal {
        Refusal { code, message: message.into() }
    }

    pub fn no_route() -> Refusal {
        Refusal::new(code::NOT_FOUND, "The REST proxy has no such route. See docs/rest-proxy.md.")
    }

    pub fn wrong_method(method: &str) -> Refusal {
        Refusal::new(code::WRONG_METHOD, format!("The REST proxy takes no {method} here. See docs/rest-proxy.md."))
    }

    /// Names the part of the request that is refused.
    pub fn at(self, place: &str) -> Refusal {
        Refusal { code: self.code, message: format!("{place}: {}", self.message) }
    }

    /// Version 3 of the API has fewer codes.
    pub fn in_v3(self) -> Refusal {
        let code = match self.code {
            code::NO_TOPIC | code::NO_PARTITION => code::V3_NO_TOPIC_OR_PARTITION,
            code::INVALID | code::CONVERSION | code::INVALID_SCHEMA => code::BAD_REQUEST,
            code => code,
        };
        Refusal { code, ..self }
    }

    pub fn json(&self) -> String {
        format!(r#"{{"error_code":{},"message":{}}}"#, self.code, quoted(&self.message))
    }

    pub fn response(&self) -> Response {
        let status = if self.code < 1000 { self.code } else { self.code / 100 };
        with_status(StatusCode::from_u16(status as u16).unwrap_or(StatusCode::BAD_REQUEST), self.json().into())
    }
}

impl From<client::Error> for Refusal {
    fn from(error: client::Error) -> Refusal {
        let code = match (error.kind, error.code) {
            (ErrorKind::NotAuthorized, _) => code::NOT_AUTHORIZED,
            // The client itself has found that the partition is missing.
            (ErrorKind::NotFound, None) => code::NO_PARTITION,
            (ErrorKind::NotFound, Some(_)) => code::NO_TOPIC,
            (ErrorKind::InvalidArgument, _) | (_, Some(ErrorCode::InvalidTopicException)) => code::BAD_KAFKA_REQUEST,
            (ErrorKind::Unreachable, _) => code::KAFKA_RETRIABLE,
            (_, Some(error)) if error.is_retriable() => code::KAFKA_RETRIABLE,
            _ => code::KAFKA,
        };
        match error.hint {
            Some(Hint::Text(hint)) => Refusal::new(code, format!("{}; {hint}", error.message)),
            _ => Refusal::new(code, error.message),
        }
    }
}

impl From<RegistryError> for Refusal {
    fn from(error: RegistryError) -> Refusal {
        let code = match error.cause.kind {
            ErrorKind::NotAuthorized => code::NOT_AUTHORIZED,
            ErrorKind::Unreachable => code::KAFKA_RETRIABLE,
            _ => code::INVALID_SCHEMA,
        };
        Refusal::new(code, error.to_string())
    }
}

pub(super) fn with_status(status: StatusCode, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response
}

pub(super) fn json(value: &Value) -> Response {
    Response::new(value.to_string().into())
}

pub(super) fn no_content() -> Response {
    with_status(StatusCode::NO_CONTENT, Body::empty())
}

type NextChunk = Box<dyn FnMut(&mut Context<'_>) -> Poll<Option<Bytes>> + Send>;

/// The HTTP server asks for the next chunk when the socket has taken all but a few kilobytes of the earlier ones.
pub(super) fn streamed(next: NextChunk) -> Response {
    Response::new(Body::from_stream(Chunks(next)))
}

struct Chunks(NextChunk);

impl futures_core::Stream for Chunks {
    type Item = Result<Bytes, Infallible>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        (self.get_mut().0)(context).map(|chunk| chunk.map(Ok))
    }
}
