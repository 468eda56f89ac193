//! The raw value of every broker key and where it was set, as DescribeConfigs shows it.
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use config_keys::{ConfigKey, ConfigType, broker_keys};
use env::tls::Secret;
use security::jaas::JaasFile;

/// Where a value was set. Later variants take precedence.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Source {
    Default,
    /// A default of `ottla dev`, or under Strimzi, that differs from that of `ottla server`.
    Profile,
    File {
        line: usize,
    },
    Variable(String),
    Override,
    /// A dynamic config of this broker.
    Dynamic,
}

/// One config key with its value and the source of that value.
#[derive(Clone, Copy, Debug)]
pub struct Setting<'a> {
    pub key: &'static ConfigKey,
    /// The value as Kafka prints it; `None` is null. The value of a sensitive key must not be shown.
    pub value: Option<&'a str>,
    pub source: &'a Source,
}

/// The raw values of all broker keys.
#[derive(Clone, Eq, PartialEq)]
pub struct Settings {
    // The explicitly set values, in the order of `broker_keys()`. `None` means that the key has its default.
    given: Vec<Option<(String, Source)>>,
    /// The values of listener-prefixed keys, by their full name `listener.name.LISTENER.KEY`.
    of_listeners: BTreeMap<String, (String, Source)>,
    /// The values of `ottla.tier.option.*`, by the rest of their names.
    pub(crate) store_options: BTreeMap<String, Secret>,
    /// The values in the file that a later line, a variable or `--override` has replaced, with the names of their keys.
    superseded: Vec<(String, String, Source)>,
    /// Each is a name and the place where it is written.
    pub(crate) unknown_keys: Vec<(String, String)>,
    file: String,
    /// The JAAS file that `KAFKA_OPTS` names. It is used for listeners that have no `sasl.jaas.config`.
    pub(crate) jaas_file: Option<JaasFile>,
}

/// It shows no value, since some are passwords.
impl fmt::Debug for Settings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Settings").field("file", &self.file).finish_non_exhaustive()
    }
}

impl Settings {
    /// Returns settings in which every key has its default. `file` is the configuration file's name, for messages.
    pub(crate) fn defaults(file: &str) -> Settings {
        Settings {
            given: vec![None; broker_keys().len()],
            of_listeners: BTreeMap::new(),
            store_options: BTreeMap::new(),
            superseded: Vec::new(),
            unknown_keys: Vec::new(),
            file: file.to_owned(),
            jaas_file: None,
        }
    }

    /// Sets a key to an already validated value. The caller applies the sources in order of increasing precedence.
    pub(crate) fn set(&mut self, name: &str, value: String, source: Source) {
        let index = position(name).unwrap_or_else(|| panic!("{name} is no key"));
        let replaced = self.given[index].take();
        self.note_superseded(name, replaced, &value, &source);
        self.given[index] = Some((value, source));
    }

    /// Sets a listener-prefixed key to an already validated value.
    pub(crate) fn set_of_listener(&mut self, name: &str, value: String, source: Source) {
        let replaced = self.of_listeners.remove(name);
        self.note_superseded(name, replaced, &value, &source);
        self.of_listeners.insert(name.to_owned(), (value, source));
    }

    fn note_superseded(&mut self, name: &str, replaced: Option<(String, Source)>, value: &str, source: &Source) {
        if let Some((old_value, old_source @ Source::File { .. })) = replaced
            && matches!(source, Source::File { .. } | Source::Variable(_) | Source::Override)
            && old_value != value
        {
            self.superseded.push((name.to_owned(), old_value, old_source));
        }
    }

    /// The name, the value and the source of each line of the file that a later source has given another value.
    pub fn superseded(&self) -> impl Iterator<Item = (&str, &str, &Source)> {
        self.superseded.iter().map(|(name, value, source)| (name.as_str(), value.as_str(), source))
    }

    /// The names that are no keys of Kafka or of Ottla, each with the place where it is written.
    pub fn unknown_keys(&self) -> &[(String, String)] {
        &self.unknown_keys
    }

    /// The full name, the value and the source of each listener-prefixed key that is set.
    pub fn of_listeners(&self) -> impl Iterator<Item = (&str, &str, &Source)> {
        self.of_listeners.iter().map(|(name, (value, source))| (name.as_str(), value.as_str(), source))
    }

    pub fn of_listener(&self, name: &str) -> Option<&str> {
        self.of_listeners.get(name).map(|(value, _)| value.as_str())
    }

