//! Loads the keystore and the truststore that `ssl.keystore.*` and `ssl.truststore.*` configure. Every error message
//! names the file and the remedy, and never contains a secret.
use std::sync::Arc;

use env::Disk;
use env::tls::{Secret, Store, StoreKind, StoreSource};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;

use crate::certificate::Certificate;
use crate::keystore::{Entry, Error};
use crate::{distinguished_name, jks, pem, pkcs12};

/// The largest file that is read as a keystore.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The private key and the certificate chain with which a TLS client or server identifies itself.
#[derive(Debug)]
pub struct Identity {
    pub certified: Arc<CertifiedKey>,
    pub subject: String,
    /// The number of entries in the keystore, as Java counts them.
    pub entries: usize,
}

impl Identity {
    /// Returns the leaf certificate, which belongs to the private key.
    pub fn own(&self) -> Certificate<'_> {
        Certificate::parse(&self.certified.cert[0]).expect("`identity` has parsed it")
    }
}

/// Loads the private key and its certificate chain from the keystore (`ssl.keystore.*`).
pub fn identity(disk: &dyn Disk, store: &Store) -> Result<Identity, String> {
    let place = place(store, "ssl.keystore");
    let entries = entries(disk, store, "ssl.keystore")?;
    let count = entries.len();
    let keys = entries.into_iter().filter_map(|entry| match entry {
        Entry::Key { key, certificates } => Some((key, certificates)),
        Entry::Trusted(_) => None,
    });
    // Java picks the key that suits each peer. Ottla uses the first key, since nearly all keystores have only one.
    let (key, mut certificates) = keys
        .into_iter()
        .next()
        .ok_or_else(|| format!("{place} has no private key: put the key and its certificates into it"))?;
    let key = key.ok_or_else(|| format!("{place} is encrypted: set ssl.keystore.password"))?;
    let key = any_supported_type(&key).map_err(|_| {
        format!("{place} has a private key of a kind that is not supported: use RSA (2048 bits or more), EC (P-256, P-384, P-521) or Ed25519")
    })?;
    if let Some(public_key) = key.public_key() {
        let is_own = |certificate: &CertificateDer<'_>| {
            Certificate::parse(certificate).is_ok_and(|parsed| parsed.public_key == public_key.as_ref())
        };
        let own = certificates.iter().position(is_own).ok_or_else(|| match certificates.is_empty() {
            true => format!("{place} has a private key without a certificate: add the certificate"),
            false => format!(
                "{place} has a private key that belongs to none of its certificates: put the right pair into it"
            ),
        })?;
        certificates[..=own].rotate_right(1);
    }
    let unreadable = |_| format!("{place} has a certificate that cannot be read: reissue it as X.509");
    let own = Certificate::parse(certificates.first().ok_or("a key has a certificate")?).map_err(unreadable)?;
    let subject = distinguished_name::format(own.subject).map_err(unreadable)?;
    let certified = Arc::new(CertifiedKey::new(certificates, key));
    Ok(Identity { certified, subject, entries: count })
}

/// Loads the trusted certificates from the truststore (`ssl.truststore.*`).
pub fn trusted(disk: &dyn Disk, store: &Store) -> Result<Vec<CertificateDer<'static>>, String> {
    let place = place(store, "ssl.truststore");
    let trusted: Vec<_> = entries(disk, store, "ssl.truststore")?
        .into_iter()
        .filter_map(|entry| match entry {
            Entry::Trusted(certificate) => Some(certificate),
            // As in Java, the leaf certificate of a private key entry in a truststore is trusted too.
            Entry::Key { certificates, .. } => certificates.into_iter().next(),
        })
        .collect();
    match trusted.is_empty() {
        true => Err(format!("{place} has no certificate: import the certificate of the CA")),
        false => Ok(trusted),
    }
}

fn place(store: &Store, key: &str) -> String {
    match &store.source {
        StoreSource::File(path) => path.display().to_string(),
        StoreSource::Text { .. } if key == "ssl.keystore" => {
            "the text in ssl.keystore.key and ssl.keystore.certificate.chain".to_owned()
        }
        StoreSource::Text { .. } => format!("the text in {key}.certificates"),
    }
}

