//! The error type of the producer, the consumer and the admin operations, with an optional hint for the user.
use std::{fmt, io};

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
        let error = ErrorCode::from_code(code);
        let name = error.map_or_else(|| format!("error {code}"), |error| format!("{error}, {code}"));
        let message = match message.filter(|message| !message.is_empty()).or_else(|| error.and_then(meaning)) {
            Some(message) => format!("{subject}: {message} ({name})"),
            None => format!("{subject}: {name}"),
        };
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

/// Explains an error that came without a message, if its name alone is not clear.
fn meaning(error: ErrorCode) -> Option<&'static str> {
    Some(match error {
        ErrorCode::CorruptMessage => "the log on the broker's disk is damaged",
        ErrorCode::GroupIdNotFound => "there is no such group",
        ErrorCode::InvalidTopicException => "no topic can have this name",
        ErrorCode::KafkaStorageError => "the broker cannot use its disk",
        ErrorCode::LeaderNotAvailable => "it currently has no leader",
        ErrorCode::MessageTooLarge => "the records are larger than the topic allows",
        ErrorCode::NonEmptyGroup => "the group has members",
        ErrorCode::OffsetOutOfRange => "there is no such offset",
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => "access is denied",
        ErrorCode::TransactionalIdNotFound => "there is no such transactional id",
        ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition => "there is no such topic or partition",
        _ => return None,
    })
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
