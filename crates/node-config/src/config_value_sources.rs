//! Reads config values from the file, the environment variables and the command line, resolves config provider
//! placeholders, and validates each value by itself. `validation.rs` checks the rules between keys.
use config_keys::providers::{Host, Providers};
use config_keys::{ConfigKey, Effect, InvalidValue, UnsupportedKey, properties};
use env::collections::ColdSort;
use env::tls::Secret;

use crate::default_value_overrides::Profile;
use crate::errors::Problem;
use crate::older_kafka_values::{self, OLD_TOKEN_SECRET, ONLY_IN_TAKEOVER, TAKEOVER, TOKEN_SECRET};
use crate::raw_config_values::{Settings, Source};
use crate::{class_name_configs, env_vars, strimzi};

/// The sources of a configuration, in order of increasing precedence.
#[derive(Clone, Copy, Debug)]
pub struct Sources<'a> {
    pub profile: Profile,
    /// The name and the content of the properties file, if there is one.
    pub file: Option<(&'a str, &'a [u8])>,
    /// All environment variables of the process. `CLUSTER_ID` and those that begin with `KAFKA_` set keys.
    pub variables: &'a [(String, String)],
    /// The `--override` arguments, each of the form `key=value`.
    pub overrides: &'a [String],
    /// Whether an unknown key is an error instead of a warning.
    pub strict: bool,
    /// Whether the data is removed when the node stops.
    pub ephemeral: bool,
}

/// The errors and warnings that were found while the sources were read.
#[derive(Default)]
pub(crate) struct SourceFindings {
    pub problems: Vec<Problem>,
    pub notes: Vec<String>,
    without_effect: Vec<(&'static str, &'static str)>,
    is_takeover: bool,
    is_strimzi: bool,
}

/// One key and value as written in a source, with placeholders not yet resolved.
struct Entry {
    name: String,
    text: String,
    source: Source,
}

impl SourceFindings {
    /// Applies all sources to `settings`, in order of increasing precedence.
    pub fn gather(sources: &Sources<'_>, host: Host<'_>, settings: &mut Settings) -> SourceFindings {
        let is_strimzi = sources.profile == Profile::Strimzi;
        let mut given = SourceFindings { is_strimzi, ..SourceFindings::default() };
        if sources.profile == Profile::Dev {
            for (name, value) in sources.profile.values() {
                settings.set(name, value.to_owned(), Source::Profile);
            }
        }
        let mut entries = given.file(sources, settings);
        if is_strimzi {
            let written = |name: &str| entries.iter().rfind(|entry| entry.name == name).map(|entry| entry.text.trim());
            strimzi::set_defaults(host, written(strimzi::REPORTER_LISTENS), settings);
        } else {
            entries.extend(given.variables(sources));
        }
        entries.extend(sources.overrides.iter().filter_map(|written| {
            let (name, text) = written.split_once('=')?;
            Some(Entry { name: name.trim().to_owned(), text: text.to_owned(), source: Source::Override })
        }));
        let takeover = entries.iter().rfind(|entry| entry.name == TAKEOVER);
        given.is_takeover = takeover.is_some_and(|entry| entry.text.trim().eq_ignore_ascii_case("true"));
        if given.is_takeover && entries.iter().all(|entry| entry.name != TOKEN_SECRET) {
            for entry in entries.iter_mut().filter(|entry| entry.name == OLD_TOKEN_SECRET) {
                let place = settings.place(&entry.source);
                given.notes.push(format!("{place}: {OLD_TOKEN_SECRET}: {ONLY_IN_TAKEOVER}; write {TOKEN_SECRET}"));
                TOKEN_SECRET.clone_into(&mut entry.name);
            }
        }
        let providers = Providers::new(host, entries.iter().map(|entry| (entry.name.as_str(), entry.text.as_str())));
        for (index, entry) in entries.iter().enumerate() {
            let is_overridden = || entries[index + 1..].iter().any(|later| later.name == entry.name);
            let key = config_keys::broker_key(&entry.name).or_else(|| config_keys::listener_override_key(&entry.name));
            match key.or_else(|| config_keys::store_option_key(&entry.name)) {
                // A placeholder in an overridden value is not resolved, so its file or variable need not exist.
                Some(_) if config_keys::providers::has_placeholder(&entry.text) && is_overridden() => {}
                Some(key) => given.take(key, entry, &providers, settings),
                None if providers.reads(&entry.name) => {}
                None if is_strimzi && entry.name.starts_with(strimzi::REPORTER_LISTENER) => {}
                None if is_strimzi && config_keys::split_listener_key(&entry.name).is_some() => {
                    given.problems.push(strimzi::ignored_listener_key(&entry.name, &settings.place(&entry.source)));
                }
                None => {
                    let place = settings.place(&entry.source);
                    given.unknown(&entry.name, &place, sources.strict);
                    if config_keys::unsupported_key(&entry.name).is_none() {
                        settings.unknown_keys.push((entry.name.clone(), place));
                    }
                }
            }
        }
        given.problems.extend(sources.overrides.iter().filter(|written| !written.contains('=')).map(|written| {
            Problem {
                subject: format!("--override {written}"),
                rule: "must be a key and a value".to_owned(),
                remedy: format!("write --override {written}=VALUE"),
            }
        }));
        if given.is_takeover {
            given.notes.extend(older_kafka_values::raise_record_locks_max(settings));
        }
        given.note_keys_without_effect(settings);
        if is_strimzi {
            given.problems.extend(strimzi::unsupported(host, settings));
        }
        given
    }

