//! Resolves placeholders of the form `${provider:path:key}`, like Kafka's file, directory and environment variable
//! config providers (KIP-421, KIP-993), and like Strimzi's for Kubernetes. Use it only for configuration written by the
//! owner of the process, never for values from clients.
mod file_and_env_access;
mod kubernetes;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::{InvalidValue, properties};
use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{Compiler, Config};

pub use file_and_env_access::Host;
pub use kubernetes::{KubernetesApi, ObjectData, ObjectKind, ObjectName};

const LIST: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
const STRIMZI_PACKAGE: &str = "io.strimzi.kafka.";
const CLASSES: [(&str, &str, ProviderKind); 5] = [
    (PACKAGE, "DirectoryConfigProvider", ProviderKind::Directory),
    (PACKAGE, "EnvVarConfigProvider", ProviderKind::Variable),
    (PACKAGE, "FileConfigProvider", ProviderKind::File),
    (STRIMZI_PACKAGE, "KubernetesConfigMapConfigProvider", ProviderKind::Kubernetes(ObjectKind::ConfigMap)),
    (STRIMZI_PACKAGE, "KubernetesSecretConfigProvider", ProviderKind::Kubernetes(ObjectKind::Secret)),
];
/// The maximum size of a compiled pattern.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// The config providers that a configuration declares. A provider is validated only when a placeholder uses it.
pub struct Providers<'a> {
    host: Host<'a>,
    /// The values of `config.providers` and of all `config.providers.*` keys.
    values: BTreeMap<String, String>,
}

/// A config value after its placeholders have been replaced.
#[derive(Debug, Eq, PartialEq)]
pub struct Resolved {
    pub text: String,
    /// A warning, written to follow the key's name, if the value still contains an apparent placeholder.
    pub warning: Option<&'static str>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum ProviderKind {
    Directory,
    File,
    Kubernetes(ObjectKind),
    Variable,
}

struct Placeholder<'t> {
    whole: &'t str,
    provider: &'t str,
    path: &'t str,
    key: &'t str,
}

impl<'a> Providers<'a> {
    /// Collects the provider declarations from a configuration. If a key occurs twice, the later entry wins.
    pub fn new<'e>(host: Host<'a>, entries: impl IntoIterator<Item = (&'e str, &'e str)>) -> Self {
        let own = entries.into_iter().filter(|(name, _)| *name == LIST || is_provider_key(name));
        let entry = |(name, value): (&str, &str)| {
            let is_verbatim = name.ends_with(".param.separator");
            (name.to_owned(), if is_verbatim { value } else { value.trim() }.to_owned())
        };
        Self { host, values: own.map(entry).collect() }
    }

    /// Whether this key is `config.providers`, or the class or parameter of a declared provider.
    pub fn reads(&self, name: &str) -> bool {
        let is_of = |provider: &str| {
            let parameter = self.kind(provider).ok().map(|kind| parameter_key(provider, kind));
            name == class_key(provider) || parameter.is_some_and(|parameter| name == parameter)
        };
        name == LIST || self.names().any(is_of)
    }

    /// Replaces the placeholders of a value. What a provider returns is not searched for placeholders again.
    ///
    /// Kafka leaves a placeholder in the value if its provider has no value for it, and may then use it as a password. Here
    /// that is an error. No error contains any part of the value other than the placeholder of a declared provider.
    pub fn resolve(&self, text: &str, is_secret: bool) -> Result<Resolved, InvalidValue> {
        let mut resolved = Resolved { text: String::new(), warning: None };
        let mut rest = text;
        while let Some((before, placeholder, after)) = next_placeholder(rest) {
            resolved.text.push_str(before);
            if self.names().any(|name| name == placeholder.provider) {
                // The error hides a shell-style default value after `:-`, which may be a password.
                let shown = placeholder
                    .whole
                    .split_once(":-")
                    .map_or(placeholder.whole.to_owned(), |(name, _)| format!("{name}:-...}}"));
                let value = self.look_up(&placeholder).map_err(|InvalidValue { rule, remedy }| InvalidValue {
                    rule: format!("has the placeholder {shown}, but {rule}"),
                    remedy,
                })?;
                resolved.text.push_str(&value);
            } else if is_secret && self.names().next().is_some() {
                let rule = format!("has a placeholder whose provider is not in {LIST}");
                return Err(wrong(rule, format!("correct the provider's name, or add it to {LIST}")));
            } else {
                // The text stays unchanged, because it may be a password that only looks like a placeholder.
                resolved.text.push_str(placeholder.whole);
                resolved.warning = Some(
                    "has a placeholder that is used as it is written, because its provider is not in config.providers",
                );
            }
            rest = after;
        }
        resolved.text.push_str(rest);
        Ok(resolved)
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        self.values.get(LIST).into_iter().flat_map(|list| elements(list))
    }

    fn kind(&self, provider: &str) -> Result<ProviderKind, InvalidValue> {
        let key = class_key(provider);
        let remedy =
            || format!("write {key}={PACKAGE}FileConfigProvider, DirectoryConfigProvider or EnvVarConfigProvider");
        let class = self.values.get(&key).ok_or_else(|| wrong(format!("{key} is not set"), remedy()))?;
        let known = CLASSES.iter().find(|(package, name, _)| class.strip_prefix(package) == Some(name));
        known
            .map(|(.., kind)| *kind)
            .ok_or_else(|| wrong(format!("Ottla cannot load the Java class {class}"), remedy()))
    }

    fn look_up(&self, placeholder: &Placeholder<'_>) -> Result<String, InvalidValue> {
        let Placeholder { provider, path, key, .. } = *placeholder;
        let kind = self.kind(provider)?;
        let parameter = parameter_key(provider, kind);
        match (kind, path) {
            (ProviderKind::Variable, "") => self.variable(key, &parameter),
            (ProviderKind::Variable, _) => Err(wrong("a variable has no path", format!("write ${{{provider}:NAME}}"))),
            (_, "") => Err(wrong("it has no path", format!("write ${{{provider}:PATH:KEY}}"))),
            (ProviderKind::Kubernetes(kind), _) => {
                let separator = self.values.get(&parameter).map_or("\n", String::as_str);
                kubernetes::look_up(self.host.kubernetes, kind, path, key, separator)
            }
            (ProviderKind::Directory, _) if key.contains('/') => {
                Err(wrong("its key is not the name of a file", "move the directories from the key into the path"))
            }
            (ProviderKind::Directory, _) => {
                let file = self.allowed_path(path, &parameter)?.join(key);
                self.host.read_text(&file).map_err(|error| unreadable(&file, &error))
            }
            (ProviderKind::File, _) => {
                let file = self.allowed_path(path, &parameter)?;
                let bytes = self.host.read(&file).map_err(|error| unreadable(&file, &error))?;
                let entries = properties::parse(&bytes).map_err(|bad| {
                    wrong(format!("line {} of that file has an invalid escape", bad.line), "write \\\\ for a backslash")
                })?;
                let entry = entries.into_iter().rfind(|entry| entry.name == key);
                let missing = || wrong(format!("that file has no key {key}"), format!("add a line {key}=VALUE to it"));
                entry.map(|entry| entry.value).ok_or_else(missing)
            }
        }
    }

    fn variable(&self, name: &str, parameter: &str) -> Result<String, InvalidValue> {
        if let Some(pattern) = self.values.get(parameter) {
            let compiled = compile_anchored(pattern).ok_or_else(|| {
                let rule = format!("{parameter} is not a regular expression that Ottla can use");
                wrong(rule, "write one without lookaround and backreferences")
            })?;
            if !compiled.is_match(&mut compiled.create_cache(), name) {
                return Err(wrong(format!("{parameter} does not allow this variable"), "change one of the two"));
            }
        }
        let value = self.host.variable(name).map(str::to_owned);
        value.ok_or_else(|| wrong(format!("the variable {name} is not set"), "set it"))
    }

    /// Checks a path against `allowed.paths`. Symbolic links and `..` are resolved on both sides first, as in Kafka.
    fn allowed_path(&self, path: &str, parameter: &str) -> Result<PathBuf, InvalidValue> {
        let Some(allowed) = self.values.get(parameter).filter(|list| !list.is_empty()) else { return Ok(path.into()) };
        if let Some(relative) = elements(allowed).find(|allowed| !allowed.starts_with('/')) {
            return Err(wrong(format!("{parameter} has the relative path {relative}"), "write an absolute path"));
        }
        let real = self.host.real_path(Path::new(path)).map_err(|error| unreadable(Path::new(path), &error))?;
        let mut roots = elements(allowed).filter_map(|allowed| self.host.real_path(Path::new(allowed)).ok());
        match roots.any(|root| real.starts_with(root)) {
            true => Ok(real),
            false => Err(wrong(format!("{} is outside {parameter}", real.display()), "change one of the two")),
        }
    }
}

