//! Turns the environment variables of the clouds' own tools into options. One that would choose another identity or
//! endpoint in those tools, and cannot do so here, is refused.
use crate::aws_profile;
use crate::cloud::{self, BUCKET_OPTIONS, CA_FILE, Cloud};
use crate::credentials::{self, ROTATING};
use crate::files::Files;
use crate::values::{Origin, Values, parse_flag};

pub const METADATA_DISABLED: &str = "AWS_EC2_METADATA_DISABLED";
const CONNECTION_STRING: &str = "AZURE_STORAGE_CONNECTION_STRING";
const AZURE_SUFFIX: &str = "core.windows.net";
const WITHOUT_PREFIX: [(Cloud, &str); 2] =
    [(Cloud::Azure, "IDENTITY_ENDPOINT"), (Cloud::Google, "STORAGE_EMULATOR_HOST")];
/// Variables that the library does not know, with their options.
const ALIASES: [(&str, &str); 7] = [
    ("AWS_CA_BUNDLE", CA_FILE),
    ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "metadata_endpoint"),
    ("AWS_SECURITY_TOKEN", "session_token"),
    ("AZURE_STORAGE_ACCOUNT", "account_name"),
    ("AZURE_STORAGE_KEY", "account_key"),
    ("AZURE_STORAGE_SERVICE_ENDPOINT", "endpoint"),
    ("GOOGLE_OAUTH_ACCESS_TOKEN", "bearer_token"),
];
/// The first variable of a pair counts only without the second.
const FALLBACKS: [(&str, &str); 3] = [
    ("AWS_DEFAULT_REGION", "AWS_REGION"),
    ("AWS_ENDPOINT", "AWS_ENDPOINT_URL_S3"),
    ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"),
];
pub const UNSUPPORTED_CREDENTIALS: [&str; 5] = [
    "AWS_CONTAINER_AUTHORIZATION_TOKEN",
    "AZURE_CLIENT_CERTIFICATE_PATH",
    "AZURE_USERNAME",
    "GOOGLE_CREDENTIALS",
    "GOOGLE_IMPERSONATE_SERVICE_ACCOUNT",
];
const UNSUPPORTED_ENDPOINTS: [&str; 5] = [
    "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
    "AWS_USE_DUALSTACK_ENDPOINT",
    "AWS_USE_FIPS_ENDPOINT",
    "GOOGLE_CLOUD_UNIVERSE_DOMAIN",
    "STORAGE_EMULATOR_HOST",
];
/// ECS and EKS set these in every container, and they ask for nothing that a node does not do anyway.
const OF_PLATFORMS: [&str; 2] = ["AWS_EXECUTION_ENV", "AWS_STS_REGIONAL_ENDPOINTS"];

/// A variable that is empty counts as unset.
#[derive(Clone, Copy)]
pub struct Variables<'v>(pub &'v [(String, String)]);

impl<'v> Variables<'v> {
    pub fn find(self, name: &str) -> Option<&'v str> {
        self.iter().find(|(other, _)| *other == name).map(|(_, text)| text)
    }

    /// `values` has the options of the configuration.
    pub fn add_to(self, cloud: Cloud, values: &mut Values, files: &mut Files<'_>) -> Result<(), String> {
        let has_credentials = credentials::are_complete(cloud, values);
        let has_endpoint = values.has(cloud.endpoint_option());

        for (variable, text) in self.of_cloud(cloud) {
            let unsupported = |remedy: &str| {
                Err(format!("The object store does not support the environment variable {variable}. {remedy}."))
            };
            match option_of(cloud, variable) {
                // A session token of the environment would not fit the keys of the configuration.
                Some(name) if has_credentials && ROTATING.contains(&name.as_str()) => {}
                Some(name) if BUCKET_OPTIONS.contains(&name.as_str()) => {}
                Some(name) if cloud::is_supported(&name) => {
                    values.add(&name, text, Origin::Variable(variable.to_owned()))?;
                    continue;
                }
                _ if parse_flag(text) == Some(false) => continue,
                Some(_) => return unsupported("Unset it"),
                None if !has_credentials && variable == CONNECTION_STRING => {
                    add_connection_string(text, values)?;
                    continue;
                }
                None if !has_credentials && UNSUPPORTED_CREDENTIALS.contains(&variable) => {
                    return unsupported("Unset it, or give other credentials as options");
                }
                None if !has_endpoint && UNSUPPORTED_ENDPOINTS.contains(&variable) => {
                    return unsupported(&format!("Unset it, or set the option {}", cloud.endpoint_option()));
                }
                None => {}
            }
            values.unused.insert(variable.to_owned());
        }

        let names_profile = aws_profile::VARIABLES.iter().any(|variable| self.find(variable).is_some());
        if cloud == Cloud::S3 && names_profile && !credentials::are_complete(cloud, values) {
            values.unused.retain(|variable| !aws_profile::VARIABLES.contains(&variable.as_str()));
            aws_profile::add_to(self, values, files)?;
        }
        Ok(())
    }

    fn iter(self) -> impl Iterator<Item = (&'v str, &'v str)> {
        self.0.iter().map(|(name, text)| (name.as_str(), text.trim())).filter(|(_, text)| !text.is_empty())
    }

    pub fn of_cloud(self, cloud: Cloud) -> impl Iterator<Item = (&'v str, &'v str)> {
        self.iter().filter(move |&(name, _)| {
            let is_of_cloud = name.starts_with(cloud.variable_prefix()) || WITHOUT_PREFIX.contains(&(cloud, name));
            let is_replaced = FALLBACKS.iter().any(|&(fallback, other)| fallback == name && self.find(other).is_some());
            is_of_cloud && !is_replaced && name != METADATA_DISABLED && !OF_PLATFORMS.contains(&name)
        })
    }
}

/// Returns the canonical name of the option that a variable sets.
pub fn option_of(cloud: Cloud, variable: &str) -> Option<String> {
    let alias = ALIASES.iter().find(|(alias, _)| *alias == variable);
    cloud.canonical(alias.map_or(variable, |(_, name)| name))
}

fn add_connection_string(text: &str, values: &mut Values) -> Result<(), String> {
    let origin = Origin::Variable(CONNECTION_STRING.to_owned());
    let mut protocol = "https";
    let mut suffix = AZURE_SUFFIX;
    for part in text.split(';').map(str::trim).filter(|part| !part.is_empty()) {
        let (name, text) = part.split_once('=').unwrap_or_default();
        match name.to_lowercase().as_str() {
            "accountkey" => values.add("account_key", text, origin.clone())?,
            "accountname" => values.add("account_name", text, origin.clone())?,
            "blobendpoint" => values.add("endpoint", text, origin.clone())?,
            "sharedaccesssignature" => values.add("sas_token", text, origin.clone())?,
            "defaultendpointsprotocol" => protocol = text,
            "endpointsuffix" => suffix = text,
            "fileendpoint" | "queueendpoint" | "tableendpoint" => {}
            _ => {
                return Err(format!(
                    "The object store's {origin} has a part that is not supported. Write AccountName, AccountKey or \
                     SharedAccessSignature, and if need be BlobEndpoint or EndpointSuffix."
                ));
            }
        }
    }

    if (protocol, suffix) != ("https", AZURE_SUFFIX) && !values.has("endpoint") {
        let account = values.text("account_name").ok_or(format!("The object store's {origin} needs AccountName."))?;
        values.add("endpoint", &format!("{protocol}://{account}.blob.{suffix}"), origin)?;
    }
    Ok(())
}