    fn file(&mut self, sources: &Sources<'_>, settings: &Settings) -> Vec<Entry> {
        let Some((file, bytes)) = sources.file else { return Vec::new() };
        let place = |line| settings.place(&Source::File { line });
        let entries = match properties::parse(bytes) {
            Ok(entries) => entries,
            Err(properties::BadEscape { line }) => {
                self.problems.push(Problem {
                    subject: place(line),
                    rule: "has a \\u that four hexadecimal digits do not follow, or ends in a backslash".to_owned(),
                    remedy: "write \\\\ for a backslash".to_owned(),
                });
                return Vec::new();
            }
        };
        for (index, entry) in entries.iter().enumerate() {
            if let Some(earlier) = entries[..index].iter().find(|earlier| earlier.name == entry.name) {
                let (name, place, earlier) = (&entry.name, place(entry.line), earlier.line);
                self.notes
                    .push(format!("{place}: {name} was set in line {earlier} of {file} already; the last counts"));
            }
        }
        let entry =
            |properties::Entry { name, value, line }| Entry { name, text: value, source: Source::File { line } };
        entries.into_iter().map(entry).collect()
    }

    fn variables(&mut self, sources: &Sources<'_>) -> Vec<Entry> {
        let mut entries = Vec::new();
        for (variable, written) in sources.variables {
            let Some(name) = env_vars::key(variable, written) else { continue };
            let text = env_vars::value(&name, written);
            if env_vars::has_doubled_backslash(&name, written, &text) {
                self.notes.push(format!(
                    "variable {variable}: \\\\ stays two backslashes here, while Kafka's image makes one of them; write \\ \
                     to escape a character in a pattern"
                ));
            }
            entries.push(Entry { name, text, source: Source::Variable(variable.clone()) });
        }
        entries
    }

