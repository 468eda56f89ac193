//! The error type of the producer, the consumer and the admin operations, with an optional hint for the user.
use std::{fmt, io};

use connections::describe_error;
use connections::queries::{FailureCause, QueryFailure};
use protocol::ErrorCode;

use crate::{CallError, ConnectFailure};

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Error {
    pub kind: ErrorKind,
    pub message: String,
    /// The error code of the broker's response, if one caused this error.
    pub code: Option<ErrorCode>,
    pub hint: Option<Hint>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ErrorKind {
    InvalidArgument,
    NotAuthorized,
    NotFound,
    Other,
    /// The caller's [`RecordSink`](crate::consumer::RecordSink) could not write the consumed records.
    Sink(io::ErrorKind),
    /// No broker responds, or none responds in time.
    Unreachable,
}

/// What the user can do about an error. Except for `Text`, the caller supplies the wording, which may name its own
/// commands.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Hint {
    CheckBootstrapServers,
    CheckSecuritySettings,
    CreateTopic(String),
    DisableIdempotence,
    ListBrokers,
    ListGroups,
    ListTopics,
    ListTransactions,
    LowerReplicationFactor,
    NameListener,
    NameTopic,
    RemoveVoter(i32),
    SkipToOffset(i64),
    StartController,
    Text(String),
    UpgradeCluster,
}

impl<T: Into<String>> From<T> for Hint {
    fn from(text: T) -> Hint {
        Hint::Text(text.into())
    }
}

impl Error {
    pub(crate) fn new(message: impl Into<String>) -> Error {
        Error { kind: ErrorKind::Other, message: message.into(), code: None, hint: None }
    }

    pub(crate) fn invalid_argument(message: impl Into<String>) -> Error {
        Error { kind: ErrorKind::InvalidArgument, ..Error::new(message) }
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Error {
        Error { kind: ErrorKind::NotFound, ..Error::new(message) }
    }

    pub(crate) fn hint(self, hint: impl Into<Hint>) -> Error {
        Error { hint: Some(hint.into()), ..self }
    }

    /// Fails unless `code`, the error code of a response, is NONE.
    pub(crate) fn check(subject: &str, code: i16, message: Option<&str>) -> Result<(), Error> {
        if code == ErrorCode::None.code() { Ok(()) } else { Err(Error::from_code(subject, code, message)) }
    }

    /// Converts the error code and the error message of a response. `subject` names the topic, group or other resource.
    pub(crate) fn from_code(subject: &str, code: i16, message: Option<&str>) -> Error {
        Error::with_code(ErrorCode::from_code(code), describe_error(subject, code, message))
    }

    fn with_code(error: Option<ErrorCode>, message: String) -> Error {
        let (kind, hint) = match error.unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
                (ErrorKind::NotFound, Some(Hint::ListTopics))
            }
            ErrorCode::GroupIdNotFound => (ErrorKind::NotFound, Some(Hint::ListGroups)),
            ErrorCode::TransactionalIdNotFound => (ErrorKind::NotFound, Some(Hint::ListTransactions)),
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::TransactionalIdAuthorizationFailed => (ErrorKind::NotAuthorized, None),
            ErrorCode::RequestTimedOut => (ErrorKind::Unreachable, None),
            ErrorCode::InvalidReplicationFactor => (ErrorKind::Other, Some(Hint::LowerReplicationFactor)),
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => {
                (ErrorKind::Other, Some("the limit is the topic's max.message.bytes".into()))
            }
            ErrorCode::CoordinatorNotAvailable => {
                let hint = "with one broker, groups need offsets.topic.replication.factor=1 on the broker";
                (ErrorKind::Unreachable, Some(hint.into()))
            }
            _ => (ErrorKind::Other, None),
        };
        Error { kind, message, code: error, hint }
    }
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Error {
        let hint = match error {
            CallError::Connect { kind: ConnectFailure::Authentication | ConnectFailure::Handshake, .. } => {
                Some(Hint::CheckSecuritySettings)
            }
            CallError::Connect { .. } => Some(Hint::CheckBootstrapServers),
            CallError::Unsupported { .. } => Some("the broker is too old or too new for this command".into()),
            _ => None,
        };
        let kind = if error.is_retriable() { ErrorKind::Unreachable } else { ErrorKind::Other };
        Error { kind, hint, ..Error::new(error.to_string()) }
    }
}

impl From<QueryFailure> for Error {
    fn from(QueryFailure { cause, code, message }: QueryFailure) -> Error {
        match cause {
            FailureCause::Call(error) => Error::from(*error),
            FailureCause::QueryRefused if code == Some(ErrorCode::InvalidRequest) => {
                Error { code, ..Error::invalid_argument(message) }
            }
            FailureCause::QueryRefused | FailureCause::RequestRefused => Error::with_code(code, message),
            FailureCause::Undecodable => Error::new(message).hint("use the release that the cluster runs"),
            FailureCause::Unencodable => Error::invalid_argument(message),
            FailureCause::Unsupported => {
                let hint = "this needs brokers that run this release of Ottla or a later one";
                Error { code, ..Error::new(message) }.hint(hint)
            }
        }
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        Error { kind: ErrorKind::Sink(error.kind()), ..Error::new(format!("cannot write: {error}")) }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}
