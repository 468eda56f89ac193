//! Parses config values from files, environment variables and command lines. Besides Kafka's syntax it accepts sizes
//! and durations with units, and its errors say what to write instead.
use std::fmt;

use crate::key::{ConfigKey, ConfigType, Rule, Unit};
use crate::spelling_suggestions::nearest;
use crate::value::Value;

/// The rule that a config value breaks, and what to write instead.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct InvalidValue {
    pub rule: String,
    pub remedy: String,
}

const SIZES: &[(&str, u64)] = &[
    ("b", 1),
    ("kb", 1000),
    ("mb", 1_000_000),
    ("gb", 1_000_000_000),
    ("tb", 1_000_000_000_000),
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("tib", 1 << 40),
];

/// The duration suffixes, with their lengths in nanoseconds.
const DURATIONS: &[(&str, u64)] = &[
    ("ns", 1),
    ("us", 1000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60 * 1_000_000_000),
    ("min", 60 * 1_000_000_000),
    ("h", 3600 * 1_000_000_000),
    ("d", 24 * 3600 * 1_000_000_000),
    ("w", 7 * 24 * 3600 * 1_000_000_000),
];

impl ConfigKey {
    /// Validates a value and normalises it to the form that Kafka prints.
    pub fn read(&self, text: &str) -> Result<String, InvalidValue> {
        let text = text.trim();
        refuse_ambiguous(text, self.unit())?;
        let plain = match self.kind {
            // Kafka would try to load the class; Ottla accepts any name.
            ConfigType::Class => return Ok(text.to_owned()),
            ConfigType::Double | ConfigType::Int | ConfigType::Long | ConfigType::Short => {
                with_suffix(text, self.unit()).map_or_else(|| text.to_owned(), |number| number.to_string())
            }
            ConfigType::List => deduplicated(text),
            ConfigType::Boolean | ConfigType::Password | ConfigType::String => text.to_owned(),
        };
        match self.parse(&plain) {
            Ok(Value::Double(value)) if !value.is_finite() => Err(self.wrong(text)),
            // An empty list element is rejected here as a stray comma, even for keys whose dynamic updates allow it.
            Ok(Value::List(elements)) if elements.iter().any(String::is_empty) => Err(self.wrong(text)),
            Ok(value) => Ok(value.text()),
            Err(_) => Err(self.wrong(text)),
        }
    }

    /// Builds the error message for an invalid value of this key.
    fn wrong(&self, text: &str) -> InvalidValue {
        let rule = &self.rule;
        let (rule, remedy) = match (self.kind, rule) {
            (ConfigType::Boolean, _) => ("must be true or false".to_owned(), "write true or false".to_owned()),
            (ConfigType::Int, _) => self.wrong_number(text, i32::MIN.into(), i32::MAX.into()),
            (ConfigType::Long, _) => self.wrong_number(text, i64::MIN, i64::MAX),
            (ConfigType::Short, _) => self.wrong_number(text, i16::MIN.into(), i16::MAX.into()),
            (ConfigType::Double, _) => {
                let rule = if *rule == Rule::Any { String::new() } else { format!(" {rule}") };
                let example = self.default.unwrap_or("0.5");
                (format!("must be a number{rule}"), format!("write a number such as {example}"))
            }
            (ConfigType::List, Rule::NotEmpty) if text.is_empty() => {
                ("must not be empty".to_owned(), "write a value, or take it out".to_owned())
            }
            (ConfigType::List, Rule::SomeOf(names)) if text.is_empty() => {
                (format!("must be {rule}"), suggestion(text, names))
            }
            (ConfigType::List, Rule::AnyOf(names) | Rule::SomeOf(names))
                if let Some(other) = first_unknown(text, names).filter(|other| !other.is_empty()) =>
            {
                (format!("must be {rule}, and {other} is none of them"), suggestion(other, names))
            }
            (ConfigType::List, _) => {
                ("must be a list without empty elements".to_owned(), "remove the extra comma".to_owned())
            }
            (_, Rule::OneOf(names) | Rule::OneOfInAnyCase(names)) => {
                (format!("must be {rule}"), suggestion(text, names))
            }
            _ => ("must not be empty".to_owned(), "write a value, or remove the line".to_owned()),
        };
        InvalidValue { rule, remedy }
    }

