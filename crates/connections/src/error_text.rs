//! Puts the error code and the error message of a response into words.
use protocol::ErrorCode;

/// `subject` names the topic, group or other resource.
pub fn describe_error(subject: &str, code: i16, message: Option<&str>) -> String {
    let error = ErrorCode::from_code(code);
    let name = error.map_or_else(|| format!("error {code}"), |error| format!("{error}, {code}"));
    match message.filter(|message| !message.is_empty()).or_else(|| error.and_then(meaning)) {
        Some(message) => format!("{subject}: {message} ({name})"),
        None => format!("{subject}: {name}"),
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
