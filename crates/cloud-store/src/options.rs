//! Validates the URL and the options of a store, and adds the options that environment variables give. The library panics
//! on some values that cannot be sent in a request, so those are refused here.
use std::collections::BTreeMap;

use env::objects::{StoreSettings, check_key};
use object_store::ClientConfigKey;
use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::gcp::GoogleConfigKey;
use url::Url;

/// Our own option: a PEM file with the CAs to trust instead of the operating system's.
const CA_FILE: &str = "ca_file";
const ALLOW_HTTP: &str = "allow_http";
/// Options of the library that the URL replaces, or that would bypass the rules of this crate.
const UNSUPPORTED: [&str; 7] = [
    "aws_bucket",
    "aws_conditional_put",
    "aws_imdsv1_fallback",
    "azure_container_name",
    "azure_storage_use_emulator",
    "azure_use_azure_cli",
    "google_bucket",
];

#[derive(Clone, Copy, Eq, PartialEq)]
pub enum Cloud {
    Azure,
    Google,
    S3,
}

pub struct Options {
    pub cloud: Cloud,
    pub bucket: String,
    /// This is empty, or ends with `/`.
    pub prefix: String,
    /// The options for the library, by their canonical names.
    pub values: BTreeMap<String, String>,
    pub ca_file: Option<String>,
    pub is_plain_http: bool,
    pub allows_instance_credentials: bool,
}

/// If the configuration has an option of a group, the variables of that group are ignored: half of each would not fit.
#[derive(Eq, PartialEq)]
enum Group {
    Credentials,
    Encryption,
    Endpoint,
    Region,
}

impl Options {
    pub fn parse(settings: &StoreSettings, variables: &[(String, String)]) -> Result<Self, String> {
        let (cloud, bucket, prefix) = parse_url(&settings.url)?;
        let mut values = BTreeMap::new();
        for (name, value) in &settings.options {
            let Some(canonical) = cloud.canonical(name) else {
                return Err(format!("The object store has no option {name}. Correct its name, or remove it."));
            };
            values.insert(canonical, value.reveal().trim().to_owned());
        }
        let configured: Vec<_> = values.keys().filter_map(|name| group(name)).collect();
        for (name, value) in variables.iter().filter(|(_, value)| !value.trim().is_empty()) {
            let name = match (cloud, name.as_str()) {
                (Cloud::Azure, "IDENTITY_ENDPOINT") => "msi_endpoint",
                (Cloud::S3, "AWS_CA_BUNDLE") => CA_FILE,
                (_, name) if name.starts_with(cloud.variable_prefix()) => name,
                _ => continue,
            };
            if let Some(name) = cloud.canonical(name)
                && group(&name).is_none_or(|group| !configured.contains(&group))
            {
                values.entry(name).or_insert_with(|| value.trim().to_owned());
            }
        }
        for (name, value) in &values {
            check_value(name, value).map_err(|rule| format!("The object store's option {name} {rule}."))?;
        }
        let is_plain = |(name, value): (&String, &String)| is_store_endpoint(name) && value.starts_with("http:");
        let is_plain_http = values.iter().any(is_plain);
        if values.remove(ALLOW_HTTP).is_some_and(|value| value.eq_ignore_ascii_case("false")) && is_plain_http {
            return Err("The object store's endpoint begins with http://, but allow_http is false.".to_owned());
        }
        let (ca_file, allows_instance_credentials) = (values.remove(CA_FILE), settings.allows_instance_credentials);
        Ok(Self { cloud, bucket, prefix, values, ca_file, is_plain_http, allows_instance_credentials })
    }

    pub fn has_credentials(&self) -> bool {
        self.values.keys().any(|name| group(name) == Some(Group::Credentials))
    }

    /// Makes a sentence of an error of the library, without the secrets that it may quote.
    pub fn redacted(&self, error: &object_store::Error) -> String {
        let mut text = error.to_string();
        for (name, value) in &self.values {
            if matches!(group(name), Some(Group::Credentials | Group::Encryption)) {
                text = text.replace(value, "***").replace(&value.escape_debug().to_string(), "***");
            }
        }
        format!("{}.", text.trim_end_matches('.'))
    }
}