    fn wrong_number(&self, text: &str, least: i64, most: i64) -> (String, String) {
        let (of, example) = match self.unit() {
            Unit::Bytes => (" of bytes", "1048576 or 1MiB"),
            Unit::Count => ("", "10"),
            Unit::Hours => (" of hours", "24 or 1d"),
            Unit::Milliseconds => (" of milliseconds", "10000 or 10s"),
            Unit::Minutes => (" of minutes", "60 or 1h"),
            Unit::Seconds => (" of seconds", "60 or 1m"),
        };
        let whole = format!("must be a whole number{of}");
        let such = format!("write a number such as {example}");
        match text.parse().ok().or_else(|| with_suffix(text, self.unit())) {
            None => (whole, such),
            Some(value) if !(least..=most).contains(&value) => (format!("{whole} from {least} to {most}"), such),
            Some(value) => {
                let nearest = match self.rule {
                    Rule::Between(least, most) | Rule::LevelOrDefault(least, most) => value.clamp(least, most),
                    _ => value,
                };
                (format!("{whole}, {}", self.rule), format!("write {}={nearest}", self.name))
            }
        }
    }
}

/// Removes duplicate list elements, as Kafka does (KIP-1161).
fn deduplicated(text: &str) -> String {
    let mut elements: Vec<&str> = Vec::new();
    for element in text.split(',').map(str::trim) {
        if !elements.contains(&element) {
            elements.push(element);
        }
    }
    elements.join(",")
}

/// Returns the first element of a comma-separated list that is not among `names`.
fn first_unknown<'t>(text: &'t str, names: &[&str]) -> Option<&'t str> {
    text.split(',').map(str::trim).find(|element| !names.contains(element))
}

fn suggestion(text: &str, names: &[&str]) -> String {
    match nearest(text, names.iter().copied()) {
        Some(name) => format!("did you mean {name}?"),
        None => format!("write {}", names.join(" or ")),
    }
}

/// Refuses a time such as `3M`, which is three months in many tools and three minutes in others.
pub fn refuse_ambiguous(text: &str, unit: Unit) -> Result<(), InvalidValue> {
    let is_time = !matches!(unit, Unit::Bytes | Unit::Count);
    let number = text.trim().strip_suffix('M').map(str::trim_end).filter(|_| is_time);
    match number.and_then(|number| with_suffix(&format!("{number}min"), Unit::Milliseconds).map(|ms| (number, ms))) {
        Some((number, ms)) => Err(InvalidValue {
            rule: "M could mean months or minutes".to_owned(),
            remedy: format!("write {}d for months of 30 days, or {number}min", ms / 2000),
        }),
        None => Ok(()),
    }
}

/// Converts a value such as `1.5GiB` to `unit`. Returns `None` if it is malformed or the result is fractional.
pub fn with_suffix(text: &str, unit: Unit) -> Option<i64> {
    let (units, base): (&[(&str, u64)], u64) = match unit {
        Unit::Count => return None,
        Unit::Bytes => (SIZES, 1),
        Unit::Hours => (DURATIONS, 3600 * 1_000_000_000),
        Unit::Milliseconds => (DURATIONS, 1_000_000),
        Unit::Minutes => (DURATIONS, 60 * 1_000_000_000),
        Unit::Seconds => (DURATIONS, 1_000_000_000),
    };
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.')?;
    let (number, suffix) = (&text[..end], text[end..].trim_start().to_ascii_lowercase());
    let factor = units.iter().find(|(name, _)| *name == suffix)?.1;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() || fraction.len() > 9 || number.ends_with('.') {
        return None;
    }
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let scaled = digits.checked_mul(u128::from(factor))?;
    let divisor = 10u128.pow(fraction.len() as u32) * u128::from(base);
    if scaled % divisor != 0 {
        return None;
    }
    i64::try_from(scaled / divisor).ok()
}

impl fmt::Display for InvalidValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.rule, self.remedy)
    }
}

