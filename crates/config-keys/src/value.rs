//! Parses and validates config values as Kafka's `ConfigDef` does, with the same error messages. Values from files,
//! from clients and from the metadata log all go through this module.
use std::fmt::Display;

use crate::key::{ConfigKey, ConfigType, Rule};

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Boolean(bool),
    Double(f64),
    List(Vec<String>),
    /// A value of the config type SHORT, INT or LONG.
    Number(i64),
    /// A value of the config type STRING, CLASS or PASSWORD.
    Text(String),
}

impl Value {
    /// Writes the value as Kafka does (`ConfigDef.convertToString`).
    pub fn text(&self) -> String {
        match self {
            Value::Boolean(value) => value.to_string(),
            Value::Double(value) => java_double(*value),
            Value::List(values) => values.join(","),
            Value::Number(value) => value.to_string(),
            Value::Text(value) => value.clone(),
        }
    }
}

impl ConfigType {
    /// Parses a value of this type, without applying any key's validation rule.
    fn parse(self, text: &str) -> Option<Value> {
        let trimmed = text.trim_matches(|letter| letter <= ' '); // Trims like Java's `String.trim`.
        match self {
            ConfigType::Boolean if trimmed.eq_ignore_ascii_case("true") => Some(Value::Boolean(true)),
            ConfigType::Boolean if trimmed.eq_ignore_ascii_case("false") => Some(Value::Boolean(false)),
            ConfigType::Boolean => None,
            ConfigType::Class | ConfigType::Password | ConfigType::String => Some(Value::Text(trimmed.to_owned())),
            ConfigType::Double => parse_java_double(trimmed).map(Value::Double),
            ConfigType::Int => trimmed.parse::<i32>().ok().map(|value| Value::Number(value.into())),
            ConfigType::List if trimmed.is_empty() => Some(Value::List(Vec::new())),
            ConfigType::List => {
                Some(Value::List(trimmed.split(',').map(|element| element.trim().to_owned()).collect()))
            }
            ConfigType::Long => trimmed.parse().ok().map(Value::Number),
            ConfigType::Short => trimmed.parse::<i16>().ok().map(|value| Value::Number(value.into())),
        }
    }
}

impl ConfigKey {
    /// Parses a value and validates it against the key's rule. The error is Kafka's message.
    pub fn parse(&self, text: &str) -> Result<Value, String> {
        let value = self.kind.parse(text).ok_or_else(|| match self.kind {
            ConfigType::Boolean => self.invalid(text, "Expected value to be either true or false"),
            kind => self.invalid(text, format_args!("Not a number of type {}", kind.name().to_uppercase())),
        })?;
        self.check(&value)?;
        Ok(value)
    }

    /// Normalises a configured value to the form that DescribeConfigs returns.
    pub fn shown(&self, text: &str) -> String {
        self.kind.parse(text).map_or_else(|| text.to_owned(), |value| value.text())
    }

    fn check(&self, value: &Value) -> Result<(), String> {
        let must =
            |holds: bool, rule: &dyn Display| if holds { Ok(()) } else { Err(self.invalid(&value.text(), rule)) };
        let no_more = |most: &dyn Display| format!("Value must be no more than {most}");
        match (&self.rule, value) {
            (Rule::Between(least, most), Value::Number(value)) => {
                must(value >= least, &format_args!("Value must be at least {least}"))?;
                must(value <= most, &no_more(most))
            }
            // NaN passes both range checks, as it does in Kafka.
            (Rule::FractionUpTo(_), Value::Double(value)) if *value < 0.0 => must(false, &"Value must be at least 0"),
            (Rule::FractionUpTo(most), Value::Double(value)) if value > most => must(false, &no_more(most)),
            (Rule::LevelOrDefault(least, most), Value::Number(value)) => must(
                *value == -1 || (least..=most).contains(&value),
                &format_args!("Value must be between {least} and {most} or equal to -1"),
            ),
            (Rule::NotEmpty, Value::Text(value)) => must(!value.is_empty(), &"String must be non-empty"),
            (Rule::OneOf(names), Value::Text(value)) => {
                must(names.contains(&&**value), &format_args!("String must be one of: {}", names.join(", ")))
            }
            (Rule::OneOfInAnyCase(names), Value::Text(value)) => must(
                names.iter().any(|name| name.eq_ignore_ascii_case(value)),
                &format_args!("String must be one of (case insensitive): {}", names.join(", ")),
            ),
            (rule, Value::List(elements)) => self.check_list(rule, elements),
            _ => Ok(()),
        }
    }

