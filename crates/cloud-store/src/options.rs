//! Gathers the options of a store from the configuration, files and environment variables, and refuses each one that
//! would have no effect. The library panics on some values that cannot be sent in a request, so those are refused too.
use std::collections::{BTreeMap, BTreeSet};

use env::Disk;
use env::objects::StoreSettings;
use url::Url;

use crate::cloud::{self, ALLOW_HTTP, CA_FILE, Cloud, VERSIONS_EXPIRE};
use crate::credentials::{Method, ROTATING};
use crate::external_account::ExternalAccount;
use crate::files::{Files, unreadable};
use crate::values::{Origin, Owner, Values, parse_flag};
use crate::variables::{METADATA_DISABLED, Variables};

const ENCRYPTION: &str = "server_side_encryption";
/// Options of S3, each with the kinds of encryption that use it. A KMS key implies the first of them.
const ENCRYPTION_OPTIONS: [(&str, &[&str]); 3] = [
    ("sse_customer_key_base64", &["sse-c"]),
    ("sse_kms_key_id", &["aws:kms", "aws:kms:dsse"]),
    ("sse_bucket_key_enabled", &["aws:kms"]),
];

#[derive(Eq, PartialEq)]
pub struct Options {
    pub owner: Owner,
    pub cloud: Cloud,
    pub bucket: String,
    /// This is empty, or ends with `/`.
    pub prefix: String,
    /// The options for the library, by their canonical names.
    pub values: BTreeMap<String, String>,
    pub ca_file: Option<String>,
    pub external_account: Option<ExternalAccount>,
    pub versions_expire: bool,
    pub allows_instance_credentials: bool,
    pub unused_variables: BTreeSet<String>,
    /// What the files of credentials and CAs had when they were read.
    pub file_contents: Vec<String>,
}

impl Options {
    pub fn read(disk: &dyn Disk, settings: &StoreSettings, variables: Variables<'_>) -> Result<Self, String> {
        let (cloud, bucket, prefix) = Cloud::parse_url(&settings.url)?;
        let mut files = Files { disk, contents: Vec::new() };
        let mut values = configured(cloud, settings, &mut files)?;
        variables.add_to(cloud, &mut values, &mut files)?;

        for (name, value) in &values.by_name {
            check_value(name, &value.text).map_err(|rule| values.refusal(name, rule))?;
        }
        check_endpoint(cloud, &bucket, &values)?;
        complete_encryption(&mut values)?;
        let method = Method::choose(cloud, &mut values)?;
        check_metadata_access(cloud, method, settings, variables)?;
        if cloud == Cloud::Azure && !values.has("account_name") {
            return Err("The object store needs the name of its account. Set the option account_name.".to_owned());
        }

        let mut read = |name| {
            let text = values.text(name).map(|path| files.read(path)).transpose();
            text.map_err(|error| values.refusal(name, &unreadable(error)))
        };
        read(CA_FILE)?;
        let key_file = read("service_account")?.or(read("application_credentials")?);
        let google_key = key_file.as_deref().or(values.text("service_account_key"));
        let external_account = google_key.map_or(Ok(None), ExternalAccount::parse)?;

        let ca_file = values.text(CA_FILE).map(str::to_owned);
        let versions_expire = values.flag(VERSIONS_EXPIRE)? == Some(true);
        values.by_name.retain(|name, _| ![ALLOW_HTTP, CA_FILE, VERSIONS_EXPIRE].contains(&name.as_str()));
        Ok(Self {
            owner: values.owner,
            cloud,
            bucket,
            prefix,
            values: values.by_name.into_iter().map(|(name, value)| (name, value.text)).collect(),
            ca_file,
            external_account,
            versions_expire,
            allows_instance_credentials: settings.allows_instance_credentials,
            unused_variables: values.unused,
            file_contents: files.contents,
        })
    }

    /// Makes a sentence of an error of the library, without the secrets that it may quote.
    pub fn redacted(&self, error: &object_store::Error) -> String {
        let mut text = error.to_string();
        for (name, value) in &self.values {
            if ["credentials", "key", "secret", "service_account", "token"].iter().any(|word| name.contains(word)) {
                text = text.replace(value, "***").replace(&value.escape_debug().to_string(), "***");
            }
        }

        // In a URL, the signature of a SAS token may have another encoding than in its option.
        let without_query = |word| if str::contains(word, "sig=") { "***" } else { word };
        let words: Vec<&str> = text.split(' ').map(without_query).collect();
        format!("{}.", words.join(" ").trim_end_matches('.'))
    }
}

fn configured(cloud: Cloud, settings: &StoreSettings, files: &mut Files<'_>) -> Result<Values, String> {
    let mut values = Values::default();
    for (written, value) in &settings.options {
        // Dots count as underscores, since a config that comes from an environment variable has dots.
        let written = written.replace(['.', '-'], "_");
        let origin = Origin::Option(written.clone());
        let in_file = written.strip_suffix("_file").and_then(|name| cloud.canonical(name));

        match (cloud.canonical(&written), in_file) {
            (Some(name), _) if cloud::is_supported(&name) => values.add(&name, value.reveal(), origin)?,
            (_, Some(name)) if ROTATING.contains(&name.as_str()) => {
                let text = files.read(value.reveal().trim());
                let text = text.map_err(|error| format!("The object store's {origin} {}.", unreadable(error)))?;
                if text.trim().is_empty() {
                    return Err(format!("The object store's {origin} names an empty file. Write the {name} into it."));
                }
                values.add(&name, &text, origin)?;
            }
            _ => return Err(format!("The object store has no {origin}. Correct its name, or remove it.")),
        }
    }
    Ok(values)
}