    /// All keys in the order of their names, including Kafka's internal ones.
    pub fn iter(&self) -> impl Iterator<Item = Setting<'_>> {
        broker_keys().iter().zip(&self.given).map(|(key, given)| setting(key, given))
    }

    pub fn find(&self, name: &str) -> Option<Setting<'_>> {
        let index = position(name)?;
        Some(setting(broker_keys()[index], &self.given[index]))
    }

    /// Describes where a value was set, such as a file name and line, for messages.
    pub fn place(&self, source: &Source) -> String {
        match source {
            Source::Default => "default".to_owned(),
            Source::Profile => "default of ottla dev".to_owned(),
            Source::File { line } => format!("{}, line {line}", self.file),
            Source::Variable(name) => format!("variable {name}"),
            Source::Override => "--override".to_owned(),
            Source::Dynamic => "dynamic config".to_owned(),
        }
    }

    /// Formats a key with its value and source for an error message. Secret values are masked.
    pub(crate) fn subject(&self, name: &str) -> String {
        let Setting { key, value, source } = self.setting(name);
        format!("{} ({})", written(key, value), self.place(source))
    }

    /// Whether the user has set the key explicitly, as opposed to a default or a profile.
    pub(crate) fn is_written(&self, name: &str) -> bool {
        self.setting(name).source.is_written()
    }

    // The typed getters below panic if the key is unknown or has another type. The tests exercise all their callers.

    pub(crate) fn setting(&self, name: &str) -> Setting<'_> {
        self.find(name).unwrap_or_else(|| panic!("{name} is no key"))
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.setting(name).value
    }

    /// The value of a key, or `None` if it is null or empty.
    pub fn some_text(&self, name: &str) -> Option<&str> {
        self.text(name).filter(|text| !text.is_empty())
    }

    pub fn secret(&self, name: &str) -> Option<Secret> {
        self.some_text(name).map(Secret::new)
    }

    pub fn boolean(&self, name: &str) -> bool {
        self.text(name) == Some("true")
    }

    pub(crate) fn double(&self, name: &str) -> f64 {
        self.text(name).and_then(|text| text.parse().ok()).unwrap_or_else(|| panic!("{name} is no number"))
    }

    pub fn number(&self, name: &str) -> i64 {
        self.optional_number(name).unwrap_or_else(|| panic!("{name} has no default"))
    }

    pub(crate) fn optional_number(&self, name: &str) -> Option<i64> {
        let Setting { key, value, .. } = self.setting(name);
        assert!(matches!(key.kind, ConfigType::Int | ConfigType::Long | ConfigType::Short), "{name} is no number");
        value.map(|value| value.parse().expect("what was set is canonical"))
    }

    /// The value of a key in milliseconds, as a duration. A negative number is treated as zero.
    pub fn ms(&self, name: &str) -> Duration {
        Duration::from_millis(self.number(name).max(0) as u64)
    }

    pub fn size(&self, name: &str) -> usize {
        self.number(name).max(0) as usize
    }

    pub fn list(&self, name: &str) -> Vec<&str> {
        self.text(name).into_iter().flat_map(|text| text.split(',')).filter(|element| !element.is_empty()).collect()
    }
}

fn position(name: &str) -> Option<usize> {
    broker_keys().binary_search_by(|key| key.name.cmp(name)).ok()
}

fn setting<'a>(key: &'static ConfigKey, given: &'a Option<(String, Source)>) -> Setting<'a> {
    match given {
        Some((value, source)) => Setting { key, value: Some(value), source },
        None => Setting { key, value: key.default, source: &Source::Default },
    }
}

impl Source {
    pub fn is_written(&self) -> bool {
        !matches!(self, Source::Default | Source::Profile)
    }
}

/// Formats `key=value`, masking a secret value.
fn written(key: &ConfigKey, value: Option<&str>) -> String {
    match value {
        Some(_) if key.is_sensitive() => format!("{}=***", key.name),
        Some(value) => format!("{}={value}", key.name),
        None => key.name.to_owned(),
    }
}

/// `node.id`, or its old name `broker.id` if only that was set.
pub(crate) fn node_id(settings: &Settings) -> i32 {
    let old = settings.number("broker.id");
    match settings.is_written("node.id") || old < 0 {
        true => settings.number("node.id") as i32,
        false => old as i32,
    }
}

/// `log.dirs`, or its old name `log.dir` if only that was set.
pub(crate) fn log_dirs(settings: &Settings) -> Vec<&str> {
    let old_only = settings.is_written("log.dir") && !settings.is_written("log.dirs");
    match settings.list("log.dirs") {
        dirs if dirs.is_empty() || old_only => settings.list("log.dir"),
        dirs => dirs,
    }
}

/// Removes duplicate directories from a list. Kafka does the same, with a warning.
pub(crate) fn without_duplicates(dirs: Vec<&str>) -> Vec<&str> {
    let is_first = |(index, dir): &(usize, &&str)| !dirs[..*index].contains(*dir);
    dirs.iter().enumerate().filter(is_first).map(|(_, dir)| *dir).collect()
}
