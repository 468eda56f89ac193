//! What every key is set to, and by whom: the raw side of the configuration, which DescribeConfigs shows.
use std::collections::BTreeMap;
use std::time::Duration;

use configs::{ConfigKey, ConfigType, broker_keys};
use env::tls::Secret;
use security::jaas::JaasFile;

/// Who set a value. Later ones win.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Source {
    Default,
    /// `ottla dev` differs from `ottla server`.
    Profile,
    File {
        line: usize,
    },
    Variable(String),
    Override,
    /// A dynamic config of this broker.
    Dynamic,
}

/// One key with its value.
#[derive(Clone, Copy, Debug)]
pub struct Setting<'a> {
    pub key: &'static ConfigKey,
    /// The value as Kafka prints it; `None` is null. The value of a sensitive key must not be shown.
    pub value: Option<&'a str>,
    pub source: &'a Source,
}

/// The values of all keys.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Settings {
    // In the order of `broker_keys()`. `None` means the default.
    given: Vec<Option<(String, Source)>>,
    /// `listener.name.LISTENER.KEY`, by the whole name.
    of_listeners: BTreeMap<String, (String, Source)>,
    file: String,
    /// The file that `KAFKA_OPTS` names. It counts where a listener has no `sasl.jaas.config`.
    pub(crate) jaas_file: Option<JaasFile>,
}

impl Settings {
    /// `file` is how the file is called, if there is one.
    pub(crate) fn defaults(file: &str) -> Settings {
        Settings {
            given: vec![None; broker_keys().len()],
            of_listeners: BTreeMap::new(),
            file: file.to_owned(),
            jaas_file: None,
        }
    }

    /// Sets a canonical value. The caller goes from the weakest source to the strongest.
    pub(crate) fn set(&mut self, name: &str, value: String, source: Source) {
        let index = position(name).unwrap_or_else(|| panic!("{name} is no key"));
        self.given[index] = Some((value, source));
    }

    /// Sets a canonical value for a key of one listener.
    pub(crate) fn set_of_listener(&mut self, name: &str, value: String, source: Source) {
        self.of_listeners.insert(name.to_owned(), (value, source));
    }

    /// What is set for single listeners, by the whole name.
    pub fn of_listeners(&self) -> impl Iterator<Item = (&str, &str, &Source)> {
        self.of_listeners.iter().map(|(name, (value, source))| (name.as_str(), value.as_str(), source))
    }

    pub fn of_listener(&self, name: &str) -> Option<&str> {
        self.of_listeners.get(name).map(|(value, _)| value.as_str())
    }

    /// All keys by name, Kafka's internal ones too.
    pub fn iter(&self) -> impl Iterator<Item = Setting<'_>> {
        broker_keys().iter().zip(&self.given).map(|(key, given)| setting(key, given))
    }

    pub fn find(&self, name: &str) -> Option<Setting<'_>> {
        let index = position(name)?;
        Some(setting(broker_keys()[index], &self.given[index]))
    }

    /// Where a value was written, for people.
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

    /// A key with its value and its place, as problems name it. Secrets stay out of it.
    pub(crate) fn subject(&self, name: &str) -> String {
        let Setting { key, value, source } = self.setting(name);
        format!("{} ({})", written(key, value), self.place(source))
    }

    /// Whether a person has set the key, and not a default or a profile.
    pub(crate) fn is_written(&self, name: &str) -> bool {
        self.setting(name).source.is_written()
    }

    // The methods below read a key in its type. They panic if the tables do not have it so: tests read all these keys.

    pub(crate) fn setting(&self, name: &str) -> Setting<'_> {
        self.find(name).unwrap_or_else(|| panic!("{name} is no key"))
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.setting(name).value
    }

    /// The text of a key. An empty text counts as none.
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

    /// The duration of a key in milliseconds. A negative number counts as zero.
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

/// `key=value`, without secrets.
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

/// Removes repeated elements of a list. Kafka does so with a warning.
pub(crate) fn without_duplicates(dirs: Vec<&str>) -> Vec<&str> {
    let is_first = |(index, dir): &(usize, &&str)| !dirs[..*index].contains(*dir);
    dirs.iter().enumerate().filter(is_first).map(|(_, dir)| *dir).collect()
}