pub fn check_value(name: &str, value: &str) -> Result<(), &'static str> {
    let is_json = name == "service_account_key";
    let is_endpoint = name.contains("endpoint") && !name.starts_with("use_");
    let takes_url = is_endpoint || name.ends_with("_url") || name == "authority_host";
    if value.is_empty() {
        Err("is empty")
    } else if !is_json && value.contains(|char: char| char.is_control()) {
        Err("has a line break or another control character")
    } else if takes_url && !is_url(value) {
        Err("must be a URL such as https://host:9000, without a user or a query")
    } else if matches!(name, "account_name" | "region") && !cloud::is_name(value) {
        Err("may have only letters, digits, dots, hyphens and underscores")
    } else if name == ENCRYPTION && !matches!(value, "AES256" | "aws:kms" | "aws:kms:dsse" | "sse-c") {
        Err("must be AES256, aws:kms, aws:kms:dsse or sse-c")
    } else if name == "credential_type" && value == "azure_cli" {
        Err("cannot be azure_cli, since a node runs no other programs")
    } else {
        Ok(())
    }
}

pub fn is_url(text: &str) -> bool {
    let is_plain = |url: Url| url.username().is_empty() && url.password().is_none() && url.query().is_none();
    let has_scheme = text.starts_with("https://") || text.starts_with("http://");
    has_scheme && text.parse::<hyper::Uri>().is_ok() && Url::parse(text).is_ok_and(is_plain)
}

fn check_endpoint(cloud: Cloud, bucket: &str, values: &Values) -> Result<(), String> {
    let allows_http = values.flag(ALLOW_HTTP)? != Some(false);
    let Some(endpoint) = values.text(cloud.endpoint_option()) else { return Ok(()) };

    let rule = if !allows_http && endpoint.starts_with("http:") {
        "begins with http://, but allow_http is false"
    } else if values.flag("use_fabric_endpoint")? == Some(true) {
        "leaves use_fabric_endpoint without effect. Remove one of them"
    } else if values.flag("virtual_hosted_style_request")? == Some(true) && !endpoint.contains(bucket) {
        // The library would leave the bucket out, and the store would take the prefix for it.
        "must name the bucket, as in https://BUCKET.HOST, since virtual_hosted_style_request is true"
    } else {
        return Ok(());
    };
    Err(values.refusal(cloud.endpoint_option(), rule))
}

/// The library sends a key only if it is also told the kind of encryption.
fn complete_encryption(values: &mut Values) -> Result<(), String> {
    // Alone, this option would replace the bucket's default key with the one that AWS manages.
    let bucket_key = "sse_bucket_key_enabled";
    if values.has(bucket_key) && !values.has(ENCRYPTION) && !values.has("sse_kms_key_id") {
        return Err(values.refusal(bucket_key, "has no effect without sse_kms_key_id. Set that too, or remove it"));
    }

    let customer_key = "sse_customer_key_base64";
    if values.has(customer_key) && !values.has(ENCRYPTION) {
        let rule = "has no effect without server_side_encryption=sse-c. Set that only for a new bucket, since objects \
                    that were written without it would become unreadable. Otherwise remove the key";
        return Err(values.refusal(customer_key, rule));
    }

    for (name, kinds) in ENCRYPTION_OPTIONS {
        let Some(value) = values.by_name.get(name) else { continue };
        match values.text(ENCRYPTION) {
            None => values.add(ENCRYPTION, kinds[0], value.origin.clone())?,
            Some(kind) if kinds.contains(&kind) => {}
            Some(kind) => {
                let rule = format!("has no effect with the encryption {kind}. Keep the options of one kind");
                return Err(values.refusal(name, &rule));
            }
        }
    }
    Ok(())
}

fn check_metadata_access(
    cloud: Cloud,
    method: &Method,
    settings: &StoreSettings,
    variables: Variables<'_>,
) -> Result<(), String> {
    let remedy = if method.asks_metadata_address() && !settings.allows_instance_credentials {
        "set ottla.tier.instance.credentials=true".to_owned()
    } else if method.name == "ec2" && variables.find(METADATA_DISABLED).and_then(parse_flag) == Some(true) {
        format!("unset {METADATA_DISABLED}")
    } else {
        return Ok(());
    };

    let names = match cloud {
        Cloud::Azure => "account_name and account_key",
        Cloud::Google => "service_account or service_account_key",
        Cloud::S3 => "access_key_id and secret_access_key",
    };
    Err(format!(
        "The object store has no credentials. Set the options {names}, or {remedy} to request them from the cloud's \
         instance metadata address."
    ))
}
