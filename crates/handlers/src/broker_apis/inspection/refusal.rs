//! The error with which a broker refuses a query.
use private_api::QueryError;
use protocol::ErrorCode;

pub(super) struct Refusal(pub QueryError);

impl Refusal {
    pub(super) fn new(code: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal(QueryError { code: code.code(), message: message.into() })
    }

    pub(super) fn invalid(message: impl Into<String>) -> Refusal {
        Refusal::new(ErrorCode::InvalidRequest, message)
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Refusal {
        Refusal::new(code, "")
    }
}