    fn take(&mut self, key: &'static ConfigKey, entry: &Entry, providers: &Providers<'_>, settings: &mut Settings) {
        let Entry { name, text, source } = entry;
        let place = settings.place(source);
        if key.runtime_only {
            return self.notes.push(format!("{place}: {name} has no effect: Kafka, too, takes it only at runtime"));
        }
        if self.is_strimzi {
            self.problems.extend(strimzi::dynamic_placeholder(key, name, text, &place));
        }
        let value = providers.resolve(text, key.is_sensitive()).and_then(|resolved| {
            self.notes.extend(resolved.warning.map(|warning| format!("{place}: {name} {warning}")));
            key.read(&resolved.text).or_else(|wrong| {
                let wrong = with_default(key, wrong);
                let Some(value) = older_kafka_values::read(key, &resolved.text) else { return Err(wrong) };
                if !self.is_takeover {
                    return Err(InvalidValue { rule: format!("{} ({ONLY_IN_TAKEOVER})", wrong.rule), ..wrong });
                }
                self.notes.push(format!("{place}: {name} {} ({ONLY_IN_TAKEOVER}); {}", wrong.rule, wrong.remedy));
                Ok(value)
            })
        });
        match value {
            Ok(value) if let Some(option) = name.strip_prefix(config_keys::STORE_OPTION_PREFIX) => {
                // The name of a variable turns each underscore into a dot.
                settings.store_options.insert(option.to_lowercase().replace(['.', '-'], "_"), Secret::new(value));
            }
            Ok(value) if name != key.name => settings.set_of_listener(name, value, source.clone()),
            // Strimzi restarts a node for ever that describes another text than its file has, so there the class of an
            // assignor stays, and is refused.
            Ok(value) if self.is_strimzi => settings.set(name, value, source.clone()),
            Ok(value) => settings.set(name, class_name_configs::with_assignor_names(name, value), source.clone()),
            Err(InvalidValue { rule, remedy }) => {
                let shown = if key.is_sensitive() { "***" } else { text.as_str() };
                self.problems.push(Problem { subject: format!("{name}={shown} ({place})"), rule, remedy });
            }
        }
    }

    fn unknown(&mut self, name: &str, place: &str, strict: bool) {
        match config_keys::unsupported_key(name) {
            Some(UnsupportedKey::Removed(why)) => {
                self.notes.push(format!("{place}: {name} is no key of Kafka 4 any more: {why}"));
            }
            Some(UnsupportedKey::WithoutEffect(why)) => {
                self.notes.push(format!("{place}: {name} has no effect: {why}"))
            }
            None => {
                let near = config_keys::nearest(name, config_keys::broker_keys().iter().map(|key| key.name));
                let meant = near.map_or(String::new(), |near| format!("; did you mean {near}?"));
                if strict {
                    self.problems.push(Problem {
                        subject: format!("{name} ({place})"),
                        rule: "is no key of Kafka 4.4 or of Ottla, and --strict allows no others".to_owned(),
                        remedy: near.map_or("take it out".to_owned(), |near| format!("did you mean {near}?")),
                    });
                } else {
                    self.notes
                        .push(format!("{place}: {name} is no key of Kafka 4.4 or of Ottla and is ignored{meant}"));
                }
            }
        }
    }

    /// Adds one warning that lists all set keys without effect, grouped by reason, and an error for each unsupported
    /// key.
    fn note_keys_without_effect(&mut self, settings: &Settings) {
        for setting in settings.iter().filter(|setting| setting.source.is_written()) {
            match setting.key.effect {
                Effect::Served => {}
                // No warning for Kafka's default JMX reporter, because `/metrics` replaces it.
                Effect::WithoutEffect(_)
                    if setting.key.name == "metric.reporters" && setting.value == setting.key.default => {}
                Effect::WithoutEffect(why) => self.without_effect.push((why, setting.key.name)),
                Effect::Refused(_) if setting.value == setting.key.default => {}
                Effect::Refused(why) => self.problems.push(Problem {
                    subject: settings.subject(setting.key.name),
                    rule: format!("is not supported: {why}"),
                    remedy: "take it out".to_owned(),
                }),
            }
        }
        self.without_effect.cold_sort();
        let reasons = self.without_effect.chunk_by(|(left, _), (right, _)| left == right).map(|group| {
            let names: Vec<&str> = group.iter().map(|(_, name)| *name).collect();
            format!("{} ({})", names.join(", "), group[0].0)
        });
        let reasons: Vec<String> = reasons.collect();
        if !reasons.is_empty() {
            self.notes.push(format!("keys of Kafka's without effect in Ottla: {}", reasons.join("; ")));
        }
    }
}

/// Adds the key's default to the advice in the error about an invalid value.
fn with_default(key: &ConfigKey, wrong: InvalidValue) -> InvalidValue {
    let Some(default) = key.default.filter(|default| !default.is_empty()) else { return wrong };
    let remedy = wrong.remedy.trim_end_matches(", or take it out");
    InvalidValue { remedy: format!("{remedy}, or take it out: the default is {default}"), rule: wrong.rule }
}