    fn check_list(&self, rule: &Rule, elements: &[String]) -> Result<(), String> {
        let names = match rule {
            Rule::NotEmpty | Rule::SomeOf(_) if elements.is_empty() => {
                let text = "must not be empty. Valid values include: any non-empty value";
                return Err(format!("Configuration '{}' {text}", self.name));
            }
            Rule::AlsoEmpty => return Ok(()),
            Rule::ThrottledReplicas if are_throttled_replicas(elements) => return Ok(()),
            Rule::ThrottledReplicas => {
                let rule = "must be the literal '*' or a list of replicas in the following format: \
                            [partitionId]:[brokerId],[partitionId]:[brokerId],...";
                return Err(self.invalid(&format!("[{}]", elements.join(", ")), format_args!("{} {rule}", self.name)));
            }
            Rule::AnyOf(names) | Rule::SomeOf(names) => names.as_slice(),
            _ => &[],
        };
        let is_wrong =
            |element: &&String| element.is_empty() || !(names.is_empty() || names.contains(&element.as_str()));
        match elements.iter().find(is_wrong) {
            None => Ok(()),
            Some(element) if element.is_empty() => {
                Err(format!("Configuration '{}' values must not be empty.", self.name))
            }
            Some(other) => Err(self.invalid(other, format_args!("String must be one of: {}", names.join(", ")))),
        }
    }

    /// Formats an error message like Kafka's `ConfigException`.
    pub fn invalid(&self, value: &str, rule: impl Display) -> String {
        format!("Invalid value {value} for configuration {}: {rule}", self.name)
    }
}

/// Validates a list of throttled replicas like Kafka's `ThrottledReplicaListValidator`.
fn are_throttled_replicas(values: &[String]) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_pair = |text: &str| text.split_once(':').is_some_and(|(left, right)| is_number(left) && is_number(right));
    match values {
        [] => true,
        [only] if only == "*" => true,
        // A trailing comma is allowed.
        [pairs @ .., last] => pairs.iter().all(|pair| is_pair(pair)) && (is_pair(last) || last.is_empty()),
    }
}

/// Parses like Java's `Double.parseDouble`, except that hexadecimal floats are not supported.
fn parse_java_double(text: &str) -> Option<f64> {
    let (sign, unsigned) = match text.strip_prefix('-') {
        Some(rest) => (-1.0, rest),
        None => (1.0, text.strip_prefix('+').unwrap_or(text)),
    };
    let magnitude = match unsigned {
        "NaN" => f64::NAN,
        "Infinity" => f64::INFINITY,
        _ => {
            let digits = unsigned.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(unsigned);
            let is_plain = digits.starts_with(|first: char| first.is_ascii_digit() || first == '.');
            is_plain.then(|| digits.parse().ok()).flatten()?
        }
    };
    Some(sign * magnitude)
}

/// Formats like Java's `Double.toString`.
fn java_double(value: f64) -> String {
    let magnitude = value.abs();
    if value.is_nan() {
        "NaN".into()
    } else if value.is_infinite() {
        if value > 0.0 { "Infinity".into() } else { "-Infinity".into() }
    } else if magnitude == 0.0 || (1e-3..1e7).contains(&magnitude) {
        format!("{value:?}")
    } else {
        let text = format!("{value:E}");
        let (digits, exponent) = text.split_once('E').expect("the format has an exponent");
        if digits.contains('.') { text } else { format!("{digits}.0E{exponent}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_are_written_as_java_writes_them() {
        for (value, text) in [(0.5, "0.5"), (1.0, "1.0"), (1e7, "1.0E7"), (1e-4, "1.0E-4"), (9.3e18, "9.3E18")] {
            assert_eq!(java_double(value), text);
        }
    }
}
