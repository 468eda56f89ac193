//! Builds keystores and truststores from librdkafka's PEM properties: `ssl.ca.*`, `ssl.certificate.*`, `ssl.key.*` and
//! `https.ca.*`. Each has a `.location` form for a file, and a `.pem` form for inline text.
use std::path::Path;

use config_keys::providers::Host;
use env::tls::{Secret, Store, StoreKind, StoreSource};

use crate::client_properties::ClientProperties;

/// Builds a truststore from `PREFIX.location` or `PREFIX.pem`. With `None`, Java's properties or the system's CAs
/// apply.
pub fn truststore(properties: &ClientProperties, prefix: &str, host: Host<'_>) -> Option<Store> {
    let source = match properties.given(&format!("{prefix}.location")) {
        Some("probe") => return None,
        Some(path) => match certificates_in_directory(Path::new(path), host) {
            Some(certificates) => StoreSource::Text { key: None, certificates },
            None => StoreSource::File(path.into()),
        },
        None => StoreSource::Text { key: None, certificates: properties.given(&format!("{prefix}.pem"))?.to_owned() },
    };
    Some(Store { kind: StoreKind::Pem, source, password: None, key_password: None })
}

/// Builds a keystore from the client's certificate and private key.
pub fn keystore(properties: &ClientProperties, host: Host<'_>) -> Result<Option<Store>, String> {
    let Some(certificates) = text(properties, "ssl.certificate", host)? else { return Ok(None) };
    // One PEM file may hold both the certificate and the key, and both properties may name it.
    let key = text(properties, "ssl.key", host)?.filter(|key| *key != certificates);
    let certificates = if key.is_some() { without_private_key(&certificates) } else { certificates };
    let source = StoreSource::Text { key: key.map(Secret::new), certificates };
    let key_password = properties.given("ssl.key.password").map(Secret::new);
    Ok(Some(Store { kind: StoreKind::Pem, source, password: None, key_password }))
}

fn text(properties: &ClientProperties, prefix: &str, host: Host<'_>) -> Result<Option<String>, String> {
    let key = format!("{prefix}.location");
    let Some(path) = properties.given(&key) else {
        return Ok(properties.given(&format!("{prefix}.pem")).map(str::to_owned));
    };
    let text = host.read_text(Path::new(path));
    text.map(Some).map_err(|error| format!("{key} names {path}, which cannot be read: {error}; name a PEM file"))
}

fn without_private_key(pem: &str) -> String {
    const BEGIN: &str = "-----BEGIN ";
    pem.split(BEGIN).filter(|block| block.starts_with("CERTIFICATE")).flat_map(|block| [BEGIN, block]).collect()
}

/// Reads the certificates in a directory such as `/etc/ssl/certs`. Returns `None` if the path is not a directory.
fn certificates_in_directory(path: &Path, host: Host<'_>) -> Option<String> {
    let entries = host.disk?.read_dir(path).ok()?;
    let texts = entries.iter().filter_map(|entry| host.read_text(&path.join(&entry.name)).ok());
    // Skip files with a private key: they hold a host's own certificate, not a trusted CA.
    Some(texts.filter(|text| !text.contains("PRIVATE KEY")).collect::<Vec<_>>().join("\n"))
}