impl Cloud {
    fn variable_prefix(self) -> &'static str {
        match self {
            Self::Azure => "AZURE_",
            Self::Google => "GOOGLE_",
            Self::S3 => "AWS_",
        }
    }

    /// Dots count as underscores, since a config that comes from an environment variable has dots.
    fn canonical(self, name: &str) -> Option<String> {
        let name = name.to_lowercase().replace(['.', '-'], "_");
        let canonical = match self {
            _ if name == CA_FILE => return Some(name),
            Self::Azure => name.parse::<AzureConfigKey>().ok()?.as_ref().to_owned(),
            Self::Google => name.parse::<GoogleConfigKey>().ok()?.as_ref().to_owned(),
            Self::S3 => name.parse::<AmazonS3ConfigKey>().ok()?.as_ref().to_owned(),
        };
        // The options of the library's own HTTP client would have no effect.
        let is_ineffective = canonical != ALLOW_HTTP && canonical.parse::<ClientConfigKey>().is_ok();
        (!is_ineffective && !UNSUPPORTED.contains(&canonical.as_str())).then_some(canonical)
    }
}

fn parse_url(url: &str) -> Result<(Cloud, String, String), String> {
    let (cloud, place) = match url.split_once("://") {
        Some(("az", place)) => (Cloud::Azure, place),
        Some(("gs", place)) => (Cloud::Google, place),
        Some(("s3", place)) => (Cloud::S3, place),
        _ => return Err("The URL of an object store must begin with s3://, gs://, az:// or file://.".to_owned()),
    };
    let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
    let prefix = prefix.trim_end_matches('/');
    if !is_name(bucket) || prefix.contains(['?', '#', '@']) || !prefix.is_empty() && check_key(prefix).is_err() {
        return Err("The URL of an object store must have only a bucket and an optional prefix, as in \
                    s3://logs/production. Give the endpoint and the credentials as options."
            .to_owned());
    }
    Ok((cloud, bucket.to_owned(), if prefix.is_empty() { String::new() } else { format!("{prefix}/") }))
}

fn check_value(name: &str, value: &str) -> Result<(), &'static str> {
    let is_url = || {
        let is_plain = |url: Url| url.username().is_empty() && url.password().is_none() && url.query().is_none();
        let has_scheme = value.starts_with("https://") || value.starts_with("http://");
        has_scheme && value.parse::<hyper::Uri>().is_ok() && Url::parse(value).is_ok_and(is_plain)
    };
    let is_json = name == "google_service_account_key";
    if value.is_empty() {
        Err("is empty")
    } else if !is_json && value.contains(|char: char| char.is_control()) {
        Err("has a line break or another control character")
    } else if (name.contains("endpoint") && !name.contains("use_") || name.ends_with("_url")) && !is_url() {
        Err("must be a URL such as https://host:9000, without a user or a query")
    } else if (name.ends_with("region") || name.ends_with("account_name")) && !is_name(value) {
        Err("may have only letters, digits, dots, hyphens and underscores")
    } else if name.ends_with("credential_type") && value == "azure_cli" {
        Err("cannot be azure_cli, since a node runs no other programs")
    } else {
        Ok(())
    }
}

fn is_name(text: &str) -> bool {
    text.starts_with(|char: char| char.is_ascii_alphanumeric())
        && text.chars().all(|char| char.is_ascii_alphanumeric() || matches!(char, '.' | '-' | '_'))
}

fn is_store_endpoint(name: &str) -> bool {
    matches!(name, "aws_endpoint" | "aws_endpoint_url_s3" | "azure_storage_endpoint" | "google_base_url")
}

fn group(name: &str) -> Option<Group> {
    let has = |words: &[&str]| words.iter().any(|word| name.contains(word));
    match name {
        _ if is_store_endpoint(name) => Some(Group::Endpoint),
        _ if has(&["region"]) => Some(Group::Region),
        _ if has(&["_sse_", "encryption"]) => Some(Group::Encryption),
        _ if has(&["credentials", "key", "secret", "service_account", "token"]) => Some(Group::Credentials),
        _ => None,
    }
}
