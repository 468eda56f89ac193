//! Resolves the placeholders of Strimzi's config providers for Secrets and ConfigMaps: `${provider:NAMESPACE/NAME:KEY}`.
//! The key is a glob pattern, and the values of all keys that match are joined in the order of their names.
use std::collections::BTreeMap;
use std::fmt;

use super::{compile_anchored, wrong};
use crate::InvalidValue;

pub trait KubernetesApi: Sync {
    /// Reads an object (blocking). The error has the rule, which follows the object's name, and the remedy.
    fn read(&self, object: &ObjectName) -> Result<ObjectData, InvalidValue>;
}

/// The keys of an object, with their decoded values.
pub type ObjectData = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct ObjectName {
    pub kind: ObjectKind,
    /// `None` is the pod's own namespace.
    pub namespace: Option<String>,
    pub name: String,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum ObjectKind {
    ConfigMap,
    Secret,
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.namespace {
            Some(namespace) => write!(f, "the {:?} {namespace}/{}", self.kind, self.name),
            None => write!(f, "the {:?} {}", self.kind, self.name),
        }
    }
}

/// Strimzi's provider returns an empty text if no key matches. Here that is an error, as for all providers.
pub(super) fn look_up(
    api: Option<&dyn KubernetesApi>,
    kind: ObjectKind,
    path: &str,
    key: &str,
    separator: &str,
) -> Result<String, InvalidValue> {
    let object = parse_path(kind, path).ok_or_else(|| {
        wrong("its path is not the name of a Kubernetes object", "write NAMESPACE/NAME, or NAME alone")
    })?;
    let pattern = compile_anchored(&glob_to_regex(key))
        .ok_or_else(|| wrong("its key is not a valid pattern", "write a key, or a pattern with *, ? and [...]"))?;
    let api = api.ok_or_else(|| {
        wrong("only a node's own configuration is resolved from Kubernetes", "mount the object, and use its file")
    })?;
    let data = api.read(&object).map_err(|error| wrong(format!("{object} {}", error.rule), error.remedy))?;

    let (mut values, mut cache) = (Vec::new(), pattern.create_cache());
    for (name, value) in data.iter().filter(|(name, _)| pattern.is_match(&mut cache, name.as_str())) {
        let not_text = |_| wrong(format!("the key {name} of {object} is not UTF-8"), "name a key that has text");
        values.push(str::from_utf8(value).map_err(not_text)?);
    }
    if values.is_empty() {
        return Err(wrong(format!("{object} has no key {key}"), "add the key, or correct the placeholder"));
    }
    Ok(values.join(separator))
}

/// The names become part of a URL, so only the letters that Kubernetes allows may pass.
fn parse_path(kind: ObjectKind, path: &str) -> Option<ObjectName> {
    let is_letter = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let is_name = |name: &str| {
        name.bytes().next().is_some_and(is_letter) && name.bytes().all(|byte| is_letter(byte) || b".-".contains(&byte))
    };

    let (namespace, name) = path.split_once('/').map_or((None, path), |(namespace, name)| (Some(namespace), name));
    (is_name(name) && namespace.is_none_or(is_name)).then(|| ObjectName {
        kind,
        namespace: namespace.map(str::to_owned),
        name: name.to_owned(),
    })
}

fn glob_to_regex(glob: &str) -> String {
    let (mut regex, mut is_in_class) = (String::new(), false);
    for letter in glob.chars() {
        match letter {
            '*' if !is_in_class => regex.push_str(".*"),
            '?' if !is_in_class => regex.push('.'),
            '!' if is_in_class && regex.ends_with('[') => regex.push('^'),
            '-' if is_in_class => regex.push('-'),
            '[' | ']' => {
                is_in_class = letter == '[';
                regex.push(letter);
            }
            _ => regex.push_str(&format!("\\x{{{:x}}}", u32::from(letter))),
        }
    }
    regex
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::providers::{Host, Providers};

    struct OneSecret;

    impl KubernetesApi for OneSecret {
        fn read(&self, object: &ObjectName) -> Result<ObjectData, InvalidValue> {
            let keys: [(&str, &[u8]); 4] =
                [("ca.crt", b"new"), ("ca-2026.crt", b"old"), ("ca.p12", b"\xff"), ("caxcrt", b"other")];
            match (object.kind, object.namespace.as_deref(), &*object.name) {
                (ObjectKind::Secret, Some("shop") | None, "ca") => {
                    Ok(keys.map(|(name, value)| (name.to_owned(), value.to_vec())).into())
                }
                _ => Err(wrong("does not exist", "create it")),
            }
        }
    }

    fn resolve(text: &str, separator: Option<&str>) -> Result<String, String> {
        let mut entries = vec![
            ("config.providers", "s,m"),
            ("config.providers.s.class", "io.strimzi.kafka.KubernetesSecretConfigProvider"),
            ("config.providers.m.class", "io.strimzi.kafka.KubernetesConfigMapConfigProvider"),
        ];
        entries.extend(separator.map(|separator| ("config.providers.s.param.separator", separator)));
        let host = Host { kubernetes: Some(&OneSecret), ..Host::new(None, &[]) };
        Providers::new(host, entries).resolve(text, true).map(|resolved| resolved.text).map_err(|error| error.rule)
    }

    #[test]
    fn a_key_is_a_glob_and_its_values_are_joined_in_the_order_of_their_names() {
        for (text, expected) in [
            ("${s:shop/ca:ca.crt}", "new"),
            ("${s:ca:ca.crt}", "new"),
            ("${s:shop/ca:*.crt}", "old\nnew"),
            ("${s:shop/ca:ca?crt}", "new\nother"),
            ("${s:shop/ca:ca[!.]crt}", "other"),
            ("${s:shop/ca:ca-[0-9]*}", "old"),
        ] {
            assert_eq!(resolve(text, None).as_deref(), Ok(expected), "{text}");
        }
        assert_eq!(resolve("${s:shop/ca:*.crt}", Some(", ")).as_deref(), Ok("old, new"));
    }

    #[test]
    fn a_placeholder_without_a_value_is_an_error() {
        for (text, expected) in [
            ("${s:shop/ca:tls.key}", "the Secret shop/ca has no key tls.key"),
            ("${m:shop/ca:ca.crt}", "the ConfigMap shop/ca does not exist"),
            ("${s:shop/ca:ca.p12}", "is not UTF-8"),
            ("${s:shop/ca:[}", "not a valid pattern"),
            ("${s:../ca:ca.crt}", "not the name of a Kubernetes object"),
            ("${s:shop/ca/x:ca.crt}", "not the name of a Kubernetes object"),
        ] {
            assert!(resolve(text, None).is_err_and(|rule| rule.contains(expected)), "{text}");
        }
    }
}