#[cfg(test)]
mod tests {
    use crate::{broker_key, broker_keys};

    fn parse(name: &str, text: &str) -> Result<String, String> {
        broker_key(name).unwrap().read(text).map_err(|wrong| wrong.to_string())
    }

    #[test]
    fn a_capital_m_is_no_unit_of_time() {
        assert_eq!(parse("log.retention.ms", "3m").as_deref(), Ok("180000"));
        assert!(parse("log.retention.ms", "3M").unwrap_err().ends_with("write 90d for months of 30 days, or 3min"));
    }

    #[test]
    fn sizes_and_durations_take_units_where_a_number_is_expected() {
        let right = [
            ("log.segment.bytes", "1GiB", "1073741824"),
            ("log.segment.bytes", "1.5 gib", "1610612736"),
            ("log.segment.bytes", "2MB", "2000000"),
            ("log.segment.bytes", " 1048576 ", "1048576"),
            ("log.retention.ms", "7d", "604800000"),
            ("log.retention.ms", "-1", "-1"),
            ("log.retention.hours", "1w", "168"),
            ("offsets.retention.minutes", "2h", "120"),
            ("leader.imbalance.check.interval.seconds", "5m", "300"),
            ("log.cleaner.io.max.bytes.per.second", "1MiB", "1048576.0"),
            ("offsets.load.buffer.size", "5MiB", "5242880"),
        ];
        for (name, text, value) in right {
            assert_eq!(parse(name, text), Ok(value.to_owned()), "{name}={text}");
        }
        let wrong = [
            ("log.segment.bytes", "1G"),      // `G` could mean GB or GiB.
            ("log.segment.bytes", "1.3B"),    // This is not a whole number of bytes.
            ("log.segment.bytes", "3GiB"),    // This overflows the key's type, which is INT.
            ("log.segment.bytes", "1023KiB"), // This is below the key's minimum.
            ("log.retention.hours", "90m"),
            ("log.retention.ms", "10 parsecs"),
            ("group.max.size", "1KiB"), // This key counts members, not bytes.
            ("log.retention.ms", "1e3"),
            ("log.retention.ms", ""),
            ("log.retention.ms", "9999999999999999999999999999999999999999999d"),
            ("log.retention.ms", ".d"),
            ("log.retention.ms", "1.d"),
        ];
        for (name, text) in wrong {
            assert!(parse(name, text).is_err(), "{name}={text}");
        }
    }

    #[test]
    fn a_wrong_value_says_rule_and_remedy() {
        let wrong = |name, text| parse(name, text).unwrap_err();
        assert_eq!(
            wrong("log.segment.bytes", "10"),
            "must be a whole number of bytes, at least 1048576; write log.segment.bytes=1048576"
        );
        assert_eq!(
            wrong("log.retention.ms", "soon"),
            "must be a whole number of milliseconds; write a number such as 10000 or 10s"
        );
        assert_eq!(wrong("auto.create.topics.enable", "yes"), "must be true or false; write true or false");
        assert_eq!(
            wrong("compression.type", "ztsd"),
            "must be one of uncompressed, zstd, lz4, snappy, gzip, producer; did you mean zstd?"
        );
        assert_eq!(
            wrong("log.cleanup.policy", "remove"),
            "must be any of compact, delete, and remove is none of them; write compact or delete"
        );
        assert_eq!(
            wrong("compression.gzip.level", "0"),
            "must be a whole number, -1, or from 1 to 9; write compression.gzip.level=1"
        );
    }

    #[test]
    fn lists_are_trimmed_and_name_nothing_twice() {
        assert_eq!(parse("log.dirs", " /a , /b,/a").unwrap(), "/a,/b");
        assert!(parse("log.dirs", "/a,").is_err());
        assert!(parse("log.dirs", "").is_err());
        assert_eq!(parse("log.cleanup.policy", "").unwrap(), "");
    }

    #[test]
    fn every_default_is_a_right_value_and_its_own_canonical_form() {
        for key in broker_keys() {
            if let Some(default) = key.default {
                assert_eq!(key.read(default).as_deref(), Ok(default), "{}", key.name);
            }
        }
    }
}
