//! Validation of group configs (KIP-848, KIP-932, KIP-1071), with the rules and messages of Kafka's `GroupConfig`.

use std::time::Duration;

use config_keys::{ConfigKey, group_keys};

use super::precedence::Layers;
use crate::Overrides;

/// Validates a group's configs. The broker configs in `brokers` set the limits for some values. The error is Kafka's
/// message.
pub fn check_group(configs: &Overrides, brokers: &Layers<'_>) -> Result<(), String> {
    let known = |name: &str| group_keys().iter().find(|key| key.name == name);
    if let Some(name) = configs.first_unknown(|name| known(name).is_some()) {
        return Err(format!("Unknown group config name: {name}"));
    }
    let set = || configs.iter().filter_map(|(name, value)| Some((known(name)?, value)));
    set().try_for_each(|(key, value)| check_value(key, value))?;
    set().try_for_each(|(key, value)| check_allowed(key, value, brokers))
}

fn check_value(key: &ConfigKey, value: &str) -> Result<(), String> {
    if key.name == "share.auto.offset.reset" && OffsetReset::parse(value).is_none() {
        let why = format!(
            "Invalid value `{}` for configuration {}. The value must be either 'earliest', 'latest' or of the format \
             'by_duration:<PnDTnHnMn.nS>'.",
            value.trim(),
            key.name
        );
        return Err(key.invalid(value, why));
    }
    key.parse(value).map(drop)
}

/// Whether the brokers' own configs allow a value. `group.consumer.min.session.timeout.ms` and
/// `group.consumer.max.session.timeout.ms`, for example, bound `consumer.session.timeout.ms`.
fn check_allowed(key: &ConfigKey, value: &str, brokers: &Layers<'_>) -> Result<(), String> {
    let (name, value) = (key.name, value.trim());
    let number: i32 = value.parse().unwrap_or(0);
    let of_brokers = |name: &str| brokers.broker_values(name).find_map(|(text, _)| text.trim().parse::<i32>().ok());
    let elements = |list: &str| list.split(',').map(|element| element.trim().to_owned()).collect::<Vec<_>>();
    let must = |holds: bool, text: String| if holds { Ok(()) } else { Err(text) };
    match name {
        "errors.deadletterqueue.topic.name" => {
            must(!value.starts_with("__"), format!("{name}: DLQ topic name must not start with '__'"))
        }
        "streams.assignor.name" => {
            let known = elements(brokers.broker_value("group.streams.assignors").unwrap_or_default());
            let names = known.join(", ");
            let text =
                format!("{name} '{value}' is not a registered task assignor. Registered assignors are: [{names}].");
            must(known.iter().any(|one| one == value), text)
        }
        "streams.num.standby.replicas" => {
            let most = of_brokers("group.streams.max.standby.replicas").unwrap_or(i32::MAX);
            must(number <= most, format!("{name} must be less than or equal to {most}"))
        }
        "streams.rack.aware.assignment.tags" => {
            let tags: Vec<String> = elements(value).into_iter().filter(|tag| !tag.is_empty()).collect();
            let once = tags.iter().enumerate().all(|(index, tag)| !tags[..index].contains(tag));
            must(once, format!("{name} must not contain duplicate tag keys."))
        }
        _ => {
            let (kind, rest) = name.split_once('.').unwrap_or_default();
            let bound = |which: &str| of_brokers(&format!("group.{kind}.{which}.{rest}"));
            let (Some(least), Some(most)) = (bound("min"), bound("max")) else { return Ok(()) };
            let text = format!("{name} must be in the range {least} to {most} inclusive.");
            must((least..=most).contains(&number), text)
        }
    }
}

/// Where a share group begins if it has consumed nothing yet (`ShareGroupAutoOffsetResetStrategy`).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum OffsetReset {
    /// `by_duration`: the group starts at the first record that is at most this old.
    Before(Duration),
    Earliest,
    Latest,
}

impl OffsetReset {
    pub fn parse(text: &str) -> Option<OffsetReset> {
        let text = text.trim();
        match text.strip_prefix("by_duration:") {
            Some(text) => duration(text).map(OffsetReset::Before),
            None if text == "earliest" => Some(OffsetReset::Earliest),
            None => (text == "latest").then_some(OffsetReset::Latest),
        }
    }
}

/// Parses a non-negative ISO 8601 duration of the form `PnDTnHnMnS`.
fn duration(text: &str) -> Option<Duration> {
    let upper = text.to_ascii_uppercase();
    let rest = upper.strip_prefix('P')?;
    let (days, time) = rest.split_once('T').map_or((rest, None), |(days, time)| (days, Some(time)));
    let (mut seconds, mut parts) = (0.0, 0);
    for (text, units) in
        [(days, &[('D', 86_400.0)][..]), (time.unwrap_or(""), &[('H', 3600.0), ('M', 60.0), ('S', 1.0)])]
    {
        let mut left = text;
        for (unit, worth) in units {
            let Some((number, behind)) = left.split_once(*unit) else { continue };
            let is_number = number
                .trim_start_matches(['-', '+'])
                .bytes()
                .all(|byte| byte.is_ascii_digit() || (*unit == 'S' && byte == b'.'));
            seconds += number.parse::<f64>().ok().filter(|_| is_number)? * worth;
            parts += 1;
            left = behind;
        }
        if !left.is_empty() {
            return None;
        }
    }
    let is_whole = parts > 0 && time != Some("");
    Duration::try_from_secs_f64(seconds).ok().filter(|_| is_whole)
}

#[cfg(test)]
mod tests {
    use record::BrokerId;

    use super::super::precedence::Source;
    use super::super::{ConfigSelection, describe};
    use super::*;
    use crate::{Image, Resource};

    #[test]
    fn durations_are_those_of_iso_8601_and_not_negative() {
        for good in ["PT1H", "P1D", "P1DT2H3M4.5S", "pt0s", "PT1H-30M", "PT+1M"] {
            assert!(duration(good).is_some(), "{good}");
        }
        for bad in ["", "P", "PT", "P1DT", "1H", "PT-1H", "PT1M1H", "P1H", "PT1.5H", "PTxS", "PT1S1", "x"] {
            assert!(duration(bad).is_none(), "{bad}");
        }
        assert_eq!(duration("P1DT2H3M4.5S"), Some(Duration::from_millis(93_784_500)));
    }

    #[test]
    fn what_brokers_allow_is_what_was_set_for_them() {
        let brokers = [("group.consumer.max.session.timeout.ms", "90000"), ("group.streams.assignors", "one, two")];
        let brokers = brokers.into_iter().collect();
        let layers = Layers::of_brokers(&brokers);
        let check = |name: &str, value: &str| check_group(&[(name, value)].into_iter().collect(), &layers);
        assert_eq!(check("consumer.session.timeout.ms", "90000"), Ok(()));
        let text = "consumer.session.timeout.ms must be in the range 45000 to 90000 inclusive.";
        assert_eq!(check("consumer.session.timeout.ms", "90001"), Err(text.into()));
        assert_eq!(check("streams.assignor.name", "two"), Ok(()));
        let asked = ConfigSelection::default();
        let described =
            describe(&Image::default(), BrokerId(1), &brokers, (Resource::GROUP_TYPE, "g"), &asked).unwrap();
        let assignor = described.iter().find(|config| config.name == "streams.assignor.name").unwrap();
        assert_eq!((assignor.value.as_deref(), assignor.config_source), (Some("one"), Source::Static as i8));
    }
}