/// Whether a key starts with `config.providers.`, such as `config.providers.file.class`.
pub fn is_provider_key(name: &str) -> bool {
    name.strip_prefix(LIST).is_some_and(|rest| rest.starts_with('.'))
}

pub fn has_placeholder(text: &str) -> bool {
    next_placeholder(text).is_some()
}

/// Finds the first placeholder, with the text before it and after it. Without a colon, `${name}` is no placeholder.
fn next_placeholder(text: &str) -> Option<(&str, Placeholder<'_>, &str)> {
    let mut from = 0;
    loop {
        let start = from + text[from..].find("${")?;
        let end = start + text[start..].find('}')? + 1;
        if let Some((provider, rest)) = text[start + 2..end - 1].split_once(':') {
            let (path, key) = rest.split_once(':').unwrap_or(("", rest));
            return Some((&text[..start], Placeholder { whole: &text[start..end], provider, path, key }, &text[end..]));
        }
        from = end;
    }
}

/// Compiles a regular expression that must match a whole text.
fn compile_anchored(pattern: &str) -> Option<PikeVM> {
    let config = Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX));
    let compiled = Compiler::new().configure(config).build(&format!("\\A(?:{pattern})\\z"));
    compiled.and_then(PikeVM::new_from_nfa).ok()
}

fn class_key(provider: &str) -> String {
    format!("{LIST}.{provider}.class")
}

/// Returns the key of a config provider's only parameter.
fn parameter_key(provider: &str, kind: ProviderKind) -> String {
    let parameter = match kind {
        ProviderKind::Directory | ProviderKind::File => "allowed.paths",
        ProviderKind::Kubernetes(_) => "separator",
        ProviderKind::Variable => "allowlist.pattern",
    };
    format!("{LIST}.{provider}.param.{parameter}")
}

fn elements(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|element| !element.is_empty())
}

fn unreadable(path: &Path, error: &std::io::Error) -> InvalidValue {
    wrong(format!("{} cannot be read: {error}", path.display()), "correct the path or the permissions")
}

fn wrong(rule: impl Into<String>, remedy: impl Into<String>) -> InvalidValue {
    InvalidValue { rule: rule.into(), remedy: remedy.into() }
}
