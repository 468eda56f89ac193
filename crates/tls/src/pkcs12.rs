//! Reads PKCS#12 keystores (RFC 7292) as keytool, OpenSSL and Bouncy Castle write them. No crate reads all files that
//! Kafka accepts: `p12-keystore` 0.4 rejects BER (the `bouncy-castle*.p12` test files), has no separate key password
//! and lacks PBMAC1, and `pkcs12` only defines the types.
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

use crate::certificate::Certificate;
use crate::der::{self, Malformed, OBJECT_IDENTIFIER, OCTET_STRING, Reader, SEQUENCE, SET};
use crate::keystore::{Entry, Error};
use crate::password_encryption;

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
/// Java marks the trusted certificates of a PKCS#12 file with this attribute.
const TRUSTED_KEY_USAGE: &str = "2.16.840.1.113894.746875.1.1";

impl From<Malformed> for Error {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

impl From<password_encryption::Error> for Error {
    fn from(error: password_encryption::Error) -> Self {
        match error {
            password_encryption::Error::Malformed => Self::Malformed,
            password_encryption::Error::Unknown(scheme) => Self::Unknown(scheme),
            password_encryption::Error::WrongPassword => Self::WrongPassword,
        }
    }
}

/// A private key (`None` if it was not decrypted), and the localKeyId that links it to its certificate.
type KeyBag = (Option<Vec<u8>>, Option<Vec<u8>>);

#[derive(Default)]
struct Bags {
    keys: Vec<KeyBag>,
    certificates: Vec<CertificateBag>,
}

struct CertificateBag {
    certificate: CertificateDer<'static>,
    local_key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

/// Reads a PKCS#12 file. Without a password, only the unencrypted parts can be read.
pub fn read(bytes: &[u8], password: Option<&str>, key_password: Option<&str>) -> Result<Vec<Entry>, Error> {
    let entries = read_once(bytes, password, key_password);
    // Tools encode an empty password in two different ways. Like Java, this tries both.
    if entries.is_err()
        && password.is_none_or(str::is_empty)
        && let Ok(entries) = read_once(bytes, Some(password_encryption::NO_BYTES), key_password)
    {
        return Ok(entries);
    }
    entries
}

fn read_once(bytes: &[u8], password: Option<&str>, key_password: Option<&str>) -> Result<Vec<Entry>, Error> {
    let mut file = Reader::new(bytes).inside(SEQUENCE)?;
    file.number()?; // Skips the PKCS#12 version.
    let mut content = file.inside(SEQUENCE)?;
    if der::dotted(content.content(OBJECT_IDENTIFIER)?) != DATA {
        // PKCS#12 files that are signed, instead of protected by a password, are not used in practice.
        return Err(Error::Malformed);
    }
    let safes = content.inside(der::context(0))?.bytes(OCTET_STRING)?;
    if let (Some(password), false) = (password, file.is_empty()) {
        password_encryption::verify_mac(file.inside(SEQUENCE)?, password, &safes)?;
    }
    let mut bags = Bags::default();
    let mut safes = Reader::new(&safes).inside(SEQUENCE)?;
    while !safes.is_empty() {
        let mut safe = safes.inside(SEQUENCE)?;
        match der::dotted(safe.content(OBJECT_IDENTIFIER)?).as_str() {
            DATA => bags.read(&safe.inside(der::context(0))?.bytes(OCTET_STRING)?, password, key_password)?,
            ENCRYPTED_DATA => {
                let mut encrypted = safe.inside(der::context(0))?.inside(SEQUENCE)?;
                encrypted.number()?; // Skips the version of the EncryptedData structure.
                let mut encrypted = encrypted.inside(SEQUENCE)?;
                encrypted.content(OBJECT_IDENTIFIER)?;
                let scheme = encrypted.value(SEQUENCE)?.whole;
                let opened =
                    password_encryption::decrypt(scheme, password.unwrap_or_default(), &encrypted.bytes(0x80)?)?;
                bags.read(&opened, password, key_password)?;
            }
            _ => return Err(Error::Malformed),
        }
    }
    Ok(bags.into_entries())
}

impl Bags {
    fn read(&mut self, bags: &[u8], password: Option<&str>, key_password: Option<&str>) -> Result<(), Error> {
        let mut bags = Reader::new(bags).inside(SEQUENCE)?;
        while !bags.is_empty() {
            let mut bag = bags.inside(SEQUENCE)?;
            let kind = der::dotted(bag.content(OBJECT_IDENTIFIER)?);
            let mut content = bag.inside(der::context(0))?;
            let mut local_key_id = None;
            let mut is_trusted = false;
            if let Some(attributes) = bag.optional(SET)? {
                let mut attributes = Reader::new(attributes);
                while !attributes.is_empty() {
                    let mut attribute = attributes.inside(SEQUENCE)?;
                    match der::dotted(attribute.content(OBJECT_IDENTIFIER)?).as_str() {
                        LOCAL_KEY_ID => local_key_id = Some(attribute.inside(SET)?.content(OCTET_STRING)?.to_vec()),
                        TRUSTED_KEY_USAGE => is_trusted = true,
                        _ => {}
                    }
                }
            }
            match kind.as_str() {
                KEY_BAG => self.keys.push((Some(content.value(SEQUENCE)?.whole.to_vec()), local_key_id)),
                ENCRYPTED_KEY_BAG => {
                    let closed = content.value(SEQUENCE)?.whole;
                    let key = key_password.or(password).map(|password| decrypt_key(closed, password)).transpose()?;
                    self.keys.push((key, local_key_id));
                }
                CERTIFICATE_BAG => {
                    let mut listed = content.inside(SEQUENCE)?;
                    listed.content(OBJECT_IDENTIFIER)?;
                    let certificate = listed.inside(der::context(0))?.bytes(OCTET_STRING)?;
                    self.certificates.push(CertificateBag {
                        certificate: certificate.into(),
                        local_key_id,
                        is_trusted,
                    });
                }
                _ => {} // Bags with revocation lists or secrets are ignored.
            }
        }
        Ok(())
    }

