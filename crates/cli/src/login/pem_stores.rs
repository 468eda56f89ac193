//! Turns librdkafka's keys for certificates into stores: `ssl.ca.*`, `ssl.certificate.*`, `ssl.key.*` and `https.ca.*`. Each has
//! the form `.location` for a file, and `.pem` for the text itself.
use std::path::Path;

use env::tls::{Secret, Store, StoreKind, StoreSource};
use providers::Host;

use super::client_properties::ClientProperties;

/// The CAs that `PREFIX.location` or `PREFIX.pem` name. `None` leaves the choice to Java's keys, or to the system.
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

/// The client's own certificate with its key.
pub fn keystore(properties: &ClientProperties, host: Host<'_>) -> Result<Option<Store>, String> {
    let Some(certificates) = text(properties, "ssl.certificate", host)? else { return Ok(None) };
    // One file may have both, and may be named twice.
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

/// The certificates in the files of a directory such as `/etc/ssl/certs`. Returns `None` if the path is not a directory.
fn certificates_in_directory(path: &Path, host: Host<'_>) -> Option<String> {
    let entries = host.disk?.read_dir(path).ok()?;
    let texts = entries.iter().filter_map(|entry| host.read_text(&path.join(&entry.name)).ok());
    // A file with a key is somebody's own certificate, and not one that is to be trusted.
    Some(texts.filter(|text| !text.contains("PRIVATE KEY")).collect::<Vec<_>>().join("\n"))
}
