//! The security properties of a client's properties file, with config provider placeholders resolved. Tracks which
//! properties were read, so that the caller can warn of the unused ones.
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use config_keys::properties;
use config_keys::providers::{Host, Providers};
use env::collections::Collect;

use crate::misplaced_secrets;

/// The prefixes of the properties that Ottla reads. Others, such as `acks`, are for programs that share the file.
pub const PREFIXES: [&str; 8] =
    ["client.rack", "config.providers", "enable.ssl.", "https.", "ottla.aws.", "sasl.", "security.", "ssl."];

pub struct ClientProperties {
    values: BTreeMap<String, String>,
    read: RefCell<BTreeSet<String>>,
}

impl ClientProperties {
    pub fn parse(bytes: &[u8], host: Host<'_>, prefixes: &[&str], warnings: &mut Vec<String>) -> Result<Self, String> {
        let entries = properties::parse(bytes).map_err(|bad| format!("line {} has a wrong escape", bad.line))?;
        let mut values: BTreeMap<_, _> = entries.into_iter().map(|entry| (entry.name, entry.value)).collect_map();
        let is_wanted = |name: &str| prefixes.iter().any(|prefix| name.starts_with(prefix));
        let check = |values: &BTreeMap<String, String>| {
            let mut wanted = values.iter().filter(|(name, _)| is_wanted(name));
            wanted.try_for_each(|(name, value)| misplaced_secrets::check(name, value))
        };
        check(&values)?;

        let providers = Providers::new(host, values.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        values.retain(|name, _| is_wanted(name) && !providers.reads(name));
        for (name, value) in values.iter_mut().filter(|(_, value)| config_keys::providers::has_placeholder(value)) {
            let resolved = providers.resolve(value, true).map_err(|wrong| format!("{name} {wrong}"))?;
            warnings.extend(resolved.warning.map(|warning| format!("{name} {warning}")));
            // A password file usually ends with a newline.
            *value = resolved.text.trim().to_owned();
        }
        check(&values)?;
        Ok(Self { values, read: RefCell::default() })
    }

    /// Removes `prefix` from the names that have it. Those win over the names without it.
    pub fn without_prefix(mut self, prefix: &str) -> Self {
        let short =
            self.values.iter().filter_map(|(name, value)| Some((name.strip_prefix(prefix)?.to_owned(), value.clone())));
        let short: Vec<_> = short.collect();
        self.values.extend(short);
        self
    }

    /// Returns a property's untrimmed value, which may be empty.
    pub fn written(&self, key: &str) -> Option<&str> {
        self.read.borrow_mut().insert(key.to_owned());
        self.values.get(key).map(String::as_str)
    }

    /// Returns a property's trimmed value, unless it is empty.
    pub fn given(&self, key: &str) -> Option<&str> {
        self.written(key).map(str::trim).filter(|value| !value.is_empty())
    }

    /// Returns a property's trimmed value, and leaves it unread.
    pub fn peek(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|value| value.trim())
    }

    /// Returns the properties that are set but have not been read.
    pub fn unread(&self) -> Vec<&str> {
        self.values.keys().filter(|key| !self.read.borrow().contains(*key)).map(String::as_str).collect()
    }
}
