//! The refusals of the REST API, with Confluent's error codes.
use private_api::registry::RegistryResponse;

use crate::json_fields::{number, object, text};

/// The HTTP status is the first three digits of the code.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ErrorCode {
    BadRequest = 400,
    NoSuchRoute = 404,
    MethodNotAllowed = 405,
    Forbidden = 40301,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    SubjectHasNoConfig = 40408,
    SubjectHasNoMode = 40409,
    Incompatible = 40901,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidConfig = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    StillReferenced = 42206,
    InvalidSubject = 42208,
    TooLarge = 42209,
    InvalidRuleSet = 42210,
    ContextNotEmpty = 42211,
    StoreFailed = 50001,
    TimedOut = 50002,
    ForwardingFailed = 50003,
    NoLeader = 50004,
}

impl ErrorCode {
    pub fn response(self, message: &str) -> RegistryResponse {
        let code = self as u16;
        let body = object(vec![("error_code", number(code)), ("message", text(message))]);
        RegistryResponse { status: if code < 1000 { code } else { code / 100 }, body: body.to_string() }
    }

    pub(crate) fn because(self, message: impl Into<String>) -> Refusal {
        Refusal { code: self, message: message.into() }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub code: ErrorCode,
    pub message: String,
}

impl Refusal {
    pub fn response(self) -> RegistryResponse {
        self.code.response(&self.message)
    }
}