    fn into_entries(self) -> Vec<Entry> {
        let mut entries: Vec<Entry> = Vec::new();
        for (key, id) in self.keys {
            let own = self.certificates.iter().find(|listed| id.is_some() && listed.local_key_id == id);
            // Without localKeyId attributes, the key's certificate is taken to be the first in the file.
            let certificates = own.or(self.certificates.first()).map(|own| chain(own, &self.certificates));
            let key = key.map(|key| PrivatePkcs8KeyDer::from(key).into());
            entries.push(Entry::Key { key, certificates: certificates.unwrap_or_default() });
        }
        // OpenSSL marks no certificate as trusted, so all are trusted in a file without marks and keys.
        let has_marks = self.certificates.iter().any(|listed| listed.is_trusted);
        let has_keys = !entries.is_empty();
        let trusted = self.certificates.into_iter().filter(|listed| listed.is_trusted || !has_marks && !has_keys);
        entries.extend(trusted.map(|listed| Entry::Trusted(listed.certificate)));
        entries
    }
}

/// Decrypts an encrypted PKCS#8 private key.
pub fn decrypt_key(closed: &[u8], password: &str) -> Result<Vec<u8>, Error> {
    let mut closed = Reader::new(closed).inside(SEQUENCE)?;
    let scheme = closed.value(SEQUENCE)?.whole;
    let opened = password_encryption::decrypt(scheme, password, &closed.bytes(OCTET_STRING)?);
    let opened = opened.map_err(|error| match Error::from(error) {
        Error::WrongPassword => Error::WrongKeyPassword,
        other => other,
    })?;
    // A wrong password can yield valid padding by accident, so the result must also parse as ASN.1.
    Reader::new(&opened).value(SEQUENCE).map_err(|_| Error::WrongKeyPassword)?;
    Ok(opened)
}

/// Builds the certificate chain of `own` by following its issuers through the certificates of the file.
fn chain(own: &CertificateBag, listed: &[CertificateBag]) -> Vec<CertificateDer<'static>> {
    let mut chain = vec![own.certificate.clone()];
    while let Some(Ok(last)) = chain.last().map(|last| Certificate::parse(last)) {
        let signs = |candidate: &&CertificateBag| {
            !chain.contains(&candidate.certificate)
                && Certificate::parse(&candidate.certificate).is_ok_and(|candidate| candidate.subject == last.issuer)
        };
        match listed.iter().find(signs) {
            Some(next) if last.issuer != last.subject => chain.push(next.certificate.clone()),
            _ => break,
        }
    }
    chain
}
