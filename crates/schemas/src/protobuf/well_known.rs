//! The types of `google.protobuf` that have a JSON form of their own, and the texts of times, durations and masks.
use prost_reflect::MessageDescriptor;
use prost_reflect::prost_types::{Duration, Timestamp};

#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum WellKnown {
    Any,
    Duration,
    FieldMask,
    Timestamp,
    Value,
    /// The message is written as its only field. `Struct` and `ListValue` are, too.
    Wrapper,
}

impl WellKnown {
    pub(super) fn of(message: &MessageDescriptor) -> Option<WellKnown> {
        let name = message.full_name().strip_prefix("google.protobuf.")?;
        // Only the bundled files can have these paths, so the fields are the expected ones.
        Some(match (message.parent_file().name().strip_prefix("google/protobuf/")?, name) {
            ("any.proto", _) => WellKnown::Any,
            ("duration.proto", _) => WellKnown::Duration,
            ("field_mask.proto", _) => WellKnown::FieldMask,
            ("timestamp.proto", _) => WellKnown::Timestamp,
            ("struct.proto", "Value") => WellKnown::Value,
            ("struct.proto", "Struct" | "ListValue") | ("wrappers.proto", _) => WellKnown::Wrapper,
            _ => return None,
        })
    }

    /// Returns nothing if the value is outside the range of a timestamp or a duration.
    pub(super) fn print_time(self, seconds: i64, nanos: i32) -> Option<String> {
        if self == WellKnown::Timestamp {
            let is_valid =
                (-62_135_596_800..=253_402_300_799).contains(&seconds) && (0..1_000_000_000).contains(&nanos);
            return is_valid.then(|| Timestamp { seconds, nanos }.to_string());
        }
        let is_valid = seconds.unsigned_abs() <= 315_576_000_000
            && nanos.unsigned_abs() < 1_000_000_000
            && seconds.signum() * i64::from(nanos) >= 0;
        is_valid.then(|| Duration { seconds, nanos }.to_string())
    }

    pub(super) fn parse_time(self, text: &str) -> Option<(i64, i32)> {
        // The library asserts that the text is ASCII.
        let text = Some(text).filter(|text| text.is_ascii() && text.len() < 40)?;
        let (seconds, nanos) = match self {
            WellKnown::Timestamp if !text.starts_with(|first: char| first.is_ascii_digit()) => return None,
            WellKnown::Timestamp => text.parse().map(|time: Timestamp| (time.seconds, time.nanos)).ok()?,
            _ => text.parse().map(|time: Duration| (time.seconds, time.nanos)).ok()?,
        };
        self.print_time(seconds, nanos).map(|_| (seconds, nanos))
    }
}

pub(super) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut text = words.next().unwrap_or_default().to_owned();
    for mut word in words.map(str::chars) {
        text.extend(word.next().map(|first| first.to_ascii_uppercase()));
        text.extend(word);
    }
    text
}

pub(super) fn snake_case(name: &str) -> String {
    let mut text = String::new();
    for character in name.chars() {
        text.extend(character.is_ascii_uppercase().then_some('_'));
        text.push(character.to_ascii_lowercase());
    }
    text
}