fn entries(disk: &dyn Disk, store: &Store, key: &str) -> Result<Vec<Entry>, String> {
    let place = place(store, key);
    let key_password = store.key_password.as_ref().map(Secret::reveal);
    let bytes = match &store.source {
        StoreSource::File(path) => env::disk::read_file(disk, path, FILE_BYTES_MAX).map_err(|error| {
            format!("{place} cannot be read: {error}; correct {key}.location or the file's permissions")
        })?,
        StoreSource::Text { key, certificates } => {
            let key = key.as_ref().map(Secret::reveal).unwrap_or_default();
            return pem_entries(&place, &format!("{key}\n{certificates}"), key_password);
        }
    };
    if store.kind == StoreKind::Pem {
        return pem_entries(&place, &String::from_utf8_lossy(&bytes), key_password);
    }
    let password = store.password.as_ref().map(Secret::reveal);
    // As in Java, the file's content decides between JKS and PKCS#12, whichever of the two types is configured.
    let is_jks = jks::is_jks(&bytes);
    let entries = match is_jks {
        true => jks::read(&bytes, password, key_password),
        false => pkcs12::read(&bytes, password, key_password),
    };
    entries.map_err(|error| match error {
        Error::Malformed if bytes.windows(11).any(|part| part == b"-----BEGIN ") => {
            format!("{place} is a PEM file: set {key}.type=PEM")
        }
        Error::Malformed => format!(
            "{place} is not a readable keystore: convert it with `keytool -importkeystore -deststoretype PKCS12`"
        ),
        Error::Unknown(scheme) => format!(
            "{place} is encrypted in a way that is not supported ({scheme}): convert it with `keytool -importkeystore \
             -deststoretype PKCS12`"
        ),
        Error::WrongPassword if password.is_none_or(str::is_empty) => {
            format!("{place} is encrypted: set {key}.password")
        }
        Error::WrongPassword => format!("{place} cannot be decrypted with its password: correct {key}.password"),
        Error::WrongKeyPassword => {
            format!("{place} has a key that cannot be decrypted with its password: correct ssl.key.password")
        }
    })
}

/// Parses PEM text into either one private key with its certificate chain, or a list of trusted certificates.
fn pem_entries(place: &str, text: &str, key_password: Option<&str>) -> Result<Vec<Entry>, String> {
    let mut key = None;
    let mut certificates = Vec::new();
    for block in pem::blocks(text).map_err(|error| format!("{place} is broken: {error}; copy the file again"))? {
        if matches!(block.label, "CERTIFICATE" | "X509 CERTIFICATE") {
            certificates.push(CertificateDer::from(block.content.unwrap_or_default()));
            continue;
        }
        if !block.label.ends_with("PRIVATE KEY") {
            continue; // Other PEM blocks, such as EC parameters, only repeat what the key contains.
        }
        let old = || {
            format!(
                "{place} has a key encrypted in the format of old OpenSSL: convert it with `openssl pkcs8 -topk8 -in KEY -out NEW`"
            )
        };
        let content = block.content.ok_or_else(old)?;
        let read = match block.label {
            "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(content.into()),
            "EC PRIVATE KEY" => PrivateKeyDer::Sec1(content.into()),
            "ENCRYPTED PRIVATE KEY" => {
                let password =
                    key_password.ok_or_else(|| format!("{place} has an encrypted key: set ssl.key.password"))?;
                let opened = pkcs12::decrypt_key(&content, password).map_err(|error| match error {
                    Error::Unknown(scheme) => format!(
                        "{place} has a key encrypted in a way that is not supported ({scheme}): convert it with \
                         `openssl pkcs8 -topk8 -in KEY -out NEW`"
                    ),
                    Error::Malformed => {
                        format!("{place} has an encrypted key that cannot be read: copy the file again")
                    }
                    Error::WrongPassword | Error::WrongKeyPassword => {
                        format!(
                            "{place} has a key that cannot be decrypted with its password: correct ssl.key.password"
                        )
                    }
                })?;
                PrivatePkcs8KeyDer::from(opened).into()
            }
            _ => PrivatePkcs8KeyDer::from(content).into(),
        };
        if key.replace(read).is_some() {
            return Err(format!("{place} has several private keys: leave one in it"));
        }
    }
    Ok(match key {
        Some(key) => vec![Entry::Key { key: Some(key), certificates }],
        None => certificates.into_iter().map(Entry::Trusted).collect(),
    })
}
